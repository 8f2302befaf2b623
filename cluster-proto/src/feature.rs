//! The features that code may branch on, each under the [level](Level) that introduced it.
//!
//! A feature of a released level never moves, because logs of that level must replay to the same tables. Commands and
//! their parts state their levels separately, in their `since` methods.

use crate::Level;

impl Level {
    /// Returns whether this level has a feature.
    #[inline]
    pub const fn has(self, feature: Feature) -> bool {
        self.number() >= feature.level().number()
    }
}

macro_rules! features {
    ($($level:ident { $($(#[$doc:meta])+ $name:ident,)+ })+) => {
        /// A format or behaviour that a cluster or connection has only from some level on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($($(#[$doc])+ $name,)+)+
        }

        impl Feature {
            /// Returns the level that introduced the feature.
            #[inline]
            pub const fn level(self) -> Level {
                match self {
                    $($(Self::$name)|+ => Level::$level,)+
                }
            }
        }
    };
}

features! {
    V0_2 {
        /// The tables list API tokens, revocations and signing keys, and keep the audit log.
        AccessRecords,
        /// The leader tells edges the cluster's level and their last incarnation, and edges report their version.
        AnnouncedLevel,
        /// One step removes only as much of an app, or of expired sessions, as an entry has room for.
        BoundedRemoval,
        /// Edges run bridges to other brokers.
        Bridges,
        /// Control nodes identify their cluster, and refuse the calls of one that was superseded.
        ClusterIds,
        /// The log holds the settings that affect apply.
        ClusterSettings,
        /// Deliveries carry the data for latency metrics and traces.
        DeliveryTiming,
        /// The leader moves terminals off an edge, to listeners of the right transport.
        Drains,
        /// Apps have a stream of their terminals' connects, disconnects and messages.
        Events,
        /// The number of a deleted terminal is remembered.
        FormerNumbers,
        /// A tag can have several values.
        ListTags,
        /// Terminals log in through configured steps.
        Logins,
        /// Log time follows the clocks of the majority.
        LogTime,
        /// Control nodes can be probed, and report whether their logs can be trusted.
        LogTrust,
        /// Control nodes report their level, clock and digests.
        MemberReports,
        /// A push records which terminals it addresses by alias.
        PersonalPushes,
        /// A push can have labels, a late audience, a TTL of zero, and stages that count the terminals reached.
        PushOptions,
        /// A webhook's replaced secret stays valid for a while.
        SecretRotation,
        /// A push can skip the ids that are not registered.
        SkippedUnknownIds,
        /// Apps set how many subscriptions a session may have, and a long list is sent in parts.
        SubscriptionQuotas,
        /// A will names its terminal, and is discarded when that terminal is revoked.
        WillOwners,
    }

    V0_3 {
        /// Each app has room of its own for revocations and event choices.
        AppAllowances,
        /// Each app has its own audit records, and records can be searched.
        AppAudit,
        /// One frame carries the pulls of many terminals.
        BatchedPulls,
        /// One step purges a limited number of pushes and rows.
        BoundedPurge,
        /// The work of ending and resuming sessions, and of publishing wills, is counted and limited.
        BoundedSessionEnd,
        /// A bridge has a protocol version and counts of its losses, and can be updated.
        BridgeRecords,
        /// Small pushes are sent, logged, stored and dispatched together.
        Bundles,
        /// A log entry has a header, and parts that may be compressed.
        CompressedLog,
        /// An app can drop a denied PUBLISH and keep the connection.
        DeniedPublish,
        /// Control nodes report their disk space, and a full leader hands over.
        DiskReports,
        /// The log records backups and lost edges for the health checks.
        HealthRecords,
        /// An import from another broker can resubscribe sessions and have denied publishes dropped.
        ImportOptions,
        /// Terminals read their pushes over HTTP.
        Inbox,
        /// Each terminal's last connection and refusal are recorded, and a client learns why it was refused.
        LastConnections,
        /// Login steps have options, and users have ACL rules.
        LoginOptions,
        /// QoS 0 messages, wills, filter changes and session replies keep their order among the pushes.
        MessageOrder,
        /// No later push overtakes a revocation, a logout, or a change of logins or attributes.
        OrderedRevocations,
        /// A terminal's owner restricts who may log in with its id.
        Owners,
        /// Terminals have a language and a time zone, and a registration can merge tags.
        Profiles,
        /// A push records who sent it, and to whom.
        Provenance,
        /// Terminals' publishes have their own TTL and retention period.
        PublishTtl,
        /// Ordinary pushes wait during a terminal's quiet hours.
        QuietHours,
        /// Recalls are recorded, and MQTT clients can ask for them and for metadata.
        Recalls,
        /// Scheduled pushes are indexed, a release is paced by rank, and is held and resumed as a whole.
        ReleaseControl,
        /// A backup has the CAs, and a restored cluster can pause its traffic and accept lost entries.
        Restoration,
        /// A session resumes the retained messages that its last connection did not get.
        RetainedResume,
        /// A share's push has a numbered assignment, which the leader can reclaim from a member.
        ShareAssignments,
        /// Users sign in and out of terminals, and a logout removes their pushes.
        SignIns,
        /// An item that a webhook refuses as too large is skipped.
        SkippedWebhookItems,
        /// New apps can start with strict rules for alias changes and unknown ids.
        StrictApps,
        /// An identity push marks the terminals that are in its audience only as subscribers.
        SubscriberMarks,
        /// A token records the token that issued it.
        TokenIssuers,
        /// Aliases are indexed in all their spellings, with each terminal's former users.
        UserIndex,
        /// A push can have a category, wait for a user's first device, or be settled by one device.
        UserPushOptions,
        /// Pushes have notifications, wake their terminals, and fall back to a webhook.
        Wakes,
        /// A will is subject to the ACL rules of its login.
        WillRules,
    }

    V0_4 {
        /// The leader obtains the public certificate, and sends it to the edges.
        Acme,
        /// The tables record the period in which the clock was set back, so that audit queries by time stay complete.
        AuditClockChanges,
        /// Bundles also hold pushes with options, QoS 2 messages and their PUBRELs.
        BundleOptions,
        /// A receipt names the button that opened a push.
        Clicks,
        /// Pushes replace each other in the order of their release, which quiet hours may delay.
        CollapseByRelease,
        /// Settings are replaced as a whole, on condition that their revision is unchanged.
        ConfigurationFiles,
        /// The leader confirms that it has an edge's filters.
        ConfirmedFilters,
        /// A terminal can get one copy of a message for each Subscription Identifier.
        CopyPerSubscription,
        /// An entry has a budget of rows, and leaves the rest of its work to later entries.
        DeferredWork,
        /// Devices are imported and exported with their wake addresses, which are indexed.
        DeviceImport,
        /// All control nodes send wakes.
        DistributedWakes,
        /// Connections and unacknowledged writes are logged, so a push that a terminal may have counts as sent.
        ExactOutcomes,
        /// Fallbacks have budgets, wait after an outage, and can be paused, held and discarded.
        FallbackControl,
        /// Control nodes report whether they are fit to lead.
        Fitness,
        /// Pushes, owed blocks and timers are indexed by app.
        IndexByApp,
        /// A push's metadata travels with its delivery.
        InlineMetadata,
        /// A leader tells its edges when it does not know the counters of the whole cluster yet.
        KnownTotals,
        /// A PUBLISH may exceed the default size of a packet.
        LargeMessages,
        /// Registering a connected client gives its connection a number, or ends its temporary session.
        LiveRegistration,
        /// The log keeps the reason for a refusal, and a refused QoS 0 message keeps its place in the order.
        LoggedRefusals,
        /// Wakes have platform fields, and reach apps without a library and other vendors' services.
        NativeWakes,
        /// Node ids continue from the time of a restore, even if the cluster had no join token then.
        NodeIdsAfterRestore,
        /// A connection's end, will and expiry take effect before the next connection has its session.
        OrderedSessionEnd,
        /// The length of a long backlog is stored.
        OwedCounts,
        /// An opt-out also stops the pushes that are on their way.
        PromptOptOuts,
        /// A publish can name its predecessor in the lane.
        PublishChains,
        /// A small batch of receipts may wait for a later entry.
        ReceiptWaits,
        /// A late wave records its time, a halted push stays listed, and a report needs a released push.
        ReleaseRecords,
        /// A costly audience is resolved before its push is logged, and apply removes the terminals whose users have left.
        ResolvedAudiences,
        /// An unacknowledged retained message is kept for redelivery, even if it is replaced.
        RetainedRedelivery,
        /// An app has rules for what its back-ends send, such as frequency caps.
        SendingRules,
        /// A share's members get pushes in bundles, and free their windows before the receipts are committed.
        ShareCredits,
        /// The cluster's settings apply to every node's configuration.
        SharedSettings,
        /// A share's push stays with the member that began its QoS 2 exchange, and then ends as sent.
        ShareExchanges,
        /// The leader writes backups to `backup.url`.
        StoredBackups,
        /// A push can be a template that edges fill in, or have variants.
        Templates,
        /// The record of a token's issuer is kept for as long as the token has descendants.
        TokenAncestry,
        /// Counts by day and by campaign outlive their pushes.
        Totals,
        /// Users have records, which can be exported and erased, and a change of user leaves nothing to the next.
        UserRecords,
        /// An app's notifications can wake by default, and a recall can wake.
        WakeOptions,
        /// The `Retry-After` of a webhook's receiver is recorded.
        WebhookDelays,
        /// The leader tells an edge that its incarnation had started before.
        WelcomeBack,
        /// Publishers can be made to wait while a subscriber's backlog is full.
        WhenFull,
    }
}
