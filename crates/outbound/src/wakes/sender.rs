//! Connects an app's [`WakeSender`] to the log, the services and the other control nodes, during one term.

use std::{sync::Arc, time::Duration};

use cluster_proto::{
    AppId, Feature, NodeId,
    wake::{Service, WakeReply},
};
use control::{
    ControlHandle,
    machine::{CallFailure, Placement, Ticket, Wake, WakeOutcome, WakeSender},
    raft::WakeCaller,
};
use raft_store::{Command, Member};
use tables::Applied;
use tokio::{
    runtime::Handle,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::{
    Wakes,
    attempts::{Attempt, Attempts, Setting},
};

const BUSY_ROUND: Duration = Duration::from_millis(10);
const IDLE_ROUND: Duration = Duration::from_millis(50);
const COMMIT_RETRY: Duration = Duration::from_millis(200);
const READ_MEMBERS_EVERY_MS: u64 = 1_000;

pub(super) struct Sender {
    control: ControlHandle,
    wakes: Arc<Wakes>,
    app: AppId,
    term: u64,
    machine: WakeSender,
    /// The versions of the accounts, in the order of [`Service::ALL`].
    accounts: [Option<u64>; Service::ALL.len()],
    requests: Handle,
    placement: Placement,
    own: Attempts<Ticket>,
    /// `None` keeps all wakes on this node.
    caller: Option<Arc<WakeCaller>>,
    calls: JoinSet<(NodeId, Result<WakeReply, CallFailure>)>,
    members: Vec<Member>,
    read_members_at_ms: u64,
    waiting: metrics::Gauge,
}

impl Sender {
    pub(super) fn new(
        control: &ControlHandle,
        wakes: &Arc<Wakes>,
        caller: Option<Arc<WakeCaller>>,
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
            placement: Placement::new(control.group().own().0, term, app),
            own: Attempts::default(),
            caller,
            calls: JoinSet::new(),
            members: Vec::new(),
            read_members_at_ms: 0,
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
            self.wakes
                .take_recovered(self.app)
                .iter()
                .for_each(|destination| self.machine.resume(destination));
            let commands = self.machine.next_round(self.control.group().now_ms());
            self.forget_replaced_accounts();
            if !commands.is_empty() {
                let Some(applied) = self.commit(&commands).await else { return };
                let wakes = self.machine.committed(applied);
                self.send(wakes);
            }
            self.call_peers();
            let waiting = self.machine.waiting();
            self.waiting.set(waiting as f64);
            let is_idle = commands.is_empty() && waiting == 0;
            sleep_until(began + if is_idle { IDLE_ROUND } else { BUSY_ROUND }).await;
        }
    }

    fn collect(&mut self) {
        let now_ms = self.control.group().now_ms();
        for (ticket, response) in self.own.take_responses() {
            self.placement.responded(ticket, response, now_ms);
        }
        while let Some(Ok((node, result))) = self.calls.try_join_next() {
            self.placement.replied(node, result, now_ms);
        }
        for (ticket, outcome) in self.placement.take_outcomes() {
            let service = ticket.service;
            self.machine.end_attempt(ticket, &outcome);
            match outcome {
                WakeOutcome::Responded(response) => self.wakes.observe(self.app, service, response),
                WakeOutcome::NotSent(node) => count_failure(node, "not-sent"),
                WakeOutcome::Lost(node) => count_failure(node, "lost"),
            }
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
        self.wakes.follow_options();
        let group = self.control.group();
        let now_ms = group.now_ms();
        let attempts =
            self.placement.place(wakes, now_ms).into_iter().map(|Wake { ticket, address, content }| {
                let account = self.wakes.account_at(
                    self.app,
                    self.machine.settings(),
                    ticket.service,
                    ticket.attempt.account,
                );
                Attempt { no: ticket.attempt.no, key: ticket, account, address, content }
            });
        let (tables, webhooks) = (group.tables(), Arc::clone(&self.wakes.webhooks));
        let setting = Setting { unix_ms: tables.true_ms(now_ms), tables, webhooks, app: self.app };
        self.own.start(&self.requests, attempts, &setting);
    }

    fn call_peers(&mut self) {
        let Some(caller) = &self.caller else { return };
        let (group, now_ms) = (self.control.group(), self.control.group().now_ms());
        let tables = group.tables();
        if self.machine.waiting() > 0
            && now_ms >= self.read_members_at_ms
            && tables.has(Feature::DistributedWakes)
        {
            self.read_members_at_ms = now_ms + READ_MEMBERS_EVERY_MS;
            self.members = group.members();
            self.placement.set_members(&self.members.iter().map(|member| member.id).collect::<Vec<_>>());
        }
        for (node, request) in self.placement.requests(now_ms, tables.true_ms(now_ms)) {
            let Some(member) = self.members.iter().find(|member| member.id == node).cloned() else {
                self.placement.replied(node, Err(CallFailure::Refused), now_ms);
                continue;
            };
            let caller = Arc::clone(caller);
            // Health: the caller gets the outcome.
            self.calls.spawn(async move { (node, caller.call(&member, &request).await) });
        }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.waiting.set(0.0);
    }
}

fn count_failure(node: NodeId, reason: &'static str) {
    metrics::counter!("carillon_wake_node_failures_total", "node" => node.to_string(), "reason" => reason)
        .increment(1);
}
