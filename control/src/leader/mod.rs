//! The decisions of the leader, without I/O: events in, actions out, time as an argument.
//!
//! ```text
//!  Event ──► Leader ──► Action
//!              │ reads
//!              ▼
//!            Tables (this replica's, applied up to at least what this leader was told)
//! ```
//! One leader exists per term on the node that leads; it is dropped with the leadership. It keeps only what can be
//! rebuilt: presence (from Resume), what is in flight (from Resume), and continuations of proposals (whose edges ask
//! again).
//!
//! Order: pushes are dispatched in push-id order by this one machine; [`Leader::dispatched`] is the last. A terminal
//! is made live at a point where everything up to `dispatched` was either handed to it or is not owed to it, so
//! nothing falls between catching up and live.

mod apps;
mod bind;
mod cluster;
mod collapse;
mod dispatch;
mod edges;
mod lanes;
mod pull;
mod resume;
mod rival;
mod seen;
mod settle;
mod shared;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::Arc,
};

use apps::AppLimits;
use bind::BindQueue;
use cluster_proto::{
    AppId, Epoch, Incarnation, Level, NodeId, PushId, TerminalId, TerminalNo, TerminalSet,
    link::{
        Committed, Deliver, EdgeControl, Hello, LeaderControl, ListenerKind, NodeAddresses, Publish,
        Published, Receipts, RefuseReason, SessionReply, SessionRequest, Stats, Transient, UnbindReason,
    },
};
use fabric_core::link::{EdgeFilters, Handed, Presence, SharedGroups, Who};
use lanes::Change;
use pull::Pull;
use raft_store::{Applied, ClusterSettings, Command, ProposeError, Tables, effect::AcceptedPush};
use resume::{Restoring, Resume};
use rival::Rival;
use seen::Seen;
use shared::Leaving;
use tokio::sync::oneshot;

use crate::Holding;

/// One QUIC connection of an edge, never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LinkId(pub(crate) u64);

/// Who opened a link, as its connection tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    /// What the link speaks.
    pub(crate) level: Level,
    /// Where it runs; `None`: in this process.
    pub(crate) address: Option<SocketAddr>,
}

/// Connects an applied command with what waited for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Token(u64);

/// The time, twice: one for waits, one that all nodes share for expiry. Neither jumps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    /// Milliseconds since some start, monotonic.
    pub(crate) mono_ms: u64,
    /// The time of the log, in which the tables have everything.
    pub(crate) wall_ms: u64,
}

/// What the leader is told.
#[derive(Debug)]
pub(crate) enum Event {
    /// An edge said Hello on a new link.
    Opened(LinkId, Caller, Hello),
    /// Another frame on an edge's control stream.
    Control(LinkId, EdgeControl),
    /// A frame on its session stream.
    Session(LinkId, SessionRequest),
    /// A frame on its publish stream.
    Publish(LinkId, Publish),
    /// A frame on its receipts stream.
    Receipts(LinkId, Receipts),
    /// A frame on its transient stream.
    Transient(LinkId, Transient),
    /// The connection is gone.
    LinkClosed(LinkId),
    /// A push was applied.
    Accepted(Arc<AcceptedPush>),
    /// Hints of apply may have been lost: look at the tables.
    Rescan,
    /// A push was cancelled.
    Cancelled(PushId),
    /// Credentials are void.
    Revoked {
        /// The app.
        app: AppId,
        /// The terminal; absent: all.
        terminal: Option<TerminalId>,
        /// Seconds since the epoch.
        issued_until: u64,
    },
    /// Signing keys changed.
    KeysChanged,
    /// Apps or their quotas changed.
    AppsChanged,
    /// The level or the settings of the cluster changed.
    AgreementChanged,
    /// Terminals of an app were deleted.
    Deleted(AppId, Vec<(TerminalNo, TerminalId)>),
    /// Hints of credentials or keys were lost: edges learn of them when they resume.
    CredentialsUnknown,
    /// The answer to a proposal.
    Applied(Token, Result<Applied, ProposeError>),
    /// This node was certainly leader at this (monotonic) time.
    Confirmed(u64),
    /// A question of the API.
    Ask(Question),
    /// Every [`TICK_MS`].
    Tick,
}

/// What the API asks.
#[derive(Debug)]
pub(crate) enum Question {
    /// Where is this terminal?
    Presence(AppId, TerminalId, oneshot::Sender<Option<NodeId>>),
    /// Which numbered terminals are bound to any edge? `None` while some edge has not told.
    Online(oneshot::Sender<Option<TerminalSet>>),
    /// End its connection; was it online?
    Kick(AppId, TerminalId, UnbindReason, oneshot::Sender<bool>),
    /// Recall this push.
    Cancel(AppId, PushId, oneshot::Sender<Result<Applied, ProposeError>>),
    /// Where is this terminal, and may it hold this push?
    Holding(AppId, TerminalId, PushId, oneshot::Sender<Holding>),
    /// Charge a push to an app; else, for how many milliseconds it must wait.
    Admit(AppId, oneshot::Sender<Result<(), u64>>),
    /// How many terminals of an app are connected?
    Connected(AppId, oneshot::Sender<u64>),
    /// All linked edges.
    Edges(oneshot::Sender<Vec<super::EdgeInfo>>),
}

/// What the leader wants done.
#[derive(Debug)]
pub(crate) enum Action {
    /// Send on a control stream.
    Control(LinkId, LeaderControl),
    /// Send on a session stream.
    Session(LinkId, SessionReply),
    /// Send on a publish stream.
    Published(LinkId, Published),
    /// Send on a receipts stream.
    Committed(LinkId, Committed),
    /// Send on a deliver stream.
    Deliver(LinkId, Deliver),
    /// Send on a transient stream; dropped when that is full (QoS 0).
    Transient(LinkId, Transient),
    /// Propose, in the order of these actions; the answer comes back as [`Event::Applied`].
    Propose(Token, Box<Command>),
    /// Close the connection: the edge will resume.
    Close(LinkId),
}

/// How often [`Event::Tick`] comes.
pub(crate) const TICK_MS: u64 = 200;
/// An edge may act for this long after it sent the last heartbeat that was answered.
pub(crate) const LEASE_MS: u64 = 5_000;
/// How often edges send heartbeats.
pub(crate) const HEARTBEAT_MS: u64 = 500;
/// Heartbeats are answered only if leadership was confirmed this recently: an isolated leader renews no lease.
const CONFIRMED_WITHIN_MS: u64 = raft_store::LED_WITHIN.as_millis() as u64;
/// A link on which nothing was heard for this long is closed. Its edge, which is without answers, has given it up before.
const EDGE_SILENT_MS: u64 = 4 * HEARTBEAT_MS;
/// An edge without a link is declared ended this long after it was last heard: after its lease and a margin.
const EDGE_LOST_MS: u64 = LEASE_MS + 1_000;
/// A tick this late says that this process stood still: meanwhile it could not hear anybody.
const STOOD_STILL_MS: u64 = 1_000;
/// A new leader waits this long for edges it knows from the tables to link again.
const RESUME_GRACE_MS: u64 = LEASE_MS + 5_000;

/// An edge that is not declared ended.
#[derive(Debug)]
struct Edge {
    incarnation: Incarnation,
    addresses: NodeAddresses,
    /// As it said; older ones do not.
    listeners: Option<Vec<(ListenerKind, String)>>,
    link: Option<LinkId>,
    /// Who opened it, or the last one.
    caller: Caller,
    /// Another process of the same node id.
    rival: Option<Rival>,
    /// When the log was last told of one.
    rival_told_ms: Option<u64>,
    /// As it said; older ones do not.
    release: Option<String>,
    phase: Phase,
    /// When its last control frame came, in monotonic time.
    heard_ms: u64,
    /// Numbered terminals that live Delivers reach.
    live: TerminalSet,
    /// Numbered terminals bound there.
    bound: TerminalSet,
    /// Receipts applied up to here.
    receipts_applied: u64,
    /// Binds that wait for more of them, by the last one they need.
    awaited: BTreeMap<u64, Vec<(AppId, TerminalId)>>,
    /// Without a link: declared ended at this monotonic time.
    lost_at_ms: u64,
    draining: bool,
    /// It has told this leader whom it holds, or began anew since.
    told: bool,
    forward_transient: bool,
    /// Its last heartbeat's.
    stats: Stats,
    /// Where it was told that its terminals may go.
    peers: Vec<(ListenerKind, String)>,
}

#[derive(Debug, PartialEq)]
enum Phase {
    /// Known from the tables; not linked since this leader began, or link lost.
    Unlinked,
    /// EdgeStarted is being committed.
    Starting,
    /// It is being received.
    Resuming(Resume),
    /// Deliveries flow.
    Live,
}

/// What waits for a proposal.
#[derive(Debug)]
enum Waiting {
    EdgeStarted(LinkId),
    EdgeEnded(NodeId, Incarnation),
    Bind(AppId, TerminalId),
    Detached(LinkId, u64),
    Changed(Change),
    Published {
        link: LinkId,
        seq: u64,
        /// Refused by the leader: only its number is used up.
        refused: Option<RefuseReason>,
        /// Of a push.
        topic: Option<(AppId, Box<str>)>,
    },
    Receipts {
        link: LinkId,
        receipts: Receipts,
    },
    Withdrawn(Vec<PushId>),
    /// A QoS 0 push is settled for those who are not online.
    Offline(PushId),
    Cancelled(PushId, oneshot::Sender<Result<Applied, ProposeError>>),
    /// A recall for which nobody waits.
    Recalled(PushId),
    /// A part of what this push replaces.
    Collapsed(PushId),
    /// Who was seen on this day.
    Seen(u32, TerminalSet),
    /// Housekeeping of one kind: no second while one is under way.
    Chore(Chore),
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Chore {
    ExpirePushes,
    ExpireSessions,
    ReleasePushes,
    RecallHalted,
    PurgePushes,
    SettleLost,
    PublishWills,
    ExpireRetained,
    ForgetHanded,
    SettleOffline,
    CountTotals,
    Collapse,
    PurgeReceipts,
    RecordSeen,
    RemoveApps,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Leader {
    me: NodeId,
    term: u64,
    tables: Tables,
    settings: Settings,
    /// Of the cluster, as the tables had them last.
    agreed: (Level, ClusterSettings),
    /// When it certainly led, last.
    confirmed_ms: Option<u64>,
    ticked_ms: u64,
    binding_counter: u64,
    token_counter: u64,
    links: BTreeMap<LinkId, NodeId>,
    edges: BTreeMap<NodeId, Edge>,
    restoring: Option<Restoring>,
    presence: Presence,
    handed: Handed,
    filters: EdgeFilters,
    shared: SharedGroups,
    /// Members of shared subscription groups whose connection ended, and who hold something.
    leaving: BTreeMap<TerminalNo, Leaving>,
    limits: AppLimits,
    seen: Seen,
    /// Of the whole cluster, as of the last tick.
    stats: Stats,
    dispatched: PushId,
    /// What is newer was handed out by this leader alone, so that `handed` has everyone who may have it, connected or not.
    inherited: PushId,
    /// Where the next look of [`Chore::SettleLost`] begins.
    lost_from: PushId,
    /// Where the next look of [`Chore::ForgetHanded`] begins.
    handed_from: PushId,
    /// QoS 0 pushes after this one, up to the next, may not have been settled for those who are not online.
    offline_from: PushId,
    offline_upto: PushId,
    /// Being recalled, by so many proposals under way: not handed to anybody from the moment it is decided who has it.
    withdrawing: BTreeMap<PushId, u32>,
    /// What replaces which pushes for whom, in proposals under way: not handed to those any more.
    collapsing: BTreeMap<PushId, Vec<(PushId, TerminalSet)>>,
    /// The next push to dispatch is being taken back: dispatch goes on when that is decided.
    dispatch_waits: bool,
    /// Pulls that came to a push that is being taken back: they are answered when that is decided.
    pulls: BTreeMap<(PushId, TerminalNo), Pull>,
    /// Pulls that take more than one turn; a terminal has one pull at a time.
    long_pulls: VecDeque<(TerminalNo, Pull)>,
    /// Where the next look for replaced pushes in flight begins.
    replaced_from: PushId,
    /// The last push of the tables at the last rescan: by the next one it must have been dispatched.
    rescan_mark: PushId,
    binds: BTreeMap<(AppId, TerminalId), BindQueue>,
    /// Of `binds`, those that wait for an edge to let go of a binding, by its epoch.
    taking_over: BTreeMap<Epoch, (AppId, TerminalId)>,
    /// Of `binds`, those that may have nothing more to wait for, each about once; some may be gone.
    going_on: VecDeque<(AppId, TerminalId)>,
    waiting: BTreeMap<Token, Waiting>,
    /// Terminals with subscription changes on their way into the log.
    changing: BTreeMap<(AppId, TerminalId), u32>,
    /// Chores under way, or not due before the time given.
    chores: BTreeMap<Chore, u64>,
    actions: Vec<Action>,
    /// New pushes are refused before the log blocks.
    disk_full: bool,
    /// No majority answers: edges are not greeted.
    cut_off: bool,
}

/// What the config says of the leader's work.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The longest time that a PUBLISH stays deliverable, milliseconds.
    pub ttl_max_ms: u64,
    /// Milliseconds settled pushes are kept.
    pub retention_ms: u64,
    /// Milliseconds deltas of receipt streams are kept.
    pub receipts_retention_ms: u64,
    /// Bytes of them that an app may keep.
    pub receipts_bytes_max: u64,
}

impl Leader {
    /// A leader of `term` on node `me`, whose tables hold everything committed before.
    pub(crate) fn new(me: NodeId, term: u64, tables: Tables, settings: Settings, now: Now) -> Self {
        let dispatched = tables.applied().last_push;
        let mut leader = Self {
            me,
            term,
            settings,
            agreed: (tables.level(), tables.settings()),
            confirmed_ms: None,
            ticked_ms: now.mono_ms,
            binding_counter: 0,
            token_counter: 0,
            links: BTreeMap::new(),
            edges: BTreeMap::new(),
            restoring: None,
            presence: Presence::default(),
            handed: Handed::default(),
            filters: EdgeFilters::default(),
            shared: SharedGroups::default(),
            leaving: BTreeMap::new(),
            limits: AppLimits::new(tables.quotas()),
            seen: Seen::new(tables.day(now.wall_ms)),
            stats: Stats::default(),
            dispatched,
            inherited: dispatched,
            lost_from: PushId(0),
            handed_from: PushId(0),
            offline_from: PushId(0),
            offline_upto: dispatched,
            withdrawing: BTreeMap::new(),
            collapsing: BTreeMap::new(),
            dispatch_waits: false,
            pulls: BTreeMap::new(),
            long_pulls: VecDeque::new(),
            replaced_from: PushId(0),
            rescan_mark: dispatched,
            binds: BTreeMap::new(),
            taking_over: BTreeMap::new(),
            going_on: VecDeque::new(),
            waiting: BTreeMap::new(),
            changing: BTreeMap::new(),
            // Edges tell whom they hold first.
            chores: BTreeMap::from([(Chore::RecordSeen, now.mono_ms + seen::RECORD_EVERY_MS)]),
            actions: Vec::new(),
            disk_full: false,
            cut_off: false,
            tables,
        };
        leader.expect_known_edges(now);
        leader
    }

    /// Takes in one event; what to do about it is then in [`Leader::take_actions`].
    pub(crate) fn handle(&mut self, now: Now, event: Event) {
        match event {
            Event::Opened(link, caller, hello) => self.handle_hello(now, link, caller, hello),
            Event::Control(link, frame) => self.handle_control(now, link, frame),
            Event::Session(link, request) => self.handle_session(now, link, request),
            Event::Publish(link, publish) => self.handle_publish(now, link, publish),
            Event::Receipts(link, receipts) => self.handle_receipts(link, receipts),
            Event::Transient(link, transient) => self.relay_transient(link, transient),
            Event::LinkClosed(link) => self.handle_link_closed(now, link),
            Event::Accepted(push) => self.handle_accepted(&push),
            Event::Rescan => self.rescan(),
            Event::Cancelled(push) => self.withdraw(push),
            Event::Revoked { app, terminal, issued_until } => {
                self.tell_all_edges(&LeaderControl::Revoke { app, terminal, issued_until });
            }
            Event::KeysChanged => self.tell_all_edges(&LeaderControl::Keys(self.tables.public_keys())),
            Event::AppsChanged => self.follow_quotas(),
            Event::AgreementChanged => self.follow_agreement(),
            Event::Deleted(app, terminals) => self.terminals_deleted(now, app, terminals),
            Event::CredentialsUnknown => {
                self.actions.extend(self.links.keys().map(|link| Action::Close(*link)));
            }
            Event::Applied(token, result) => self.handle_applied(now, token, result),
            Event::Confirmed(at_ms) => self.confirmed_ms = self.confirmed_ms.max(Some(at_ms)),
            Event::Ask(question) => self.answer(now, question),
            Event::Tick => self.tick(now),
        }
        // While an edge is being taken in, that waits with everything else.
        if self.restoring.is_none() {
            self.serve_groups(now);
        }
    }

    /// The disk is nearly full, or no longer: asked for with every tick.
    pub(crate) fn set_disk_full(&mut self, full: bool) {
        self.disk_full = full;
    }

    /// No majority answers this leader, or one does again: asked for with every tick.
    pub(crate) fn set_cut_off(&mut self, cut_off: bool) {
        self.cut_off = cut_off;
    }

    /// What is to be done, in order. Call after every event.
    pub(crate) fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    fn tick(&mut self, now: Now) {
        self.close_silent_links(now);
        self.end_lost_edges(now);
        self.expire_bind_waits(now);
        self.tick_groups(now);
        // A hint may have been lost, and a snapshot brings none.
        self.follow_agreement();
        self.tell_who_forwards();
        self.follow_day(now);
        self.do_chores(now);
        self.sum_stats();
    }

    fn propose(&mut self, command: Command, waiting: Waiting) {
        self.token_counter += 1;
        let token = Token(self.token_counter);
        self.waiting.insert(token, waiting);
        self.actions.push(Action::Propose(token, Box::new(command)));
    }

    fn handle_applied(&mut self, now: Now, token: Token, result: Result<Applied, ProposeError>) {
        let Some(waiting) = self.waiting.remove(&token) else { return };
        match waiting {
            Waiting::EdgeStarted(link) => self.edge_started(now, link, result),
            Waiting::EdgeEnded(edge, incarnation) => self.edge_ended(edge, incarnation, &result),
            Waiting::Bind(app, terminal) => self.bind_committed(now, (app, terminal), result),
            Waiting::Detached(link, request) => self.detached(link, request, &result),
            Waiting::Changed(change) => self.subscriptions_changed(&change, result),
            Waiting::Published { link, seq, refused, topic } => {
                self.published(link, seq, refused, topic, result);
            }
            Waiting::Receipts { link, receipts } => self.receipts_committed(link, &receipts, result),
            Waiting::Withdrawn(pushes) => self.expired(now, &pushes, &result),
            Waiting::Cancelled(push, reply) => self.cancelled(now, push, reply, result),
            Waiting::Recalled(push) => self.recalled(now, push, &result),
            Waiting::Collapsed(by) => self.collapsed(now, by, &result),
            Waiting::Offline(push) => {
                if result.is_err() {
                    self.settle_offline_again(push);
                }
            }
            Waiting::Seen(day, terminals) => self.seen_recorded(now, day, terminals, &result),
            Waiting::Chore(chore) => {
                self.chores.insert(chore, 0);
                if chore == Chore::RemoveApps && result.is_ok() {
                    self.remove_apps(now);
                }
            }
            Waiting::Nothing => {}
        }
    }

    fn answer(&mut self, now: Now, question: Question) {
        // A caller that went away does not want its answer.
        match question {
            Question::Presence(app, terminal, reply) => {
                let _ = reply.send(self.bound_as(app, &terminal).map(|(_, binding)| binding.edge));
            }
            Question::Online(reply) => {
                let _ = reply.send(self.online());
            }
            Question::Kick(app, terminal, reason, reply) => {
                // Left without an answer while edges have not told whom they hold.
                if self.presence_is_whole() {
                    let _ = reply.send(self.kick(app, &terminal, reason));
                }
            }
            Question::Cancel(app, push, reply) => self.cancel(app, push, reply),
            Question::Holding(app, terminal, push, reply) => {
                let _ = reply.send(self.holding(app, &terminal, push));
            }
            Question::Admit(app, reply) => {
                let _ = reply.send(self.admit(now, app));
            }
            Question::Connected(app, reply) => {
                let _ = reply.send(self.presence.connected(app));
            }
            Question::Edges(reply) => {
                let _ = reply.send(self.edge_infos());
            }
        }
    }

    fn holding(&self, app: AppId, terminal: &TerminalId, push: PushId) -> Holding {
        let bound = self.bound_as(app, terminal);
        let holds = match &bound {
            Some((Who::Numbered(no), _)) => self.handed.holds(push, *no),
            _ => false,
        };
        Holding { edge: bound.map(|(_, binding)| binding.edge), holds, known: self.presence_is_whole() }
    }

    fn who(&self, app: AppId, terminal: &TerminalId) -> Who {
        match self.tables.terminal_no(app, terminal) {
            Some(no) => Who::Numbered(no),
            None => Who::Named(app, terminal.clone()),
        }
    }

    fn edge_of(&self, link: LinkId) -> Option<(NodeId, &Edge)> {
        let node = *self.links.get(&link)?;
        self.edges.get(&node).filter(|edge| edge.link == Some(link)).map(|edge| (node, edge))
    }

    /// Numbered terminals that are bound to some edge.
    fn is_bound(&self, no: TerminalNo) -> bool {
        self.presence.numbered(no).is_some()
    }
}
