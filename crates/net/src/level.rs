//! Holds the cluster's level on an edge, which has no tables to read it from and learns it from the leader.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use cluster_proto::Level;

/// The level that the leader told an edge; nodes with the control role ask their tables.
#[derive(Clone, Debug, Default)]
pub struct ToldLevel(Arc<AtomicU32>);

impl ToldLevel {
    /// As the leader said, or as it speaks.
    pub fn set(&self, level: Level) {
        self.0.store(level.number(), Ordering::Relaxed);
    }

    /// `None`: nobody has told yet.
    pub fn get(&self) -> Option<Level> {
        Level::known(self.0.load(Ordering::Relaxed))
    }
}
