//! Decides which connections of a shard get a message without status: a QoS 0 message, or the best-effort copy
//! of a push.

use std::sync::Arc;

use cluster_proto::AppId;
use fabric_core::mqtt::Matching;

use super::index::Index;
use crate::{interest::Interest, messages::ToHub};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The subscription is being committed.
    Pending,
    Replicated,
    /// Only this edge keeps the subscription.
    BestEffort,
}

impl Stage {
    pub(super) fn granted(is_best_effort: bool) -> Self {
        if is_best_effort { Self::BestEffort } else { Self::Replicated }
    }
}

#[derive(Debug)]
pub(super) struct Subscriptions {
    granted: Index,
    pending: Index,
    /// An emptied result of [`Self::matching`], kept for reuse.
    spare: Vec<u32>,
}

impl Subscriptions {
    pub(super) fn new(interest: &Arc<Interest>) -> Self {
        let index = || Index::new(Arc::clone(interest));
        Self { granted: index(), pending: index(), spare: Vec::new() }
    }

    pub(super) fn add(&mut self, app: AppId, filter: &str, slot: u32, stage: Stage, news: &mut Vec<ToHub>) {
        self.index(stage).add(app, filter, slot, stage == Stage::BestEffort, news);
    }

    pub(super) fn remove(
        &mut self,
        app: AppId,
        filter: &str,
        slot: u32,
        stage: Stage,
        news: &mut Vec<ToHub>,
    ) {
        self.index(stage).remove(app, filter, slot, stage == Stage::BestEffort, news);
    }

    fn index(&mut self, stage: Stage) -> &mut Index {
        if stage == Stage::Pending { &mut self.pending } else { &mut self.granted }
    }

    pub(super) fn count(&self) -> u64 {
        self.granted.subscriptions()
    }

    pub(super) fn has_pending(&self) -> bool {
        self.pending.subscriptions() > 0
    }

    pub(super) fn has_best_effort(&self) -> bool {
        self.granted.has_best_effort()
    }

    /// Returns the slots of the connections with a matching subscription, each once.
    pub(super) fn matching(&mut self, (app, topic): (AppId, &str), matching: Matching) -> Vec<u32> {
        let mut slots = std::mem::take(&mut self.spare);
        let index = if matching == Matching::Pending { &self.pending } else { &self.granted };
        index.matching(app, topic, matching, &mut slots);
        slots
    }

    /// Keeps the allocation of a result of [`Self::matching`] for the next.
    pub(super) fn reuse(&mut self, slots: Vec<u32>) {
        self.spare = slots;
    }
}
