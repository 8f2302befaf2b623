//! Connects an app's [`WakeSender`] to the log and to the services, during one term.

use std::{sync::Arc, time::Duration};

use cluster_proto::{AppId, wake::Service};
use control::{
    ControlHandle,
    machine::{Ticket, Wake, WakeSender},
};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use raft_store::Command;
use tables::Applied;
use tokio::{
    runtime::Handle,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};
use wake::{Response, Verdict};

use super::Wakes;

const BUSY_ROUND: Duration = Duration::from_millis(10);
const IDLE_ROUND: Duration = Duration::from_millis(50);
const COMMIT_RETRY: Duration = Duration::from_millis(200);
/// The requests of one task share a write to the socket.
const WAKES_PER_TASK: usize = 32;

pub(super) struct Sender {
    control: ControlHandle,
    wakes: Arc<Wakes>,
    app: AppId,
    term: u64,
    machine: WakeSender,
    /// The versions of the accounts, in the order of [`Service::ALL`].
    accounts: [Option<u64>; Service::ALL.len()],
    requests: Handle,
    in_flight: JoinSet<()>,
    responses: Arc<Mutex<Vec<(Ticket, Response)>>>,
    waiting: metrics::Gauge,
}

impl Sender {
    pub(super) fn new(
        control: &ControlHandle,
        wakes: &Arc<Wakes>,
        app: AppId,
        term: u64,
        requests: Handle,
    ) -> Self {
        Self {
            control: control.clone(),
            wakes: Arc::clone(wakes),
            app,
            term,
            machine: WakeSender::new(control.group().tables(), app),
            accounts: Default::default(),
            requests,
            in_flight: JoinSet::new(),
            responses: Arc::default(),
            waiting: metrics::gauge!("carillon_wakes_waiting", "app" => app.to_string()),
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let began = Instant::now();
            if self.machine.has_new_jobs() {
                let online = self.control.who_is_online().await;
                self.machine.load_jobs(online.as_ref());
            }
            self.collect();
            let commands = self.machine.next_round(self.control.group().now_ms());
            self.forget_replaced_accounts();
            if !commands.is_empty() {
                let Some(applied) = self.commit(&commands).await else { return };
                let wakes = self.machine.committed(applied);
                self.send(wakes);
            }
            let waiting = self.machine.waiting();
            self.waiting.set(waiting as f64);
            let is_idle = commands.is_empty() && waiting == 0;
            sleep_until(began + if is_idle { IDLE_ROUND } else { BUSY_ROUND }).await;
        }
    }

    fn collect(&mut self) {
        while self.in_flight.try_join_next().is_some() {}
        let responses = std::mem::take(&mut *self.responses.lock());
        for (ticket, response) in responses {
            let service = ticket.service;
            self.machine.respond(ticket, response.verdict);
            self.wakes.observe(self.app, service, response);
        }
    }

    fn forget_replaced_accounts(&mut self) {
        for (service, known) in Service::ALL.into_iter().zip(&mut self.accounts) {
            let version = self.machine.settings().version(service);
            if std::mem::replace(known, version) != version {
                self.wakes.replaced(self.app, service, version);
            }
        }
    }

    /// Returns `None` once the term has ended.
    async fn commit(&self, commands: &[Command]) -> Option<Vec<Applied>> {
        let group = self.control.group();
        while group.leadership().borrow().term == self.term {
            match group.propose_all(commands).await {
                Ok(applied) => return Some(applied),
                Err(error) => tracing::debug!(
                    target: "api::wakes::sender",
                    app = %self.app, %error, "cannot commit wakes; retrying"
                ),
            }
            sleep(COMMIT_RETRY).await;
        }
        None
    }

    fn send(&mut self, wakes: Vec<Wake>) {
        let group = self.control.group();
        let now_ms = group.tables().true_ms(group.now_ms());
        let mut wakes = wakes.into_iter().peekable();
        while wakes.peek().is_some() {
            let attempts: FuturesUnordered<_> =
                wakes.by_ref().take(WAKES_PER_TASK).map(|wake| self.attempt(wake, now_ms)).collect();
            // Health: reported as `Kind::WakeService`.
            self.in_flight.spawn_on(attempts.collect(), &self.requests);
        }
    }

    fn attempt(&self, wake: Wake, now_ms: u64) -> impl Future<Output = ()> + use<> {
        let Wake { ticket, address, content } = wake;
        let (row, version) =
            self.machine.settings().service(ticket.service).expect("the round used this account");
        let account = self.wakes.account(self.app, row, *version);
        let responses = Arc::clone(&self.responses);
        async move {
            let response = match account {
                // The future is large, so it is allocated by the thread that polls it.
                Ok(account) => Box::pin(account.send(&address, &content, now_ms)).await,
                // The wakes wait until the operator has corrected the key.
                Err(invalid) => {
                    Response { verdict: Verdict::RetryService(Duration::ZERO), text: invalid.to_string() }
                }
            };
            responses.lock().push((ticket, response));
        }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.waiting.set(0.0);
    }
}
