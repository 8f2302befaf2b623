//! A rolling upgrade from a released version, while back-ends push and terminals connect and disconnect.
//!
//! The runs start from every release. Three control nodes and two edges are upgraded under the chaos
//! load: followers first, leader first, or edges first. Halfway, one node is downgraded and a node of the old release
//! joins. All chaos checks must hold, and no node may respond with an error. Finally the level must rise, owners and the
//! second app are added, and the old binary must refuse the data without changing it.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cluster_proto::Level;
use tokio::time::sleep;
use tonic::Code;

use crate::{
    api::{Api, Experience, Failure},
    evidence::now_ms,
    long_log,
    run::{LISTENERS, Report, Run},
};
use harness::cluster::{Cluster, Node, Setup};

/// A call waits for a leader at its node for 5 seconds; a back-end that hangs up before makes more calls than it must.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
/// How long the load runs undisturbed before each node is stopped.
const CALM: Duration = Duration::from_millis(700);

/// A snapshot is due early, for a newcomer that needs one.
const SETTINGS: &str = "[raft]\nsnapshot_every = 1000\n[webhook]\nallow_http = true\n";

/// All control nodes must have known a level for 10 seconds before it is raised.
const RAISED_LIMIT: Duration = Duration::from_secs(60);
/// How long a program may take to find out that it cannot read its data.
const REFUSED_LIMIT: Duration = Duration::from_secs(30);
const REFUSAL: &str = "holds tables of version";
const POLL: Duration = Duration::from_millis(100);

/// Which nodes get the new release first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Control nodes that follow, the leader, edges: as the manual has it.
    FollowersFirst,
    /// Whoever leads, again and again; then edges.
    LeaderFirst,
    /// Edges, control nodes that follow, the leader.
    EdgesFirst,
}

impl Order {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::FollowersFirst, Self::LeaderFirst, Self::EdgesFirst];

    /// The lowest is next.
    fn rank(self, control: bool, leads: bool) -> u8 {
        match (self, control, leads) {
            (Self::LeaderFirst, true, leads) => u8::from(!leads),
            (Self::EdgesFirst, false, _) => 0,
            (_, true, leads) => 1 + u8::from(leads),
            (_, false, _) => 3,
        }
    }
}

/// What may happen half way, when two control nodes have the new release.
#[derive(Clone, Copy, Debug, Default)]
pub struct Detours {
    /// One of them goes back to the old release.
    pub back: bool,
    /// A node of the old release is added while one of the new release leads.
    pub newcomer: Option<Newcomer>,
}

/// What it is brought up to date with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Newcomer {
    /// The whole log.
    WithLog,
    /// A snapshot: the log was cut. That takes a GiB of it on every control node.
    WithSnapshot,
}

/// An upgrade.
#[derive(Clone, Debug)]
pub struct Options {
    /// Decides audiences and who is offline.
    pub seed: u64,
    /// How many terminals.
    pub terminals: u32,
    /// Everything the nodes write; kept when something is wrong.
    pub dir: PathBuf,
    /// What all nodes run at first.
    pub old: PathBuf,
    /// What all nodes run in the end.
    pub new: PathBuf,
    /// Who comes first.
    pub order: Order,
    /// What else happens.
    pub detours: Detours,
}

/// Runs it. An error is a failure too: something did not happen within its limit.
pub async fn run(options: &Options, mut tell: impl FnMut(String)) -> Result<Report> {
    let mut upgrade = Upgrade::start(options).await?;
    let started = Instant::now();
    let mut tell = |what: String| tell(format!("{:4} s  {what}", started.elapsed().as_secs()));
    while let Some(id) = upgrade.next().await? {
        tell(upgrade.replace(id, &options.new).await?);
        if upgrade.is_half_way() {
            upgrade.detours(id, &mut tell).await?;
        }
    }
    tell(upgrade.wait_raised().await?);
    upgrade.run.cluster.set_binary(&options.new);
    upgrade.run.start_tenants().await?;
    tell(upgrade.try_old_release().await?);
    let experience = upgrade.run.api.experience().clone();
    let mut report = upgrade.run.finish().await?;
    tell(format!("all pushes settled; {}", summary(&experience)));
    report.violations.extend(refusals(&experience, &upgrade.old_transfer_ms));
    Ok(report)
}

struct Upgrade<'a> {
    options: &'a Options,
    run: Run,
    /// Nodes with the new release.
    done: Vec<u64>,
    took_detours: bool,
    /// When an old node transferred its leadership. 0.1.0 and 0.2.0 do not finish their proposals first.
    old_transfer_ms: Range<u64>,
}

impl<'a> Upgrade<'a> {
    async fn start(options: &'a Options) -> Result<Self> {
        let cluster = Cluster::start_from(&options.dir, &old_release(options, 3, 2)).await?;
        let api = Api::patient(&cluster, ATTEMPT_LIMIT)?;
        let mut run = Run::start(cluster, api, options.terminals, options.seed, None).await?;
        if run.api.cluster_status().await?.level >= Level::V0_2.number() {
            run.start_features().await?;
        }
        Ok(Self { options, run, done: Vec::new(), took_detours: false, old_transfer_ms: 0..0 })
    }

    /// The node whose turn it is.
    async fn next(&self) -> Result<Option<u64>> {
        let leader = self.run.api.leader().await?;
        let left = self.run.cluster.nodes.iter().filter(|node| !self.done.contains(&node.id));
        let next = left.min_by_key(|node| self.options.order.rank(node.control, node.id == leader));
        Ok(next.map(|node| node.id))
    }

    /// SIGTERM, the other program, ready. Says how it went.
    async fn replace(&mut self, id: u64, binary: &Path) -> Result<String> {
        self.run.set_restless();
        sleep(CALM).await;
        let leads = if self.run.api.leader().await? == id { ", the leader," } else { "" };
        let node = self.run.cluster.node(id);
        node.stop().await?;
        node.set_binary(binary);
        self.done.retain(|done| *done != id);
        let release = if binary == self.options.new {
            self.done.push(id);
            "new"
        } else {
            "old"
        };
        let recovered = self.run.recover().await;
        let recovered = recovered.with_context(|| format!("node {id}{leads} got the {release} release"))?;
        Ok(format!("node {id}{leads} got the {release} release; {recovered}"))
    }

    fn is_half_way(&self) -> bool {
        let control = |node: &&Node| node.control && self.done.contains(&node.id);
        !self.took_detours && self.run.cluster.nodes.iter().filter(control).count() == 2
    }

    async fn detours(&mut self, last: u64, tell: &mut impl FnMut(String)) -> Result<()> {
        self.took_detours = true;
        if self.options.detours.back {
            tell(self.replace(last, &self.options.old).await?);
            tell(self.replace(last, &self.options.new).await?);
        }
        if let Some(newcomer) = self.options.detours.newcomer {
            tell(self.add_old(last, newcomer).await?);
        }
        Ok(())
    }

    /// Adds a node of the old release while `leader`, of the new one, leads.
    async fn add_old(&mut self, leader: u64, newcomer: Newcomer) -> Result<String> {
        let operator = self.options.new.clone();
        let old_release_leads = !self.done.contains(&self.run.api.leader().await?);
        let began_ms = now_ms();
        self.run.cluster.operate(&operator, &["transfer-leader", &leader.to_string()]).await?;
        let ended_ms = now_ms();
        if old_release_leads && self.run.api.cluster_status().await?.level < Level::V0_3.number() {
            self.old_transfer_ms = began_ms..ended_ms;
        }
        if newcomer == Newcomer::WithSnapshot {
            long_log::make(&self.run.cluster).await?;
        }
        self.run.set_restless();
        let id = self.run.cluster.add_control(&old_release(self.options, 0, 0)).await?;
        ensure!(
            self.run.api.leader().await? == leader,
            "node {leader} lost leadership while node {id} was added"
        );
        let recovered = self.run.recover().await?;
        Ok(format!(
            "node {id}, of the old release, was added {newcomer:?} while node {leader} led; {recovered}"
        ))
    }

    /// Until the cluster does what the new release can do.
    async fn wait_raised(&self) -> Result<String> {
        let deadline = Instant::now() + RAISED_LIMIT;
        loop {
            let status = self.run.api.cluster_status().await?;
            if status.level == Level::NEWEST.number() && status.upgrade.is_empty() {
                return Ok(format!("the cluster is at level {}", status.level));
            }
            ensure!(
                Instant::now() < deadline,
                "the level was not raised within {RAISED_LIMIT:?}: {status:?}"
            );
            sleep(POLL).await;
        }
    }

    /// Somebody gives a control node the old release when it is too late: it refuses the data, and harms nothing.
    async fn try_old_release(&mut self) -> Result<String> {
        self.run.set_restless();
        let node = self.run.cluster.node(1);
        node.stop().await?;
        node.set_binary(&self.options.old);
        node.start()?;
        let ended = node.wait_end(REFUSED_LIMIT).await?;
        let log = fs::read_to_string(node.log_path())?;
        ensure!(!ended.success() && log.contains(REFUSAL), "the old release exited with {ended}: {log}");
        node.set_binary(&self.options.new);
        Ok(format!("the old release refused the data of node 1; {}", self.run.recover().await?))
    }
}

fn old_release(options: &Options, control: u64, edges: u64) -> Setup<'static> {
    Setup { binary: options.old.clone(), control, edges, listeners: LISTENERS, settings: SETTINGS }
}

fn summary(experience: &Experience) -> String {
    let Experience { answered, longest, failures } = experience;
    let answers = failures.iter().filter(|failure| failure.is_answer).count();
    format!(
        "{answered} calls completed, the slowest after {} ms; {} attempts found their node down, {answers} got an error \
         response",
        longest.as_millis(),
        failures.len() - answers
    )
}

/// A back-end goes to another node where one is gone; but a node that answers must not refuse.
fn refusals(experience: &Experience, old_transfer_ms: &Range<u64>) -> Vec<String> {
    let is_expected = |failure: &Failure| {
        failure.status.code() == Code::Unknown && old_transfer_ms.contains(&failure.at_ms)
    };
    let answers = experience.failures.iter().filter(|failure| failure.is_answer && !is_expected(failure));
    answers.map(|failure| format!("a call was refused: {failure:?}")).collect()
}
