//! A Bloom filter of the topics that a shard may have subscribers for. The hub and other shards check it before they
//! wake the shard for a QoS 0 message.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed};

use cluster_proto::{AppId, Message};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Counts of one shard, a byte each.
const COUNTS: usize = 1 << 16;

/// The filters of a shard, counted by their hashes: a counting Bloom filter with one hash function. A topic whose count
/// is 0 has no subscriber here; one with another count may have one.
///
/// Written by its shard alone, before SUBACK; read by all others without a lock. Whoever publishes after the SUBACK has
/// heard of it through the kernel, which orders the two.
#[derive(Debug)]
pub(crate) struct Interest {
    counts: Box<[AtomicU8]>,
    filters: AtomicUsize,
    has_best_effort: AtomicBool,
}

/// The counts that say whether a topic may have subscribers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Places([usize; 3]);

impl Places {
    /// `None` for a retained message, which goes wherever there are subscribers: a subscription that is being made gets
    /// what was retained before, and must not miss this one.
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
    /// A filter has its first subscriber.
    pub(crate) fn add(&self, app: AppId, filter: &str) {
        self.filters.fetch_add(1, Relaxed);
        self.change(app, filter, |count| count.saturating_add(1));
    }

    /// A filter lost its last subscriber.
    pub(crate) fn remove(&self, app: AppId, filter: &str) {
        self.filters.fetch_sub(1, Relaxed);
        // What was too much to be counted stays: at worst a thread is woken in vain.
        self.change(app, filter, |count| if count == u8::MAX { count } else { count.saturating_sub(1) });
    }

    pub(crate) fn set_has_best_effort(&self, has_any: bool) {
        self.has_best_effort.store(has_any, Relaxed);
    }

    /// Returns whether the shard has a best-effort subscription.
    pub(crate) fn has_best_effort(&self) -> bool {
        self.has_best_effort.load(Relaxed)
    }

    /// `None`: whether there are subscribers at all.
    pub(crate) fn may_match(&self, places: Option<&Places>) -> bool {
        match places {
            Some(places) => places.0.iter().any(|place| self.counts[*place].load(Relaxed) > 0),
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

/// Stands for a first level that is a wildcard; no topic has it.
const ANY_LEVEL: &str = "+";

fn first_level(topic: &str) -> &str {
    let end = topic.bytes().position(|byte| byte == b'/');
    end.map_or(topic, |end| &topic[..end])
}

/// Of a filter without wildcards.
fn exact(app: AppId, filter: &str) -> usize {
    place(app, 0, filter)
}

/// Of filters with wildcards, by their first level.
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
        interest.may_match(Some(&Places::at(APP, topic)))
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
        assert!(!interest.may_match(Some(&Places::at(AppId(77), "a/b"))));
    }

    #[test]
    fn what_was_too_much_to_be_counted_stays() {
        let interest = Interest::default();
        (0..300).for_each(|_| interest.add(APP, "a"));
        (0..300).for_each(|_| interest.remove(APP, "a"));
        assert!(may_match(&interest, "a"));
    }
}
