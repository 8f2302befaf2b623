//! Remembers which nodes have failed to reach a destination, or to open its account.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::NodeId;

/// Such a node tries again with one wake after this long.
const TRY_AFTER_MS: u64 = 30_000;
/// A failure that no attempt has followed for this long is forgotten.
const KEPT_MS: u64 = 600_000;
/// The failures at further Web Push hosts are not remembered.
const DESTINATIONS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// When each node may try again.
    destinations: BTreeMap<Arc<str>, BTreeMap<NodeId, u64>>,
    forget_at_ms: u64,
}

impl Obstacles {
    pub(super) fn may_try(&self, destination: &str, node: NodeId, now_ms: u64) -> bool {
        self.destinations
            .get(destination)
            .and_then(|nodes| nodes.get(&node))
            .is_none_or(|at_ms| *at_ms <= now_ms)
    }

    /// A node that has failed gets no second wake before this one has succeeded.
    pub(super) fn note_attempt(&mut self, destination: &str, node: NodeId, now_ms: u64) {
        if let Some(at_ms) = self.destinations.get_mut(destination).and_then(|nodes| nodes.get_mut(&node)) {
            *at_ms = now_ms + TRY_AFTER_MS;
        }
    }

    /// Returns whether there was room.
    pub(super) fn add(&mut self, destination: &Arc<str>, node: NodeId, now_ms: u64) -> bool {
        let has_room =
            self.destinations.len() < DESTINATIONS_MAX || self.destinations.contains_key(destination);
        if has_room {
            self.destinations.entry(Arc::clone(destination)).or_default().insert(node, now_ms + TRY_AFTER_MS);
        }
        has_room
    }

    pub(super) fn remove(&mut self, destination: &str, node: NodeId) {
        if let Some(nodes) = self.destinations.get_mut(destination) {
            nodes.remove(&node);
        }
    }

    pub(super) fn forget_old(&mut self, now_ms: u64) {
        if now_ms >= self.forget_at_ms {
            self.forget_at_ms = now_ms + TRY_AFTER_MS;
            self.destinations.retain(|_, nodes| nodes.values().any(|at_ms| now_ms < at_ms + KEPT_MS));
        }
    }
}
