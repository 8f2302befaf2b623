//! The leader's index of which edges have subscribers for a topic. The leader uses it to relay QoS 0 messages, and to
//! send topic pushes to best-effort subscribers outside their audience.

use std::{
    collections::BTreeMap,
    ops::{Index, IndexMut},
};

use cluster_proto::{
    AppId, NodeId,
    link::{FilterDelta, FilterUse},
};

use crate::subscriptions::FilterTree;

/// The filters of all edges. Bounded by the subscriptions of connected terminals.
///
/// Each edge has its own trees: nearly all filters are of one terminal, on one edge, and cost no more than their text;
/// what an edge reported goes with it at once; and a topic is looked up once for each edge, which is little beside the
/// frame that is sent to it.
#[derive(Debug, Default)]
pub struct EdgeFilters {
    /// An edge without filters is not in it.
    by_edge: BTreeMap<NodeId, BTreeMap<AppId, Filters>>,
}

/// The filters of one app on one edge.
#[derive(Debug, Default)]
struct Filters {
    tree: FilterTree<PerUse<bool>>,
    /// How many have each use. Most apps have no best-effort filters, and their pushes need no lookup.
    counts: PerUse<usize>,
}

/// A value for each use of a filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PerUse<T> {
    any: T,
    best_effort: T,
}

impl<T> Index<FilterUse> for PerUse<T> {
    type Output = T;

    fn index(&self, used_for: FilterUse) -> &T {
        match used_for {
            FilterUse::Any => &self.any,
            FilterUse::BestEffort => &self.best_effort,
        }
    }
}

impl<T> IndexMut<FilterUse> for PerUse<T> {
    fn index_mut(&mut self, used_for: FilterUse) -> &mut T {
        match used_for {
            FilterUse::Any => &mut self.any,
            FilterUse::BestEffort => &mut self.best_effort,
        }
    }
}

impl EdgeFilters {
    /// Takes over a change an edge reported.
    pub fn update(&mut self, edge: NodeId, delta: FilterDelta) {
        for (app, filter, used_for) in delta.removed {
            self.remove(edge, app, &filter, used_for);
        }
        for (app, filter, used_for) in delta.added {
            let Filters { tree, counts } = self.by_edge.entry(edge).or_default().entry(app).or_default();
            let is_used = &mut tree.get_or_insert_with(&filter, PerUse::default)[used_for];
            counts[used_for] += usize::from(!std::mem::replace(is_used, true));
        }
    }

    /// Forgets everything an edge reported.
    pub fn forget(&mut self, edge: NodeId) {
        self.by_edge.remove(&edge);
    }

    /// Edges with a subscriber of this use for `topic`.
    pub fn matching(&self, app: AppId, topic: &str, used_for: FilterUse) -> impl Iterator<Item = NodeId> {
        self.by_edge.iter().filter_map(move |(edge, apps)| {
            let mut matches = false;
            let filters = apps.get(&app).filter(|filters| filters.counts[used_for] > 0)?;
            filters.tree.for_each_match(topic, |uses| matches |= uses[used_for]);
            matches.then_some(*edge)
        })
    }

    /// Returns whether any edge has a filter of this app and use.
    pub fn has_any(&self, app: AppId, used_for: FilterUse) -> bool {
        self.by_edge.values().filter_map(|apps| apps.get(&app)).any(|filters| filters.counts[used_for] > 0)
    }

    /// Whether any edge other than `edge` has a subscriber at all.
    pub fn any_beside(&self, edge: NodeId) -> bool {
        self.by_edge.keys().any(|other| *other != edge)
    }

    fn remove(&mut self, edge: NodeId, app: AppId, filter: &str, used_for: FilterUse) {
        let Some(apps) = self.by_edge.get_mut(&edge) else { return };
        let Some(Filters { tree, counts }) = apps.get_mut(&app) else { return };
        let Some(uses) = tree.get_mut(filter) else { return };
        counts[used_for] -= usize::from(std::mem::take(&mut uses[used_for]));
        if *uses == PerUse::default() {
            tree.remove(filter);
        }
        if tree.is_empty() {
            apps.remove(&app);
        }
        if apps.is_empty() {
            self.by_edge.remove(&edge);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uses(filter: &str, uses: &[FilterUse]) -> Vec<(AppId, String, FilterUse)> {
        uses.iter().map(|used_for| (AppId::DEFAULT, filter.to_owned(), *used_for)).collect()
    }

    fn delta(filter: &str) -> FilterDelta {
        FilterDelta { added: uses(filter, &[FilterUse::Any]), removed: Vec::new() }
    }

    fn matching(filters: &EdgeFilters, used_for: FilterUse) -> Vec<NodeId> {
        filters.matching(AppId::DEFAULT, "news/sport", used_for).collect()
    }

    #[test]
    fn an_edge_that_goes_takes_its_filters_along() {
        let mut filters = EdgeFilters::default();
        filters.update(NodeId(1), delta("news/#"));
        filters.update(NodeId(2), delta("news/sport"));
        assert_eq!(matching(&filters, FilterUse::Any), [NodeId(1), NodeId(2)]);
        filters.forget(NodeId(1));
        assert_eq!(matching(&filters, FilterUse::Any), [NodeId(2)]);
        assert!(!filters.any_beside(NodeId(2)));
    }

    #[test]
    fn a_filter_stays_while_one_of_its_uses_does() {
        use FilterUse::{Any, BestEffort};
        let mut filters = EdgeFilters::default();
        let added = uses("news/+", &[BestEffort, Any]);
        filters.update(NodeId(1), FilterDelta { added, removed: Vec::new() });
        assert_eq!(matching(&filters, BestEffort), [NodeId(1)]);
        filters.update(NodeId(1), FilterDelta { added: Vec::new(), removed: uses("news/+", &[BestEffort]) });
        assert_eq!((matching(&filters, BestEffort), matching(&filters, Any)), (vec![], vec![NodeId(1)]));
        filters.update(NodeId(1), FilterDelta { added: Vec::new(), removed: uses("news/+", &[Any]) });
        assert!(filters.by_edge.is_empty(), "nothing is kept for an edge without filters");
    }
}
