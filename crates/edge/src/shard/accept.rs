//! Accepts the connections of one shard.
//!
//! The shard's own thread accepts plain TCP. Listeners with a handshake run on other threads, so that the shard never
//! waits for their cryptography.

use std::{
    io,
    sync::Arc,
    task::Context,
    time::{Duration, Instant},
};

use mio::net::TcpListener;
use tokio::{
    runtime::{self, Runtime},
    sync::mpsc,
    time::sleep,
};

use super::{
    opening::{Entrance, Opened},
    poller::{Poller, received},
};
use crate::{inbox::InboxServer, listener::Bound, shared::EdgeShared};

/// The limit on connections taken per turn from the plain listener, and on the queue of finished handshakes.
const TOGETHER_MAX: usize = 64;
/// The pause after an accept has failed, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct HandshakeThreads {
    handle: runtime::Handle,
    /// `None` only during `drop`.
    runtime: Option<Runtime>,
}

impl HandshakeThreads {
    pub(crate) fn start(count: usize) -> io::Result<Self> {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(count)
            .thread_name("edge-handshake")
            .enable_all()
            .build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for HandshakeThreads {
    fn drop(&mut self) {
        // If the edge fails to start, this is dropped inside an async task, where waiting for the runtime's
        // threads would panic.
        if let Some(runtime) = self.runtime.take_if(|_| runtime::Handle::try_current().is_ok()) {
            runtime.shutdown_background();
        }
    }
}

/// The listeners of one shard. Dropping this closes them.
pub(super) struct Acceptor {
    /// The listener without handshakes. An edge has at most one listener of each kind.
    plain: Option<(TcpListener, Entrance)>,
    /// When to accept from `plain` again, if connections may be waiting.
    due_at: Option<Instant>,
    opened: mpsc::Receiver<Opened>,
}

impl Acceptor {
    pub(super) fn start(
        shared: &Arc<EdgeShared>,
        listeners: Vec<Bound>,
        poller: &Poller,
        handshakes: &HandshakeThreads,
        inbox_server: &Arc<InboxServer>,
    ) -> io::Result<Self> {
        let (to_shard, opened) = mpsc::channel(TOGETHER_MAX);
        let mut plain = None;
        for Bound { kind, socket, proxy_protocol, tls } in listeners {
            let entrance = Entrance {
                shared: Arc::clone(shared),
                inbox_server: Arc::clone(inbox_server),
                kind,
                proxy_protocol,
                tls,
            };
            if entrance.has_handshake() {
                handshakes
                    .handle
                    .spawn(health::task("mqtt_listener", listen(socket, entrance, to_shard.clone())));
            } else {
                let (listener, _) = plain.insert((TcpListener::from_std(socket), entrance));
                poller.add_listener(listener)?;
            }
        }
        Ok(Self { plain, due_at: None, opened })
    }

    /// Schedules an `accept` after the poller has reported the listener as ready.
    pub(super) fn wake(&mut self) {
        self.due_at.get_or_insert_with(Instant::now);
    }

    /// Returns the time after which [`Self::accept`] must be called even without an event.
    pub(super) fn due_in(&self) -> Option<Duration> {
        self.due_at.map(|at| at.saturating_duration_since(Instant::now()))
    }

    /// Calls `seat` with a bounded number of new connections that are ready for MQTT.
    pub(super) fn accept(&mut self, cx: &mut Context<'_>, mut seat: impl FnMut(Opened)) {
        received(&mut self.opened, cx, TOGETHER_MAX).for_each(&mut seat);
        let (Some((listener, entrance)), Some(Duration::ZERO)) = (&self.plain, self.due_in()) else { return };
        for _ in 0..TOGETHER_MAX {
            match listener.accept() {
                Ok((tcp, peer)) => entrance.open_plain(tcp, peer).into_iter().for_each(&mut seat),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.due_at = None;
                    return;
                }
                Err(error) => {
                    self.due_at = Some(Instant::now() + ACCEPT_PAUSE);
                    return entrance.failed(&error);
                }
            }
        }
    }
}

/// Accepts connections and starts their handshakes, until the shard closes the channel.
async fn listen(listener: std::net::TcpListener, entrance: Entrance, to_shard: mpsc::Sender<Opened>) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!("a shard cannot use its MQTT listener: {error}"),
    };
    loop {
        let accepted = tokio::select! {
            biased;
            () = to_shard.closed() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((tcp, peer)) => entrance.start_handshakes(tcp, peer, &to_shard),
            Err(error) => {
                entrance.failed(&error);
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
