//! The signals that stop a node.

use std::io;

use rustix::process::{Signal, getpid, kill_process};
use tokio::signal::unix::{self, SignalKind, signal};

/// SIGTERM and SIGINT. They are heard from before the start: the first process of a container never learns of a signal that
/// it has no handler for.
pub(super) struct Stop {
    terminate: unix::Signal,
    interrupt: unix::Signal,
}

impl Stop {
    pub(super) fn listen() -> io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    /// Waits for the next.
    pub(super) async fn asked(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Not by an ordinary exit, whose destructors crash RocksDB under the threads that still use it.
pub(super) fn end_at_once() -> ! {
    // There is always a process to end; but the first of a container cannot kill itself.
    let _ = kill_process(getpid(), Signal::KILL);
    signal_hook::low_level::exit(128 + Signal::KILL.as_raw())
}
