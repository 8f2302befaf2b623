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

/// Names a connection for as long as the edge lives: its shard, its place there, and a serial number that is never
/// given twice. The leader knows it by the number of its Bind ([`BoundPart::bind_no`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ConnId {
    pub(crate) shard: u16,
    pub(crate) slot: u32,
    pub(crate) serial: u64,
}

/// Counts links: what came over an earlier one is void.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct LinkNo(pub(crate) u64);

/// Hub to shard, in order.
#[derive(Debug)]
pub(crate) enum ToShard {
    /// From the leader, in dispatch order.
    Deliver(LinkNo, ShardDelivery),
    /// A payload that deliveries wait for; `None`: it is gone.
    Payload(PushId, Option<Outgoing>),
    /// A QoS 0 message for whoever subscribes here: from another shard, or relayed by the leader.
    Transient(Untracked),
    /// The same for these terminals alone: each is the member of a share that was chosen to get it.
    TransientTo(Untracked, Vec<TerminalNo>),
    /// The answer to [`ToHub::Bind`].
    Bound(ConnId, Result<Box<BoundPart>, RefuseReason>),
    /// The answer to [`ToHub::Subscribe`] or [`ToHub::Unsubscribe`].
    Changed(ConnId, RequestNo, Result<Changed, RefuseReason>),
    /// The connection's terminal was registered with this number.
    Registered(ConnId, TerminalNo),
    /// The answer to [`ToHub::ConfirmFilters`].
    FiltersConfirmed(ConnId, RequestNo),
    /// The answer to [`ToHub::RenewWill`].
    WillRenewed(ConnId),
    /// The answer to [`ToHub::Publish`], [`ToHub::AppReceipts`] and [`ToHub::PubRel`].
    Published(ConnId, RequestNo, Result<PublishOutcome, RefuseReason>),
    /// The answers to [`ToHub::Bundle`].
    PublishedAll(Vec<(Asker, PublishResult)>),
    /// The answer to [`ToHub::Relay`]: every shard has been sent the pushes up to its position.
    Relayed(ConnId, RequestNo, Order),
    /// The answer to [`ToHub::Step`] and [`ToHub::AwaitReceipts`]: it is committed.
    Recorded(ConnId, RequestNo),
    /// The answer to [`ToHub::Retained`].
    Retained(ConnId, RequestNo, Result<RetainedPage, RefuseReason>),
    /// The response to [`ToHub::FetchMetadata`]; `None` if the push is purged.
    Metadata(PushId, Option<PushMetadata>),
    /// The response to [`ToHub::ReportProfile`].
    ProfileStored(ConnId, RequestNo, PublishResult),
    /// The response to [`ToHub::FetchValues`].
    Values(ConnId, PushId, Vec<(String, String)>),
    /// The response to [`ToHub::CheckShown`].
    ShownChecked(ConnId, Option<RequestNo>, Result<Vec<Recall>, RefuseReason>),
    /// A push to these terminals is recalled. The hub does not repeat this, so it counts even without a lease.
    Recalled(Recall, TerminalSet),
    /// Close this connection.
    Close(ConnId, CloseCause),
    /// Close every connection; a new incarnation begins.
    CloseAll(CloseCause),
    /// Credentials are void: close whoever has one.
    Revoked(AppId, Option<TerminalId>, u64),
    /// A key has left the keyring: what it signed is void.
    KeyRetired,
    /// Other apps drop denied publishes than before.
    DroppingAppsChanged,
    /// The limits or the rules for client certificates may have changed.
    SettingsChanged,
    /// The result of a login, from the login worker.
    Decided(Box<Decided>),
    /// A login step is gone, certificates are revoked, or these apps have other rules.
    LoginsChanged(Arc<HashSet<AppId>>),
    /// The users with these serials were changed or removed; `None`: any may have been.
    UsersVoided(Option<Arc<HashSet<u64>>>),
    /// A terminal has new attributes.
    Attributes(TerminalNo, Box<cluster_proto::rows::Attributes>),
    /// Tell of all terminals, for Resume; answered with [`ToHub::Report`].
    Report(LinkNo),
    /// Withdraws a push while the edge resumes, and so needs no live link.
    Withdrawn(PushId, TerminalSet),
    /// The link is live: whoever is catching up pulls.
    LinkLive(LinkNo),
    /// The lease is valid (again): what was queued without one may be handed out.
    Leased,
    /// The link is lost.
    LinkLost,
    /// Close so many connections that have their CONNACK.
    SendAway(usize, Leave),
    /// Stop listening and close every connection.
    Drain,
    /// End the thread.
    Stop,
}

/// A message without status.
#[derive(Clone, Debug)]
pub(crate) struct Untracked {
    pub(crate) message: Outgoing,
    pub(crate) expires_at_ms: Option<EdgeMs>,
    pub(crate) order: Order,
}

/// Why terminals are sent away.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Leave {
    /// Other edges are to have them.
    Elsewhere,
    /// This edge reaches no control node, and knows nothing of other edges.
    CutOff,
}

/// A shard's part of a [`cluster_proto::link::Deliver`].
#[derive(Debug)]
pub(crate) enum ShardDelivery {
    /// A push for these terminals, all of this shard.
    Push(PushPart),
    /// The shard decodes the messages, so that one thread allocates and frees.
    Bundle(BundleTimes, Bundle<DirectPart>),
    /// A page for one terminal.
    Owed {
        /// The terminal.
        no: TerminalNo,
        /// Its binding.
        epoch: Epoch,
        /// In dispatch order.
        pushes: Vec<OwedPart>,
        /// The last page.
        live: bool,
    },
    /// Take back what was not written.
    Withdraw(PushId, TerminalSet),
    /// A push for a share, for this member.
    Shared(TerminalNo, Queued<Outgoing>),
    /// Like one [`Self::Shared`] for each message, which the shard decodes.
    SharedBundle(Bundle<(TerminalNo, Queued<Outgoing>)>),
    /// Take back what a member holds for its share.
    WithdrawShared(SharedInFlight, Option<Assignment>),
    /// See [`cluster_proto::link::Deliver::Reclaim`].
    Reclaim(SharedInFlight, Option<Assignment>),
    /// Terminals that have to pull.
    Behind(TerminalSet),
    /// See [`cluster_proto::link::Deliver::Rewind`].
    Rewind(TerminalSet),
}

/// A binding, and what the session goes on with.
#[derive(Debug)]
pub(crate) struct BoundPart {
    pub(crate) bound: Bound,
    /// `Bind::bind_no`.
    pub(crate) bind_no: u64,
    /// For each of `bound.outbound`; where a payload is needed and not here, [`ToShard::Payload`] follows.
    pub(crate) outbound: Vec<Queued<Outgoing>>,
    /// The will or messages of an earlier connection may be under way.
    pub(crate) follows: bool,
    /// What that connection did not get to.
    pub(crate) retained: Vec<RetainedRest>,
}

/// Retained messages, by topic.
#[derive(Debug)]
pub(crate) struct RetainedPage {
    pub(crate) messages: Vec<RetainedPublish<Outgoing>>,
    /// There may be more after this topic.
    pub(crate) next: Option<String>,
    /// The last push before the page was read; 0 if the leader does not say.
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
    /// `None`: [`ToShard::Payload`] follows.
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
pub(crate) type Asker = (ConnId, RequestNo);

/// The outcomes of pushes that one member held. There are none if only its Receive Maximum is reported.
#[derive(Debug)]
pub(crate) struct ShareReceipts {
    pub(crate) member: TerminalNo,
    /// See [`cluster_proto::link::Credit::receive_maximum`].
    pub(crate) receive_maximum: Option<u16>,
    /// Each with its share.
    pub(crate) receipts: Vec<(PushId, Outcome, TerminalNo)>,
}

/// Messages and PUBRELs of one shard's terminals, and who waits for each. Never empty.
#[derive(Debug, Default)]
pub(crate) struct BundledPublishes {
    pub(crate) messages: OpenBundle<BundledPublish>,
    pub(crate) askers: Vec<Asker>,
    /// A bit for each message that is [chained](fabric_core::mqtt::Incoming::is_chained).
    pub(crate) chained: u64,
    /// The options of the messages, up to the last one that has any.
    pub(crate) options: Vec<Option<PublishOptions>>,
    /// These follow the messages, which may name their exchanges as [previous](PublishOptions::previous).
    pub(crate) pubrels: Option<PubRels>,
}

impl BundledPublishes {
    /// Returns the number of messages and PUBRELs.
    pub(crate) fn count(&self) -> usize {
        self.askers.len() + self.pubrels_len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.messages.is_full() || self.pubrels_len() >= BUNDLE_LEN_MAX
    }

    fn pubrels_len(&self) -> usize {
        self.pubrels.as_ref().map_or(0, |all| all.askers.len())
    }
}

/// PUBRELs for one command, and who waits for each. Never empty.
#[derive(Debug)]
pub(crate) struct PubRels {
    /// The terminal of the first one.
    pub(crate) terminal: TerminalId,
    pub(crate) exchanges: Vec<Inbound>,
    pub(crate) askers: Vec<Asker>,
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

/// Shard to hub, in order.
#[derive(Debug)]
pub(crate) enum ToHub {
    /// CONNECT was authenticated.
    Bind(Box<BindAsk>),
    /// A connection is gone. If it was bound or waited to be, its binding ends.
    Closed(Box<ClosedPart>),
    /// For the record of a terminal's last connection.
    Noted(Box<Noted>),
    /// AUTH brought a fresh credential, issued then (seconds since the epoch).
    Reauthenticated { conn: ConnId, app: AppId, terminal: TerminalId, issued_at: u64 },
    /// Replicate.
    Subscribe {
        conn: ConnId,
        request: RequestNo,
        app: AppId,
        terminal: TerminalId,
        subscriptions: Vec<Subscription>,
    },
    /// Remove.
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
    /// What the application on a terminal reports; answered if there is a request.
    AppReceipts { conn: ConnId, request: Option<RequestNo>, terminal: TerminalId, receipts: Box<AppReceipts> },
    /// Below level 9: the PUBREL of an exchange that was named in a Publish.
    PubRel { conn: ConnId, request: RequestNo, terminal: TerminalId, exchange: Inbound },
    /// A QoS 0 PUBLISH, for other edges.
    Transient(Untracked),
    /// A QoS 0 PUBLISH for the log.
    Relay { conn: ConnId, request: RequestNo, terminal: TerminalId, message: Untracked },
    /// What follows for the log must not overtake the QoS 0 messages that were sent for other edges.
    Fence(TerminalId),
    /// A QoS 0 PUBLISH that its app wants as an event.
    Event { conn: ConnId, terminal: TerminalId, message: Outgoing },
    /// Below level 8: a retained QoS 0 PUBLISH, to be kept, and when it expires. Nobody waits for an answer.
    Retain { conn: ConnId, terminal: TerminalId, message: Outgoing, expires_at_ms: Option<EdgeMs> },
    /// Retained messages are asked for.
    Retained { conn: ConnId, request: RequestNo, terminal: TerminalId, ask: Box<RetainedAsk> },
    /// AUTH has changed the rights of a will.
    RenewWill { conn: ConnId, terminal: TerminalId, renewal: Box<WillRenewal> },
    /// A connection ends before all retained messages are written.
    RetainedLeft { conn: ConnId, terminal: TerminalId, left: Box<RetainedLeft> },
    /// What became of pushes, each for a terminal.
    Receipts(Vec<(PushId, Outcome, TerminalNo)>),
    /// The same for shares.
    ShareReceipts(ShareReceipts),
    /// A step of an outbound QoS 2 exchange, behind the receipts before it; answered if there is a request.
    Step { conn: ConnId, request: Option<RequestNo>, step: ExchangeStep },
    /// Answered when the receipts before it are committed.
    AwaitReceipts(ConnId, RequestNo),
    /// The terminal has room.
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
    CheckShown(Box<ShownList>),
    /// Store a terminal's language or time zone.
    ReportProfile(Box<ProfileReport>),
    /// First subscriber of this shard.
    FilterAdded(AppId, Box<str>, FilterUse),
    /// Last subscriber of this shard.
    FilterRemoved(AppId, Box<str>, FilterUse),
    /// Answered when the leader has the filters that were added before, or when there is no leader.
    ConfirmFilters(ConnId, RequestNo),
    /// The answer to [`ToShard::Report`].
    Report(LinkNo, Box<ShardReport>),
    /// Tracked deliveries were dropped because the lease had run out before the shard came to them.
    LeaseMissed(LinkNo),
    /// Every connection is closed: the answer to [`ToShard::Drain`] and [`ToShard::CloseAll`].
    AllClosed,
}

/// A template at the front of a session's queue.
#[derive(Debug)]
pub(crate) struct ValuesRequest {
    pub(crate) conn: ConnId,
    pub(crate) app: AppId,
    pub(crate) no: TerminalNo,
    pub(crate) push: PushId,
}

/// A PUBLISH to `$carillon/shown`.
#[derive(Debug)]
pub(crate) struct ShownList {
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

/// CONNECT, as the hub needs it.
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
    /// Of a will that is subject to rules.
    pub(crate) own_rules: Option<Box<OwnRules>>,
    /// For its event: from where it came, and with which protocol level.
    pub(crate) came: (SocketAddr, u8),
}

/// What a shard has seen of a terminal's connection.
#[derive(Debug)]
pub(crate) enum Noted {
    /// A connection of a registered terminal began, or ended for the cause in `end`.
    Accepted { app: AppId, no: TerminalNo, epoch: Epoch, peer: Peer, issued_at: u64, end: Option<CloseCause> },
    /// A CONNECT was refused.
    Refused { app: AppId, terminal: TerminalId, peer: Peer, cause: CloseCause, is_proven: bool },
}

/// The end of a connection, as the hub needs it.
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
    /// Its will, or the next connection, could overtake its messages.
    pub(crate) has_messages_under_way: bool,
}

/// What only a shard knows of its bound terminals.
#[derive(Debug, Default)]
pub(crate) struct ShardReport {
    pub(crate) terminals: Vec<(ConnId, FeedReport)>,
    /// Queued or written and not answered.
    pub(crate) in_flight: BTreeMap<PushId, TerminalSet>,
    /// The same, for shares.
    pub(crate) shared: Vec<HeldForShare>,
}

/// How far pushes had come to a terminal when the link was lost.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FeedReport {
    /// The last that was queued.
    pub(crate) after: PushId,
    /// It is sent what it lacks; otherwise it will pull.
    pub(crate) live: bool,
}

/// A login that a shard cannot decide at once.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) conn: ConnId,
    pub(crate) purpose: Purpose,
    /// For the steps, if any is to be asked.
    pub(crate) attempt: Option<Attempt>,
    /// What holds if no step knows it.
    pub(crate) otherwise: Result<Grant, AuthRefusal>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Connect,
    /// AUTH.
    Renew,
    /// Those of its app have changed.
    Rules,
}

#[derive(Debug)]
pub(crate) struct Decided {
    pub(crate) job: Job,
    /// When it began.
    pub(crate) generation: u64,
    pub(crate) result: Result<Grant, AuthRefusal>,
    pub(crate) attribution: Attribution,
}

/// Whose connection the login steps take it for. Traces go by this.
#[derive(Debug)]
pub(crate) enum Attribution {
    /// No step knows the device, or none has answered.
    Unknown,
    /// A step has admitted the device. The leader may still refuse it.
    Identified(AppId, TerminalId),
    Refused(Vec<login::StepRefusal>),
}
