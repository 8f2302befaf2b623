//! Resolves the costly audience of a push's next wave on another thread, so that neither the leader nor apply waits for it.

use cluster_proto::PushId;
use raft_store::{Command, CommandBody, ControlGroup, ProposeError};

use crate::leader::{ProposalResult, Token};

/// Carries out [`crate::leader::Action::ProposeResolved`].
pub(crate) async fn propose_resolved(
    group: ControlGroup,
    token: Token,
    push: PushId,
    body: CommandBody,
) -> Vec<(Token, ProposalResult)> {
    vec![(token, resolve_and_propose(&group, push, body).await)]
}

async fn resolve_and_propose(group: &ControlGroup, push: PushId, body: CommandBody) -> ProposalResult {
    let tables = group.tables();
    if tables.is_too_idle_to_resolve(group.now_ms()) {
        group.propose_all(&[Command::own(CommandBody::Nothing)]).one().await?;
    }
    let now_ms = group.now_ms();
    let resolved = tokio::task::spawn_blocking(move || tables.with_late_audience(push, now_ms, body)).await;
    let body = resolved.map_err(|_| ProposeError::Stopped)?;
    group.propose_all(&[Command::own(body)]).one().await
}
