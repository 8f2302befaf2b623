//! Records actions in the audit log from any control node, by sending them to the leader.
//!
//! Changing a log filter and tracing are needed most when there is no leader. They are then allowed for an operator,
//! and are recorded only in the called node's own log output. A token is not enough without a leader, because it may
//! have been revoked without this node's knowledge.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::{
    NodeId,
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
/// The pause doubles after each, so these span about a minute.
const ATTEMPTS_MAX: u32 = 8;

/// Fails where the act must not be done.
pub(super) async fn record(nodes: &Nodes, act: Act) -> Result<(), Status> {
    match tell_leader(nodes, &act).await {
        Some(Ok(())) => return Ok(()),
        // Where the first release leads, nothing is recorded, and no token is revoked.
        Some(Err(status)) if status.code() == Code::Unimplemented => {}
        _ if act.actor.is_operator => {}
        _ => return Err(token_in_doubt()),
    }
    warn_unrecorded(&act);
    Ok(())
}

/// Records what was done to get a leader, once there is one.
pub(super) async fn record_once_led(nodes: Nodes, mut acts: watch::Receiver<Option<Act>>) {
    while acts.changed().await.is_ok() {
        let Some(act) = acts.borrow_and_update().clone() else { continue };
        let mut leadership = nodes.services.control.leadership();
        if leadership.wait_for(|now| now.leader.is_some()).await.is_err() {
            return;
        }
        if !retry(|| tell_leader(&nodes, &act)).await {
            warn_unrecorded(&act);
        }
    }
}

/// Returns whether an attempt succeeded.
async fn retry<F: Future<Output = Option<Result<(), Status>>>>(attempt: impl Fn() -> F) -> bool {
    for failed in 0..ATTEMPTS_MAX {
        match attempt().await {
            Some(Ok(())) => return true,
            // A leader of the first release has no audit log.
            Some(Err(status)) if status.code() == Code::Unimplemented => return false,
            Some(Err(_)) | None => sleep(AGAIN_AFTER * 2u32.pow(failed)).await,
        }
    }
    false
}

fn warn_unrecorded(act: &Act) {
    let action = &act.action;
    let app = &act.app;
    let what = &act.what;
    let by = &act.actor.name;
    tracing::warn!(
        action,
        app,
        what,
        by,
        from = act.actor.from,
        "this action is missing from the audit log, \
         because no leader recorded it"
    );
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
        "this node reaches no leader, so it cannot check whether the token is revoked: try again, or present an \
         operator certificate (--cert, --key)",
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

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_record_is_retried_until_it_succeeds_but_not_for_ever() {
        for (succeeds_at, expected) in [(3, (true, 3)), (u32::MAX, (false, ATTEMPTS_MAX))] {
            let attempts = Cell::new(0);
            let attempt = || {
                attempts.set(attempts.get() + 1);
                ready(Some(if attempts.get() == succeeds_at { Ok(()) } else { Err(token_in_doubt()) }))
            };
            assert_eq!((retry(attempt).await, attempts.get()), expected);
        }
    }
}
