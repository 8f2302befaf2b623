//! The operations of a plan. An operation that does not apply when its time comes does nothing, so any subset of a plan
//! is a plan.

use cluster_proto::{
    Qos,
    enough::Enough,
    fallback::FallbackOptions,
    profile::QuietHours,
    wake::{Form, Service},
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(crate) enum Operation {
    Terminal(usize, TerminalOp),
    Phone(usize, PhoneOp),
    BackEnd(BackEndOp),
    People(PeopleOp),
    Edge(usize, EdgeFault),
    Control(ControlFault),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum TerminalOp {
    /// Opens a new connection, and ends the current one in this way.
    Connect {
        edge: usize,
        old: Farewell,
    },
    /// Ends the connection, and stays away.
    Leave {
        how: Farewell,
        for_ms: u64,
    },
    Subscribe {
        filter: &'static str,
        qos: Qos,
    },
    Unsubscribe {
        filter: &'static str,
    },
    /// Without a topic, retains messages on the terminal's own.
    Publish {
        topic: Option<&'static str>,
        qos: Qos,
        count: u64,
        padding: usize,
    },
    /// Sets whether later connections have a will.
    Will(Option<Will>),
    HoldAcknowledgements {
        for_ms: u64,
    },
    StopReading {
        for_ms: u64,
    },
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum PhoneOp {
    /// Registers a new address.
    Register,
    Fetch,
    /// Reports the newest notification as opened.
    Open,
    IgnoreWakes {
        for_ms: u64,
    },
}

/// Zones and languages are indexes into `ZONES` and `LANGUAGES`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum PeopleOp {
    SignIn {
        terminal: usize,
        user: usize,
    },
    SignOut {
        terminal: usize,
    },
    SetProfile {
        terminal: usize,
        language: usize,
        zone: usize,
        quiet_hours: QuietHours,
    },
    OptOut {
        terminal: usize,
        is_out: bool,
    },
    /// Reports the terminal's newest push as opened.
    Open {
        terminal: usize,
    },
    Push(PersonalPush),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PersonalPush {
    /// `None` for everybody. A push to a user waits for a device, unless it has a local time or is for present devices.
    pub(crate) user: Option<usize>,
    pub(crate) qos: Qos,
    pub(crate) ttl_ms: u64,
    pub(crate) is_urgent: bool,
    pub(crate) has_texts: bool,
    pub(crate) has_category: bool,
    /// Set for a local time: how much later it comes in each zone.
    pub(crate) zones_apart_ms: Option<u64>,
    pub(crate) enough: Option<Enough>,
    /// A push to a user goes to the devices that the user has now, without waiting for one.
    #[serde(default)]
    pub(crate) is_for_present_devices: bool,
}

/// How a terminal ends a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Farewell {
    Disconnect,
    /// The DISCONNECT is slower than what the terminal does next.
    LateDisconnect,
    Close,
    /// The edge does not notice.
    Vanish,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Will {
    pub(crate) qos: Qos,
    pub(crate) delay_s: u32,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(crate) enum BackEndOp {
    Push(Push),
    /// Recalls one of the latest pushes; 0 is the last.
    Recall {
        back: usize,
    },
    LogOut {
        terminal: usize,
        everything: bool,
    },
    Revoke {
        terminal: usize,
    },
    /// Imports a native address for a registered terminal.
    Import {
        terminal: usize,
    },
    /// Registers an anonymous terminal that is not durable.
    Register {
        terminal: usize,
    },
    /// Deletes a terminal that is not durable, and registers it again.
    Delete {
        terminal: usize,
    },
    Kick {
        terminal: usize,
    },
    /// Sets ACL rules that allow or deny subscribing to one topic.
    Rules {
        deny: bool,
    },
    RaiseLevel,
    /// Changes the cluster's settings, to values that the number of the step selects.
    Settings,
    /// A command for join tokens or joined nodes, which the number of the step selects.
    Join,
    /// Sets or removes the app's account at a push service.
    Account {
        service: Service,
        is_set: bool,
    },
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(crate) struct Push {
    pub(crate) to: Target,
    pub(crate) qos: Qos,
    pub(crate) count: u64,
    pub(crate) padding: usize,
    pub(crate) is_urgent: bool,
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) manner: Manner,
    pub(crate) wake: Option<Waking>,
    pub(crate) fallback: Option<FallbackOptions>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Waking {
    pub(crate) form: Form,
    pub(crate) grace_ms: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Target {
    Terminal(usize),
    Alias(usize),
    /// The registered terminals with an even index.
    Tag,
    All,
    Online,
    Topic(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Manner {
    Plain,
    Collapse(u32),
    NowOrNever,
    Scheduled {
        after_ms: u64,
        late_audience: bool,
    },
    Paced {
        over_ms: u64,
    },
    /// The second stage follows only if the whole first one is delivered; otherwise the push is recalled.
    Staged,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum EdgeFault {
    /// Loses the link after so many more frames, counted across links. If `is_silent`, neither end notices.
    CutLink {
        after_frames: u32,
        is_silent: bool,
    },
    /// The edge reaches no control node, but keeps its terminals.
    Isolate {
        for_ms: u64,
    },
    Pause {
        for_ms: u64,
    },
    /// If `is_silent`, the whole machine fails, and its connections time out.
    Kill {
        for_ms: u64,
        is_silent: bool,
    },
    /// Shuts down in order.
    Stop {
        for_ms: u64,
    },
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum ControlFault {
    /// The leader fails after so many more entries, and another is elected.
    ChangeLeader {
        after_entries: u32,
        how: Failure,
        election_ms: u64,
    },
    /// No quorum responds for a while.
    LoseQuorum {
        for_ms: u64,
    },
    /// The next proposals do not enter the log.
    RefuseProposals {
        count: u32,
    },
    /// The next proposals are committed, but their outcome is reported as unknown.
    LoseResponses {
        count: u32,
    },
    LoseHints {
        for_ms: u64,
    },
    /// A follower saves a checkpoint, from which its next restart replays the log.
    Checkpoint,
    /// A follower restarts, and wins the next election.
    RestartFollower,
}

/// How a leader fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Failure {
    /// Its process ends, and its links are reset.
    Crash,
    /// Its machine fails, and its links time out.
    Vanish,
    /// It loses its quorum, but edges still reach it for a while.
    Partition { for_ms: u64 },
}
