//! The results that apply returns to the proposer, one per command.
//!
//! The texts of [`Refusal`] reach API callers, so each says what was refused and what to do.

use cluster_proto::{
    AppId, NodeId, PushId, SessionId, TerminalId, TerminalNo, TerminalSet,
    audience::AudienceTooLarge,
    bridge::BRIDGES_MAX,
    campaign::PUSHES_IN_AUDIENCE_MAX,
    event::CHOICES_LEN_MAX,
    limits::{COMPARED_ROWS_MAX, PACED_USERS_TERMINALS_MAX, SAVED_AUDIENCES_MAX},
    link::{Outbound, Subscription},
    login::{LOGINS_LEN_MAX, STEPS_MAX},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// Apply has not refused the command, and has no further result. The command may have had no effect.
    Done,
    /// A command with this edge, lane and sequence number was applied before, in whole or in part.
    Duplicate,
    /// The command is out of sequence, or its incarnation is not recorded, so the edge must begin a new incarnation.
    /// Holds the last sequence number that was applied, or 0.
    Gap(u64),
    /// The edge's incarnation was replaced or declared dead, or dates from before the cluster was restored or
    /// recovered.
    IncarnationOver,
    /// The app that was created, or that already had the name.
    App(AppId),
    /// The id of the node that used a join token.
    Joined(NodeId),
    Registered {
        /// The terminals' numbers, in the order of the request.
        nos: Vec<TerminalNo>,
        /// How many of them were not registered before.
        new: u64,
    },
    /// The state of a session after the command.
    Session {
        /// The terminal's number, or `None` if it has neither a registration nor a session.
        no: Option<TerminalNo>,
        /// The session's id, or `None` if the terminal has no session.
        session: Option<SessionId>,
        /// MQTT's Session Present: whether the client is told that its earlier session continues.
        present: bool,
        expiry_s: u32,
        /// The session's subscriptions, filled only for `OpenSession`. With `Feature::DeferredWork`, only the first
        /// `SUBSCRIPTIONS_PER_PAGE`.
        subscriptions: Vec<Subscription>,
        /// The deliveries to resume, filled only for `OpenSession`. Those that continue with PUBREL come first. Those
        /// whose PUBLISH must be resent follow, in their original order within each QoS.
        outbound: Vec<Outbound>,
        /// The inbound QoS 2 packet ids that wait for PUBREL. Filled only for `OpenSession`.
        inbound: Vec<u16>,
        /// The count of applied commands, including this one. Each push of a bundle counts as a command. This is not
        /// the log index. A subscription that this command made gets the retained messages that were stored up to this
        /// count, and gets later messages live. See [`crate::Tables::retained`].
        index: u64,
        /// The last push id that had been assigned when the session was opened or changed.
        last_push: PushId,
    },
    /// A push was accepted and committed.
    Accepted {
        push: PushId,
        /// The number of terminals in its audience.
        audience: u64,
        /// The idempotency key, or the packet id of a QoS 2 PUBLISH, was already known, and this is the original
        /// result.
        repeated: bool,
    },
    /// The results of the pushes of a bundle, in order. An extra `Duplicate` follows if an earlier command has already
    /// accepted or refused some of the same messages.
    Bundle(Vec<Self>),
    /// A QoS 0 message was ordered among the pushes.
    Relayed {
        /// The push id that marks its position among the pushes.
        position: PushId,
        /// The message should have been retained, but a quota or rate limit prevented that.
        is_refused: bool,
    },
    /// The command was refused, and changed nothing.
    Refused(Refusal),
    /// The command processed several items, such as terminals, users, opt-outs or pushes, and counts the outcomes.
    Changed {
        changed: u64,
        /// How many were skipped because of a limit: terminals that would have too many tags, or imported retained
        /// messages that exceed a quota.
        full: u64,
        /// Set if the command did not fit into one entry. After a deletion of terminals, it is the first that was not
        /// processed.
        next: Option<TerminalNo>,
    },
    /// The last push id that was assigned before the command.
    LastPush(PushId),
    /// A sign-in or its renewal succeeded, or a login signed out the terminal's previous user.
    SignedIn {
        no: TerminalNo,
        /// The issue time that the credential must carry, in seconds since the Unix epoch. The next sign-out revokes a
        /// credential with this time.
        issued_at: u64,
        /// The user whom the command signed out.
        previous: Option<String>,
        /// How many pending pushes the sign-out of the previous user removed from the terminal in this entry. For
        /// deferred removals, see [`crate::Tables::settled_by_deferred_sign_out`].
        taken: u64,
    },
    /// A user was signed out.
    SignedOut {
        /// How many pending pushes the sign-out removed from the terminal in this entry. For deferred removals, see
        /// [`crate::Tables::settled_by_deferred_sign_out`].
        taken: u64,
    },
    /// The command cannot finish in this entry, and must be proposed again.
    Unfinished,
    Continued {
        /// The terminals whose deferred [cut-off](crate::Tables::is_cut_off) has finished, so that they may
        /// pull again.
        freed: TerminalSet,
    },
    /// The terminals of a `WakeChange::Claim` that may be woken.
    Claimed(TerminalSet),
    /// The pushes of a `WakeChange::Fetch` that the inbox may return to the terminal.
    Fetched(Vec<PushId>),
    Imported(ImportCounts),
    Reported {
        /// How many of the named pushes exist, are for this terminal and, from level 9, are released to it. A push
        /// counts each time that it is named. For `WakeChange::Confirm`, how many confirmations match a wake that may
        /// have carried its message through the webhook.
        known: u64,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImportCounts {
    /// Terminals that the import registered.
    pub added: u64,
    /// Registered terminals that the import updated.
    pub changed: u64,
    /// Registered terminals that needed no update.
    pub unchanged: u64,
    /// Devices whose installed application already uses a Carillon library.
    pub have_library: u64,
    /// Devices with an address that another terminal had.
    pub duplicates: u64,
    /// Devices that were imported before, and have no terminal now.
    pub deleted: u64,
    /// Terminals that lost their address because their device is unreachable.
    pub removed_addresses: u64,
    /// Devices whose address has passed to another terminal since their last import. That terminal keeps it.
    pub address_taken: u64,
}

impl Applied {
    /// Returns the results of a bundle's pushes, or else this result alone.
    pub fn each(&self) -> &[Self] {
        if let Self::Bundle(each) = self { each } else { std::slice::from_ref(self) }
    }
}

/// The reason why the tables refused a command or a query.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The app does not exist, or is deleted.
    #[error("no such app: it may have been deleted; `carillon app list` shows the existing apps")]
    UnknownApp,
    /// A join token cannot be created or used.
    #[error(transparent)]
    Join(cluster_proto::join::JoinRefusal),
    /// Some terminals are not registered. Holds the first few of them.
    #[error(
        "these terminals are not registered: {}; register them with `carillon terminal register`, or leave them out",
        .0.iter().map(TerminalId::as_str).collect::<Vec<_>>().join(", ")
    )]
    UnknownTerminals(Vec<TerminalId>),
    /// The app has no push with this id.
    #[error(
        "there is no push {0} in this app: check the id and the app; settled pushes are removed after push.retention or push.publish_retention"
    )]
    UnknownPush(PushId),
    /// The idempotency key was used for a different request.
    #[error("the idempotency key was already used for a different request: choose a new key for a new push")]
    KeyReused,
    /// The session would exceed the maximum number of subscriptions.
    #[error("the session would have too many subscriptions: unsubscribe from some filters first")]
    TooManySubscriptions,
    /// The session has ended or belongs to another connection, or the connection's edge is dead. Also given if an
    /// earlier message that the command depends on was not accepted, or if the command is malformed.
    #[error("the session has ended or belongs to a newer connection: connect again")]
    Stale,
    /// The push has no release plan.
    #[error(
        "push {0} has no schedule, pace or stages, so it cannot be held or resumed: to stop it, cancel it"
    )]
    NoRelease(PushId),
    /// The command asked to keep the webhook's secret, but the app has no webhook.
    #[error("the app has no webhook whose secret could be kept: set the webhook with a new secret")]
    NoWebhook,
    /// The app would exceed the maximum number or total size of retained messages.
    #[error(
        "the app would have too many retained messages, or too many bytes of them: remove some, or raise retained-max \
         or retained-bytes-max with `carillon cluster settings`"
    )]
    RetainedQuota,
    /// The app would exceed its quota of registered terminals. Holds the quota.
    #[error(
        "the app may have {0} registered terminals, and this request would exceed that: delete terminals, or raise \
         its quota with `carillon app update --terminals`"
    )]
    TerminalQuota(u64),
    /// The app would exceed its quota of stored bytes. Holds the quota.
    #[error(
        "the app may store {0} bytes of messages, and this message would exceed that: wait until settled pushes are \
         purged, remove retained messages, or raise its quota with `carillon app update --stored-bytes`"
    )]
    StoredQuota(u64),
    /// A topic push has a subscriber whose backlog is far above its limit, in an app with `--when-full wait`. Holds the
    /// backlog length at which refusals begin.
    #[error(
        "a subscriber of this topic has {0} pushes waiting, and the app has `--when-full wait`: retry later; \
         `carillon doctor` names the subscriber"
    )]
    BacklogFull(u64),
    /// A deleted app with this name is still being removed.
    #[error(
        "a deleted app with this name is still being removed: retry when that has finished, or choose another name"
    )]
    AppBeingRemoved,
    /// The default app, which every cluster has, cannot be deleted.
    #[error(
        "the app `default` cannot be deleted, because every cluster has it: delete its terminals instead"
    )]
    DefaultApp,
    /// The node cannot be drained, because no other node could take over its work.
    #[error(
        "node {0} cannot be drained, because no other node could take over its work: add or undrain another node \
         first"
    )]
    LastNode(NodeId),
    /// No login step has this name.
    #[error("there is no login step {0:?}: `carillon login list` shows the existing steps")]
    UnknownLogin(String),
    /// The login configuration would be too large to send to edges.
    #[error(
        "the login configuration would be too large: a cluster has at most {STEPS_MAX} login steps, and \
         {LOGINS_LEN_MAX} bytes of steps, ACL rules and revocation lists; remove some first"
    )]
    LoginsFull,
    /// The revocation list of the app, or of the cluster, would overflow. Holds its capacity.
    #[error(
        "nothing was revoked: there is room for {0} revocations of unexpired tokens, and this request would exceed \
         that; revoke fewer tokens, call with a token that is not limited to one app, or rotate the signing key and \
         retire the old one with `carillon key`"
    )]
    RevocationsFull(u64),
    /// No saved audience has this name.
    #[error("no audience is saved as {0:?}: `carillon audience list` shows the saved audiences")]
    UnknownAudience(String),
    /// The app has the maximum number of saved audiences.
    #[error(
        "the audience was not saved: an app has at most {SAVED_AUDIENCES_MAX} saved audiences; remove one first"
    )]
    AudiencesFull,
    /// The audience is too large after its saved audiences are expanded.
    #[error("the audience is too large after its saved audiences are expanded: {0}")]
    AudienceTooLarge(AudienceTooLarge),
    /// This tag has so many values that comparing them would stall apply.
    #[error(
        "the tag {0:?} has too many values to compare (more than {COMPARED_ROWS_MAX}, counting each value once per \
         block of 65,536 terminals): store a rounded value in another tag, and select by that tag"
    )]
    TooManyValues(String),
    /// The terminal's alias is not the one that the command names.
    #[error(
        "nothing was done: the terminal has another alias than the one given; check the spelling, or whether another user has logged in"
    )]
    AliasChanged,
    /// A renewal names a user who is not signed in on the terminal, or the terminal was revoked.
    #[error(
        "no credential was issued: this user is not signed in on the terminal, or it was revoked or deleted; have the \
         user sign in again"
    )]
    NotSignedIn,
    /// A sign-in or sign-out was overtaken by a later one.
    #[error(
        "nothing was done: the terminal has a sign-in or sign-out with a later requested_at_ms; if this call was not \
         delayed, check the callers' clocks"
    )]
    SignInOutdated,
    /// The maximum number of pushes already wait for this user's next device. Holds that number.
    #[error("{0} pushes already wait for this user's next device: recall some, or use a collapse key")]
    TooManyWaiting(u64),
    /// A login names a terminal that has another owner.
    #[error(
        "the login was refused, because the terminal has another owner: use another client id, or reassign the \
         terminal with `carillon terminal owner`"
    )]
    OtherOwner,
    /// A login or sign-in would give its terminal more than the maximum number of tags.
    #[error(
        "the login would give the terminal too many tags: remove tags from the terminal or from the login"
    )]
    TooManyTags,
    /// Merging would give this terminal more than the maximum number of tags.
    #[error("merging would give the terminal {0:?} too many tags: remove some of its tags first")]
    TooManyMergedTags(String),
    /// This user's record would have more than the maximum number of tags.
    #[error(
        "the user {0:?} would have more than {max} tags: remove some with `carillon user set --remove-tag`",
        max = cluster_proto::limits::TAGS_MAX
    )]
    TooManyUserTags(String),
    /// The app would have too many distinct quiet hours that are not on quarter hours.
    #[error(
        "the app's terminals have too many different quiet hours: use quarter hours, such as 22:15-07:00"
    )]
    TooManyQuietHours,
    /// The app would have too many categories with opt-outs.
    #[error("too many categories of the app have opt-outs: use one of them, or empty the list of one")]
    TooManyCategories,
    /// Settings of the kind that the command changes have changed since its caller read them.
    #[error(
        "nothing was done: settings of this kind have changed since the revision that the call names; read them again, \
         and retry"
    )]
    SettingsChanged,
    /// No bridge has this name.
    #[error("there is no bridge {0:?}: `carillon bridge list` shows the existing bridges")]
    UnknownBridge(String),
    /// A bridge with this name already exists.
    #[error("a bridge named {0:?} already exists: choose another name, or remove that bridge first")]
    BridgeExists(String),
    /// The new or changed bridge conflicts with the bridge of this name.
    #[error(
        "the bridge {0:?} already connects to the same broker with the same client id or with overlapping topics: \
         choose another client id and other topics, or remove that bridge first"
    )]
    BridgesOverlap(String),
    /// The cluster has the maximum number of bridges.
    #[error("the bridge was not added: a cluster has at most {BRIDGES_MAX} bridges; remove one first")]
    BridgesFull,
    /// The event filters of all apps would be too large to send to edges.
    #[error(
        "the event filters do not fit: the {CHOICES_LEN_MAX} bytes that all apps share are used up, and this app's \
         own allowance is too small for them; choose fewer or shorter filters"
    )]
    ChoicesFull,
    /// No stored push has this label.
    #[error(
        "no push of this app has the label {0:?}: check the label and the app; settled pushes are removed after \
         push.retention"
    )]
    UnknownLabel(String),
    /// So many pushes have this label that reading them would stall apply.
    #[error(
        "too many pushes have the label {0:?}: an audience may name at most {PUSHES_IN_AUDIENCE_MAX}, or fewer if \
         they are broad; use a label that selects only some of them"
    )]
    CampaignTooLarge(String),
    /// An audience intersects named terminals or aliases with a label. Sending one such push per user would read the
    /// whole campaign each time.
    #[error(
        "a label cannot narrow named terminals or aliases: send one push to everyone that the label selects, or list \
         those terminals first and name them"
    )]
    CampaignNarrowsNames,
    /// A push with a pace or stages has a label in its late audience. Every wave would read the whole campaign.
    #[error(
        "a late audience that names a label cannot have a pace or stages: leave out the late audience, the label, or \
         the pace and stages"
    )]
    CampaignInWaves,
    /// The aliases from before level 8 are not all indexed yet.
    #[error(
        "users cannot be selected, counted or listed until the upgrade of the cluster is finished and the existing \
         aliases are indexed: check `carillon cluster status`, and try again in a few minutes"
    )]
    UsersNotIndexed,
    /// An audience selects by address before the addresses of an upgraded cluster are indexed.
    #[error(
        "`address:` can be used once the upgrade to 0.4.0 is finished and the addresses are indexed: check \
         `carillon cluster status`, and try again in a few minutes"
    )]
    AddressesNotIndexed,
    /// A paced push in a large app has `users` in its late audience, which is resolved again for every wave. Every wave
    /// would visit all of the app's terminals.
    #[error(
        "in an app with more than {PACED_USERS_TERMINALS_MAX} terminals, a late audience with users() cannot have a \
         pace: use stages, or leave out the pace or the late audience"
    )]
    UsersWithPace,
    /// The terminal is not registered, or the credential, inbox secret or signing key that the command relies on is
    /// void.
    #[error(
        "the terminal was deleted, revoked or logged out: register its address again with a new credential"
    )]
    TerminalAccessEnded,
}

impl Refusal {
    /// Returns the reason that an edge is given.
    pub fn reason(&self) -> cluster_proto::link::RefuseReason {
        use cluster_proto::link::RefuseReason;
        match self {
            Self::TooManySubscriptions
            | Self::RetainedQuota
            | Self::StoredQuota(_)
            | Self::BacklogFull(_) => RefuseReason::Quota,
            Self::Stale => RefuseReason::Stale,
            _ => RefuseReason::NotAuthorized,
        }
    }
}
