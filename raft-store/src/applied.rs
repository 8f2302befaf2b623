//! What apply answers to the proposer, one per command.

use cluster_proto::{
    AppId, NodeId, PushId, SessionId, TerminalId, TerminalNo,
    audience::AudienceTooLarge,
    bridge::BRIDGES_MAX,
    campaign::PUSHES_IN_AUDIENCE_MAX,
    event::CHOICES_LEN_MAX,
    limits::{COMPARED_ROWS_MAX, SAVED_AUDIENCES_MAX},
    link::{Outbound, Subscription},
    login::{LOGINS_LEN_MAX, STEPS_MAX},
};

/// The result of one applied command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// Done, nothing to say.
    Done,
    /// This (edge, lane, seq) was applied before.
    Duplicate,
    /// A sequence was skipped: the edge must resume. The last one applied is given.
    Gap(u64),
    /// From a life of the edge that was declared ended.
    IncarnationOver,
    /// An app, new or there before.
    App(AppId),
    /// Terminals registered: their numbers in the order asked, and how many were new.
    Registered {
        /// In the order asked.
        nos: Vec<TerminalNo>,
        /// How many did not exist.
        new: u64,
    },
    /// A session as it is now; `None` where there is none left.
    Session {
        /// The terminal's number, if it has one.
        no: Option<TerminalNo>,
        /// The session.
        session: Option<SessionId>,
        /// It was there before this connection.
        present: bool,
        /// Seconds it outlives its connection.
        expiry_s: u32,
        /// All its subscriptions (for OpenSession; empty otherwise).
        subscriptions: Vec<Subscription>,
        /// Deliveries it goes on with (for OpenSession): first those that wait for PUBCOMP, in the order of their PUBREC,
        /// then those whose PUBLISH is sent again, in the order of the first.
        outbound: Vec<Outbound>,
        /// Inbound QoS 2 packet ids that wait for PUBREL (for OpenSession).
        inbound: Vec<u16>,
        /// The place of this command among all that were applied, counted from 1: finer than the log index, because
        /// one entry holds many commands. What was retained at or before it is not sent live to a subscription made
        /// by it; see [`crate::Tables::retained`].
        index: u64,
        /// The last push before this command.
        last_push: PushId,
    },
    /// A push, committed.
    Accepted {
        /// Its id.
        push: PushId,
        /// How many terminals it is for.
        audience: u64,
        /// The idempotency key, or the packet id of a QoS 2 PUBLISH, was known: this is the first answer.
        repeated: bool,
    },
    /// A QoS 0 message has its place among the pushes.
    Relayed {
        /// The push id that it has used up.
        position: PushId,
        /// It was to be retained, and a quota has refused that.
        is_refused: bool,
    },
    /// Refused; nothing changed.
    Refused(Refusal),
    /// Terminals or users were changed or deleted.
    Changed {
        /// How many are different now, or gone.
        changed: u64,
        /// How many were left as they were, because they would have more tags than a terminal may.
        full: u64,
        /// One entry had no room for all: from this terminal on nothing was done.
        next: Option<TerminalNo>,
    },
    /// The last push that was accepted before the command.
    LastPush(PushId),
    /// Reports of an application.
    Reported {
        /// How many of the pushes named are there, and for this terminal.
        known: u64,
    },
}

/// Why apply refuses a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No app of that number.
    #[error("no such app")]
    UnknownApp,
    /// These terminals are not registered (the first few).
    #[error(
        "not registered: {}: register them (carillon terminal register), or leave them out",
        .0.iter().map(TerminalId::as_str).collect::<Vec<_>>().join(", ")
    )]
    UnknownTerminals(Vec<TerminalId>),
    /// No such push in that app.
    #[error("no push {0} in this app: it never was, or its retention is over")]
    UnknownPush(PushId),
    /// The idempotency key was used for a different request.
    #[error("the idempotency key was used for a different request: choose a new key for a new push")]
    KeyReused,
    /// Most subscriptions of a session reached.
    #[error("too many subscriptions")]
    TooManySubscriptions,
    /// The session belongs to a newer connection, or is gone.
    #[error("the session belongs to a newer connection")]
    Stale,
    /// The push has no plan for its release.
    #[error("push {0} is not released in parts: cancel it, if it should not go on")]
    NoRelease(PushId),
    /// The app has no webhook whose secret could stay.
    #[error("the app has no webhook yet: its secret cannot stay as it is")]
    NoWebhook,
    /// Most retained messages, or bytes of them, of an app reached.
    #[error("too many retained messages")]
    RetainedQuota,
    /// Most registered terminals of the app reached: this many.
    #[error(
        "the app may have {0} registered terminals, and would have more: delete terminals, or raise its quota \
         (carillon app update --terminals)"
    )]
    TerminalQuota(u64),
    /// Most stored bytes of the app reached: this many.
    #[error(
        "the app may store {0} bytes of messages, and would store more: wait until settled pushes are purged, remove \
         retained messages, or raise its quota (carillon app update --stored-bytes)"
    )]
    StoredQuota(u64),
    /// An app of this name is being removed.
    #[error("an app of this name is being removed: try again when that is done")]
    AppBeingRemoved,
    /// The app every cluster has.
    #[error("the app default cannot be deleted")]
    DefaultApp,
    /// No other node would do its work.
    #[error("no other node would do the work of node {0}")]
    LastNode(NodeId),
    /// No login step of this name.
    #[error("there is no login step {0:?}: `carillon login list` names those there are")]
    UnknownLogin(String),
    /// Edges would be sent too much.
    #[error(
        "a cluster has at most {STEPS_MAX} login steps, and {LOGINS_LEN_MAX} bytes of steps, rules and revocation lists: \
         remove some"
    )]
    LoginsFull,
    /// The room of the app, or of the cluster, holds this many revocations.
    #[error(
        "there is room for {0} revocations until their tokens expire, and this would exceed it, so nothing was revoked: \
         revoke fewer tokens, use a token for all apps, or rotate the key and retire the old one (carillon key)"
    )]
    RevocationsFull(u64),
    /// Nothing is saved under this name.
    #[error("no audience is saved as {0:?}: `carillon audience list` names those that are")]
    UnknownAudience(String),
    /// The app has saved as many as it may.
    #[error("an app has at most {SAVED_AUDIENCES_MAX} saved audiences: remove some")]
    AudiencesFull,
    /// Too large once the saved audiences stand in it.
    #[error("with its saved audiences {0}")]
    AudienceTooLarge(AudienceTooLarge),
    /// A comparison of this tag would hold the log up.
    #[error(
        "the tag {0:?} has too many values to compare, over {COMPARED_ROWS_MAX} counted in each 65,536 terminals: keep a \
         rounded value in another tag"
    )]
    TooManyValues(String),
    /// The terminal has another alias than the command names.
    #[error("the terminal has another alias by now, so that user has left it already: nothing was done")]
    AliasChanged,
    /// A login names a terminal that somebody else owns.
    #[error("the terminal has another owner")]
    OtherOwner,
    /// A login would give its terminal more tags than it may have.
    #[error("the terminal would have too many tags")]
    TooManyTags,
    /// No bridge of this name.
    #[error("there is no bridge {0:?}: `carillon bridge list` names those there are")]
    UnknownBridge(String),
    /// A bridge of this name.
    #[error("there is a bridge {0:?}: choose another name, or remove that one")]
    BridgeExists(String),
    /// With the bridge of this name.
    #[error(
        "the bridge {0:?} to the same broker has its client id, or some of its topics: each topic has one bridge"
    )]
    BridgesOverlap(String),
    /// The cluster has as many as it may.
    #[error("a cluster has at most {BRIDGES_MAX} bridges: remove one")]
    BridgesFull,
    /// Edges would be sent too much.
    #[error(
        "the {CHOICES_LEN_MAX} bytes that apps share for the filters of events are used up, and this app's own share is \
         too small for these: choose fewer or shorter ones"
    )]
    ChoicesFull,
    /// No push that is kept has this label.
    #[error("no push of this app has the label {0:?}: none ever had, or their retention is over")]
    UnknownLabel(String),
    /// Reading them would hold the log up.
    #[error(
        "the pushes with the label {0:?} are more than an audience may name ({PUSHES_IN_AUDIENCE_MAX}, or fewer broad ones): use a label of a part of them"
    )]
    CampaignTooLarge(String),
    /// One such push for each customer would read the whole campaign each time.
    #[error(
        "a label cannot narrow named terminals or aliases: send one push for all, or list whom the label means and name those"
    )]
    CampaignNarrowsNames,
    /// Every wave would read the whole campaign.
    #[error("a late audience that names a label cannot have a pace or stages: leave out one of them")]
    CampaignInWaves,
}
