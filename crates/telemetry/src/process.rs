//! The `process_*` metrics (CPU, memory, threads and files), under the names that Prometheus client libraries use.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use rustix::{
    process::{Resource, getrlimit},
    time::{ClockId, clock_gettime},
};

use super::page::Page;

const STATUS: &str = "/proc/self/status";
const OPEN_FILES: &str = "/proc/self/fd";
const COUNT_EVERY: Duration = Duration::from_secs(2);
/// Counting rests this many times as long as it took.
const REST_FACTOR: u32 = 50;

/// The state behind the process metrics. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Process {
    started: SystemTime,
    /// 0: not known.
    open_files: Arc<AtomicU64>,
}

impl Process {
    pub(super) fn new() -> Self {
        Self { started: SystemTime::now(), open_files: Arc::new(count_open_files().into()) }
    }

    /// Counts open files in the background, because before Linux 6.2 a count has to list every descriptor.
    pub(super) async fn keep_counting(&self) {
        loop {
            let began = Instant::now();
            let count = tokio::task::spawn_blocking(count_open_files).await;
            self.open_files.store(count.unwrap_or(0), Ordering::Relaxed);
            tokio::time::sleep(COUNT_EVERY.max(began.elapsed() * REST_FACTOR)).await;
        }
    }

    /// What cannot be read is left out.
    pub(super) fn show(&self, page: &mut Page) {
        page.counter("process_cpu_seconds_total").is(cpu_time().as_secs_f64());
        let started = self.started.duration_since(UNIX_EPOCH).unwrap_or_default();
        page.gauge("process_start_time_seconds").is(started.as_secs_f64());
        let status = fs::read_to_string(STATUS).unwrap_or_default();
        let bytes = |name| field(&status, name).map(|kib| kib * 1024);
        let open = Some(self.open_files.load(Ordering::Relaxed)).filter(|open| *open > 0);
        for (name, value) in [
            ("process_resident_memory_bytes", bytes("VmRSS:")),
            ("process_virtual_memory_bytes", bytes("VmSize:")),
            ("process_threads", field(&status, "Threads:")),
            ("process_open_fds", open),
            ("process_max_fds", getrlimit(Resource::Nofile).current),
        ] {
            if let Some(value) = value {
                page.gauge(name).is(value);
            }
        }
    }
}

pub(super) fn cpu_time() -> Duration {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(cpu.tv_sec as u64, cpu.tv_nsec as u32)
}

pub(super) fn resident_bytes() -> Option<u64> {
    Some(field(&fs::read_to_string(STATUS).ok()?, "VmRSS:")? * 1024)
}

fn field(status: &str, name: &str) -> Option<u64> {
    status.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Newer kernels report the number as the size of the directory.
fn count_open_files() -> u64 {
    match fs::metadata(OPEN_FILES).map_or(0, |directory| directory.len()) {
        0 => fs::read_dir(OPEN_FILES).map_or(0, |files| files.count() as u64),
        count => count,
    }
}
