//! Resolves the costly audience of a push's next wave on another thread, so that neither the leader nor apply waits for it.

use cluster_proto::PushId;
use raft_store::{Command, CommandBody, ControlGroup, ProposeError};

use crate::leader::{Answer, Token};

/// Carries out [`crate::leader::Action::ProposeResolved`].
pub(crate) async fn propose_resolved(
    group: ControlGroup,
    token: Token,
    push: PushId,
    body: CommandBody,
) -> Vec<(Token, Answer)> {
    let (tables, now_ms) = (group.tables(), group.now_ms());
    let answer =
        match tokio::task::spawn_blocking(move || tables.with_late_audience(push, now_ms, body)).await {
            Ok(body) => group.propose_all(&[Command::own(body)]).one().await,
            Err(_) => Err(ProposeError::Stopped),
        };
    vec![(token, answer)]
}
