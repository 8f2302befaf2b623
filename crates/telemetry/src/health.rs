//! Readiness: whether this node should be sent work.
//!
//! Each part of the node reports the [`Condition`] that it knows about. `/readyz` and `carillon doctor` show the unmet ones.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

/// Something that must hold for a node to be ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Condition {
    /// Start-up is over and no shutdown has begun.
    Serving,
    /// The control node is the leader and a quorum responds to it, or it hears from the leader.
    Leader,
    /// The edge is linked to the leader.
    Link,
    /// The control node's replica has not diverged.
    Tables,
    /// No refused certificate keeps the node from reaching a leader.
    Certificate,
    /// The edge checks client certificates as the cluster requires, and so serves its TLS listeners.
    Guard,
    /// No operator has drained the node.
    Drain,
    /// The control member's disk has room, or no other member can lead.
    Disk,
    /// The control node applies the entries that are committed.
    Apply,
}

/// The node's readiness. Clones share it. Every required condition starts as unmet.
#[derive(Clone, Debug)]
pub struct Health {
    unmet: Arc<watch::Sender<BTreeMap<Condition, String>>>,
    /// Warnings about conditions that are met.
    remarks: Arc<Mutex<BTreeMap<Condition, String>>>,
}

impl Health {
    /// Ready once all of `required` are met.
    pub fn new(required: &[Condition]) -> Self {
        let unmet = required.iter().map(|condition| (*condition, "starting".to_owned())).collect();
        Self { unmet: Arc::new(watch::Sender::new(unmet)), remarks: Arc::default() }
    }

    /// The condition holds.
    pub fn met(&self, condition: Condition) {
        self.remarks().remove(&condition);
        self.unmet.send_if_modified(|unmet| unmet.remove(&condition).is_some());
    }

    /// The condition holds well enough to serve, but an operator should read `remark`.
    pub fn met_but(&self, condition: Condition, remark: impl Into<String>) {
        self.met(condition);
        self.remarks().insert(condition, remark.into());
    }

    /// The condition does not hold, for the given reason.
    pub fn unmet(&self, condition: Condition, reason: impl Into<String>) {
        let reason = reason.into();
        self.unmet.send_if_modified(|unmet| {
            let before = unmet.insert(condition, reason.clone());
            before.as_ref() != Some(&reason)
        });
    }

    /// Why the node is not ready; empty when it is.
    pub fn reasons(&self) -> Vec<String> {
        lines(&self.unmet.borrow())
    }

    /// Returns the warnings that do not make the node unready.
    pub fn to_look_at(&self) -> Vec<String> {
        lines(&self.remarks())
    }

    /// Whether everything holds.
    pub fn is_ready(&self) -> bool {
        self.unmet.borrow().is_empty()
    }

    /// Subscribes to the unmet conditions and their reasons.
    pub fn watch(&self) -> watch::Receiver<BTreeMap<Condition, String>> {
        self.unmet.subscribe()
    }

    fn remarks(&self) -> MutexGuard<'_, BTreeMap<Condition, String>> {
        self.remarks.lock()
    }
}

fn lines(by_condition: &BTreeMap<Condition, String>) -> Vec<String> {
    let line = |(condition, text): (&Condition, &String)| {
        let condition = format!("{condition:?}").to_lowercase();
        format!("{condition}: {text}")
    };
    by_condition.iter().map(line).collect()
}
