//! The leader's task that adds joined control nodes to the group once they run, and promotes them.
//!
//! All its state is replicated, so a new leader continues where the last one stopped.

use std::time::Duration;

use cluster_proto::{
    NodeId,
    audit::{Act, Actor, Shelf},
    join::{Enrolment, JoinChange},
    link::NodeAddresses,
};
use futures_util::future::join_all;
use health::{Checks, Kind};
use raft_store::CommandBody;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::{
    services::{Services, cluster::newcomers::check_api},
    status,
};

const EVERY: Duration = Duration::from_millis(500);
/// Short, so that a node which is not running does not delay the others.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

impl Services {
    /// Never ends.
    pub(crate) async fn admit_joined_nodes(self) {
        let mut checks = Checks::default();
        loop {
            sleep(EVERY).await;
            let is_leader = self.control.leadership().borrow().is_leader;
            if is_leader && let Some(joins) = self.tables.joins() {
                // The newest first, because it replaces earlier attempts at its address.
                let attempts =
                    joins.waiting.iter().rev().map(|(id, addresses)| self.add_if_running(*id, addresses));
                let results = join_all(attempts).await;
                for ((id, _), result) in joins.waiting.iter().rev().zip(results) {
                    checks.get(Kind::Join, "", id).record(&result);
                }
                let promoted = self.promote_joined().await;
                checks.get(Kind::Promotion, "", "").record(&promoted.as_ref().map_err(Status::message));
            }
            checks.sweep();
        }
    }

    async fn add_if_running(&self, id: NodeId, addresses: &NodeAddresses) -> Result<(), String> {
        if !matches!(timeout(CONNECT_WITHIN, check_api(self.group(), id, addresses)).await, Ok(Ok(()))) {
            return Err(format!("the leader cannot connect to {}", addresses.api));
        }
        // Otherwise a closed UDP port, or another node at this address, would keep the lock for seconds in every round.
        if !self.is_member(id) {
            timeout(CONNECT_WITHIN, self.group().check_link(id, addresses))
                .await
                .map_err(|_| format!("the leader gets no response from {} over UDP", addresses.link))?
                .map_err(|error| error.to_string())?;
        }
        let _admission = self.admission.lock().await;
        if !self.tables.joins().is_some_and(|joins| joins.is_waiting(id)) {
            return Ok(());
        }
        if !self.is_member(id) {
            self.group().add_learner(id, addresses.clone()).await.map_err(|error| error.to_string())?;
            tracing::info!(node = %id, link = addresses.link, "added a joined node as a learner");
        }
        let act = by_leader("node.add", format!("node {id} at {}", addresses.link));
        self.commit_as(act, CommandBody::join(JoinChange::Admitted(id)))
            .await
            .map_err(|why| why.message().to_owned())
    }

    async fn promote_joined(&self) -> Result<(), Status> {
        let mut candidates: Vec<_> =
            self.group().members().iter().filter(|it| !it.voter).map(|it| it.id).collect();
        candidates.retain(|id| {
            self.tables.enrolment(*id) == Some(Enrolment::Control) && !self.tables.is_drained(*id)
        });
        for id in self.group().promote_if_safer(&candidates).await.map_err(status::membership)? {
            tracing::info!(node = %id, "promoted a joined node to a voter");
            self.record(by_leader("node.promote", format!("node {id}"))).await?;
        }
        Ok(())
    }
}

fn by_leader(action: &str, what: String) -> Act {
    let actor = Actor { name: "leader".to_owned(), ..Actor::default() };
    Act { actor, action: action.to_owned(), app: String::new(), what, shelf: Shelf::Administration }
}
