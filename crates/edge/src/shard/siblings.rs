//! Collects the QoS 0 messages of a batch for the other shards of this edge that may have subscribers.

use std::sync::Arc;

use cluster_proto::{AppId, Message};
use fabric_core::mqtt::MessageHandle as _;

use crate::{
    interest::{Interest, TopicHashes},
    messages::{ToShard, Untracked},
    shared::EdgeShared,
};

pub(super) struct Siblings {
    all: Vec<Sibling>,
    own: Arc<Interest>,
    /// The app and topic of the last message, with their cached `TopicHashes`. The next message often has the same
    /// topic.
    last: (AppId, String, TopicHashes),
}

struct Sibling {
    index: u16,
    interest: Arc<Interest>,
    messages: Vec<ToShard>,
}

impl Siblings {
    pub(super) fn of(own: u16, shared: &EdgeShared) -> Self {
        let sibling =
            |index| Sibling { index, interest: Arc::clone(shared.interest(index)), messages: Vec::new() };
        Self {
            all: (0u16..).take(shared.shards()).filter(|index| *index != own).map(sibling).collect(),
            own: Arc::clone(shared.interest(own)),
            last: (AppId::DEFAULT, String::new(), TopicHashes::at(AppId::DEFAULT, "")),
        }
    }

    /// Adds a message for the shards that may have subscribers, and returns it if this shard is one of them.
    #[inline]
    pub(super) fn add(&mut self, untracked: Untracked) -> Option<Untracked> {
        let hashes = self.hashes_of(untracked.message.message());
        let mut wanting = self.all.iter_mut().filter(|sibling| sibling.interest.may_match(hashes.as_ref()));
        // If this shard has no subscribers, one other shard gets the original instead of a clone, which saves
        // two atomic operations.
        let first = (!self.own.may_match(hashes.as_ref())).then(|| wanting.next());
        wanting.for_each(|sibling| sibling.messages.push(ToShard::Transient(untracked.clone())));
        let Some(first) = first else { return Some(untracked) };
        first?.messages.push(ToShard::Transient(untracked));
        None
    }

    /// Like [`TopicHashes::of`], but cached.
    #[inline]
    fn hashes_of(&mut self, message: &Message) -> Option<TopicHashes> {
        let (app, topic, hashes) = &mut self.last;
        if message.retain || *app != message.app || *topic != message.topic {
            (*hashes, *app) = (TopicHashes::of(message)?, message.app);
            topic.clone_from(&message.topic);
        }
        Some(*hashes)
    }

    pub(super) fn take(&mut self) -> impl Iterator<Item = (u16, Vec<ToShard>)> + '_ {
        let waiting = self.all.iter_mut().filter(|sibling| !sibling.messages.is_empty());
        waiting.map(|sibling| (sibling.index, std::mem::take(&mut sibling.messages)))
    }
}
