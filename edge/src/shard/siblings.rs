//! Collects the QoS 0 messages of a batch for the other shards of this edge that may have subscribers.

use std::sync::Arc;

use fabric_core::mqtt::MessageHandle as _;

use crate::{
    interest::{Interest, Places},
    messages::{ToShard, Untracked},
    shared::EdgeShared,
};

pub(super) struct Siblings(Vec<Sibling>);

struct Sibling {
    index: u16,
    interest: Arc<Interest>,
    messages: Vec<ToShard>,
}

impl Siblings {
    pub(super) fn of(own: u16, shared: &EdgeShared) -> Self {
        let sibling =
            |index| Sibling { index, interest: Arc::clone(shared.interest(index)), messages: Vec::new() };
        Self((0u16..).take(shared.shards()).filter(|index| *index != own).map(sibling).collect())
    }

    #[inline]
    pub(super) fn add(&mut self, untracked: &Untracked) {
        let places = Places::of(untracked.message.message());
        for sibling in self.0.iter_mut().filter(|sibling| sibling.interest.may_match(places.as_ref())) {
            sibling.messages.push(ToShard::Transient(untracked.clone()));
        }
    }

    /// Returns the collected messages, by the index of their shard.
    pub(super) fn take(&mut self) -> impl Iterator<Item = (u16, Vec<ToShard>)> + '_ {
        let waiting = self.0.iter_mut().filter(|sibling| !sibling.messages.is_empty());
        waiting.map(|sibling| (sibling.index, std::mem::take(&mut sibling.messages)))
    }
}
