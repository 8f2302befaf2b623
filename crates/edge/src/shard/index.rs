//! The index from topic filters to the connections of a shard that subscribe to them.

use std::{collections::HashMap, sync::Arc};

use cluster_proto::{AppId, link::FilterUse};
use fabric_core::{mqtt::Matching, subscriptions::FilterTree};

use crate::{interest::Interest, messages::ToHub};

/// Subscriptions by filter. Notifies the hub and updates `interest` when a filter becomes used or unused.
#[derive(Debug, Default)]
pub(crate) struct Index {
    apps: HashMap<AppId, FilterTree<Subscribers>>,
    interest: Arc<Interest>,
    subscriptions: u64,
    best_effort: u64,
}

/// The slots of a filter's subscribers. A slot appears more than once only while its connection has several pending
/// SUBSCRIBE packets with the filter.
#[derive(Debug, Default)]
enum Subscribers {
    #[default]
    None,
    /// Avoids an allocation in the common case of a topic that belongs to one terminal.
    One { slot: u32, best_effort: bool },
    /// The replicated subscriptions, and the best-effort ones, which only this edge keeps.
    Many(Box<[Vec<u32>; 2]>),
}

impl Index {
    pub(crate) fn new(interest: Arc<Interest>) -> Self {
        Self { interest, ..Self::default() }
    }

    /// Adds a subscription. Appends `FilterAdded` to `news` for each `FilterUse` that the filter gains.
    pub(crate) fn add(
        &mut self,
        app: AppId,
        filter: &str,
        slot: u32,
        best_effort: bool,
        news: &mut Vec<ToHub>,
    ) {
        let tree = self.apps.entry(app).or_default();
        let subscribers = tree.get_or_insert_with(filter, Subscribers::default);
        if subscribers.is_empty() {
            self.interest.add(app, filter);
            news.push(ToHub::FilterAdded(app, filter.into(), FilterUse::Any));
        }
        if best_effort && subscribers.list(true).is_empty() {
            news.push(ToHub::FilterAdded(app, filter.into(), FilterUse::BestEffort));
        }
        subscribers.add(slot, best_effort);
        self.subscriptions += 1;
        if best_effort {
            self.best_effort += 1;
            self.interest.set_has_best_effort(true);
        }
    }

    /// Removes a subscription. Appends `FilterRemoved` to `news` for each `FilterUse` that the filter loses.
    pub(crate) fn remove(
        &mut self,
        app: AppId,
        filter: &str,
        slot: u32,
        best_effort: bool,
        news: &mut Vec<ToHub>,
    ) {
        let Some(tree) = self.apps.get_mut(&app) else { return };
        let Some(subscribers) = tree.get_mut(filter) else { return };
        if !subscribers.remove(slot, best_effort) {
            return;
        }
        self.subscriptions -= 1;
        if best_effort {
            self.best_effort -= 1;
            self.interest.set_has_best_effort(self.best_effort > 0);
        }
        if best_effort && subscribers.list(true).is_empty() {
            news.push(ToHub::FilterRemoved(app, filter.into(), FilterUse::BestEffort));
        }
        if !subscribers.is_empty() {
            return;
        }
        tree.remove(filter);
        self.interest.remove(app, filter);
        news.push(ToHub::FilterRemoved(app, filter.into(), FilterUse::Any));
        if tree.is_empty() {
            self.apps.remove(&app);
        }
    }

    pub(crate) fn subscriptions(&self) -> u64 {
        self.subscriptions
    }

    pub(crate) fn has_best_effort(&self) -> bool {
        self.best_effort > 0
    }

    /// Puts the connections with a matching subscription into `slots`, each once.
    pub(crate) fn matching(&self, app: AppId, topic: &str, matching: Matching, slots: &mut Vec<u32>) {
        slots.clear();
        let Some(tree) = self.apps.get(&app) else { return };
        let mut filters = 0;
        tree.for_each_match(topic, |subscribers| {
            filters += 1;
            slots.extend_from_slice(subscribers.list(true));
            if matching != Matching::BestEffort {
                slots.extend_from_slice(subscribers.list(false));
            }
        });
        if filters > 1 || matching == Matching::Pending {
            slots.sort_unstable();
            slots.dedup();
        }
    }
}

impl Subscribers {
    fn is_empty(&self) -> bool {
        self.list(false).is_empty() && self.list(true).is_empty()
    }

    fn list(&self, best_effort: bool) -> &[u32] {
        match self {
            Self::One { slot, best_effort: kind } if *kind == best_effort => std::slice::from_ref(slot),
            Self::None | Self::One { .. } => &[],
            Self::Many(lists) => &lists[usize::from(best_effort)],
        }
    }

    fn add(&mut self, slot: u32, best_effort: bool) {
        if let Self::One { .. } = self {
            *self = Self::Many(Box::new([false, true].map(|kind| self.list(kind).to_vec())));
        }
        match self {
            Self::Many(lists) => lists[usize::from(best_effort)].push(slot),
            _ => *self = Self::One { slot, best_effort },
        }
    }

    fn remove(&mut self, slot: u32, best_effort: bool) -> bool {
        let Some(at) = self.list(best_effort).iter().position(|other| *other == slot) else { return false };
        match self {
            Self::Many(lists) => _ = lists[usize::from(best_effort)].swap_remove(at),
            _ => *self = Self::None,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: AppId = AppId::DEFAULT;

    fn matching(index: &Index, topic: &str, which: Matching) -> Vec<u32> {
        let mut slots = vec![99];
        index.matching(APP, topic, which, &mut slots);
        slots.sort_unstable();
        slots
    }

    #[test]
    fn overlapping_filters_name_a_connection_once() {
        let (mut index, mut news) = (Index::default(), Vec::new());
        index.add(APP, "a/#", 1, false, &mut news);
        index.add(APP, "a/+", 1, true, &mut news);
        index.add(APP, "a/b", 2, false, &mut news);
        assert_eq!(matching(&index, "a/b", Matching::Any), [1, 2]);
        assert_eq!(matching(&index, "a/b", Matching::BestEffort), [1]);
        assert_eq!(matching(&index, "b", Matching::Any), Vec::<u32>::new());
    }

    #[test]
    fn the_only_subscriber_is_removed_only_by_its_own_slot_and_kind() {
        let (mut index, mut news) = (Index::default(), Vec::new());
        index.add(APP, "a", 1, true, &mut news);
        index.remove(APP, "a", 1, false, &mut news);
        index.remove(APP, "a", 2, true, &mut news);
        assert_eq!(matching(&index, "a", Matching::BestEffort), [1]);
        index.remove(APP, "a", 1, true, &mut news);
        assert!(index.apps.is_empty());
    }

    #[test]
    fn the_hub_hears_of_first_and_last_subscribers_only() {
        let (mut index, mut news) = (Index::default(), Vec::new());
        index.add(APP, "a", 1, false, &mut news);
        index.add(APP, "a", 2, false, &mut news);
        assert!(matches!(&news[..], [ToHub::FilterAdded(_, _, FilterUse::Any)]));
        news.clear();
        index.add(APP, "a", 3, true, &mut news);
        assert!(matches!(&news[..], [ToHub::FilterAdded(_, _, FilterUse::BestEffort)]));
        news.clear();
        index.remove(APP, "a", 3, true, &mut news);
        index.remove(APP, "a", 1, false, &mut news);
        index.remove(APP, "a", 1, false, &mut news);
        assert!(matches!(&news[..], [ToHub::FilterRemoved(_, _, FilterUse::BestEffort)]));
        news.clear();
        index.remove(APP, "a", 2, false, &mut news);
        assert!(matches!(&news[..], [ToHub::FilterRemoved(_, _, FilterUse::Any)]));
        assert_eq!(index.subscriptions(), 0);
    }
}
