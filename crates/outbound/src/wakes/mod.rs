//! Sends wakes, on threads that do nothing else. The leader has one task per app, which shares the work with the other
//! control nodes.
//!
//! - `sender`: connects an app's state machine to the log and to the services.
//! - `follower`: sends what the leader assigns to this node.
//! - `attempts`: makes the requests of both.
//! - `channel`: posts the wakes for an app's webhook.
//! - `trial`: sends a test.
//! - `accounts`: keeps the connections, tokens and health of each account.
//! - `keys`: counts the accounts whose keys this node cannot read.

mod accounts;
mod attempts;
mod channel;
mod follower;
mod keys;
mod sender;
mod trial;

use std::{collections::BTreeMap, num::NonZero, sync::Arc, time::Duration};

use cluster_proto::AppId;
use control::{
    ControlHandle,
    raft::{WakeCall, WakeCaller},
};
use tokio::{
    runtime::{self, Handle, Runtime},
    sync::mpsc,
    task::JoinHandle,
    time::{MissedTickBehavior, interval},
};

pub use self::accounts::Wakes;
use self::{follower::Follower, sender::Sender};

/// The tables are checked this often for new and deleted apps.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The same on a follower that has never sent a wake.
const IDLE_LOOK_EVERY: Duration = Duration::from_secs(1);
const FORGET_ACCOUNTS_EVERY: Duration = Duration::from_secs(30);
/// On a machine with more cores than this, two are left to the log and the network.
const ALL_CORES_UPTO: usize = 4;

/// How a node shares wakes with the other control nodes.
#[derive(Debug)]
pub struct WakePeers {
    /// For this node as the leader.
    pub caller: WakeCaller,
    /// The calls of another leader.
    pub calls: mpsc::Receiver<WakeCall>,
}

impl Wakes {
    /// Runs until the control group stops. Without `peers`, this node sends all wakes while it leads, and none otherwise.
    pub async fn run(self: Arc<Self>, control: ControlHandle, peers: Option<WakePeers>) {
        let (caller, mut calls) = match peers {
            Some(WakePeers { caller, calls }) => (Some(Arc::new(caller)), calls),
            None => (None, mpsc::channel(1).1),
        };
        let tables = control.group().tables();
        let mut leadership = control.leadership();
        let mut tick = interval(LOOK_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut poll = raft_store::TablesPoll::new(control.group().positions());
        let mut forget = interval(FORGET_ACCOUNTS_EVERY);
        forget.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut senders, mut follower) = (Senders::default(), Follower::default());
        let check = health::Check::new(health::Kind::Task, "wakes");
        let mut led_in = None;
        loop {
            let raft_store::Leadership { term, is_leader, .. } = *leadership.borrow_and_update();
            // A leader that lacks a quorum for a moment keeps its senders. New ones would repeat the wakes whose results
            // are not committed. No sender can claim a wake without a quorum.
            led_in = if is_leader { Some(term) } else { led_in };
            let is_leader = led_in == Some(term) && control.group().leadership().borrow().is_leader;
            let mut apps = if is_leader { tables.waking_apps() } else { Vec::new() };
            let is_paused = || tables.is_outbound_paused() || tables.is_delivery_paused();
            // The failures of a leader without the keys would become back-offs that its successor must continue.
            if !apps.is_empty() && (is_paused() || control.group().yields_for_keys()) {
                apps.clear();
            }
            self.follow_options();
            self.forget_deleted(&tables);
            follower.follow(&control);
            senders.retain(term, &apps);
            let is_idle = apps.is_empty() && senders.runtimes.is_none();
            tick.reset();
            let started = apps.into_iter().try_for_each(|app| {
                senders.ensure(term, app, |requests| {
                    Sender::new(&control, &self, caller.clone(), app, term, requests)
                })
            });
            check.record(&started);
            if let Err(error) = started {
                tracing::error!(
                    target: "api::wakes",
                    %error, "cannot start the threads that send wakes; retrying"
                );
            }
            loop {
                tokio::select! {
                    _ = tick.tick(), if !is_idle => break,
                    () = poll.due(if is_leader { LOOK_EVERY } else { IDLE_LOOK_EVERY }), if is_idle => break,
                    changed = leadership.changed() => match changed {
                        Ok(()) => break,
                        Err(_) => return,
                    },
                    _ = forget.tick() => self.forget_outdated(&tables),
                    Some(WakeCall { from, body, reply }) = calls.recv() => {
                        let threads = senders.runtimes().map_err(|error| error.to_string());
                        let served = threads.and_then(|[_, requests]| follower.serve((&control, &self), requests.handle(), from, &body));
                        // If the connection is gone, the leader counts the attempts as lost.
                        let _ = reply.send(served);
                    }
                }
            }
        }
    }
}

/// The running senders, by term and app. A cluster that wakes nobody starts no threads.
#[derive(Default)]
struct Senders {
    /// Rounds and requests have separate threads, so that the next claims commit while the last wakes are encrypted.
    runtimes: Option<[Runtime; 2]>,
    running: BTreeMap<(u64, AppId), JoinHandle<()>>,
}

impl Senders {
    fn retain(&mut self, term: u64, apps: &[AppId]) {
        self.running.retain(|(its_term, app), task| {
            let stays = *its_term == term && apps.binary_search(app).is_ok() && !task.is_finished();
            if !stays {
                task.abort();
            }
            stays
        });
    }

    fn ensure(
        &mut self,
        term: u64,
        app: AppId,
        sender: impl FnOnce(Handle) -> Sender,
    ) -> std::io::Result<()> {
        if !self.running.contains_key(&(term, app)) {
            let [rounds, requests] = self.runtimes()?;
            // Health: reported as `Kind::WakeService`.
            let task = rounds.spawn(sender(requests.handle().clone()).run());
            self.running.insert((term, app), task);
        }
        Ok(())
    }

    fn runtimes(&mut self) -> std::io::Result<&[Runtime; 2]> {
        match &mut self.runtimes {
            Some(runtimes) => Ok(runtimes),
            none => Ok(none.insert(start_runtimes()?)),
        }
    }
}

impl Drop for Senders {
    fn drop(&mut self) {
        self.runtimes.take().into_iter().flatten().for_each(Runtime::shutdown_background);
    }
}

fn start_runtimes() -> std::io::Result<[Runtime; 2]> {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    let threads = cores.saturating_sub(2).max(cores.min(ALL_CORES_UPTO));
    let start = |name: &str, threads| {
        runtime::Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build()
    };
    let rounds = start("wake-rounds", cores.min(ALL_CORES_UPTO).div_ceil(2))?;
    match start("wake", threads) {
        Ok(requests) => Ok([rounds, requests]),
        Err(error) => {
            // Dropping a runtime inside another one would panic.
            rounds.shutdown_background();
            Err(error)
        }
    }
}
