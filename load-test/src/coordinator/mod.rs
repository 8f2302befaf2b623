//! The coordinator of a run. It starts the workers, takes them through the steps of a scenario, measures each step, and
//! builds the result.

mod control_cost;
mod credentials;
mod machine;
mod meter;
mod plan;
mod progress;
mod server;
mod shares;
mod site;
mod tally;
mod workers;

use std::{cell::Cell, future::Future, pin::pin, rc::Rc};

use anyhow::{Context as _, Result, bail, ensure};

pub(crate) use self::{
    control_cost::ControlCost,
    plan::{Plan, command_line, tag},
    site::{Node, Site},
};
use self::{
    credentials::Credentials,
    meter::{Cost, Mark, Meter},
    progress::Watch,
    workers::Workers,
};
use crate::{
    args::{Carrier, LoadArgs},
    figures::Findings,
    outcome::{HARNESS_WAS_BUSY, Outcome},
    push_api::Api,
    step::{Connect, Farewell, Group, GroupName, Pace, Publish, Step, Tally},
};

/// The default number of clients that connect concurrently.
const CONNECTING: u32 = 200;
/// Outstanding messages count as lost once nothing has arrived for this long.
const PATIENCE_S: f64 = 5.0;
/// Effectively unlimited: the coordinator stops the hold when its own work is done.
const HOLD_S_MAX: f64 = 7.0 * 86_400.0;
/// A run warns if a harness process was busier than `BUSY_MAX`, or others used more of the machine than `NOISE_MAX`.
const BUSY_MAX: f64 = 0.85;
const NOISE_MAX: f64 = 0.1;
/// A run warns if it reaches less than this share of the requested rate.
pub(crate) const RATE_REACHED: f64 = 0.98;

/// A run in progress. Dropping it kills the workers.
#[derive(Debug)]
pub(crate) struct Run {
    workers: Workers,
    groups: Vec<Group>,
    load: LoadArgs,
    meter: Meter,
    watch: Watch,
    api: Option<Api>,
    /// Kept until the run ends, because the workers read the file.
    credentials: Option<Credentials>,
    nodes: Vec<Node>,
    /// The number of messages sent through the API instead of by workers.
    pushed: Rc<Cell<u64>>,
    outcome: Outcome,
}

/// A measured part of a run.
#[derive(Debug)]
pub(crate) struct Phase {
    pub(crate) tally: Tally,
    pub(crate) cost: Cost,
}

impl Run {
    /// Connects the clients of a group that are not connected. Fails if none can connect.
    pub(crate) async fn connect(&mut self, connect: Connect) -> Result<Tally> {
        let group = connect.group;
        let mut tally = self.step(Step::Connect(connect)).await?;
        let clients = self.clients(group);
        // A client that lost its connection and reconnected counts only once.
        tally.connected = tally.connected.min(clients);
        if tally.connected == 0 {
            let why = tally.failed.keys().next().map_or("no reason is known", String::as_str);
            bail!("none of {clients} clients could connect: {why}; check --target and the server's log");
        }
        self.warn_if(tally.connected < clients, || {
            format!(
                "only {} of {clients} clients could connect: {}; see the server's log",
                tally.connected,
                reasons(&tally)
            )
        });
        Ok(tally)
    }

    /// Returns the default way to connect a group: with a clean session, and subscribing.
    pub(crate) fn usual(&self, group: GroupName) -> Connect {
        let per_second = self.load.connect_rate;
        let at_once = self.load.connecting.unwrap_or(CONNECTING);
        Connect { group, per_second, at_once, clean: true, subscribe: true, as_library: false }
    }

    /// Directs all later connections to these nodes.
    pub(crate) async fn aim_at(&mut self, nodes: &[Node], carrier: Carrier) -> Result<()> {
        self.step(Step::Aim(site::addresses(nodes, carrier)?)).await.map(drop)
    }

    /// Disconnects a group, and deletes its persistent sessions by connecting once with Clean Start.
    pub(crate) async fn forget(&mut self, group: GroupName) -> Result<()> {
        self.step(Step::Disconnect { group, how: Farewell::Disconnect }).await?;
        let clean = Connect { subscribe: false, ..self.usual(group) };
        self.step(Step::Connect(clean)).await?;
        self.step(Step::Disconnect { group, how: Farewell::Disconnect }).await?;
        Ok(())
    }

    /// Publishes for the warm-up and then for the measured time, and waits for the deliveries.
    pub(crate) async fn publish(&mut self) -> Result<Phase> {
        let pace = self.load.rate.map_or(Pace::Outstanding(self.load.outstanding), Pace::PerSecond);
        let publish = |seconds| Publish { seconds, messages_each: None, pace };
        if self.load.warm_up > 0.0 {
            let sent = self.step(Step::Publish(publish(self.load.warm_up))).await?.sent;
            self.drain(sent).await?;
        }
        let mark = self.mark();
        let mut tally = self.step(Step::Publish(publish(self.load.seconds))).await?;
        let per_second = tally.published as f64 / tally.seconds();
        self.warn_if(self.load.rate.is_some_and(|rate| per_second < rate * RATE_REACHED), || {
            format!("only {per_second:.0} messages/s could be sent, because the broker accepts no more; lower --rate")
        });
        let rest = self.drain(tally.sent.clone()).await?;
        tally.add_step(&rest);
        Ok(self.measured(tally, &mark))
    }

    /// Receives until each stream has delivered as many messages as `sent` lists.
    pub(crate) async fn drain(&mut self, sent: Vec<u64>) -> Result<Tally> {
        self.step(Step::Drain { sent, patience_s: PATIENCE_S }).await
    }

    /// Runs a step on all workers, and returns the sum of their counts.
    pub(crate) async fn step(&mut self, step: Step) -> Result<Tally> {
        self.begin(&step).await?;
        self.ended().await
    }

    /// Runs `work` while the workers hold their connections.
    pub(crate) async fn hold_during<T>(
        &mut self,
        reconnect: bool,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, Tally)> {
        self.begin(&Step::Hold { seconds: HOLD_S_MAX, reconnect }).await?;
        let mut work = pin!(work);
        let value = loop {
            tokio::select! {
                value = &mut work => break value?,
                () = self.watch.tick() => self.note(),
                done = self.workers.done() => {
                    done?;
                    bail!("a worker finished a step before the coordinator stopped it");
                }
            }
        };
        self.workers.stop().await?;
        Ok((value, self.ended().await?))
    }

    async fn begin(&mut self, step: &Step) -> Result<()> {
        let workers = self.workers.len();
        for worker in 0..workers {
            self.workers.begin(worker, shares::step(step, &self.groups, worker, workers)).await?;
        }
        Ok(())
    }

    async fn ended(&mut self) -> Result<Tally> {
        let mut sum: Option<Tally> = None;
        let mut left = self.workers.len();
        while left > 0 {
            tokio::select! {
                () = self.watch.tick() => self.note(),
                tally = self.workers.done() => {
                    let tally = tally?;
                    left -= 1;
                    match &mut sum {
                        Some(sum) => sum.add_worker(&tally),
                        None => sum = Some(tally),
                    }
                }
            }
        }
        sum.context("no worker process is running")
    }

    fn note(&mut self) {
        let mut progress = self.workers.progress();
        progress.published += self.pushed.get();
        self.watch.note(progress, self.meter.server());
    }

    pub(crate) fn mark(&mut self) -> Mark {
        self.meter.mark()
    }

    /// Combines a tally with the cost since `mark`, and adds warnings if the measurement is unreliable.
    pub(crate) fn measured(&mut self, tally: Tally, mark: &Mark) -> Phase {
        let cost = self.meter.since(mark);
        self.outcome.processes = self.meter.processes_since(mark);
        self.warn_if(tally.busy > BUSY_MAX, || {
            let busy = tally.busy * 100.0;
            format!("{HARNESS_WAS_BUSY}: a worker process was busy {busy:.0} % of the time; add --processes, or use only the \
                 CPU and memory costs")
        });
        self.warn_if(cost.coordinator_busy > BUSY_MAX, || {
            let busy = cost.coordinator_busy * 100.0;
            format!("{HARNESS_WAS_BUSY}: the API client was busy {busy:.0} % of the time; use only the CPU and memory costs")
        });
        self.warn_if(cost.noise > NOISE_MAX, || {
            let noise = cost.noise * 100.0;
            format!("other processes used {noise:.0} % of this machine's CPU time; repeat the run on a quiet machine")
        });
        self.warn_if(tally.missing > 0, || {
            format!("{} messages were lost; see the server's log", tally.missing)
        });
        self.warn_if(!tally.lost.is_empty(), || {
            format!("connections were lost: {}; see the server's log", reasons(&tally))
        });
        Phase { tally, cost }
    }

    /// Returns the CPU time of one node in the part that was measured last.
    pub(crate) fn cpu_s_of(&self, node: &Node) -> Option<f64> {
        self.outcome.processes.iter().find(|process| process.pid == node.pid).map(|process| process.cpu_s)
    }

    /// Adds a warning to the result, unless it already has the same one.
    pub(crate) fn warn_if(&mut self, is_so: bool, warning: impl FnOnce() -> String) {
        if is_so {
            let warning = warning();
            if !self.outcome.warnings.contains(&warning) {
                self.outcome.warnings.push(warning);
            }
        }
    }

    /// Returns the number of clients in a group, across all workers.
    pub(crate) fn clients(&self, name: GroupName) -> u64 {
        let group = self.groups.iter().find(|group| group.name == name);
        group.map_or(0, |group| group.numbers.len() as u64)
    }

    pub(crate) fn api(&self) -> Result<Api> {
        self.api.clone().context(
            "this scenario needs Carillon's API: pass --cluster DIR, or --api HOST:PORT with --token",
        )
    }

    /// Returns the counter to which a scenario adds its pushes, for the progress display.
    pub(crate) fn pushed(&self) -> Rc<Cell<u64>> {
        self.pushed.clone()
    }

    pub(crate) fn nodes(&self) -> Result<&[Node]> {
        ensure!(
            !self.nodes.is_empty(),
            "this scenario needs --cluster DIR, to find the process of each node"
        );
        Ok(&self.nodes)
    }

    /// Returns the terminal ids of the subscribers.
    pub(crate) fn terminals(&self) -> Result<Vec<String>> {
        let credentials = self
            .credentials
            .as_ref()
            .context("this scenario needs clients with credentials, to know their terminal ids")?;
        credentials.ids(self.clients(GroupName::Subscribers) as u32)
    }

    /// Ends the workers, and builds the result.
    pub(crate) async fn finish(mut self, found: Findings) -> Outcome {
        self.workers.end().await;
        self.outcome.seconds = self.watch.end();
        self.outcome.figures = found.figures;
        self.outcome.latencies = found.latencies;
        self.outcome
    }
}

/// Lists the first few reasons why connections failed or were lost.
fn reasons(tally: &Tally) -> String {
    const TOLD_MAX: usize = 3;
    let all = tally.failed.iter().chain(&tally.lost);
    let told: Vec<_> = all.take(TOLD_MAX).map(|(reason, count)| format!("{reason} ({count})")).collect();
    told.join(", ")
}
