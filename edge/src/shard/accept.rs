//! Accepts the connections of one shard.
//!
//! The shard's own thread accepts plain TCP. Listeners with a handshake run on a second thread, so that a storm of TLS
//! handshakes does not delay deliveries.

use std::{
    io,
    sync::Arc,
    task::Context,
    thread,
    time::{Duration, Instant},
};

use mio::net::TcpListener;
use tokio::{runtime, sync::mpsc, time::sleep};

use super::{
    opening::{Entrance, Opened},
    poller::{Poller, received},
};
use crate::{listener::Bound, shared::EdgeShared};

/// Connections that are accepted in one turn, and that may wait for the shard after their handshakes.
const TOGETHER_MAX: usize = 64;
/// The pause after an accept has failed, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Dropping it closes the listeners, and ends the handshakes in progress.
pub(super) struct Acceptor {
    /// An edge has one listener of each kind.
    plain: Option<(TcpListener, Entrance)>,
    /// When to accept from it again, if connections may be waiting.
    due_at: Option<Instant>,
    opened: mpsc::Receiver<Opened>,
    handshakes: Option<thread::JoinHandle<()>>,
}

impl Acceptor {
    pub(super) fn start(
        shard: u16,
        shared: &Arc<EdgeShared>,
        listeners: Vec<Bound>,
        poller: &Poller,
    ) -> io::Result<Self> {
        let (mut plain, mut others) = (None, Vec::new());
        for Bound { kind, socket, proxy_protocol, tls } in listeners {
            let entrance = Entrance { shared: Arc::clone(shared), kind, proxy_protocol, tls };
            if entrance.has_handshake() {
                others.push((socket, entrance));
            } else {
                let (listener, _) = plain.insert((TcpListener::from_std(socket), entrance));
                poller.add_listener(listener)?;
            }
        }
        let (to_shard, opened) = mpsc::channel(TOGETHER_MAX);
        let handshakes =
            (!others.is_empty()).then(|| spawn_handshakes(shard, others, to_shard)).transpose()?;
        Ok(Self { plain, due_at: None, opened, handshakes })
    }

    /// Called when the poller reports the listener.
    pub(super) fn wake(&mut self) {
        self.due_at.get_or_insert_with(Instant::now);
    }

    /// Returns the time after which [`Self::accept`] must be called even without an event.
    pub(super) fn due_in(&self) -> Option<Duration> {
        self.due_at.map(|at| at.saturating_duration_since(Instant::now()))
    }

    /// Calls `seat` with some of the connections that are ready for MQTT.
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

impl Drop for Acceptor {
    fn drop(&mut self) {
        self.opened.close();
        // A panic of that thread has been reported already.
        let _ = self.handshakes.take().map(thread::JoinHandle::join);
    }
}

/// Starts a thread that runs until the shard closes the channel.
fn spawn_handshakes(
    shard: u16,
    listeners: Vec<(std::net::TcpListener, Entrance)>,
    to_shard: mpsc::Sender<Opened>,
) -> io::Result<thread::JoinHandle<()>> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    for (listener, entrance) in listeners {
        runtime.spawn(listen(listener, entrance, to_shard.clone()));
    }
    thread::Builder::new()
        .name(format!("edge-accept-{shard}"))
        .spawn(move || runtime.block_on(to_shard.closed()))
}

async fn listen(listener: std::net::TcpListener, entrance: Entrance, to_shard: mpsc::Sender<Opened>) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!("a shard cannot use its MQTT listener: {error}"),
    };
    loop {
        match listener.accept().await {
            Ok((tcp, peer)) => entrance.start_handshakes(tcp, peer, &to_shard),
            Err(error) => {
                entrance.failed(&error);
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
