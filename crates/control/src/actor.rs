//! The task that owns the leader's state while this node is the Raft leader, and executes the leader's actions.
//!
//! With a single owner, presence and dispatch need no locks, and decisions are made in the order of events. The state
//! is created when the node gains leadership and dropped when it loses it. The links are then closed, and the edges
//! find the new leader.
//!
//! The task works in turns of bounded size. A turn takes some events from one queue, responds to the heartbeats, does
//! one step of each kind of long work, and carries out the resulting actions.

mod leading;
mod quorum_probe;
mod service_gaps;
mod session_queue;
#[cfg(test)]
mod tests;
mod ticks;
mod turn_meter;
mod turn_queue;

use std::{
    future::ready,
    time::{Duration, Instant},
};

use cluster_proto::{
    NodeId,
    link::{EdgeControl, Hello},
};
use net::{Live, live_trace::LiveTraces, tokens::Keyring};
use raft_store::{ControlGroup, Leadership, ProposeError};
use tables::Effect;
use tokio::{
    sync::{mpsc, watch},
    task::yield_now,
};

use self::{
    leading::{Answers, Leading, next_answers},
    quorum_probe::QuorumProbe,
    service_gaps::ServiceGaps,
    session_queue::{SessionQueue, Write},
    ticks::Ticks,
    turn_meter::{Turn, TurnMeter},
    turn_queue::{TurnQueue, Weighed},
};
use crate::{
    leader::{Event, Leader, LinkId, Now, Question, Settings, TICK_MS},
    live_trace::LeaderTracer,
    queues::LinkSender,
    relay::Relays,
};

/// The capacity of the heartbeat queue. When it is full, the readers of control streams wait.
const HEARTBEATS_MAX: usize = 1_024;
/// The capacity of the queue for other control frames: about the total that 100 edges with 20,000 terminals each send
/// when all resume at once. When it is full, the readers of control streams wait, which delays heartbeats too.
const CONTROL_MAX: usize = 4_096;
/// The capacity of each queue of session requests. When one is full, the readers of session streams wait.
const SESSIONS_MAX: usize = 4_096;
/// The capacity of the queue for all other frames. When it is full, readers wait, which applies back-pressure to edges.
const WORK_MAX: usize = 16 * 1024;
/// The capacity of the queue for API requests. When it is full, callers wait.
const QUESTIONS_MAX: usize = 1_024;
/// A turn that takes longer is logged. Edges drop their links after 1.5 s without a response.
const SLOW: Duration = Duration::from_millis(750);

/// A new link, on which an edge has sent `Hello`.
#[derive(Debug)]
pub(crate) struct Opened(pub(crate) LinkId, pub(crate) LinkSender, pub(crate) Hello);

/// The senders through which links and the API reach the actor.
#[derive(Clone, Debug)]
pub(crate) struct ActorHandle {
    /// New links. Queued behind other edges' reports, an edge could be declared dead before its `Hello` is handled.
    pub(crate) opened: mpsc::Sender<Opened>,
    /// Control frames other than heartbeats, and notices of closed links.
    pub(crate) links: mpsc::Sender<Event>,
    /// Heartbeats. Every turn drains this queue.
    heartbeats: mpsc::Sender<Event>,
    /// Frames of the remaining streams. They are queued separately, because a heartbeat behind a burst of them would
    /// get its response too late, and its edge would drop the link.
    pub(crate) work: mpsc::Sender<Event>,
    /// The writes of the session streams, which wait while too many proposals are pending.
    pub(crate) sessions: mpsc::Sender<Write>,
    /// The other requests of the session streams, which may overtake the writes.
    pub(crate) reads: mpsc::Sender<Event>,
    pub(crate) questions: mpsc::Sender<Question>,
    pub(crate) live_traces: LiveTraces,
    pub(crate) relays: Relays,
}

impl ActorHandle {
    /// Queues a frame from an edge's control stream. An error means that the node is stopping.
    pub(crate) async fn control(&self, link: LinkId, frame: EdgeControl) -> anyhow::Result<()> {
        let is_heartbeat = matches!(frame, EdgeControl::Heartbeat { .. });
        let event = Event::Control(link, frame);
        match is_heartbeat {
            true => self.heartbeats.send(event).await?,
            false => self.links.send(event).await?,
        }
        Ok(())
    }
}

pub(crate) struct Actor {
    me: NodeId,
    group: ControlGroup,
    settings: Live<Settings>,
    effects: TurnQueue<Effect>,
    opened: mpsc::Receiver<Opened>,
    links: TurnQueue<Event>,
    heartbeats: mpsc::Receiver<Event>,
    work: TurnQueue<Event>,
    sessions: SessionQueue,
    reads: TurnQueue<Event>,
    questions: mpsc::Receiver<Question>,
    leadership: watch::Receiver<Leadership>,
    /// The keys that verify API callers. Every member keeps them in step with its tables.
    keyring: Keyring,
    live_traces: LiveTraces,
    relays: Relays,
    /// The version of the revocations in `keyring`.
    revocations_version: u64,
    leading: Option<Leading>,
    /// The start time, on a clock that counts during suspend so that a quorum's confirmation ages then too.
    started_ms: u64,
    /// When the heartbeat queue was last drained.
    heartbeats_drained_at: Instant,
    probe: QuorumProbe,
    gaps: ServiceGaps,
    meter: TurnMeter,
}

impl Actor {
    pub(crate) fn new(
        me: NodeId,
        group: ControlGroup,
        effects: mpsc::Receiver<Effect>,
        settings: Live<Settings>,
        keyring: Keyring,
    ) -> (Self, ActorHandle) {
        let (opened_tx, opened) = mpsc::channel(CONTROL_MAX);
        let (links_tx, links) = mpsc::channel(CONTROL_MAX);
        let (heartbeats_tx, heartbeats) = mpsc::channel(HEARTBEATS_MAX);
        let (work_tx, work) = mpsc::channel(WORK_MAX);
        let (sessions_tx, sessions) = mpsc::channel(SESSIONS_MAX);
        let (reads_tx, reads) = mpsc::channel(SESSIONS_MAX);
        let (questions_tx, questions) = mpsc::channel(QUESTIONS_MAX);
        let leadership = group.leadership();
        let started_ms = group.boot_ms();
        let live_traces = LiveTraces::default();
        let actor = Self {
            me,
            group,
            settings,
            effects: TurnQueue::new(effects),
            opened,
            links: TurnQueue::new(links),
            heartbeats,
            work: TurnQueue::new(work),
            sessions: SessionQueue::new(sessions),
            reads: TurnQueue::new(reads),
            questions,
            leadership,
            keyring,
            live_traces: live_traces.clone(),
            relays: Relays::default(),
            revocations_version: 0,
            leading: None,
            started_ms,
            heartbeats_drained_at: Instant::now(),
            probe: QuorumProbe::new(),
            gaps: ServiceGaps::default(),
            meter: TurnMeter::new(),
        };
        let handle = ActorHandle {
            opened: opened_tx,
            links: links_tx,
            heartbeats: heartbeats_tx,
            work: work_tx,
            sessions: sessions_tx,
            reads: reads_tx,
            questions: questions_tx,
            live_traces,
            relays: actor.relays.clone(),
        };
        (actor, handle)
    }

    /// Runs until every handle is dropped.
    pub(crate) async fn run(mut self) {
        let mut ticks = Ticks::new(Duration::from_millis(TICK_MS));
        self.follow_leadership();
        self.follow_keys();
        let check = health::Check::new(health::Kind::Task, "leader");
        loop {
            let _step = check.step();
            let has_steps = self.end_turn();
            let has_room = self.leading.as_ref().is_none_or(Leading::has_room);
            let takes_sessions =
                has_room && self.leading.as_ref().is_none_or(|it| it.leader.takes_session_requests());
            let queued = self.effects.len() + self.work.len() + self.reads.len() + self.links.len();
            if has_steps || queued > 0 || !self.sessions.is_empty() {
                // Let the local links on this thread take the dispatched frames while they are still in the CPU cache.
                yield_now().await;
            }
            tokio::select! {
                () = ready(()), if has_steps => self.meter.begin(Turn::Steps),
                changed = self.leadership.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.meter.begin(Turn::Links);
                    self.follow_leadership();
                    ticks.resume();
                }
                frames = self.links.next_turn() => {
                    let Some(frames) = frames else { return };
                    self.meter.begin(Turn::Links);
                    // No frame of a link may overtake its Hello.
                    while let Ok(opened) = self.opened.try_recv() {
                        self.link_opened(opened);
                    }
                    self.handle_all(frames.into_iter());
                }
                Some(opened) = self.opened.recv() => {
                    self.meter.begin(Turn::Links);
                    self.link_opened(opened);
                }
                Some(heartbeat) = self.heartbeats.recv() => {
                    self.meter.begin(Turn::Links);
                    self.heartbeat(heartbeat);
                }
                events = self.work.next_turn(), if has_room => {
                    let Some(events) = events else { return };
                    self.meter.begin(Turn::Lanes);
                    self.handle_all(events.into_iter());
                }
                Some(writes) = self.sessions.next_turn(takes_sessions) => self.take_sessions(writes).await,
                Some(events) = self.reads.next_turn() => self.session_requests(events),
                Some(effects) = self.effects.next_turn() => self.effects(effects),
                Some(question) = self.questions.recv() => {
                    if matches!(question, Question::ChangeUsers(..)) {
                        // A push that is not dispatched yet would count as sent.
                        self.take_queued_effects().await;
                    }
                    self.meter.begin(Turn::Question);
                    self.ask(question);
                }
                answers = next_answers(&mut self.leading) => {
                    self.meter.begin(Turn::Commits);
                    self.answered(answers);
                }
                () = ticks.due() => self.tick(&mut ticks),
            }
        }
    }

    /// Returns whether some long work has further steps.
    fn end_turn(&mut self) -> bool {
        self.keep_links();
        let now = self.now();
        let advance =
            |leading: &mut Leading| leading.leader.restore(now) | leading.leader.advance_queued_work(now);
        let has_steps = self.leading.as_mut().is_some_and(advance);
        self.carry_out();
        self.meter.end();
        has_steps
    }

    fn carry_out(&mut self) {
        if let Some(leading) = &mut self.leading {
            leading.carry_out(&self.group, &self.relays, &self.live_traces);
        }
    }

    fn tick(&mut self, ticks: &mut Ticks) {
        self.meter.begin(Turn::Tick);
        self.meter.publish();
        if self.leading.is_none() {
            self.follow_leadership();
        }
        // A snapshot may have brought keys without a hint.
        if ticks.record(self.group.tables().applied(), self.leadership.borrow().is_leader) {
            self.follow_keys();
        }
        if self.group.take_credentials_unknown() {
            self.handle(Event::CredentialsUnknown);
        }
        if self.group.take_registrations_unknown() {
            self.handle(Event::RegistrationsUnknown);
        }
        if self.group.take_opt_outs_unknown() {
            self.handle(Event::OptOutsUnknown);
        }
        if let Some(Leading { unweighed_filters: cursor, .. }) = &mut self.leading {
            *cursor = cursor.as_ref().and_then(|cursor| self.group.tables().weigh_filters(cursor));
        }
        self.rescan();
        self.handle(Event::Tick);
    }

    /// Responds to the queued heartbeats. This runs in every turn regardless of load, because edges that get no
    /// response in time all drop their links at once, and their resumes add more load.
    fn keep_links(&mut self) {
        let turn = std::mem::replace(&mut self.heartbeats_drained_at, Instant::now()).elapsed();
        if turn > SLOW && self.leading.is_some() {
            tracing::warn!(
                ms = turn.as_millis() as u64,
                "the leader's event loop stalled; no heartbeat from an edge got a response in that time"
            );
        }
        if self.leading.is_some() {
            self.probe.check(&self.group);
        }
        while let Ok(heartbeat) = self.heartbeats.try_recv() {
            self.heartbeat(heartbeat);
        }
    }

    /// Handles a heartbeat. The leader responds only if a quorum has recently confirmed its leadership.
    fn heartbeat(&mut self, heartbeat: Event) {
        let term = self.leading.as_ref().map(|leading| leading.term);
        // Read the clock first, so that a pause of this process cannot make the confirmation look more recent.
        let now_ms = self.mono_ms();
        if let Some((_, ago)) = self.group.last_led().filter(|(led, _)| Some(*led) == term) {
            self.handle(Event::Confirmed(now_ms.saturating_sub(ago.as_millis() as u64)));
        }
        self.handle(heartbeat);
    }

    fn now(&self) -> Now {
        Now { mono_ms: self.mono_ms(), log_ms: self.group.now_ms() }
    }

    fn mono_ms(&self) -> u64 {
        self.group.boot_ms().saturating_sub(self.started_ms)
    }

    fn ask(&mut self, question: Question) {
        match question {
            // Report that nothing was proposed. A dropped `reply` would mean that the outcome is unknown.
            Question::Cancel(.., reply) | Question::LogOut(.., reply) if self.leading.is_none() => {
                // The caller may have stopped waiting.
                let _ = reply.send(Err(ProposeError::NotLeader { leader: None }));
            }
            question => self.handle(Event::Ask(question)),
        }
    }

    fn follow_leadership(&mut self) {
        let Leadership { term, is_leader, .. } = *self.leadership.borrow_and_update();
        if self.leading.as_ref().is_some_and(|l| is_leader && l.term == term) {
            return;
        }
        if let Some(old) = self.leading.take() {
            self.relays.set_routes(Default::default());
            tracing::info!(
                term = old.term,
                "this node is no longer the leader; closing the links to all edges"
            );
        }
        // A new leader may not have established the log time yet. The next tick checks again.
        if is_leader && self.group.knows_time() {
            tracing::info!(term, "this node is the leader; waiting for edges to resume");
            let leader = Leader::new(self.me, term, self.group.tables(), self.settings.clone(), self.now());
            self.relays.set_routes(leader.routes());
            self.leading = Some(Leading::new(term, leader));
        }
    }

    fn link_opened(&mut self, Opened(link, sender, hello): Opened) {
        // Dropping the sender closes the connection; the edge tries elsewhere.
        let Some(leading) = &mut self.leading else { return };
        let caller = sender.caller;
        leading.links.insert(link, (hello.edge, sender));
        self.handle(Event::Opened(link, caller, hello));
    }

    fn effects(&mut self, effects: Vec<Effect>) {
        self.meter.begin(Turn::Hints);
        let now = self.now();
        effects.into_iter().for_each(|effect| self.effect(now, effect));
    }

    async fn take_sessions(&mut self, writes: Vec<Write>) {
        // A Subscribe that overtook its filter would be acknowledged before messages are relayed to its edge.
        self.take_queued(|actor| &mut actor.reads, Self::session_requests).await;
        // The hint of a sign-out is queued before the next user has a credential, and would close that user's connection
        // if the Bind overtook it.
        if writes.iter().any(|(_, request)| request.body.bind().is_some()) {
            self.take_queued_effects().await;
            self.renew_lease();
        }
        self.session_requests(
            writes.into_iter().map(|(link, request)| Event::Session(link, request)).collect(),
        );
    }

    fn renew_lease(&mut self) {
        // Read first, so that a pause of this process cannot extend the lease.
        let now_ms = self.mono_ms();
        let Some(leading) = &mut self.leading else { return };
        let led = self.group.last_led().filter(|(term, _)| *term == leading.term);
        let left = led.map_or(Duration::ZERO, |(_, ago)| self.group.lease().saturating_sub(ago));
        leading.leader.set_lease(now_ms + left.as_millis() as u64);
    }

    fn session_requests(&mut self, events: Vec<Event>) {
        self.meter.begin(Turn::Sessions);
        self.handle_all(events.into_iter());
    }

    async fn take_queued_effects(&mut self) {
        self.take_queued(|actor| &mut actor.effects, Self::effects).await;
    }

    /// Handles the items that are in a queue now, in separate turns.
    async fn take_queued<T: Weighed>(
        &mut self,
        queue: fn(&mut Self) -> &mut TurnQueue<T>,
        handle: fn(&mut Self, Vec<T>),
    ) {
        let mut left = queue(self).len();
        while left > 0
            && let Some(items) = queue(self).next_turn().await
        {
            left = left.saturating_sub(items.len());
            handle(self, items);
            self.end_turn();
            if left > 0 {
                yield_now().await;
            }
        }
    }

    /// Not needed while hints are queued: the next hint of a push shows whether earlier ones were lost.
    fn rescan(&mut self) {
        // Read first, so that an empty queue means that all hints up to this push were taken.
        let hinted = self.group.last_hinted_push();
        if self.effects.len() == 0 {
            self.handle(Event::Rescan(hinted));
        }
    }

    fn effect(&mut self, now: Now, effect: Effect) {
        if matches!(effect, Effect::KeysChanged) {
            self.follow_keys();
        }
        self.handle_at(now, effect.into());
    }

    fn handle(&mut self, event: Event) {
        self.handle_at(self.now(), event);
    }

    /// Handles a batch of events, reading the clocks only once.
    fn handle_all(&mut self, events: impl Iterator<Item = Event>) {
        let now = self.now();
        events.for_each(|event| self.handle_at(now, event));
    }

    fn handle_at(&mut self, now: Now, event: Event) {
        if let Event::LinkClosed(link) = event {
            self.sessions.forget(link);
        } else if matches!(event, Event::Tick) {
            self.renew_lease();
        }
        if let Some(leading) = &mut self.leading {
            if matches!(event, Event::Tick) {
                if self.links.len() >= CONTROL_MAX / 8 {
                    leading.leader.restart_silence_timers(now);
                }
                leading.leader.set_refusing(self.group.accepts_pushes().is_err());
                leading.leader.set_yielding_for_keys(self.group.yields_for_keys());
                self.gaps.tick(&self.group, &mut leading.leader, now.mono_ms);
            }
            if let Event::LinkClosed(link) = event {
                leading.links.remove(&link);
            }
            if leading.waits.observe(&event) {
                self.group.hurry();
            }
            if self.live_traces.is_any() {
                leading.trace_event(
                    &LeaderTracer { live_traces: &self.live_traces, tables: self.group.tables() },
                    &event,
                );
            }
            leading.leader.handle(now, event);
        }
    }

    fn answered(&mut self, answers: Answers) {
        self.handle_all(answers.into_iter().map(|(token, result)| Event::Applied(token, result)));
    }

    /// Updates the keyring from the tables. Revocations come first, so that a new key never accepts a revoked token.
    fn follow_keys(&mut self) {
        let tables = self.group.tables();
        let version = tables.revocations_version();
        if std::mem::replace(&mut self.revocations_version, version) != version {
            self.keyring.revoke(tables.revocations());
        }
        self.keyring.replace(tables.public_keys());
    }
}
