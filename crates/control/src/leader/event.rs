//! The leader's inputs and outputs: the events and API queries that it handles, and the actions that it requests.

use std::{net::SocketAddr, sync::Arc};

use cluster_proto::{
    AppId, Level, NodeId, PushId, TerminalId, TerminalNo, TerminalSet,
    audit::Act,
    link::{
        Committed, Deliver, DirectPushes, EdgeControl, Hello, LeaderControl, Order, Publish, Published,
        Receipts, SessionReply, SessionRequest, Transient, UnbindReason,
    },
    sign_in::HandedPushes,
};
use raft_store::{Command, CommandBody, ProposeError};
use tables::{
    Applied, Effect,
    effect::{AcceptedPush, RelayedMessage},
};
use tokio::sync::oneshot;

use crate::{BridgePlace, EdgeInfo, Holding, Load, Moves, UnregisteredFrom, UnregisteredPart};

/// One link of an edge, never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// Who opened a link, as its QUIC connection tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// What the link speaks.
    pub level: Level,
    /// Where it runs; `None`: in this process.
    pub address: Option<SocketAddr>,
}

/// Connects an applied command with what waited for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(pub(super) u64);

/// Counts the QoS 0 messages of one link and app that pass through the leader's task. Each has a clone until its frames
/// are queued.
#[derive(Clone, Debug, Default)]
pub struct Detour(Arc<()>);

impl Detour {
    pub(super) fn is_under_way(&mut self) -> bool {
        Arc::get_mut(&mut self.0).is_none()
    }
}

/// What became of a proposal.
pub type Answer = Result<Applied, ProposeError>;

/// The time, twice: one for waits, one that all nodes share for expiry. Neither jumps.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Milliseconds since some start, monotonic.
    pub mono_ms: u64,
    /// The time of the log, in which the tables have everything.
    pub wall_ms: u64,
}

/// What the leader is told.
#[derive(Debug)]
pub enum Event {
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
    /// A frame on its transient stream that the link's relay has left to the leader, and its place among the pushes.
    Transient(LinkId, Transient, Order, Detour),
    /// The link is gone.
    LinkClosed(LinkId),
    /// A push was applied.
    Accepted(Arc<AcceptedPush>),
    /// Pushes to one terminal each were applied.
    Direct(DirectPushes),
    /// A QoS 0 message was applied.
    Relayed(Box<RelayedMessage>),
    /// Every hint up to this push has arrived or is lost.
    Rescan(PushId),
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
    /// Logins or users changed.
    LoginsChanged,
    /// The attributes of these terminals changed.
    AttributesChanged(Vec<TerminalNo>),
    /// The users of these terminals were signed out.
    SignedOut(Vec<(AppId, TerminalId)>),
    /// These terminals have opted out of some or all pushes.
    OptedOut(TerminalSet),
    /// New terminals were registered.
    Registered(AppId, Vec<tables::effect::NewlyRegistered>),
    /// The level or the settings of the cluster changed.
    AgreementChanged,
    /// Terminals of an app were deleted.
    Deleted(AppId, Vec<(TerminalNo, TerminalId)>),
    /// Hints of credentials or keys were lost: edges learn of them when they resume.
    CredentialsUnknown,
    /// Hints of registrations that ended no session were lost.
    RegistrationsUnknown,
    /// Hints of opt-outs were lost: any connected terminal may have opted out.
    OptOutsUnknown,
    /// The answer to a proposal.
    Applied(Token, Answer),
    /// This node was certainly leader at this (monotonic) time.
    Confirmed(u64),
    /// A question of the API.
    Ask(Question),
    /// Every [`TICK_MS`].
    Tick,
}

impl From<Effect> for Event {
    fn from(effect: Effect) -> Self {
        match effect {
            Effect::Accepted(push) => Self::Accepted(push),
            Effect::Direct(pushes) => Self::Direct(pushes),
            Effect::Relayed(relayed) => Self::Relayed(relayed),
            Effect::Cancelled(push) => Self::Cancelled(push),
            Effect::Revoked { app, terminal, issued_until } => Self::Revoked { app, terminal, issued_until },
            Effect::SignedOut(terminals) => Self::SignedOut(terminals),
            Effect::OptedOut(_, terminals) => Self::OptedOut(terminals),
            Effect::Registered(app, terminals) => Self::Registered(app, terminals),
            Effect::KeysChanged => Self::KeysChanged,
            Effect::AppsChanged => Self::AppsChanged,
            Effect::LoginsChanged => Self::LoginsChanged,
            Effect::AttributesChanged(nos) => Self::AttributesChanged(nos),
            Effect::AgreementChanged => Self::AgreementChanged,
            Effect::Deleted { app, terminals, .. } => Self::Deleted(app, terminals),
        }
    }
}

/// What the API asks.
#[derive(Debug)]
pub enum Question {
    /// A terminal has reported these pushes or waves to its inbox as delivered. There is no response.
    DeliveredByInbox(TerminalNo, Vec<PushId>),
    /// A terminal's inbox has left out these pushes or waves because of an opt-out. There is no response.
    DeclinedAtInbox(TerminalNo, Vec<PushId>),
    /// A terminal has used its inbox. There is no response.
    SeenAtInbox(TerminalNo),
    /// Where is this terminal?
    Presence(AppId, TerminalId, oneshot::Sender<Option<NodeId>>),
    /// Which numbered terminals are bound to any edge? `None` while some edge has not told.
    Online(oneshot::Sender<Option<TerminalSet>>),
    /// End its connection; was it online?
    Kick(AppId, TerminalId, UnbindReason, oneshot::Sender<bool>),
    /// Recall this push.
    Cancel(AppId, PushId, Option<Box<Act>>, oneshot::Sender<Answer>),
    /// Take these pushes from this terminal.
    LogOut(TerminalNo, Vec<PushId>, oneshot::Sender<Answer>),
    /// Which pushes may these terminals have? The caller closes the first channel once it has queued the command that
    /// changes their users.
    ChangeUsers(TerminalSet, oneshot::Sender<()>, oneshot::Sender<HandedPushes>),
    /// Where is this terminal, and may it hold this push?
    Holding(AppId, TerminalId, PushId, oneshot::Sender<Holding>),
    /// Charge a push to an app; else, for how many milliseconds it must wait.
    Admit(AppId, oneshot::Sender<Result<(), u64>>),
    /// How many terminals of an app are connected?
    Connected(AppId, oneshot::Sender<u64>),
    /// Which clients of an app, at most so many, are connected without being registered?
    Unregistered(AppId, UnregisteredFrom, usize, oneshot::Sender<Option<UnregisteredPart>>),
    /// How much is there to do?
    Load(oneshot::Sender<Load>),
    /// All linked edges.
    Edges(oneshot::Sender<Vec<EdgeInfo>>),
    /// Which edge is to run which bridge, and what has it told of it?
    Bridges(oneshot::Sender<Vec<BridgePlace>>),
    /// Which edges have subscribers of this topic that are not in the tables?
    UnlistedSubscribers(AppId, String, oneshot::Sender<Vec<NodeId>>),
    /// How far are the drains and the rebalance?
    Moves(oneshot::Sender<Moves>),
}

/// What the leader wants done.
#[derive(Debug)]
pub enum Action {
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
    /// Send as [`Deliver::Transient`], or to an older edge on its transient stream; dropped when that is full (QoS 0).
    Transient(LinkId, Transient, Order),
    /// Drop this once the earlier actions are carried out.
    EndDetour(Detour),
    /// Propose, in the order of these actions; the answer comes back as [`Event::Applied`].
    Propose(Token, Box<Command>),
    /// Add the late audience of a push to a command on another thread ([`tables::Tables::with_late_audience`]), and then
    /// propose that.
    ProposeResolved(Token, PushId, Box<CommandBody>),
    /// Close the link: the edge will resume.
    Close(LinkId),
}

/// How often [`Event::Tick`] comes.
pub const TICK_MS: u64 = 200;
