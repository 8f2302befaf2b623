//! The histograms of a push's way. One observation may stand for a million terminals, and costs the same as one for a
//! single terminal; the exporter's histograms would keep a million samples until the next scrape.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use metrics::{Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use super::page::Page;

/// Names and help.
const STAGES: [(&str, &str); 4] = [
    ("carillon_push_on_disk_seconds", "from accepted until a majority has it on disk, for each push"),
    ("carillon_push_applied_seconds", "from accepted until the leader has applied it, for each push"),
    ("carillon_push_written_seconds", "from accepted until its PUBLISH is written, for each terminal"),
    ("carillon_push_acknowledged_seconds", "from accepted until it is acknowledged, for each terminal"),
];
/// The same for all stages on all nodes, so that they can be summed and compared.
const BOUNDS: [f64; 17] =
    [0.000_5, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0];

/// In the order of [`STAGES`]. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Stages([Arc<Buckets>; STAGES.len()]);

#[derive(Debug, Default)]
struct Buckets {
    /// Not cumulative; the last is above all bounds.
    counts: [AtomicU64; BOUNDS.len() + 1],
    sum_us: AtomicU64,
}

impl HistogramFn for Buckets {
    fn record(&self, seconds: f64) {
        self.record_many(seconds, 1);
    }

    fn record_many(&self, seconds: f64, count: usize) {
        let count = count as u64;
        self.counts[BOUNDS.partition_point(|bound| *bound < seconds)].fetch_add(count, Ordering::Relaxed);
        self.sum_us.fetch_add(((seconds * 1e6).round() as u64).saturating_mul(count), Ordering::Relaxed);
    }
}

impl Stages {
    pub(super) fn show(&self, page: &mut Page) {
        for ((name, help), buckets) in STAGES.iter().zip(&self.0) {
            let (mut family, mut count) = (page.histogram(name, help), 0);
            let bounds = BOUNDS.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
            for (bound, within) in bounds.zip(&buckets.counts) {
                count += within.load(Ordering::Relaxed);
                family.part("_bucket", &[("le", &bound)], count);
            }
            family.part("_sum", &[], buckets.sum_us.load(Ordering::Relaxed) as f64 / 1e6);
            family.part("_count", &[], count);
        }
    }

    /// A recorder that keeps the stages here, and leaves everything else to `rest`.
    pub(super) fn before<R: Recorder>(&self, rest: R) -> impl Recorder + use<R> {
        Before { stages: self.clone(), rest }
    }
}

struct Before<R> {
    stages: Stages,
    rest: R,
}

impl<R: Recorder> Recorder for Before<R> {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, help: SharedString) {
        self.rest.describe_counter(key, unit, help);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, help: SharedString) {
        self.rest.describe_gauge(key, unit, help);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, help: SharedString) {
        self.rest.describe_histogram(key, unit, help);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.rest.register_counter(key, metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.rest.register_gauge(key, metadata)
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        match STAGES.iter().position(|(name, _)| *name == key.name()) {
            Some(stage) => Histogram::from_arc(Arc::clone(&self.stages.0[stage])),
            None => self.rest.register_histogram(key, metadata),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observation_counts_for_all_its_terminals_in_every_bucket_that_holds_it() {
        let stages = Stages::default();
        metrics::with_local_recorder(&stages.before(metrics::NoopRecorder), || {
            let written = metrics::histogram!("carillon_push_written_seconds");
            written.record_many(0.25, 1_000_000);
            written.record(500.0);
        });
        let mut page = Page::default();
        stages.show(&mut page);
        let text = page.into_text();
        for line in [
            "bucket{le=\"0.1\"} 0",
            "bucket{le=\"0.25\"} 1000000",
            "bucket{le=\"120\"} 1000000",
            "bucket{le=\"+Inf\"} 1000001",
            "sum 250500",
            "count 1000001",
        ] {
            assert!(text.contains(&format!("carillon_push_written_seconds_{line}\n")), "{line}: {text}");
        }
    }
}
