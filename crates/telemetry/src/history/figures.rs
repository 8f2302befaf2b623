//! Adds up the figures of nodes and apps. Counts, such as connects, add up over time; levels, such as memory, do not.

use cluster_grpc::admin::CountedFigures;

/// How many active apps one step can hold. All nodes keep the oldest ones, so the sums of those that remain are exact.
pub const APPS_MAX: usize = 100;
/// How many nodes one step can hold: more than can connect to a leader.
pub(super) const NODES_MAX: usize = 5_000;
/// More than any release has.
const BUCKETS_MAX: usize = 32;

/// Looks up an id in a list that is ordered by id.
pub fn find(list: &[CountedFigures], id: u64) -> Option<&CountedFigures> {
    list.get(list.binary_search_by_key(&id, |figures| figures.id).ok()?)
}

/// Looks up or inserts an id. A full list keeps its `max` lowest ids.
pub(super) fn entry(list: &mut Vec<CountedFigures>, id: u64, max: usize) -> Option<&mut CountedFigures> {
    let index = list.binary_search_by_key(&id, |figures| figures.id).unwrap_or_else(|index| {
        list.insert(index, CountedFigures { id, ..Default::default() });
        list.truncate(max);
        index
    });
    list.get_mut(index)
}

pub fn add_counts(sum: &mut CountedFigures, more: &CountedFigures) {
    sum.pushes = sum.pushes.saturating_add(more.pushes);
    sum.connects = sum.connects.saturating_add(more.connects);
    sum.refusals = sum.refusals.saturating_add(more.refusals);
    sum.drops = sum.drops.saturating_add(more.drops);
    sum.cpu_us = sum.cpu_us.saturating_add(more.cpu_us);
    sum.pushes_only |= more.pushes_only;
}

/// Adds the counts of each id.
pub(super) fn add_each(sums: &mut Vec<CountedFigures>, more: &[CountedFigures], max: usize) {
    for figures in more {
        if let Some(sum) = entry(sums, figures.id, max) {
            add_counts(sum, figures);
        }
    }
}

pub(super) fn add_buckets(sums: &mut Vec<u64>, more: &[u64]) {
    sums.resize(sums.len().max(more.len()).min(BUCKETS_MAX), 0);
    sums.iter_mut().zip(more).for_each(|(sum, more)| *sum = sum.saturating_add(*more));
}
