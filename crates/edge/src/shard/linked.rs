//! The part of a shard's state that depends on the cluster to which the edge is linked.

use std::{collections::HashMap, sync::Arc};

use cluster_proto::{EdgeMs, PushId, TerminalNo, TerminalSet};

use crate::{
    messages::{ConnId, LinkNo},
    shared_link::SharedLink,
};

/// The state that is keyed by terminal numbers or push ids. Those are meaningful only in the cluster that the
/// link leads to.
#[derive(Debug)]
pub(super) struct Linked {
    /// The link whose deliveries the shard accepts, or the default value while there is none.
    pub(super) no: LinkNo,
    pub(super) shared: Arc<SharedLink>,
    by_no: foldhash::HashMap<TerminalNo, u32>,
    waiting: HashMap<PushId, Waiting>,
    pub(super) awaiting_metadata: HashMap<PushId, Vec<ConnId>>,
}

/// The deliveries that wait for a payload.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    pub(super) connections: Vec<(u32, u64)>,
    /// The push's expiry, if best-effort subscribers get it too.
    pub(super) best_effort: Option<EdgeMs>,
    /// The terminals that get no best-effort copy, because they are in the push's audience and get it with status.
    pub(super) targets: TerminalSet,
    /// The terminals that get no best-effort copy, because they are in their quiet hours.
    pub(super) muted: Option<Arc<TerminalSet>>,
}

impl Linked {
    pub(super) fn new(shared: Arc<SharedLink>) -> Self {
        Self {
            no: LinkNo::default(),
            shared,
            by_no: HashMap::default(),
            waiting: HashMap::new(),
            awaiting_metadata: HashMap::new(),
        }
    }

    #[inline]
    pub(super) fn slot_of(&self, no: TerminalNo) -> Option<u32> {
        self.by_no.get(&no).copied()
    }

    pub(super) fn bind(&mut self, no: TerminalNo, slot: u32) {
        self.by_no.insert(no, slot);
    }

    /// Forgets the terminal's slot, unless a newer connection of the terminal has replaced it.
    pub(super) fn unbind(&mut self, no: TerminalNo, slot: u32) {
        if self.slot_of(no) == Some(slot) {
            self.by_no.remove(&no);
        }
    }

    pub(super) fn await_payload(&mut self, push: PushId, slot: u32, serial: u64) {
        self.waiting.entry(push).or_default().connections.push((slot, serial));
    }

    pub(super) fn await_payload_for_best_effort(
        &mut self,
        push: PushId,
        expires_at_ms: EdgeMs,
        targets: TerminalSet,
        muted: Option<Arc<TerminalSet>>,
    ) {
        let waiting = self.waiting.entry(push).or_default();
        waiting.best_effort = Some(expires_at_ms);
        waiting.targets = targets;
        waiting.muted = muted;
    }

    pub(super) fn take_waiting(&mut self, push: PushId) -> Option<Waiting> {
        self.waiting.remove(&push)
    }

    /// Forgets who waits for payloads and metadata. Called when the edge's incarnation ends, because the same
    /// ids may belong to other pushes in the next one.
    pub(super) fn forget_waiting(&mut self) {
        self.waiting.clear();
        self.awaiting_metadata.clear();
    }
}
