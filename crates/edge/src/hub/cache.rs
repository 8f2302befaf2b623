//! Caches push payloads by push id, so that the edge need not fetch a payload from the leader for each terminal.

use cluster_proto::PushId;
use lru::LruCache;

use crate::codec::Outgoing;

/// Evicts the least recently used messages when their total size exceeds the limit. An eviction loses no delivery: a
/// session either holds its own reference to a queued message, or has the message fetched again.
#[derive(Debug)]
pub(crate) struct MessageCache {
    entries: LruCache<PushId, Entry>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Entry {
    message: Outgoing,
    size: usize,
}

impl MessageCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: LruCache::unbounded(), bytes: 0, bytes_max }
    }

    pub(crate) fn get(&mut self, push: PushId) -> Option<Outgoing> {
        self.entries.get(&push).map(|entry| entry.message.clone())
    }

    pub(crate) fn insert(&mut self, push: PushId, message: Outgoing) {
        let size = message.size();
        if let Some(old) = self.entries.put(push, Entry { message, size }) {
            self.bytes -= old.size;
        }
        self.bytes += size;
        while self.bytes > self.bytes_max {
            let Some((_, evicted)) = self.entries.pop_lru() else { return };
            self.bytes -= evicted.size;
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.bytes_max);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_proto::{AppId, Message, MessageProperties, PushKind, Qos};

    fn shared(len: usize) -> Outgoing {
        Outgoing::new(Message {
            app: AppId::DEFAULT,
            kind: PushKind::Topic,
            topic: "t".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: vec![0; len].into(),
            properties: MessageProperties::default(),
            publisher: None,
            retain: false,
            tells_expiry: false,
        })
    }

    #[test]
    fn the_least_recently_used_goes_first_and_the_bound_holds() {
        let size = shared(1_000).size();
        let mut cache = MessageCache::new(3 * size);
        for push in 1..=3 {
            cache.insert(PushId(push), shared(1_000));
        }
        assert!(cache.get(PushId(1)).is_some());
        cache.insert(PushId(4), shared(1_000));
        assert!(cache.get(PushId(2)).is_none());
        assert!(cache.get(PushId(1)).is_some() && cache.get(PushId(4)).is_some());
        assert!(cache.bytes() <= 3 * size);
    }

    #[test]
    fn many_uses_of_few_entries_cost_no_memory() {
        let mut cache = MessageCache::new(usize::MAX);
        cache.insert(PushId(1), shared(10));
        for _ in 0..10_000 {
            assert!(cache.get(PushId(1)).is_some());
        }
        assert_eq!((cache.entries.len(), cache.bytes()), (1, shared(10).size()));
    }
}
