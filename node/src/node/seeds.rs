//! Reports seeds that belong to different clusters. An edge links to the first leader that accepts its certificate, so
//! the mistake would otherwise show only at a failover.

use std::time::Duration;

use cluster_proto::raft_rpc::ClusterId;
use control::ControlHandle;
use futures_util::future::join_all;
use health::{Check, Kind};
use net::{
    Endpoint,
    link::cluster_id,
    quic::{Alpn, close},
};
use raft_store::ControlGroup;
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::Base;

const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The pause before the first round and after a failure. Every other round doubles it.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// For connecting, and again for the response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Starts the check, unless probes are off or the edge replaces its seeds with the members' addresses.
pub(super) fn start(base: &Base, control: Option<&ControlHandle>) -> Option<JoinHandle<()>> {
    let config = &base.config;
    if !config.health.probes || (config.tls.renew && control.is_none()) {
        return None;
    }
    let group = control.map(|control| control.group().clone());
    Some(tokio::spawn(health::task(
        "seeds",
        watch(base.endpoint.clone(), config.cluster.seeds.clone(), group),
    )))
}

async fn watch(endpoint: Endpoint, seeds: Vec<String>, group: Option<ControlGroup>) {
    let check = Check::new(Kind::Seeds, "");
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        let own = group.as_ref().and_then(|group| group.tables().cluster_id());
        let mut asked = Vec::new();
        for seed in &seeds {
            if group.as_ref().map_or(seeds.len() > 1, |group| needs_check(group, seed)) {
                asked.push(ask(&endpoint, seed));
            }
        }
        let found: Result<Vec<_>, String> = join_all(asked).await.into_iter().collect();
        check.record(&found.and_then(|mut found| {
            found.insert(0, own.map(|id| ("this node", id)));
            compare(&found)
        }));
        pause = if check.is_failing() { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
    }
}

/// The leader checks the members' addresses itself.
fn needs_check(group: &ControlGroup, seed: &str) -> bool {
    group.may_link_to(seed)
        && group.own().1.link != seed
        && group.members().iter().all(|member| member.addresses.link != seed)
}

async fn ask<'a>(endpoint: &Endpoint, seed: &'a str) -> Result<Option<(&'a str, ClusterId)>, String> {
    // Health: reported as `Kind::Seeds`.
    let connection = match timeout(TIMEOUT, endpoint.connect(seed, Alpn::Link)).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) if error.is_untrusted() => {
            return Err(format!("{seed} may be in another cluster: {error}"));
        }
        _ => return Ok(None),
    };
    let id = timeout(TIMEOUT, cluster_id::ask(&connection)).await;
    connection.quic.close(close::DONE, b"");
    Ok(id.ok().and_then(Result::ok).flatten().map(|id| (seed, id)))
}

fn compare(found: &[Option<(&str, ClusterId)>]) -> Result<(), String> {
    let known: Vec<_> = found.iter().flatten().collect();
    if known.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        return Ok(());
    }
    let each: Vec<_> = known.iter().map(|(seed, id)| format!("{seed} is in cluster {}", id.0)).collect();
    Err(format!("more than one cluster responds: {}", each.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_of_two_clusters_are_named_and_a_silent_seed_is_no_failure() {
        let with = |id| compare(&[Some(("a:1", ClusterId(7))), None, Some(("c:1", ClusterId(id)))]);
        assert_eq!(with(7), Ok(()));
        assert!(with(8).unwrap_err().ends_with("a:1 is in cluster 7, c:1 is in cluster 8"));
    }
}
