//! Counts how often runs reach the rare branches of the product. They are recognised from outside, by the frames and
//! log entries that only they produce.

use std::{fmt, ops::AddAssign};

macro_rules! branches {
    ($($name:ident: $text:literal,)*) => {
        /// A rare situation that a long search must reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Branch {
            $(#[doc = $text] $name,)*
        }

        impl Branch {
            const ALL: &[(Self, &str)] = &[$((Self::$name, $text),)*];
        }
    };
}

branches! {
    LeaderFailed: "a leader failed",
    LinkLost: "a link was cut",
    Takeover: "a connection was taken over",
    TakeoverDuringResume: "a connection was taken over while its edge resumed",
    PushBetweenSteps: "a push was dispatched between two steps of a resume",
    RequestBetweenSteps: "a session request came between two steps of a resume",
    AbandonedBind: "a Bind was given up on a lost link",
    RepeatedCommand: "an edge repeated a command that was applied",
    UserLeftAfterWake: "a user left a terminal to which a wake or the inbox had given a pending push",
    TerminalDeleted: "a terminal was deleted",
    RegisteredWhileConnected: "a client was registered while it was connected",
    LaneGap: "a command followed a gap in its lane",
    RepeatedPush: "a back-end repeated a push that was accepted",
    UnknownOutcome: "a proposal was committed without a response",
    LostProposal: "a proposal was lost with its leader",
    ExpiredLease: "a lease expired on a live link",
    EdgeDeclaredDead: "the leader declared an edge dead",
    NewIncarnation: "a running edge had to start a new incarnation",
    EdgeDrained: "an edge shut down after its drain",
    DeposedLeader: "a deposed leader received a frame",
    LostHint: "the hint of a push was lost",
    ColdReplica: "a replica restarted with cold caches",
    LevelRaised: "the level was raised during the run",
    FrameRewritten: "a frame took an older form for its link",
    FrameOmitted: "a frame was omitted on an older link",
    SettingsChanged: "a live edge received new settings",
    SettingsBeforeWelcome: "settings preceded the Welcome of a new link",
    PayloadFetched: "an edge fetched a payload",
    MessageInPage: "a page of owed pushes brought a message",
    FellBehind: "a live terminal had to pull after a resume",
    PublishRefused: "a PUBLISH was refused",
    BundleInParts: "a bundle was applied in parts",
    BundlePartlyRefused: "the leader refused a part of a bundle",
    BundleWithOptions: "a bundle had pushes with options",
    RetainedInBundle: "a bundle had a retained message",
    Qos2InBundle: "a bundle had a QoS 2 message of a persistent session",
    PubRelsTogether: "a command had several PUBRELs",
    FullBundle: "a batch of pushes filled a bundle",
    BundleDelivered: "several pushes reached an edge in one frame",
    DevicesInBundle: "a push reached several terminals of an edge in a bundle",
    DeferredResponse: "the response to a bundle followed its deliveries",
    ReceiptsWaited: "receipts waited for the next log entry",
    ReceiptsHurried: "an edge ended the wait of its receipts",
    FullQueue: "a connection held as many pushes as its queue takes",
    BackPressure: "a socket was full",
    Withdrawal: "a push in flight was withdrawn",
    SharedWithdrawal: "a push was withdrawn from a member of a share",
    Reclaim: "a share reclaimed a push from a member",
    AssignedBundle: "several pushes for shares reached an edge in one frame",
    Qos2Resumed: "a QoS 2 delivery continued on another connection",
    Qos2Repeated: "a terminal repeated a QoS 2 PUBLISH",
    FurtherCopy: "a connection received a message for a second Subscription Identifier",
    Fence: "a PUBLISH waited for earlier QoS 0 messages",
    Detour: "a QoS 0 message was relayed by the leader's task",
    Mark: "the end of a connection waited for its messages",
    WillPublished: "a will was published",
    DelayedWill: "the delay of a will ended",
    Expired: "a push expired",
    Cancelled: "a push was cancelled",
    Collapsed: "a push was collapsed",
    LoggedOut: "a logout dropped a push",
    OverQuota: "a push was over a terminal's quota",
    PublisherSlowed: "a publisher was slowed for a full backlog",
    BacklogFull: "a full backlog refused a push",
    SessionGone: "a push was dropped with its session",
    MemberSessionGone: "a share's push ended with the session that had begun it",
    TooLarge: "a push exceeded a Maximum Packet Size",
    RefusedByRule: "a rule dropped a push",
    LateAcknowledgement: "an acknowledgement turned sent into delivered",
    Revoked: "a revoked credential was refused",
    Woken: "a terminal was woken",
    Unwakeable: "a terminal was unwakeable",
    WakeRetried: "a leader retried a wake",
    WakeInherited: "a new leader repeated a wake",
    WakeByFollower: "a follower sent a wake",
    WakeTakenBack: "a node did not send a wake that it was given",
    WakeLostWithNode: "a node did not report a wake that it had sent",
    WakeGivenUp: "a wake was given up after three unknown outcomes",
    WithdrawnAfterWake: "a push ended as sent after a wake or fetch",
    SentNatively: "a service accepted a wake for a native address",
    AppUpdated: "a library replaced a native address",
    WakeConfirmed: "the vendor behind the webhook confirmed a wake",
    Fetched: "an inbox returned a push",
    SecretVoided: "a void inbox secret was refused",
    HandedOver: "a terminal was handed over",
    PostRepeated: "a new leader posted a hand-over again",
    FallbackBudgetUsedUp: "a hand-over waited for the budget",
    FallbackPaused: "the posts of hand-overs were paused",
    MetadataInBundle: "a bundle brought its metadata",
    MetadataAhead: "metadata preceded a push or a page",
    MetadataLookedUp: "an edge looked metadata up",
    RecallNotice: "a client was told of a recall",
    Translated: "a terminal received a translation",
    HeldUntilMorning: "a push arrived after the quiet hours",
    QuietByClock: "a push met quiet hours that the clock had begun",
    WaitedForDevice: "a waiting push got its device",
    TemplateFilled: "a template arrived with the value of its user's record",
    Capped: "a cap stopped a push",
    UserPosted: "a user with several devices gave one fallback item",
    NamePosted: "a user without a device gave a fallback item",
    UserErased: "a sweep removed the pushes of an erased user",
    KeptForNextUser: "an unreleased push to all outlasted a change of user",
    OtherDevice: "another device was enough",
    Joined: "a machine used a join token",
    OptedOut: "an opt-out dropped a push",
    PurgedWithChangedRetention: "a leader purged with a retention that was changed during the run",
    Deferred: "a command's work was continued in a later entry",
    DeferredAcrossFailover: "a new leader inherited deferred work",
    DeferredInBackup: "a backup with deferred work was restored",
    DeferredAtRise: "the rise of the level deferred its index",
}

/// How often each [`Branch`] was reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage([u64; Branch::ALL.len()]);

impl Coverage {
    pub(crate) fn reach(&mut self, branch: Branch) {
        self.0[branch as usize] += 1;
    }

    /// Returns the branches that were never reached.
    pub fn missed(&self) -> Vec<Branch> {
        Branch::ALL.iter().map(|(branch, _)| *branch).filter(|branch| self.0[*branch as usize] == 0).collect()
    }
}

impl Default for Coverage {
    fn default() -> Self {
        Self([0; Branch::ALL.len()])
    }
}

impl AddAssign<&Self> for Coverage {
    fn add_assign(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Branch::ALL.iter().zip(self.0).try_for_each(|((_, text), count)| writeln!(f, "{count:>10}  {text}"))
    }
}
