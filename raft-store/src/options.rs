//! The configuration of a member of the control group.

use std::{fs::File, path::PathBuf, sync::Arc, time::Duration};

use cluster_proto::{NodeId, Partition, link::NodeAddresses};
use parking_lot::Mutex;
use tables::TablesOptions;
use tokio::runtime::Handle;

use crate::{ClusterSettings, MachineClock, SystemClock};

/// The configuration of a member. [`Options::new`] provides the defaults.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's id. It must never be reused for another machine.
    pub node: NodeId,
    /// The control group that the node belongs to.
    pub partition: Partition,
    /// The addresses that the node advertises.
    pub addresses: NodeAddresses,
    /// The directory that holds all of the node's data.
    pub data_dir: PathBuf,
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The minimum and maximum election timeout. Failover takes about the maximum plus a random time between the two,
    /// so the range is narrow.
    pub election_timeout: (Duration, Duration),
    /// The number of entries kept in the log, so that a follower that was down needs no snapshot. At least 100,000
    /// outside tests. Fewer are kept if they exceed a limit in bytes.
    pub log_keep: u64,
    /// Whether this node, as the leader, compresses the pushes of a batch call.
    pub compress_batches: bool,
    /// The number of entries between snapshots.
    pub snapshot_every: u64,
    /// The cluster settings until the cluster stores its own, which it takes from the leader. Must be equal on every
    /// member.
    pub settings: ClusterSettings,
    /// The memory for caching the sets of broad pushes.
    pub cache_bytes: usize,
    /// With less free disk space than this, new pushes are refused. Other commands continue.
    pub disk_reserve_bytes: u64,
    /// The program version that this node reports to the other members.
    pub version: String,
    /// How long to wait for a node to respond when it is added, or when the group is bootstrapped with it.
    pub answer_within: Duration,
    /// Whether the node is configured for a group of several. Data in which it is the only voter may then predate the
    /// group's growth.
    pub has_peers: bool,
    /// Whether others may have joined without a change to the configuration. An only voter then listens for a leader at
    /// its start, as with `has_peers`.
    pub accepts_joins: bool,
    /// All members must have supported a level for this long before it is raised. A raise cannot be undone, and a node that
    /// crashes right after its upgrade must still be able to return to the old version.
    pub level_delay: Duration,
    /// Whether this member keeps the level from being raised, so that all nodes can return to the old version.
    pub holds_level: bool,
    /// The clocks of this machine.
    pub clock: Arc<dyn MachineClock>,
    /// The runtime for Raft, which it shares with its transport. It must be multi-threaded, and should have one worker. With
    /// `None`, the member starts its own.
    pub runtime: Option<SharedRuntime>,
}

/// A runtime that outlives its member. A compaction or another blocking task may still write there after the member has
/// stopped, so the data directory stays locked until the last clone of this is dropped.
#[derive(Clone, Debug)]
pub struct SharedRuntime {
    /// Spawns tasks on the runtime.
    pub handle: Handle,
    locks: Arc<Mutex<Vec<File>>>,
}

impl SharedRuntime {
    /// The owner of the runtime must keep a clone until the runtime has shut down.
    pub fn new(handle: Handle) -> Self {
        Self { handle, locks: Arc::default() }
    }

    pub(crate) fn hold(&self, lock: File) {
        self.locks.lock().push(lock);
    }
}

impl Options {
    /// The default of [`Options::level_delay`].
    pub const LEVEL_DELAY: Duration = Duration::from_secs(10);

    pub(crate) fn of_tables(&self) -> TablesOptions {
        let Self { settings, cache_bytes, partition, .. } = *self;
        TablesOptions { settings, cache_bytes, partition, ..TablesOptions::default() }
    }

    /// Returns the default options for a node.
    pub fn new(node: NodeId, addresses: NodeAddresses, data_dir: PathBuf) -> Self {
        let tables = TablesOptions::default();
        Self {
            node,
            partition: tables.partition,
            addresses,
            data_dir,
            heartbeat: Duration::from_millis(50),
            election_timeout: (Duration::from_millis(300), Duration::from_millis(400)),
            log_keep: 100_000,
            compress_batches: true,
            snapshot_every: 200_000,
            settings: tables.settings,
            cache_bytes: tables.cache_bytes,
            disk_reserve_bytes: 1024 * 1024 * 1024,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            answer_within: Duration::from_secs(10),
            has_peers: false,
            accepts_joins: false,
            level_delay: Self::LEVEL_DELAY,
            holds_level: false,
            clock: Arc::new(SystemClock),
            runtime: None,
        }
    }
}
