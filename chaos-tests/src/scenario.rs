//! Runs faults one after another, and heals and probes the cluster after each.

use std::{
    net::Ipv4Addr,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cluster_proto::Level;
use rand::{RngExt, rngs::StdRng};
use tokio::time::sleep;
use wake_mocks::{Mock, Settings};

use crate::{
    api::Api,
    disturb::disturb,
    faults::{Fault, Kind, Schedule, Step},
    features::{ClusterSettings, Crowd, People, Sleepers},
    operations::{Opening, issue_send_token},
    run::{Report, Run, setup},
};
use harness::{
    cluster::{Cluster, Node, find_binary},
    network::{self, Network},
};

const UNRELEASED_SETTINGS: &str = "[push]\npublish_retention = \"10s\"\n";
/// How often a fault that must interrupt work in steps may come too late for that.
const INTERRUPTION_ATTEMPTS: u32 = 5;

/// When a run ends.
#[derive(Clone, Copy, Debug)]
pub enum Length {
    /// After so many faults.
    Faults(usize),
    /// With the first fault that ends after so long.
    Time(Duration),
}

/// A run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Decides schedule, audiences and who is offline (not the timing of processes).
    pub seed: u64,
    /// When it ends.
    pub length: Length,
    /// How many terminals.
    pub terminals: u32,
    /// What happens, each of them before any comes again. Those of networks need [`harness::network::enter`].
    pub faults: Vec<Fault>,
    /// Everything the nodes write; kept when something is wrong.
    pub dir: PathBuf,
}

/// A seed nobody chose.
pub fn random_seed() -> u64 {
    rand::make_rng::<StdRng>().random()
}

/// Runs it. An error is a failure too: something did not happen within its limit.
pub async fn run(options: &Options, mut tell: impl FnMut(String)) -> Result<Report> {
    let opening = Opening::choose(options.seed, &options.faults, &find_binary()?)?;
    let mut faults = options.faults.clone();
    if opening.lacks_releases {
        faults.retain(|fault| *fault != Fault::Upgrade);
        tell("upgrades are left out: CARILLON_RELEASED names no released program".to_owned());
    }
    if opening.joins {
        faults.retain(|fault| *fault != Fault::ReplaceAuthority);
        tell("the cluster is created with `carillon setup` and `carillon join`, and keeps its CA".to_owned());
    }
    let (cluster, mock, settings) = start(options, &opening).await?;
    let api = Api::new(&cluster)?;
    let mut run = Run::start(cluster, api, options.terminals, options.seed, Some(settings)).await?;
    let nodes = run.cluster.nodes.len();
    let now = jiff::Timestamp::now();
    let program = opening.binary.display();
    let terminals = options.terminals;
    tell(format!("{nodes} nodes of {program} and {terminals} terminals are up at {now:.3}"));
    let started = Instant::now();
    let mut tell = |what: String| tell(format!("{:4} s  {what}", started.elapsed().as_secs()));
    open(&mut run, &opening, &mut tell).await.map_err(|error| run.explain(error))?;
    let level = run.api.cluster_status().await?.level;
    let is_level_8 = level >= Level::V0_3.number();
    let mut sleepers = if is_level_8 {
        Some(Box::pin(Sleepers::start(&run.cluster, &mock)).await.context("wakes")?)
    } else {
        None
    };
    let mut people = if is_level_8 {
        Some(Box::pin(People::start(&run.cluster, &mock, level)).await.context("people")?)
    } else {
        None
    };
    let mut crowd = if level >= Level::V0_4.number() {
        Some(Crowd::start(&run.cluster, &run.api).await.context("the crowd")?)
    } else {
        None
    };
    let mut schedule = Schedule::new(options.seed, &faults).beginning_with(opening.first_fault());
    let mut put_off = None;
    for faults in 0.. {
        let over = match options.length {
            Length::Faults(count) => faults >= count,
            Length::Time(time) => started.elapsed() >= time,
        };
        let is_early = matches!(options.length, Length::Time(time) if started.elapsed() < time / 2);
        let Some(step) = next(&mut schedule, &mut put_off, is_early).filter(|_| !over) else { break };
        for attempt in 1.. {
            run.set_restless();
            let healed = Box::pin(endure(&mut run, sleepers.as_mut(), people.as_mut(), crowd.as_mut(), step))
                .await
                .with_context(|| format!("{step}"));
            tell(format!("{step}: {}", healed.map_err(|error| run.explain(error))?));
            let must_interrupt = crowd.as_mut().filter(|_| Crowd::must_be_interrupted_by(step.fault));
            let Some((crowd, moment)) = must_interrupt.zip(run.moment.take()) else { break };
            if crowd.was_unfinished_at(moment).await.context("the crowd")? {
                tell("that fault interrupted work in steps".to_owned());
                break;
            }
            ensure!(attempt < INTERRUPTION_ATTEMPTS, "{step} never interrupted work in steps");
        }
    }
    if let Some(sleepers) = sleepers {
        tell(Box::pin(sleepers.finish(&run.cluster, &run.api, &mock)).await.context("wakes")?);
    }
    let report = run.finish().await?;
    tell("all pushes settled".to_owned());
    Ok(report)
}

/// The fault that needs a long log is put off while the run is early: the load makes a part of that log, and gives the
/// snapshot something to hold.
fn next(schedule: &mut Schedule, put_off: &mut Option<Step>, is_early: bool) -> Option<Step> {
    let mut step = put_off.take_if(|_| !is_early).or_else(|| schedule.next());
    if is_early && step.is_some_and(|step| step.fault == Fault::CutSnapshot) {
        *put_off = std::mem::replace(&mut step, schedule.next());
    }
    step.or_else(|| put_off.take())
}

/// With what the faults need, and nothing else.
async fn start(options: &Options, opening: &Opening) -> Result<(Cluster, Mock, ClusterSettings)> {
    let binary = &opening.binary;
    let needs = |kinds: &[Kind]| options.faults.iter().any(|fault| kinds.contains(&fault.kind()));
    let network = needs(&[Kind::Networks]).then(|| Network::new(options.seed)).transpose()?;
    let mut cluster = Cluster::prepare_in(&options.dir, &setup(binary), network).await?;
    if needs(&[Kind::Power, Kind::Disks, Kind::Clocks]) {
        cluster.nodes.iter_mut().try_for_each(|node| node.ensure_machine().map(drop))?;
    }
    let ip = if cluster.network.is_some() { network::own_address() } else { Ipv4Addr::LOCALHOST };
    let mock = Mock::with(Settings { ip, ignores_times: true, ..Settings::default() });
    for node in &mut cluster.nodes {
        node.unreleased_config = Some(mock.node_config() + UNRELEASED_SETTINGS);
    }
    let settings = ClusterSettings::prepare(&mut cluster, opening.is_released)?;
    opening.begin(&mut cluster).await?;
    Ok((cluster, mock, settings))
}

/// The features are on from the beginning, or else as soon as the cluster is upgraded.
async fn open(run: &mut Run, opening: &Opening, tell: impl FnMut(String)) -> Result<()> {
    if run.api.cluster_status().await?.level >= Level::V0_2.number() {
        run.start_features().await?;
        opening.perform(run, tell).await?;
    } else {
        opening.perform(run, tell).await?;
        run.start_features().await?;
    }
    if let Some(mut settings) = run.settings.take_if(|settings| settings.awaits_upgrade) {
        // Requiring certificates closes the connections over TLS.
        run.set_restless();
        settings.after_upgrade(&run.cluster).await.context("the cluster's settings")?;
        run.settings = Some(settings);
        run.recover().await?;
    }
    run.start_tenants().await?;
    issue_send_token(run).await
}

/// One fault, healed and probed. Says how it went.
async fn endure(
    run: &mut Run,
    mut sleepers: Option<&mut Sleepers>,
    mut people: Option<&mut People>,
    mut crowd: Option<&mut Crowd>,
    step: Step,
) -> Result<String> {
    run.cluster.nodes.iter_mut().for_each(Node::must_stay);
    sleep(step.calm).await;
    if let Some(people) = &mut people {
        Box::pin(people.before(&run.cluster, step.fault)).await.context("people")?;
    }
    if let Some(sleepers) = &mut sleepers {
        run.lost_period = sleepers.before(&run.cluster, &run.api, step.fault).await.context("wakes")?;
    }
    if let Some(crowd) = &mut crowd {
        crowd.before(&run.api, step.fault).await.context("the crowd")?;
        run.crowd_backlog = crowd.backlog().to_vec();
    }
    let seen = disturb(run, step.fault, step.lasts).await?;
    let recovered = run.recover().await?;
    if let Some(crowd) = crowd {
        crowd.after(&run.api).await.context("the crowd")?;
    }
    if let Some(sleepers) = sleepers {
        sleepers.after(&run.cluster, &run.api, step.fault).await.context("wakes")?;
    }
    if let Some(people) = people {
        Box::pin(people.after(&run.cluster, step.fault)).await.context("people")?;
    }
    Ok(format!("{seen}; {recovered}"))
}
