//! An edge without threads, sockets or clocks. The caller runs the hub and each shard one step at a time, which lets
//! the simulation choose, and later repeat, any interleaving of them.
//!
//! The state machines are those of a real edge. There is no login worker and no bridge: a login that needs the worker
//! is refused as busy.

use std::{collections::VecDeque, sync::Arc};

use cluster_proto::{
    EdgeMs, Level, NodeId,
    link::{Deliver, NodeAddresses},
};
use fabric_core::link::EdgeState;
use net::{level::ReportedLevel, link::FromLeader};
use rand::{SeedableRng as _, rngs::StdRng};

use crate::{
    Configuration, Limits,
    hub::{
        Hub, HubOptions,
        event::{Event, Queues},
    },
    messages::{ToHub, ToShard},
    shard::Shard,
    shared::EdgeShared,
};
pub use crate::{
    clock::Now,
    hub::event::{Action, ToLeader},
    shard::transport::Transport,
};

/// The configuration of a [`SteppedEdge`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The edge's node id.
    pub node: NodeId,
    /// The addresses of control nodes; at least one.
    pub control_seeds: Vec<String>,
    /// The number of shards; at least one.
    pub shards: u16,
    /// Whether clients without a credential may connect.
    pub anonymous: bool,
    /// The limits that an operator can set.
    pub limits: Limits,
    /// Without it, the edge ignores the cluster's settings.
    pub configuration: Option<Arc<dyn Configuration>>,
    /// The number of batches that a shard's inbox holds.
    pub inbox_max: usize,
    /// Seeds the client ids that shards assign.
    pub seed: u64,
}

/// The event that starts a turn of the hub.
#[derive(Clone, Copy, Debug)]
pub enum Cause {
    /// A timeout has passed, or something has arrived.
    Wake,
    /// [`Action::Dial`] has opened a link at this level, or has failed.
    Dialled(Option<Level>),
    /// The edge must redirect its terminals within this many milliseconds.
    Leave(u64),
    /// The edge must close all connections and exit.
    Drain,
}

/// One of the steps of a shard's event loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    /// Handles the batches in the inbox.
    Receive,
    /// Reads and writes the connections that are ready.
    Serve,
    /// Sends the shard's buffered messages to the hub.
    Send,
    /// Handles timeouts. It must run once a second.
    Tick,
}

/// The hub and the shards of one edge, and the queues between them.
pub struct SteppedEdge<T> {
    shared: Arc<EdgeShared>,
    hub: Hub,
    arrived: Arrived,
    shards: Vec<Shard<T>>,
    inboxes: Vec<VecDeque<Vec<ToShard>>>,
    inbox_max: usize,
}

/// The hub's input queues.
#[derive(Debug, Default)]
struct Arrived {
    shards: VecDeque<Vec<ToHub>>,
    control: VecDeque<FromLeader>,
    frames: VecDeque<FromLeader>,
    deliveries: VecDeque<Deliver>,
}

impl<T: Transport> SteppedEdge<T> {
    /// Creates an edge that dials in its first turn.
    pub fn new(options: Options, now: Now) -> Self {
        let Options { node, control_seeds, shards, anonymous, limits, configuration, inbox_max, seed } =
            options;
        let shared = Arc::new(EdgeShared::new(node, anonymous, Arc::default(), limits, shards.into()));
        let hub = HubOptions {
            shared: Arc::clone(&shared),
            shards: shards.into(),
            addresses: NodeAddresses { mqtt: format!("edge-{node}:1883"), ..NodeAddresses::default() },
            reached: Vec::new(),
            listeners: Vec::new(),
            configuration,
            control_seeds,
            level: ReportedLevel::default(),
        };
        let mut seeds = StdRng::seed_from_u64(seed);
        let shard = |index| Shard::new(index, Arc::clone(&shared), StdRng::from_rng(&mut seeds), now);
        Self {
            hub: Hub::new(hub, now),
            arrived: Arrived::default(),
            shards: (0..shards).map(shard).collect(),
            inboxes: (0..shards).map(|_| VecDeque::new()).collect(),
            inbox_max,
            shared,
        }
    }

    /// Queues a frame from the leader.
    pub fn receive(&mut self, frame: FromLeader) {
        match frame {
            FromLeader::Control(_) | FromLeader::Closed(_) => self.arrived.control.push_back(frame),
            _ => self.arrived.frames.push_back(frame),
        }
    }

    /// Queues a frame from the leader's stream of deliveries.
    pub fn receive_delivery(&mut self, frame: Deliver) {
        self.arrived.deliveries.push_back(frame);
    }

    /// Gives a new connection to a shard, and returns its slot. Closes the connection if the edge is full or stopping.
    pub fn accept(&mut self, now: Now, shard: u16, transport: T) -> Option<u32> {
        self.shards[usize::from(shard)].insert(now, transport, now.ms)
    }

    /// Tells a shard that a connection may have become readable or writable.
    pub fn wake(&mut self, shard: u16, slot: u32) {
        self.shards[usize::from(shard)].wake(slot);
    }

    /// Runs one turn of the hub, and returns its actions.
    pub fn run_hub(&mut self, now: Now, cause: Cause) -> Vec<Action> {
        let event = match cause {
            Cause::Wake => Event::Wake,
            Cause::Dialled(level) => Event::Dialled(level),
            Cause::Leave(within_ms) => Event::Leave(within_ms),
            Cause::Drain => Event::Drain,
        };
        self.hub.turn(now, event, &mut self.arrived);
        self.hub.flush(|shard, batch| {
            let inbox = &mut self.inboxes[usize::from(shard)];
            if inbox.len() < self.inbox_max {
                inbox.push_back(std::mem::take(batch));
            }
        });
        let actions: Vec<Action> = self.hub.actions().collect();
        if actions.iter().any(|action| matches!(action, Action::Hangup)) {
            self.arrived = Arrived { shards: std::mem::take(&mut self.arrived.shards), ..Arrived::default() };
        }
        actions
    }

    /// Runs one task of a shard once.
    pub fn run_shard(&mut self, now: Now, index: u16, task: Task) {
        let shard = &mut self.shards[usize::from(index)];
        match task {
            Task::Receive => drop(shard.receive(now, self.inboxes[usize::from(index)].drain(..))),
            Task::Serve => shard.serve_ready(now),
            Task::Send => self.arrived.shards.extend(shard.take_for_hub()),
            Task::Tick => shard.tick(now),
        }
        shard.send_to_siblings(|peer, batch| {
            let inbox = &mut self.inboxes[usize::from(peer)];
            let has_room = inbox.len() < self.inbox_max;
            inbox.extend(has_room.then_some(batch));
            has_room
        });
        shard.record_latencies(|| now.ms);
    }

    /// Returns when the hub needs its next turn, which is `now_ms` if it has work.
    pub fn hub_deadline(&self, now_ms: EdgeMs) -> EdgeMs {
        let Arrived { shards, control, frames, deliveries } = &self.arrived;
        let has_work = !(shards.is_empty() && control.is_empty() && frames.is_empty())
            || (!deliveries.is_empty() && self.hub.may_deliver(now_ms))
            || self.hub.blocked_shard().is_some_and(|shard| self.inboxes[shard].len() < self.inbox_max);
        if has_work { now_ms } else { self.hub.deadline_ms() }
    }

    /// Returns whether a task other than [`Task::Tick`] has work.
    pub fn has_work(&self, shard: u16, task: Task) -> bool {
        let index = usize::from(shard);
        match task {
            Task::Receive => !self.inboxes[index].is_empty(),
            Task::Serve => self.shards[index].has_ready(),
            Task::Send => self.shards[index].has_messages_for_hub(),
            Task::Tick => false,
        }
    }

    /// Returns the state of the link to the leader.
    pub fn link_state(&self) -> EdgeState {
        self.hub.link_state()
    }

    /// Returns whether the shards may deliver.
    pub fn has_lease(&self, now_ms: EdgeMs) -> bool {
        self.shared.link.has_lease(now_ms)
    }

    /// Returns the highest number of pushes that one connection has queued or in flight: its own, and those of shares.
    pub fn most_pushes_held(&self) -> [usize; 2] {
        [false, true].map(|for_shares| {
            self.shards.iter().map(|shard| shard.most_pushes_held(for_shares)).max().unwrap_or(0)
        })
    }

    /// Returns how many items of each kind wait for the leader.
    pub fn waiting(&self) -> impl Iterator<Item = (&'static str, usize)> + use<T> {
        self.hub.waiting()
    }
}

impl<T> std::fmt::Debug for SteppedEdge<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SteppedEdge").field("node", &self.shared.node).finish_non_exhaustive()
    }
}

impl Queues for Arrived {
    fn shards(&mut self) -> Option<Vec<ToHub>> {
        self.shards.pop_front()
    }

    fn control(&mut self) -> Option<FromLeader> {
        self.control.pop_front()
    }

    fn frame(&mut self) -> Option<FromLeader> {
        self.frames.pop_front()
    }

    fn delivery(&mut self) -> Option<Deliver> {
        self.deliveries.pop_front()
    }

    fn transient_room(&self) -> usize {
        usize::MAX
    }
}
