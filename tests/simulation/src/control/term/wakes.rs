//! Does for the product's [`WakeSender`] what its task does in a real node.

use cluster_proto::{AppId, wake::Form};
use control::machine::{self, Answer, Question, Wake, WakeSender};
use raft_store::Command;
use tables::Tables;
use tokio::sync::oneshot;

use super::{Proposer, Term};
use crate::{
    context::Context,
    event::{Event, PhoneEvent, SenderEvent, TermEvent},
    links::Links,
    message,
    scheduler::{MS, Micros},
    service,
};

const BUSY_ROUND: Micros = 10 * MS;
const IDLE_ROUND: Micros = 50 * MS;
const COMMIT_RETRY: Micros = 200 * MS;

#[derive(Debug)]
pub(super) struct Sender {
    machine: WakeSender,
    /// The commands of the round that is being committed, and their results so far.
    commands: Vec<Command>,
    answers: Vec<Answer>,
}

impl Sender {
    pub(super) fn new(tables: Tables) -> Self {
        Self { machine: WakeSender::new(tables, AppId::DEFAULT), commands: Vec::new(), answers: Vec::new() }
    }
}

impl Term {
    pub(crate) fn run_sender(&mut self, cx: &mut Context, links: &mut Links, event: SenderEvent) {
        match event {
            SenderEvent::Round => self.begin_round(cx, links),
            SenderEvent::Retry => self.propose_round(cx),
            SenderEvent::Answer(answer) => {
                self.sender.answers.push(answer);
                if self.sender.answers.len() == self.sender.commands.len() {
                    self.end_round(cx);
                }
            }
            SenderEvent::Response(ticket, verdict) => self.sender.machine.respond(ticket, verdict),
        }
    }

    pub(super) fn schedule_sender(&self, cx: &mut Context, delay: Micros, event: SenderEvent) {
        cx.time.after(delay, self.event(TermEvent::Sender(event)));
    }

    fn begin_round(&mut self, cx: &mut Context, links: &mut Links) {
        if self.sender.machine.has_new_jobs() {
            let (reply, mut online) = oneshot::channel();
            self.handle(cx, links, machine::Event::Ask(Question::Online(reply)));
            self.sender.machine.load_jobs(online.try_recv().ok().flatten().as_ref());
        }
        self.sender.commands = self.sender.machine.next_round(cx.time.wall_ms());
        match self.sender.commands.is_empty() {
            true => self.schedule_sender(cx, IDLE_ROUND, SenderEvent::Round),
            false => self.propose_round(cx),
        }
    }

    fn propose_round(&mut self, cx: &mut Context) {
        let commands = self.sender.commands.clone();
        self.propose(cx, &commands, commands.iter().map(|_| Proposer::Sender).collect());
    }

    fn end_round(&mut self, cx: &mut Context) {
        let Ok(applied) = std::mem::take(&mut self.sender.answers).into_iter().collect() else {
            return self.schedule_sender(cx, COMMIT_RETRY, SenderEvent::Retry);
        };
        for wake in self.sender.machine.committed(applied) {
            self.send(cx, wake);
        }
        self.schedule_sender(cx, BUSY_ROUND, SenderEvent::Round);
    }

    fn send(&self, cx: &mut Context, wake: Wake) {
        let (push, no) = (wake.content.envelope.id, wake.ticket.attempt.no);
        let terminal = cx.oracle.terminal_of(no).expect("only registered terminals have an address");
        let form = wake.content.options.form.for_address(&wake.address.address);
        let outcome = service::outcome(cx, (push.0, terminal));
        cx.trace.mix_frame(cx.time.now(), &(push, no, form));
        cx.note(|| {
            format!(
                "term {} wakes {} for push {push}: {form:?}, {outcome:?}",
                self.number,
                message::name(terminal)
            )
        });
        cx.oracle.wake_sent(
            cx.time.now(),
            self.number,
            terminal,
            &wake,
            outcome.verdict,
            outcome.responds_after,
        );
        if let Some(delay) = outcome.arrives_after {
            let event = if form == Form::Signal { PhoneEvent::Signal } else { PhoneEvent::Message(push) };
            if form != Form::Signal {
                cx.oracle.exposed(terminal, push, &wake.content.envelope.message);
            }
            cx.time.after(delay, Event::Phone(terminal, event));
        }
        self.schedule_sender(cx, outcome.responds_after, SenderEvent::Response(wake.ticket, outcome.verdict));
    }
}
