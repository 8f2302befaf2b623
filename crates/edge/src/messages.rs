//! The messages that the hub and the shards of an edge send to each other.

use std::{
    collections::{BTreeMap, HashSet},
    net::SocketAddr,
    sync::Arc,
};

use cluster_proto::{
    AppId, Assignment, EdgeMs, Epoch, LeaderMs, Outcome, PushHead, PushId, TerminalId, TerminalNo,
    TerminalSet, Will,
    bundle::{BUNDLE_LEN_MAX, Bundle, OpenBundle},
    last_connection::Peer,
    link::{
        After, AppReceipts, Bound, BundledPublish, ExchangeStep, FilterUse, HeldForShare, Inbound, Order,
        PublishBody, PublishOptions, PublishOutcome, PublishResult, PushMetadata, Recall, RefuseReason,
        RetainedAsk, RetainedLeft, RetainedRest, SharedInFlight, Subscription, Unacknowledged, WillFate,
        WillRenewal,
    },
    login::OwnRules,
};
use fabric_core::mqtt::{AuthRefusal, Changed, CloseCause, Grant, Queued, RequestNo, RetainedPublish};
use login::Attempt;

use crate::{codec::Outgoing, metadata::Carried};

/// Identifies a connection by its shard, its slot there, and a serial number that the edge never reuses. The leader
/// identifies the connection by the number of its `Bind` ([`BoundPart::bind_no`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ConnId {
    pub(crate) shard: u16,
    pub(crate) slot: u32,
    pub(crate) serial: u64,
}

/// Numbers an edge's successive links, so that deliveries from an earlier link can be discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct LinkNo(pub(crate) u64);

/// A message to a shard, usually from the hub. Each sender's messages arrive in order.
#[derive(Debug)]
pub(crate) enum ToShard {
    /// A delivery from the leader, in dispatch order.
    Deliver(LinkNo, ShardDelivery),
    /// A payload that deliveries wait for; `None` if the leader no longer has it.
    Payload(PushId, Option<Outgoing>),
    /// A QoS 0 message for this shard's subscribers, from another shard or relayed by the leader.
    Transient(Untracked),
    /// A QoS 0 message only for these terminals, each of which is the chosen member of a share.
    TransientTo(Untracked, Vec<TerminalNo>),
    /// The response to [`ToHub::Bind`].
    Bound(ConnId, Result<Box<BoundPart>, RefuseReason>),
    /// The response to [`ToHub::Subscribe`] or [`ToHub::Unsubscribe`].
    Changed(ConnId, RequestNo, Result<Changed, RefuseReason>),
    /// The connection's terminal was registered with this number.
    Registered(ConnId, TerminalNo),
    /// The response to [`ToHub::ConfirmFilters`].
    FiltersConfirmed(ConnId, RequestNo),
    /// The response to [`ToHub::RenewWill`].
    WillRenewed(ConnId),
    /// The response to [`ToHub::Publish`], [`ToHub::AppReceipts`] and [`ToHub::PubRel`], or the refusal of a
    /// [`ToHub::Relay`].
    Published(ConnId, RequestNo, Result<PublishOutcome, RefuseReason>),
    /// The responses to [`ToHub::Bundle`].
    PublishedAll(Vec<(Requester, PublishResult)>),
    /// The response to [`ToHub::Relay`]. Every shard has been sent the pushes up to the message's position.
    Relayed(ConnId, RequestNo, Order),
    /// The response to [`ToHub::Step`] and [`ToHub::AwaitReceipts`], sent after the commit.
    Recorded(ConnId, RequestNo),
    /// The response to [`ToHub::Retained`].
    Retained(ConnId, RequestNo, Result<RetainedPage, RefuseReason>),
    /// The response to [`ToHub::FetchMetadata`]; `None` if the push is purged.
    Metadata(PushId, Option<PushMetadata>),
    /// The response to [`ToHub::ReportProfile`].
    ProfileStored(ConnId, RequestNo, PublishResult),
    /// The response to [`ToHub::FetchValues`].
    Values(ConnId, PushId, Vec<(String, String)>),
    /// The response to [`ToHub::CheckShown`].
    ShownChecked(ConnId, Option<RequestNo>, Result<Vec<Recall>, RefuseReason>),
    /// A push to these terminals is recalled. The hub does not repeat this, so it applies even without a lease.
    Recalled(Recall, TerminalSet),
    /// Close this connection.
    Close(ConnId, CloseCause),
    /// Close every connection; a new incarnation begins.
    CloseAll(CloseCause),
    /// Close the connections of this terminal or app whose credentials were issued at or before this time.
    Revoked(AppId, Option<TerminalId>, u64),
    /// A key was removed from the keyring, so the credentials that it signed are invalid.
    KeyRetired,
    /// The set of apps that drop denied publishes has changed.
    DroppingAppsChanged,
    /// The limits or the rules for client certificates may have changed.
    SettingsChanged,
    /// The result of a login, from the login worker.
    Decided(Box<Decided>),
    /// A login step was removed, the revocation lists changed, or the ACL rules of these apps changed.
    LoginsChanged(Arc<HashSet<AppId>>),
    /// The users with these serials were changed or removed. `None` means that any user may have been.
    UsersVoided(Option<Arc<HashSet<u64>>>),
    /// A terminal has new attributes.
    Attributes(TerminalNo, Box<cluster_proto::rows::Attributes>),
    /// Requests the state of all terminals for `Resume`. The response is [`ToHub::Report`].
    Report(LinkNo),
    /// Withdraws a push while the edge resumes, and so needs no live link.
    Withdrawn(PushId, TerminalSet),
    /// The link is live, so the sessions that are catching up may pull.
    LinkLive(LinkNo),
    /// The lease has become valid, so the deliveries that were queued without one may be written.
    Leased,
    /// The link is lost.
    LinkLost,
    /// Close this many connections that have received their CONNACK.
    SendAway(usize, Leave),
    /// Stop listening and close every connection.
    Drain,
    /// End the thread.
    Stop,
}

/// A message whose delivery status is not tracked.
#[derive(Clone, Debug)]
pub(crate) struct Untracked {
    pub(crate) message: Outgoing,
    pub(crate) expires_at_ms: Option<EdgeMs>,
    pub(crate) order: Order,
}

/// Why the edge disconnects terminals.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Leave {
    /// The terminals are to move to other edges.
    Elsewhere,
    /// The edge cannot reach a control node, so it knows no edge to redirect them to.
    CutOff,
}

/// A shard's part of a [`cluster_proto::link::Deliver`].
#[derive(Debug)]
pub(crate) enum ShardDelivery {
    /// A push for terminals of this shard.
    Push(PushPart),
    /// Several small pushes. The shard decodes their messages, so that the same thread allocates and frees them.
    Bundle(BundleTimes, Bundle<DirectPart>),
    /// A page of the pushes that one terminal is owed.
    Owed {
        no: TerminalNo,
        epoch: Epoch,
        /// In dispatch order.
        pushes: Vec<OwedPart>,
        /// Whether this is the last page.
        live: bool,
    },
    /// Withdraw a push from those of these terminals to which it has not been written.
    Withdraw(PushId, TerminalSet),
    /// A push to a share, assigned to this member.
    Shared(TerminalNo, Queued<Outgoing>),
    /// Like one [`Self::Shared`] for each message, which the shard decodes.
    SharedBundle(Bundle<(TerminalNo, Queued<Outgoing>)>),
    /// Withdraw a push that a member holds for its share.
    WithdrawShared(SharedInFlight, Option<Assignment>),
    /// See [`cluster_proto::link::Deliver::Reclaim`].
    Reclaim(SharedInFlight, Option<Assignment>),
    /// These terminals have missed pushes and must pull.
    Behind(TerminalSet),
    /// See [`cluster_proto::link::Deliver::Rewind`].
    Rewind(TerminalSet),
}

/// A new binding, and the state from which its session continues.
#[derive(Debug)]
pub(crate) struct BoundPart {
    pub(crate) bound: Bound,
    /// `Bind::bind_no`.
    pub(crate) bind_no: u64,
    /// One entry for each of `bound.outbound`. If a needed payload is missing, [`ToShard::Payload`] follows.
    pub(crate) outbound: Vec<Queued<Outgoing>>,
    /// Whether the will or messages of an earlier connection may still be in transit.
    pub(crate) follows: bool,
    /// The retained messages that were still to be written when the earlier connection ended.
    pub(crate) retained: Vec<RetainedRest>,
}

/// A page of retained messages, in topic order.
#[derive(Debug)]
pub(crate) struct RetainedPage {
    pub(crate) messages: Vec<RetainedPublish<Outgoing>>,
    /// The topic after which the next page begins, if there may be more messages.
    pub(crate) next: Option<String>,
    /// The last push before the page was read; 0 if the leader does not report it.
    pub(crate) after: PushId,
}

/// See [`cluster_proto::link::PushDelivery`].
#[derive(Debug)]
pub(crate) struct PushPart {
    pub(crate) head: PushHead<EdgeMs>,
    pub(crate) targets: TerminalSet,
    pub(crate) marked: TerminalSet,
    pub(crate) best_effort: bool,
    /// See [`cluster_proto::link::Mute`].
    pub(crate) muted: Option<Arc<TerminalSet>>,
    /// See [`cluster_proto::link::Deliver::OtherAudience`].
    pub(crate) other_audience: Option<Arc<TerminalSet>>,
    /// If `None`, the message follows in [`ToShard::Payload`].
    pub(crate) message: Option<Outgoing>,
    pub(crate) metadata: Option<Box<Carried>>,
}

impl PushPart {
    /// Returns the message for one target. `wants_metadata` is called only if the push has brought its metadata.
    #[inline]
    pub(crate) fn message_for(&self, wants_metadata: impl FnOnce() -> bool) -> Option<Outgoing> {
        let plain = self.message.as_ref()?;
        Some(
            self.metadata
                .as_ref()
                .filter(|_| wants_metadata())
                .map_or_else(|| plain.clone(), |it| it.add_to(plain)),
        )
    }
}

/// When the pushes of a bundle were accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BundleTimes {
    pub(crate) accepted_ms: EdgeMs,
    pub(crate) accepted_in_log: LeaderMs,
    /// See [`cluster_proto::link::Deliver::DescribedBundle`]. `None` if metadata must be looked up.
    pub(crate) ahead_ms: Option<i64>,
}

/// Like [`PushPart`], for a push in a bundle.
#[derive(Debug)]
pub(crate) struct DirectPart {
    pub(crate) head: PushHead<EdgeMs>,
    pub(crate) expires_in_log: LeaderMs,
    /// `None` if the terminal is not on this shard.
    pub(crate) target: Option<TerminalNo>,
    pub(crate) marked: bool,
    pub(crate) best_effort: bool,
}

/// A session's request that waits for a response.
pub(crate) type Requester = (ConnId, RequestNo);

/// The outcomes of pushes that one member held. There are none if only its Receive Maximum is reported.
#[derive(Debug)]
pub(crate) struct ShareReceipts {
    pub(crate) member: TerminalNo,
    /// See [`cluster_proto::link::Credit::receive_maximum`].
    pub(crate) receive_maximum: Option<u16>,
    /// Each push with its outcome and its share.
    pub(crate) receipts: Vec<(PushId, Outcome, TerminalNo)>,
}

/// The messages and PUBRELs of one shard's terminals, with the request that waits for each. Never empty.
#[derive(Debug, Default)]
pub(crate) struct BundledPublishes {
    pub(crate) messages: OpenBundle<BundledPublish>,
    pub(crate) requesters: Vec<Requester>,
    /// A bit for each message that is [chained](fabric_core::mqtt::Incoming::refusal_closes).
    pub(crate) chained: u64,
    /// The options of the messages, up to the last one that has any.
    pub(crate) options: Vec<Option<PublishOptions>>,
    /// The PUBRELs are logged after the messages, because a message may name the exchange that a PUBREL ends as its
    /// [previous](PublishOptions::previous) exchange.
    pub(crate) pubrels: Option<PubRels>,
}

impl BundledPublishes {
    /// Returns the number of messages and PUBRELs.
    pub(crate) fn count(&self) -> usize {
        self.requesters.len() + self.pubrels_len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.messages.is_full() || self.pubrels_len() >= BUNDLE_LEN_MAX
    }

    fn pubrels_len(&self) -> usize {
        self.pubrels.as_ref().map_or(0, |all| all.requesters.len())
    }
}

/// The PUBRELs for one command, with the request that waits for each. Never empty.
#[derive(Debug)]
pub(crate) struct PubRels {
    /// The terminal that sent the first PUBREL.
    pub(crate) terminal: TerminalId,
    pub(crate) exchanges: Vec<Inbound>,
    pub(crate) requesters: Vec<Requester>,
}

/// See [`cluster_proto::link::OwedPush`].
#[derive(Debug)]
pub(crate) struct OwedPart {
    pub(crate) head: PushHead<EdgeMs>,
    pub(crate) marked: bool,
    pub(crate) dup: bool,
    pub(crate) message: Option<Outgoing>,
    pub(crate) metadata: Option<Box<Carried>>,
}

/// A message from a shard to the hub. Messages arrive in order.
#[derive(Debug)]
pub(crate) enum ToHub {
    /// A CONNECT was authenticated, and its terminal needs a binding.
    Bind(Box<BindAsk>),
    /// A connection has closed. Its binding, established or pending, ends.
    Closed(Box<ClosedPart>),
    /// An update for the record of a terminal's last connection.
    ConnectionUpdate(Box<ConnectionUpdate>),
    /// The terminal has sent a new credential in AUTH. `issued_at` is in seconds since the Unix epoch.
    Reauthenticated { conn: ConnId, app: AppId, terminal: TerminalId, issued_at: u64 },
    /// Replicate these subscriptions.
    Subscribe {
        conn: ConnId,
        request: RequestNo,
        app: AppId,
        terminal: TerminalId,
        subscriptions: Vec<Subscription>,
    },
    /// Remove these replicated subscriptions.
    Unsubscribe { conn: ConnId, request: RequestNo, app: AppId, terminal: TerminalId, filters: Vec<String> },
    /// Small messages for the log, and from level 9 PUBRELs.
    Bundle(Box<BundledPublishes>),
    /// A PUBLISH for the log.
    Publish {
        conn: ConnId,
        request: RequestNo,
        terminal: TerminalId,
        body: Box<PublishBody>,
        size: usize,
        is_chained: bool,
    },
    /// Receipts from the application on a terminal. The hub responds only if there is a `request`.
    AppReceipts { conn: ConnId, request: Option<RequestNo>, terminal: TerminalId, receipts: Box<AppReceipts> },
    /// Below level 9: the PUBREL of an exchange that a `Publish` named.
    PubRel { conn: ConnId, request: RequestNo, terminal: TerminalId, exchange: Inbound },
    /// A QoS 0 PUBLISH, for other edges.
    Transient(Untracked),
    /// A QoS 0 PUBLISH for the log.
    Relay { conn: ConnId, request: RequestNo, terminal: TerminalId, message: Untracked },
    /// The terminal's next messages for the log must not overtake the QoS 0 messages that it sent to other edges.
    Fence(TerminalId),
    /// A QoS 0 PUBLISH that its app wants as an event.
    Event { conn: ConnId, terminal: TerminalId, message: Outgoing },
    /// A retained QoS 0 PUBLISH to store, with its expiry. There is no response. Used below level 8 or if
    /// `ordered_qos0` is off; otherwise such a message is sent as [`Self::Relay`].
    Retain { conn: ConnId, terminal: TerminalId, message: Outgoing, expires_at_ms: Option<EdgeMs> },
    /// Requests a page of retained messages.
    Retained { conn: ConnId, request: RequestNo, terminal: TerminalId, ask: Box<RetainedAsk> },
    /// AUTH has changed the rights of a will.
    RenewWill { conn: ConnId, terminal: TerminalId, renewal: Box<WillRenewal> },
    /// A connection ends before all retained messages are written.
    RetainedLeft { conn: ConnId, terminal: TerminalId, left: Box<RetainedLeft> },
    /// The outcomes of pushes, each for one terminal.
    Receipts(Vec<(PushId, Outcome, TerminalNo)>),
    /// The outcomes of pushes to shares.
    ShareReceipts(ShareReceipts),
    /// A step of an outbound QoS 2 exchange, ordered after earlier receipts. The hub responds only to a `request`.
    Step { conn: ConnId, request: Option<RequestNo>, step: ExchangeStep },
    /// The hub responds when all earlier receipts are committed.
    AwaitReceipts(ConnId, RequestNo),
    /// Requests up to `max` of the pushes that the terminal is owed, because its queue has room.
    Pull { no: TerminalNo, epoch: Epoch, after: After, max: u16 },
    /// The terminal of the next [`Self::Bind`] asks for recalls.
    WatchRecalls,
    /// A session of this shard wants a large message that it did not keep. The response is [`ToShard::Payload`].
    FetchPayload { shard: u16, push: PushId },
    /// Sessions of this shard wait for the metadata of a push.
    FetchMetadata { shard: u16, push: PushId },
    /// A session waits for its values of a template.
    FetchValues(ValuesRequest),
    /// A terminal asks which of its pushes are recalled.
    CheckShown(Box<ShownPushIds>),
    /// Store a terminal's language or time zone.
    ReportProfile(Box<ProfileReport>),
    /// A filter has gained its first subscriber of this kind on this shard.
    FilterAdded(AppId, Box<str>, FilterUse),
    /// A filter has lost its last subscriber of this kind on this shard.
    FilterRemoved(AppId, Box<str>, FilterUse),
    /// The hub responds when the leader has all filters that were added earlier, or when there is no leader.
    ConfirmFilters(ConnId, RequestNo),
    /// The response to [`ToShard::Report`].
    Report(LinkNo, Box<ShardReport>),
    /// The shard dropped tracked deliveries, because the lease had expired before it handled them.
    LeaseMissed(LinkNo),
    /// Every connection is closed. This is the response to [`ToShard::Drain`] and [`ToShard::CloseAll`].
    AllClosed,
}

/// A request for a terminal's values for the template that is at the front of its session's queue.
#[derive(Debug)]
pub(crate) struct ValuesRequest {
    pub(crate) conn: ConnId,
    pub(crate) app: AppId,
    pub(crate) no: TerminalNo,
    pub(crate) push: PushId,
}

/// A PUBLISH to `$carillon/shown`.
#[derive(Debug)]
pub(crate) struct ShownPushIds {
    pub(crate) conn: ConnId,
    pub(crate) request: Option<RequestNo>,
    pub(crate) app: AppId,
    pub(crate) no: TerminalNo,
    pub(crate) pushes: Vec<PushId>,
}

/// A PUBLISH to `$carillon/language` or `$carillon/time-zone`.
#[derive(Debug)]
pub(crate) struct ProfileReport {
    pub(crate) conn: ConnId,
    pub(crate) request: Option<RequestNo>,
    pub(crate) app: AppId,
    pub(crate) no: TerminalNo,
    pub(crate) change: cluster_proto::profile::ProfileChange,
}

/// The fields of a CONNECT that the hub needs.
#[derive(Debug)]
pub(crate) struct BindAsk {
    pub(crate) conn: ConnId,
    pub(crate) app: AppId,
    pub(crate) terminal: TerminalId,
    pub(crate) no: Option<TerminalNo>,
    pub(crate) credential_issued_at: u64,
    pub(crate) clean_start: bool,
    pub(crate) session_expiry_s: u32,
    pub(crate) will: Option<Box<Will>>,
    /// The login's own ACL rules, if there is a will that is subject to rules.
    pub(crate) own_rules: Option<Box<OwnRules>>,
    /// The client's address and protocol level, for the connection event.
    pub(crate) peer_and_version: (SocketAddr, u8),
}

/// What a shard has seen of a terminal's connection.
#[derive(Debug)]
pub(crate) enum ConnectionUpdate {
    /// A connection of a registered terminal began, or ended for the cause in `end`.
    Accepted { app: AppId, no: TerminalNo, epoch: Epoch, peer: Peer, issued_at: u64, end: Option<CloseCause> },
    /// A CONNECT was refused.
    Refused { app: AppId, terminal: TerminalId, peer: Peer, cause: CloseCause, is_proven: bool },
}

/// The details of a closed connection that the hub needs.
#[derive(Debug)]
pub(crate) struct ClosedPart {
    pub(crate) conn: ConnId,
    pub(crate) app: AppId,
    pub(crate) terminal: TerminalId,
    pub(crate) cause: CloseCause,
    pub(crate) session_expiry_s: u32,
    pub(crate) will: WillFate,
    /// As in [`cluster_proto::link::Unbind::unacknowledged`].
    pub(crate) unacknowledged: Option<Vec<Unacknowledged>>,
    /// Whether messages are still in transit, which the connection's will or the next connection could overtake.
    pub(crate) has_messages_under_way: bool,
}

/// The state of a shard's bound terminals, for `Resume`.
#[derive(Debug, Default)]
pub(crate) struct ShardReport {
    pub(crate) terminals: Vec<(ConnId, FeedReport)>,
    /// The pushes that are queued or unacknowledged, each with its terminals.
    pub(crate) in_flight: BTreeMap<PushId, TerminalSet>,
    /// The queued or unacknowledged pushes that members hold for shares.
    pub(crate) shared: Vec<HeldForShare>,
}

/// A terminal's position in its pushes when the link was lost.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FeedReport {
    /// The last ordinary push that was queued.
    pub(crate) after: PushId,
    /// Whether the terminal was live, so that the leader resends what it missed. Otherwise the terminal pulls.
    pub(crate) live: bool,
}

/// A login that a shard cannot decide without waiting, and so passes to the login worker.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) conn: ConnId,
    pub(crate) purpose: Purpose,
    /// The input for the login steps; `None` if no step needs to run.
    pub(crate) attempt: Option<Attempt>,
    /// The result to use if no step recognises the client.
    pub(crate) otherwise: Result<Grant, AuthRefusal>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Connect,
    /// Re-authentication with AUTH.
    Renew,
    /// The ACL rules must be applied to an open connection again.
    Rules,
}

#[derive(Debug)]
pub(crate) struct Decided {
    pub(crate) job: Job,
    /// The generation of the policy and the users when the login began.
    pub(crate) generation: u64,
    pub(crate) result: Result<Grant, AuthRefusal>,
    pub(crate) attribution: Attribution,
}

/// The terminal to which the login steps attribute a connection, for traces.
#[derive(Debug)]
pub(crate) enum Attribution {
    /// No step recognises the device, or none has responded.
    Unknown,
    /// A step has admitted the device. The leader may still refuse it.
    Identified(AppId, TerminalId),
    Refused(Vec<login::StepRefusal>),
}
