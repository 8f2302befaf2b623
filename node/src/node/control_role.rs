//! Starts and stops the control role: the Raft group, the leader's actor, and the tasks that watch them.

use std::{convert::Infallible, future::pending, sync::Arc};

use control::{
    ControlHandle, Timeouts,
    raft::{QuicTransport, RaftServer, WakeCaller, report_settings},
};
use net::{Endpoint, quic::Alpn, tokens::Keyring};
use outbound::wakes::WakePeers;
use raft_store::{Agreement, ControlGroup, Options};
use telemetry::{Condition, Health, watch_cluster};
use tokio::{sync::watch, task::JoinHandle};

use super::{Base, cluster_settings, drained, full_disk, membership, rehearsal};
use crate::config::Config;

/// A running member of the control group.
pub(super) struct Control {
    pub(super) handle: ControlHandle,
    /// The API server takes this, because it runs the sender of wakes.
    pub(super) wake_peers: Option<Box<WakePeers>>,
    actor: JoinHandle<()>,
}

impl Control {
    /// `keyring` is kept up to date with the tables.
    pub(super) async fn start(base: &mut Base, keyring: Keyring) -> anyhow::Result<Self> {
        let Base { config, settings: node_settings, threads, health, metrics, endpoint, background, .. } =
            base;
        let options = Options { runtime: Some(threads.raft.clone()), ..group_options(config) };
        let transport = Arc::new(QuicTransport::new(endpoint.clone(), options.partition));
        let partition = options.partition;
        let (group, effects) = ControlGroup::start(options, transport.clone()).await?;
        if let Err(error) = rehearsal::check_start(config, &group) {
            group.shutdown().await;
            return Err(error);
        }
        background.push(node_settings.follow(&group));
        let [prober, fencer] = [(); 2].map(|()| QuicTransport::new(endpoint.clone(), partition));
        let raft = RaftServer::new(Arc::new(group.clone()));
        let checked = tokio::select! {
            biased;
            checked = group.check_first_start(&prober) => checked,
            never = accept_only_raft(endpoint, &raft) => match never {},
        };
        if let Err(error) = checked {
            group.shutdown().await;
            return Err(error.into());
        }
        background.push(tokio::spawn(health::task(
            "old_cluster",
            group.clone().watch_old_cluster(Arc::new(prober), Arc::new(fencer.fencing())),
        )));
        // Health (2 tasks): waits for one event and cannot fail.
        background.push(tokio::spawn(fence_when_superseded(transport.clone(), group.clone())));
        background.push(tokio::spawn(cluster_settings::warn_of_ignored(group.clone(), config.clone())));
        let settings = node_settings.of_leader(timeouts());
        let wake_peers = (!config.wake.leader_only).then(|| {
            Box::new(WakePeers {
                caller: WakeCaller::new(endpoint.clone(), partition, group.clone()),
                calls: raft.accept_wakes(),
            })
        });
        let (handle, actor) = ControlHandle::new(group, effects, settings, keyring);
        let handle = handle.relaying_on(threads.relay.clone());
        raft.accept_settings(handle.clone());
        background.extend([
            node_settings.adopt(handle.clone()),
            threads.network.spawn(health::task(
                "node_connections",
                accept_connections(endpoint.clone(), raft, handle.clone()),
            )),
            tokio::spawn(health::task(
                "membership",
                membership::watch(handle.clone(), health.clone(), config.tls.renew),
            )),
            tokio::spawn(health::task("cluster_metrics", watch_cluster(handle.clone(), metrics.clone()))),
            tokio::spawn(health::task(
                "replica_state",
                watch_tables(handle.group().agreement(), health.clone()),
            )),
            tokio::spawn(health::task(
                "apply_state",
                watch_apply(handle.group().is_apply_stuck(), health.clone()),
            )),
            tokio::spawn(health::task("yield_leadership", handle.group().clone().yield_lead())),
            tokio::spawn(health::task(
                "disk_space",
                full_disk::watch(handle.group().clone(), health.clone()),
            )),
        ]);
        if !config.node.roles.edge {
            let watch = drained::watch_tables(handle.group().tables(), config.node_id(), health.clone());
            background.push(tokio::spawn(health::task("drain_state", watch)));
            let reporting = report_settings(handle.clone(), transport, node_settings.report());
            background.push(tokio::spawn(health::task("report_settings", reporting)));
        }
        Ok(Self { handle, wake_peers, actor: threads.hub.spawn(health::task("leader", actor)) })
    }

    /// Transfers leadership, joins Raft's threads and closes the log. The tables close when their last handle is
    /// dropped.
    pub(super) async fn stop(self) {
        self.handle.group().clone().shutdown().await;
        self.actor.abort();
    }
}

pub(crate) fn group_options(config: &Config) -> Options {
    Options {
        heartbeat: config.raft.heartbeat,
        election_timeout: (config.raft.election_timeout_min, config.raft.election_timeout_max),
        log_keep: config.raft.log_keep,
        compress_batches: config.raft.compress_batches,
        snapshot_every: config.raft.snapshot_every,
        settings: cluster_settings::of(config),
        cache_bytes: config.storage.cache.0 as usize,
        disk_reserve_bytes: config.storage.disk_reserve.0,
        has_peers: config.cluster.seeds.len() > 1,
        level_delay: timeouts().level_delay,
        holds_level: config.cluster.hold_level,
        accepts_joins: config.tls.renew,
        version: net::version::full().to_owned(),
        ..Options::new(config.node_id(), config.advertised(), config.node.data_dir.clone())
    }
}

/// Only a debug build can be given the short timeouts: leaders with different leases could break each other's promises.
fn timeouts() -> Timeouts {
    let is_short = std::env::var_os("CARILLON_TEST_TIMEOUTS").is_some_and(|value| value == "short");
    if cfg!(debug_assertions) && is_short { Timeouts::SHORT } else { Timeouts::PRODUCTION }
}

async fn fence_when_superseded(transport: Arc<QuicTransport>, group: ControlGroup) {
    transport.superseded().await;
    group.fence();
}

/// Accepts only Raft connections, so that a restored node can hear the old cluster's leader before it serves anyone.
/// Edges are refused, and reconnect later.
async fn accept_only_raft(endpoint: &Endpoint, raft: &RaftServer) -> Infallible {
    while let Some(connection) = endpoint.accept().await {
        if connection.alpn == Alpn::Raft {
            let raft = raft.clone();
            // Health: serves one inbound connection.
            endpoint.runtime(Alpn::Raft).spawn(async move { raft.serve(connection).await });
        }
    }
    pending().await
}

/// Accepts the QUIC connections of other nodes and dispatches them by ALPN, until the endpoint closes.
async fn accept_connections(endpoint: Endpoint, raft: RaftServer, handle: ControlHandle) {
    while let Some(connection) = endpoint.accept().await {
        let raft = raft.clone();
        let handle = handle.clone();
        // Health: serves one inbound connection.
        endpoint.runtime(connection.alpn).spawn(async move {
            match connection.alpn {
                Alpn::Raft => raft.serve(connection).await,
                Alpn::Link => control::serve_link(handle, connection).await,
            }
        });
    }
}

/// Makes a diverged replica unready. If no majority agrees, it is unknown which replica is wrong, and the node stays
/// ready, because all nodes becoming unready would be worse.
async fn watch_tables(mut agreement: watch::Receiver<Agreement>, health: Health) {
    let check = health::Check::new(health::Kind::Digests, "");
    loop {
        let now = agreement.borrow_and_update().clone();
        check.record(&if now == Agreement::Agrees { Ok(()) } else { Err(&now) });
        match now {
            Agreement::Agrees => health.met(Condition::Tables),
            Agreement::Differs { .. } => health.unmet(Condition::Tables, now.to_string()),
            Agreement::Undecided { .. } => health.met_but(Condition::Tables, now.to_string()),
        }
        if agreement.changed().await.is_err() {
            return;
        }
    }
}

/// Makes the node unready while its apply is stuck: its tables are stale, and as the leader it completes no write.
async fn watch_apply(mut is_stuck: watch::Receiver<bool>, health: Health) {
    loop {
        match *is_stuck.borrow_and_update() {
            true => {
                health.unmet(Condition::Apply, "applying the log stood still for 10 s, and has not caught up")
            }
            false => health.met(Condition::Apply),
        }
        if is_stuck.changed().await.is_err() {
            return;
        }
    }
}
