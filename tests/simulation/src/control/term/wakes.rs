//! Does for the product's [`WakeSender`] and [`Placement`] what their task does in a real node.

mod followers;

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{
    AppId, NodeId, PushId,
    wake::{AddressRow, Form, Service},
};
use control::machine::{self, Placement, ProposalResult, Question, Wake, WakeOutcome, WakeSender};
use raft_store::Command;
use tables::Tables;
use tokio::sync::oneshot;
use wake::{Content, Response, Verdict};

use self::followers::Follower;
use super::{Proposer, Term};
use crate::{
    context::Context,
    control::log::REPLICAS,
    coverage::Branch,
    event::{Event, PhoneEvent, SenderEvent, TermEvent},
    links::Links,
    message,
    scheduler::{MS, Micros, SECOND},
    service,
};

const BUSY_ROUND: Micros = 10 * MS;
const IDLE_ROUND: Micros = 50 * MS;
const COMMIT_RETRY: Micros = 200 * MS;

#[derive(Debug)]
pub(super) struct Sender {
    machine: WakeSender,
    placement: Placement,
    followers: [Follower; REPLICAS],
    /// The node that reaches no service until the faults stop.
    unable: Option<usize>,
    /// The attempts without an outcome, by wave and version of the address.
    open: BTreeMap<(PushId, u64), Open>,
    /// The commands of the round that is being committed, and their results so far.
    commands: Vec<Command>,
    answers: Vec<ProposalResult>,
}

#[derive(Debug)]
struct Open {
    push: PushId,
    terminal: usize,
    is_sent: bool,
}

impl Sender {
    pub(super) fn new(cx: &Context, term: u64, node: usize, tables: Tables) -> Self {
        let mut placement = Placement::new(node_id(node), term, AppId::DEFAULT);
        placement.set_members(&(0..REPLICAS).map(node_id).collect::<Vec<_>>());
        Self {
            machine: WakeSender::new(tables, AppId::DEFAULT),
            placement,
            followers: Default::default(),
            unable: Some(cx.time.below(2 * REPLICAS as u64, "unable") as usize)
                .filter(|node| *node < REPLICAS),
            open: BTreeMap::new(),
            commands: Vec::new(),
            answers: Vec::new(),
        }
    }
}

fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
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
            SenderEvent::Response(ticket, response) => {
                self.sender.placement.responded(ticket, response, cx.time.wall_ms())
            }
            SenderEvent::Request(node, request, reply_delay) => {
                self.serve_request(cx, node, *request, reply_delay)
            }
            SenderEvent::Reply(node, result) => {
                self.sender.placement.replied(node_id(node), result, cx.time.wall_ms())
            }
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
        self.collect(cx);
        self.sender.commands = self.sender.machine.next_round(cx.time.wall_ms());
        match self.sender.commands.is_empty() {
            true => {
                self.call_followers(cx);
                self.schedule_sender(cx, IDLE_ROUND, SenderEvent::Round);
            }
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
        let wakes = self.sender.machine.committed(applied);
        self.place(cx, wakes);
        self.call_followers(cx);
        self.schedule_sender(cx, BUSY_ROUND, SenderEvent::Round);
    }

    fn place(&mut self, cx: &mut Context, wakes: Vec<Wake>) {
        for Wake { ticket, address, content } in &wakes {
            let terminal =
                cx.oracle.terminal_of(ticket.attempt.no).expect("only registered terminals have an address");
            let push = cx.oracle.identify(content.envelope.id, content.envelope.wave);
            cx.oracle.wake_claimed(self.number, terminal, push, address);
            self.sender
                .open
                .insert((ticket.job.id, address.version), Open { push, terminal, is_sent: false });
        }
        for Wake { ticket, address, content } in self.sender.placement.place(wakes, cx.time.wall_ms()) {
            let (delay, response) = self.send(cx, self.node, (&address, ticket.attempt.account), &content);
            self.schedule_sender(cx, delay, SenderEvent::Response(ticket, response));
        }
    }

    fn collect(&mut self, cx: &mut Context) {
        for (ticket, outcome) in self.sender.placement.take_outcomes() {
            let open = self.sender.open.remove(&(ticket.job.id, ticket.attempt.address));
            let Open { push, terminal, is_sent } = open.expect("an attempt ends once");
            match outcome {
                WakeOutcome::Responded(_) => {}
                WakeOutcome::NotSent(_) => cx.oracle.wake_taken_back(terminal, push, is_sent),
                WakeOutcome::Lost(node) => {
                    cx.note(|| {
                        format!(
                            "term {} loses the wake of {} for push {push} with node id {node}",
                            self.number,
                            message::name(terminal)
                        )
                    });
                    cx.oracle.wake_lost(
                        cx.time.now(),
                        self.number,
                        (terminal, push),
                        ticket.attempt,
                        is_sent,
                    );
                }
            }
            self.sender.machine.end_attempt(ticket, &outcome);
        }
    }

    /// Makes an attempt on a node. Returns its response, and how long that takes.
    fn send(
        &mut self,
        cx: &mut Context,
        node: usize,
        (address, account): (&AddressRow, u64),
        content: &Content,
    ) -> (Micros, Response) {
        if self.sender.unable == Some(node) && !cx.is_calm {
            return (
                1 + cx.time.below(SECOND, "unable"),
                Verdict::RetryService(Duration::ZERO).because("").local(),
            );
        }
        let open = self.sender.open.get_mut(&(content.envelope.wave, address.version));
        let Open { push, terminal, is_sent } =
            open.expect("no node sends a wake that the leader has given up");
        let (push, terminal) = (*push, *terminal);
        *is_sent = true;
        // A follower has the content from the leader's request.
        cx.oracle.identify(content.envelope.id, content.envelope.wave);
        let is_native = address.address.is_native();
        let form = if is_native { Form::Plain } else { content.options.form.for_address(&address.address) };
        let outcome = service::outcome(cx, (push.0, terminal));
        cx.trace.mix_frame(cx.time.now(), &(push, terminal, form));
        cx.note(|| {
            format!(
                "node {node} wakes {} for push {push} in term {}: {form:?}, {outcome:?}",
                message::name(terminal),
                self.number
            )
        });
        if node != self.node {
            cx.reach(Branch::WakeByFollower);
        }
        cx.oracle.wake_sent(
            cx.time.now(),
            self.number,
            (terminal, push),
            (address, account),
            (outcome.verdict, outcome.responds_after),
        );
        if let Some(delay) = outcome.arrives_after {
            let id = content.envelope.id;
            let event = if form == Form::Signal { PhoneEvent::Signal } else { PhoneEvent::Message(id) };
            if form != Form::Signal {
                cx.oracle.exposed(terminal, push, &content.envelope.message);
            }
            // An app without a library reports nothing.
            if !is_native {
                cx.time.after(delay, Event::Phone(terminal, event));
            }
            if address.address.target.service() == Service::Webhook && form != Form::Signal && delay % 2 == 0
            {
                cx.time.after(delay, Event::Confirmation(terminal, id));
            }
        }
        (outcome.responds_after, outcome.verdict.because(""))
    }
}
