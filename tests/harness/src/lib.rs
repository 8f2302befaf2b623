//! The test harness: it starts real `carillon` processes, and has an MQTT 3.1.1 and 5.0 client written from the
//! specification.
//!
//! - [`packet`]: decodes the server's packets strictly, so every test checks every packet that it receives.
//! - [`build`]: builds the packets that a test sends, which may be malformed in any way.
//! - [`field`], [`property`]: the data types and properties of packets.
//! - [`client`]: a TCP connection with deadlines, and a trace that is printed when a test fails.
//! - [`websocket`]: the same over WebSocket frames.
//! - [`site`]: the fixture of a test, with nodes, their command line and terminals. [`cluster`] runs its processes.
//! - [`http`], [`mock_server`]: an HTTP client and an HTTP server.
//! - [`process`]: helper processes; [`programs`]: third-party clients.
//! - [`answer`]: reads the command line's JSON output.
//!
//! `docs/reference/mqtt-conformance.md` says which test checks which statement.

pub mod answer;
pub mod back_end;
pub mod build;
pub mod client;
pub mod cluster;
pub mod field;
pub mod http;
pub mod machine;
pub mod mock_server;
pub mod mutual_tls;
pub mod network;
pub mod packet;
pub mod process;
pub mod programs;
pub mod property;
pub mod released;
pub mod site;
pub mod websocket;

use std::{
    sync::atomic::{AtomicU32, Ordering},
    thread,
    time::{Duration, Instant},
};

/// An MQTT version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// MQTT 3.1 (`MQIsdp`).
    V31,
    /// MQTT 3.1.1.
    V311,
    /// MQTT 5.0.
    V5,
}

/// MQTT 3.1.1.
pub const V311: Version = Version::V311;
/// MQTT 5.0.
pub const V5: Version = Version::V5;
/// The versions for testing a normative statement that MQTT 3.1.1 and 5.0 share.
pub const BOTH: [Version; 2] = [V311, V5];

impl Version {
    /// Returns the Protocol Level of CONNECT.
    pub fn level(self) -> u8 {
        match self {
            Self::V31 => 3,
            Self::V311 => 4,
            Self::V5 => 5,
        }
    }
}

/// Returns a unique client id or topic name. It includes the process id, because nodes outlive test binaries.
pub fn unique(stem: &str) -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{stem}-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Returns the seed of a random test: `SEED`, which `make ci-full` draws afresh, or else a fixed one.
pub fn seed() -> u64 {
    std::env::var("SEED").map_or(1, |seed| seed.parse().expect("SEED is a number"))
}

/// Polls until `is_so` returns true. See [`wait_for`].
pub fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    wait_for(what, || is_so().then_some(()));
}

/// Polls until `look` returns something. Panics after a timeout that is long enough for a busy machine.
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    const LIMIT: Duration = Duration::from_secs(60);
    let deadline = Instant::now() + LIMIT;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out after {LIMIT:?} waiting for: {what}");
        thread::sleep(Duration::from_millis(50));
    }
}
