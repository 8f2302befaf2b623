//! The result of a run. The table, the `--json` output and reports are all made from it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::latency::Latencies;

/// The start of the warning that the harness, rather than the server, limited the rate.
pub(crate) const HARNESS_WAS_BUSY: &str = "the load generator limited the rate";

/// One run of one scenario against one broker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The name of the subcommand.
    pub(crate) scenario: String,
    /// The broker's name, which `--name` sets.
    pub(crate) broker: String,
    /// The command that repeats the run.
    pub(crate) command: String,
    /// Seconds since the Unix epoch.
    pub(crate) began_at_s: u64,
    /// The run's settings as names and values, such as clients, QoS and payload.
    pub(crate) conditions: Vec<(String, String)>,
    /// The most important figure comes first.
    pub(crate) figures: Vec<Figure>,
    /// The distribution for each timed operation, such as `delivery`, `connect` or `push`.
    pub(crate) latencies: BTreeMap<String, Latencies>,
    pub(crate) seconds: Vec<Second>,
    /// The CPU time of the server's processes in the last measured part of the run.
    #[serde(default)]
    pub(crate) processes: Vec<ProcessTime>,
    /// Reasons to doubt the result, such as a busy harness, a busy machine or lost messages.
    pub(crate) warnings: Vec<String>,
}

/// A number with a name that stays the same between versions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Figure {
    pub(crate) name: String,
    pub(crate) value: f64,
    /// For example `/s`, `µs` or `KiB`; empty for counts.
    pub(crate) unit: String,
}

/// The sample of one second of a run, for the plots.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Second {
    /// Seconds since the run began.
    pub(crate) at_s: f64,
    pub(crate) connected: u64,
    /// `published` and `received` count only this second.
    pub(crate) published: u64,
    pub(crate) received: u64,
    /// CPU time of the broker's processes in this second, kernel time included.
    pub(crate) server_cpu_s: f64,
    pub(crate) server_resident_kib: u64,
}

/// CPU time of one of the server's processes, kernel time included.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ProcessTime {
    pub(crate) pid: u32,
    pub(crate) cpu_s: f64,
    /// The CPU-seconds of the threads with each name, oldest first. Threads that have exited count only in `cpu_s`.
    pub(crate) threads: BTreeMap<String, Vec<f64>>,
}

impl Outcome {
    pub(crate) fn figure(&self, name: &str) -> Option<f64> {
        self.figures.iter().find(|figure| figure.name == name).map(|figure| figure.value)
    }
}
