//! Reports lost and outdated edges, an old backup, and nodes of another cluster at the addresses of members.

use std::time::Duration;

use cluster_proto::{
    Feature, NodeId,
    monitoring::{LostEdge, MonitoringChange},
};
use control::{EdgeInfo, raft::server::Refusal};
use health::{Checks, Kind};
use raft_store::CommandBody;
use tonic::Status;

use crate::services::Services;

/// What an operator must do for the edges after a restore or recovery.
pub const RELINK_EDGES: &str = "if the control nodes have new addresses, put them into cluster.seeds and \
    cluster.control_api on each edge, and restart it; with a new CA, an edge must join again or get a new certificate";

impl Services {
    pub(super) fn review_members(&self, checks: &mut Checks) {
        let replicas = self.group().replicas().borrow().clone();
        for member in self.group().members() {
            let silent = replicas.iter().find(|it| it.node == member.id).and_then(|it| it.silent.as_ref());
            if silent.is_some_and(|silent| Refusal::is_other_cluster(&silent.why)) {
                let link = member.addresses.link;
                let why = format!("a node of another cluster responds at {link} with the same id");
                checks.get(Kind::TwoClusters, "", member.id).failed(why);
            }
        }
    }

    pub(super) fn review_edges(&self, checks: &mut Checks) {
        let missing = self.missing_edges();
        for LostEdge { edge, address, at_ms, .. } in self.reportable(self.tables.lost_edges()) {
            let place = if address.is_empty() { address } else { format!(" at {address}") };
            let why = match missing.contains(&edge) {
                true => format!("the node has not linked since the restore or recovery: {RELINK_EDGES}"),
                false => format!(
                    "the node{place} died, was cut off or stopped while there was no leader, and has not returned"
                ),
            };
            checks.get(Kind::EdgeLost, "", edge).failed_for(self.age_of_log_time(at_ms), why);
        }
    }

    /// Returns the edges of the old cluster that have not linked since a restore or recovery.
    pub(in crate::services) fn missing_edges(&self) -> Vec<NodeId> {
        self.reportable(self.tables.missing_edges()).iter().map(|lost| lost.edge).collect()
    }

    fn reportable(&self, mut edges: Vec<LostEdge>) -> Vec<LostEdge> {
        let members = self.group().members();
        // A missing member has findings of its own.
        edges.retain(|lost| {
            self.age_of_log_time(lost.at_ms) < self.review.options.get().lost_edge_retention
                && members.iter().all(|member| member.id != lost.edge)
        });
        edges
    }

    pub(super) fn review_old_edges(&self, checks: &mut Checks, edges: &[EdgeInfo]) {
        if !self.tables.shared_settings().requires_certificates() {
            return;
        }
        for edge in edges.iter().filter(|edge| edge.linked && !edge.level.has(Feature::SharedSettings)) {
            let why = "the cluster requires client certificates, but this edge is too old to learn that";
            checks.get(Kind::OldEdge, "", edge.node).failed(why);
        }
    }

    /// Keeps the absence of a removed node's edge from being reported.
    pub(in crate::services) async fn forget_edge(&self, edge: NodeId) -> Result<(), Status> {
        // A restore forgets the incarnations of the edges that it records as lost.
        let is_known = self.tables.last_incarnation(edge).is_some()
            || self.tables.lost_edges().iter().any(|lost| lost.edge == edge);
        if !self.tables.has(Feature::HealthRecords) || !is_known {
            return Ok(());
        }
        self.commit(CommandBody::Monitoring(MonitoringChange::EdgeRemoved(edge))).await
    }

    pub(super) fn review_backups(&self, checks: &mut Checks) {
        let age_max = self.review.options.get().backup_age_max;
        if age_max.is_zero() || !self.tables.has(Feature::HealthRecords) {
            return;
        }
        // A cluster's id is the time of its creation or restore.
        let Some(began_ms) = self.tables.cluster_id().map(|id| id.0) else { return };
        let last_ms = self.tables.last_backup_ms();
        let age = self.age_of_log_time(last_ms.unwrap_or(0).max(began_ms));
        let check = checks.get(Kind::BackupAge, "", "");
        match last_ms {
            _ if age <= age_max => check.ok(),
            Some(_) => check.failed_for(age, "no new backup has been completed"),
            None => check
                .failed("none is recorded since the cluster was created, restored or upgraded from 0.2.0"),
        }
    }

    fn age_of_log_time(&self, at_ms: u64) -> Duration {
        Duration::from_millis(self.group().now_ms().saturating_sub(at_ms))
    }
}
