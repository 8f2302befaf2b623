//! Measures the resources that the server, the load generator and all other processes used during an interval.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{
    machine::Machine,
    server::{Processes, Threads, Usage},
};
use crate::outcome::ProcessTime;

/// The shortest interval with meaningful CPU shares, since the kernel counts CPU time in hundredths of a second.
const TELLING: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Meter {
    server: Processes,
    workers: Processes,
    coordinator: Processes,
    /// Whether the server is on this machine, in which case kernel memory covers both ends of each connection.
    is_local: bool,
}

/// The counters at the start of a measurement.
#[derive(Clone, Debug)]
pub(crate) struct Mark {
    at: Instant,
    server: Usage,
    server_threads: Vec<Threads>,
    workers: Usage,
    coordinator: Usage,
    machine: Machine,
}

/// The resources used since a mark. An unknown value is NaN, and figures computed from it are left out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// The CPU time of the server's processes, including kernel time.
    pub(crate) cpu_s: f64,
    pub(crate) resident_growth_kib: f64,
    pub(crate) kernel_growth_kib: f64,
    /// The share of the interval in which this process used a CPU.
    pub(crate) coordinator_busy: f64,
    /// The share of the machine's CPU time that went to anything but the server and the harness.
    pub(crate) noise: f64,
}

impl Meter {
    pub(crate) fn new(server: &[u32], workers: impl Iterator<Item = u32>, is_local: bool) -> Result<Self> {
        Ok(Self {
            server: Processes::new(server.iter().copied())?,
            workers: Processes::new(workers)?,
            coordinator: Processes::new([std::process::id()])?,
            is_local,
        })
    }

    pub(crate) fn server(&mut self) -> Usage {
        self.server.read()
    }

    pub(crate) fn mark(&mut self) -> Mark {
        Mark {
            at: Instant::now(),
            server: self.server.read(),
            server_threads: self.server.threads(),
            workers: self.workers.read(),
            coordinator: self.coordinator.read(),
            machine: Machine::read(),
        }
    }

    pub(crate) fn processes_since(&self, mark: &Mark) -> Vec<ProcessTime> {
        self.server.threads().iter().zip(&mark.server_threads).map(|(now, then)| now.since(then)).collect()
    }

    pub(crate) fn since(&mut self, mark: &Mark) -> Cost {
        let now = self.mark();
        let cpu_s = now.server.cpu_s - mark.server.cpu_s;
        let coordinator_s = now.coordinator.cpu_s - mark.coordinator.cpu_s;
        let ours_s = cpu_s + coordinator_s + now.workers.cpu_s - mark.workers.cpu_s;
        let others_s = now.machine.taken_s - mark.machine.taken_s - ours_s;
        let known = |value: f64, is_known: bool| if is_known { value } else { f64::NAN };
        let has_server = !self.server.is_empty();
        let elapsed = now.at.duration_since(mark.at);
        let is_long = elapsed >= TELLING;
        Cost {
            cpu_s: known(cpu_s, has_server),
            resident_growth_kib: known(growth(mark.server.resident_kib, now.server.resident_kib), has_server),
            kernel_growth_kib: known(growth(mark.machine.kernel_kib, now.machine.kernel_kib), self.is_local),
            coordinator_busy: known(coordinator_s / elapsed.as_secs_f64(), is_long),
            // A local server with unknown process ids would count as noise.
            noise: known(
                others_s / (now.machine.cpu_s - mark.machine.cpu_s),
                is_long && (has_server || !self.is_local),
            ),
        }
    }
}

fn growth(before_kib: u64, after_kib: u64) -> f64 {
    after_kib as f64 - before_kib as f64
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    #[test]
    fn what_a_server_elsewhere_took_is_not_known() {
        let mut meter = Meter::new(&[], iter::empty(), false).expect("this process runs");
        let mark = meter.mark();
        let cost = meter.since(&mark);
        assert!(cost.cpu_s.is_nan() && cost.resident_growth_kib.is_nan() && cost.kernel_growth_kib.is_nan());
    }
}
