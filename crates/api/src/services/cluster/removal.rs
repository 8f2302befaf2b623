//! Removes a node of any kind: a member, an edge, or a control node that joined and never started.

use cluster_proto::{
    NodeId,
    audit::Act,
    join::{Enrolment, JoinChange},
};
use raft_store::CommandBody;
use tonic::Status;

use crate::{services::Services, status};

impl Services {
    pub(super) async fn remove_any_node(&self, act: Act, id: NodeId) -> Result<(), Status> {
        let joins = self.tables.joins();
        let _admission = match joins.as_ref().is_some_and(|joins| joins.is_waiting(id)) {
            true => Some(self.admission.lock().await),
            false => None,
        };
        let removed = CommandBody::join(JoinChange::Removed(id));
        if !self.is_member(id) {
            let is_renewed = match self.tables.enrolment(id) {
                Some(enrolment) => enrolment != Enrolment::Removed,
                // A restore may have lost the record of an edge's join.
                None => joins.is_some() && self.tables.last_incarnation(id).is_some(),
            };
            let was_lost = self.tables.lost_edges().iter().any(|lost| lost.edge == id);
            return match (is_renewed, was_lost) {
                (true, _) => {
                    self.forget_edge(id).await?;
                    self.commit_as(act, removed).await
                }
                (false, true) => self.recorded(act, self.forget_edge(id)).await,
                (false, false) => self.change_members(act, self.group().remove(id)).await,
            };
        }
        // If the leader is lost halfway, this record keeps the next one from adding the node again, and lets a repeated
        // call finish. The node cannot be marked as removed yet, because Raft may refuse the change.
        if joins.is_some() {
            self.commit(CommandBody::join(JoinChange::Admitted(id))).await?;
        }
        self.change_members(act, self.group().remove(id)).await?;
        let interrupted = |why| status::after("the node has left the control group", &why);
        if joins.is_some() {
            self.commit(removed).await.map_err(interrupted)?;
        }
        self.forget_edge(id).await.map_err(interrupted)
    }
}
