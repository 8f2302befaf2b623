//! Serves inbox requests with the product's [`plan_inbox`], as the tasks of a real leader do.

use cluster_proto::link::{InboxRefusal, InboxReply, InboxRequest};
use control::machine::{self, InboxPlan, ProposalResult, Question, delivered_waves, plan_inbox};
use raft_store::{Command, CommandBody, ProposeError};

use super::{Proposer, Term, now};
use crate::{
    context::Context,
    event::{Event, InboxCommit, PhoneCall, PhoneEvent, TermEvent},
    links::Links,
    scheduler::{MS, Micros},
};

const RETRY_AFTER: Micros = 200 * MS;

impl Term {
    pub(crate) fn serve_inbox(&mut self, cx: &mut Context, call: PhoneCall, request: &InboxRequest) {
        let plan = plan_inbox(&self.tables, &self.inbox_rates, now(cx, self.clock), request.clone());
        cx.oracle.inbox_planned(cx.time.wall_ms(), call.terminal, request, &plan);
        match plan {
            InboxPlan::Reply(reply) => respond(cx, call, reply),
            InboxPlan::Commit(change, pending) => {
                let command = Command::own(CommandBody::Wake(change));
                self.propose_for_inbox(
                    cx,
                    Box::new(InboxCommit { call, command, pending, is_repeated: false }),
                );
            }
        }
    }

    pub(crate) fn propose_for_inbox(&mut self, cx: &mut Context, commit: Box<InboxCommit>) {
        let command = commit.command.clone();
        self.propose(cx, &[command], vec![Proposer::Inbox(commit)]);
    }

    pub(crate) fn inbox_committed(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        mut commit: Box<InboxCommit>,
        answer: ProposalResult,
    ) {
        match (answer, commit.pending.delivered()) {
            (Ok(applied), delivered) => {
                if let Some((no, pushes)) = delivered {
                    let waves = delivered_waves(&self.tables, no, &pushes);
                    self.handle(cx, links, machine::Event::Ask(Question::DeliveredByInbox(no, waves)));
                }
                respond(cx, commit.call, commit.pending.reply(applied));
            }
            // The withdrawal must follow a report that may have been committed.
            (Err(error), Some(_)) if commit.is_repeated || matches!(error, ProposeError::Unknown(_)) => {
                commit.is_repeated = true;
                cx.time.after(RETRY_AFTER, self.event(TermEvent::InboxRetry(commit)));
            }
            (Err(_), _) => respond(cx, commit.call, InboxReply::Refused(InboxRefusal::Unavailable)),
        }
    }
}

fn respond(cx: &mut Context, PhoneCall { terminal, number }: PhoneCall, reply: InboxReply) {
    cx.trace.mix_frame(cx.time.now(), &reply);
    if let InboxReply::Page(page) = &reply {
        for listed in &page.pushes {
            let push = cx.oracle.identify(listed.id, listed.wave);
            cx.oracle.exposed(terminal, push, &listed.message);
        }
    }
    cx.time.after(
        cx.network_delay(("reply", terminal)),
        Event::Phone(terminal, PhoneEvent::Reply(number, reply)),
    );
}
