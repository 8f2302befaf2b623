//! A Bloom filter of the topics that a shard may have subscribers for. The hub and other shards check it before they
//! wake the shard for a QoS 0 message.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed};

use cluster_proto::{AppId, Message};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of one-byte counters per shard.
const COUNTS: usize = 1 << 16;

/// A counting Bloom filter, with one hash function, of a shard's topic filters. A topic has no subscriber on the shard
/// if all its counters are 0.
///
/// Only the owning shard writes it, before SUBACK, and other threads read it without a lock. Relaxed ordering suffices:
/// a client that publishes after the SUBACK has learnt of it through the kernel, which orders the write and the read.
#[derive(Debug)]
pub(crate) struct Interest {
    counts: Box<[AtomicU8]>,
    filters: AtomicUsize,
    has_best_effort: AtomicBool,
}

/// The indices of the counters to check for a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicHashes([usize; 3]);

impl TopicHashes {
    /// Returns `None` for a retained message, which goes to every shard with any subscriber. The reason is that a
    /// subscription which is just being added may read the topic's previous retained message, and then depends on this
    /// live delivery for the new one.
    pub(crate) fn of(message: &Message) -> Option<Self> {
        (!message.retain).then(|| Self::at(message.app, &message.topic))
    }

    pub(crate) fn at(app: AppId, topic: &str) -> Self {
        Self([exact(app, topic), below(app, first_level(topic)), below(app, ANY_LEVEL)])
    }
}

impl Default for Interest {
    fn default() -> Self {
        Self {
            counts: (0..COUNTS).map(|_| AtomicU8::new(0)).collect(),
            filters: AtomicUsize::new(0),
            has_best_effort: AtomicBool::new(false),
        }
    }
}

impl Interest {
    /// Adds a filter that has gained its first subscriber.
    pub(crate) fn add(&self, app: AppId, filter: &str) {
        self.filters.fetch_add(1, Relaxed);
        self.change(app, filter, |count| count.saturating_add(1));
    }

    /// Removes a filter that has lost its last subscriber.
    pub(crate) fn remove(&self, app: AppId, filter: &str) {
        self.filters.fetch_sub(1, Relaxed);
        // A saturated counter is never decremented. At worst, the shard is woken needlessly.
        self.change(app, filter, |count| if count == u8::MAX { count } else { count.saturating_sub(1) });
    }

    pub(crate) fn set_has_best_effort(&self, has_any: bool) {
        self.has_best_effort.store(has_any, Relaxed);
    }

    /// Returns whether the shard has a best-effort subscription.
    pub(crate) fn has_best_effort(&self) -> bool {
        self.has_best_effort.load(Relaxed)
    }

    /// Returns whether a topic may have subscribers. With `None`, returns whether the shard has any subscribers.
    pub(crate) fn may_match(&self, hashes: Option<&TopicHashes>) -> bool {
        match hashes {
            Some(hashes) => hashes.0.iter().any(|place| self.counts[*place].load(Relaxed) > 0),
            None => self.filters.load(Relaxed) > 0,
        }
    }

    fn change(&self, app: AppId, filter: &str, to: impl Fn(u8) -> u8) {
        let has_wildcard = filter.split('/').any(|level| matches!(level, "+" | "#"));
        let place = match first_level(filter) {
            _ if !has_wildcard => exact(app, filter),
            "+" | "#" => below(app, ANY_LEVEL),
            level => below(app, level),
        };
        let count = &self.counts[place];
        count.store(to(count.load(Relaxed)), Relaxed);
    }
}

/// The key for filters whose first level is a wildcard. No topic has this level.
const ANY_LEVEL: &str = "+";

fn first_level(topic: &str) -> &str {
    let end = topic.bytes().position(|byte| byte == b'/');
    end.map_or(topic, |end| &topic[..end])
}

/// Returns the counter index for a filter without wildcards.
fn exact(app: AppId, filter: &str) -> usize {
    place(app, 0, filter)
}

/// Returns the counter index for the wildcard filters with this first level.
fn below(app: AppId, level: &str) -> usize {
    place(app, 1, level)
}

fn place(app: AppId, kind: u64, text: &str) -> usize {
    xxh3_64_with_seed(text.as_bytes(), u64::from(app.0) << 1 | kind) as usize % COUNTS
}

#[cfg(test)]
mod tests {
    use fabric_core::subscriptions::FilterTree;
    use proptest::prelude::*;

    use super::*;

    const APP: AppId = AppId::DEFAULT;

    fn may_match(interest: &Interest, topic: &str) -> bool {
        interest.may_match(Some(&TopicHashes::at(APP, topic)))
    }

    proptest! {
        #[test]
        fn no_subscriber_is_overlooked(filter in "([ab+]/){0,2}([ab+#])", topic in "([ab]/){0,2}[ab]") {
            let (interest, mut tree, mut matches) = (Interest::default(), FilterTree::default(), false);
            tree.get_or_insert_with(&filter, || ());
            tree.for_each_match(&topic, |()| matches = true);
            interest.add(APP, &filter);
            prop_assert!(may_match(&interest, &topic) || !matches);
            interest.remove(APP, &filter);
            prop_assert!(!may_match(&interest, &topic));
        }
    }

    #[test]
    fn other_topics_and_apps_wake_nobody() {
        let interest = Interest::default();
        interest.add(APP, "a/b");
        interest.add(APP, "c/#");
        assert!(may_match(&interest, "a/b") && may_match(&interest, "c"));
        assert!(!may_match(&interest, "a") && !may_match(&interest, "a/c") && !may_match(&interest, "d/c"));
        assert!(!interest.may_match(Some(&TopicHashes::at(AppId(77), "a/b"))));
    }

    #[test]
    fn what_was_too_much_to_be_counted_stays() {
        let interest = Interest::default();
        (0..300).for_each(|_| interest.add(APP, "a"));
        (0..300).for_each(|_| interest.remove(APP, "a"));
        assert!(may_match(&interest, "a"));
    }
}
