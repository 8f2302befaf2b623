//! Who changed a log level or began a trace goes into the audit log, by way of the leader.
//!
//! Both are needed most when there is none. Then they are done all the same, and only the log of the asked node tells.

use cluster_proto::{
    NodeId, admin,
    audit::{Act, Actor},
};
use tokio::time::timeout;

use super::nodes::{ANSWER_WITHIN, Nodes};

pub(super) async fn record(nodes: &Nodes, act: Act) {
    let (action, app, what, by) = (&act.action, &act.app, &act.what, &act.actor.name);
    let is_recorded = match nodes.leader() {
        Some(leader) if nodes.is_here(&leader) => {
            matches!(timeout(ANSWER_WITHIN, nodes.here.own_record(act.clone())).await, Ok(Ok(())))
        }
        Some(leader) => {
            let record = passed_on(act.clone(), nodes.here.machine.id());
            nodes.call(&leader, |mut leader| async move { leader.record(record).await }).await.is_ok()
        }
        None => false,
    };
    if !is_recorded {
        tracing::warn!(
            action,
            app,
            what,
            by,
            from = act.actor.from,
            "no leader has put this into the audit log"
        );
    }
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
