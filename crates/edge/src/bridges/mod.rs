//! Runs the bridges that the leader has assigned to this edge, each on its own thread.
//!
//! ```text
//!  other broker ◄── MQTT 5 or 3.1.1 ──► relay ◄── MQTT 5, loopback ──► a shard of this edge
//! ```
//! A bridge is an MQTT client with a persistent session on both sides, and stores nothing: it acknowledges a message
//! only after the other side has. So unacknowledged messages are sent again to whichever edge runs the bridge next.
//!
//! [`relay`] handles packets without I/O, [`wire`] is one connection, [`v311`] translates MQTT 3.1.1, and [`run`] is
//! the main loop of a bridge.

mod relay;
mod run;
mod v311;
mod wire;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    thread,
};

use cluster_proto::{
    TerminalId,
    bridge::{Bridge, BridgeReport, BridgeSetup, BridgeState, Placed, Remote},
};
use fabric_core::mqtt::Grant;
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
};

use crate::shared::EdgeShared;

/// The edge's end of a bridge's connection, and the bridge's identity.
pub(crate) type Seat = (std::net::TcpStream, Box<Grant>);

#[derive(Debug)]
pub(crate) struct Bridges {
    home: Home,
    running: HashMap<TerminalId, (State, Remote, oneshot::Sender<Removed>)>,
    /// The names of the bridges that have run here, including those that have moved to another edge.
    with_gauge: HashSet<String>,
}

/// The parts of the edge that a bridge needs to connect to it.
#[derive(Clone, Debug)]
struct Home {
    shared: Arc<EdgeShared>,
    shard: mpsc::Sender<Seat>,
}

/// Tells a bridge to end its sessions. If the sender is dropped instead, the bridge leaves them for the next edge.
#[derive(Debug)]
struct Removed;

#[derive(Clone, Debug)]
struct State(Arc<(Mutex<BridgeState>, Mutex<BridgeReport>)>);

impl State {
    fn get(&self) -> MutexGuard<'_, BridgeState> {
        self.0.0.lock()
    }

    fn report(&self) -> MutexGuard<'_, BridgeReport> {
        self.0.1.lock()
    }
}

impl Bridges {
    pub(crate) fn new(shared: Arc<EdgeShared>, shard: mpsc::Sender<Seat>) -> Self {
        Self { home: Home { shared, shard }, running: HashMap::new(), with_gauge: HashSet::new() }
    }

    pub(crate) fn follow(&mut self, all: Vec<(Placed, BridgeSetup)>) {
        let (all, setups): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        let ids = all.iter().map(|(bridge, _)| (bridge.app, bridge.terminal.clone()));
        self.home.shared.bridge_ids.store(Arc::new(ids.collect()));
        let here = Some(self.home.shared.node);
        let place =
            |terminal: &TerminalId| all.iter().find(|(it, _)| it.terminal == *terminal).map(|(_, at)| *at);
        for (terminal, (.., stop)) in self.running.extract_if(|terminal, _| place(terminal) != Some(here)) {
            if place(&terminal).is_none() {
                // An error means that the bridge's thread has already exited.
                let _ = stop.send(Removed);
            }
        }
        self.with_gauge
            .extract_if(|name| all.iter().all(|(it, _)| it.name != *name))
            .for_each(run::remove_gauge);
        for ((bridge, at), setup) in all.into_iter().zip(setups) {
            let running = self.running.get(&bridge.terminal).map(|(_, remote, _)| remote);
            if at == here && running != Some(&bridge.remote) {
                // A run with earlier settings stops, and leaves its sessions to the new run.
                self.running.remove(&bridge.terminal);
                self.start(bridge, setup);
            }
        }
    }

    /// Stops all bridges but keeps their sessions, because another edge may already be running them.
    pub(crate) fn stop(&mut self) {
        self.running.clear();
    }

    pub(crate) fn states(&self) -> Vec<BridgeState> {
        self.running.values().map(|(state, ..)| state.get().clone()).collect()
    }

    pub(crate) fn reports(&self) -> Vec<BridgeReport> {
        self.running.values().map(|(state, ..)| state.report().clone()).collect()
    }

    fn start(&mut self, bridge: Bridge, BridgeSetup { protocol, has_connected }: BridgeSetup) {
        self.with_gauge.insert(bridge.name.clone());
        let terminal = bridge.terminal.clone();
        let trouble = Some("the bridge is connecting".to_owned());
        let state = BridgeState { terminal: terminal.clone(), trouble, inward: 0, outward: 0, refused: 0 };
        let report = BridgeReport {
            terminal: terminal.clone(),
            run: rand::random(),
            has_connected,
            losses: Default::default(),
        };
        let state = State(Arc::new((Mutex::new(state), Mutex::new(report))));
        let (stop, stopped) = oneshot::channel();
        let remote = bridge.remote.clone();
        let life = run::run(bridge, protocol, self.home.clone(), state.clone(), stopped);
        // Health: reported as `Kind::Bridge`.
        let started = thread::Builder::new().name("edge-bridge".to_owned()).spawn(move || {
            match runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(life),
                Err(error) => tracing::error!("cannot start the runtime of a bridge: {error}"),
            }
        });
        if let Err(error) = started {
            state.get().trouble = Some(format!("cannot start the thread of the bridge: {error}"));
        }
        self.running.insert(terminal, (state, remote, stop));
    }
}
