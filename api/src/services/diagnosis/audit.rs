//! What any control node does goes into the audit log by way of the leader.
//!
//! A log level and a trace are needed most when there is none. Then they are done for an operator, and only the log of the
//! asked node tells. A token is not enough then: it may have been revoked where this node does not hear of it.

use std::time::Duration;

use cluster_proto::{
    NodeId, admin,
    audit::{Act, Actor},
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

use super::nodes::{ANSWER_WITHIN, Nodes};
use crate::reason::Reason;

const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Fails where the act must not be done.
pub(super) async fn record(nodes: &Nodes, act: Act) -> Result<(), Status> {
    let (action, app, what, by) = (&act.action, &act.app, &act.what, &act.actor.name);
    match tell_leader(nodes, &act).await {
        Some(Ok(())) => return Ok(()),
        // Where the first release leads, nothing is recorded, and no token is revoked.
        Some(Err(status)) if status.code() == Code::Unimplemented => {}
        _ if act.actor.is_operator => {}
        _ => return Err(token_in_doubt()),
    }
    tracing::warn!(action, app, what, by, from = act.actor.from, "no leader has put this into the audit log");
    Ok(())
}

/// Records what was done to get a leader, once there is one.
pub(super) async fn record_once_led(nodes: Nodes, mut acts: watch::Receiver<Option<Act>>) {
    let is_over = |told: Result<(), Status>| told.err().is_none_or(|why| why.code() == Code::Unimplemented);
    while acts.changed().await.is_ok() {
        let Some(act) = acts.borrow_and_update().clone() else { continue };
        while !tell_leader(&nodes, &act).await.is_some_and(is_over) {
            sleep(AGAIN_AFTER).await;
        }
    }
}

/// `None`: no leader answers.
async fn tell_leader(nodes: &Nodes, act: &Act) -> Option<Result<(), Status>> {
    let leader = nodes.leader()?;
    if nodes.is_here(&leader) {
        return timeout(ANSWER_WITHIN, nodes.here.own_record(act.clone())).await.ok();
    }
    let record = passed_on(act.clone(), nodes.here.machine.id());
    Some(nodes.call(&leader, |mut leader| async move { leader.record(record).await }).await.map(drop))
}

pub(super) fn token_in_doubt() -> Status {
    Reason::NoLeader.status(
        "this node reaches no leader, and so cannot know whether the token is revoked: try again, or show an operator's \
         certificate (--cert, --key)",
    )
}

fn passed_on(act: Act, by: NodeId) -> admin::AuditRecord {
    let Act { actor: Actor { name, id, is_operator, from, via }, action, app, what, .. } = act;
    let (token_id, certificate) = if is_operator { (String::new(), id) } else { (id, String::new()) };
    let via = via.unwrap_or(by).0;
    admin::AuditRecord {
        actor: name,
        token_id,
        certificate,
        from,
        via,
        action,
        app,
        what,
        ..Default::default()
    }
}
