//! How a member of the control group runs.

use std::{path::PathBuf, sync::Arc, time::Duration};

use cluster_proto::{NodeId, Partition, link::NodeAddresses};

use crate::{ClusterSettings, MachineClock, SystemClock, tables::TablesOptions};

/// How to run a member of the control group. [`Options::new`] gives the defaults.
#[derive(Clone, Debug)]
pub struct Options {
    /// Its id; never reused for another machine.
    pub node: NodeId,
    /// Which control group it belongs to.
    pub partition: Partition,
    /// Where it listens.
    pub addresses: NodeAddresses,
    /// Everything it stores.
    pub data_dir: PathBuf,
    /// Leader to followers.
    pub heartbeat: Duration,
    /// Without a heartbeat for so long, a follower asks to be elected. Failover takes about the larger plus a random
    /// time between both, so the interval is narrow.
    pub election_timeout: (Duration, Duration),
    /// Entries kept behind a snapshot, so that a follower that was away needs no snapshot. At least 100,000 outside
    /// tests; less if they exceed a bound in bytes.
    pub log_keep: u64,
    /// Entries between snapshots.
    pub snapshot_every: u64,
    /// The cluster's, until it has its own: the same on every member. Those of the leader are taken over then.
    pub settings: ClusterSettings,
    /// Memory for the sets of broad pushes.
    pub cache_bytes: usize,
    /// With less free than this, new pushes are refused; everything else goes on.
    pub disk_reserve_bytes: u64,
    /// What the others are told that runs here.
    pub version: String,
    /// A node that is added, or founds the group with this one, may be so long in starting.
    pub answer_within: Duration,
    /// It is configured for a group of several: data in which it is the only voter may be from before the group grew.
    pub has_peers: bool,
    /// The clocks of this machine.
    pub clock: Arc<dyn MachineClock>,
}

impl Options {
    pub(crate) fn of_tables(&self) -> TablesOptions {
        TablesOptions { settings: self.settings, cache_bytes: self.cache_bytes, partition: self.partition }
    }

    /// The defaults.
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
            snapshot_every: 200_000,
            settings: tables.settings,
            cache_bytes: tables.cache_bytes,
            disk_reserve_bytes: 1024 * 1024 * 1024,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            answer_within: Duration::from_secs(10),
            has_peers: false,
            clock: Arc::new(SystemClock),
        }
    }
}
