//! Runs quinn's tasks on tokio, and moves the task that drives an accepted connection to another runtime.
//!
//! quinn spawns that task before the handshake, when neither the protocol nor the peer is known.

use std::{
    cell::Cell,
    io,
    net::UdpSocket,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use quinn::{AsyncTimer, AsyncUdpSocket, TokioRuntime};
use tokio::{
    runtime::{Handle, Id},
    sync::oneshot,
    time::{Sleep, sleep_until},
};

tokio::task_local! {
    static DESTINATION: Cell<Option<oneshot::Receiver<Handle>>>;
}

/// Calls `start`. The task that quinn spawns in it stays on this runtime until the returned sender names another.
pub(crate) fn movable<T>(start: impl FnOnce() -> T) -> (T, oneshot::Sender<Handle>) {
    let (move_to, destination) = oneshot::channel();
    (DESTINATION.sync_scope(Cell::new(Some(destination)), start), move_to)
}

/// The runtime that quinn is given.
#[derive(Debug)]
pub(crate) struct Drivers;

impl quinn::Runtime for Drivers {
    fn new_timer(&self, deadline: Instant) -> Pin<Box<dyn AsyncTimer>> {
        Box::pin(Timer { sleep: Box::pin(sleep_until(deadline.into())), runtime: Handle::current().id() })
    }

    fn spawn(&self, mut driver: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let Some(destination) = DESTINATION.try_with(Cell::take).ok().flatten() else {
            // Health: the caller gets the outcome.
            return drop(tokio::spawn(driver));
        };
        // Health (2 tasks): serves one inbound connection.
        tokio::spawn(async move {
            tokio::select! {
                biased;
                Ok(runtime) = destination => drop(runtime.spawn(driver)),
                () = &mut driver => {}
            }
        });
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

/// A timer that follows its task to another runtime. A plain [`Sleep`] would keep waking and needing the first one.
#[derive(Debug)]
struct Timer {
    sleep: Pin<Box<Sleep>>,
    runtime: Id,
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, deadline: Instant) {
        // `Sleep::reset` would keep an earlier deadline registered, and the thread would wake for it. quinn polls the
        // timer after every reset, which registers the new one.
        self.sleep.set(sleep_until(deadline.into()));
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let runtime = Handle::current().id();
        if std::mem::replace(&mut self.runtime, runtime) != runtime {
            let deadline = self.sleep.deadline();
            self.sleep.set(sleep_until(deadline));
        }
        Future::poll(self.sleep.as_mut(), cx)
    }
}
