//! The leader's index of which edges have subscribers for a topic. The leader uses it to relay QoS 0 messages, and to
//! send a topic push to best-effort subscribers, which are not in the push's audience.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_set},
    hash::{BuildHasher as _, RandomState},
    num::NonZeroU64,
    ops::{Index, IndexMut},
};

use cluster_proto::{
    AppId, NodeId,
    link::{FilterDelta, FilterUse},
};

use crate::subscriptions::{FilterTree, filter::is_wildcard};

/// The filters of all edges, in one index for each app, so that a lookup need not search each edge's filters.
///
/// Bounded by the subscriptions of connected terminals, and by those of forgotten edges that wait for [`Self::sweep`].
#[derive(Debug, Default)]
pub struct EdgeFilters {
    apps: BTreeMap<AppId, AppFilters>,
    /// The sum of `AppFilters::counts` over all apps.
    counts: PerUse<usize>,
    /// The filters that each edge has reported. An edge without filters has no entry.
    reports: BTreeMap<NodeId, Report>,
    /// The edge of each report in `reports`. A report that is missing here was forgotten, and `matching` ignores it.
    edges: BTreeMap<ReportNo, NodeId>,
    last_report: ReportNo,
    forgotten: VecDeque<(ReportNo, AppId, btree_set::IntoIter<Filter>)>,
    hasher: RandomState,
}

/// Numbers the reports. An edge that is forgotten and reports again gets a new number.
type ReportNo = u32;

/// A filter's hash. For a filter without wildcards only the hash is stored, because the texts would take most of the
/// memory. The hash has a secret key, so clients cannot make filters collide.
type FilterHash = NonZeroU64;

/// The filters that one edge has reported since [`EdgeFilters::forget`] was last called for it.
#[derive(Debug)]
struct Report {
    no: ReportNo,
    filters: BTreeMap<AppId, BTreeSet<Filter>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Filter {
    Exact(FilterHash),
    Wildcard(Box<str>),
}

#[derive(Debug, Default)]
struct AppFilters {
    /// The `FilterUse`s of each filter in each report. This is not a hash map, because rehashing millions of entries
    /// would stall the leader.
    uses: BTreeMap<(FilterHash, ReportNo), PerUse<bool>>,
    wildcards: FilterTree<FilterHash>,
    /// How many entries of `uses` have each `FilterUse`. Most apps have no best-effort filters, and their pushes need
    /// no lookup.
    counts: PerUse<usize>,
}

impl AppFilters {
    fn holders(&self, hash: FilterHash) -> impl Iterator<Item = (ReportNo, PerUse<bool>)> {
        self.uses
            .range((hash, 0)..)
            .take_while(move |((of, _), _)| *of == hash)
            .map(|((_, no), uses)| (*no, *uses))
    }
}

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
    pub fn update(&mut self, edge: NodeId, delta: FilterDelta) {
        // Free one forgotten filter for each new one. Each new link replaces all of an edge's filters, so an edge that
        // keeps reconnecting could otherwise add filters faster than the periodic sweep frees them.
        self.sweep(delta.added.len());
        for (app, filter, used_for) in delta.removed {
            self.remove(edge, app, &filter, used_for);
        }
        for (app, filter, used_for) in delta.added {
            self.add(edge, app, &filter, used_for);
        }
    }

    /// Forgets everything an edge reported. This takes effect at once, and [`Self::sweep`] frees the memory.
    pub fn forget(&mut self, edge: NodeId) {
        let Some(Report { no, filters }) = self.reports.remove(&edge) else { return };
        self.edges.remove(&no);
        self.forgotten.extend(filters.into_iter().map(|(app, filters)| (no, app, filters.into_iter())));
    }

    /// Removes up to `limit` filters of forgotten edges.
    pub fn sweep(&mut self, limit: usize) {
        for _ in 0..limit {
            let Some((no, app, filters)) = self.forgotten.front_mut() else { return };
            let (no, app, filter) = (*no, *app, filters.next());
            if filters.len() == 0 {
                self.forgotten.pop_front();
            }
            if let Some(filter) = filter {
                self.end_uses(app, no, &filter, &[FilterUse::Any, FilterUse::BestEffort]);
            }
        }
    }

    /// Returns the edges that have reported a filter for `used_for` that matches `topic`, in ascending order.
    pub fn matching(&self, app: AppId, topic: &str, used_for: FilterUse) -> Vec<NodeId> {
        let mut edges = Vec::new();
        let Some(filters) = self.apps.get(&app).filter(|filters| filters.counts[used_for] > 0) else {
            return edges;
        };
        let mut add_holders = |hash: &FilterHash| {
            let holders = filters.holders(*hash).filter(|(_, uses)| uses[used_for]);
            edges.extend(holders.filter_map(|(no, _)| self.edges.get(&no)));
        };
        add_holders(&self.hash(topic));
        filters.wildcards.for_each_match(topic, add_holders);
        edges.sort_unstable();
        edges.dedup();
        edges
    }

    /// Returns whether an edge may have a filter of this app and use. Forgotten filters count until they are swept.
    pub fn may_have(&self, app: AppId, used_for: FilterUse) -> bool {
        self.apps.get(&app).is_some_and(|filters| filters.counts[used_for] > 0)
    }

    pub fn may_have_any(&self, used_for: FilterUse) -> bool {
        self.counts[used_for] > 0
    }

    /// Returns whether any edge other than `edge` has a filter.
    pub fn any_other_edge(&self, edge: NodeId) -> bool {
        self.reports.keys().any(|other| *other != edge)
    }

    fn hash(&self, text: &str) -> FilterHash {
        FilterHash::new(self.hasher.hash_one(text)).unwrap_or(FilterHash::MIN)
    }

    fn add(&mut self, edge: NodeId, app: AppId, text: &str, used_for: FilterUse) {
        let hash = self.hash(text);
        let report = self.reports.entry(edge).or_insert_with(|| {
            self.last_report = self.last_report.wrapping_add(1);
            self.edges.insert(self.last_report, edge);
            Report { no: self.last_report, filters: BTreeMap::new() }
        });
        let AppFilters { uses, wildcards, counts } = self.apps.entry(app).or_default();
        let uses = uses.entry((hash, report.no)).or_default();
        if *uses == PerUse::default() {
            let filter = Filter::new(text, hash);
            if let Filter::Wildcard(_) = filter {
                wildcards.insert(text, hash);
            }
            report.filters.entry(app).or_default().insert(filter);
        }
        let added = usize::from(!std::mem::replace(&mut uses[used_for], true));
        counts[used_for] += added;
        self.counts[used_for] += added;
    }

    fn remove(&mut self, edge: NodeId, app: AppId, text: &str, used_for: FilterUse) {
        let Some(no) = self.reports.get(&edge).map(|report| report.no) else { return };
        let filter = Filter::new(text, self.hash(text));
        if self.end_uses(app, no, &filter, &[used_for])
            && let Some(Report { filters, .. }) = self.reports.get_mut(&edge)
            && let Some(of_app) = filters.get_mut(&app)
        {
            of_app.remove(&filter);
            if of_app.is_empty() {
                filters.remove(&app);
            }
            if filters.is_empty() {
                self.forget(edge);
            }
        }
    }

    /// Removes the `ended` uses of `filter` from report `no`. Returns whether they were that report's last uses of the
    /// filter.
    fn end_uses(&mut self, app: AppId, no: ReportNo, filter: &Filter, ended: &[FilterUse]) -> bool {
        let hash = match filter {
            Filter::Exact(hash) => *hash,
            Filter::Wildcard(text) => self.hash(text),
        };
        let Some(filters) = self.apps.get_mut(&app) else { return false };
        let Some(uses) = filters.uses.get_mut(&(hash, no)) else { return false };
        for used_for in ended {
            let removed = usize::from(std::mem::take(&mut uses[*used_for]));
            filters.counts[*used_for] -= removed;
            self.counts[*used_for] -= removed;
        }
        if *uses != PerUse::default() {
            return false;
        }
        filters.uses.remove(&(hash, no));
        if let Filter::Wildcard(text) = filter
            && filters.holders(hash).next().is_none()
        {
            filters.wildcards.remove(text);
        }
        if filters.uses.is_empty() {
            self.apps.remove(&app);
        }
        true
    }
}

impl Filter {
    fn new(text: &str, hash: FilterHash) -> Self {
        if is_wildcard(text) { Self::Wildcard(text.into()) } else { Self::Exact(hash) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::subscriptions::filter::matches;

    fn uses(filter: &str, uses: &[FilterUse]) -> Vec<(AppId, String, FilterUse)> {
        uses.iter().map(|used_for| (AppId::DEFAULT, filter.to_owned(), *used_for)).collect()
    }

    fn delta(filter: &str) -> FilterDelta {
        FilterDelta { added: uses(filter, &[FilterUse::Any]), removed: Vec::new() }
    }

    fn matching(filters: &EdgeFilters, used_for: FilterUse) -> Vec<NodeId> {
        filters.matching(AppId::DEFAULT, "news/sport", used_for)
    }

    #[test]
    fn an_edge_that_goes_takes_its_filters_along() {
        let mut filters = EdgeFilters::default();
        filters.update(NodeId(1), delta("news/#"));
        filters.update(NodeId(2), delta("news/sport"));
        assert_eq!(matching(&filters, FilterUse::Any), [NodeId(1), NodeId(2)]);
        filters.forget(NodeId(1));
        assert_eq!(matching(&filters, FilterUse::Any), [NodeId(2)]);
        assert!(!filters.any_other_edge(NodeId(2)));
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
        assert!(
            filters.reports.is_empty() && filters.apps.is_empty(),
            "nothing is kept for an edge without filters"
        );
    }

    const FILTERS: [&str; 5] = ["news/sport", "news/+", "#", "news", "+/tv"];

    proptest! {
        #[test]
        fn the_index_agrees_with_a_list_and_is_empty_after_its_last_sweep(
            steps in prop::collection::vec((0..8, 0..3_u64, 0..2_u32, 0..FILTERS.len(), any::<bool>()), 0..80),
        ) {
            let use_of = |is_any| if is_any { FilterUse::Any } else { FilterUse::BestEffort };
            let mut filters = EdgeFilters::default();
            let mut list = BTreeSet::<(NodeId, AppId, usize, bool)>::new();
            for (kind, edge, app, filter, is_any) in steps {
                let (edge, app) = (NodeId(edge), AppId(app));
                let one = vec![(app, FILTERS[filter].to_owned(), use_of(is_any))];
                match kind {
                    0 => {
                        filters.forget(edge);
                        list.retain(|(of, ..)| *of != edge);
                    }
                    1 => filters.sweep(2),
                    2 | 3 => {
                        filters.update(edge, FilterDelta { added: Vec::new(), removed: one });
                        list.remove(&(edge, app, filter, is_any));
                    }
                    _ => {
                        filters.update(edge, FilterDelta { added: one, removed: Vec::new() });
                        list.insert((edge, app, filter, is_any));
                    }
                }
                for topic in ["news/sport", "news", "a/tv"] {
                    let found = list.iter().filter(|it| (it.1, it.3) == (app, is_any) && matches(topic, FILTERS[it.2]));
                    let expected = Vec::from_iter(found.map(|it| it.0).collect::<BTreeSet<_>>());
                    prop_assert_eq!(filters.matching(app, topic, use_of(is_any)), expected);
                }
                prop_assert_eq!(filters.any_other_edge(edge), list.iter().any(|it| it.0 != edge));
            }
            (0..3).for_each(|edge| filters.forget(NodeId(edge)));
            filters.sweep(usize::MAX);
            prop_assert!(filters.apps.is_empty() && filters.edges.is_empty());
        }
    }
}
