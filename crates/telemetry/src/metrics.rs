//! Installs the process's metrics recorder and renders `/metrics`. The names of the API's own metrics are here too.

use std::time::{Duration, Instant};

use metrics::{describe_counter, describe_gauge, describe_histogram};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use net::version;
use tokio::sync::watch;

use super::{
    History,
    catalog::{self, Kind},
    page::Page,
    process::Process,
    recorder::Before,
    stages::Stages,
};

/// Calls that got a response. Labels: `method` (one of the API's), `code` (a gRPC status code's name).
pub const API_CALLS_TOTAL: &str = "carillon_api_calls_total";
/// How long calls took until the response began. Label: `method`.
pub const API_CALL_SECONDS: &str = "carillon_api_call_seconds";
/// Calls forwarded to another node.
pub const API_FORWARDED_TOTAL: &str = "carillon_api_forwarded_total";
/// Calls that ended with an unknown outcome.
pub const API_UNKNOWN_TOTAL: &str = "carillon_api_unknown_outcomes_total";
/// 1. Labels: `version`, `commit` (empty where it is not known).
pub const BUILD_INFO: &str = "carillon_build_info";

/// From a cached response (a fifth of a millisecond) to a call that waited for an election.
const SECONDS_BUCKETS: [f64; 14] =
    [0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0];
/// How often histograms are drained while nobody scrapes; without it they grow.
const UPKEEP_EVERY: Duration = Duration::from_secs(5);
/// Cluster-wide metrics older than this are not exported, because the task that renders them is stuck.
const CLUSTER_AGE_MAX: Duration = Duration::from_secs(10);

/// All metrics of this process. Clones share them.
#[derive(Clone, Debug)]
pub struct Metrics {
    recorded: PrometheusHandle,
    stages: Stages,
    history: History,
    process: Process,
    of_cluster: watch::Sender<Option<(Instant, String)>>,
}

/// Installs the process's recorder, once. Every histogram is named `…_seconds`.
pub fn install() -> Result<Metrics, BuildError> {
    let recorder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS_BUCKETS)?
        .build_recorder();
    let all = Metrics::new(recorder.handle());
    let recorder = Before { stages: all.stages.clone(), history: all.history(), rest: recorder };
    if metrics::set_global_recorder(recorder).is_err() {
        tracing::warn!(
            target: "api::telemetry::metrics",
            "another metrics recorder is already installed; /metrics will lack most metrics"
        );
    }
    describe();
    metrics::gauge!(BUILD_INFO, "version" => version::NUMBER, "commit" => version::commit()).set(1.0);
    Ok(all)
}

impl Metrics {
    pub(super) fn new(recorded: PrometheusHandle) -> Self {
        Self {
            recorded,
            stages: Stages::default(),
            history: History::default(),
            process: Process::new(),
            of_cluster: watch::Sender::default(),
        }
    }

    /// Returns the samples of the last six hours.
    pub fn history(&self) -> History {
        self.history.clone()
    }

    /// Returns the body of `/metrics`. It waits for no other task, and takes no longer with more terminals.
    pub(super) fn render(&self, is_ready: bool) -> String {
        let mut page = Page::default();
        page.gauge("carillon_ready").is(u8::from(is_ready));
        show_health(&mut page);
        self.stages.show(&mut page);
        self.process.show(&mut page);
        let text = super::retired::omit(&self.recorded.render()) + &page.into_text();
        let of_cluster = self.of_cluster.borrow();
        text + of_cluster
            .as_ref()
            .filter(|(at, _)| at.elapsed() < CLUSTER_AGE_MAX)
            .map_or("", |(_, text)| text)
    }

    /// Replaces the cluster-wide metrics.
    pub(super) fn tell_of_cluster(&self, page: Page) {
        self.of_cluster.send_replace(Some((Instant::now(), page.into_text())));
    }

    /// Does the background work between scrapes until the future is dropped.
    pub(super) async fn keep_up(&self) {
        let drain = async {
            loop {
                tokio::time::sleep(UPKEEP_EVERY).await;
                self.recorded.run_upkeep();
            }
        };
        tokio::join!(self.process.keep_counting(), self.history.keep_counting(&self.stages), drain);
    }
}

fn show_health(page: &mut Page) {
    let mut gauge = page.gauge("carillon_health");
    for health::Reading { kind, app, name, severity, .. } in health::readings() {
        gauge.with(&[("code", &kind.code()), ("app", &app), ("name", &name)], severity as u8);
    }
}

/// Registers the help text of every metric. The exporter shows it only once the metric has been recorded.
fn describe() {
    for metric in catalog::all() {
        match metric.kind {
            Kind::Counter => describe_counter!(metric.name, metric.help()),
            Kind::Gauge => describe_gauge!(metric.name, metric.help()),
            Kind::Histogram => describe_histogram!(metric.name, metric.help()),
        }
    }
}
