//! The commands of the Raft log.
//!
//! One Raft entry is a [`CommandBatch`]. It carries everything that apply needs, including the time. Apply never
//! depends on a clock, a random number or the iteration order of a hash map, so every replica computes the same tables.
//!
//! An entry is stored as one byte for the level that it needs, followed by postcard. Add variants only at the end of an
//! enum, and give each its level in [`CommandBody::since`].

mod app;
mod bundle;
mod call_bundle;
mod domains;
mod events;
pub(crate) mod fallback;
mod large;
pub mod legacy;
mod levels;
mod localized;
mod push;
mod session;

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use self::legacy::{FleetChange, Terms};
pub use self::{
    app::{OldSecret, QuotaChange, Quotas, Webhook},
    bundle::{AcceptBundle, BundleOptions, BundlePart, BundledPush},
    call_bundle::CallBundle,
    domains::{AudienceChange, BridgeChange, ImportChange, ImportedSession, TerminalChange},
    events::EventChange,
    localized::{IfPast, LocalTime, TEXTS_MAX, Translation, ZoneGroup, ZoneHash},
    push::{
        AcceptOption, AcceptPush, IdempotencyKey, OnLow, Pace, PushOptions, ReleasePlan, ResolvedAudience,
        ResolvedLate, Stage, Variant,
    },
    session::{Holder, OpenSession},
};
pub use crate::attributes::{AttributeChange, NewTerminal, ValueChange};
use crate::{
    AppId, Incarnation, Level, Message, NodeId, PushId, TerminalId, TerminalNo, TerminalSet,
    access::AccessChange,
    audit::Act,
    campaign::PushLabels,
    credential::SigningKey,
    link::{
        AppReceipts, ExchangeStep, Inbound, Origin, Receipt, RefuseReason, Subscription, Unacknowledged,
        WillFate,
    },
    login::{LoginChange, OwnRules},
    receipts::StreamCursor,
    restoration::RestorationChange,
    settings::{ClusterSettings, SettingsChange, SharedChange, UnknownIds},
};

/// One Raft entry. Its commands are applied in order, and each returns one `Applied`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommandBatch {
    /// When the leader closed the batch, in milliseconds of log time. This is apply's only clock. A leader never
    /// proposes a time earlier than one that it has applied.
    pub at_ms: u64,
    /// The commands, in the order of application.
    pub commands: Vec<Command>,
}

/// One command of a batch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Command {
    /// Set for a command from an edge, so that it takes effect only once (I13).
    pub origin: Option<Origin>,
    /// The operation.
    pub body: CommandBody,
}

impl Command {
    /// Creates a command that originates in the control group, not at an edge.
    #[inline]
    pub fn own(body: CommandBody) -> Self {
        Self { origin: None, body }
    }

    /// Returns the commands in a form that every member of a cluster can apply, or the level that one of them needs.
    /// `level` returns the cluster's level, and is called only if a command needs more than the first.
    pub fn for_level(commands: &[Self], level: impl FnOnce() -> Level) -> Result<Cow<'_, [Self]>, Level> {
        let needed_by = |commands: &[Self]| {
            commands.iter().map(|command| command.body.since()).max().unwrap_or(Level::V0_1)
        };
        let needed = needed_by(commands);
        let level = if needed == Level::V0_1 { needed } else { level() };
        if needed <= level {
            return Ok(Cow::Borrowed(commands));
        }
        let convert = |command: &Self| Self { origin: command.origin, body: command.body.to_level_7() };
        let converted: Vec<_> = commands.iter().map(convert).collect();
        match needed_by(&converted) {
            needed if needed <= level => Ok(Cow::Owned(converted)),
            needed => Err(needed),
        }
    }
}

/// The operation that a command performs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CommandBody {
    /// Creates an app. Returns `Applied::App`. If the app exists, the result is the same and its quotas are unchanged.
    CreateApp {
        /// The app's name.
        name: String,
        /// The app's quotas.
        quotas: Quotas,
    },
    /// Adds a signing key. The newest key signs.
    InstallKey(SigningKey),
    /// Registers terminals, or replaces the tags and alias of those that are registered. Returns `Applied::Registered`.
    RegisterTerminals {
        /// The app of the terminals.
        app: AppId,
        /// The terminals to register.
        terminals: Vec<NewTerminal>,
    },
    /// Revokes the credentials of one terminal, or of a whole app, that were issued up to a time.
    Revoke {
        /// The app of the credentials.
        app: AppId,
        /// The terminal; `None` for all terminals of the app.
        terminal: Option<TerminalId>,
        /// Credentials issued at or before this time, in seconds since the Unix epoch, are revoked.
        issued_until: u64,
    },
    /// Records that a new incarnation of an edge has linked. Ends the non-persistent sessions of its earlier
    /// incarnations.
    EdgeStarted {
        /// The edge's node id.
        edge: NodeId,
        /// The new incarnation.
        incarnation: Incarnation,
    },
    /// Records that an edge was lost or has left. Ends its non-persistent sessions and detaches the others.
    EdgeEnded {
        /// The edge's node id.
        edge: NodeId,
        /// The incarnation that ended.
        incarnation: Incarnation,
    },
    /// Creates, resumes or replaces a persistent session. Returns `Applied::Session`, or `Applied::Unfinished` while the
    /// session that it replaces is being removed, or the one that it resumes must wait for deferred work or for budget.
    OpenSession(OpenSession),
    /// Records that a connection ended. Its session expires after `expiry_s`, or at once if that is 0. Has no effect if
    /// a newer connection holds the session.
    DetachSession {
        /// The connection that ended.
        holder: Holder,
        /// The session expiry interval, in seconds.
        expiry_s: u32,
        /// Whether the connection's will is published or discarded.
        will: WillFate,
        /// The unacknowledged deliveries, as in [`crate::link::Unbind::unacknowledged`].
        unacknowledged: Option<Vec<Unacknowledged>>,
    },
    /// Adds subscriptions. A client without a session gets a non-persistent one, and a client without a number gets a
    /// temporary number. Returns `Applied::Session`.
    Subscribe {
        /// The subscribing connection.
        holder: Holder,
        /// The new subscriptions. Each replaces an existing one with the same filter.
        subscriptions: Vec<Subscription>,
    },
    /// Removes subscriptions. Pushes that are already owed stay owed. Returns `Applied::Session`.
    Unsubscribe {
        /// The unsubscribing connection.
        holder: Holder,
        /// The filters, exactly as they were subscribed.
        filters: Vec<String>,
    },
    /// Ends up to `limit` expired sessions.
    ExpireSessions {
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Accepts a push and resolves its audience to a fixed set of terminals. Returns `Applied::Accepted`.
    AcceptPush(AcceptPush),
    /// Records the delivery outcomes that an edge (or, for QoS 0, the leader) observed.
    RecordReceipts {
        /// The receipts. They are added to sets, so repeating them has no effect.
        items: Vec<Receipt>,
        /// The steps of outbound QoS 2 exchanges, in order. A step is ignored if its connection has lost the session.
        steps: Vec<ExchangeStep>,
    },
    /// Expires pushes whose time to live has ended. Terminals that are pending and not in flight become expired.
    ExpirePushes {
        /// Each push, with the terminals that have it in flight. Their edges are asked for the outcome.
        pushes: Vec<(PushId, TerminalSet)>,
    },
    /// Recalls a push. Terminals that are pending and not in flight become cancelled.
    CancelPush {
        /// The app that must own the push.
        app: AppId,
        /// The push to recall.
        push: PushId,
        /// The terminals that have the push in flight. Their edges are asked for the outcome.
        in_flight: TerminalSet,
    },
    /// Removes up to `limit` pushes that have been settled for longer than the retention time.
    PurgePushes {
        /// Pushes settled before this time, in milliseconds of log time, are removed.
        settled_before_ms: u64,
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Stores the retained message of a topic, or removes it if the payload is empty. Creates no push.
    Retain {
        /// The message, with `retain` set.
        message: Message,
        /// The time to live in milliseconds; `None` for no expiry.
        ttl_ms: Option<u64>,
    },
    /// Records a PUBREL, which frees the packet id of an inbound QoS 2 exchange.
    #[serde(rename = "Release")]
    PubRel(Inbound),
    /// Publishes up to `limit` wills whose delay has passed.
    PublishWills {
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Removes up to `limit` expired retained messages.
    ExpireRetained {
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Does nothing but use up its origin's sequence number. Takes the place of an edge's command that was refused.
    Nothing,
    /// Replaces older pushes by a newer one with the same collapse key, for every terminal that has or may still get
    /// the newer push. Terminals that are pending and not in flight become collapsed. Repeating it has no effect.
    Collapse {
        /// The newer push.
        by: PushId,
        /// The older pushes, each with the terminals that have it in flight. Their edges are asked for the outcome.
        pushes: Vec<(PushId, TerminalSet)>,
        /// How many terminals the newer push was released to when the command was built. The command is ignored if that
        /// number has changed.
        released: u64,
        /// Where the scan of the collapse index continues; `None` if it is complete.
        next: Option<(TerminalNo, PushId)>,
    },
    /// Advances up to `limit` releases that are due.
    ReleasePushes {
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Pauses the release of a push until [`Self::ResumePush`].
    HoldPush {
        /// The app that must own the push.
        app: AppId,
        /// The push to hold.
        push: PushId,
    },
    /// Continues a held release. The next stage follows regardless of the acknowledgement rate.
    ResumePush {
        /// The app that must own the push.
        app: AppId,
        /// The push to resume.
        push: PushId,
    },
    /// Removes up to `limit` of the oldest rows from the receipt streams that exceed the age or size limit.
    PurgeReceipts {
        /// Deltas older than this time, in milliseconds of log time, are removed.
        before_ms: u64,
        /// The maximum number of bytes of deltas that an app keeps.
        bytes_max: u64,
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Sets or replaces the receipt webhook of an app.
    SetWebhook {
        /// The app that owns the webhook.
        app: AppId,
        /// The new webhook. If it has no secret, the previous webhook's secret is kept.
        webhook: Webhook,
        /// Where delivery starts. `None` means the previous webhook's position, or else the current end of the stream.
        from: Option<StreamCursor>,
    },
    /// Removes the receipt webhook of an app, if it has one.
    RemoveWebhook {
        /// The app that owns the webhook.
        app: AppId,
    },
    /// Records that a webhook's receiver has accepted everything before a position.
    AdvanceWebhook {
        /// The app that owns the webhook.
        app: AppId,
        /// The webhook's generation. The command is ignored if the webhook has been set again since.
        generation: u64,
        /// The position where delivery continues.
        place: StreamCursor,
        /// Whether the receiver responded that it is permanently gone. Nothing more is sent until the webhook is set
        /// again.
        is_gone: bool,
    },
    /// Changes an app's quotas. Whatever already exceeds a new quota is kept.
    SetQuotas {
        /// The app to change.
        app: AppId,
        /// The quotas to change.
        change: QuotaChange,
    },
    /// Starts the removal of an app. From here on, lookups do not find the app and its commands are refused.
    DeleteApp {
        /// The app to delete.
        app: AppId,
    },
    /// Continues the removal of a deleted app. The last step frees its name.
    RemoveApp {
        /// The deleted app.
        app: AppId,
        /// Limits the work done in one log entry: roughly the number of rows examined.
        limit: u32,
    },
    /// Changes the tags and alias of terminals, skipping those that are not registered in the app. Returns
    /// `Applied::Changed`.
    UpdateTerminals {
        /// The app of the terminals.
        app: AppId,
        /// The terminals to change.
        terminals: TerminalSet,
        /// The change to their attributes.
        change: AttributeChange,
    },
    /// Deletes terminals with all their data and revokes their credentials, skipping those that are not registered in
    /// the app. Their pending pushes are dropped. Returns `Applied::Changed`, which says where to continue if they are
    /// owed too much for one entry.
    DeleteTerminals {
        /// The app of the terminals.
        app: AppId,
        /// The terminals to delete.
        terminals: TerminalSet,
    },
    /// Records that registered terminals, of any app, were connected on a day. Also removes some records that are too
    /// old for `seen` to select.
    RecordSeen {
        /// The UTC day, in days since the Unix epoch.
        day: u32,
        /// The terminals. They are added to a set, so repeating the command has no effect.
        terminals: TerminalSet,
    },
    /// Records a terminal's application receipts, for pushes of its app whose audience includes it. Returns
    /// `Applied::Reported`.
    RecordAppReceipts(AppReceipts),
    /// Raises the cluster's level, once every member supports it. Never lowers the level.
    Raise {
        /// The new level.
        level: Level,
        /// The settings from the leader's configuration. They become the cluster's settings when it reaches
        /// [`Level::V0_2`].
        settings: ClusterSettings,
    },
    /// Changes cluster settings.
    ChangeSettings(SettingsChange),
    /// Corrects the offset between log time and true time, after the clocks of a majority disagreed with it. Times to
    /// live are unaffected, but schedules move. The leader repeats the command to move more schedules while
    /// `Tables::is_adjusting_schedules` is true.
    SetTime {
        /// How many milliseconds log time is ahead of true time; negative if it is behind.
        ahead_ms: i64,
        /// Limits the work done in one log entry: the number of schedules examined.
        limit: u32,
    },
    /// Sets the maximum number of subscriptions per session for an app. Edges enforce it.
    SetSubscriptionQuota {
        /// The app to change.
        app: AppId,
        /// The maximum; 0 leaves it to each edge's configuration.
        most: u32,
    },
    /// A [`legacy`] form of [`Self::AcceptPushWith`].
    AcceptPushNow(AcceptPush),
    /// Like [`Self::ReleasePushes`], for those of the listed pushes that are due. Each comes with the number of
    /// terminals that could have received it so far, which the leader knows but apply does not
    /// ([`Pace::StagesOfReached`]).
    ReleaseReached(Vec<(PushId, u64)>),
    /// Wraps a command with an audit record, which is stored unless the command is refused. Returns the command's
    /// result.
    Audited {
        /// The record for the audit log.
        act: Box<Act>,
        /// The command, or [`Self::Nothing`] if the action has no command of its own.
        body: Box<Self>,
    },
    /// Drains a node, or changes the rate of its drain.
    Drain {
        /// The node to drain.
        node: NodeId,
        /// The rate limit, as in [`crate::drain::Order::rate`].
        rate: u32,
        /// The number of terminals connected to the node.
        terminals: u64,
        /// The nodes that would take over its work. A new drain is refused if all of them are drained.
        relies_on: Vec<NodeId>,
    },
    /// Cancels a node's drain, if it has one.
    Undrain {
        /// The drained node.
        node: NodeId,
    },
    /// Starts to even out the terminals among the edges, or changes the rate of a running rebalance.
    Rebalance {
        /// The rate limit, as in [`crate::drain::Order::rate`].
        rate: u32,
        /// The number of terminals to move.
        terminals: u64,
    },
    /// Ends the rebalance early.
    AbortRebalance,
    /// Records that a rebalance has finished.
    Rebalanced {
        /// The start time that identifies the rebalance. A later rebalance is not affected.
        since_ms: u64,
    },
    /// Changes the records of API tokens and signing keys.
    Access(AccessChange),
    /// Changes login steps, users, ACL rules or owners.
    Login(LoginChange),
    /// A [`legacy`] form of [`Self::AcceptPushWith`].
    AcceptPushOn(AcceptPush, Terms),
    /// The [`legacy`] form of [`Self::Terminal`], [`Self::Audience`], [`Self::Bridge`] and [`Self::Import`].
    Fleet(FleetChange),
    /// Changes the event streams.
    Events(EventChange),
    /// A [`legacy`] form of [`Self::AcceptPushWith`].
    AcceptLabelled(Box<AcceptPush>, Terms, PushLabels),
    /// Sets how an app's pushes treat ids that are not registered.
    SetUnknownIds(AppId, UnknownIds),
    /// Counts an item that a webhook skips because the receiver refuses it as too large. Repeating it has no effect.
    SkipWebhookItem {
        /// The app that owns the webhook.
        app: AppId,
        /// The webhook's generation, as in [`Self::AdvanceWebhook`].
        generation: u64,
        /// Where delivery continues if the leader changes at this point; not past the item.
        place: StreamCursor,
        /// A description of the item.
        item: String,
    },
    /// Pauses or resumes a restored or recovered cluster. Has no effect on any other cluster.
    Restoration(RestorationChange),
    /// Gives a QoS 0 message a position among the pushes, and stores it if it is retained. The message has no status.
    Relay {
        /// The terminal that published the message.
        publisher: TerminalId,
        /// The message as published.
        message: Message,
        /// The time to live in milliseconds; `None` for no expiry.
        ttl_ms: Option<u64>,
        /// Whether the app exceeds its rate limit, in which case a retained message is not stored.
        is_over_rate: bool,
    },
    /// Uses up a sequence number of its lane. Unlike [`Self::Nothing`], it is not recorded as a refusal.
    Mark,
    /// Records which retained messages a session has yet to receive.
    RetainedLeft(crate::link::RetainedLeft),
    /// Sets the time to live of a PUBLISH or will without an expiry, in milliseconds. With 0 it lives as long as the
    /// session that it is owed to.
    SetPublishTtl(u64),
    /// Sets what happens when a terminal of an app publishes to a topic that it may not use.
    SetDeniedPublish {
        /// The app to change.
        app: AppId,
        /// Whether the message is dropped and the connection stays open.
        drops: bool,
    },
    /// Like [`Self::OpenSession`], but the will is published only if the ACL rules allow it when it is due.
    OpenSessionWithRules(OpenSession, Box<OwnRules>),
    /// Replaces the permissions that a connection's will is checked against.
    RenewWill(Box<crate::link::WillRenewal>),
    /// Accepts a back-end's push that has options; otherwise like [`Self::AcceptPush`].
    AcceptPushWith(AcceptPush, Vec<AcceptOption>),
    /// Changes registered terminals.
    Terminal(TerminalChange),
    /// Changes saved audiences or the opt-out list.
    Audience(AudienceChange),
    /// Changes the bridges to other brokers.
    Bridge(BridgeChange),
    /// Imports data from another broker.
    Import(ImportChange),
    /// Accepts several small pushes.
    AcceptBundle(AcceptBundle),
    /// Like [`Self::PurgePushes`], for the pushes of [`crate::rows::Sender::Terminal`].
    PurgePublishes {
        /// Pushes that settled before this time, in milliseconds of log time, are removed.
        settled_before_ms: u64,
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Applies the command of a QoS 2 PUBLISH only if the message of this earlier exchange was accepted. MQTT 3 cannot
    /// report a refusal, so the client resends both, and the refused one would otherwise become the later one.
    AfterExchange(Inbound, Box<CommandBody>),
    /// Changes wake settings, addresses or results.
    Wake(crate::wake::WakeChange),
    /// Changes a fallback webhook, or hands terminals over to it.
    Fallback(fallback::FallbackChange),
    /// Applies a command that may sign users out or end sessions, with what decides whether pushes count as sent or dropped.
    WithHanded(Box<crate::sign_in::HandedPushes>, Box<CommandBody>),
    /// Records a lost edge or a completed backup.
    Monitoring(crate::monitoring::MonitoringChange),
    /// Sets whether new apps sign a user out when an alias changes, and refuse unknown ids.
    SetStrictApps(bool),
    /// Does one step of the [work](crate::rows::Work) that earlier commands have deferred. Returns `Applied::Continued`.
    ContinueDeferred,
    /// Applies a command that may release a wave of a push, with the push's late audience already resolved.
    WithResolved(Box<ResolvedLate>, Box<CommandBody>),
    /// Sets what happens to an app's topic pushes when a subscriber's backlog is full.
    SetWhenFull {
        /// The app to change.
        app: AppId,
        /// Whether publishers are slowed and then refused. Otherwise the pushes are dropped for that subscriber.
        waits: bool,
    },
    /// Divides a step of `ExpireSessions`, `PublishWills`, `ExpireRetained` or `HandOver` equally among these apps.
    InTurns(Vec<AppId>, Box<CommandBody>),
    /// Like `AcceptBundle`, for all or a part of an edge's bundle. If an earlier proposal has decided some of
    /// its messages, the results of either command contain `Applied::Duplicate`.
    AcceptPart(BundlePart, AcceptBundle),
    /// Applies a command unless settings of one kind have changed since its proposer's caller read them.
    IfUnchanged {
        /// The kind of settings, as in [`Act::settings`].
        settings: String,
        /// The number of commands that had been applied before the settings were read.
        revision: u64,
        /// The command.
        body: Box<Self>,
    },
    /// Records connections whose edge cannot report what it has written to them. Their pushes can only end as delivered
    /// or sent.
    ConnectionsLost {
        /// Their terminals.
        terminals: TerminalSet,
        /// The last push or wave that any of them was handed.
        upto: PushId,
    },
    /// Changes the set of connected terminals. A terminal joins it before its connection is handed a push, and leaves it
    /// once all that was written to that connection is logged.
    RecordConnected {
        /// The terminals that join.
        connected: TerminalSet,
        /// The terminals that leave.
        disconnected: TerminalSet,
        /// Whether an edge may still report a connection that another edge's has replaced.
        may_be_replaced: bool,
    },
    /// Uses up an edge's sequence number for a command that the leader refuses, and remembers the reason. Below
    /// [`Level::V0_4`], `Nothing` does that without a reason.
    Refuse(RefuseReason),
    /// Applies the command of an edge's message unless its predecessor was refused.
    Behind(crate::link::Predecessor, Box<CommandBody>),
    /// Like `AcceptBundle`, for a back-end's pushes that each have their own options.
    AcceptBundleWith(AcceptBundle, Box<BundleOptions>),
    /// Like a [`Self::PubRel`] for each exchange.
    PubRels(Vec<Inbound>),
    /// Changes the settings that nodes apply to their configuration.
    ChangeShared(Box<SharedChange>),
    /// Changes the public certificate, or the state of its orders.
    Acme(Box<crate::acme::AcmeChange>),
    /// Sets the hosts that a node's certificate gets at its renewals.
    SetNodeHosts(NodeId, Vec<String>),
    /// Like `CreateApp`, for an app that must never exist without its ACL rules. An existing app keeps its own.
    CreateAppWithRules {
        /// The app's name.
        name: String,
        /// Its quotas.
        quotas: Quotas,
        /// Its ACL rules.
        rules: Vec<crate::login::TopicRule>,
    },
    /// Imports devices from another push service.
    ImportDevices(Box<crate::wake::DeviceImport>),
    /// Changes what an app stores about its users.
    User(Box<crate::user::UserChange>),
    /// Records the `Retry-After` of a webhook's receiver, so that a new leader respects it too. The next
    /// [`Self::AdvanceWebhook`] ends the delay.
    DelayWebhook {
        /// The app that owns the webhook.
        app: AppId,
        /// The webhook's generation, as in [`Self::AdvanceWebhook`].
        generation: u64,
        /// The position where delivery continues.
        place: StreamCursor,
        /// The delay, in milliseconds from the time of this entry.
        delay_ms: u64,
    },
}

impl CommandBody {
    /// Returns the command that accepts a back-end's push with these options.
    pub fn accept_push(push: AcceptPush, options: Vec<AcceptOption>) -> Self {
        if options.is_empty() { Self::AcceptPush(push) } else { Self::AcceptPushWith(push, options) }
    }

    /// Returns the command that changes the join tokens or the joined nodes.
    pub fn join(change: crate::join::JoinChange) -> Self {
        Self::Access(AccessChange::Join(Box::new(change)))
    }

    /// Wraps the command with an audit record, if `act` is given.
    pub fn audited(self, act: Option<Act>) -> Self {
        match act {
            Some(act) => Self::Audited { act: Box::new(act), body: Box::new(self) },
            None => self,
        }
    }

    /// Returns how many new pushes the command has.
    pub fn pushes(&self) -> usize {
        match self {
            Self::AcceptBundle(bundle) | Self::AcceptBundleWith(bundle, _) => bundle.pushes.len(),
            Self::AcceptPart(_, bundle) => bundle.pushes.len(),
            Self::AfterExchange(_, body) | Self::Behind(_, body) | Self::Audited { body, .. } => {
                body.pushes()
            }
            Self::AcceptPush(_)
            | Self::AcceptPushWith(..)
            | Self::AcceptPushNow(_)
            | Self::AcceptPushOn(..)
            | Self::AcceptLabelled(..)
            | Self::Events(EventChange::Publish(..)) => 1,
            _ => 0,
        }
    }
}
