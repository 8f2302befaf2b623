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

use crate::{BridgePlace, EdgeInfo, InFlightStatus, Load, Moves, UnregisteredFrom, UnregisteredPart};

/// Identifies one link of an edge. An id is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// The peer that opened a link, as identified by its QUIC connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    pub level: Level,
    /// The peer's address, or `None` if the edge runs in this process.
    pub address: Option<SocketAddr>,
}

/// Matches the result of a proposal to the work that waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(pub(super) u64);

/// A reference count of the QoS 0 messages of one link and app that are relayed through the leader's task. Each such
/// message holds a clone until its frames are queued.
#[derive(Clone, Debug, Default)]
pub struct Detour(Arc<()>);

impl Detour {
    pub(super) fn is_under_way(&mut self) -> bool {
        Arc::get_mut(&mut self.0).is_none()
    }
}

pub type ProposalResult = Result<Applied, ProposeError>;

/// The current time on two clocks: a local one for timeouts, and log time for expiry.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Monotonic time, in milliseconds since an arbitrary start.
    pub mono_ms: u64,
    /// Log time, in milliseconds. All nodes share it, and the tables store times in it.
    pub log_ms: u64,
}

#[derive(Debug)]
pub enum Event {
    Opened(LinkId, Caller, Hello),
    Control(LinkId, EdgeControl),
    Session(LinkId, SessionRequest),
    Publish(LinkId, Publish),
    Receipts(LinkId, Receipts),
    /// A QoS 0 message that `LinkRelay` has left to the leader's task, and its position among the pushes.
    Transient(LinkId, Transient, Order, Detour),
    LinkClosed(LinkId),
    /// A push was applied.
    Accepted(Arc<AcceptedPush>),
    /// Pushes to a few terminals each were applied. They can be dispatched in bundles.
    Direct(DirectPushes),
    /// A QoS 0 message was applied.
    Relayed(Box<RelayedMessage>),
    /// Every hint up to this push has arrived or is lost.
    Rescan(PushId),
    Cancelled(PushId),
    Revoked {
        app: AppId,
        /// The terminal, or `None` for all terminals of the app.
        terminal: Option<TerminalId>,
        /// The latest issue time that is revoked, in seconds since the Unix epoch.
        issued_until: u64,
    },
    KeysChanged,
    /// Apps or their settings changed.
    AppsChanged,
    /// Logins or users changed.
    LoginsChanged,
    AttributesChanged(Vec<TerminalNo>),
    /// The users of these terminals were signed out.
    SignedOut(Vec<(AppId, TerminalId)>),
    /// These terminals have opted out of some or all pushes.
    OptedOut(TerminalSet),
    Registered(AppId, Vec<tables::effect::NewlyRegistered>),
    /// Cluster-wide state changed, such as the level, the settings or the delivery pause.
    AgreementChanged,
    Deleted(AppId, Vec<(TerminalNo, TerminalId)>),
    /// Hints were lost about revocations, sign-outs, deletions, keys, attributes, or registrations that ended a
    /// session. The leader closes all links, so that edges catch up when they resume.
    CredentialsUnknown,
    /// Hints of registrations were lost. None of those registrations ended a session.
    RegistrationsUnknown,
    /// Hints of opt-outs were lost: any connected terminal may have opted out.
    OptOutsUnknown,
    /// A proposal has completed with this result.
    Applied(Token, ProposalResult),
    /// A quorum confirmed this node as the leader at this monotonic time.
    Confirmed(u64),
    Ask(Question),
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

/// A request from the API. The response, if there is one, is sent on the variant's last channel.
#[derive(Debug)]
pub enum Question {
    /// A terminal has acknowledged these pushes or waves through its inbox instead of MQTT. There is no response.
    DeliveredByInbox(TerminalNo, Vec<PushId>),
    /// These pushes or waves were left out of a terminal's inbox, because it has opted out. There is no response.
    DeclinedAtInbox(TerminalNo, Vec<PushId>),
    /// A terminal has used its inbox. There is no response.
    SeenAtInbox(TerminalNo),
    /// Returns the edge to which a terminal is connected.
    Presence(AppId, TerminalId, oneshot::Sender<Option<NodeId>>),
    /// Returns the numbered terminals that are bound to any edge, or `None` until every edge has reported its own.
    Online(oneshot::Sender<Option<TerminalSet>>),
    /// Closes a terminal's connection, and returns whether there was one. Does nothing, and sends no response, unless
    /// every edge is live.
    Kick(AppId, TerminalId, UnbindReason, oneshot::Sender<bool>),
    Cancel(AppId, PushId, Option<Box<Act>>, oneshot::Sender<ProposalResult>),
    /// Cancels these pushes for one terminal.
    LogOut(TerminalNo, Vec<PushId>, oneshot::Sender<ProposalResult>),
    /// Returns the pushes in flight to these terminals, for a command that may sign out, delete or register them. The
    /// caller closes the first channel once it has queued that command.
    ChangeUsers(TerminalSet, oneshot::Sender<()>, oneshot::Sender<HandedPushes>),
    /// Returns a terminal's edge, and whether the push may be in flight to that terminal.
    InFlightStatus(AppId, TerminalId, PushId, oneshot::Sender<InFlightStatus>),
    /// Charges a push to its app's rate quota. The error is the time to wait, in milliseconds.
    Admit(AppId, oneshot::Sender<Result<(), u64>>),
    /// Returns the number of an app's connected terminals.
    Connected(AppId, oneshot::Sender<u64>),
    /// Returns a page, up to this size, of an app's connected unregistered clients, or `None` if an edge is not live.
    Unregistered(AppId, UnregisteredFrom, usize, oneshot::Sender<Option<UnregisteredPart>>),
    Load(oneshot::Sender<Load>),
    /// Returns the edges whose end has not been committed.
    Edges(oneshot::Sender<Vec<EdgeInfo>>),
    /// Returns each bridge's assigned edge, and the state that the edge has reported.
    Bridges(oneshot::Sender<Vec<BridgePlace>>),
    /// Returns the edges that have best-effort subscribers of this topic. The tables do not list such subscribers.
    UnlistedSubscribers(AppId, String, oneshot::Sender<Vec<NodeId>>),
    Moves(oneshot::Sender<Moves>),
}

/// An output of the leader, which its caller carries out.
#[derive(Debug)]
pub enum Action {
    Control(LinkId, LeaderControl),
    Session(LinkId, SessionReply),
    Published(LinkId, Published),
    Committed(LinkId, Committed),
    Deliver(LinkId, Deliver),
    /// Send a QoS 0 message as [`Deliver::Transient`], or on the transient stream of an older edge. The
    /// message is dropped if the queue is full.
    Transient(LinkId, Transient, Order),
    /// Drop this `Detour` once the earlier actions are carried out, which marks its QoS 0 message as relayed.
    EndDetour(Detour),
    /// Propose a command, in the order of these actions. The result arrives as [`Event::Applied`].
    Propose(Token, Box<Command>),
    /// Resolve the audience of a push on another thread, add it to the command
    /// ([`tables::Tables::with_late_audience`]), and then propose the command.
    ProposeResolved(Token, PushId, Box<CommandBody>),
    /// Close the link.
    Close(LinkId),
}

/// The interval of [`Event::Tick`].
pub const TICK_MS: u64 = 200;
