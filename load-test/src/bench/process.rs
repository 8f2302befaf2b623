//! Runs child processes with a time limit, and stops them when this process gets SIGINT or SIGTERM.

use std::{
    process::{Child, ExitStatus},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

/// The time between SIGTERM and SIGKILL.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// The interval at which a child process is polled.
const LOOK: Duration = Duration::from_millis(20);

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Makes SIGINT and SIGTERM interrupt the waits in this module instead of ending the process, so that it can clean up.
pub(super) fn catch_signals() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let entered = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt()).context("install the SIGINT handler")?;
    let mut terminate = signal(SignalKind::terminate()).context("install the SIGTERM handler")?;
    drop(entered);
    thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        });
        INTERRUPTED.store(true, Ordering::Relaxed);
    });
    Ok(())
}

pub(super) fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// Waits for the child to exit. Stops it and fails after `limit`, or on a signal.
pub(super) fn wait(child: &mut Child, limit: Duration) -> Result<ExitStatus> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if is_interrupted() || Instant::now() > deadline {
            stop(child);
            if is_interrupted() {
                bail!("interrupted");
            }
            bail!("the process did not finish within {} s", limit.as_secs());
        }
        thread::sleep(LOOK);
    }
}

/// Waits until `is_ready` returns true. Fails if the child exits, after `limit`, or on a signal.
pub(super) fn wait_ready(child: &mut Child, limit: Duration, is_ready: impl Fn() -> bool) -> Result<()> {
    let deadline = Instant::now() + limit;
    while !is_ready() {
        if let Some(status) = child.try_wait()? {
            bail!("the process exited with {status}");
        }
        if is_interrupted() {
            bail!("interrupted");
        }
        if Instant::now() > deadline {
            bail!("the server was not ready within {} s", limit.as_secs());
        }
        thread::sleep(LOOK);
    }
    Ok(())
}

/// Sends SIGTERM, and SIGKILL if the child does not exit in time.
pub(super) fn stop(child: &mut Child) {
    if !matches!(child.try_wait(), Ok(None)) {
        return;
    }
    // An error means that the child has already exited.
    let _ = kill_process(Pid::from_child(child), Signal::TERM);
    let deadline = Instant::now() + STOP_LIMIT;
    while matches!(child.try_wait(), Ok(None)) && Instant::now() < deadline {
        thread::sleep(LOOK);
    }
    let _ = child.kill();
    let _ = child.wait();
}
