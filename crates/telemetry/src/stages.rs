//! Latency histograms for the four stages of a push: on disk, applied, written and acknowledged.
//!
//! One observation may stand for a million terminals, and costs the same as one for a single terminal. The exporter's own
//! histograms would keep a million samples until the next scrape.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use metrics::{Histogram, HistogramFn};

use super::page::Page;

/// The metric of each stage.
const STAGES: [&str; 4] = [
    "carillon_push_on_disk_seconds",
    "carillon_push_applied_seconds",
    "carillon_push_written_seconds",
    "carillon_push_acknowledged_seconds",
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
    /// Returns the number of acknowledgements in each bucket.
    pub(super) fn acknowledged(&self) -> Vec<u64> {
        self.0[3].counts.iter().map(|count| count.load(Ordering::Relaxed)).collect()
    }

    pub(super) fn show(&self, page: &mut Page) {
        for (name, buckets) in STAGES.iter().zip(&self.0) {
            let mut family = page.histogram(name);
            let mut count = 0;
            let bounds = BOUNDS.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
            for (bound, within) in bounds.zip(&buckets.counts) {
                count += within.load(Ordering::Relaxed);
                family.part("_bucket", &[("le", &bound)], count);
            }
            family.part("_sum", &[], buckets.sum_us.load(Ordering::Relaxed) as f64 / 1e6);
            family.part("_count", &[], count);
        }
    }

    /// The histogram of this name, if it is a stage.
    pub(super) fn histogram(&self, name: &str) -> Option<Histogram> {
        let stage = STAGES.iter().position(|of_stage| *of_stage == name)?;
        Some(Histogram::from(Arc::clone(&self.0[stage])))
    }
}

/// Estimates a quantile in seconds by linear interpolation within its bucket. Returns `None` for an empty histogram.
pub fn quantile(counts: &[u64], share: f64) -> Option<f64> {
    let mut left = counts.iter().map(|count| *count as f64).sum::<f64>() * share;
    let mut lower = 0.0;
    for (count, upper) in counts.iter().map(|count| *count as f64).zip(BOUNDS) {
        if count > 0.0 && left <= count {
            return Some(lower + (upper - lower) * left / count);
        }
        (left, lower) = (left - count, upper);
    }
    (left > 0.0).then_some(lower)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_within_its_bucket_and_at_the_last_bound_at_most() {
        assert_eq!(quantile(&[0, 0, 10], 0.5), Some(0.001_5));
        assert_eq!(quantile(&[[0; 17].as_slice(), &[4]].concat(), 0.5), Some(120.0));
        assert_eq!(quantile(&[0, 0], 0.5), None);
    }

    #[test]
    fn an_observation_counts_for_all_its_terminals_in_every_bucket_that_holds_it() {
        let stages = Stages::default();
        let written = stages.histogram("carillon_push_written_seconds").unwrap();
        written.record_many(0.25, 1_000_000);
        written.record(500.0);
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
