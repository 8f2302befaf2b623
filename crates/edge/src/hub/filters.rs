//! Counts, for each topic filter, the shards that have subscribers to it, and collects the changes to report to the
//! leader.

use std::collections::{BTreeMap, HashMap};

use cluster_proto::{
    AppId, Feature,
    link::{FilterDelta, FilterUse},
};
use fabric_core::{link::PerUse, sys};

use super::link::Link;

/// The number of shards that use each filter, and the unreported changes. Bounded by the edge's subscriptions.
#[derive(Debug, Default)]
pub(crate) struct FilterCounts {
    shards: HashMap<(AppId, Box<str>), PerUse<u16>>,
    /// The changes since the last delta: `true` if added, `false` if removed. Opposite changes cancel out.
    changed: BTreeMap<(AppId, Box<str>, FilterUse), bool>,
    /// The number of `$SYS` filters of each app that has any.
    sys: BTreeMap<AppId, usize>,
}

impl FilterCounts {
    pub(crate) fn add(&mut self, app: AppId, filter: Box<str>, used_for: FilterUse) {
        let shards = self.shards.entry((app, filter.clone())).or_default();
        let before = *shards;
        shards[used_for] += 1;
        if before == PerUse::default() && sys::is_sys(&filter) {
            *self.sys.entry(app).or_insert(0) += 1;
        }
        if before[used_for] == 0 {
            self.change((app, filter, used_for), true);
        }
    }

    pub(crate) fn remove(&mut self, app: AppId, filter: Box<str>, used_for: FilterUse) {
        let key = (app, filter);
        let Some(shards) = self.shards.get_mut(&key).filter(|shards| shards[used_for] > 0) else { return };
        shards[used_for] -= 1;
        let left = *shards;
        if left == PerUse::default() {
            self.shards.remove(&key);
            self.remove_sys(app, &key.1);
        }
        if left[used_for] == 0 {
            self.change((app, key.1, used_for), false);
        }
    }

    pub(crate) fn sys_apps(&self) -> Vec<AppId> {
        self.sys.keys().copied().collect()
    }

    /// Sends the changes to the leader. Does nothing until the link is live, because they must follow the
    /// complete list of filters in the resume.
    pub(super) fn send_changes(&mut self, link: &mut Link) {
        if link.machine.is_live()
            && let Some(delta) = self.take_delta()
        {
            match link.supports(Feature::MessageOrder) {
                true => link.machine.filters_changed_in_order(delta),
                false => link.machine.filters_changed(delta),
            }
        }
    }

    fn take_delta(&mut self) -> Option<FilterDelta> {
        if self.changed.is_empty() {
            return None;
        }
        let mut delta = FilterDelta::default();
        for ((app, filter, used_for), added) in std::mem::take(&mut self.changed) {
            let list = if added { &mut delta.added } else { &mut delta.removed };
            list.push((app, filter.into_string(), used_for));
        }
        Some(delta)
    }

    /// Returns all filters for Resume, and clears the unreported changes.
    pub(crate) fn all(&mut self) -> FilterDelta {
        self.changed.clear();
        let added = self.shards.iter().flat_map(|((app, filter), shards)| {
            let uses = [FilterUse::Any, FilterUse::BestEffort].into_iter();
            uses.filter(move |used_for| shards[*used_for] > 0)
                .map(move |used_for| (*app, filter.to_string(), used_for))
        });
        let mut added: Vec<_> = added.collect();
        // Frames must not depend on hash order, or a simulated run could not be replayed.
        added.sort_unstable();
        FilterDelta { added, removed: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.shards.len()
    }

    pub(super) fn check_invariants(&self) {
        let mut by_app = BTreeMap::<AppId, usize>::new();
        for ((app, filter), shards) in &self.shards {
            assert_ne!(*shards, PerUse::default(), "no shard uses the filter {filter}");
            if sys::is_sys(filter) {
                *by_app.entry(*app).or_default() += 1;
            }
        }
        assert_eq!(self.sys, by_app, "the counts of $SYS filters");
    }

    fn remove_sys(&mut self, app: AppId, filter: &str) {
        if let Some(filters) = self.sys.get_mut(&app).filter(|_| sys::is_sys(filter)) {
            *filters -= 1;
            if *filters == 0 {
                self.sys.remove(&app);
            }
        }
    }

    fn change(&mut self, key: (AppId, Box<str>, FilterUse), added: bool) {
        if self.changed.get(&key).is_some_and(|before| *before != added) {
            self.changed.remove(&key);
        } else {
            self.changed.insert(key, added);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(counts: &mut FilterCounts) {
        counts.add(AppId::DEFAULT, "a/#".into(), FilterUse::Any);
    }

    fn remove(counts: &mut FilterCounts) {
        counts.remove(AppId::DEFAULT, "a/#".into(), FilterUse::Any);
    }

    #[test]
    fn only_the_first_and_the_last_shard_are_news() {
        let mut counts = FilterCounts::default();
        add(&mut counts);
        assert_eq!(counts.take_delta().map(|d| d.added.len()), Some(1));
        add(&mut counts);
        remove(&mut counts);
        assert_eq!(counts.take_delta(), None);
        remove(&mut counts);
        assert_eq!(counts.take_delta().map(|d| d.removed.len()), Some(1));
        remove(&mut counts);
        assert_eq!(counts.take_delta(), None);
    }

    #[test]
    fn apps_with_sys_subscribers_are_known() {
        let mut counts = FilterCounts::default();
        add(&mut counts);
        assert!(counts.sys_apps().is_empty());
        for used_for in [FilterUse::Any, FilterUse::BestEffort] {
            counts.add(AppId::DEFAULT, "$SYS/#".into(), used_for);
        }
        counts.remove(AppId::DEFAULT, "$SYS/#".into(), FilterUse::BestEffort);
        assert_eq!(counts.sys_apps(), [AppId::DEFAULT]);
        counts.remove(AppId::DEFAULT, "$SYS/#".into(), FilterUse::Any);
        assert!(counts.sys_apps().is_empty());
    }

    #[test]
    fn what_came_and_went_is_not_told() {
        let mut counts = FilterCounts::default();
        add(&mut counts);
        remove(&mut counts);
        assert_eq!(counts.take_delta(), None);
        add(&mut counts);
        assert_eq!(counts.all().added.len(), 1);
        assert_eq!(counts.take_delta(), None);
    }
}
