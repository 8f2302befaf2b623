//! The edge's side of the link to the leader, as a state machine without I/O. It finds the leader, resumes, sends
//! heartbeats, and resends commands that have had no response.
//!
//! The edge gives up a live link when several heartbeats have had no response, or when its lease ends. Responses
//! may be waiting unread after a process pause. The caller must therefore pass them to
//! [`EdgeLink::handle_control`], and then call [`EdgeLink::handle_timeout`], before it does other work.
//!
//! If `Welcome::applied` lacks receipts whose commit a leader has confirmed, the log has lost entries. The
//! edge then ends its incarnation.

mod incarnation;
mod search;

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    EdgeMs, Epoch, Feature, Incarnation, LeaderMs, Level, NodeId, Outcome, PushId, TerminalNo, TerminalSet,
    link::{
        BindingReport, Committed, Credit, EdgeControl, ExchangeStep, FilterDelta, HeldForShare, Hello,
        Lane as LaneName, LeaderControl, NodeAddresses, Publish, Published, SessionReply, SessionReplyBody,
        SessionRequestBody, Stats, Unacknowledged, Welcome,
    },
};

use self::search::BACKOFF_MS;
use super::{
    backoff::Backoff,
    edge_output::{EdgeOutput, SessionAnswer},
    edge_state::EdgeState,
    lane::{Lane, REFUSALS_REMEMBERED},
    leader_clock::LeaderClock,
    lease::Lease,
    outbox::Outbox,
    report_frames,
    requests::{Requests, TooManyParts, follows_receipts, is_kept},
};
use crate::era::Era;

/// The time limit for the response to `Hello`. For a new incarnation, the leader responds only after a commit.
const GREETING_TIMEOUT_MS: u64 = 3_000;
/// The time limit for the leader to confirm a resume. The resume of a full edge has some megabytes. Each heartbeat
/// response restarts this timeout: a leader that responds is alive, and busy with the resume of this edge or another.
const RESUMING_TIMEOUT_MS: u64 = 10_000;
/// How long after its last contact with a leader the edge avoids leaders of earlier terms. A deposed leader steps down
/// well within this time. After that, the edge assumes that such a leader belongs to another cluster, and joins it.
const DEPOSED_WITHIN_MS: u64 = 10_000;
/// The number of unanswered heartbeats after which the leader counts as lost.
const HEARTBEATS_MISSED_MAX: usize = 3;

/// The longest time that session requests are collected for a batch.
const COLLECT_REQUESTS_MS: u64 = 2;

#[derive(Clone, Debug)]
pub struct EdgeLinkOptions {
    pub edge: NodeId,
    pub incarnation: Incarnation,
    pub addresses: NodeAddresses,
    /// The link addresses of control nodes, as `host:port`. Must not be empty.
    pub seeds: Vec<String>,
    /// The random seed for the backoff's jitter and for the choice of the first address in `seeds`.
    pub seed: u64,
    /// The number of commands in the publish lane at which [`EdgeLink::publish`] refuses further ones.
    pub publishes_max: usize,
    /// The number of unanswered binds, unbinds and subscription changes at which further binds and subscription changes
    /// are refused.
    pub requests_max: usize,
}

/// The link's state machine, owned by the edge's hub. The caller must drain [`EdgeLink::poll_output`] after every
/// input. `publishes`, `outbox` and `requests` keep the unanswered commands that a new link must resend (I9, I13).
#[derive(Debug)]
pub struct EdgeLink {
    options: EdgeLinkOptions,
    /// An incarnation that the next one must exceed: the first of this process, or a higher one that a leader named in
    /// `LifeOver`.
    last_incarnation: Incarnation,
    state: EdgeState,
    draining: bool,
    backoff: Backoff,
    next_seed: usize,
    redirect: Option<String>,
    redirects: u32,
    /// When the current state times out or, in `Searching`, when to dial next.
    deadline_ms: EdgeMs,
    heartbeat_ms: u64,
    next_heartbeat_ms: EdgeMs,
    live_since_ms: EdgeMs,
    last_contact_ms: EdgeMs,
    /// The term of the last leader, and when that leader last responded to `Hello` or a heartbeat.
    term: (u64, EdgeMs),
    /// Whether a leader has welcomed this incarnation.
    was_welcomed: bool,
    /// Whether this is the incarnation with which the process started.
    is_first_incarnation: bool,
    /// The address of the current link or connection attempt.
    dialled: String,
    /// The level that was negotiated for this link. It may be lower than that of an earlier link, so the
    /// outbox may hold receipts that this leader does not understand.
    level: Level,
    lease: Lease,
    /// When `Hello` was sent. With the time in `Welcome`, this gives the first estimate of the leader's clock.
    greeted_ms: EdgeMs,
    leader_clock: LeaderClock,
    /// The edge's statistics, which every heartbeat carries.
    stats: Stats,
    /// The cluster's statistics from the last heartbeat response.
    cluster_stats: Option<Stats>,
    publishes: Lane<Publish>,
    outbox: Outbox,
    requests: Requests,
    /// When the collected requests are sent at the latest.
    requests_due_ms: EdgeMs,
    outputs: VecDeque<EdgeOutput>,
}

impl EdgeLink {
    /// Creates a link that dials at its first timeout, which is due at once.
    pub fn new(options: EdgeLinkOptions, now_ms: EdgeMs) -> Self {
        debug_assert!(!options.seeds.is_empty());
        Self {
            last_incarnation: options.incarnation,
            state: EdgeState::Searching,
            draining: false,
            backoff: Backoff::new(BACKOFF_MS.0, BACKOFF_MS.1, options.seed),
            next_seed: (options.seed % options.seeds.len().max(1) as u64) as usize,
            redirect: None,
            redirects: 0,
            deadline_ms: now_ms,
            heartbeat_ms: 0,
            next_heartbeat_ms: EdgeMs::NEVER,
            live_since_ms: EdgeMs::PAST,
            last_contact_ms: now_ms,
            term: (0, now_ms),
            was_welcomed: false,
            is_first_incarnation: true,
            dialled: String::new(),
            level: Level::V0_1,
            lease: Lease::default(),
            greeted_ms: now_ms,
            leader_clock: LeaderClock::default(),
            stats: Stats::default(),
            cluster_stats: None,
            publishes: Lane::new(options.publishes_max),
            outbox: Outbox::default(),
            requests: Requests::new(options.requests_max),
            requests_due_ms: EdgeMs::NEVER,
            outputs: VecDeque::new(),
            options,
        }
    }

    pub fn poll_output(&mut self) -> Option<EdgeOutput> {
        self.outputs.pop_front()
    }

    /// Returns when to call [`EdgeLink::handle_timeout`] and [`EdgeLink::flush`].
    pub fn poll_timeout(&self) -> EdgeMs {
        match self.state {
            EdgeState::Live | EdgeState::Draining => self
                .next_heartbeat_ms
                .min(self.deadline_ms)
                .min(self.outbox.due_ms())
                .min(self.requests_due_ms),
            EdgeState::Resuming => self.deadline_ms.min(self.next_heartbeat_ms),
            _ => self.deadline_ms,
        }
    }

    pub fn state(&self) -> EdgeState {
        match self.state {
            EdgeState::Live if self.draining => EdgeState::Draining,
            state => state,
        }
    }

    /// Returns whether the edge has resumed, so that the leader serves its requests.
    pub fn is_live(&self) -> bool {
        self.state == EdgeState::Live
    }

    /// Returns when the lease ends, even if the link is not live.
    pub fn lease_until_ms(&self) -> EdgeMs {
        self.lease.until_ms()
    }

    /// Returns whether the edge may deliver pushes: the link is live and the lease is valid.
    pub fn may_act(&self, now_ms: EdgeMs) -> bool {
        self.is_live() && self.lease.is_valid(now_ms)
    }

    /// Returns the estimate of the leader's clock, which converts the times in frames to the edge's clock.
    pub fn leader_clock(&self) -> &LeaderClock {
        &self.leader_clock
    }

    /// Returns when a control node last sent a control frame. A redirect or refusal from the edge's own node
    /// does not count, because it does not show that the edge can reach any other machine.
    pub fn last_contact_ms(&self) -> EdgeMs {
        self.last_contact_ms
    }

    /// Returns when a leader last responded to `Hello` or a heartbeat.
    pub fn last_led_ms(&self) -> EdgeMs {
        self.term.1
    }

    /// Returns the statistics of all edges together, as a leader last reported them, or `None` if none has.
    pub fn cluster_stats(&self) -> Option<Stats> {
        self.cluster_stats
    }

    pub fn set_stats(&mut self, stats: Stats) {
        self.stats = stats;
    }

    /// Returns whether no publish, receipt or session request waits for a response. Requests that a new link would not
    /// resend, such as `Pull`, do not count.
    pub fn is_idle(&self) -> bool {
        self.publishes.is_empty() && self.outbox.is_empty() && self.requests.is_empty()
    }

    /// Returns the numbers of waiting publishes, receipt batches and requests.
    pub fn waiting(&self) -> (usize, usize, usize) {
        (self.publishes.len(), self.outbox.len(), self.requests.len())
    }

    /// Dials, sends a heartbeat or gives up the link, if one of these is due.
    pub fn handle_timeout(&mut self, now_ms: EdgeMs) {
        match self.state {
            EdgeState::Searching if now_ms >= self.deadline_ms => self.dial(now_ms),
            EdgeState::Searching => {}
            EdgeState::Dialing | EdgeState::Greeting if now_ms >= self.deadline_ms => self.hang_up(now_ms),
            EdgeState::Dialing | EdgeState::Greeting => {}
            EdgeState::Resuming if now_ms >= self.deadline_ms => self.lose(now_ms, true),
            EdgeState::Resuming => self.heartbeat(now_ms),
            EdgeState::Live | EdgeState::Draining => self.check_leader(now_ms),
        }
    }

    /// Handles a successful dial: the connection has negotiated `level`, and its streams are open.
    pub fn handle_connected(&mut self, now_ms: EdgeMs, level: Level) {
        if self.state != EdgeState::Dialing {
            return;
        }
        self.level = level;
        self.state = EdgeState::Greeting;
        self.deadline_ms = now_ms + GREETING_TIMEOUT_MS;
        self.greeted_ms = now_ms;
        self.outputs.push_back(EdgeOutput::Control(EdgeControl::Hello(Hello {
            edge: self.options.edge,
            incarnation: self.options.incarnation,
            addresses: self.options.addresses.clone(),
        })));
    }

    /// Handles the end of the connection, or a failed dial.
    pub fn handle_disconnected(&mut self, now_ms: EdgeMs) {
        match self.state {
            EdgeState::Searching => {}
            EdgeState::Dialing | EdgeState::Greeting => self.search(now_ms),
            EdgeState::Resuming | EdgeState::Live | EdgeState::Draining => self.lose(now_ms, false),
        }
    }

    pub fn handle_control(&mut self, now_ms: EdgeMs, frame: LeaderControl) {
        let leads = !matches!(frame, LeaderControl::Redirect { .. } | LeaderControl::Refused { .. });
        if leads || self.dialled != self.options.addresses.link {
            self.last_contact_ms = now_ms;
        }
        match (self.state, frame) {
            (EdgeState::Greeting, LeaderControl::Welcome(welcome)) => self.welcome(now_ms, welcome),
            (EdgeState::Greeting, LeaderControl::WelcomeBack(welcome)) => self.welcome_back(now_ms, welcome),
            (EdgeState::Greeting, LeaderControl::Redirect { leader }) => self.follow(now_ms, leader),
            (EdgeState::Resuming, LeaderControl::Resumed) => self.resumed(now_ms),
            (EdgeState::Resuming | EdgeState::Live, LeaderControl::Redirect { leader }) => {
                self.redirect = leader;
                self.lose(now_ms, true);
            }
            (EdgeState::Searching | EdgeState::Dialing, _) => {}
            (_, LeaderControl::Refused { reason, incarnation_over }) => {
                self.refused(now_ms, reason, incarnation_over)
            }
            (_, LeaderControl::LifeOver(last)) => {
                self.last_incarnation = self.last_incarnation.max(last);
                self.refused(
                    now_ms,
                    "the leader declared this incarnation of the edge dead".to_owned(),
                    true,
                );
            }
            (_, LeaderControl::HeartbeatAck { nonce, now_ms: leader_ms, cluster }) => {
                if cluster != Stats::UNKNOWN {
                    self.cluster_stats = Some(cluster);
                }
                self.term.1 = now_ms;
                self.heartbeat_answered(nonce, leader_ms);
                if self.state == EdgeState::Resuming {
                    self.deadline_ms = now_ms + RESUMING_TIMEOUT_MS;
                }
            }
            (_, LeaderControl::Welcome(_) | LeaderControl::WelcomeBack(_) | LeaderControl::Resumed) => {}
            (_, frame) => self.outputs.push_back(EdgeOutput::Leader(frame)),
        }
    }

    pub fn handle_published(&mut self, published: Published) {
        if self.publishes.answer(published.seq).is_some() {
            self.outputs.push_back(EdgeOutput::PublishAnswered {
                seq: published.seq,
                result: Some(published.result),
            });
            self.send_publishes();
        }
    }

    pub fn handle_committed(&mut self, now_ms: EdgeMs, committed: Committed) {
        self.recorded(now_ms, committed.seq);
    }

    pub fn handle_session_reply(&mut self, now_ms: EdgeMs, reply: SessionReply) {
        let body = match self.requests.assemble(reply.body) {
            Ok(Some(body)) => body,
            Ok(None) => return,
            // A session must not continue with only some of its subscriptions. The next link resends its `Bind`.
            Err(TooManyParts) => return self.restart(now_ms),
        };
        if matches!(body, SessionReplyBody::Refused(_))
            && let Some(end) = self.requests.unbind_for_refused(reply.request)
        {
            self.request(SessionRequestBody::Unbind(end));
        }
        if self.requests.answer(reply.request) || matches!(body, SessionReplyBody::Registered(_)) {
            let answer = SessionAnswer::Reply(body);
            self.outputs.push_back(EdgeOutput::SessionAnswered { request: reply.request, answer });
        }
    }

    /// Reports the edge's state to the leader, in response to [`EdgeOutput::Welcomed`].
    ///
    /// Adds the pushes with uncommitted receipts to `in_flight`, except for `Returned` receipts. A share's receipt has
    /// the share's number, so the reported sets may contain shares as well as terminals.
    pub fn resume(
        &mut self,
        bindings: Vec<BindingReport>,
        filters: FilterDelta,
        mut in_flight: BTreeMap<PushId, TerminalSet>,
        mut shared: Vec<HeldForShare>,
    ) {
        if self.state != EdgeState::Resuming {
            return;
        }
        if !self.level.has(Feature::ShareAssignments) {
            self.outbox.forget_assignments();
            shared.iter_mut().for_each(|(_, assignment)| *assignment = None);
        }
        for (push, set) in self.outbox.uncommitted() {
            *in_flight.entry(push).or_default() |= &set;
        }
        if !self.level.has(Feature::ExactOutcomes) {
            self.outbox.forget_unacknowledged();
        }
        let last_publish = self.level.has(Feature::OrderedSessionEnd).then_some(self.publishes.last_seq());
        let frames = report_frames::resume(bindings, filters, in_flight, &shared, last_publish);
        self.outputs.extend(frames.into_iter().map(EdgeOutput::Control));
    }

    /// Reports filters that gained or lost subscribers. Ignored unless the link is live; a resume reports all filters.
    pub fn filters_changed(&mut self, delta: FilterDelta) {
        if self.is_live() {
            report_frames::filters(delta).for_each(|part| self.control(EdgeControl::Filters(part)));
        }
    }

    /// Like [`Self::filters_changed`], but uses the session stream, so that no later request for retained
    /// messages overtakes the change.
    pub fn filters_changed_in_order(&mut self, delta: FilterDelta) {
        for part in report_frames::filters(delta) {
            self.request(SessionRequestBody::Filters(part));
        }
    }

    /// Responds to [`LeaderControl::Unbind`] if the link is live. Call this once the connection is closed and its
    /// receipts are in the outbox. For `unacknowledged`, see [`cluster_proto::link::Unbind::unacknowledged`].
    pub fn unbound(&mut self, epoch: Epoch, unacknowledged: Option<Vec<Unacknowledged>>) {
        if self.is_live() {
            let receipts_seq = self.outbox.covering_seq();
            self.outbox.hurry();
            self.control(EdgeControl::Unbound { epoch, receipts_seq, unacknowledged });
        }
    }

    /// Queues a command in the publish lane, and returns the sequence number that was passed to `build`. Returns
    /// `None` if the lane is full.
    pub fn publish(&mut self, build: impl FnOnce(u64) -> Publish) -> Option<u64> {
        self.publishes.push(build).inspect(|_| self.send_publishes())
    }

    /// Like [`Self::publish`], but queues the command even if the lane is full. The caller must bound these
    /// commands itself. For example, MQTT has no way to refuse a PUBREL, but each publisher has a bounded
    /// number of open exchanges.
    pub fn publish_anyway(&mut self, build: impl FnOnce(u64) -> Publish) -> u64 {
        let seq = self.publishes.push_anyway(build);
        self.send_publishes();
        seq
    }

    /// Adds a receipt to the outbox, unless the leader would not understand it. Call [`EdgeLink::flush`] after a batch.
    pub fn receipt(&mut self, push: PushId, outcome: Outcome, no: TerminalNo) {
        if self.is_understood(outcome) {
            self.outbox.add(push, outcome, no);
        }
    }

    pub fn share_receipt(&mut self, push: PushId, outcome: Outcome, share: TerminalNo) {
        let outcome =
            if self.level.has(Feature::ShareAssignments) { outcome } else { outcome.without_assignment() };
        if self.is_understood(outcome) {
            self.outbox.add_of_share(push, outcome, share);
        }
    }

    fn is_understood(&self, outcome: Outcome) -> bool {
        // Without a link, keep the receipt. `resume` removes it if the next leader does not understand it.
        let is_linked = matches!(self.state, EdgeState::Resuming | EdgeState::Live);
        outcome != Outcome::Unacknowledged || self.level.has(Feature::ExactOutcomes) || !is_linked
    }

    /// Queues a step of a QoS 2 exchange behind all earlier receipts and steps, and returns the sequence
    /// number of its batch. [`EdgeOutput::Recorded`] reports the commit. Call `flush` afterwards.
    pub fn step(&mut self, step: ExchangeStep) -> u64 {
        self.outbox.add_step(step)
    }

    /// Sends credits if the link is live, so that the leader can assign more pushes to the members of shares. Credits
    /// are not kept for a new link, because the commit of the receipts frees the same room in the members' windows.
    pub fn credit(&mut self, credits: Vec<Credit>) {
        if self.is_live() {
            self.control(EdgeControl::Credits(credits));
        }
    }

    /// Makes the receipts added so far due at once, without waiting to collect more.
    pub fn hurry_receipts(&mut self) {
        self.outbox.hurry();
    }

    /// Like [`Self::hurry_receipts`], and returns a sequence number. Once these receipts are committed,
    /// [`EdgeOutput::Recorded`] reports that number or a higher one.
    pub fn await_receipts(&mut self) -> u64 {
        let seq = self.outbox.covering_seq();
        match self.outbox.is_empty() {
            true => self.outputs.push_back(EdgeOutput::Recorded { seq }),
            false => self.outbox.hurry(),
        }
        seq
    }

    /// Sends the collected receipts and session requests that are due. Must be called after every batch of inputs.
    pub fn flush(&mut self, now_ms: EdgeMs) {
        if !self.is_live() {
            return;
        }
        self.send_receipts(now_ms);
        if self.requests.is_collecting() && now_ms < self.requests_due_ms {
            self.requests_due_ms = self.requests_due_ms.min(now_ms + COLLECT_REQUESTS_MS);
        } else {
            self.send_requests();
        }
    }

    /// Returns the sequence number that covers every receipt so far, for `Bind::after_receipts`.
    pub fn receipts_seq(&self) -> u64 {
        self.outbox.covering_seq()
    }

    /// Queues a session request, fills in its `seq` if it has one, and returns its number. Returns `None` for a bind or
    /// subscription change if too many requests wait. Returns `None` for a request that a new link does not resend,
    /// such as `Pull`, if the link is not live.
    pub fn request(&mut self, body: SessionRequestBody) -> Option<u64> {
        if !is_kept(&body) {
            let request = self.is_live().then(|| self.requests.pass(body))?;
            let number = request.request;
            self.outputs.push_back(EdgeOutput::Session(request));
            return Some(number);
        }
        let is_held = follows_receipts(&body);
        // Hurries the receipts that the request waits for. The leader must know what a terminal has acknowledged before
        // it hands pushes to the terminal's next connection.
        if is_held {
            self.outbox.hurry();
        } else if let Some(bind) = body.bind() {
            self.outbox.hurry_upto(bind.after_receipts);
        }
        let request = self.requests.push(body)?;
        if is_held {
            self.requests.hold(request, self.outbox.covering_seq());
        }
        if !self.requests.is_collecting() {
            self.send_requests();
        }
        Some(request)
    }

    /// Abandons a `Bind` whose connection has ended. Returns whether the reply may still arrive on this link.
    /// If it arrives, the caller must end the binding. If the `Bind` was sent and its link is lost, the next
    /// link sends an `Unbind` instead.
    pub fn give_up_bind(&mut self, request: u64) -> bool {
        self.requests.give_up_bind(request, self.state == EdgeState::Live)
    }

    /// Announces that the edge is about to exit: now if the link is live, and after every later resume.
    pub fn drain(&mut self) {
        self.draining = true;
        if self.is_live() {
            self.control(EdgeControl::Draining);
        }
    }

    /// Like [`Self::drain`], followed by a heartbeat whose response shows that the leader has read the announcement.
    pub fn announce_exit(&mut self, now_ms: EdgeMs) {
        self.drain();
        if self.is_live() {
            self.send_heartbeat(now_ms);
        }
    }

    pub fn has_unanswered_heartbeat(&self) -> bool {
        self.lease.unanswered() > 0
    }

    /// Drops the link if it is resuming or live, and searches for the leader again.
    pub fn restart(&mut self, now_ms: EdgeMs) {
        if matches!(self.state, EdgeState::Resuming | EdgeState::Live) {
            self.lose(now_ms, true);
        }
    }

    fn welcome(&mut self, now_ms: EdgeMs, welcome: Welcome) {
        // Avoids a leader of an earlier term. A deposed leader lacks the latest commits, so it would report payloads as
        // purged and terminals as deleted.
        let (term, heard_ms) = self.term;
        if welcome.term < term && now_ms < heard_ms + DEPOSED_WITHIN_MS {
            return self.hang_up(now_ms);
        }
        self.term = (welcome.term, now_ms);
        // The era changes after a restore or an accepted loss of data. This edge's sessions may depend on the
        // lost log entries, and below level 8 the cluster even gives the ids of lost pushes to new ones.
        if std::mem::replace(&mut self.was_welcomed, true) && Era::of(welcome.term) != Era::of(term) {
            return self.refused(
                now_ms,
                "the cluster was restored or has accepted a loss of data".to_owned(),
                true,
            );
        }
        let committed = self.outbox.committed_seq();
        if welcome.applied.iter().any(|(lane, seq)| *lane == LaneName::Receipts && *seq < committed) {
            let reason = "the cluster has lost receipts that it had confirmed to this edge".to_owned();
            return self.refused(now_ms, reason, true);
        }
        self.state = EdgeState::Resuming;
        self.deadline_ms = now_ms + RESUMING_TIMEOUT_MS;
        self.heartbeat_ms = welcome.heartbeat_ms.max(1);
        self.lease.begin(welcome.lease_ms);
        self.leader_clock.forget();
        self.leader_clock.add_sample(self.greeted_ms, welcome.now_ms);
        self.send_heartbeat(now_ms);
        for (lane, seq) in &welcome.applied {
            self.applied_before(now_ms, *lane, *seq);
        }
        self.publishes.rewind();
        self.outbox.rewind();
        self.requests.rewind();
        self.outputs.push_back(EdgeOutput::Welcomed(welcome));
    }

    /// Completes the commands of `lane` up to `seq`, which `Welcome` reports as already applied.
    fn applied_before(&mut self, now_ms: EdgeMs, lane: LaneName, seq: u64) {
        match lane {
            LaneName::Receipts => self.recorded(now_ms, seq),
            LaneName::Publish => {
                for (seq, _) in self.publishes.answer_upto(seq) {
                    self.outputs.push_back(EdgeOutput::PublishAnswered { seq, result: None });
                }
            }
            LaneName::Session => {
                for request in self.requests.answer_upto(seq) {
                    let answer = SessionAnswer::AlreadyCommitted;
                    self.outputs.push_back(EdgeOutput::SessionAnswered { request, answer });
                }
            }
        }
    }

    fn recorded(&mut self, now_ms: EdgeMs, seq: u64) {
        self.outbox.committed(now_ms, seq);
        self.outputs.push_back(EdgeOutput::Recorded { seq });
        self.send_requests();
    }

    fn send_receipts(&mut self, now_ms: EdgeMs) {
        while let Some(batch) = self.outbox.next_unsent(now_ms) {
            self.outputs.push_back(EdgeOutput::Receipts(batch));
        }
        if let Some(seq) = self.outbox.take_awaited().filter(|_| self.level.has(Feature::ReceiptWaits)) {
            self.control(EdgeControl::AwaitReceipts(seq));
        }
    }

    fn send_requests(&mut self) {
        self.requests_due_ms = EdgeMs::NEVER;
        while self.is_live()
            && let Some(request) = self.requests.next_unsent(self.outbox.committed_seq())
        {
            self.outputs.push_back(EdgeOutput::Session(request));
        }
    }

    fn resumed(&mut self, now_ms: EdgeMs) {
        self.state = EdgeState::Live;
        self.live_since_ms = now_ms;
        self.redirects = 0;
        self.backoff.reset();
        self.deadline_ms = EdgeMs::NEVER;
        if self.draining {
            self.control(EdgeControl::Draining);
        }
        self.send_receipts(now_ms);
        self.send_publishes();
        self.send_requests();
        self.outputs.push_back(EdgeOutput::Live);
        self.heartbeat(now_ms);
    }

    fn check_leader(&mut self, now_ms: EdgeMs) {
        // Counts heartbeats instead of time, so that a pause of the edge is not mistaken for a silent leader.
        let is_silent = self.lease.unanswered() >= HEARTBEATS_MISSED_MAX && now_ms >= self.next_heartbeat_ms;
        // A lease that ended before the link became live does not end the link.
        let over = self.lease.until_ms() > self.live_since_ms && !self.lease.is_valid(now_ms);
        if over || is_silent {
            return self.lose(now_ms, true);
        }
        self.heartbeat(now_ms);
    }

    fn heartbeat(&mut self, now_ms: EdgeMs) {
        if now_ms >= self.next_heartbeat_ms {
            self.send_heartbeat(now_ms);
        }
    }

    fn heartbeat_answered(&mut self, nonce: u64, leader_ms: LeaderMs) {
        if let Some(sent_ms) = self.lease.answered(nonce) {
            self.leader_clock.add_sample(sent_ms, leader_ms);
        }
    }

    fn send_heartbeat(&mut self, now_ms: EdgeMs) {
        let nonce = self.lease.sent(now_ms);
        self.next_heartbeat_ms = now_ms + self.heartbeat_ms;
        self.control(EdgeControl::Heartbeat { nonce, stats: self.stats });
    }

    fn lose(&mut self, now_ms: EdgeMs, hang_up: bool) {
        if hang_up {
            self.outputs.push_back(EdgeOutput::Hangup);
        }
        self.outputs.push_back(EdgeOutput::Lost);
        self.search(now_ms);
    }

    fn control(&mut self, frame: EdgeControl) {
        self.outputs.push_back(EdgeOutput::Control(frame));
    }

    fn send_publishes(&mut self) {
        if !self.is_live() {
            return;
        }
        while let Some(publish) = self.publishes.next_unsent_within(REFUSALS_REMEMBERED as u64) {
            self.outputs.push_back(EdgeOutput::Publish(publish.clone()));
        }
    }
}

#[cfg(test)]
mod tests;
