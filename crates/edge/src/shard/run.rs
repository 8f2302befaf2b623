//! Drives a [`Shard`] on a thread of its own. Each turn of its event loop takes a bounded amount of work from every
//! source, so that none can starve the others.

use std::{
    io, iter,
    sync::Arc,
    task::{Context, Poll},
    thread,
    time::{Duration, Instant},
};

use mio::net::TcpStream;
use rand::rngs::StdRng;
use tokio::sync::mpsc;
use tokio_util::sync::PollSender;

use super::{
    Shard, TICK_MS, Transport as _,
    accept::{Acceptor, HandshakeThreads},
    inbox::Flow,
    opening::Opened,
    poller::{Poller, Source, received},
    socket::Socket,
};
use crate::{
    bridges::Seat,
    clock::{self, Now},
    connection_limiter::{LimiterEntry, RejectReason},
    inbox::InboxServer,
    listener::Bound,
    messages::{ToHub, ToShard},
    shared::EdgeShared,
};

/// The most inbox batches that are handled before sockets are written, and the most bridge connections added per turn.
const BATCHES_MAX: usize = 64;
const TICK: Duration = Duration::from_millis(TICK_MS);
/// How long a bundle is collected under load. The poller rounds the wait up to whole milliseconds.
const COLLECT: Duration = Duration::from_millis(2);
/// How long receipts are collected under load.
const COLLECT_RECEIPTS: Duration = Duration::from_millis(10);

pub(crate) struct ShardParts {
    pub(crate) index: u16,
    pub(crate) shared: Arc<EdgeShared>,
    pub(crate) listeners: Vec<Bound>,
    pub(crate) handshakes: Arc<HandshakeThreads>,
    pub(crate) inbox_server: Arc<InboxServer>,
    pub(crate) inbox: mpsc::Receiver<Vec<ToShard>>,
    pub(crate) hub: mpsc::Sender<Vec<ToHub>>,
    pub(crate) inboxes: Vec<mpsc::Sender<Vec<ToShard>>>,
    /// The connections of this edge's bridges, if this shard serves them.
    pub(crate) bridges: Option<mpsc::Receiver<Seat>>,
}

struct Driver {
    shard: Shard<Socket>,
    poller: Poller,
    /// `None` once the edge takes no more connections.
    acceptor: Option<Acceptor>,
    bridges: Option<mpsc::Receiver<Seat>>,
    inbox: mpsc::Receiver<Vec<ToShard>>,
    hub: PollSender<Vec<ToHub>>,
    inboxes: Vec<mpsc::Sender<Vec<ToShard>>>,
    tick_at: Instant,
    /// When the bundle or the receipts that are being collected are due.
    collected_at: Option<Instant>,
}

pub(crate) fn spawn(parts: ShardParts) -> io::Result<thread::JoinHandle<()>> {
    let ShardParts { index, shared, listeners, handshakes, inbox_server, inbox, hub, inboxes, bridges } =
        parts;
    let poller = Poller::new()?;
    let acceptor = Some(Acceptor::start(&shared, listeners, &poller, &handshakes, &inbox_server)?);
    // Health: reported as `Kind::Task`.
    thread::Builder::new().name(format!("edge-shard-{index}")).spawn(move || {
        let shard = Shard::new(index, shared, rand::make_rng::<StdRng>(), clock::now());
        let hub = PollSender::new(hub);
        let (tick_at, collected_at) = (Instant::now(), None);
        Driver { shard, poller, acceptor, bridges, inbox, hub, inboxes, tick_at, collected_at }.run();
        drop(handshakes);
    })
}

impl Driver {
    fn run(mut self) {
        let waker = self.poller.waker();
        let cx = &mut Context::from_waker(&waker);
        let check = health::Check::new(health::Kind::Task, "edge_shard");
        loop {
            let _step = check.step();
            match self.receive(cx) {
                Flow::Continue => {}
                Flow::StopListening => self.acceptor = None,
                Flow::Stop => return,
            }
            self.accept(cx);
            self.seat_bridges(cx);
            if self.shard.has_ready() {
                self.step(Shard::serve_ready);
            }
            let until_tick = self.tick();
            let until_collected = self.collect();
            if until_collected.is_none() {
                self.tell_hub(cx);
            }
            self.wait(until_collected.map_or(until_tick, |it| it.min(until_tick)));
        }
    }

    fn step(&mut self, work: impl FnOnce(&mut Shard<Socket>, Now)) {
        work(&mut self.shard, clock::now());
        self.end_step();
    }

    fn end_step(&mut self) {
        self.shard.send_to_siblings(|peer, batch| self.inboxes[usize::from(peer)].try_send(batch).is_ok());
        self.shard.record_latencies(clock::now_ms);
    }

    /// Handles up to a full inbox of batches. The limit is this high because other shards drop their
    /// QoS 0 messages for this shard while its inbox is full.
    fn receive(&mut self, cx: &mut Context<'_>) -> Flow {
        for _ in 0..self.inbox.max_capacity().div_ceil(BATCHES_MAX) {
            let Poll::Ready(first) = self.inbox.poll_recv(cx) else { return Flow::Continue };
            let Some(first) = first else { return Flow::Stop };
            let batches = iter::once(first).chain(received(&mut self.inbox, cx, BATCHES_MAX - 1));
            let flow = self.shard.receive(clock::now(), batches);
            self.end_step();
            if flow != Flow::Continue {
                return flow;
            }
        }
        Flow::Continue
    }

    fn accept(&mut self, cx: &mut Context<'_>) {
        let Self { acceptor: Some(acceptor), shard, poller, .. } = self else { return };
        acceptor.accept(cx, |Opened { mut socket, since_ms, handshake }| {
            let (kind, peer, now) = (socket.kind(), socket.peer(), clock::now());
            let slot = register(&mut socket, poller, shard)
                .and_then(|()| shard.insert(now, socket, since_ms).ok_or(RejectReason::Full));
            drop(handshake);
            if let Err(why) = slot {
                shard.shared.limiter.record_rejection(kind, why, Some(peer.ip()), now.ms);
            }
        });
    }

    /// Adds the new connections of bridges. If that fails, the bridge sees its connection close, and reconnects.
    fn seat_bridges(&mut self, cx: &mut Context<'_>) {
        let Some(bridges) = &mut self.bridges else { return };
        for (tcp, grant) in received(bridges, cx, BATCHES_MAX) {
            let Ok(peer) = tcp.peer_addr() else { continue };
            let mut socket = Socket::new(TcpStream::from_std(tcp), None, LimiterEntry::uncounted(peer), None);
            if register(&mut socket, &self.poller, &self.shard).is_ok() {
                self.shard.seat_bridge(clock::now(), socket, *grant);
            }
        }
    }

    /// Runs the tick if it is due, and then returns zero. Otherwise returns the time until it is due.
    fn tick(&mut self) -> Duration {
        let now = Instant::now();
        if self.tick_at > now {
            return self.tick_at - now;
        }
        self.step(Shard::tick);
        // Skip the ticks that were missed while the process was paused.
        self.tick_at = if now - self.tick_at < TICK { self.tick_at + TICK } else { now + TICK };
        Duration::ZERO
    }

    /// Returns how much longer to collect messages for the hub, or `None` if they are due.
    fn collect(&mut self) -> Option<Duration> {
        let for_receipts = self.shard.is_collecting_receipts().then_some(COLLECT_RECEIPTS);
        let left = self.shard.is_collecting().then_some(COLLECT).or(for_receipts).map(|longest| {
            let now = Instant::now();
            self.collected_at.get_or_insert(now + longest).saturating_duration_since(now)
        });
        let left = left.filter(|left| !left.is_zero());
        self.collected_at.take_if(|_| left.is_none());
        left
    }

    /// Sends the queued messages to the hub if its channel has room. If not, they accumulate, so a busier hub
    /// gets larger batches.
    fn tell_hub(&mut self, cx: &mut Context<'_>) {
        if self.shard.has_messages_for_hub()
            && let Poll::Ready(Ok(())) = self.hub.poll_reserve(cx)
            && let Some(batch) = self.shard.take_for_hub()
        {
            // Cannot fail, because the room is reserved.
            let _ = self.hub.send_item(batch);
        }
    }

    fn wait(&mut self, until_tick: Duration) {
        let until_accept = self.acceptor.as_ref().and_then(Acceptor::due_in).unwrap_or(until_tick);
        let timeout = if self.shard.has_ready() { Duration::ZERO } else { until_tick.min(until_accept) };
        for source in self.poller.wait(timeout) {
            match source {
                Source::Listener => self.acceptor.iter_mut().for_each(Acceptor::wake),
                Source::Connection(slot, event) => {
                    if let Some(socket) = self.shard.wake(slot) {
                        socket.tcp().handle_event(event);
                    }
                }
            }
        }
    }
}

/// Registers a socket under the slot that the shard will give its next connection.
fn register(socket: &mut Socket, poller: &Poller, shard: &Shard<Socket>) -> Result<(), RejectReason> {
    socket.tcp().register(poller, shard.connections.next_slot() as u32).map_err(|error| {
        tracing::debug!("cannot poll a connection: {error}");
        RejectReason::Accept
    })
}
