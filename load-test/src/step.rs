//! The protocol between the coordinator and its workers: JSON, one message per line, over a worker's standard input and
//! output.
//!
//! A worker is a process with one thread and one `epoll`, which runs some of the clients. A scenario is a list of steps
//! that all workers take together; the coordinator measures each step and adds up the workers' reports. A scenario thus
//! says what happens, and only the worker knows how.
//!
//! ```text
//! coordinator                                   worker
//!     │── Assignment ─────────────────────────────►│   once
//!     │── Step ───────────────────────────────────►│
//!     │◄─ Progress, each second ───────────────────│
//!     │── Stop ───────────────────────────────────►│   only where a step says so
//!     │◄─ Done { tally } ──────────────────────────│   and so on; the end of the input ends the worker
//! ```
//!
//! Times are nanoseconds of `CLOCK_MONOTONIC`, which all processes of a machine share.

use std::{collections::BTreeMap, net::SocketAddr, ops::Range, path::PathBuf};

use serde::{Deserialize, Serialize};

use crate::latency::Latencies;

/// Of a line in a file of credentials: three strings of MQTT.
pub(crate) const CREDENTIAL_LEN_MAX: usize = 3 * 64 * 1024;

/// What a worker is, told first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) target: Target,
    pub(crate) groups: Vec<Group>,
    /// Publishers of all workers: streams are numbered `0..publishers`.
    pub(crate) publishers: u32,
    /// Bytes of a PUBLISH payload; at least [`crate::payload::HEADER_LEN`].
    pub(crate) payload_len: usize,
    /// Waits so long before each look at the sockets, so that more arrives per read. Zero: looks at once.
    pub(crate) read_delay_us: u64,
}

/// The broker, and how it is spoken to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    /// Client `n` uses address `n % len`, and the next one when it connects again.
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) transport: Transport,
    pub(crate) version: Version,
    pub(crate) keep_alive_s: u16,
    /// The address that connections come from. One has about 28,000 ports.
    pub(crate) source: Option<std::net::IpAddr>,
    /// Lines of `client id,user name,password`; absent: no credentials.
    pub(crate) credentials: Option<PathBuf>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Transport {
    Tcp,
    Tls(Tls),
    WebSocket,
    WebSocketTls(Tls),
}

/// Whom to trust.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Tls {
    /// PEM of the authorities.
    pub(crate) ca: PathBuf,
    /// The name the certificate must have.
    pub(crate) name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Version {
    V3,
    V5,
}

/// Clients that are alike. They are numbered over all workers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Group {
    /// What steps call it.
    pub(crate) name: GroupName,
    /// The ones this worker has.
    pub(crate) numbers: Range<u32>,
    /// The client id, in which `{n}` stands for the number. The same in topics and filters.
    /// With credentials it is that of line `first_credential + n` instead.
    pub(crate) id: String,
    /// The line of client 0 in the file of credentials, counted from 0: groups do not share clients.
    pub(crate) first_credential: u32,
    /// What each subscribes to.
    pub(crate) filter: Option<Filter>,
    /// Whose messages each must get.
    pub(crate) hears: Hears,
    /// Where each publishes to; it publishes as stream `n`.
    pub(crate) topic: Option<Topic>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum GroupName {
    Publishers,
    Subscribers,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Filter {
    pub(crate) filter: String,
    pub(crate) qos: u8,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) topic: String,
    pub(crate) qos: u8,
    /// To how many clients of this worker a message goes. Closed loops count by it.
    pub(crate) copies: u32,
}

/// Which streams a client is sent. Each is followed for loss, duplicates and order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Hears {
    /// None.
    Nothing,
    /// The stream of its own number.
    Own,
    /// The stream of its user, as a device of the standard push; none if it has opted out.
    User,
    /// All streams, every message.
    All,
    /// All streams, but of each message only one of the group's clients in this worker: a shared subscription.
    /// Order is not followed, for there is none between clients.
    Shared,
}

/// What all workers do next. Each ends by itself unless it says otherwise.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Connects those of the group that are not connected, and then subscribes.
    /// Ends when all are, or have failed [`CONNECT_TRIES`] times.
    Connect(Connect),
    /// Publishers publish; then nothing more is sent, and what is on its way is still received in the next step.
    Publish(Publish),
    /// Receives until every stream has what was sent, or nothing has come for `patience_s`.
    Drain {
        /// Messages of each stream, from its first one on.
        sent: Vec<u64>,
        patience_s: f64,
    },
    /// Keeps connections alive and takes what comes, until the time is over or Stop. With `reconnect` a client whose
    /// connection ends connects again at once (after a back-off when that fails), and in a Drain that follows, too.
    Hold { seconds: f64, reconnect: bool },
    /// Connections that begin from now on go to these addresses, in place of [`Target::addresses`]. Not empty.
    Aim(Vec<SocketAddr>),
    /// Ends connections.
    Disconnect { group: GroupName, how: Farewell },
    /// Clients of the group connect and disconnect again, over and over.
    Churn {
        group: GroupName,
        seconds: f64,
        /// How many are at it at a time.
        at_once: u32,
        /// Connections begun a second, by this worker. Absent: as fast as it goes.
        per_second: Option<f64>,
    },
}

/// How often a client tries to connect in one step.
pub(crate) const CONNECT_TRIES: u32 = 5;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Connect {
    pub(crate) group: GroupName,
    /// Connections begun a second, by this worker. Absent: as fast as it goes, with `at_once` on their way.
    pub(crate) per_second: Option<f64>,
    pub(crate) at_once: u32,
    /// Clean start, and no session kept; else a session that lasts for an hour after the connection.
    pub(crate) clean: bool,
    /// Subscribes those that did not resume a session.
    pub(crate) subscribe: bool,
    /// Sends the CONNECT of the device library, which needs MQTT 5.
    pub(crate) as_library: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Publish {
    pub(crate) seconds: f64,
    /// Ends earlier when each publisher has sent so many in this step.
    pub(crate) messages_each: Option<u64>,
    pub(crate) pace: Pace,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Pace {
    /// A closed loop: each publisher has at most so many messages outstanding, which not all of `copies` have got.
    /// Who is not connected is not waited for. Where nobody of this worker hears them, those that are not acknowledged.
    Outstanding(u32),
    /// So many messages a second by this worker, evenly over its publishers. Latency counts from when each was due.
    PerSecond(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Farewell {
    /// DISCONNECT, then waits for the broker to close.
    Disconnect,
    /// Closes the socket without a word.
    Drop,
}

/// What the coordinator writes after the assignment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    Step(Step),
    /// Ends the step that is under way, as if its time were over.
    Stop,
}

/// What a worker writes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// Each second during a step.
    Progress(Progress),
    /// The step is over.
    Done(Box<Tally>),
    /// The worker cannot go on; it ends.
    Failed(String),
}

/// Counts since the worker began, but for `connected`, which is how many are now.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) connected: u64,
    pub(crate) published: u64,
    pub(crate) received: u64,
}

/// What happened in one step.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// When the step began and ended: of a Publish with the last message sent, of a Drain with the last received.
    pub(crate) began_ns: u64,
    pub(crate) ended_ns: u64,
    /// Connections that got their CONNACK, and from `connect()` to there.
    pub(crate) connected: u64,
    pub(crate) connecting: Latencies,
    /// When the last of these got it; none did: zero.
    pub(crate) last_connected_ns: u64,
    /// From the end of a connection that nobody asked for until the client was ready again.
    pub(crate) away: Latencies,
    /// Of these, those that resumed a session.
    pub(crate) resumed: u64,
    /// Tries that failed, and connections that ended without being asked to, by reason.
    pub(crate) failed: BTreeMap<String, u64>,
    pub(crate) lost: BTreeMap<String, u64>,
    pub(crate) subscribed: u64,
    pub(crate) published: u64,
    /// PUBACK or PUBCOMP.
    pub(crate) acknowledged: u64,
    /// PUBLISH packets, however often a message came.
    pub(crate) received: u64,
    pub(crate) bytes_received: u64,
    /// From when a message was due to when it was read.
    pub(crate) latency: Latencies,
    /// But for what a broker repeats with QoS 2 before it releases a message: a client takes that for the same.
    pub(crate) duplicates: u64,
    /// First deliveries that came after a newer message of their stream.
    pub(crate) out_of_order: u64,
    /// After a Drain: what never came.
    pub(crate) missing: u64,
    /// Messages of each stream since the worker began, of its own publishers: zero for others.
    pub(crate) sent: Vec<u64>,
    /// CPU time of the worker, and what share of the step it did not wait.
    pub(crate) cpu_s: f64,
    pub(crate) busy: f64,
    /// Resident memory of the worker at the end.
    pub(crate) resident_kib: u64,
}
