//! Measures push latency when all nodes are far apart: first with the default settings, then with the settings that the
//! nodes recommend in their logs. Each time, ten pushes are timed before the leader is killed, and ten after.
//!
//! The delay between nodes applies from their start. Back-ends have no delay to any node, and the terminal connects to a
//! dedicated edge. `make ci-full` includes a short run.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use bench_report::Report;
use cluster_grpc::admin::{Audience, PushRequest, TerminalList, audience::Of};
use harness::{
    cluster::{Cluster, Listeners, READY_LIMIT, Setup, find_binary},
    network::{Line, Network},
};
use tokio::{task::JoinSet, time::sleep};

use super::failover::summary;
use crate::{
    api::Api,
    evidence::{Key, Origin, Push, Terminal},
    terminal::{Handle, Profile},
    world::World,
};

const NODES: [u64; 4] = [1, 2, 3, EDGE];
const EDGE: u64 = 4;
const TERMINAL: Terminal = Terminal(0);
const SETTINGS: [&str; 3] = ["heartbeat", "election_timeout_min", "election_timeout_max"];

const PUSHES: usize = 10;
/// Longer than a lease with the default settings, so that no push uses the lease that the previous one renewed.
const BETWEEN_PUSHES: Duration = Duration::from_millis(700);
/// Each push has one attempt.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
/// Every wait may take this time, plus this many round trips.
const PATIENCE: (Duration, u32) = (Duration::from_secs(5), 60);
const POLL: Duration = Duration::from_millis(50);

/// Needs [`harness::network::enter`].
pub(super) async fn run(
    dir: &Path,
    round_trips_ms: &[u64],
    idle_only: bool,
    report: &mut Report,
) -> Result<()> {
    let mut scene = Scene::start(dir).await?;
    for ms in round_trips_ms {
        let line = Line { delay_ms: Some(ms / 2..ms / 2 + 1), ..Line::default() };
        scene.cluster.switch()?.set_between(&NODES, &line);
        scene.patience = PATIENCE.0 + PATIENCE.1 * Duration::from_millis(*ms);
        scene.measure(idle_only, &format!("{ms} ms, default settings"), report).await?;
        let Some(named) = scene.named()? else {
            report.note(&format!("{ms} ms: the logs name no settings"));
            continue;
        };
        report.note(&format!("{ms} ms: the logs name {}", named.join(", ")));
        let settings = format!("[raft]\n{}", named.join("\n"));
        scene
            .cluster
            .nodes
            .iter()
            .filter(|node| node.control)
            .try_for_each(|node| node.add_config(&settings))?;
        scene.measure(idle_only, &format!("{ms} ms, named settings"), report).await?;
        scene.cluster.nodes.iter().try_for_each(|node| node.remove_config(&settings))?;
    }
    Ok(())
}

struct Scene {
    cluster: Cluster,
    world: Arc<World>,
    patience: Duration,
    /// How long each log was when the nodes were last started.
    logged: Vec<usize>,
    _terminal: Handle,
}

impl Scene {
    async fn start(dir: &Path) -> Result<Self> {
        let setup = Setup {
            binary: find_binary()?,
            control: 3,
            edges: 1,
            listeners: Listeners::default(),
            settings: "",
        };
        let mut cluster = Cluster::prepare_in(dir, &setup, Some(Network::new(0)?)).await?;
        cluster.begin(&setup.binary).await?;
        let token = Api::new(&cluster)?.credentials(&[TERMINAL]).await?.pop().context("no credential")?;
        let world = Arc::new(World::default());
        let edge = cluster.node(EDGE);
        world.set_calm(true);
        let terminal =
            Handle::start(Profile::of(TERMINAL), token, vec![edge.at(edge.ports.mqtt)], world.clone(), 0);
        Ok(Self { cluster, world, patience: PATIENCE.0, logged: Vec::new(), _terminal: terminal })
    }

    async fn measure(&mut self, idle_only: bool, case: &str, report: &mut Report) -> Result<()> {
        self.restart().await?;
        self.sample(&format!("{case}, idle"), report).await?;
        if !idle_only && let Some(leader) = self.wait(async || self.leader().await).await {
            self.cluster.node(leader).kill().await?;
            self.sample(&format!("{case}, leader killed"), report).await?;
        }
        Ok(())
    }

    async fn restart(&mut self) -> Result<()> {
        self.logged.clear();
        for node in &mut self.cluster.nodes {
            node.kill().await?;
            self.logged.push(fs::read(node.log_path())?.len());
        }
        self.cluster.heal()?;
        for node in &mut self.cluster.nodes {
            node.wait_for("/livez", READY_LIMIT).await?;
        }
        Ok(())
    }

    /// Waits for the cluster to be ready, and then times pushes even if it is not.
    async fn sample(&self, case: &str, report: &mut Report) -> Result<()> {
        let started = Instant::now();
        let ready = self.wait(async || self.ready().await).await.map_or("not ready", |()| "ready");
        report.add(&format!("{case}: {ready} after"), [started.elapsed()]);
        let (accepted, took): (BTreeSet<_>, Vec<_>) = self.push().await?.into_iter().unzip();
        let delivered = || {
            let received = self.world.evidence().receptions.iter().map(|reception| reception.key).collect();
            accepted.intersection(&received).count()
        };
        self.wait(async || (delivered() == accepted.len()).then_some(())).await;
        let counts = format!("{} of {PUSHES} accepted, {} delivered", accepted.len(), delivered());
        report.add(&format!("{case}: {counts}; median"), summary(&took).map(|(median, _)| median));
        Ok(())
    }

    /// Pushes at each running node in turn. Returns the accepted pushes, and how long each call took.
    async fn push(&self) -> Result<Vec<(Key, Duration)>> {
        let api = Arc::new(Api::patient(&self.cluster, ATTEMPT_LIMIT)?);
        let mut calls = JoinSet::new();
        let running = self.cluster.nodes.iter().enumerate().filter(|(_, node)| node.is_running());
        for (place, _) in running.cycle().take(PUSHES) {
            sleep(BETWEEN_PUSHES).await;
            let key = self.world.propose(Push::new(Origin::Identity, [TERMINAL].into()));
            let api = api.clone();
            let started = Instant::now();
            calls.spawn(async move {
                api.push_at(place, request(key)).await.ok().map(|_| (key, started.elapsed()))
            });
        }
        Ok(calls.join_all().await.into_iter().flatten().collect())
    }

    async fn wait<T>(&self, look: impl AsyncFn() -> Option<T>) -> Option<T> {
        let deadline = Instant::now() + self.patience;
        loop {
            let found = look().await;
            if found.is_some() || Instant::now() > deadline {
                return found;
            }
            sleep(POLL).await;
        }
    }

    async fn leader(&self) -> Option<u64> {
        for node in &self.cluster.nodes {
            if node.metric("carillon_raft_is_leader").await.is_ok_and(|leads| leads > 0.0) {
                return Some(node.id);
            }
        }
        None
    }

    /// Returns `Some` if there is a leader and all running nodes are ready.
    async fn ready(&self) -> Option<()> {
        self.leader().await?;
        for node in self.cluster.nodes.iter().filter(|node| node.is_running()) {
            node.is_ready().await.then_some(())?;
        }
        Some(())
    }

    /// Returns the first settings that a log has recommended since the nodes were started.
    fn named(&self) -> Result<Option<Vec<String>>> {
        for (node, from) in self.cluster.nodes.iter().zip(&self.logged) {
            let log = fs::read(node.log_path())?;
            if let Some(named) = String::from_utf8_lossy(&log[*from..]).lines().find_map(settings) {
                return Ok(Some(named));
            }
        }
        Ok(None)
    }
}

/// Returns the settings that a log line recommends, as config lines. Values are copied unchanged, as an operator would.
fn settings(line: &str) -> Option<Vec<String>> {
    let setting = |name| {
        let value = line.split_once(&format!("`raft.{name}` to "))?.1.split([' ', ',']).next()?;
        Some(format!("{name} = \"{value}\""))
    };
    SETTINGS.into_iter().map(setting).collect()
}

fn request(key: Key) -> PushRequest {
    let audience = Of::Terminals(TerminalList { ids: vec![TERMINAL.to_string()] });
    PushRequest {
        audience: Some(Audience { of: Some(audience) }),
        topic: "news/0".into(),
        payload: key.payload(),
        qos: 1,
        ..PushRequest::default()
    }
}
