//! Pads the Raft log until nodes purge its start, so that a new node needs a snapshot.
//!
//! A node keeps 100,000 entries, or 1 GiB if that is less, and always the last 2,000. The padding is therefore many small
//! entries, followed by large ones. They are pushes to an unregistered terminal, which apply refuses, so they leave
//! nothing behind but their log entries.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster_grpc::admin::{Audience, PushRequest, TerminalList, audience::Of};
use harness::cluster::Cluster;
use tonic::Code;

use crate::api::{Api, is_refusal};

/// Up to where the log of a node is cut.
pub(crate) const PURGED: &str = "carillon_raft_index{position=\"purged\"}";
/// Up to where it is applied.
pub(crate) const APPLIED: &str = "carillon_raft_index{position=\"applied\"}";

/// Large ones begin in a log of this length: a shorter one is not cut.
const SMALL: f64 = 9_000.0;
const LARGE: usize = 1_150;
const LARGE_LEN: usize = 1_000_000;
/// Pushes between two looks at the logs.
const STEP: usize = 50;
const ATTEMPT_LIMIT: Duration = Duration::from_secs(15);
const PURGED_LIMIT: Duration = Duration::from_secs(1_800);

/// Until no log begins at its beginning any more, so that it does not matter who leads.
pub(crate) async fn make(cluster: &Cluster) -> Result<()> {
    let api = Api::patient(cluster, ATTEMPT_LIMIT)?;
    let deadline = Instant::now() + PURGED_LIMIT;
    let mut large = 0;
    for node in cluster.nodes.iter().filter(|node| node.control) {
        while node.metric(PURGED).await? == 0.0 {
            ensure!(
                Instant::now() < deadline,
                "node {} did not purge its log within {PURGED_LIMIT:?}",
                node.id
            );
            if large < LARGE && node.metric(APPLIED).await? >= SMALL {
                large += add(&api, STEP, LARGE_LEN).await?;
            } else {
                add(&api, STEP, 0).await?;
            }
        }
    }
    Ok(())
}

/// Adds up to so many entries, and says how many: fewer if the leader changes. `api` is of all nodes.
pub(crate) async fn add(api: &Api, count: usize, payload_len: usize) -> Result<usize> {
    let place = api.place_of(api.leader().await?).context("the leader is not a node of this cluster")?;
    for made in 0..count {
        match api.push_at(place, to_nobody(payload_len)).await {
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) if !is_refusal(status.code()) => return Ok(made),
            other => bail!("unexpected response to a push to an unregistered terminal: {other:?}"),
        }
    }
    Ok(count)
}

fn to_nobody(payload_len: usize) -> PushRequest {
    let audience = Of::Terminals(TerminalList { ids: vec!["nobody".to_owned()] });
    PushRequest {
        audience: Some(Audience { of: Some(audience) }),
        topic: "news".to_owned(),
        payload: vec![0; payload_len],
        ..PushRequest::default()
    }
}
