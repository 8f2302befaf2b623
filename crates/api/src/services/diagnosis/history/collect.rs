//! Collects the samples of all nodes into this control node's archive, whether or not anybody looks at them.

use std::{collections::BTreeSet, time::Duration};

use cluster_grpc::admin;
use futures_util::future::join_all;
use telemetry::history::{RECENT_MS, STEP_MS};
use tokio::sync::Semaphore;
use tonic::{Code, Status};

use crate::services::diagnosis::nodes::{Known, Nodes};

/// A step is collected when every node has had this long to take its sample.
const SAMPLED_WITHIN_MS: u64 = 1_000;
/// More pages than an archive has.
const PAGES_MAX: usize = 1_000;
/// A node has to catch up if more than this of its past is missing.
const BEHIND_MS: u64 = 60_000;
/// How many nodes catch up in one round. Each may send six hours of samples.
const CATCH_UPS_MAX: usize = 32;

/// Runs until the future is dropped.
pub(in crate::services::diagnosis) async fn keep_collecting(mut nodes: Nodes) {
    nodes.is_periodic = true;
    let sampled_ms = || nodes.services.authorizer.now_ms().saturating_sub(SAMPLED_WITHIN_MS);
    // The members whose archives were copied since they last became reachable.
    let mut copied = BTreeSet::new();
    loop {
        tokio::time::sleep(Duration::from_millis(STEP_MS - sampled_ms() % STEP_MS + 1)).await;
        let mut peers = nodes.known().await;
        let until_ms = sampled_ms() / STEP_MS * STEP_MS;
        let catch_ups = Semaphore::new(CATCH_UPS_MAX);
        let round = join_all(peers.iter().map(|node| new_samples(&nodes, node, until_ms, &catch_ups))).await;
        nodes.here.history.archive().record(until_ms, &round);

        let members = nodes.services.group().members();
        peers.retain(|node| {
            !nodes.is_here(node)
                && members.iter().any(|member| member.id.0 == node.id)
                && !round.contains(&(node.id, None))
        });
        copied.retain(|id| peers.iter().any(|peer| peer.id == *id));
        peers.retain(|peer| !copied.contains(&peer.id));
        for peer in &peers {
            match copy_archive(&nodes, peer).await {
                // A node of 0.2.0 has no archive.
                Err(status) if status.code() != Code::Unimplemented => {
                    tracing::debug!(node = peer.id, %status, "could not copy a control node's history");
                }
                _ => {
                    copied.insert(peer.id);
                }
            }
        }
    }
}

async fn new_samples(
    nodes: &Nodes,
    node: &Known,
    until_ms: u64,
    catch_ups: &Semaphore,
) -> (u64, Option<Vec<admin::CountedStep>>) {
    let latest_ms = nodes.here.history.archive().latest_ms(node.id);
    let since_ms = latest_ms.unwrap_or(0).max(until_ms.saturating_sub(RECENT_MS));
    let request = admin::CountedRequest { node: node.id, since_ms, until_ms, step_ms: STEP_MS };
    if since_ms.saturating_add(BEHIND_MS) < until_ms {
        // An empty period comes first, so that dead nodes do not use up the turns.
        if nodes.counted(node, admin::CountedRequest { since_ms: until_ms, ..request }).await.is_err() {
            return (node.id, None);
        }
        let Ok(turn) = catch_ups.try_acquire() else { return (node.id, Some(Vec::new())) };
        turn.forget();
    }
    (node.id, nodes.counted(node, request).await.ok().map(|response| response.steps))
}

/// Fetches what another control node collected while this one was down or cut off.
async fn copy_archive(nodes: &Nodes, peer: &Known) -> Result<(), Status> {
    let mut request = admin::CollectedRequest { node: peer.id, after_ms: 0 };
    for _ in 0..PAGES_MAX {
        let page =
            nodes.call(peer, move |mut node| async move { node.collected(request).await }).await?.steps;
        let Some(last) = page.last() else { break };
        request.after_ms = last.at_ms;
        nodes.here.history.archive().adopt(page);
    }
    Ok(())
}
