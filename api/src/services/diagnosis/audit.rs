//! Who changed a log level or began a trace goes into the audit log, by way of the leader.
//!
//! Both are needed most when there is none. Then they are done for an operator, and only the log of the asked node tells.
//! A token is not enough then: it may have been revoked where this node does not hear of it.

use cluster_proto::{
    NodeId, admin,
    audit::{Act, Actor},
};
use tokio::time::timeout;
use tonic::{Code, Status};

use super::nodes::{ANSWER_WITHIN, Nodes};
use crate::reason::Reason;

/// Fails where the act must not be done.
pub(super) async fn record(nodes: &Nodes, act: Act) -> Result<(), Status> {
    let (action, app, what, by) = (&act.action, &act.app, &act.what, &act.actor.name);
    let recorded = match nodes.leader() {
        Some(leader) if nodes.is_here(&leader) => {
            timeout(ANSWER_WITHIN, nodes.here.own_record(act.clone())).await.ok()
        }
        Some(leader) => {
            let record = passed_on(act.clone(), nodes.here.machine.id());
            Some(nodes.call(&leader, |mut leader| async move { leader.record(record).await }).await.map(drop))
        }
        None => None,
    };
    match recorded {
        Some(Ok(())) => return Ok(()),
        // Where the first release leads, nothing is recorded, and no token is revoked.
        Some(Err(status)) if status.code() == Code::Unimplemented => {}
        _ if act.actor.is_operator => {}
        _ => return Err(token_in_doubt()),
    }
    tracing::warn!(action, app, what, by, from = act.actor.from, "no leader has put this into the audit log");
    Ok(())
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
