//! What `carillon-chaos` and `carillon-load` need around a run: signal handling, a directory and a network.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use harness::network;
use tokio::{
    runtime::Runtime,
    signal::unix::{SignalKind, signal},
};

/// Drops `work` at SIGINT or SIGTERM. That kills its processes, including paused ones, which would otherwise stay.
pub async fn until_interrupted<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut interrupt = signal(SignalKind::interrupt()).context("install the SIGINT handler")?;
    let mut terminate = signal(SignalKind::terminate()).context("install the SIGTERM handler")?;
    tokio::select! {
        result = work => return result,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    bail!("interrupted")
}

/// Runs `work` in the given directory, or else in a temporary one that is kept only if `work` fails.
pub fn run_in(given: Option<PathBuf>, work: impl AsyncFnOnce(&Path) -> Result<()>) -> Result<()> {
    let temporary = env::temp_dir().join(format!("carillon-chaos-{}", std::process::id()));
    Runtime::new()?.block_on(until_interrupted(Box::pin(work(given.as_ref().unwrap_or(&temporary)))))?;
    if given.is_none() {
        fs::remove_dir_all(temporary)?;
    }
    Ok(())
}

/// Executes this program again in its own network namespace, if that is allowed. Call this before any thread starts.
#[allow(clippy::print_stdout, reason = "the reason belongs to the run's output")]
pub fn enter_network() {
    if let Err(error) = network::enter() {
        println!("networks are left out, because this machine does not allow network namespaces: {error:#}");
    }
}
