//! Drives a [`Shard`] on a thread of its own. The thread's tasks accept connections, serve sockets, run timers, and
//! exchange messages with the hub and the other shards.
//!
//! The tasks share the shard in a `RefCell` that is never borrowed across an await.

use std::{cell::RefCell, io, iter, net::TcpListener, rc::Rc, sync::Arc, thread, time::Duration};

use rand::{SeedableRng as _, rngs::StdRng};
use tokio::{
    net::{TcpListener as TokioListener, TcpStream},
    runtime,
    sync::{Notify, mpsc},
    task::{LocalSet, coop::unconstrained, spawn_local, yield_now},
    time::{MissedTickBehavior, interval, sleep},
};

use super::{
    Shard, TICK_MS,
    inbox::Flow,
    opening::Entrance,
    socket::{Link, Socket},
};
use crate::{
    bridges::Seat,
    clock::{self, Now},
    connection_limiter::Place,
    listener::Bound,
    messages::{ToHub, ToShard},
    shared::EdgeShared,
};

/// Batches handled before sockets are written: what comes together leaves together.
const BATCHES_MAX: usize = 64;
/// After an accept that failed for want of resources (file descriptors).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What a shard begins with.
pub(crate) struct ShardParts {
    pub(crate) index: u16,
    pub(crate) shared: Arc<EdgeShared>,
    pub(crate) listeners: Vec<Bound>,
    pub(crate) inbox: mpsc::Receiver<Vec<ToShard>>,
    pub(crate) hub: mpsc::Sender<Vec<ToHub>>,
    /// The inboxes of all shards.
    pub(crate) inboxes: Vec<mpsc::Sender<Vec<ToShard>>>,
    /// The connections of this edge's bridges, if this shard serves them.
    pub(crate) bridges: Option<mpsc::Receiver<Seat>>,
}

/// What the tasks of a shard's thread share.
struct Driver {
    shard: Rc<RefCell<Shard<Socket>>>,
    inboxes: Vec<mpsc::Sender<Vec<ToShard>>>,
    hub_news: Notify,
}

impl Driver {
    /// Runs one batch of work, and passes on its messages for other threads.
    fn step<R>(&self, work: impl FnOnce(&mut Shard<Socket>, Now) -> R) -> R {
        let shard = &mut *self.shard.borrow_mut();
        let result = work(shard, clock::now());
        shard.send_to_siblings(|peer, batch| self.inboxes[usize::from(peer)].try_send(batch).is_ok());
        shard.record_latencies(clock::now_ms);
        if shard.has_news_for_hub() {
            self.hub_news.notify_one();
        }
        result
    }
}

/// Starts the thread.
pub(crate) fn spawn(parts: ShardParts) -> io::Result<thread::JoinHandle<()>> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    thread::Builder::new().name(format!("edge-shard-{}", parts.index)).spawn(move || {
        LocalSet::new().block_on(&runtime, run(parts));
    })
}

async fn run(parts: ShardParts) {
    let ShardParts { index, shared, listeners, mut inbox, hub, inboxes, bridges } = parts;
    let shard = Shard::new(index, Arc::clone(&shared), StdRng::from_os_rng(), clock::now());
    let driver = Rc::new(Driver { shard: Rc::new(RefCell::new(shard)), inboxes, hub_news: Notify::new() });
    spawn_local(tell_hub(Rc::clone(&driver), hub));
    // These bound their own work. With the runtime's budget, all but the first sockets of a step would seem empty.
    spawn_local(unconstrained(serve(Rc::clone(&driver))));
    spawn_local(unconstrained(tick(Rc::clone(&driver))));
    if let Some(bridges) = bridges {
        spawn_local(seat_bridges(Rc::clone(&driver), bridges));
    }
    let accept = |Bound { kind, socket, proxy_protocol, tls }| {
        let shard = Rc::clone(&driver.shard);
        let shared = Arc::clone(&shared);
        spawn_local(accept(Entrance { shard, shared, kind, proxy_protocol, tls }, socket))
    };
    let acceptors: Vec<_> = listeners.into_iter().map(accept).collect();
    while let Some(first) = inbox.recv().await {
        let batches = iter::once(first).chain(iter::from_fn(|| inbox.try_recv().ok())).take(BATCHES_MAX);
        match driver.step(|shard, now| shard.receive(now, batches)) {
            Flow::Continue => {}
            Flow::StopListening => acceptors.iter().for_each(tokio::task::JoinHandle::abort),
            Flow::Stop => break,
        }
    }
}

/// Sends the hub everything that was gathered since it last took something: the busier it is, the larger the batches.
async fn tell_hub(driver: Rc<Driver>, hub: mpsc::Sender<Vec<ToHub>>) {
    loop {
        driver.hub_news.notified().await;
        // The hub has ended: the shard will be told to.
        let Ok(permit) = hub.reserve().await else { return };
        if let Some(batch) = driver.shard.borrow_mut().take_for_hub() {
            permit.send(batch);
        }
    }
}

/// Serves the connections whose sockets are ready. The only task of all terminals: everything else reaches them through
/// the shard, which writes to their sockets directly.
async fn serve(driver: Rc<Driver>) {
    let ready = Arc::clone(driver.shard.borrow().ready());
    loop {
        ready.wait().await;
        driver.step(Shard::serve_ready);
        if !ready.is_empty() {
            yield_now().await;
        }
    }
}

async fn tick(driver: Rc<Driver>) {
    let mut ticks = interval(Duration::from_millis(TICK_MS));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        driver.step(Shard::tick);
    }
}

async fn seat_bridges(driver: Rc<Driver>, mut bridges: mpsc::Receiver<Seat>) {
    while let Some((tcp, grant)) = bridges.recv().await {
        // After a failure, the bridge sees its connection end, and connects again.
        if let (Ok(peer), Ok(tcp)) = (tcp.peer_addr(), TcpStream::from_std(tcp)) {
            let socket = Socket::new(Link::plain(tcp), Place::uncounted(peer), None);
            driver.step(|shard, now| shard.seat_bridge(now, socket, *grant));
        }
    }
}

async fn accept(entrance: Entrance, listener: TcpListener) {
    let listener = match TokioListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!("a shard cannot use its MQTT listener: {error}"),
    };
    loop {
        match listener.accept().await {
            Ok((tcp, peer)) => entrance.admit(tcp, peer),
            Err(error) => {
                entrance.failed(&error);
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
