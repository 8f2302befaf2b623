//! Reports lost edges, an old backup, and nodes of another cluster at the addresses of members.

use std::time::Duration;

use cluster_proto::{
    Level, NodeId,
    monitoring::{LostEdge, MonitoringChange},
};
use control::raft::server::Refusal;
use health::{Checks, Kind};
use raft_store::CommandBody;
use tonic::Status;

use crate::services::Services;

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
        let members = self.group().members();
        for LostEdge { edge, address, at_ms, .. } in self.tables.lost_edges() {
            let age = self.age_of_log_time(at_ms);
            // A missing member has findings of its own.
            if age < self.review.options.lost_edge_retention && members.iter().all(|member| member.id != edge)
            {
                let place = if address.is_empty() { address } else { format!(" at {address}") };
                let why = format!(
                    "the node{place} died, was cut off or stopped while there was no leader, and has not returned"
                );
                checks.get(Kind::EdgeLost, "", edge).failed_for(age, why);
            }
        }
    }

    /// Keeps the absence of a removed node's edge from being reported.
    pub(in crate::services) async fn forget_edge(&self, edge: NodeId) -> Result<(), Status> {
        if self.tables.level() < Level::V0_3 || self.tables.last_life(edge).is_none() {
            return Ok(());
        }
        self.commit(CommandBody::Monitoring(MonitoringChange::EdgeRemoved(edge))).await
    }

    pub(super) fn review_backups(&self, checks: &mut Checks) {
        let age_max = self.review.options.backup_age_max;
        if age_max.is_zero() || self.tables.level() < Level::V0_3 {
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
