//! Counts how many of the terminals that left a draining edge have connected to another.
//!
//! Terminals are matched by id, because the other edges' connection counts also grow with unrelated connects.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use cluster_proto::{AppId, NodeId, TerminalId};

/// The most departed terminals that are tracked per edge. Further ones are not counted.
const AWAITED_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Reconnects(BTreeMap<NodeId, Departures>);

#[derive(Debug, Default)]
struct Departures {
    /// Hashes of the terminals that have not connected again.
    awaited: BTreeSet<u64>,
    reconnected: u64,
}

impl Reconnects {
    /// Records that a terminal has left an edge that refuses CONNECT.
    pub(super) fn left(&mut self, edge: NodeId, app: AppId, terminal: &TerminalId) {
        let awaited = &mut self.0.entry(edge).or_default().awaited;
        if awaited.len() < AWAITED_MAX {
            awaited.insert(hash(app, terminal));
        }
    }

    pub(super) fn connected(&mut self, edge: NodeId, app: AppId, terminal: &TerminalId) {
        for (from, departures) in &mut self.0 {
            if departures.awaited.remove(&hash(app, terminal)) && *from != edge {
                departures.reconnected += 1;
            }
        }
    }

    /// Returns how many terminals of an edge have reconnected elsewhere, and how many have not reconnected.
    pub(super) fn of(&self, edge: NodeId) -> (u64, u64) {
        self.0
            .get(&edge)
            .map_or((0, 0), |departures| (departures.reconnected, departures.awaited.len() as u64))
    }

    pub(super) fn retain(&mut self, is_draining: impl Fn(NodeId) -> bool) {
        self.0.retain(|edge, _| is_draining(*edge));
    }
}

fn hash(app: AppId, terminal: &TerminalId) -> u64 {
    let mut hasher = DefaultHasher::new();
    (app.0, terminal).hash(&mut hasher);
    hasher.finish()
}
