//! Describes the machine and the commit of a measurement.

use std::{fs, process::Command};

/// Returns a sentence with the machine, its load, and the commit.
pub fn conditions() -> String {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split_once(':').map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
    };
    let model = field(&read("/proc/cpuinfo"), "model name");
    let cores = cores();
    let memory = field(&read("/proc/meminfo"), "MemTotal");
    let memory = memory.trim_end_matches(" kB").parse().unwrap_or(0u64) >> 20;
    let load = read("/proc/loadavg").split(' ').next().unwrap_or_default().to_owned();
    let kernel = read("/proc/version").split_whitespace().take(3).collect::<Vec<_>>().join(" ");
    format!(
        "{cores} cores ({model}), {memory} GiB of memory, load {load} at the start; {kernel}, on {}.",
        commit()
    )
}

/// Describes the commit of the checkout in the current directory.
fn commit() -> String {
    let git = |arguments: &[&str]| {
        let answer = Command::new("git").args(arguments).output().ok()?;
        answer.status.success().then(|| String::from_utf8_lossy(&answer.stdout).trim().to_owned())
    };
    let Some(commit) = git(&["rev-parse", "--short", "HEAD"]) else { return "an unknown commit".into() };
    let changed = git(&["status", "--porcelain", "--", "*.rs"]).is_some_and(|files| !files.is_empty());
    if changed { format!("commit {commit} with changes") } else { format!("commit {commit}") }
}

/// Returns the number of cores that this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(0, usize::from)
}
