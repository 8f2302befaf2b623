//! The frames of the link's control stream: the handshake, the resume, heartbeats, and the settings that the leader
//! distributes to edges.

use serde::{Deserialize, Serialize};

use super::{Lane, NodeAddresses};
use crate::{
    AppId, Assignment, Epoch, Incarnation, LeaderMs, Level, NodeId, PushId, TerminalId, TerminalNo,
    TerminalSet,
    access::Revocation,
    acme::{PublicTls, PublicTlsReport},
    bridge::{BridgeReport, BridgeSetup, BridgeState, Placed},
    credential::PublicKey,
    drain::{Intake, SendAway},
    event::Choices,
    listener::ListenerKind,
    login::{Logins, OptionsByStep},
    settings::{NodeSettings, SharedSettings},
};

/// A frame from an edge to the leader on the control stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EdgeControl {
    /// The first frame, which identifies the edge.
    Hello(Hello),
    /// Part of the resume: the edge's current bindings.
    Bindings(Vec<BindingReport>),
    /// Part of the resume: the filters that have subscribers on this edge. Below `Level::V0_3`, it also reports
    /// later changes.
    Filters(FilterDelta),
    /// Part of the resume: the pushes handed to this edge whose receipts are not committed yet, whether they
    /// are queued, written or in the outbox. A share's push that the edge has [given
    /// back](crate::Outcome::Returned) is left out. The leader delivers again any owed push that the resume omits.
    InFlight(Vec<(PushId, TerminalSet)>),
    /// Part of the resume: like [`Self::InFlight`], for the pushes that members hold for their shares.
    SharedInFlight(Vec<SharedInFlight>),
    /// Ends the resume. The edge sends the commands of its lanes once the leader has responded with `Resumed`.
    ResumeDone,
    /// Sent every [`Welcome::heartbeat_ms`].
    Heartbeat {
        /// Echoed in the response. The edge's lease runs from the time when it *sent* this heartbeat.
        nonce: u64,
        /// The edge's counters since its incarnation began.
        stats: Stats,
    },
    /// The response to [`LeaderControl::Unbind`]: the connection is closed.
    Unbound {
        /// The epoch of the binding that ended.
        epoch: Epoch,
        /// The sequence number in [`Lane::Receipts`] that covers all receipts of the connection.
        receipts_seq: u64,
        /// The unacknowledged deliveries, as in [`super::Unbind::unacknowledged`].
        unacknowledged: Option<Vec<Unacknowledged>>,
    },
    /// The edge is about to exit, so the leader declares it dead as soon as the link closes. Sent once all of
    /// the edge's commands are committed. A leader that does not know [`Self::Intake`] is sent this frame
    /// when the shutdown begins.
    Draining,
    /// The edge's program version, sent right after `Hello`. Needs [`Level::V0_2`].
    #[serde(rename = "Release")]
    Version(String),
    /// The `host:port` to which other edges may redirect terminals, at most one per kind of listener. Sent after
    /// `Hello`. Needs [`Level::V0_2`].
    Listeners(Vec<(ListenerKind, String)>),
    /// Whether the edge accepts terminals. Sent after `Welcome` and after every change. Needs [`Level::V0_2`].
    Intake(Intake),
    /// The status of the bridges that the edge runs, if any. Sent after `Welcome` and every second. Needs
    /// [`Level::V0_2`].
    Bridges(Vec<BridgeState>),
    /// Counts of the messages that the edge's bridges have lost. Sent before each [`Self::Bridges`]. Needs
    /// [`Level::V0_3`].
    BridgeReports(Vec<BridgeReport>),
    /// Connections and refusals that have not been reported yet. The leader does not respond. Needs [`Level::V0_3`].
    Connections(crate::last_connection::ConnectionReport),
    /// Like [`Self::SharedInFlight`], for the pushes that came with an [`Assignment`]. Needs [`Level::V0_3`].
    AssignedInFlight(Vec<(SharedInFlight, Assignment)>),
    /// Frees places in the windows of shares' members before the receipts are committed. It gets no reply, and is not
    /// resent. Needs [`Level::V0_4`].
    Credits(Vec<Credit>),
    /// Part of the resume: the edge's last sequence number in [`Lane::Publish`]. All messages of connections
    /// that ended before the resume have this number or a lower one. Needs [`Level::V0_4`].
    LastPublish(u64),
    /// Asks the leader to commit [`Lane::Receipts`] up to this sequence number without delay. The batches
    /// may arrive after this frame. Sent only if one of them [may wait](super::Receipts::may_wait).
    /// Needs [`Level::V0_4`].
    AwaitReceipts(u64),
    /// What the node's own configuration sets. Sent after `Welcome` and after every change. Needs [`Level::V0_4`].
    Settings(NodeSettings),
    /// Each listener, and whether the edge accepts connections on it. The first is the listener of
    /// [`NodeAddresses::mqtt`]. Sent after every change, and before the resume if any listener is out of
    /// service. Needs [`Level::V0_4`].
    Served(Vec<(ListenerKind, bool)>),
    /// Which parts of [`LeaderControl::PublicTls`] the edge serves. Sent when this changes, and repeated after
    /// `Welcome`. Needs [`Level::V0_4`].
    PublicTls(PublicTlsReport),
}

/// The pushes that no longer take up room in the window of a share's member, because they have a final outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credit {
    pub member: TerminalNo,
    /// The member's Receive Maximum, capped by the edge's limit. `None` if its CONNECT had none, or had 65,535.
    pub receive_maximum: Option<u16>,
    /// Each push with its share. Empty if the edge only reports a low Receive Maximum.
    pub pushes: Vec<(PushId, TerminalNo)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The edge's node id, which must match its certificate.
    pub edge: NodeId,
    pub incarnation: Incarnation,
    /// The addresses at which terminals and other nodes reach the edge.
    pub addresses: NodeAddresses,
}

/// A binding that the edge reports in its resume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingReport {
    pub app: AppId,
    pub terminal: TerminalId,
    pub no: Option<TerminalNo>,
    /// The binding's epoch. If two edges report the same terminal, the higher epoch wins.
    pub epoch: Epoch,
    /// The last ordinary push that the edge queued for the terminal. The leader does not read it.
    pub after: PushId,
    /// Whether the terminal was live when the last link was lost, with no push discarded. Otherwise it will pull.
    pub live: bool,
    /// When the credential was issued, in seconds since the Unix epoch; 0 for an anonymous client or a bridge. Used
    /// to check revocations.
    pub credential_issued_at: u64,
}

/// Changes to the set of filters that have subscribers on an edge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterDelta {
    /// The filters that gained their first subscriber.
    pub added: Vec<(AppId, String, FilterUse)>,
    /// The filters that lost their last subscriber.
    pub removed: Vec<(AppId, String, FilterUse)>,
}

/// Which messages an edge wants for a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FilterUse {
    /// The filter has an unshared subscription, so QoS 0 messages are relayed to the edge.
    Any,
    /// The filter has a best-effort subscription, so topic pushes are also sent to the edge, without status.
    BestEffort,
}

/// A frame from the leader to an edge on the control stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LeaderControl {
    /// Accepts the edge, which may then start its resume.
    Welcome(Welcome),
    /// Sends the edge to another control node, normally because this one is not the leader. The link is closed after
    /// this frame.
    Redirect {
        /// The leader's link address, if known.
        leader: Option<String>,
    },
    /// Refuses the edge, for example for a wrong certificate or version, or an incarnation that was declared dead.
    Refused {
        /// The reason, for the edge's log.
        reason: String,
        /// Whether the edge must close all connections and start a new incarnation.
        incarnation_over: bool,
    },
    /// The leader has processed the resume, and starts to deliver.
    Resumed,
    /// The response to [`EdgeControl::Heartbeat`], which renews the lease.
    HeartbeatAck {
        /// The heartbeat's nonce.
        nonce: u64,
        /// The leader's log time when it responded.
        now_ms: LeaderMs,
        /// The counters of all edges together, for `$SYS`. See also [`Stats::UNKNOWN`].
        cluster: Stats,
    },
    /// All keys that verify credentials. They replace the edge's previous keys.
    Keys(Vec<PublicKey>),
    /// Revokes the credentials issued up to a time. The edge closes the connections that used them.
    Revoke {
        /// The app of the credentials.
        app: AppId,
        /// The terminal; `None` for all terminals of the app.
        terminal: Option<TerminalId>,
        /// Credentials issued at or before this time, in seconds since the Unix epoch, are revoked.
        issued_until: u64,
    },
    /// Instructs the edge to close a binding's connection and respond with [`EdgeControl::Unbound`].
    Unbind {
        /// The terminal's id.
        terminal: TerminalId,
        /// The terminal's app.
        app: AppId,
        /// The connection is closed only if its binding still has this epoch.
        epoch: Epoch,
        /// The reason to give to the terminal.
        reason: UnbindReason,
    },
    /// Whether the edge must forward QoS 0 messages, because another edge has a subscriber or a share exists.
    ForwardTransient(bool),
    /// The MQTT addresses of the other edges to which terminals may be redirected. Used before [`Level::V0_2`]; it does
    /// not name the listeners' transports.
    Peers(Vec<String>),
    /// The cluster's level, sent on a new link and after every change. The edge's commands must not need a higher
    /// level, because any control node may lead next. Needs [`Level::V0_2`].
    Level(Level),
    /// Like [`Self::Refused`] with `incarnation_over`, and the edge's next incarnation must exceed the one given here.
    /// The edge derives incarnations from its clock, which may have been set back since an earlier one began.
    /// Needs [`Level::V0_2`].
    LifeOver(Incarnation),
    /// Replaces [`Self::Peers`], and names the transport of each address. Needs [`Level::V0_2`].
    PeerListeners(Vec<(ListenerKind, String)>),
    /// The maximum number of subscriptions per session, for each app that sets one. Sent on a new link and after every
    /// change. Needs [`Level::V0_2`].
    SubscriptionQuotas(Vec<(AppId, u32)>),
    /// Whether the edge is drained. Sent when this differs from what the edge last reported in its [`Intake`].
    /// Needs [`Level::V0_2`].
    Drained(bool),
    /// Instructs the edge to disconnect and redirect some terminals. Needs [`Level::V0_2`].
    SendAway(SendAway),
    /// Tells an edge that is shutting down that no other edge will keep running, so pacing its disconnects would not
    /// help. Needs [`Level::V0_2`].
    Alone,
    /// All revocations of API tokens, which replace the edge's previous list. On a new link it precedes [`Self::Keys`],
    /// and is omitted if there are none. Needs [`Level::V0_2`].
    RevokedTokens(Vec<Revocation>),
    /// The login configuration, and the ids and names of all apps. On a new link it precedes [`Self::Keys`], and is
    /// omitted if logins were never configured. It is also sent after every change, unless the link supports
    /// [`super::Deliver::Logins`]. Needs [`Level::V0_2`].
    Logins(Box<Logins>, Vec<(AppId, String)>),
    /// The current [`crate::login::LoginCounts::voided`]. Sent with the first login configuration on a link, and
    /// whenever the count changes.
    UsersVoided(u64),
    /// All bridges, each with the edge that runs it. Sent once the leader has assigned them to edges and
    /// after every change, unless the cluster never had a bridge. Needs [`Level::V0_2`].
    Bridges(Vec<Placed>),
    /// The apps' selections of events. Sent after `Welcome`, unless no app ever selected any, and after every change.
    /// Needs [`Level::V0_2`].
    Events(Choices),
    /// The options of the login steps in the [`Self::Logins`] that follows. Sent only if a step has options.
    /// Needs [`Level::V0_3`].
    StepOptions(OptionsByStep),
    /// The serial numbers of the most recently changed or removed password users. Sent on a new link, so that their
    /// connections are closed before anything is delivered. Needs [`Level::V0_3`].
    RecentlyVoided(Vec<u64>),
    /// Replaces [`Self::Bridges`] from [`Level::V0_3`] on, and adds each bridge's setup.
    BridgesWithSetup(Vec<(Placed, BridgeSetup)>),
    /// The apps that drop a denied PUBLISH and keep the connection open. Sent on a new link and after every change.
    /// Needs [`Level::V0_3`].
    DroppingApps(Vec<AppId>),
    /// Like [`super::Deliver::Withdraw`], for pushes in the resume whose withdrawal the edge may have missed.
    /// Precedes [`Self::Resumed`], so that the edge cannot write them first. Needs [`Level::V0_3`].
    Withdrawn(Vec<(PushId, TerminalSet)>),
    /// A terminal of the default app has been signed out. Terminals that log in by client certificate belong to that
    /// app, so the edge must have the leader check each such login, with [`crate::login::LoginAsk::AdmitLogin`]. On a
    /// new link this precedes [`Self::Keys`]. Needs [`Level::V0_3`].
    HasSignOuts,
    /// Replaces [`Self::Welcome`] if the leader already knew the incarnation. A new process of an edge thus
    /// notices that an earlier process has used the same incarnation. Needs [`Level::V0_4`].
    WelcomeBack(Welcome),
    /// The cluster's settings, sent after every change. On a new link the frame precedes [`Self::Welcome`], and is
    /// omitted if there are none. Needs [`Level::V0_4`].
    Settings(SharedSettings),
    /// The public certificate and the CA's challenges. Sent on a new link and after every change, unless the cluster
    /// never used ACME. Needs [`Level::V0_4`].
    PublicTls(Box<PublicTls>),
}

/// The counters that `$SYS` shows: of one edge, or of all edges together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stats {
    /// The current number of accepted connections.
    pub connected: u64,
    /// The current number of subscriptions of those connections.
    pub subscriptions: u64,
    pub packets_received: u64,
    pub packets_sent: u64,
    pub publishes_received: u64,
    pub publishes_sent: u64,
    /// The number of QoS 0 messages dropped. One message may count once for each subscriber that misses it.
    pub publishes_dropped: u64,
    pub bytes_received: u64,
    pub bytes_sent: u64,
    /// For an edge, the number of its sessions that are not replicated; edges of 0.3.0 and earlier report 0. For the
    /// cluster, the number of all sessions, connected or not.
    pub sessions: u64,
    /// The number of stored retained messages. The leader sets it for the cluster.
    pub retained: u64,
    /// The total number of connections accepted.
    pub connects: u64,
}

impl Stats {
    /// What a leader sends for the cluster, on a link of level 9, until every edge has reported to it.
    pub const UNKNOWN: Self = Self {
        connected: u64::MAX,
        subscriptions: 0,
        packets_received: 0,
        packets_sent: 0,
        publishes_received: 0,
        publishes_sent: 0,
        publishes_dropped: 0,
        bytes_received: 0,
        bytes_sent: 0,
        sessions: 0,
        retained: 0,
        connects: 0,
    };

    /// Subtracts the `earlier` values from the counters that only grow.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self {
            packets_received: self.packets_received.saturating_sub(earlier.packets_received),
            packets_sent: self.packets_sent.saturating_sub(earlier.packets_sent),
            publishes_received: self.publishes_received.saturating_sub(earlier.publishes_received),
            publishes_sent: self.publishes_sent.saturating_sub(earlier.publishes_sent),
            publishes_dropped: self.publishes_dropped.saturating_sub(earlier.publishes_dropped),
            bytes_received: self.bytes_received.saturating_sub(earlier.bytes_received),
            bytes_sent: self.bytes_sent.saturating_sub(earlier.bytes_sent),
            connects: self.connects.saturating_sub(earlier.connects),
            ..self
        }
    }
}

impl std::ops::AddAssign for Stats {
    /// Adds the counters that edges maintain. `retained` comes from the leader, and is not added.
    fn add_assign(&mut self, other: Self) {
        self.connected += other.connected;
        self.subscriptions += other.subscriptions;
        self.packets_received += other.packets_received;
        self.packets_sent += other.packets_sent;
        self.publishes_received += other.publishes_received;
        self.publishes_sent += other.publishes_sent;
        self.publishes_dropped += other.publishes_dropped;
        self.bytes_received += other.bytes_received;
        self.bytes_sent += other.bytes_sent;
        self.sessions += other.sessions;
        self.connects += other.connects;
    }
}

/// A push that a member of a share holds and has not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedInFlight {
    pub push: PushId,
    /// The share's number. The receipt for the push has this number instead of the member's.
    #[serde(rename = "group")]
    pub share: TerminalNo,
    pub member: TerminalNo,
}

/// A push that a member holds, with the number of its assignment if the leader sent one.
pub type HeldForShare = (SharedInFlight, Option<Assignment>);

/// A QoS 1 PUBLISH that was written but not acknowledged when its connection ended. If the session resumes, it is
/// resent with the same packet id ([MQTT-4.4.0-1]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unacknowledged {
    pub packet_id: u16,
    pub push: PushId,
    /// The number to put in the receipt: the terminal's, or that of the share for which it received the push.
    pub target: TerminalNo,
}

/// The leader's response to [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    pub leader: NodeId,
    pub term: u64,
    /// How long the edge may serve after sending its last acknowledged heartbeat, in milliseconds.
    pub lease_ms: u64,
    /// The interval between heartbeats.
    pub heartbeat_ms: u64,
    /// For each lane, the sequence number up to which every command was applied and, as far as the leader remembers,
    /// none was refused. The edge resends the later commands that have had no response.
    pub applied: Vec<(Lane, u64)>,
    /// The ids and names of the apps. An MQTT user name can select an app by name.
    pub apps: Vec<(AppId, String)>,
    /// The leader's time when it responded.
    pub now_ms: LeaderMs,
}

/// Why the leader ends a binding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnbindReason {
    /// The terminal connected again, changed its user, or lost its temporary number (MQTT 5: 0x8E).
    TakenOver,
    /// An administrator disconnected the terminal, or the leader needs it to reconnect (0x98).
    Kicked,
    /// The terminal's access has ended, for example because its credential was revoked (0x87).
    Revoked,
    /// The terminal or its app was deleted (0x98).
    Deleted,
}
