//! Holds the cluster's level on an edge, which has no tables to read it from and learns it from the leader.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use cluster_proto::Level;

/// The level that the leader last reported to an edge. Control nodes read the level from their tables instead.
#[derive(Clone, Debug, Default)]
pub struct ReportedLevel(Arc<AtomicU32>);

impl ReportedLevel {
    /// Stores the level that the leader has reported, or that its link's protocol implies.
    pub fn set(&self, level: Level) {
        self.0.store(level.number(), Ordering::Relaxed);
    }

    /// Returns the level, or `None` if none has been set yet.
    pub fn get(&self) -> Option<Level> {
        Level::known(self.0.load(Ordering::Relaxed))
    }
}
