//! Checks that each machine has one node id of its own, that no token is overused, and that removed nodes stay out.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    NodeId,
    join::{Digest, JoinChange},
};
use tables::Applied;

use super::violation::{Checked, ensure};
use crate::joins::USES;

#[derive(Debug, Default)]
pub(super) struct Joins {
    /// The id and the first token of each key.
    machines: BTreeMap<Digest, (NodeId, Digest)>,
    removed: BTreeSet<NodeId>,
}

impl Joins {
    pub(super) fn follow(&mut self, change: &JoinChange, result: &Applied) -> Checked {
        if let JoinChange::Removed(node) = change {
            self.removed.insert(*node);
        }
        let (JoinChange::Redeem(asked), Applied::Joined(node)) = (change, result) else { return Ok(()) };
        let (first, _) = *self.machines.entry(asked.key).or_insert((*node, asked.token));
        let owners = self.machines.values().filter(|(id, _)| id == node).count();
        let uses = self.machines.values().filter(|(_, token)| *token == asked.token).count();
        ensure(first == *node, "join", || format!("node {first} joined again as node {node}"))?;
        ensure(owners == 1, "join", || format!("two machines joined as node {node}"))?;
        ensure(uses <= USES as usize, "join", || format!("node {node} joined with a used-up token"))?;
        ensure(!self.removed.contains(node), "join", || format!("node {node} joined after its removal"))
    }
}
