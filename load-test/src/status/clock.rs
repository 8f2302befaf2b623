//! Measures the elapsed time and the CPU time of work on this thread.

use std::time::{Duration, Instant};

use bench_report::Value;
use rustix::time::{ClockId, clock_gettime};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    pub(super) wall: Duration,
    /// The CPU time of this thread.
    pub(super) cpu: Duration,
    /// The CPU time of the whole process, which includes the database's flushes and compactions.
    pub(super) process: Duration,
}

impl Cost {
    pub(super) fn of<T>(work: impl FnOnce() -> T) -> (T, Self) {
        let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
        let (wall, cpu, process) =
            (Instant::now(), read(ClockId::ThreadCPUTime), read(ClockId::ProcessCPUTime));
        let done = work();
        let cost = Self {
            wall: wall.elapsed(),
            cpu: read(ClockId::ThreadCPUTime).saturating_sub(cpu),
            process: read(ClockId::ProcessCPUTime).saturating_sub(process),
        };
        (done, cost)
    }

    pub(super) fn add(&mut self, other: Self) {
        self.wall += other.wall;
        self.cpu += other.cpu;
        self.process += other.process;
    }

    /// Returns how many of `count` items are done per CPU-second of this thread.
    pub(super) fn rate(&self, count: u32) -> Value<'static> {
        Value(f64::from(count) / self.cpu.as_secs_f64().max(1e-9), "/s")
    }
}
