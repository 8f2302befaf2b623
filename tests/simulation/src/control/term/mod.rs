//! One leader, from its election until it is gone. This does for the product's [`Leader`] what its task does in a real
//! node: it passes events in, and carries actions out.

mod fallback;
mod inbox;
mod relay;
mod settings;
mod wakes;

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    Level, NodeId, PushId,
    command::{AcceptOption, CallBundle},
    link::{EdgeControl, PublishBody, Receipts},
    provenance::SentBy,
    receipts::StreamCursor,
};
use control::machine::{
    self, Action, Caller, InboxRates, Leader, LinkId, LinkRelay, Now, ProposalResult, ReceiptWaits, TICK_MS,
    Token, read_payload,
};
use edge::stepped::ToLeader;
use net::link::FromLeader;
use raft_store::{Command, CommandBody, LED_WITHIN, ProposeError};
use tables::{Applied, Effect, Tables};

use self::wakes::Sender;
use crate::{
    context::Context,
    coverage::Branch,
    event::{ControlEvent, Event, InboxCommit, SenderEvent, TermEvent, ToEdge},
    links::Links,
    message::SENDER,
    scheduler::{Clock, Fifo, MS, Micros},
};

/// The default of `raft.election_timeout_max`.
const LEASE_MS: u64 = 400;

#[derive(Debug)]
pub(super) struct Term {
    pub(super) number: u64,
    pub(super) node: usize,
    leader: Leader,
    tables: Tables,
    clock: Clock,
    /// The proposals that are not committed yet, in order.
    pub(super) proposals: VecDeque<Proposal>,
    /// The pushes of a batch that are not proposed yet, and their calls.
    bundle: Option<(CallBundle, Vec<usize>)>,
    waits: ReceiptWaits,
    is_commit_scheduled: bool,
    is_turn_scheduled: bool,
    /// A resume has had a step, and its next one is scheduled.
    is_restoring: bool,
    /// From when until when no quorum responds.
    pub(super) without_quorum: (Micros, Micros),
    /// The number of coming proposals that are refused, and of those whose response is lost.
    pub(super) to_refuse: u32,
    pub(super) responses_to_lose: u32,
    hints: Fifo,
    answers: Fifo,
    hints_queued: usize,
    /// As in `ControlGroup::last_hinted_push` and `ControlGroup::take_credentials_unknown`.
    hinted: PushId,
    are_credentials_unknown: bool,
    are_registrations_unknown: bool,
    relays: BTreeMap<LinkId, LinkRelay>,
    detours: Fifo,
    sender: Sender,
    inbox_rates: InboxRates,
    /// How far this leader has read the stream of hand-overs.
    posted_upto: Option<StreamCursor>,
}

/// Commands that enter the log together or not at all.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) at_ms: u64,
    pub(super) commands: Vec<Command>,
    /// Who waits for each result. Empty once the outcome was reported as unknown.
    pub(super) callers: Vec<Proposer>,
}

#[derive(Debug)]
pub(crate) enum Proposer {
    Leader(Token),
    BackEnd(usize),
    /// The back-end's call for each push of a bundle.
    Bundle(Vec<usize>),
    Sender,
    Inbox(Box<InboxCommit>),
    /// It needs no result, because it reads its cursor from the tables.
    Webhook,
}

impl Term {
    pub(super) fn begin(cx: &mut Context, number: u64, node: usize, tables: Tables) -> Self {
        let settings = settings::live(cx, &tables);
        let clock = cx.clock(("node", node));
        let mut leader =
            Leader::new(NodeId(node as u64 + 1), number, tables.clone(), settings, now(cx, clock));
        if cx.time.below(3, "outage") == 0 {
            leader.end_outage();
        }
        if cx.profile.resume_step.is_some() {
            leader.set_resume_step(1);
        }
        let term = Self {
            number,
            node,
            leader,
            hinted: tables.applied().last_push,
            relays: BTreeMap::new(),
            detours: Fifo::default(),
            sender: Sender::new(cx, number, node, tables.clone()),
            inbox_rates: InboxRates::default(),
            posted_upto: None,
            tables,
            clock,
            proposals: VecDeque::new(),
            bundle: None,
            waits: ReceiptWaits::default(),
            is_commit_scheduled: false,
            is_turn_scheduled: false,
            is_restoring: false,
            without_quorum: (0, 0),
            to_refuse: 0,
            responses_to_lose: 0,
            hints: Fifo::default(),
            answers: Fifo::default(),
            hints_queued: 0,
            are_credentials_unknown: false,
            are_registrations_unknown: false,
        };
        cx.time.after(cx.time.below(TICK_MS * MS, "first tick"), term.event(TermEvent::Tick));
        if cx.profile.has_phones {
            term.schedule_sender(cx, 0, SenderEvent::Round);
        }
        term
    }

    pub(super) fn event(&self, event: TermEvent) -> Event {
        Event::Control(ControlEvent::Term(self.number, event))
    }

    pub(super) fn leader(&self) -> &Leader {
        &self.leader
    }

    pub(super) fn has_quorum(&self, now: Micros) -> bool {
        self.without_quorum.1 <= now
    }

    /// Returns when a quorum last confirmed this leader.
    fn confirmed_at(&self, now: Micros) -> Micros {
        if self.has_quorum(now) { now } else { self.without_quorum.0 }
    }

    /// Returns whether the node has recent evidence that it leads, and so accepts edges and calls.
    pub(super) fn is_confirmed(&self, now: Micros) -> bool {
        now - self.confirmed_at(now) < LED_WITHIN.as_micros() as Micros
    }

    // ------------------------------------------------------------ events

    /// Passes an event to the leader, and carries out its actions.
    pub(super) fn handle(&mut self, cx: &mut Context, links: &mut Links, event: machine::Event) {
        let now = now(cx, self.clock);
        if self.is_restoring {
            match event {
                machine::Event::Accepted(_) | machine::Event::Direct(_) => cx.reach(Branch::PushBetweenSteps),
                machine::Event::Session(..) => cx.reach(Branch::RequestBetweenSteps),
                _ => {}
            }
        }
        if cx.oracle.level >= Level::V0_4 {
            self.leader.set_lease(self.clock.ms(self.confirmed_at(cx.now())) + LEASE_MS);
        }
        if self.waits.observe(&event) && !self.proposals.is_empty() && !self.is_commit_scheduled {
            cx.reach(Branch::ReceiptsHurried);
            self.schedule_commit(cx);
        }
        self.leader.handle(now, event);
        if !self.is_restoring {
            self.step_resumes(cx);
        }
        // A real leader handles a batch of events before it continues the Binds.
        if cx.time.below(4, "turn") == 0 {
            self.schedule_turn(cx);
            self.carry_out(cx, links);
        } else {
            self.advance_queued_work(cx, links);
        }
    }

    fn step_resumes(&mut self, cx: &mut Context) {
        let now = now(cx, self.clock);
        let Some(delay_max) = cx.profile.resume_step else {
            while self.leader.restore(now) {}
            return;
        };
        self.is_restoring = self.leader.restore(now);
        if self.is_restoring {
            cx.time.after(cx.time.below(delay_max, "resume step"), self.event(TermEvent::Restore));
        }
    }

    pub(super) fn restore(&mut self, cx: &mut Context, links: &mut Links) {
        self.step_resumes(cx);
        self.advance_queued_work(cx, links);
    }

    fn schedule_turn(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.is_turn_scheduled, true) {
            cx.time.after(cx.time.below(cx.profile.timing.thread, "turn delay"), self.event(TermEvent::Turn));
        }
    }

    pub(super) fn take_turn(&mut self, cx: &mut Context, links: &mut Links) {
        self.is_turn_scheduled = false;
        self.advance_queued_work(cx, links);
    }

    fn advance_queued_work(&mut self, cx: &mut Context, links: &mut Links) {
        if self.leader.advance_queued_work(now(cx, self.clock)) {
            self.schedule_turn(cx);
        }
        self.carry_out(cx, links);
    }

    fn carry_out(&mut self, cx: &mut Context, links: &mut Links) {
        cx.oracle.check_bindings(cx.time.now(), self.number, &self.leader, &self.tables);
        let (mut commands, mut callers) = (Vec::new(), Vec::new());
        for action in self.leader.take_actions() {
            let (link, frame) = match action {
                Action::Control(link, frame) => (link, ToEdge::Frame(FromLeader::Control(frame))),
                Action::Session(link, frame) => (link, ToEdge::Frame(FromLeader::Session(frame))),
                Action::Published(link, frame) => (link, ToEdge::Frame(FromLeader::Published(frame))),
                Action::Committed(link, frame) => (link, ToEdge::Frame(FromLeader::Committed(frame))),
                Action::Deliver(link, frame) => (link, ToEdge::Deliver(frame)),
                Action::Transient(link, frame, order) => {
                    links.send_transient(cx, link, frame, order);
                    continue;
                }
                Action::EndDetour(_) => continue,
                Action::Close(link) => {
                    links.close(cx, link);
                    continue;
                }
                Action::ProposeResolved(token, push, body) => {
                    commands.push(Command::own(self.tables.with_late_audience(
                        push,
                        cx.time.wall_ms(),
                        *body,
                    )));
                    callers.push(Proposer::Leader(token));
                    continue;
                }
                Action::Propose(token, command) => {
                    self.check_purge(cx, &command.body);
                    commands.push(*command);
                    callers.push(Proposer::Leader(token));
                    continue;
                }
            };
            links.send_down(cx, link, frame);
        }
        if !commands.is_empty() {
            self.propose(cx, &commands, callers);
        }
    }

    pub(super) fn receive(&mut self, cx: &mut Context, links: &mut Links, id: LinkId, frame: ToLeader) {
        let link = links.get(id);
        let event = match frame {
            ToLeader::Control(EdgeControl::Hello(hello)) => {
                link.term = Some(self.number);
                self.relays
                    .insert(id, LinkRelay::new(self.leader.routes(), self.tables.clone(), hello.edge, id));
                let address = Some(([10, 0, 0, link.edge as u8], 7_000).into());
                machine::Event::Opened(id, Caller { level: links.level(cx, id), address }, hello)
            }
            ToLeader::Control(frame @ EdgeControl::Heartbeat { .. }) => {
                let confirmed = machine::Event::Confirmed(self.clock.ms(self.confirmed_at(cx.now())));
                self.handle(cx, links, confirmed);
                machine::Event::Control(id, frame)
            }
            ToLeader::Control(frame) => machine::Event::Control(id, frame),
            ToLeader::Session(frame) => machine::Event::Session(id, frame),
            ToLeader::Receipts(frame) => machine::Event::Receipts(id, frame),
            ToLeader::Fetch(fetch) => {
                return links.send_down(
                    cx,
                    id,
                    ToEdge::Frame(FromLeader::Payload(read_payload(&self.tables, fetch))),
                );
            }
            ToLeader::Publish(frame) => {
                link.publishes.push_back(frame);
                return self.read_publishes(cx, links, id);
            }
            ToLeader::Transient(frame) => return self.relay(cx, links, id, frame),
        };
        self.handle(cx, links, event);
    }

    /// Reads the publish stream up to a fence that waits for QoS 0 frames.
    fn read_publishes(&mut self, cx: &mut Context, links: &mut Links, id: LinkId) {
        while let Some(publish) = links.get(id).publishes.pop_front() {
            match publish.body {
                PublishBody::Fence(sent) if links.get(id).transients < sent => {
                    cx.reach(Branch::Fence);
                    return links.get(id).publishes.push_front(publish);
                }
                PublishBody::Fence(_) => {}
                _ => self.handle(cx, links, machine::Event::Publish(id, publish)),
            }
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context, links: &mut Links) {
        if std::mem::take(&mut self.are_credentials_unknown) {
            self.handle(cx, links, machine::Event::CredentialsUnknown);
        }
        if std::mem::take(&mut self.are_registrations_unknown) {
            self.handle(cx, links, machine::Event::RegistrationsUnknown);
        }
        if self.hints_queued == 0 {
            self.handle(cx, links, machine::Event::Rescan(self.hinted));
        }
        self.leader.set_quorum_lost(!self.is_confirmed(cx.now()));
        self.handle(cx, links, machine::Event::Tick);
        if cx.profile.has_phones {
            self.post_hand_overs(cx);
        }
        cx.time.after(TICK_MS * MS, self.event(TermEvent::Tick));
    }

    pub(super) fn hint(&mut self, cx: &mut Context, links: &mut Links, hint: Effect) {
        self.hints_queued -= 1;
        self.handle(cx, links, hint.into());
    }

    // ------------------------------------------------------------ proposals

    /// Proposes a back-end's command. Like the API, this names the sender of a push from level 8 on.
    fn propose_call(&mut self, cx: &mut Context, body: CommandBody, call: usize) {
        let sent_by = AcceptOption::SentBy(SentBy::new(SENDER));
        let body = match body {
            body if self.tables.level() < Level::V0_3 => body,
            CommandBody::AcceptPush(push) => CommandBody::AcceptPushWith(push, vec![sent_by]),
            CommandBody::AcceptPushWith(push, mut options) => {
                options.push(sent_by);
                CommandBody::AcceptPushWith(push, options)
            }
            other => other,
        };
        self.propose(cx, &[Command::own(body)], vec![Proposer::BackEnd(call)]);
    }

    /// Puts a push into the open bundle, or proposes it after that bundle.
    pub(super) fn add_to_batch(&mut self, cx: &mut Context, body: CommandBody, call: usize) {
        let level = self.tables.level();
        let (push, options) = match body {
            CommandBody::AcceptPush(push) if CallBundle::may_hold(level, &push, &[]) => (push, Vec::new()),
            CommandBody::AcceptPushWith(push, options) if CallBundle::may_hold(level, &push, &options) => {
                (push, options)
            }
            other => {
                self.propose_bundle(cx);
                return self.propose_call(cx, other, call);
            }
        };
        if self.bundle.as_ref().is_some_and(|(open, _)| !open.has_room(&options)) {
            self.propose_bundle(cx);
        }
        let batch_end = self.event(TermEvent::BatchEnd);
        let (open, calls) = self.bundle.get_or_insert_with(|| {
            cx.time.after(0, batch_end);
            (CallBundle::with_room(level, 1, &push), Vec::new())
        });
        open.add(push, options);
        calls.push(call);
        if open.is_full() {
            self.propose_bundle(cx);
        }
    }

    pub(super) fn propose_bundle(&mut self, cx: &mut Context) {
        let Some((open, calls)) = self.bundle.take() else { return };
        if open.is_full() {
            cx.reach(Branch::FullBundle);
        }
        let body = open.close(SENDER.to_owned());
        self.propose(cx, &[Command::own(body)], vec![Proposer::Bundle(calls)]);
    }

    pub(super) fn propose(&mut self, cx: &mut Context, commands: &[Command], callers: Vec<Proposer>) {
        // `Raise` is the only command that is proposed before the cluster has its level.
        let level = || match commands {
            [Command { body: CommandBody::Raise { level, .. }, .. }] => *level,
            _ => self.tables.level(),
        };
        let commands = match Command::for_level(commands, level) {
            Ok(_) if use_up(&mut self.to_refuse, cx) => return self.fail(cx, callers, &ProposeError::Full),
            Ok(commands) => commands.into_owned(),
            Err(level) => return self.fail(cx, callers, &ProposeError::Level(level)),
        };
        let mut proposal = Proposal { at_ms: cx.time.wall_ms(), commands, callers };
        if use_up(&mut self.responses_to_lose, cx) {
            self.fail(cx, std::mem::take(&mut proposal.callers), &ProposeError::LEADER_LOST);
        }
        let may_wait = proposal.commands.iter().all(|command| self.waits.may_wait(command));
        self.proposals.push_back(proposal);
        if may_wait && !self.is_commit_scheduled {
            cx.reach(Branch::ReceiptsWaited);
            // The real proposer waits only during steady traffic, and for what is left of this time.
            let wait = cx.time.below(Receipts::WAIT_MS_MAX * MS, "receipts wait");
            cx.time.after(wait, self.event(TermEvent::WaitEnd));
        } else {
            self.schedule_commit(cx);
        }
    }

    pub(super) fn schedule_commit(&mut self, cx: &mut Context) {
        if !self.proposals.is_empty() && !std::mem::replace(&mut self.is_commit_scheduled, true) {
            cx.time.after(cx.delay(cx.profile.timing.commit, "commit"), self.event(TermEvent::Commit));
        }
    }

    /// Removes the proposals of the next entry. Without a quorum there are none, and old proposals time out.
    pub(super) fn take_entry(&mut self, cx: &mut Context) -> Vec<Proposal> {
        const TIMEOUT_MS: u64 = 5_000;
        if self.has_quorum(cx.now()) {
            self.is_commit_scheduled = false;
            let len = self.proposals.len();
            // The first proposal may have been on its way already when the others came.
            return self
                .proposals
                .drain(..if cx.time.below(3, "entry") == 0 { len.min(1) } else { len })
                .collect();
        }
        let late =
            self.proposals.iter_mut().filter(|proposal| proposal.at_ms + TIMEOUT_MS <= cx.time.wall_ms());
        let callers = late.flat_map(|proposal| std::mem::take(&mut proposal.callers)).collect();
        self.fail(cx, callers, &ProposeError::LEADER_LOST);
        cx.time.after(100 * MS, self.event(TermEvent::Commit));
        Vec::new()
    }

    fn fail(&mut self, cx: &mut Context, callers: Vec<Proposer>, error: &ProposeError) {
        if !callers.is_empty() {
            cx.note(|| format!("a proposal fails: {error}"));
        }
        callers.into_iter().for_each(|caller| self.answer(cx, caller, Err(error.clone())));
    }

    pub(super) fn answer(&mut self, cx: &mut Context, caller: Proposer, answer: ProposalResult) {
        let event = match caller {
            Proposer::Leader(token) => self.event(TermEvent::Answer(token, answer)),
            Proposer::BackEnd(call) => Event::Response(call, answer),
            Proposer::Sender => self.event(TermEvent::Sender(SenderEvent::Answer(answer))),
            Proposer::Inbox(commit) => self.event(TermEvent::InboxAnswer(commit, answer)),
            Proposer::Webhook => return,
            Proposer::Bundle(calls) => {
                let answers = match answer {
                    Ok(Applied::Bundle(each)) => each.into_iter().map(Ok).collect(),
                    of_all => vec![of_all; calls.len()],
                };
                let each = calls.into_iter().map(Proposer::BackEnd).zip(answers);
                return each.for_each(|(caller, answer)| self.answer(cx, caller, answer));
            }
        };
        let delay = cx.thread_delay("answer");
        cx.time.send(&mut self.answers, delay, event);
    }

    /// Queues the hints of an entry. If the queue `is_full`, it takes only those that no rescan would find.
    pub(super) fn pass_on(&mut self, cx: &mut Context, hints: Vec<Effect>, is_full: bool) {
        for hint in hints {
            match &hint {
                Effect::Accepted(push) if is_full && !push.is_best_effort_only() => {
                    cx.oracle.hint_lost(push.of)
                }
                Effect::Direct(all) if is_full => {
                    all.pushes.heads().for_each(|it| cx.oracle.hint_lost(it.push))
                }
                Effect::Registered(_, all) if is_full && all.iter().all(|it| it.former.is_none()) => {
                    self.are_registrations_unknown = true
                }
                Effect::Revoked { .. }
                | Effect::AttributesChanged(_)
                | Effect::SignedOut(_)
                | Effect::Registered(..)
                | Effect::Deleted { .. }
                    if is_full =>
                {
                    self.are_credentials_unknown = true
                }
                Effect::Cancelled(_) | Effect::LoginsChanged | Effect::AgreementChanged if is_full => {}
                _ => {
                    self.hints_queued += 1;
                    let (delay, event) = (cx.thread_delay("hint"), self.event(TermEvent::Hint(hint)));
                    cx.time.send(&mut self.hints, delay, event);
                }
            }
        }
        self.hinted = self.tables.applied().last_push;
    }
}

/// Returns whether a fault applies to one more proposal.
fn use_up(count: &mut u32, cx: &Context) -> bool {
    let applies = *count > 0 && !cx.is_calm;
    *count -= u32::from(applies);
    applies
}

fn now(cx: &Context, clock: Clock) -> Now {
    Now { mono_ms: clock.ms(cx.now()), log_ms: cx.time.wall_ms() }
}
