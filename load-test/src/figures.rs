//! The figures and latencies that a scenario measured. The names of figures stay the same between versions.
//!
//! Each timed operation (`delivery`, `connect`, `push`) has figures such as `delivery p50` and `delivery max` in
//! microseconds, and its whole distribution in [`Outcome::latencies`](crate::outcome::Outcome).
//!
//! CPU time includes kernel time. Kernel memory is the growth of kernel objects and socket buffers on the whole
//! machine. Lost, duplicate and reordered messages are detected by sequence numbers in the payload.

use std::{collections::BTreeMap, time::Duration};

use crate::{latency::Latencies, outcome::Figure};

/// Connections per second.
pub(crate) const CONNECTIONS: &str = "connections";
pub(crate) const CPU_PER_CONNECTIONS: &str = "CPU-seconds per 1,000 connections";
/// The memory of the broker's processes, in KiB.
pub(crate) const RESIDENT_PER_CONNECTION: &str = "resident memory per connection";
/// In KiB, and only for a broker on this machine.
pub(crate) const KERNEL_PER_CONNECTION: &str = "kernel memory per connection, both ends";
pub(crate) const CONNECTIONS_LOST: &str = "connections lost";
/// Deliveries per second.
pub(crate) const DELIVERIES: &str = "deliveries";
pub(crate) const DELIVERIES_PER_CPU_SECOND: &str = "deliveries per CPU-second";
pub(crate) const CPU_PER_DELIVERIES: &str = "CPU-seconds per million deliveries";
pub(crate) const LOST: &str = "lost";
pub(crate) const DUPLICATES: &str = "duplicates";
pub(crate) const OUT_OF_ORDER: &str = "out of order";
/// Accepted pushes per second.
pub(crate) const PUSHES: &str = "accepted pushes";
pub(crate) const CPU_PER_PUSHES: &str = "CPU-seconds per million pushes";
pub(crate) const LEADER_CPU_PER_PUSHES: &str = "leader's CPU-seconds per million pushes";
pub(crate) const IDLE_CPU: &str = "CPU-seconds per idle minute";
/// In seconds since the node was killed.
pub(crate) const UNTIL_NEXT_PUSH: &str = "time until the next push was accepted";

/// Figures in the order in which they were added. Scenarios add the most important first.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) figures: Vec<Figure>,
    pub(crate) latencies: BTreeMap<String, Latencies>,
}

impl Findings {
    pub(crate) fn add(&mut self, name: &str, value: f64, unit: &str) {
        // A division by zero or an unknown input gives a value that is meaningless, and that JSON cannot hold.
        if value.is_finite() {
            self.figures.push(Figure { name: name.to_owned(), value, unit: unit.to_owned() });
        }
    }

    /// Adds the quantiles and the distribution of `times`, unless it is empty.
    pub(crate) fn add_times(&mut self, what: &str, times: Latencies) {
        if times.count() == 0 {
            return;
        }
        let mut add = |name: &str, time: Duration| {
            self.add(&format!("{what} {name}"), time.as_secs_f64() * 1e6, "µs");
        };
        add("p50", times.quantile(0.5));
        add("p99", times.quantile(0.99));
        add("p99.9", times.quantile(0.999));
        add("max", times.longest());
        self.latencies.insert(what.to_owned(), times);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_divided_by_nothing_is_left_out() {
        let mut found = Findings::default();
        found.add(DELIVERIES, f64::INFINITY, "/s");
        found.add_times("delivery", Latencies::default());
        assert!(found.figures.is_empty() && found.latencies.is_empty());
    }

    #[test]
    fn times_are_told_by_quantiles_and_kept_whole() {
        let (mut found, mut times) = (Findings::default(), Latencies::default());
        (1..=1000).for_each(|us| times.record_ns(us * 1000));
        found.add_times("push", times);
        let names: Vec<_> = found.figures.iter().map(|figure| figure.name.as_str()).collect();
        assert_eq!(names, ["push p50", "push p99", "push p99.9", "push max"]);
        assert!((found.figures[0].value - 500.0).abs() < 5.0);
        assert_eq!(found.latencies["push"].count(), 1000);
    }
}
