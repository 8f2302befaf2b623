//! The resource limits and resource usage of the worker process.

use std::fs;

use anyhow::{Context as _, ensure};
use rustix::{
    param::page_size,
    process::{Resource, Rlimit, getrlimit, setrlimit},
    time::{ClockId, clock_gettime},
};

/// A generous allowance for open files other than connections.
const OTHER_FILES: u64 = 100;

/// Raises the limit of open files to its maximum. Fails if that is too low for `clients`.
pub(super) fn make_room(clients: u64) -> anyhow::Result<()> {
    let most = getrlimit(Resource::Nofile).maximum;
    if let Some(most) = most {
        ensure!(
            clients + OTHER_FILES <= most,
            "{clients} clients do not fit into one process, which may open only {most} files; raise --processes"
        );
    }
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })
        .context("raise the limit of open files")
}

pub(super) fn cpu_s() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

pub(super) fn resident_kib() -> u64 {
    let pages = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let resident = pages.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok());
    resident.unwrap_or(0) * page_size() as u64 / 1024
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_do_not_fit_are_refused_with_what_to_do() {
        let error = make_room(u64::MAX / 2).expect_err("more than any limit");
        assert!(error.to_string().contains("--processes"));
        make_room(1).expect("room for one");
    }

    #[test]
    fn this_process_takes_time_and_memory() {
        assert!(cpu_s() > 0.0 && resident_kib() > 0);
    }
}
