//! A recorder in front of the Prometheus exporter. It diverts the push latency histograms and feeds the history.

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use super::{History, stages::Stages};

/// Records the push latency histograms itself, and passes all other metrics to `rest`. `history` gets a copy of a few.
pub(super) struct Before<R> {
    pub(super) stages: Stages,
    pub(super) history: History,
    pub(super) rest: R,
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
        let counters = self.history.counters();
        counters
            .app_counter(key)
            .unwrap_or_else(|| counters.tee_counter(key, self.rest.register_counter(key, metadata)))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.history.counters().tee_gauge(key, self.rest.register_gauge(key, metadata))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.stages.histogram(key.name()).unwrap_or_else(|| self.rest.register_histogram(key, metadata))
    }
}
