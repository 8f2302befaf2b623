//! Sends wakes while this node leads, with one task per app, on threads that do nothing else.
//!
//! - `sender`: connects an app's state machine to the log and to the services.
//! - `accounts`: keeps the connections, tokens and health of each account.

mod accounts;
mod sender;

use std::{collections::BTreeMap, num::NonZero, sync::Arc, time::Duration};

use cluster_proto::AppId;
use control::ControlHandle;
use tokio::{
    runtime::{self, Handle, Runtime},
    task::JoinHandle,
    time::MissedTickBehavior,
};

pub use self::accounts::Wakes;
use self::sender::Sender;

/// The tables are checked this often for new and deleted apps.
const LOOK_EVERY: Duration = Duration::from_millis(100);
const THREADS_MAX: usize = 4;

impl Wakes {
    /// Runs until the control group stops.
    pub async fn run(self: Arc<Self>, control: ControlHandle) {
        let tables = control.group().tables();
        let mut leadership = control.leadership();
        let mut tick = tokio::time::interval(LOOK_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut senders = Senders::default();
        let check = health::Check::new(health::Kind::Task, "wakes");
        loop {
            let raft_store::Leadership { term, is_leader, .. } = *leadership.borrow_and_update();
            let mut apps = if is_leader { tables.waking_apps() } else { Vec::new() };
            if !apps.is_empty() && (tables.is_outbound_paused() || tables.is_delivery_paused()) {
                apps.clear();
            }
            self.forget_deleted(&tables);
            senders.retain(term, &apps);
            let started = apps.into_iter().try_for_each(|app| {
                senders.ensure(term, app, |requests| Sender::new(&control, &self, app, term, requests))
            });
            check.record(&started);
            if let Err(error) = started {
                tracing::error!(
                    target: "api::wakes",
                    %error, "cannot start the threads that send wakes; retrying"
                );
            }
            tokio::select! {
                _ = tick.tick() => {}
                changed = leadership.changed() => if changed.is_err() {
                    return;
                },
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
        let [rounds, requests] = match &mut self.runtimes {
            Some(runtimes) => runtimes,
            none => none.insert(start_runtimes()?),
        };
        // Health: reported as `Kind::WakeService`.
        self.running
            .entry((term, app))
            .or_insert_with(|| rounds.spawn(sender(requests.handle().clone()).run()));
        Ok(())
    }
}

impl Drop for Senders {
    fn drop(&mut self) {
        self.runtimes.take().into_iter().flatten().for_each(Runtime::shutdown_background);
    }
}

fn start_runtimes() -> std::io::Result<[Runtime; 2]> {
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);
    let start = |name: &str, threads| {
        runtime::Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build()
    };
    let rounds = start("wake-rounds", threads.div_ceil(2))?;
    match start("wake", threads) {
        Ok(requests) => Ok([rounds, requests]),
        Err(error) => {
            // Dropping a runtime inside another one would panic.
            rounds.shutdown_background();
            Err(error)
        }
    }
}
