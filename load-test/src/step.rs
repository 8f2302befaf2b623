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

/// The longest line in a file of credentials, which holds three MQTT strings.
pub(crate) const CREDENTIAL_LEN_MAX: usize = 3 * 64 * 1024;

/// The first message to a worker: its broker and its clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) target: Target,
    pub(crate) groups: Vec<Group>,
    /// The number of publishers in all workers. Streams are numbered `0..publishers`.
    pub(crate) publishers: u32,
    /// At least [`crate::payload::HEADER_LEN`].
    pub(crate) payload_len: usize,
    /// A delay before each poll of the sockets, so that each read returns more data.
    pub(crate) read_delay_us: u64,
}

/// The broker, and how clients connect to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    /// Client `n` first uses address `n % len`, and the next address for each further connection.
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) transport: Transport,
    pub(crate) version: Version,
    pub(crate) keep_alive_s: u16,
    /// The source address of all connections. One address has about 28,000 ports.
    pub(crate) source: Option<std::net::IpAddr>,
    /// A file of `client id,user name,password` lines. Without it, clients are anonymous.
    pub(crate) credentials: Option<PathBuf>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Transport {
    Tcp,
    Tls(Tls),
    WebSocket,
    WebSocketTls(Tls),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Tls {
    /// The PEM file of the trusted CAs.
    pub(crate) ca: PathBuf,
    /// The server name that the broker's certificate must have.
    pub(crate) name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Version {
    V3,
    V5,
}

/// Clients that behave alike. They are numbered across all workers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) name: GroupName,
    /// The numbers of this worker's clients.
    pub(crate) numbers: Range<u32>,
    /// The client id, in which `{n}` stands for the client's number, as it does in topics and filters. With
    /// credentials, the id comes from line `first_credential + n` instead.
    pub(crate) id: String,
    /// The zero-based line of client 0 in the file of credentials. Each group has its own lines.
    pub(crate) first_credential: u32,
    pub(crate) filter: Option<Filter>,
    pub(crate) hears: Hears,
    /// The topic that each client publishes to. Client `n` sends stream `n`.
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
    /// The number of this worker's clients that receive each message. A closed loop waits for all of them.
    pub(crate) copies: u32,
}

/// The streams that a client must receive. Each is checked for loss, duplicates and reordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Hears {
    Nothing,
    /// The stream with the client's own number.
    Own,
    /// The stream of its user, as a device of the standard push; none if it has opted out.
    User,
    /// Every message of every stream.
    All,
    /// A shared subscription: each message must reach exactly one of the group's clients in this worker. Order is not
    /// checked, because there is none between clients.
    Shared,
}

/// An action that all workers perform together. Each step ends by itself, or earlier with `Order::Stop`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Connects and subscribes the group's clients that are not connected. Ends when each has succeeded, or has failed
    /// [`CONNECT_TRIES`] times.
    Connect(Connect),
    /// Publishes messages. Those still in transit at the end are received in the next step.
    Publish(Publish),
    /// Receives until all sent messages have arrived, or nothing has arrived for `patience_s`.
    Drain {
        /// The number of messages in each stream since the start of the run.
        sent: Vec<u64>,
        patience_s: f64,
    },
    /// Keeps connections alive and receives messages. With `reconnect`, a client that loses its connection reconnects
    /// at once, with a back-off after failures, and also does so in a `Drain` that follows.
    Hold { seconds: f64, reconnect: bool },
    /// Replaces [`Target::addresses`] for later connections. The list must not be empty.
    Aim(Vec<SocketAddr>),
    /// Ends the connections of a group.
    Disconnect { group: GroupName, how: Farewell },
    /// Connects and disconnects the group's clients repeatedly.
    Churn {
        group: GroupName,
        seconds: f64,
        /// The number of clients that connect or disconnect concurrently.
        at_once: u32,
        /// This worker's new connections per second, or `None` for no limit.
        per_second: Option<f64>,
    },
}

/// The most connection attempts of a client in one `Connect` step.
pub(crate) const CONNECT_TRIES: u32 = 5;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Connect {
    pub(crate) group: GroupName,
    /// This worker's new connections per second. With `None`, only `at_once` limits them.
    pub(crate) per_second: Option<f64>,
    pub(crate) at_once: u32,
    /// Whether to use Clean Start and keep no session. Otherwise the session persists, with MQTT 5 for an hour.
    pub(crate) clean: bool,
    /// Whether clients subscribe, unless they resume a session.
    pub(crate) subscribe: bool,
    /// Sends the CONNECT of the device library, which needs MQTT 5.
    pub(crate) as_library: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Publish {
    pub(crate) seconds: f64,
    /// Ends the step early once each publisher has sent this many messages in it.
    pub(crate) messages_each: Option<u64>,
    pub(crate) pace: Pace,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Pace {
    /// A closed loop: each publisher has at most this many messages that have not reached all `copies` receivers, not
    /// counting disconnected ones. If this worker has no receivers, the limit applies to unacknowledged messages.
    Outstanding(u32),
    /// This worker's messages per second, spread evenly over its publishers. Latency counts from when each was due.
    PerSecond(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Farewell {
    /// Sends DISCONNECT, and waits for the broker to close the connection.
    Disconnect,
    /// Resets the connection without DISCONNECT.
    Drop,
}

/// A message from the coordinator, after the assignment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    Step(Step),
    /// Ends the current step, as if its time were over.
    Stop,
}

/// A message from a worker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// Sent every second during a step.
    Progress(Progress),
    Done(Box<Tally>),
    /// The worker has failed for this reason, and exits.
    Failed(String),
}

/// `published` and `received` are totals since the worker started; `connected` is the current number.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) connected: u64,
    pub(crate) published: u64,
    pub(crate) received: u64,
}

/// The counts and times of one step.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// When the step began and ended. A `Publish` ends with the last message sent, a `Drain` with the last received.
    pub(crate) began_ns: u64,
    pub(crate) ended_ns: u64,
    /// The number of accepted connections, and their times from `connect()` to CONNACK.
    pub(crate) connected: u64,
    pub(crate) connecting: Latencies,
    /// The time of the last accepting CONNACK, or 0 if there was none.
    pub(crate) last_connected_ns: u64,
    /// The times from losing a connection until the client was ready again.
    pub(crate) away: Latencies,
    /// The number of accepted connections that resumed a session.
    pub(crate) resumed: u64,
    /// Failed attempts and refused messages, and lost connections, each counted by reason.
    pub(crate) failed: BTreeMap<String, u64>,
    pub(crate) lost: BTreeMap<String, u64>,
    pub(crate) subscribed: u64,
    pub(crate) published: u64,
    /// The number of messages confirmed by PUBACK or PUBCOMP.
    pub(crate) acknowledged: u64,
    /// The number of PUBLISH packets, including duplicates.
    pub(crate) received: u64,
    pub(crate) bytes_received: u64,
    /// The times from when each message was due until it was read.
    pub(crate) latency: Latencies,
    /// Excludes QoS 2 messages that the broker repeats before releasing them, which a client discards.
    pub(crate) duplicates: u64,
    /// First deliveries that arrived after a newer message of their stream.
    pub(crate) out_of_order: u64,
    /// The messages that never arrived. Only a `Drain` sets this.
    pub(crate) missing: u64,
    /// The number of messages in each stream since the worker started; 0 for the streams of other workers.
    pub(crate) sent: Vec<u64>,
    /// The worker's CPU time, and the share of the step in which it was not waiting.
    pub(crate) cpu_s: f64,
    pub(crate) busy: f64,
    pub(crate) resident_kib: u64,
}
