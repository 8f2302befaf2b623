//! Checks that a lagging follower catches up over a link on which a full append takes many seconds.
//!
//! The follower must catch up on 3 MiB within twice the transfer time plus 10 s. The link drops packets that would wait
//! over 100 ms. `make ci-full` includes this run.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use crate::{
    api::Api,
    long_log::{self, APPLIED},
};
use harness::{
    cluster::{Cluster, Listeners, READY_LIMIT, Setup, find_binary},
    network::{Line, Network},
};

const NODES: u64 = 3;
/// What it misses: more than one append holds.
const ENTRIES: usize = 12;
const ENTRY_LEN: usize = 256 * 1_024;
/// It may take twice as long as the line needs, and this.
const SLACK: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// Fails unless it catches up. Says how long that took. Needs [`harness::network::enter`].
pub async fn run(dir: &Path, bytes_per_s: u32) -> Result<String> {
    let setup = Setup {
        binary: find_binary()?,
        control: NODES,
        edges: 0,
        listeners: Listeners::default(),
        settings: "",
    };
    let mut cluster = Cluster::prepare_in(dir, &setup, Some(Network::new(0)?)).await?;
    cluster.begin(&setup.binary).await?;
    let api = Api::new(&cluster)?;
    let follower = api.leader().await? % NODES + 1;
    cluster.node(follower).kill().await?;
    let mut made = 0;
    let deadline = Instant::now() + READY_LIMIT;
    while made < ENTRIES {
        ensure!(
            Instant::now() < deadline,
            "the other nodes committed only {made} entries in {READY_LIMIT:?}"
        );
        made += long_log::add(&api, ENTRIES - made, ENTRY_LEN).await?;
    }
    let wanted = api.digests().await.iter().map(|digest| digest.applied).max().unwrap_or_default();

    let line = Line { bytes_per_s: Some(bytes_per_s), ..Line::default() };
    for other in 1..=NODES {
        cluster.switch()?.set_between(&[follower, other], &line);
    }
    let started = Instant::now();
    let needs = Duration::from_secs((ENTRIES * ENTRY_LEN) as u64) / bytes_per_s;
    let node = cluster.node(follower);
    node.start()?;
    node.wait_for("/livez", READY_LIMIT).await?;
    let limit = 2 * needs + SLACK;
    while node.metric(APPLIED).await? < wanted as f64 {
        ensure!(
            started.elapsed() < limit,
            "node {follower} did not catch up within {limit:.1?}; the transfer needs {needs:.1?}"
        );
        sleep(POLL).await;
    }
    let took = started.elapsed();
    ensure!(
        took >= needs,
        "catching up took only {took:.1?}, but the slow link needs {needs:.1?}, so some data bypassed it"
    );
    cluster.wait_ready().await?;
    cluster.stop().await?;
    Ok(format!("node {follower} caught up in {took:.1?}; the transfer needs {needs:.1?}"))
}
