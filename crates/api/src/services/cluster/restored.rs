//! Reports what a restore or recovery has paused, and implements `Cluster/Resume`.

use cluster_grpc::admin;
use cluster_proto::{
    NodeId, PushId,
    restoration::{Restoration, RestorationChange},
};
use raft_store::{CommandBody, ProposeError};
use tonic::Status;

use crate::{auth::Caller, reason::Reason, services::Services, status};

/// A cluster's state as the API reports it; `held` are the releases that are still held, and `missing` the edges that
/// have not linked yet.
pub fn restored_status(state: &Restoration, held: &[PushId], missing: &[NodeId]) -> admin::Restored {
    admin::Restored {
        rehearsal: state.is_rehearsal(),
        outbound_paused: state.outbound.map(|reason| reason.to_string()).unwrap_or_default(),
        delivery_paused: state.is_delivery_paused,
        old_cluster_found: state.has_found_old_cluster,
        held_pushes: held.iter().map(|push| push.0).collect(),
        missing_edges: missing.iter().map(|edge| edge.0).collect(),
        held_fallback_apps: Vec::new(),
    }
}

impl Services {
    pub(super) fn restored(&self) -> Option<admin::Restored> {
        let describe = |state: Restoration| {
            restored_status(&state, &self.tables.still_held(&state.held), &self.missing_edges())
        };
        // `cluster accept-loss` holds fallbacks too, but leaves no such state.
        let mut status = self.tables.restoration().map(describe).unwrap_or_default();
        status.held_fallback_apps =
            self.tables.apps_with_held_fallbacks().into_iter().map(|(_, name)| name).collect();
        (status != admin::Restored::default()).then_some(status)
    }

    /// A cluster that is not paused stays as it is, so that scripts need not ask first.
    pub(super) async fn resume_cluster(&self, caller: &Caller, replaces: bool) -> Result<(), Status> {
        self.linearize().await?;
        let Some(state) = self.tables.restoration() else { return Ok(()) };
        if state.is_rehearsal() && (replaces || !state.is_delivery_paused) {
            return Err(Reason::Rehearsal.status(
                "this cluster is a rehearsal, which makes no outbound connections and never fences the old \
                 cluster: to do either, restore without --rehearsal",
            ));
        }
        if !replaces && self.group().displaces_old_voter() && self.group().sees_old_cluster() {
            return Err(status::propose(ProposeError::OldClusterRuns));
        }
        tracing::info!(replaces, "resuming the cluster");
        let act =
            caller.act("cluster.resume", "", if replaces { "and replace the running cluster" } else { "" });
        self.commit_as(act, CommandBody::Restoration(RestorationChange::Resume { replaces })).await
    }
}
