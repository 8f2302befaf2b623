//! Tracks the life cycle of each edge and its link to the leader: the handshake, heartbeat timeouts, and declaring the
//! edge dead.
//!
//! ```text
//!  Unlinked ─► Hello ─► Starting (a new incarnation) ─► Resuming ─► Restoring ─► Live
//!   │  ▲                                                                           │
//!   │  └──────────────────── the link is closed, or silent ────────────────────────┘
//!   └► declared dead, if it does not link again in time
//! ```
//!
//! If a tick comes a second or more after the previous one, this process was stalled and could not hear the edges. The
//! leader then restarts the silence timer of every linked edge.
//!
//! The responses to heartbeats, which renew an edge's lease, are sent by [`super::cluster`].

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    Feature, Incarnation, LeaderMs, Level, NodeId, PushId, PushKind, TerminalNo, TerminalSet,
    acme::PublicTlsReport,
    drain::Intake,
    link::{
        BindingReport, EdgeControl, FilterDelta, HeldForShare, Lane, LeaderControl, ListenerKind,
        NodeAddresses, Welcome,
    },
    monitoring::MonitoringChange,
    settings::SharedSettings,
};
use raft_store::{Command, CommandBody};
use tables::Applied;

use super::{
    context::Context,
    duplicate_edge::{DuplicateEdge, Process},
    event::{Caller, LinkId, Now, ProposalResult},
    logins,
    losses::Losses,
    output::{Output, Waiting},
    timeouts::Timeouts,
};

pub(super) const HEARTBEAT_MS: u64 = 500;
/// The leader closes a link after this long without a control frame. A live edge abandons a link whose
/// heartbeats get no response after about the same time.
pub(super) const EDGE_SILENT_MS: u64 = 4 * HEARTBEAT_MS;
/// A gap this long between ticks means that this process was stalled, and could not receive frames.
const STALLED_MS: u64 = 1_000;
/// The length to which an edge's address is cut in the record of its loss. The longest host name with a port fits.
const ADDRESS_CHARS_MAX: usize = 260;

/// The leader's state for one edge, kept until the edge's end is committed. Other modules only read it.
#[derive(Debug)]
pub(super) struct Edge {
    pub(super) incarnation: Incarnation,
    pub(super) addresses: NodeAddresses,
    /// The listeners that the edge has announced. Older edges announce none.
    listeners: Option<Vec<(ListenerKind, String)>>,
    /// Whether the edge serves each listener, from [`EdgeControl::Served`] on the present link. If this is empty, it
    /// serves all.
    served: Vec<(ListenerKind, bool)>,
    /// The edge's report about its public (ACME) certificate, from the present link.
    pub(super) public_tls: PublicTlsReport,
    /// The program version that the edge has reported. Older edges report none.
    pub(super) version: Option<String>,
    pub(super) link: Option<LinkId>,
    /// The peer of the current link, or else of the last one. A placeholder until the edge first links to this leader.
    pub(super) caller: Caller,
    pub(super) draining: bool,
    /// The edge's last report of whether it accepts terminals, updated by the `Drained` frames sent to it since.
    pub(super) intake: Intake,
    /// The monotonic time at which the edge is declared dead, if it has no link.
    pub(super) lost_at_ms: u64,
    /// The monotonic time from which the edge's silence is measured: normally that of its last control frame.
    heard_ms: u64,
    /// The monotonic time until which the edge counts as just resumed: one lease after its last resume.
    just_resumed_until_ms: u64,
    /// The sequence number of the last publish that the edge queued before it resumed. `None` until
    /// [`EdgeControl::LastPublish`] arrives on the present link. An edge below level 9 never sends that frame.
    last_publish: Option<u64>,
    /// The last link on which the edge has sent `Lookup::Recalls`, which shows that it wants the pushes' metadata.
    watching: Option<LinkId>,
    phase: Phase,
    /// Whether this leader has restored a resume of the edge, or has accepted a new incarnation of it.
    pub(super) has_reported: bool,
    /// The leader has declared this incarnation dead, and that is being committed.
    pub(super) is_ending: bool,
    duplicate: DuplicateEdge,
}

#[derive(Debug, PartialEq)]
enum Phase {
    /// The edge has lost its link, or is in the tables and has not linked to this leader yet.
    Unlinked,
    /// `EdgeStarted` is being committed.
    Starting,
    Resuming(Resume),
    /// The edge's resume is complete, and names these terminals. The leader [restores](super::resume) them in steps.
    Restoring(TerminalSet),
    /// The edge is restored, and receives deliveries.
    Live,
}

/// What a resuming edge has reported so far. The frames are stored and processed later, so that the heartbeats behind
/// them are not delayed.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Resume {
    pub(super) bindings: VecDeque<Vec<BindingReport>>,
    pub(super) in_flight: VecDeque<Vec<(PushId, TerminalSet)>>,
    pub(super) filters: VecDeque<FilterDelta>,
    pub(super) shared: Vec<HeldForShare>,
    /// The terminal numbers in `bindings`.
    numbers: TerminalSet,
}

impl Edge {
    fn new(incarnation: Incarnation, now: Now, timeouts: Timeouts) -> Self {
        Self {
            incarnation,
            addresses: NodeAddresses::default(),
            listeners: None,
            served: Vec::new(),
            public_tls: PublicTlsReport::default(),
            version: None,
            link: None,
            caller: Caller { level: Level::V0_1, address: None },
            draining: false,
            intake: Intake::OPEN,
            lost_at_ms: now.mono_ms,
            heard_ms: now.mono_ms,
            just_resumed_until_ms: now.mono_ms + timeouts.lease_ms,
            last_publish: None,
            watching: None,
            phase: Phase::Unlinked,
            has_reported: false,
            is_ending: false,
            duplicate: DuplicateEdge::default(),
        }
    }

    pub(super) fn is_starting(&self) -> bool {
        self.phase == Phase::Starting
    }

    pub(super) fn is_live(&self) -> bool {
        self.phase == Phase::Live
    }

    /// Returns whether the edge is shutting down, or is drained and already refuses CONNECT.
    pub(super) fn is_leaving(&self) -> bool {
        self.draining || self.intake.stops || self.intake.refuses
    }

    pub(super) fn is_resuming(&self) -> bool {
        matches!(self.phase, Phase::Resuming(_))
    }

    pub(super) fn is_restoring(&self) -> bool {
        matches!(self.phase, Phase::Restoring(_))
    }

    /// Returns whether the edge is being restored, and has reported this terminal.
    pub(super) fn is_restoring_with(&self, no: TerminalNo) -> bool {
        matches!(&self.phase, Phase::Restoring(numbers) if numbers.contains(no))
    }

    /// Returns whether the edge's lanes may still carry what it read from terminals while it had no link.
    pub(super) fn has_just_resumed(&self, now: Now) -> bool {
        now.mono_ms < self.just_resumed_until_ms
    }

    /// Returns whether the edge may have read the publish with sequence number `seq` from its terminal before it
    /// resumed.
    pub(super) fn is_publish_backlog(&self, now: Now, seq: u64) -> bool {
        self.last_publish.map_or_else(|| self.has_just_resumed(now), |last| seq <= last)
    }

    /// Returns whether the edge will report the end of each connection that holds a session, unless it is declared
    /// dead. An edge below level 9 may omit that report for a refused CONNECT, so it is relied on only until one lease
    /// after its resume.
    pub(super) fn will_report_ends(&self, now: Now) -> bool {
        self.supports(Feature::OrderedSessionEnd) || !self.is_live() || self.has_just_resumed(now)
    }

    /// Returns whether the edge is not shutting down.
    pub(super) fn stays(&self) -> bool {
        !self.draining && !self.intake.stops
    }

    pub(super) fn is_in_service(&self) -> bool {
        self.is_live() && self.stays() && !self.intake.is_drained
    }

    /// Returns whether terminals may be redirected to this edge.
    pub(super) fn takes_terminals(&self) -> bool {
        self.is_in_service()
            && (self.served.is_empty() || self.served.iter().any(|(_, is_served)| *is_served))
    }

    /// Returns the edge's addresses. The MQTT address is empty if the edge does not serve that listener.
    pub(super) fn served_addresses(&self) -> NodeAddresses {
        let mut addresses = self.addresses.clone();
        if let Some((_, false)) = self.served.first() {
            addresses.mqtt.clear();
        }
        addresses
    }

    /// Returns the listeners that the edge has announced and serves. An edge of version 0.1.0 announces none.
    pub(super) fn served_listeners(&self) -> Option<Vec<(ListenerKind, String)>> {
        let all = self.listeners.as_ref()?.iter();
        Some(all.filter(|(kind, _)| !self.served.contains(&(*kind, false))).cloned().collect())
    }

    /// Returns the listeners to which terminals may be redirected. If the edge announces none, TCP is assumed.
    pub(super) fn redirect_listeners(&self) -> Vec<(ListenerKind, String)> {
        self.public_listeners().unwrap_or_else(|| vec![(ListenerKind::Tcp, self.addresses.mqtt.clone())])
    }

    /// Like `served_listeners`, but with each address replaced by its public (ACME) one, if the edge has reported any.
    pub(super) fn public_listeners(&self) -> Option<Vec<(ListenerKind, String)>> {
        let listeners = self.served_listeners()?.into_iter();
        Some(listeners.map(|(kind, address)| (kind, self.public_tls.public_address(&address))).collect())
    }

    pub(super) fn live_link(&self) -> Option<LinkId> {
        self.link.filter(|_| self.is_live())
    }

    /// Returns the edge's link if the edge is live and wants the pushes' metadata sent with its deliveries.
    pub(super) fn link_with_metadata(&self) -> Option<LinkId> {
        self.watching.filter(|link| self.live_link() == Some(*link) && self.supports(Feature::InlineMetadata))
    }

    /// Returns whether the link has this feature. The sender must check this before it uses a newer frame
    /// that [`cluster_proto::link::ForLevel`] does not translate.
    pub(super) fn supports(&self, feature: Feature) -> bool {
        self.caller.level.has(feature)
    }

    /// Returns whether the edge understands the marked targets (`targets_marked`) of a push of this kind. An edge below
    /// level 8 takes every mark to mean QoS 0, which is right only for topic pushes.
    pub(super) fn knows_marks(&self, kind: impl FnOnce() -> Option<PushKind>) -> bool {
        self.supports(Feature::SubscriberMarks) || kind() == Some(PushKind::Topic)
    }

    /// Returns whether the linked process may still be running beside `other`. Two processes cannot share an address.
    fn may_run_beside(&self, other: &Process) -> bool {
        self.link.is_some()
            && !self.draining
            && self.incarnation != other.hello.incarnation
            && self.caller.address != other.caller.address
    }
}

#[derive(Debug)]
pub(super) struct Edges {
    edges: BTreeMap<NodeId, Edge>,
    /// The node id of each link, including the links of duplicate processes.
    links: BTreeMap<LinkId, NodeId>,
    ticked_ms: u64,
    pub(super) losses: Losses,
    /// Whether this leader has lost contact with a quorum, in which case edges cannot link to it.
    has_lost_quorum: bool,
    /// The end of this leader's Raft lease, in monotonic time. See [`super::Leader::set_lease`].
    lease_until_ms: u64,
    /// Since when this leader has had a majority, so that edges could link, in monotonic time.
    reachable_since_ms: u64,
    timeouts: Timeouts,
}

impl Edges {
    /// Starts with the edges in the tables, which may hold terminals and pushes in flight until they resume or are
    /// declared dead.
    pub(super) fn new(cx: &Context) -> Self {
        let timeouts = cx.term.settings.timeouts;
        let lost_at_ms = cx.now.mono_ms + timeouts.resume_grace_ms();
        let expected =
            |(node, incarnation)| (node, Edge { lost_at_ms, ..Edge::new(incarnation, cx.now, timeouts) });
        let edges = cx.tables.edges().into_iter().map(expected).collect();
        Self {
            edges,
            links: BTreeMap::new(),
            ticked_ms: cx.now.mono_ms,
            losses: Losses::default(),
            has_lost_quorum: false,
            lease_until_ms: u64::MAX,
            reachable_since_ms: cx.now.mono_ms,
            timeouts,
        }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Edge> {
        self.edges.get(&node)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &Edge)> {
        self.edges.iter().map(|(node, edge)| (*node, edge))
    }

    /// Returns the edge whose current link this is.
    pub(super) fn on(&self, link: LinkId) -> Option<(NodeId, &Edge)> {
        let node = self.node_of(link)?;
        self.get(node).filter(|edge| edge.link == Some(link)).map(|edge| (node, edge))
    }

    /// Returns the node id that was announced on a link, even if that is not the edge's current link.
    pub(super) fn node_of(&self, link: LinkId) -> Option<NodeId> {
        self.links.get(&link).copied()
    }

    pub(super) fn link(&self, node: NodeId) -> Option<LinkId> {
        self.get(node)?.link
    }

    /// Returns whether every edge is live, and so has reported its pushes in flight.
    pub(super) fn all_live(&self) -> bool {
        self.edges.values().all(Edge::is_live)
    }

    pub(super) fn is_any_restoring(&self) -> bool {
        self.edges.values().any(Edge::is_restoring)
    }

    /// Returns the longest time since any edge was last heard. Returns `None` if an edge is not live or has just
    /// resumed, and so may still have receipts from a time without a link.
    pub(super) fn longest_silence_ms(&self, now: Now) -> Option<u64> {
        self.edges.values().try_fold(0, |longest: u64, edge| {
            let is_steady = edge.is_live() && !edge.has_just_resumed(now);
            is_steady.then(|| longest.max(now.mono_ms.saturating_sub(edge.heard_ms)))
        })
    }

    /// Returns whether edges may still be linking and reporting after an election, or a time without a majority.
    pub(super) fn are_returning(&self, now: Now) -> bool {
        now.mono_ms < self.reachable_since_ms + self.timeouts.resume_grace_ms() + self.timeouts.lease_ms
    }

    /// Returns whether every edge has reported its terminals to this leader, even if it has lost its link since.
    pub(super) fn all_have_reported(&self) -> bool {
        self.edges.values().all(|edge| edge.has_reported)
    }

    /// Returns whether every edge has reported and all loss commands are applied. From level 9, every push that may
    /// have been written is then either in flight under this leader or logged.
    pub(super) fn are_writes_known(&self) -> bool {
        self.all_have_reported() && self.losses.are_applied()
    }

    /// Returns the link and level of each edge that has been sent its `Welcome`.
    pub(super) fn welcome_links(&self) -> impl Iterator<Item = (LinkId, Level)> {
        let welcome = self.edges.values().filter(|edge| !edge.is_starting());
        welcome.filter_map(|edge| Some((edge.link?, edge.caller.level)))
    }

    pub(super) fn tell_all(&self, out: &mut Output, frame: &LeaderControl) {
        self.edges.values().filter_map(|edge| edge.link).for_each(|link| out.control(link, frame.clone()));
    }

    pub(super) fn close_all(&self, out: &mut Output) {
        self.links.keys().for_each(|link| out.close(*link));
    }

    /// Handles a `Hello`, and returns the process if it can be accepted now. If another process with its node id may
    /// still be running, the new one waits as a duplicate.
    pub(super) fn hello(&mut self, out: &mut Output, process: Process) -> Option<Process> {
        let node = process.hello.edge;
        let Some(edge) = self.edges.get_mut(&node).filter(|edge| edge.may_run_beside(&process)) else {
            return Some(process);
        };
        self.links.insert(process.link, node);
        if let Some(older) = edge.duplicate.hold(process) {
            self.links.remove(&older);
            out.close(older);
        }
        None
    }

    /// Accepts this process as the edge with its node id, and closes the edge's previous link. Returns whether it is a
    /// new incarnation, which must be committed before `Welcome` is sent.
    pub(super) fn greet(&mut self, cx: &mut Context, process: Process) -> bool {
        let Process { link, caller, hello, version } = process;
        let node = hello.edge;
        let known = cx.tables.edge_seqs(node).map(|(incarnation, _)| incarnation);
        if let Some(old) = self.link(node) {
            self.links.remove(&old);
            cx.out.close(old);
        }
        self.links.insert(link, node);
        let is_new_incarnation = known != Some(hello.incarnation);
        let edge =
            self.edges.entry(node).or_insert_with(|| Edge::new(hello.incarnation, cx.now, self.timeouts));
        edge.incarnation = hello.incarnation;
        (edge.addresses, edge.listeners, edge.served) = (hello.addresses, None, Vec::new());
        edge.public_tls = PublicTlsReport::default();
        edge.link = Some(link);
        (edge.caller, edge.version) = (caller, version);
        edge.heard_ms = cx.now.mono_ms;
        (edge.draining, edge.intake) = (false, Intake::OPEN);
        if is_new_incarnation {
            (edge.phase, edge.has_reported, edge.is_ending) = (Phase::Starting, true, false);
            let body = CommandBody::EdgeStarted { edge: node, incarnation: hello.incarnation };
            self.losses.propose_after(&mut cx.out, body, Waiting::EdgeStarted(link));
        }
        is_new_incarnation
    }

    /// Handles the result of proposing the new incarnation on this link. Returns the edge if it is to be welcomed.
    pub(super) fn started(&self, cx: &mut Context, link: LinkId, result: &ProposalResult) -> Option<NodeId> {
        let (node, edge) = self.on(link)?;
        match result {
            Ok(Applied::IncarnationOver) => {
                let last =
                    cx.tables.last_incarnation(node).filter(|_| edge.supports(Feature::AnnouncedLevel));
                let reason = format!("this incarnation of edge {node} was declared dead");
                let refused = LeaderControl::Refused { reason, incarnation_over: true };
                cx.out.control(link, last.map_or(refused, LeaderControl::LifeOver));
            }
            Ok(_) => return Some(node),
            Err(_) => {}
        }
        cx.out.close(link);
        None
    }

    /// Sends `Welcome`, after which the edge resumes. Returns the sequence number of its last applied receipts.
    pub(super) fn welcome(&mut self, cx: &mut Context, node: NodeId, link: LinkId) -> Option<u64> {
        // The edge treats every command up to these sequence numbers as successful. So each number stops
        // before the lane's first refusal. The edge resends the later commands if it lacks their results.
        let applied = cx.tables.succeeded_upto(node);
        let receipts = applied.iter().find(|(lane, _)| *lane == Lane::Receipts).map_or(0, |(_, seq)| *seq);
        let edge = self.edges.get_mut(&node)?;
        edge.heard_ms = cx.now.mono_ms;
        let is_back = !edge.is_starting();
        edge.phase = Phase::Resuming(Resume::default());
        edge.last_publish = None;
        let welcome = Welcome {
            leader: cx.term.leader,
            term: cx.term.number,
            lease_ms: self.timeouts.lease_ms,
            heartbeat_ms: HEARTBEAT_MS,
            applied,
            apps: cx.tables.apps(),
            now_ms: LeaderMs(cx.now.log_ms),
        };
        let settings = cx.tables.shared_settings();
        if *settings != SharedSettings::default() {
            cx.out.control(link, LeaderControl::Settings(SharedSettings::clone(&settings)));
        }
        let frame =
            if is_back { LeaderControl::WelcomeBack(welcome) } else { LeaderControl::Welcome(welcome) };
        cx.out.control(link, frame);
        logins::welcome(cx, link, edge.caller.level);
        super::events::welcome(cx, link);
        tell_keys(cx, link);
        Some(receipts)
    }

    /// Sends the signing keys and the revocations of API tokens to every welcomed edge.
    pub(super) fn tell_keys(&self, cx: &mut Context) {
        // Keys let an edge admit terminals, so they must not precede the settings and logins of its Welcome.
        for edge in self.edges.values().filter(|edge| !edge.is_starting()) {
            if let Some(link) = edge.link {
                tell_keys(cx, link);
            }
        }
    }

    /// Records that a control frame has arrived. Returns its edge, or `None` if this is not an edge's current link.
    pub(super) fn heard(&mut self, cx: &mut Context, link: LinkId, frame: &EdgeControl) -> Option<NodeId> {
        let node = self.node_of(link)?;
        let edge = self.edges.get_mut(&node)?;
        if edge.link != Some(link) {
            if let EdgeControl::Version(version) = frame {
                edge.duplicate.note_version(link, version.clone());
            }
            return None;
        }
        edge.heard_ms = cx.now.mono_ms;
        if let Some(refused) = edge.duplicate.refuse(cx, edge.incarnation, edge.caller, &edge.addresses) {
            self.links.remove(&refused);
        }
        Some(node)
    }

    /// Notes that the edge on this link has asked for recalls, and so has clients that want metadata.
    pub(super) fn note_watching(&mut self, link: LinkId) {
        let edge = self.links.get(&link).and_then(|node| self.edges.get_mut(node));
        if let Some(edge) = edge.filter(|edge| edge.link == Some(link)) {
            edge.watching = Some(link);
        }
    }

    /// Returns whether metadata travels with the deliveries on this link.
    pub(super) fn carries_metadata(&self, link: LinkId) -> bool {
        self.on(link).is_some_and(|(_, edge)| edge.link_with_metadata() == Some(link))
    }

    /// Stores what an edge reports about itself and, while it resumes, about its terminals.
    pub(super) fn note(&mut self, node: NodeId, frame: EdgeControl) {
        let Some(edge) = self.edges.get_mut(&node) else { return };
        match (frame, &mut edge.phase) {
            (EdgeControl::Version(version), _) => edge.version = Some(version),
            (EdgeControl::Listeners(listeners), _) => edge.listeners = Some(listeners),
            (EdgeControl::Served(served), _) => edge.served = served,
            (EdgeControl::PublicTls(report), _) => edge.public_tls = report,
            (EdgeControl::Draining, _) => edge.draining = true,
            (EdgeControl::Intake(intake), _) => edge.intake = intake,
            (EdgeControl::Bindings(reports), Phase::Resuming(resume)) => {
                resume.numbers |= &reports.iter().filter_map(|report| report.no).collect();
                resume.bindings.push_back(reports);
            }
            (EdgeControl::Filters(delta), Phase::Resuming(resume)) => resume.filters.push_back(delta),
            (EdgeControl::SharedInFlight(held), Phase::Resuming(resume)) => {
                resume.shared.extend(held.into_iter().map(|held| (held, None)));
            }
            (EdgeControl::AssignedInFlight(held), Phase::Resuming(resume)) => {
                resume.shared.extend(held.into_iter().map(|(held, assignment)| (held, Some(assignment))));
            }
            (EdgeControl::LastPublish(seq), Phase::Resuming(_)) => edge.last_publish = Some(seq),
            (EdgeControl::InFlight(items), Phase::Resuming(resume)) => resume.in_flight.push_back(items),
            _ => {}
        }
    }

    /// Starts restoring an edge, and returns its complete resume. Returns `None` if the edge was not resuming.
    pub(super) fn resume_done(&mut self, node: NodeId) -> Option<Resume> {
        let edge = self.edges.get_mut(&node)?;
        let Phase::Resuming(resume) = &mut edge.phase else { return None };
        let mut resume = std::mem::take(resume);
        edge.phase = Phase::Restoring(std::mem::take(&mut resume.numbers));
        Some(resume)
    }

    /// Makes an edge live, once the leader has restored everything that it has reported.
    pub(super) fn restored(&mut self, now: Now, node: NodeId) {
        let Some(edge) = self.edges.get_mut(&node) else { return };
        edge.phase = Phase::Live;
        edge.has_reported = true;
        edge.just_resumed_until_ms = now.mono_ms + self.timeouts.lease_ms;
    }

    /// Sends `Drained` to each welcomed edge that supports drains, if its drained state differs from `is_drained`.
    pub(super) fn set_drained(&mut self, out: &mut Output, is_drained: impl Fn(NodeId) -> bool) {
        for (node, edge) in &mut self.edges {
            let is_drained = is_drained(*node);
            let hears = edge.supports(Feature::Drains) && !edge.is_starting();
            if let Some(link) = edge.link.filter(|_| hears && edge.intake.is_drained != is_drained) {
                edge.intake.is_drained = is_drained;
                edge.intake.refuses &= edge.intake.stops;
                out.control(link, LeaderControl::Drained(is_drained));
            }
        }
    }

    /// Handles a closed link. If it was an edge's current link, returns that edge, and the duplicate process that takes
    /// its place, if one is waiting.
    pub(super) fn link_closed(&mut self, now: Now, link: LinkId) -> Option<(NodeId, Option<Process>)> {
        let node = self.links.remove(&link)?;
        let edge = self.edges.get_mut(&node)?;
        edge.duplicate.link_closed(link);
        if edge.link != Some(link) {
            return None;
        }
        edge.link = None;
        edge.phase = Phase::Unlinked;
        // An edge that has sent `Draining` is about to exit, so the leader does not wait for it to link again.
        edge.lost_at_ms =
            if edge.draining { now.mono_ms } else { edge.heard_ms + self.timeouts.edge_lost_ms() };
        Some((node, edge.duplicate.take()))
    }

    /// Restarts the silence timer of every linked edge, because its frames may be among those that the leader has yet
    /// to handle.
    pub(super) fn restart_silence_timers(&mut self, now: Now) {
        for edge in self.edges.values_mut().filter(|edge| edge.link.is_some()) {
            edge.heard_ms = now.mono_ms;
        }
    }

    /// Returns the silent links, to be closed. QUIC alone would take much longer to notice that a machine is gone.
    pub(super) fn silent(&mut self, now: Now) -> Vec<(NodeId, LinkId)> {
        let ticked_ms = std::mem::replace(&mut self.ticked_ms, now.mono_ms);
        let was_stalled = now.mono_ms.saturating_sub(ticked_ms) >= STALLED_MS;
        let mut silent = Vec::new();
        for (node, edge) in &mut self.edges {
            let Some(link) = edge.link else { continue };
            if was_stalled {
                edge.heard_ms = now.mono_ms;
            } else if !edge.is_starting() && edge.heard_ms + EDGE_SILENT_MS <= now.mono_ms {
                silent.push((*node, link));
            }
        }
        silent
    }

    pub(super) fn may_have_successor(&self, now: Now) -> bool {
        self.has_lost_quorum || now.mono_ms >= self.lease_until_ms
    }

    pub(super) fn set_lease(&mut self, until_ms: u64) {
        self.lease_until_ms = until_ms;
    }

    pub(super) fn set_quorum_lost(&mut self, has_lost_quorum: bool) {
        self.has_lost_quorum = has_lost_quorum;
    }

    /// Returns the incarnations that have been without a link for too long. The caller proposes their end.
    pub(super) fn find_lost(&mut self, cx: &mut Context) -> Vec<(NodeId, Incarnation)> {
        if self.has_lost_quorum {
            self.reachable_since_ms = cx.now.mono_ms;
            // Edges cannot link now. Once a quorum is back, they get the same grace period as under a new leader.
            for edge in self.edges.values_mut().filter(|edge| edge.link.is_none() && !edge.draining) {
                edge.lost_at_ms = edge.lost_at_ms.max(cx.now.mono_ms + self.timeouts.resume_grace_ms());
            }
            return Vec::new();
        }
        let mut lost = Vec::new();
        for (node, edge) in &mut self.edges {
            if edge.link.is_none() && edge.lost_at_ms <= cx.now.mono_ms && !edge.is_ending {
                edge.is_ending = true;
                tracing::info!(
                    edge = %node,
                    "the edge did not reconnect in time and is declared dead; only its persistent sessions are kept"
                );
                record_loss(cx, *node, edge);
                lost.push((*node, edge.incarnation));
            }
        }
        lost
    }

    /// Handles the committed end of an incarnation. Returns whether it was the edge's current one.
    pub(super) fn ended(&mut self, node: NodeId, incarnation: Incarnation) -> bool {
        self.get(node).is_some_and(|edge| edge.incarnation == incarnation)
            && self.edges.remove(&node).is_some()
    }
}

/// Proposes a record of an edge's unexpected end, for the health checks. This must precede `EdgeEnded`: once
/// that is applied, a new leader would not know the edge, and could not record the loss.
fn record_loss(cx: &mut Context, node: NodeId, edge: &Edge) {
    if edge.stays() && !edge.intake.is_drained && cx.tables.has(Feature::HealthRecords) {
        let address = edge.addresses.api.chars().take(ADDRESS_CHARS_MAX).collect();
        let change = MonitoringChange::EdgeLost { edge: node, incarnation: edge.incarnation, address };
        cx.out.propose(Command::own(CommandBody::Monitoring(change)), Waiting::Nothing);
    }
}

/// Sends the revocations of API tokens, and then the signing keys. An edge accepts no token until it has keys, so it
/// knows the revocations before it accepts the first token.
fn tell_keys(cx: &mut Context, link: LinkId) {
    let revocations = cx.tables.revocations();
    if !revocations.is_empty() {
        cx.out.control(link, LeaderControl::RevokedTokens(revocations));
    }
    cx.out.control(link, LeaderControl::Keys(cx.tables.public_keys()));
}
