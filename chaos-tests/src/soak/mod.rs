//! The soak test, which checks that a cluster can run indefinitely.
//!
//! Three nodes with a retention of 5 s get [standard pushes](standard_push) for 50 users with two connected devices each,
//! in batches and in single calls, and terminals' QoS 1 messages of 256 bytes for 100 other terminals.
//! Other clients connect, subscribe and disconnect; each leaves a delayed will and a session that expires.
//!
//! The run first sends as fast as delivery allows, and prints the **highest sustained rate**: that of 30 s with purging
//! under way. No periodic task may then be overdue by more than 5 s plus three times the latency at that rate. The run
//! then holds half of that rate, and takes a sample every 5 s. It fails if a request is refused, if a message or will has
//! not arrived 30 s after the end, if the rate falls short by a tenth, or if a line fitted to the second half (Theil-Sen)
//! rises by more than both of these:
//!
//! | measurement | share of its median | amount |
//! | --- | --- | --- |
//! | disk of all nodes | 20 % | 64 MiB |
//! | resident memory of all nodes | 10 % | 32 MiB |
//! | the most overdue task | 20 % | 1 s |
//! | accepted messages that have not arrived | 50 % | 500 |
//! | 99th percentile from sending to arrival | 50 % | 20 ms |

mod flow;
mod sample;
mod traffic;
mod trend;

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use tokio::time::{Instant, sleep, sleep_until};

use self::{
    flow::Flow,
    sample::{MEASUREMENTS, Sample},
    traffic::Traffic,
    trend::Trend,
};
use harness::cluster::{Cluster, Listeners, wait_until};

const SETTINGS: &str = "[push]\nretention = \"5s\"\n[receipts]\nretention = \"5s\"\n";
/// Longer than the retention, so that every task has begun its work.
const WARM_UP: Duration = Duration::from_secs(15);
const MEASURE_RATE_FOR: Duration = Duration::from_secs(30);
/// If a task is further behind at the end of that time, the rate cannot be sustained.
const OVERDUE_MAX_S: f64 = 5.0;
/// So many commits are allowed on top of it: at the highest rate, a task's steps queue behind the traffic.
const OVERDUE_COMMITS: f64 = 3.0;
const SAMPLE_EVERY: Duration = Duration::from_secs(5);
const SAMPLES_PER_LINE: u32 = 6;
/// The share of the intended rate that a run must reach.
const RATE_HELD: f64 = 0.9;
/// After the load has stopped.
const ARRIVES_WITHIN: Duration = Duration::from_secs(30);

/// Pushes, terminals' messages and sessions a second.
type Rates = [f64; 3];

/// Runs for `length` after the highest rate is measured.
pub async fn run(dir: &Path, length: Duration, mut tell: impl FnMut(String)) -> Result<()> {
    let listeners = Listeners { anonymous: true, websocket: false };
    let cluster = Cluster::start_tuned(dir, 3, 0, listeners, SETTINGS).await?;
    let (traffic, mut tasks) = Traffic::start(&cluster).await?;
    let failures = tokio::select! {
        failures = soak(&cluster, &traffic, length, &mut tell) => failures?,
        Some(ended) = tasks.join_next() => {
            ended??;
            bail!("a load task ended early");
        }
    };
    tasks.shutdown().await;
    let failures = [failures, cluster.panics()?].concat();
    cluster.stop().await?;
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    tell("nothing trends upward".to_owned());
    Ok(())
}

/// Returns what failed.
async fn soak(
    cluster: &Cluster,
    traffic: &Traffic,
    length: Duration,
    tell: &mut impl FnMut(String),
) -> Result<Vec<String>> {
    let intended = highest_rates(cluster, traffic, tell).await?.map(|rate| rate / 2.0);
    traffic.flows().into_iter().zip(intended).for_each(|(flow, rate)| flow.limit(rate));
    let meter = Meter::start(traffic);
    let mut samples = Vec::new();
    for n in 1..=(length.as_secs() / SAMPLE_EVERY.as_secs()) as u32 {
        sleep_until(meter.began + n * SAMPLE_EVERY).await;
        let sample = sample::take(cluster, traffic).await?;
        if n % SAMPLES_PER_LINE == 0 {
            tell(format!("{:>5} s: {}", meter.began.elapsed().as_secs(), sample::describe(&sample)));
        }
        samples.push(sample);
    }
    let held = meter.rates(traffic);
    tell(format!("held for {} s: {}", length.as_secs(), describe(held)));
    let mut failures = upward_trends(&samples, tell)?;
    if held.iter().zip(intended).any(|(held, intended)| *held < RATE_HELD * intended) {
        failures.push(format!("the rate was not sustained; expected {}", describe(intended)));
    }
    failures.extend(losses(traffic, tell).await);
    Ok(failures)
}

/// Stops the load, and returns what was refused or did not arrive.
async fn losses(traffic: &Traffic, tell: &mut impl FnMut(String)) -> Vec<String> {
    traffic.flows().into_iter().for_each(Flow::stop);
    let missing_wills = || traffic.sessions.done().saturating_sub(traffic.wills());
    let has_arrived = async || Ok((traffic.undelivered() == 0 && missing_wills() == 0).then_some(()));
    // What is missing then is reported below.
    let _ = wait_until("everything arrives", ARRIVES_WITHIN, has_arrived).await;
    tell(format!("{} wills of {} sessions arrived", traffic.wills(), traffic.sessions.done()));
    let counts = [
        (traffic.flows().map(Flow::failed).iter().sum(), "requests were refused"),
        (traffic.undelivered(), "messages did not arrive"),
        (missing_wills(), "wills did not arrive"),
    ];
    counts
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect()
}

async fn highest_rates(cluster: &Cluster, traffic: &Traffic, tell: &mut impl FnMut(String)) -> Result<Rates> {
    sleep(WARM_UP).await;
    let meter = Meter::start(traffic);
    sleep(MEASURE_RATE_FOR).await;
    let (rates, (task, overdue_s)) = (meter.rates(traffic), sample::most_overdue(cluster).await?);
    tell(format!(
        "highest sustained rate: {}; most overdue task: {task}, by {overdue_s:.1} s",
        describe(rates)
    ));
    ensure!(rates.iter().all(|rate| *rate > 0.0), "one kind of traffic has a rate of zero");
    let latency_s = traffic.take_latency().unwrap_or_default().as_secs_f64();
    ensure!(
        overdue_s <= OVERDUE_MAX_S + OVERDUE_COMMITS * latency_s,
        "the task {task} does not keep up with the highest rate"
    );
    Ok(rates)
}

fn upward_trends(samples: &[Sample], tell: &mut impl FnMut(String)) -> Result<Vec<String>> {
    let mut upward = Vec::new();
    for (at, (name, unit, tolerance)) in MEASUREMENTS.into_iter().enumerate() {
        let series: Vec<_> = samples.iter().map(|sample| sample[at]).collect();
        let trend = Trend::of_second_half(&series).context("the run is too short to show a trend")?;
        tell(format!(
            "{name} in the second half: median {:.1} {unit}, trend {:+.1}",
            trend.median, trend.rise
        ));
        if trend.is_upward(tolerance) {
            upward.push(format!("{name} trends upward"));
        }
    }
    Ok(upward)
}

fn describe([pushes, messages, sessions]: Rates) -> String {
    let all = pushes + messages;
    format!(
        "{all:.0} messages a second ({pushes:.0} pushes, {messages:.0} from terminals), and {sessions:.0} sessions"
    )
}

/// Measures the rates from its start on.
struct Meter {
    began: Instant,
    done: [u64; 3],
}

impl Meter {
    fn start(traffic: &Traffic) -> Self {
        Self { began: Instant::now(), done: traffic.flows().map(Flow::done) }
    }

    fn rates(&self, traffic: &Traffic) -> Rates {
        let done = traffic.flows().map(Flow::done);
        let seconds = self.began.elapsed().as_secs_f64();
        std::array::from_fn(|at| (done[at] - self.done[at]) as f64 / seconds)
    }
}
