//! Executes the steps of a scenario: starts each step, detects its end, and reports its counts.
//!
//! Sockets are served between steps too. Whatever arrives then is counted towards the next step.

use std::mem;

use anyhow::{Context as _, ensure};

use super::{
    client::Phase,
    fleet::{Fleet, Then},
    pace::ns,
    process,
};
use crate::{
    clock::now_ns,
    step::{Answer, Connect, Farewell, GroupName, Progress, Step, Tally},
};

/// The interval between checks for pings and timeouts.
const TICK_NS: u64 = 100_000_000;
const TICKS_PER_SECOND: u64 = 10;
/// The most concurrent reconnects, which is below the usual backlog of a listener.
const RECONNECTING_MAX: u32 = 1_000;

pub(super) struct Steps {
    pub(super) fleet: Fleet,
    /// The number of streams in all workers.
    streams: u32,
    under_way: Option<UnderWay>,
    ticks: u64,
    next_tick_ns: u64,
    /// The total time that the worker has waited for sockets.
    waited_ns: u64,
    /// `published` and `received` are the totals of the finished steps.
    published: u64,
    received: u64,
}

struct UnderWay {
    kind: Kind,
    began_ns: u64,
    /// `u64::MAX` if the step has no time limit.
    until_ns: u64,
    /// The values of `cpu_s` and `waited_ns` at the start of the step.
    cpu_s: f64,
    waited_ns: u64,
}

enum Kind {
    Connect,
    Publish,
    Drain {
        sent: Vec<u64>,
        patience_ns: u64,
        /// The value of [`Fleet::firsts`] once all messages have arrived.
        firsts: u64,
    },
    Hold,
    Disconnect,
    Churn,
}

impl Steps {
    pub(super) fn new(fleet: Fleet, streams: u32) -> Self {
        Self {
            fleet,
            streams,
            under_way: None,
            ticks: 0,
            next_tick_ns: 0,
            waited_ns: 0,
            published: 0,
            received: 0,
        }
    }

    pub(super) fn begin(&mut self, step: Step) -> anyhow::Result<()> {
        ensure!(
            self.under_way.is_none(),
            "the coordinator started a step before the previous one had finished"
        );
        let began_ns = now_ns();
        let fleet = &mut self.fleet;
        fleet.now_ns = began_ns;
        // Clients that have not reconnected by the end of a `Hold` continue in the `Drain`, to get their messages.
        if !matches!(step, Step::Drain { .. }) {
            fleet.connect_no_more();
        }
        let (kind, seconds) = match step {
            Step::Connect(connect) => {
                fleet.begin_connect(&connect)?;
                (Kind::Connect, None)
            }
            Step::Publish(publish) => {
                fleet.count_away();
                fleet.publishers.start(&publish, began_ns);
                (Kind::Publish, Some(publish.seconds))
            }
            Step::Drain { sent, patience_s } => {
                let firsts = fleet.firsts + fleet.missing(&sent);
                (Kind::Drain { sent, patience_ns: ns(patience_s), firsts }, None)
            }
            Step::Hold { seconds, reconnect } => {
                if reconnect {
                    fleet.begin_reconnect();
                }
                (Kind::Hold, Some(seconds))
            }
            Step::Aim(addresses) => {
                fleet.dialer.aim_at(addresses);
                (Kind::Hold, Some(0.0))
            }
            Step::Disconnect { group, how } => {
                fleet.disconnect(fleet.group(group)?, how);
                (Kind::Disconnect, None)
            }
            Step::Churn { group, seconds, at_once, per_second } => {
                fleet.queue.set_pace(at_once, per_second, began_ns);
                fleet.begin_churn(group)?;
                (Kind::Churn, Some(seconds))
            }
        };
        let until_ns = seconds.map_or(u64::MAX, |seconds| began_ns.saturating_add(ns(seconds)));
        let cpu_s = process::cpu_s();
        let waited_ns = self.waited_ns;
        self.under_way = Some(UnderWay { kind, began_ns, until_ns, cpu_s, waited_ns });
        // Forces a turn now, because the step may already be complete.
        self.next_tick_ns = began_ns;
        Ok(())
    }

    /// Ends the current step, if there is one, as if its time were over.
    pub(super) fn stop(&mut self) {
        if let Some(step) = &mut self.under_way {
            step.until_ns = 0;
        }
    }

    /// Records the time spent waiting in a poll.
    pub(super) fn woke_up(&mut self, asleep_ns: u64, now_ns: u64) {
        self.waited_ns += now_ns.saturating_sub(asleep_ns);
        self.fleet.now_ns = now_ns;
    }

    /// Returns when the next turn is due even without socket events.
    pub(super) fn next_ns(&self) -> u64 {
        let until_ns = self.under_way.as_ref().map_or(u64::MAX, |step| step.until_ns);
        let Fleet { queue, publishers, .. } = &self.fleet;
        self.next_tick_ns.min(until_ns).min(queue.next_ns()).min(publishers.next_ns())
    }

    /// Does the work that is due, and returns a message for the coordinator if there is one.
    pub(super) fn turn(&mut self) -> Option<Answer> {
        let fleet = &mut self.fleet;
        fleet.connect();
        fleet.publishers.wake_due(fleet.now_ns);
        fleet.publish();
        let is_new_second = self.tick();
        if self.is_over() {
            return self.finish().map(Answer::Done);
        }
        (is_new_second && self.under_way.is_some()).then(|| Answer::Progress(self.progress()))
    }

    fn tick(&mut self) -> bool {
        if self.fleet.now_ns < self.next_tick_ns {
            return false;
        }
        self.next_tick_ns = self.fleet.now_ns + TICK_NS;
        self.ticks += 1;
        self.fleet.look_after(TICK_NS);
        let is_new_second = self.ticks.is_multiple_of(TICKS_PER_SECOND);
        if is_new_second {
            self.fleet.count_away();
            self.fleet.publishers.give_up_lost();
        }
        is_new_second
    }

    fn progress(&self) -> Progress {
        Progress {
            connected: self.fleet.connected,
            published: self.published + self.fleet.tally.published,
            received: self.received + self.fleet.tally.received,
        }
    }

    fn is_over(&mut self) -> bool {
        let Some(step) = &mut self.under_way else { return false };
        let fleet = &mut self.fleet;
        let is_late = fleet.now_ns >= step.until_ns;
        match &step.kind {
            Kind::Connect => is_late || fleet.queue.is_idle(),
            Kind::Publish => {
                let is_gone = |client: usize| fleet.clients[client].phase == Phase::Away;
                is_late || fleet.publishers.are_done(is_gone)
            }
            Kind::Drain { patience_ns, firsts, .. } => {
                let last_ns = step.began_ns.max(fleet.received_ns).max(fleet.acknowledged_ns);
                // The drain also waits for the publishers' acknowledgements.
                let has_all = fleet.firsts >= *firsts && fleet.publishers.in_flight() == 0;
                is_late || has_all || fleet.now_ns >= last_ns.saturating_add(*patience_ns)
            }
            Kind::Hold => is_late,
            Kind::Disconnect => is_late || fleet.leaving == 0,
            Kind::Churn => {
                if is_late {
                    // Clients in mid-cycle still finish, or time out if the broker does not respond.
                    fleet.end_churn();
                    step.until_ns = u64::MAX;
                }
                fleet.has_churned()
            }
        }
    }

    fn finish(&mut self) -> Option<Box<Tally>> {
        let step = self.under_way.take()?;
        let fleet = &mut self.fleet;
        if !matches!(step.kind, Kind::Hold) {
            fleet.connect_no_more();
        }
        fleet.publishers.stop();
        let tally = mem::take(&mut fleet.tally);
        self.published += tally.published;
        self.received += tally.received;
        let (ended_ns, missing) = match &step.kind {
            Kind::Publish => (fleet.published_ns, 0),
            Kind::Drain { sent, .. } => (fleet.received_ns, fleet.missing(sent)),
            _ => (fleet.now_ns, 0),
        };
        let took_ns = fleet.now_ns - step.began_ns;
        let waited_ns = self.waited_ns - step.waited_ns;
        Some(Box::new(Tally {
            began_ns: step.began_ns,
            // A step that sent or received nothing takes no time.
            ended_ns: ended_ns.max(step.began_ns),
            missing,
            sent: fleet.publishers.sent(self.streams),
            cpu_s: process::cpu_s() - step.cpu_s,
            busy: 1.0 - (waited_ns as f64 / took_ns.max(1) as f64).min(1.0),
            resident_kib: process::resident_kib(),
            ..tally
        }))
    }
}

impl Fleet {
    fn group(&self, name: GroupName) -> anyhow::Result<usize> {
        let found = self.groups.iter().position(|group| group.name == name);
        found.with_context(|| format!("the step is for the group {name:?}, which this worker does not have"))
    }

    /// Returns the number of outstanding deliveries, given the number of messages `sent` in each stream.
    fn missing(&self, sent: &[u64]) -> u64 {
        self.groups.iter().map(|group| group.streams.missing(sent)).sum()
    }

    fn begin_connect(&mut self, step: &Connect) -> anyhow::Result<()> {
        let group = self.group(step.group)?;
        self.groups[group].clean = step.clean;
        self.groups[group].as_library = step.as_library;
        self.groups[group].subscribe = step.subscribe;
        self.then = Then::Retry(group);
        self.queue.set_pace(step.at_once, step.per_second, self.now_ns);
        for index in self.members(group) {
            self.clients[index].is_wanted = true;
            self.begin_anew(index);
        }
        Ok(())
    }

    /// Enables reconnecting, and queues the clients that lost their connection before this step.
    fn begin_reconnect(&mut self) {
        self.then = Then::Reconnect;
        self.queue.set_pace(RECONNECTING_MAX, None, self.now_ns);
        for index in 0..self.clients.len() {
            if self.clients[index].is_wanted {
                self.begin_anew(index);
            }
        }
    }

    /// Starts no further connections. Attempts in progress continue.
    fn connect_no_more(&mut self) {
        self.then = Then::Nothing;
        self.queue.clear();
    }

    fn begin_churn(&mut self, name: GroupName) -> anyhow::Result<()> {
        let group = self.group(name)?;
        self.disconnect(group, Farewell::Disconnect);
        self.then = Then::Churn { group, goes_on: true };
        self.members(group).for_each(|index| self.begin_anew(index));
        Ok(())
    }

    fn end_churn(&mut self) {
        self.queue.clear();
        if let Then::Churn { goes_on, .. } = &mut self.then {
            *goes_on = false;
        }
    }

    fn has_churned(&self) -> bool {
        let goes_on = matches!(self.then, Then::Churn { goes_on: true, .. });
        !goes_on && self.queue.is_idle() && self.leaving == 0
    }

    /// Forgets a client's failures, and queues it if it is disconnected.
    fn begin_anew(&mut self, index: usize) {
        let client = &mut self.clients[index];
        client.failures = 0;
        if client.phase == Phase::Away {
            self.queue.add(index, 0, self.now_ns);
        }
    }
}
