//! A shard: the state machine for a set of connections, with their sessions and subscriptions.
//!
//! [`Shard`] takes the time as an argument, reaches terminals only through a [`Transport`], and collects its messages
//! for the hub and the other shards. [`run`] drives it on a thread of its own, and [`crate::stepped`] one step at a
//! time. It works in *batches*: it handles some inbox messages, ready sockets or timers, and then writes the output.
//!
//! - [`connection`]: the state of one terminal's connection, which is kept in [`slots`].
//! - [`ready`]: the queue of connections to serve.
//! - [`io`]: reads and writes sockets, and decodes packets.
//! - [`act`]: performs the actions that sessions request.
//! - [`publishing`]: forwards what terminals publish.
//! - [`to_hub`]: merges publishes and receipts for the hub.
//! - [`stalled`]: handles connections whose decoding is paused.
//! - [`last_packets`]: reads the remaining input of a connection that is taken over, kicked or redirected.
//! - [`admit`]: authenticates and authorises connections.
//! - [`settings`]: follows changes of the limits and of the rules for client certificates.
//! - [`fanout`]: passes the leader's deliveries to sessions. [`linked`] finds a terminal's session, and [`series`]
//!   groups consecutive pushes.
//! - [`metadata`] and [`recalls`]: deliver push metadata and recall notices to the terminals that request them.
//! - [`transients`]: delivers QoS 0 messages, a [`burst`] at a time, to [`subscriptions`] and [`siblings`].
//! - [`inbox`]: handles messages from the hub and from other shards.
//! - [`leaving`]: chooses the terminals to redirect or disconnect.
//! - [`meter`]: rate limits publishing.
//! - [`large`]: admits large packets to memory, and reports packets that are too large.
//! - [`connection_reports`]: reports connections and refusals to the hub.
//! - [`live_trace`]: emits the events of live traces.
//! - [`run`]: the thread and its event loop, which waits in the [`poller`].
//! - [`accept`]: the listeners.
//! - [`opening`]: the handshakes before MQTT: [`proxy`], TLS and [`websocket`].
//! - [`http_stream`]: a connection that carries HTTP requests for [`crate::inbox`] instead of MQTT.
//! - [`socket`]: the [`Transport`] of real connections, over a [`stream`] over [`tcp`].

mod accept;
mod act;
mod admit;
mod burst;
mod connection;
mod connection_reports;
mod denied;
mod fanout;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod http_stream;
mod inbox;
mod index;
mod io;
mod large;
mod last_packets;
mod leaving;
mod linked;
mod live_trace;
mod metadata;
mod meter;
mod nonblocking;
mod opening;
mod out_buffer;
mod pings;
mod poller;
mod profiles;
pub(crate) mod proxy;
mod publishing;
mod ready;
mod recalls;
mod run;
mod series;
mod settings;
mod siblings;
mod slots;
mod socket;
mod stalled;
mod stream;
mod subscriptions;
mod tcp;
#[cfg(test)]
mod tests;
mod tls_handshake;
mod to_hub;
mod transients;
pub(crate) mod transport;
mod websocket;
mod wheel;

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
};

use bytes::BytesMut;
use cluster_proto::{EdgeMs, limits::MQTT_PACKET_LEN_DEFAULT, link::Stats};
use fabric_core::mqtt::{Action, Grant, Moment, Session, SessionConfig};
use rand::{RngExt as _, rngs::StdRng};

pub(crate) use self::{
    accept::HandshakeThreads,
    run::{ShardParts, spawn},
};
use self::{
    burst::Burst,
    connection::Connection,
    meter::Rates,
    out_buffer::{BufferPool, OutBuffer},
    ready::ReadyList,
    siblings::Siblings,
    slots::Slots,
    subscriptions::Subscriptions,
    transport::Transport,
    wheel::Wheel,
};
use super::{
    Limits,
    auth::Authenticator,
    clock::Now,
    codec::Outgoing,
    log_limiter::Notices,
    messages::{ConnId, LinkNo, PushPart, ToHub},
    metrics::ShardCounters,
    shared::EdgeShared,
    timing::Written,
};

const READ_LEN: usize = 64 * 1024;
/// A connection gets pushes until it has this many bytes of unwritten output. Its session then queues them.
const OUT_ROOM: usize = 64 * 1024;
/// Like `OUT_ROOM`, for messages without status. It is larger because sessions drop most of those instead of
/// queueing them when there is no room, so it must hold a whole [`burst`].
const TRANSIENT_ROOM: usize = 4 * OUT_ROOM;
/// A connection with this many bytes of unwritten output is not read from, because its terminal is not
/// reading the responses. Deliveries alone never reach this limit: they exceed `TRANSIENT_ROOM` by at most
/// one packet, and the payload of a large message does not count.
const OUT_PAUSE: usize = MQTT_PACKET_LEN_DEFAULT + 2 * TRANSIENT_ROOM;
/// How long a closing connection may stay open, so that the terminal can read its last packets.
const CLOSING_MS: u64 = 2_000;
/// The resolution of timeouts.
const TICK_MS: u64 = 1_000;
/// While this many messages wait for a busy hub, further QoS 0 messages are not passed to the hub, unless their session
/// waits for the hub's response.
const GATHERED_TRANSIENT_MAX: usize = 16 * 1024;
/// Under load, a bundle of fewer than this many messages and PUBRELs waits for more before it goes to the hub.
const SMALL_BUNDLE: usize = 8;

type Actions = Vec<Action<Outgoing>>;

pub(crate) struct Shard<T> {
    index: u16,
    shared: Arc<EdgeShared>,
    limits: Arc<Limits>,
    session_config: Arc<SessionConfig>,
    recheck: settings::Recheck,
    connections: Slots<Connection<T>>,
    last_serial: u64,
    /// The slot at which the next search for terminals to redirect or disconnect starts.
    next_to_leave: usize,
    /// The slot at which the last tick's round of WebSocket pings started: see [`pings`].
    next_to_ping: usize,
    linked: linked::Linked,
    subscriptions: Subscriptions,
    burst: Burst,
    /// Consecutive pushes to the same terminals, not yet delivered. Empty between batches.
    series: Vec<PushPart>,
    siblings: Siblings,
    authenticator: Authenticator,
    /// The identity that each connection claims between CONNECT and CONNACK, by slot.
    claims: foldhash::HashMap<u32, connection_reports::Claim>,
    pending_acl: admit::PendingAclUpdates,
    /// The grants of bridge connections whose CONNECT has not arrived yet.
    bridges: Vec<(ConnId, Grant)>,
    wheel: Wheel<u32>,
    now_ms: EdgeMs,
    /// The wall-clock time in seconds, for credentials and certificates.
    wall_s: u64,
    /// The source of assigned client ids, which must not be guessable.
    random: StdRng,

    /// The slots of the connections to write at the end of the batch.
    dirty: Vec<u32>,
    ready: ReadyList,
    read_buffer: BytesMut,
    pool: BufferPool,
    /// Emptied vectors, kept for reuse.
    spare_actions: Vec<Actions>,
    spare_ready: Vec<u32>,

    /// The messages for the hub. The length is bounded indirectly: each connection has a bounded number of outstanding
    /// requests and receipts, and QoS 0 messages are dropped beyond [`GATHERED_TRANSIENT_MAX`].
    to_hub: Vec<ToHub>,
    counters: ShardCounters,
    written: Written,
    /// The counters for `$SYS`, copied to the shared state at the end of every batch.
    stats: Stats,
    rates: Rates,
    notices: Notices,
    /// Whether any live trace was open at the start of this batch.
    is_traced: bool,
    claimed: Option<live_trace::Claimed>,
    /// The CONNECTs whose trace event waits for the login steps, by slot. Empty while no trace is open.
    held_connects: HashMap<u32, live_trace::HeldConnect>,
}

impl<T: Transport> Shard<T> {
    pub(crate) fn new(index: u16, shared: Arc<EdgeShared>, random: StdRng, now: Now) -> Self {
        let now_ms = now.ms;
        let limits = Arc::clone(&shared.limits());
        Self {
            index,
            rates: Rates::new(&limits),
            session_config: Arc::new(limits.session_config()),
            limits,
            recheck: settings::Recheck::new(&shared),
            subscriptions: Subscriptions::new(shared.interest(index)),
            burst: Burst::default(),
            series: Vec::new(),
            siblings: Siblings::of(index, &shared),
            linked: linked::Linked::new(Arc::clone(&shared.link)),
            shared,
            connections: Slots::new(),
            last_serial: 0,
            next_to_leave: 0,
            next_to_ping: 0,
            authenticator: Authenticator::new(),
            claims: foldhash::HashMap::default(),
            pending_acl: admit::PendingAclUpdates::default(),
            bridges: Vec::new(),
            wheel: Wheel::new(TICK_MS, now_ms),
            now_ms,
            wall_s: now.wall_ms / 1_000,
            random,
            dirty: Vec::new(),
            ready: ReadyList::default(),
            read_buffer: BytesMut::new(),
            pool: BufferPool::default(),
            spare_actions: Vec::new(),
            spare_ready: Vec::new(),
            to_hub: Vec::new(),
            counters: ShardCounters::new(),
            written: Written::new(),
            stats: Stats::default(),
            notices: Notices::default(),
            is_traced: false,
            claimed: None,
            held_connects: HashMap::new(),
        }
    }

    /// Adds a connection that was accepted at `since_ms`. Returns its slot, or `None` if the edge is full or draining.
    pub(crate) fn insert(&mut self, now: Now, socket: T, since_ms: EdgeMs) -> Option<u32> {
        if self.shared.is_draining() || !self.shared.enter() {
            return None;
        }
        self.begin(now);
        self.last_serial += 1;
        // The low 16 bits hold the shard's index, so serials are unique across shards.
        let serial = self.last_serial * (u64::from(u16::MAX) + 1) + u64::from(self.index);
        let session = Session::new(Arc::clone(&self.session_config), since_ms, self.random.random());
        let slot = self.connections.insert(Connection {
            serial,
            socket,
            session,
            epoch: None,
            bind_no: 0,
            no: None,
            unread: None,
            out: OutBuffer::default(),
            meter: None,
            counted: false,
            blocked: false,
            is_behind: false,
            progress_ms: self.now_ms,
            is_paused_by_output: false,
            last_reads: None,
            published: publishing::Published::default(),
            write_failed: false,
            outlived_link: false,
            has_had_shared: false,
            has_stalled_long: false,
            dirty: false,
            closing_until_ms: None,
            armed_ms: EdgeMs::NEVER,
        }) as u32;
        // Data may have arrived since the connection was accepted.
        self.ready.push(slot);
        self.counters.connections.increment(1.0);
        self.arm(slot);
        Some(slot)
    }

    fn remove(&mut self, slot: u32) {
        let Some(mut connection) = self.connections.remove(slot as usize) else { return };
        connection.socket.close();
        connection.out.free(&mut self.pool);
        self.shared.leave();
        self.counters.connections.decrement(1.0);
    }

    fn connection(&mut self, slot: u32, serial: u64) -> Option<&mut Connection<T>> {
        self.connections.get_mut(slot as usize).filter(|connection| connection.serial == serial)
    }

    fn conn_id(&self, slot: u32) -> Option<ConnId> {
        let connection = self.connections.get(slot as usize)?;
        Some(ConnId { shard: self.index, slot, serial: connection.serial })
    }

    /// Lists a connection for [`Self::serve_ready`], and returns its transport. A spurious call does no harm.
    pub(crate) fn wake(&mut self, slot: u32) -> Option<&mut T> {
        self.ready.push(slot);
        self.connections.get_mut(slot as usize).map(|connection| &mut connection.socket)
    }

    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty() || self.recheck.has_work()
    }

    pub(crate) fn has_messages_for_hub(&self) -> bool {
        !self.to_hub.is_empty()
    }

    /// Returns whether the messages for the hub should wait, because they are one small bundle and the edge
    /// is under load. Much of the log's cost is per bundle, so larger bundles are cheaper.
    pub(crate) fn is_collecting(&self) -> bool {
        matches!(&self.to_hub[..], [ToHub::Bundle(open)] if open.count() < SMALL_BUNDLE && !open.is_full())
            && self.shared.has_many_publishes.load(Ordering::Relaxed)
    }

    /// Like [`Self::is_collecting`], for receipts. Sending them less often wakes the hub less often.
    pub(crate) fn is_collecting_receipts(&self) -> bool {
        to_hub::has_only_acknowledgements(&self.to_hub)
    }

    pub(crate) fn take_for_hub(&mut self) -> Option<Vec<ToHub>> {
        self.has_messages_for_hub().then(|| std::mem::take(&mut self.to_hub))
    }

    /// Records how long the pushes of the last batch took to be written. Called after every batch.
    pub(crate) fn record_latencies(&mut self, clock: impl FnOnce() -> EdgeMs) {
        self.written.tell(clock);
    }

    /// Updates the time and the tracing state before a piece of work.
    fn begin(&mut self, now: Now) {
        (self.now_ms, self.wall_s) = (now.ms, now.wall_ms / 1_000);
        self.is_traced = self.shared.live_traces.is_any();
        if !self.is_traced && !self.held_connects.is_empty() {
            self.held_connects.clear();
        }
    }

    /// Returns the time and the output room to pass to a session. Without the lease the room is 0, so the
    /// session queues its deliveries. The lease of a new link counts only once the shard has handled
    /// `LinkLive`, because the withdrawals and revocations that it has missed precede that message in its inbox.
    fn moment(&self, slot: u32) -> Moment {
        let room = if self.may_write_pushes() { self.room(slot) } else { 0 };
        Moment { ms: self.now_ms, room }
    }

    fn may_write_pushes(&self) -> bool {
        self.linked.no != LinkNo::default() && self.linked.shared.has_lease(self.now_ms)
    }

    fn room(&self, slot: u32) -> usize {
        self.room_below(OUT_ROOM, slot)
    }

    fn room_below(&self, most: usize, slot: u32) -> usize {
        let connection = self.connections.get(slot as usize);
        let writable_connection = connection.filter(|connection| !connection.write_failed);
        writable_connection.map_or(0, |connection| most.saturating_sub(connection.out.len()))
    }

    /// Sets a timer for the connection's next deadline, or for `TICK_MS` from now if the connection is stalled. Does
    /// nothing if an earlier timer is set.
    fn arm(&mut self, slot: u32) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        let deadline =
            if connection.is_stalled() { Some(self.now_ms + TICK_MS) } else { connection.deadline() };
        let Some(deadline) = deadline.filter(|deadline| *deadline < connection.armed_ms) else { return };
        connection.armed_ms = self.wheel.arm(slot, deadline);
    }

    fn take_actions(&mut self) -> Actions {
        self.spare_actions.pop().unwrap_or_default()
    }

    fn return_actions(&mut self, actions: Actions) {
        debug_assert!(actions.is_empty());
        if self.spare_actions.len() < 8 {
            self.spare_actions.push(actions);
        }
    }
}
