//! The steps that all runs share: start terminals and load on a cluster, wait for recovery and send a probe push after
//! each fault, let all pushes settle, and run the checks.
//!
//! Three nodes with both roles and one edge serve MQTT 3.1.1 and 5 terminals, most with persistent sessions, some with
//! wills or retained messages. Back-ends push to ids, tags, topics, online terminals and everyone, with urgency, short
//! lifetimes, collapse keys, schedules, paces and stages. All features are on:
//!
//! - Terminals publish to a topic that goes to a shared subscription, over a bridge to a real mosquitto, into the event
//!   stream and to a webhook.
//! - A client of mosquitto publishes inward over the same bridge.
//! - Receipts go to a second webhook.
//! - One terminal in five logs in by password, and an ACL rule forbids one topic.
//! - Pushes have labels, and use a token with the scope `send`.
//!
//! Once the cluster has level 8, these are added:
//!
//! - One terminal belongs to a password user, and two users share another (`--user-prefix`, `--share-ids`).
//! - A second app has a token step with `--require`, `--user-claim` and `--relabel`. Its terminals have ids of the first
//!   app, and subscribe to all of its topics. The app drops forbidden publishes.
//! - An intruder keeps trying these ids as another user, and with a token that lacks the required claim.
//! - A third app uses wakes, inboxes, fallbacks, metadata and recall notices.
//!
//! A run that begins at level 9 also has recalls, overlapping subscriptions with a copy each, and large messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Error, Result, anyhow, ensure};
use cluster_proto::Level;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{task::JoinSet, time::sleep};

use crate::{
    api::Api,
    checks,
    evidence::{Digest, Evidence, FinalStatus, Key, Look, Probe, State, Terminal, now_ms},
    features::{self, ClusterSettings, Features, Moment, Tenants},
    load::{Load, push_to, push_to_online},
    terminal::{Handle, PASSWORD, Profile, retained},
    world::World,
};
use harness::cluster::{Cluster, Listeners, Node, Setup, wait_until};

/// Terminals that want to be must be connected within this once every node is ready.
const ONLINE_LIMIT: Duration = Duration::from_secs(30);
/// Every accepted push must be settled within this once every node is ready and every terminal connected.
const QUIET_LIMIT: Duration = Duration::from_secs(60);
/// A probe is given up after this; the promise is less (see the check).
const PROBE_LIMIT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(20);
/// One terminal in so many is offline through a disturbance and its probe.
const OFFLINE_ONE_IN: u32 = 8;
/// Each waits for a round of the control group, which many can share.
const READERS: usize = 64;
/// So many of the newest pushes are waited for first: reading all of a long run takes longer than they may.
const WAITED_FOR: usize = 2_000;
/// Violations printed of each kind.
const VIOLATIONS_EACH: usize = 5;

/// Whoever looks at retained messages is nobody's terminal.
pub(crate) const LISTENERS: Listeners = Listeners { anonymous: true, websocket: false };

/// A snapshot is due early, for nodes that need one. In a network of their own, nodes post to another address.
const SETTINGS: &str = "[raft]\nsnapshot_every = 1000\n[webhook]\nallow_http = true\n";

/// The cluster of every run with faults.
pub(crate) fn setup(binary: &Path) -> Setup<'static> {
    let listeners = Listeners { websocket: true, ..LISTENERS };
    Setup { binary: binary.to_owned(), control: 3, edges: 1, listeners, settings: SETTINGS }
}

/// What a run found.
#[derive(Debug)]
pub struct Report {
    /// Broken promises; empty is a pass.
    pub violations: Vec<String>,
    /// Pushes accepted.
    pub accepted: usize,
    /// Messages that terminals received.
    pub receptions: usize,
    /// How much arrived at the other ends of the features, if they were on.
    pub features: Option<String>,
}

/// A cluster at work. Dropping it kills the nodes.
#[derive(Debug)]
pub struct Run {
    /// Its nodes, to be disturbed.
    pub cluster: Cluster,
    /// How the load calls them.
    pub api: Arc<Api>,
    /// For whatever is left to chance.
    pub rng: StdRng,
    world: Arc<World>,
    handles: Vec<Handle>,
    load: Load,
    seed: u64,
    features: Option<Features>,
    tenants: Option<Tenants>,
    pub(crate) settings: Option<ClusterSettings>,
    /// How many receptions and probes there were after the last disturbance.
    told: (usize, usize),
    /// The pushes that were being settled in steps when the current fault began.
    pub(crate) crowd_backlog: Vec<u64>,
    /// When the current fault killed the leader or took its backup.
    pub(crate) moment: Option<Moment>,
    /// What must happen between the backup and the loss of the cluster, if the next fault is a restore.
    pub(crate) lost_period: Option<features::LostPeriod>,
}

impl Run {
    /// Connects so many terminals and begins to push. The nodes must let clients in without credentials, too.
    /// With `settings` for a new cluster, the run first waits for level 9, and then checks everything that the level promises.
    pub(crate) async fn start(
        mut cluster: Cluster,
        api: Api,
        terminals: u32,
        seed: u64,
        mut settings: Option<ClusterSettings>,
    ) -> Result<Self> {
        let is_level_9 = settings.as_ref().is_some_and(|settings| !settings.awaits_upgrade);
        let mut edges: Vec<_> = cluster.machines().map(|node| node.at(node.ports.mqtt)).collect();
        if let Some(settings) = &mut settings {
            edges.extend(settings.start(&mut cluster).await.context("the cluster's settings")?);
        }
        let api = Arc::new(api);
        let world = Arc::new(World::default());
        world.evidence().is_level_9 = is_level_9;
        let terminals: Vec<Terminal> = (0..terminals).map(Terminal).collect();
        api.register(&terminals).await?;
        let tokens = api.credentials(&terminals).await?;
        let start = |(terminal, token)| {
            let profile = if is_level_9 { Profile::at_level_9(terminal) } else { Profile::of(terminal) };
            Handle::start(profile, token, edges.clone(), world.clone(), seed)
        };
        let handles: Vec<Handle> = terminals.iter().copied().zip(tokens).map(start).collect();
        wait_online(&handles, &world).await?;
        wait_subscribed(&terminals, &world).await?;
        let load = Load::start(&api, &world, &terminals, seed);
        Ok(Self {
            cluster,
            api,
            rng: StdRng::seed_from_u64(seed),
            world,
            handles,
            load,
            seed,
            features: None,
            tenants: None,
            settings,
            told: (0, 0),
            crowd_backlog: Vec::new(),
            moment: None,
            lost_period: None,
        })
    }

    /// Turns on all [features], which the first release lacks.
    pub(crate) async fn start_features(&mut self) -> Result<()> {
        let terminals: Vec<Terminal> = self.handles.iter().map(|handle| handle.terminal).collect();
        self.features = Some(
            Box::pin(Features::start(&self.cluster, &self.api, &self.world, &terminals, self.seed)).await?,
        );
        Ok(())
    }

    /// Adds owners and a second app, if the cluster has the level for them. The operator's program must have it too.
    pub(crate) async fn start_tenants(&mut self) -> Result<()> {
        let level = self.api.cluster_status().await?.level;
        if level >= Level::V0_3.number() {
            self.tenants = Some(Box::pin(Tenants::start(&self.cluster, &self.world, level)).await?);
        }
        Ok(())
    }

    /// Returns a moment before which everything that anyone confirmed is in the cluster's log.
    pub(crate) async fn checkpoint(&self) -> Result<u64> {
        let at_ms = now_ms();
        features::wait_passed(&self.world, at_ms).await?;
        Ok(at_ms)
    }

    /// Before a disturbance: terminals publish and hang up, and some stay away until the next.
    pub fn set_restless(&mut self) {
        self.world.set_calm(false);
        for handle in &self.handles {
            handle.set_online(!self.rng.random_ratio(1, OFFLINE_ONE_IN));
        }
    }

    /// Gives the terminals without a password new credentials, for their next connections.
    pub(crate) async fn renew_credentials(&self) -> Result<()> {
        let mut terminals: Vec<Terminal> = self.handles.iter().map(|handle| handle.terminal).collect();
        terminals.retain(|terminal| self.world.credential(*terminal).as_deref() != Some(PASSWORD));
        self.world.hand_out(terminals.iter().copied().zip(self.api.credentials(&terminals).await?));
        Ok(())
    }

    /// A position of the log that includes everything answered until now: that of a new push's status.
    pub(crate) async fn log_position(&self) -> Result<u64> {
        let key = push_to(&self.api, &self.world, [Terminal(0)].into()).await?;
        let id = self.world.evidence().pushes[&key].ids.first().copied().context("a push without an id")?;
        Ok(self.api.status_response(id).await?.with_context(|| format!("push {id} is not found"))?.log_index)
    }

    /// Where the run records what it sees.
    pub(crate) fn world(&self) -> &World {
        &self.world
    }

    /// Adds the losses and panics so far to an error that ends the run.
    pub(crate) fn explain(&self, error: Error) -> Error {
        let mut found = checks::certain(&self.world.evidence(), VIOLATIONS_EACH);
        found.extend(self.cluster.panics().unwrap_or_default());
        if found.is_empty() {
            error
        } else {
            anyhow!("{error:#}\nviolations before this error:\n  {}", found.join("\n  "))
        }
    }

    /// After it: all nodes must become ready, terminals connected, and whoever is must be reached. Says how it went.
    pub async fn recover(&mut self) -> Result<String> {
        self.load.check().context("the load")?;
        let healing = Instant::now();
        self.cluster.heal()?;
        self.cluster.wait_ready().await?;
        let ready_ms = healing.elapsed().as_millis();
        self.world.set_calm(true);
        wait_online(&self.handles, &self.world).await?;
        let probe_ms = self.probe().await?;
        self.look().await?;
        for node in self.cluster.nodes.iter().filter(|_| self.features.is_some()) {
            features::check_guards(node, &self.world).await?;
        }
        if let Some(settings) = self.settings.as_ref().filter(|settings| !settings.awaits_upgrade) {
            settings.check(&self.cluster).await?;
        }
        if let Some(tenants) = &mut self.tenants {
            tenants.probe(&self.cluster, &self.world).await?;
        }
        let digests = Api::new(&self.cluster)?.digests().await;
        self.world.evidence().digests.extend(digests);
        self.cluster.nodes.iter_mut().try_for_each(Node::tidy)?;
        let went = format!("ready again after {ready_ms} ms, a push reached everyone in {probe_ms} ms");
        Ok([vec![went], self.untimely()].concat().join("; BROKEN: "))
    }

    fn untimely(&mut self) -> Vec<String> {
        let evidence = self.world.evidence();
        let (receptions, probes) =
            std::mem::replace(&mut self.told, (evidence.receptions.len(), evidence.probes.len()));
        checks::untimely(&evidence, receptions, probes)
    }

    /// Pushes to everybody connected, by name and as whoever is online; how long until the last of them had both.
    async fn probe(&self) -> Result<u128> {
        let api = &self.api;
        let world = &self.world;
        let connected = self.world.online();
        let started = Instant::now();
        let from = world.evidence().receptions.len();
        let named = push_to(api, world, connected.clone()).await?;
        let named = Probe { key: named, accepted_at_ms: now_ms(), connected };
        self.wait_arrived(&named, from, started).await;
        // Only now: a CONNECT that waited in a paused node may take a terminal's place for a moment, and it is not online then.
        wait_online(&self.handles, world).await?;
        let online = push_to_online(api, world, named.connected.clone()).await?;
        let online = Probe { key: online, accepted_at_ms: now_ms(), ..named.clone() };
        self.wait_arrived(&online, from, started).await;
        world.evidence().probes.extend([named, online]);
        Ok(started.elapsed().as_millis())
    }

    async fn wait_arrived(&self, probe: &Probe, from: usize, started: Instant) {
        while started.elapsed() < PROBE_LIMIT && !self.has_arrived(probe, from) {
            sleep(POLL).await;
        }
    }

    fn has_arrived(&self, probe: &Probe, from: usize) -> bool {
        let evidence = self.world.evidence();
        let newest = evidence.receptions[from..].iter();
        let have: BTreeSet<_> = newest
            .filter(|reception| reception.key == probe.key)
            .map(|reception| reception.terminal)
            .collect();
        probe.connected.is_subset(&have)
    }

    /// What somebody new is told of what terminals retained.
    async fn look(&mut self) -> Result<()> {
        let place = self.rng.random_range(0..self.cluster.nodes.len());
        let kept = self.world.evidence().retained();
        let is_all = |found: &BTreeSet<Key>| {
            let evidence = self.world.evidence();
            let by: BTreeSet<_> = found.iter().filter_map(|key| evidence.retained_by(*key)).collect();
            kept.keys().all(|terminal| by.contains(terminal))
        };
        let node = &self.cluster.nodes[place];
        let found = retained(node.at(node.ports.mqtt), is_all).await?;
        self.world.evidence().looks.push(Look { kept, found });
        Ok(())
    }

    /// No more pushes, everybody on: every accepted one must settle. Then the nodes are stopped, and everything is judged.
    pub async fn finish(mut self) -> Result<Report> {
        self.load.finish().await.context("the load")?;
        if let Some(features) = &mut self.features {
            features.stop_publishing().await;
        }
        self.world.set_calm(true);
        self.cluster.heal()?;
        self.cluster.wait_ready().await?;
        self.handles.iter().for_each(|handle| handle.set_online(true));
        wait_online(&self.handles, &self.world).await?;
        let api = Arc::new(Api::of_leader(&self.cluster).await?);
        let finals = final_statuses(&api, &self.world).await?;
        self.world.evidence().finals = finals;
        look_for_lost(&api, &self.world).await?;
        wait_complete(&self.world).await;
        let backlog = match &mut self.tenants {
            Some(tenants) => tenants.finish(&self.world).await,
            None => Ok(()),
        };
        let health = crate::health::wait_until_clear(&api, &self.cluster.spares).await;
        // Their logins write to the log, which must stand still for the digests.
        drop(self.tenants);
        let digests = equal_positions(&self.cluster).await?;
        if let Some(features) = self.features {
            features.finish(&self.api, &self.world).await?;
        }
        drop(self.handles);
        let mut evidence = std::mem::take(&mut *self.world.evidence());
        evidence.digests.extend(digests);
        let mut report = judge(&evidence, self.cluster).await?;
        let errors = [backlog, health].into_iter().filter_map(Result::err);
        report.violations.extend(errors.map(|error| format!("{error:#}")));
        Ok(report)
    }
}

/// Until everybody who wants to be connected is.
async fn wait_online(handles: &[Handle], world: &World) -> Result<()> {
    let deadline = Instant::now() + ONLINE_LIMIT;
    loop {
        let online = world.online();
        let missing: Vec<_> = handles
            .iter()
            .filter(|handle| handle.wants_online() && !online.contains(&handle.terminal))
            .map(|handle| format!("{}: {}", handle.terminal, world.why_offline(handle.terminal)))
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "terminals still not connected {ONLINE_LIMIT:?} after all nodes were ready: {missing:?}"
        );
        sleep(POLL).await;
    }
}

/// Until every persistent session has its subscriptions, so that no restore can lose them.
async fn wait_subscribed(terminals: &[Terminal], world: &World) -> Result<()> {
    let profiles =
        || terminals.iter().map(|terminal| Profile::of(*terminal)).filter(|profile| profile.persistent);
    let is_subscribed = |profile: Profile| {
        profile.filters.iter().all(|filter| world.subscribers(filter).contains(&profile.terminal))
    };
    wait_until("terminals subscribe", ONLINE_LIMIT, async || Ok(profiles().all(is_subscribed).then_some(())))
        .await
}

async fn final_statuses(api: &Arc<Api>, world: &World) -> Result<BTreeMap<Key, FinalStatus>> {
    let known: Vec<(Key, u64)> = world.evidence().kept_ids().collect();
    let deadline = Instant::now() + QUIET_LIMIT;
    let mut unsettled = read_all(api, &known[known.len().saturating_sub(WAITED_FOR)..], deadline).await?;
    unsettled.retain(|_, status| is_pending(status));
    let mut finals = read_all(api, &known, deadline).await?;
    finals.extend(unsettled);
    let not_found = known.iter().filter(|(key, _)| !finals.contains_key(key));
    world.evidence().not_found.extend(not_found.map(|(_, id)| id));
    Ok(finals)
}

/// Asks for every push that a rollback lost.
async fn look_for_lost(api: &Api, world: &World) -> Result<()> {
    let lost: Vec<u64> = world.evidence().lost_ids().collect();
    for id in lost {
        if api.find(id).await?.is_some() {
            world.evidence().found_again.insert(id);
        }
    }
    Ok(())
}

async fn read_all(
    api: &Arc<Api>,
    pushes: &[(Key, u64)],
    deadline: Instant,
) -> Result<BTreeMap<Key, FinalStatus>> {
    let mut readers = JoinSet::new();
    for reader in 0..READERS {
        let mine: Vec<_> = pushes.iter().copied().skip(reader).step_by(READERS).collect();
        readers.spawn(read_final(api.clone(), mine, deadline));
    }
    let mut finals = BTreeMap::new();
    while let Some(read) = readers.join_next().await {
        finals.extend(read??);
    }
    Ok(finals)
}

async fn read_final(
    api: Arc<Api>,
    pushes: Vec<(Key, u64)>,
    deadline: Instant,
) -> Result<Vec<(Key, FinalStatus)>> {
    let mut finals = Vec::with_capacity(pushes.len());
    for (key, id) in pushes {
        let mut status = api.final_status(id).await?;
        while status.as_ref().is_some_and(is_pending) && Instant::now() < deadline {
            sleep(POLL).await;
            status = api.final_status(id).await?;
        }
        finals.extend(status.map(|status| (key, status)));
    }
    Ok(finals)
}

fn is_pending(status: &FinalStatus) -> bool {
    status.counts.by_state.get(&State::Pending).is_some_and(|count| *count > 0)
}

/// Replicas reach the same position when nothing is proposed; the digests found there are compared by the check.
async fn equal_positions(cluster: &Cluster) -> Result<Vec<Digest>> {
    let api = Api::new(cluster)?;
    let deadline = Instant::now() + QUIET_LIMIT;
    loop {
        let digests = api.digests().await;
        let equal = digests.len() >= voters(cluster)
            && digests.windows(2).all(|pair| pair[0].applied == pair[1].applied);
        if equal || Instant::now() > deadline {
            return Ok(digests);
        }
        sleep(POLL).await;
    }
}

fn voters(cluster: &Cluster) -> usize {
    cluster.nodes.iter().filter(|node| node.control).count()
}

/// What terminals published, wills too, has no id to ask for: it has come when it was received. The check tells what
/// did not.
async fn wait_complete(world: &World) {
    let deadline = Instant::now() + QUIET_LIMIT;
    while !checks::is_complete(&world.evidence()) && Instant::now() < deadline {
        sleep(10 * POLL).await;
    }
}

async fn judge(evidence: &Evidence, cluster: Cluster) -> Result<Report> {
    let mut violations = checks::violations(evidence, VIOLATIONS_EACH);
    violations.extend(positions(evidence, &cluster));
    violations.extend(cluster.panics()?);
    if let Err(error) = cluster.stop().await {
        violations.push(format!("{error:#}"));
    }
    Ok(Report {
        violations,
        accepted: evidence.pushes.values().filter(|push| push.accepted).count(),
        receptions: evidence.receptions.len(),
        features: evidence.features.summary(),
    })
}

/// Without digests of all replicas at one position, agreement would have been checked on nothing.
fn positions(evidence: &Evidence, cluster: &Cluster) -> Option<String> {
    let voters = voters(cluster);
    let last = evidence.digests.iter().rev().take(voters);
    let mut positions: Vec<u64> = last.map(|digest| digest.applied).collect();
    let told = positions.len();
    positions.dedup();
    (told < voters || positions.len() > 1)
        .then(|| format!("replicas did not reach one position: {positions:?}"))
}

/// The id of one of the nodes that are so.
pub(crate) fn pick(run: &mut Run, which: impl Fn(&Node) -> bool) -> Result<u64> {
    let ids: Vec<u64> = run.cluster.nodes.iter().filter(|node| which(node)).map(|node| node.id).collect();
    ensure!(!ids.is_empty(), "no such node");
    Ok(ids[run.rng.random_range(0..ids.len())])
}
