//! Checks that a node which joins the control group is reachable, and waits until it has caught up with the log.

use std::time::Duration;

use cluster_proto::{Feature, NodeId, link::NodeAddresses};
use control::ControlHandle;
use raft_store::{ControlGroup, MembershipError};
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};
use tonic::Status;

use super::members::{CAUGHT_UP_WITHIN_ENTRIES, replica_of, silence};
use crate::{reason::Reason, status};

/// How long a new node may take for a snapshot and the log behind it.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(3_600);
const CATCH_UP_LOOK_EVERY: Duration = Duration::from_millis(100);
/// A new node that is silent for so long is not waited for.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(30);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Whether something listens at its API address; it may be given a moment to start. A wrong address would otherwise show
/// only when that node leads.
pub(super) async fn check_api(
    group: &ControlGroup,
    node: NodeId,
    addresses: &NodeAddresses,
) -> Result<(), MembershipError> {
    let (own, advertised) = group.own();
    if node == own && addresses.api == advertised.api {
        return Ok(());
    }
    let mut why = "no response".to_owned();
    let connected = timeout(group.answer_within(), async {
        // Health: the caller gets the outcome.
        while let Err(error) = TcpStream::connect(&addresses.api).await {
            why = error.to_string();
            sleep(ASK_AGAIN_AFTER).await;
        }
    });
    connected
        .await
        .map_err(|_| MembershipError::Silent { node, reason: format!("api={}: {why}", addresses.api) })
}

/// Waits until a new node has (nearly) all that is applied here.
pub(super) async fn caught_up(control: &ControlHandle, id: NodeId) -> Result<(), Status> {
    let group = control.group();
    let tables = control.group().tables();
    let deadline = Instant::now() + CATCH_UP_WITHIN;
    loop {
        if !control.leadership().borrow().is_leader {
            return Err(Reason::OutcomeUnknown.status(format!(
                "the leader changed while node {id} was catching up: the node is added; check its progress with \
                 `carillon cluster status`"
            )));
        }
        let Some(member) = group.members().into_iter().find(|member| member.id == id) else {
            return Err(
                Reason::MembershipRefused.status(format!("node {id} was removed before it had caught up"))
            );
        };
        let silent = silence(replica_of(&group.replicas().borrow(), id));
        if silent >= GIVEN_UP_AFTER {
            return Err(Reason::MembershipRefused.status(format!(
                "node {id} is added but has not responded for {} s: start it so that it catches up, or remove \
                 it with `carillon cluster remove {id}`",
                silent.as_secs()
            )));
        }
        let known = member.level;
        let reached = tables.level();
        if let Some(known) = known.filter(|known| *known < reached) {
            // It was started after it was added. What it stores it cannot apply.
            group.remove(id).await.map_err(status::membership)?;
            let too_old = MembershipError::TooOld { node: id, known, reached };
            return Err(Reason::MembershipRefused.status(format!("{too_old}; it was not added")));
        }
        let behind = member.matched.map(|at| tables.applied().index.saturating_sub(at));
        let can_apply = !reached.has(Feature::MemberReports) || known.is_some();
        if can_apply && behind.is_some_and(|entries| entries <= CAUGHT_UP_WITHIN_ENTRIES) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Reason::MembershipRefused.status(format!(
                "node {id} is added but has not caught up in an hour: check that it is running, and that its \
                 link address is right"
            )));
        }
        sleep(CATCH_UP_LOOK_EVERY).await;
    }
}
