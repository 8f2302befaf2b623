//! Decides which values the cluster adopts from the configurations of its nodes.
//!
//! - A setting of control nodes is adopted from any of them, because each may lead. Any other setting is adopted only
//!   if all nodes that use it set the same value, because edges may differ on purpose.
//! - Adoption deletes no history: of the limits on it, the largest is adopted, and a default counts too.
//! - If all edges have a client CA, one is adopted even if they differ, so that a new edge admits no strangers.
//! - An adopted value outlives the nodes that set it, so a replaced or restored machine forgets nothing.
//! - When the last node that sets an adopted value changes or removes it, the cluster follows that edit.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    NodeId,
    raft_rpc::ClusterId,
    settings::{CLIENT_CA, NodeSettings, SHARED_LEN_MAX, SettingChanges, SettingReports, SettingValues},
};

use crate::config::{HISTORY_KEYS, RETENTION, Scope, Users, history_kept, is_fingerprint, scope_of, shown};

/// How long an edge that is not running still counts, so that a restart does not make the other edges unanimous.
const ABSENT_KEPT_MS: u64 = 3_600_000;
/// The most absent edges that count. Edges that are replaced often get new ids.
pub(super) const ABSENT_MAX: usize = 1_024;

type Reports = BTreeMap<NodeId, NodeSettings>;

/// The nodes that belong to the cluster now.
#[derive(Clone, Debug, Default)]
pub(super) struct Nodes {
    pub(super) cluster: Option<ClusterId>,
    pub(super) members: BTreeSet<NodeId>,
    /// The edges that have not been declared dead.
    pub(super) edges: BTreeSet<NodeId>,
    pub(super) now_ms: u64,
    /// The cluster's `push.retention`, which applies wherever `push.publish_retention` is empty.
    pub(super) retention_ms: u64,
}

impl Nodes {
    /// Returns whether the node is a member, which counts until it is removed, or a live edge.
    pub(super) fn is_running(&self, node: NodeId) -> bool {
        self.members.contains(&node) || self.edges.contains(&node)
    }
}

/// Returns the changes to the adopted values, and the reports to store. `fresh` has the reports of this term.
pub(super) fn adopt(
    adopted: &SettingValues,
    stored: &SettingReports,
    fresh: &Reports,
    nodes: &Nodes,
) -> (SettingChanges, SettingReports) {
    let groups = stored.groups.iter().filter(|_| stored.cluster == nodes.cluster);
    let before: Reports =
        groups.flat_map(|(report, ids)| ids.iter().map(|id| (*id, report.clone()))).collect();
    let mut now = before.clone();
    now.extend(fresh.iter().map(|(node, report)| (*node, shortened(report))));
    // An edge of an older version reports nothing, and must still count while it restarts for its upgrade.
    for edge in nodes.edges.difference(&nodes.members) {
        now.entry(*edge).or_insert_with(|| NodeSettings { is_edge: true, ..NodeSettings::default() });
    }
    let absent = forget_absent(&mut now, stored, nodes);

    let keys: BTreeSet<&String> =
        adopted.keys().chain(now.values().flat_map(|report| report.values.keys())).collect();
    let mut room =
        SHARED_LEN_MAX.saturating_sub(adopted.iter().map(|(key, value)| key.len() + value.len()).sum());
    let mut changes = SettingChanges::new();
    for key in keys {
        // A key of a newer version stays as it is.
        let Some(users) = scope_of(key).and_then(Scope::users) else { continue };
        let current = adopted.get(key).map(|value| shown(value));
        let next = Key { name: key, users, before: &before, now: &now, nodes }.next(current.as_deref());
        if next != current.as_deref() {
            let whole =
                next.and_then(|next| whole(key, next, fresh)).filter(|value| key.len() + value.len() <= room);
            room -= whole.map_or(0, |value| key.len() + value.len());
            // If the cluster cannot store the new value, it keeps the old one, which may be a guard.
            if whole.is_some() || next.is_none() {
                changes.insert(key.clone(), whole.map(str::to_owned));
            }
        }
    }
    (changes, SettingReports { cluster: nodes.cluster, groups: grouped(now), absent })
}

/// One setting, with the reports before and after this step.
struct Key<'a> {
    name: &'a str,
    users: Users,
    before: &'a Reports,
    now: &'a Reports,
    nodes: &'a Nodes,
}

impl<'a> Key<'a> {
    /// Returns the value to adopt, given the one that is adopted.
    fn next(&self, current: Option<&'a str>) -> Option<&'a str> {
        let of_all = self.of_all().unwrap_or_default();
        if let Some(first) = of_all.first().filter(|first| of_all.iter().all(|value| value == *first)) {
            return Some(first);
        }
        let kept = current.and_then(|current| self.after_edits(current));
        if HISTORY_KEYS.contains(&self.name) {
            // A value that no file has any more could not return once a larger one is removed again.
            let is_orphan = kept.is_some() && self.values().all(|(_, value)| value != kept);
            return if is_orphan { kept } else { self.largest(kept, kept.is_none() && of_all.is_empty()) };
        }
        let is_guard = self.name == CLIENT_CA && !of_all.is_empty() && !of_all.contains(&"");
        kept.or_else(|| self.most_common().filter(|_| self.users == Users::Control || is_guard))
    }

    /// Returns the value that keeps the most history, or `None` if that is the default.
    fn largest(&self, kept: Option<&'a str>, counts_default: bool) -> Option<&'a str> {
        let retentions = self.now.values().filter_map(|report| report.values.get(RETENTION));
        let retention_ms = retentions
            .filter_map(|value| history_kept(RETENTION, Some(value)))
            .fold(self.nodes.retention_ms, u64::max);
        let set = self.values().filter_map(|(_, value)| value).chain(kept).map(Some);
        let candidates = set.chain(counts_default.then_some(None));
        candidates.max_by_key(|value| history_kept(self.name, *value).unwrap_or(retention_ms))?
    }

    /// Returns the values of the nodes that use the setting, if each has reported that it sets one.
    fn of_all(&self) -> Option<Vec<&'a str>> {
        let Nodes { members, edges, .. } = self.nodes;
        let members = members.iter().filter(|_| self.users != Users::Edges);
        let mut expected = members.chain(edges.iter().filter(|_| self.users != Users::Control));
        let have_reported = expected.all(|node| self.now.contains_key(node));
        self.values().map(|(_, value)| value).collect::<Option<_>>().filter(|_| have_reported)
    }

    fn after_edits(&self, current: &'a str) -> Option<&'a str> {
        if self.values().any(|(node, value)| value == Some(current) && self.nodes.is_running(node)) {
            return Some(current);
        }
        let had_it = |node| self.before.get(&node).and_then(|report| self.value(report)) == Some(current);
        let edit = self.values().find(|(node, value)| had_it(*node) && *value != Some(current));
        edit.map_or(Some(current), |(_, value)| value)
    }

    /// Of equally common values, returns that of the lowest node id.
    fn most_common(&self) -> Option<&'a str> {
        let set: Vec<&str> = self.values().filter_map(|(_, value)| value).collect();
        set.iter().rev().max_by_key(|value| set.iter().filter(|other| other == value).count()).copied()
    }

    /// Returns the nodes that use the setting, each with the value that it sets.
    fn values(&self) -> impl Iterator<Item = (NodeId, Option<&'a str>)> {
        let uses = |(node, report): &(&NodeId, &NodeSettings)| {
            self.users.include(report.is_control && self.nodes.members.contains(node), report.is_edge)
        };
        self.now.iter().filter(uses).map(|(node, report)| (*node, self.value(report)))
    }

    fn value(&self, report: &'a NodeSettings) -> Option<&'a str> {
        report.values.get(self.name).map(String::as_str)
    }
}

/// Removes the reports of former members and of edges that have been absent for long. Returns the other absent edges.
fn forget_absent(reports: &mut Reports, stored: &SettingReports, nodes: &Nodes) -> BTreeMap<NodeId, u64> {
    let edges = reports.iter().filter(|(node, report)| !report.is_control && !nodes.is_running(**node));
    let mut absent: Vec<(u64, NodeId)> =
        edges.map(|(node, _)| (stored.absent.get(node).copied().unwrap_or(nodes.now_ms), *node)).collect();
    absent.retain(|(since_ms, _)| nodes.now_ms.saturating_sub(*since_ms) < ABSENT_KEPT_MS);
    absent.sort_unstable();
    let absent: BTreeMap<_, _> =
        absent.into_iter().rev().take(ABSENT_MAX).map(|(since_ms, node)| (node, since_ms)).collect();
    reports.retain(|node, _| nodes.is_running(*node) || absent.contains_key(node));
    absent
}

fn shortened(report: &NodeSettings) -> NodeSettings {
    let values = report.values.iter().map(|(key, value)| (key.clone(), shown(value))).collect();
    NodeSettings { values, ..*report }
}

/// Returns the value that is shown as `short`, if a node has reported it whole.
fn whole<'a>(key: &str, short: &'a str, fresh: &'a Reports) -> Option<&'a str> {
    if !is_fingerprint(short) {
        return Some(short);
    }
    let mut values = fresh.values().filter_map(|report| report.values.get(key));
    values.find(|value| !is_fingerprint(value) && shown(value) == short).map(String::as_str)
}

fn grouped(reports: Reports) -> Vec<(NodeSettings, Vec<NodeId>)> {
    let mut groups: BTreeMap<NodeSettings, Vec<NodeId>> = BTreeMap::new();
    for (node, report) in reports {
        groups.entry(report).or_default().push(node);
    }
    groups.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use cluster_proto::settings::{SharedChange, SharedSettings};

    use super::*;

    const OF_CONTROL: &str = "webhook.timeout";
    const OF_EDGES: &str = "mqtt.tls_client_ca";

    #[derive(Default)]
    struct Cluster {
        shared: SharedSettings,
        stored: SettingReports,
        nodes: Nodes,
    }

    impl Cluster {
        /// Nodes from 10 on are only edges, and the others have both roles.
        fn report(&mut self, key: &str, reports: &[(u64, Option<&str>)]) -> Option<&str> {
            let mut fresh = Reports::new();
            for &(id, value) in reports {
                self.nodes.edges.insert(NodeId(id));
                self.nodes.members.extend((id < 10).then_some(NodeId(id)));
                let values = value.map(|value| (key.to_owned(), value.to_owned())).into_iter().collect();
                fresh.insert(NodeId(id), NodeSettings { is_control: id < 10, is_edge: true, values });
            }
            let (adopted, stored) = adopt(&self.shared.adopted, &self.stored, &fresh, &self.nodes);
            self.shared = self.shared.clone().changed(&SharedChange { adopted, ..Default::default() });
            self.stored = stored;
            let again = adopt(&self.shared.adopted, &self.stored, &fresh, &self.nodes);
            assert_eq!(
                again,
                (SettingChanges::new(), self.stored.clone()),
                "a repeated step changes nothing"
            );
            self.shared.get(key)
        }

        fn lose(&mut self, id: u64) {
            self.nodes.members.remove(&NodeId(id));
            self.nodes.edges.remove(&NodeId(id));
        }
    }

    #[test]
    fn a_value_outlives_the_machine_that_set_it() {
        for key in [OF_CONTROL, OF_EDGES] {
            let mut cluster = Cluster::default();
            assert_eq!(cluster.report(key, &[(1, Some("a"))]), Some("a"));
            assert_eq!(cluster.report(key, &[(2, None)]), Some("a"));
            cluster.lose(1);
            assert_eq!(cluster.report(key, &[(3, None)]), Some("a"));
        }
    }

    #[test]
    fn a_restored_node_with_the_id_of_the_source_does_not_remove_the_value() {
        let mut cluster = Cluster::default();
        cluster.report(OF_CONTROL, &[(1, Some("90d"))]);
        cluster.nodes.cluster = Some(ClusterId(2));
        assert_eq!(cluster.report(OF_CONTROL, &[(1, None)]), Some("90d"));
    }

    #[test]
    fn the_cluster_follows_an_edit_once_the_last_source_has_it() {
        for (key, edited) in
            [(OF_CONTROL, None), (OF_CONTROL, Some("b")), (OF_EDGES, None), (OF_EDGES, Some("b"))]
        {
            let mut cluster = Cluster::default();
            cluster.report(key, &[(1, Some("a")), (2, Some("a"))]);
            cluster.report(key, &[(3, None)]);
            assert_eq!(cluster.report(key, &[(1, edited)]), Some("a"));
            assert_eq!(cluster.report(key, &[(2, edited)]), edited);
        }
    }

    #[test]
    fn a_new_node_with_another_value_changes_nothing_for_the_others() {
        let mut cluster = Cluster::default();
        cluster.report(OF_EDGES, &[(1, Some("a"))]);
        cluster.report(OF_EDGES, &[(2, None)]);
        cluster.lose(1);
        assert_eq!(cluster.report(OF_EDGES, &[(10, Some(""))]), Some("a"));
    }

    #[test]
    fn edges_that_differ_on_purpose_stay_different_while_one_restarts_or_has_not_reported() {
        let mut cluster = Cluster::default();
        cluster.nodes.edges.insert(NodeId(11));
        assert_eq!(cluster.report(OF_EDGES, &[(10, Some("a"))]), None);
        assert_eq!(cluster.report(OF_EDGES, &[(11, None)]), None);
        cluster.lose(11);
        assert_eq!(cluster.report(OF_EDGES, &[]), None);
        cluster.nodes.now_ms += ABSENT_KEPT_MS;
        assert_eq!(cluster.report(OF_EDGES, &[]), Some("a"));
    }

    #[test]
    fn an_edge_that_has_never_reported_counts_while_it_restarts() {
        let mut cluster = Cluster::default();
        cluster.nodes.edges.insert(NodeId(11));
        cluster.report(OF_EDGES, &[(1, Some("a"))]);
        cluster.lose(11);
        assert_eq!(cluster.report(OF_EDGES, &[]), None);
    }

    #[test]
    fn control_nodes_that_disagree_give_the_most_common_value() {
        let reports = [(1, Some("a")), (2, Some("b")), (3, Some("b")), (4, None)];
        assert_eq!(Cluster::default().report(OF_CONTROL, &reports), Some("b"));
    }

    #[test]
    fn no_node_keeps_less_history_because_of_another_nodes_file() {
        for (reports, adopted) in [
            ([(1, None), (2, Some("2s")), (3, Some("2s"))], None),
            ([(1, Some("30d")), (2, Some("90d")), (3, Some("30d"))], Some("90d")),
            ([(1, Some("1d")), (2, Some("2d")), (3, Some("1d"))], Some("2d")),
            ([(1, None), (2, None), (3, Some("90d"))], Some("90d")),
        ] {
            assert_eq!(Cluster::default().report("push.retention", &reports), adopted, "{reports:?}");
        }
        let mut cluster = Cluster::default();
        cluster.report("push.retention", &[(1, Some("90d"))]);
        assert_eq!(cluster.report("push.retention", &[(2, None), (3, Some("2s"))]), Some("90d"));
        assert_eq!(cluster.report("push.retention", &[(1, Some("1d"))]), Some("1d"), "an edit counts");
    }

    #[test]
    fn a_retention_of_publishes_is_adopted_if_it_exceeds_that_of_pushes() {
        for (value, adopted) in [("90d", Some("90d")), ("1h", None)] {
            let mut cluster = Cluster::default();
            cluster.nodes.retention_ms = history_kept(RETENTION, None).unwrap();
            assert_eq!(cluster.report("push.publish_retention", &[(1, Some(value)), (2, None)]), adopted);
        }
    }

    #[test]
    fn a_retention_that_no_file_has_any_more_survives_another_nodes_edits() {
        let mut cluster = Cluster::default();
        cluster.report(RETENTION, &[(1, Some("90d")), (2, None)]);
        cluster.lose(1);
        cluster.report(RETENTION, &[(3, Some("120d"))]);
        assert_eq!(cluster.report(RETENTION, &[(3, None)]), Some("90d"));
    }

    #[test]
    fn a_new_edge_gets_a_client_ca_if_all_others_have_one() {
        for (other, adopted) in [(Some("b"), Some("a")), (Some(""), None), (None, None)] {
            assert_eq!(Cluster::default().report(OF_EDGES, &[(10, Some("a")), (11, other)]), adopted);
        }
    }

    #[test]
    fn a_long_value_is_adopted_whole_and_reported_by_its_fingerprint() {
        let long = "x".repeat(2_000);
        let mut cluster = Cluster::default();
        assert_eq!(cluster.report(OF_EDGES, &[(1, Some(&long))]), Some(&*long));
        assert_eq!(cluster.stored.groups[0].0.values[OF_EDGES], shown(&long));
        assert_eq!(cluster.report(OF_EDGES, &[(1, Some(&shown(&"y".repeat(999))))]), Some(&*long));
    }
}
