//! The task that checks the replicas once a second.
//!
//! On the leader, it collects the members' reports, compares their digests and clocks, distributes the high-water
//! marks, and keeps the log time. On a member whose tables have diverged, it writes the marker, transfers leadership,
//! and runs the repair.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use cluster_proto::{
    Feature, NodeId,
    raft_rpc::{RaftCall, Report, ReportRequest},
};
use futures_util::future::join_all;
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};

use super::{
    Agreement, DivergedMarker, Repairer, Replica, Replicas,
    distance::{Distance, Needed},
    rounds::Rounds,
    silence::Silence,
};
use crate::{
    Command, CommandBody,
    clock::{Clock, ClockSample, Logged, TimeKeeper},
    leadership::Leadership,
    log_trust::HighWaterMarks,
    membership::{self, Member},
    network, peers,
    proposer::Proposer,
};

const EVERY: Duration = Duration::from_secs(1);
/// The shorter interval while a leader does not know the log time, and so cannot write, or while it is moving
/// schedules.
const WITHOUT_TIME_EVERY: Duration = Duration::from_millis(100);
/// The maximum number of schedules that one log entry moves after the clocks were changed.
const SCHEDULES_MAX: u32 = 4_096;

/// The state of the task that checks the replicas.
pub(crate) struct Watcher {
    pub(crate) replicas: Replicas,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) mark: DivergedMarker,
    pub(crate) repairer: Repairer,
    pub(crate) election_timeout: Duration,
    pub(crate) clock: Clock,
    pub(crate) proposer: Proposer,
    pub(crate) high_water_marks: HighWaterMarks,
}

impl Watcher {
    /// Runs for as long as the member does.
    pub(crate) async fn run(self) {
        let mut tick = interval(EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut agreement = self.replicas.agreement();
        let mut rounds = Rounds::default();
        let mut silence = Silence::default();
        let mut distance = Distance::new(self.election_timeout);
        let mut is_marked = self.mark.read().is_some();
        let mut keeper = TimeKeeper::default();
        let mut leadership = self.leadership.clone();
        let comparing = health::Check::new(health::Kind::Task, "compare_replicas");
        let marking = health::Check::new(health::Kind::Maintenance, "divergence_marker");
        let repairing = health::Check::new(health::Kind::Maintenance, "repair_tables");
        loop {
            let lacks_time = leadership.borrow_and_update().is_leader && !*self.clock.is_known().borrow();
            let moves_schedules =
                leadership.borrow().is_leader && self.repairer.tables.is_adjusting_schedules();
            tokio::select! {
                _ = tick.tick() => {}
                Ok(()) = agreement.changed() => {}
                Ok(()) = leadership.changed() => {}
                () = sleep(WITHOUT_TIME_EVERY), if lacks_time || moves_schedules => {}
            }
            if let Some(cluster) = self.repairer.tables.lineage() {
                self.repairer.transport.set_lineage(cluster);
            }
            let now = agreement.borrow_and_update().clone();
            marking.record(&self.remember(&now, &mut is_marked).await);
            if !is_marked {
                repairing.ok();
            }
            self.measure(&mut distance);
            if self.leadership.borrow().is_leader {
                let _step = comparing.step();
                self.compare(&mut rounds, &mut silence, &mut keeper).await;
                self.step_down().await;
            } else {
                (rounds, silence, keeper) = Default::default();
                self.replicas.publish_local_only();
                // Repair only once the marker is on disk, so that the divergence is still known after a crash.
                if is_marked {
                    self.repair(&repairing).await;
                }
            }
        }
    }

    /// Keeps the marker on disk in step with the agreement.
    ///
    /// The marker is removed only after a new snapshot was taken, because the previous snapshot may hold the diverged
    /// tables and could be sent to other members.
    async fn remember(&self, agreement: &Agreement, is_marked: &mut bool) -> io::Result<()> {
        let differs_since = match agreement {
            Agreement::Differs { index } => Some(*index),
            Agreement::Agrees | Agreement::Undecided { .. } => None,
        };
        if differs_since.is_some() == *is_marked {
            return Ok(());
        }
        self.change_mark(differs_since).await.inspect_err(|error| {
            tracing::warn!(%error, "cannot update the DIFFERS marker, which records diverged tables; retrying");
        })?;
        *is_marked = differs_since.is_some();
        Ok(())
    }

    async fn change_mark(&self, differs_since: Option<u64>) -> io::Result<()> {
        if differs_since.is_none() {
            network::make_snapshot(&self.repairer.raft).await.map_err(io::Error::other)?;
        }
        let mark = self.mark.clone();
        spawn_blocking(move || mark.write(differs_since)).await.map_err(io::Error::other)?
    }

    /// Runs one round on the leader: requests a report from every member that supports it, and compares the reports.
    async fn compare(&self, rounds: &mut Rounds, silence: &mut Silence, keeper: &mut TimeKeeper) {
        let members = self.members();
        let marks = self.high_water_marks.note_acknowledged(&self.repairer.raft);
        let question = ReportRequest { marks, ..self.replicas.question(rounds) };
        let own = self.replicas.node();
        let others = members.iter().filter(|member| member.id != own);
        let mut reports = BTreeMap::from([(own, self.replicas.report(&question))]);
        let answers = join_all(others.clone().map(|member| self.ask(member, &question))).await;
        let mut samples = vec![self.clock.sample()];
        let ids: Vec<_> = members.iter().map(|member| member.id).collect();
        silence.keep(&ids);
        for (member, answer) in others.zip(answers) {
            silence.asked(member.id, answer.as_ref().err().cloned());
            if let Ok(Some((sample, report))) = answer {
                reports.insert(member.id, report);
                samples.push(sample);
            }
        }
        self.keep_time(keeper, &members, &samples, &reports).await;
        let voters = members.iter().filter(|member| member.voter).map(|member| member.id).collect();
        self.replicas.hear(rounds.answered(question.index, reports, &voters));
        let known = rounds.replicas(ids).into_iter();
        let since = |replica: Replica| Replica { silent: silence.of(replica.node), ..replica };
        self.replicas.publish_members(known.map(since).collect());
    }

    fn measure(&self, distance: &mut Distance) {
        for member in self.members().iter().filter(|member| member.voter) {
            let round_trip = self.repairer.transport.round_trip(member.id);
            let needed = round_trip.and_then(|way| distance.look(Instant::now(), member.id, way));
            if let Some(Needed { heartbeat, election: (min, max) }) = needed {
                let [heartbeat, min, max] = [heartbeat, min, max].map(|time| time.as_millis());
                tracing::warn!(
                    node = %member.id,
                    ?round_trip,
                    "the round-trip time to a control node is too long for the Raft timeouts, or its \
                     machine is overloaded: pushes may be refused. For a round trip of up to 500 ms, set \
                     `raft.heartbeat` to {heartbeat}ms, `raft.election_timeout_min` to {min}ms and \
                     `raft.election_timeout_max` to {max}ms on all control nodes"
                );
            }
        }
    }

    /// Compares the clocks of the members that responded. Proposes `SetTime` if the majority's time has moved relative
    /// to the log time, or if schedules remain to be moved.
    async fn keep_time(
        &self,
        keeper: &mut TimeKeeper,
        members: &[Member],
        samples: &[ClockSample],
        reports: &BTreeMap<NodeId, Report>,
    ) {
        let own = self.replicas.node();
        let tables = &self.repairer.tables;
        // The comparison waits for the slowest member, so add the time since each response.
        let boot_ms = self.clock.boot_ms();
        let log_ms_now = |sample: &ClockSample| {
            let log_ms = reports.get(&sample.node)?.time.log_ms?;
            Some(log_ms.saturating_add(boot_ms.saturating_sub(sample.answered_ms)))
        };
        // Take the earliest log time, so that no accepted push expires early.
        let others_ms = samples.iter().filter(|sample| sample.node != own).filter_map(log_ms_now).min();
        let time = tables.time();
        let last_ms = tables.applied().at_ms;
        let logged = Logged { ahead_ms: time.ahead_ms, last_ms };
        let ahead_ms = self.clock.compare(keeper, samples, &judges(own, members), others_ms, logged);
        if !tables.has(Feature::LogTime) || (ahead_ms.is_none() && time.next.is_none()) {
            return;
        }
        let ahead_ms = ahead_ms.unwrap_or(time.ahead_ms);
        let set = [Command::own(CommandBody::SetTime { ahead_ms, limit: SCHEDULES_MAX })];
        // Without a quorum the proposal never completes. The timeout keeps the comparisons going.
        if matches!(timeout(EVERY, self.proposer.propose(&set)).await, Ok(Ok(_))) && ahead_ms != time.ahead_ms
        {
            tracing::warn!(
                by_ms = ahead_ms - time.ahead_ms,
                "the clocks of the control nodes were changed: schedules follow the new time, and times to \
                 live are unaffected"
            );
        }
    }

    /// Requests a member's report. Returns `None` for version 0.1.0, which would close the connection on this RPC, and
    /// which counts as responding while it is connected.
    async fn ask(
        &self,
        member: &Member,
        question: &ReportRequest,
    ) -> Result<Option<(ClockSample, Report)>, String> {
        let level = member.level.ok_or_else(|| format!("no connection to {}", member.addresses.link))?;
        if !level.has(Feature::MemberReports) {
            return Ok(None);
        }
        let transport = &*self.repairer.transport;
        let asked_ms = self.clock.boot_ms();
        let report: Report =
            peers::ask(transport, (member.id, &member.addresses), RaftCall::Report, question)
                .await
                .map_err(|e| e.to_string())?;
        let wall_ms = report.time.wall_ms;
        let answered_ms = self.clock.boot_ms();
        Ok(Some((ClockSample { node: member.id, wall_ms, asked_ms, answered_ms }, report)))
    }

    fn members(&self) -> Vec<Member> {
        membership::members(&self.repairer.raft, &*self.repairer.transport)
    }

    /// If this leader has diverged tables or a wrong clock, transfers leadership to a correct voter. The next round
    /// retries a failed transfer.
    async fn step_down(&self) {
        let (right, mut unfit) = match self.replicas.right() {
            Some(right) => (right, BTreeSet::new()),
            None if self.clock.is_wrong() => (self.clock.right(), self.replicas.unfit()),
            None => return,
        };
        let members = self.members().into_iter().map(|member| member.id);
        unfit.extend(members.filter(|member| !right.contains(member)));
        if let Err(error) = membership::transfer_leader(&self.repairer.raft, None, &unfit).await {
            tracing::warn!(
                %error,
                "this leader has diverged tables or a wrong clock, and cannot transfer leadership yet; retrying"
            );
        }
    }

    async fn repair(&self, check: &health::Check) {
        let members = self.members();
        let leader = self.leadership.borrow().leader;
        let Some(source) = self.replicas.source(&members, leader) else { return };
        tracing::info!(from = %source.id, "fetching a snapshot to repair the diverged tables");
        self.replicas.set_repairing(true);
        match self.repairer.repair(source).await {
            Ok(()) => self.replicas.repaired(),
            Err(error) => {
                tracing::warn!(from = %source.id, %error, "repairing the diverged tables failed; retrying");
                check.failed(error);
            }
        }
        self.replicas.set_repairing(false);
    }
}

/// The members whose clocks decide the time: normally all voters. Version 0.1.0 does not report its clock, so without a
/// majority of newer voters only the leader's clock counts, as in that version.
fn judges(own: NodeId, members: &[Member]) -> BTreeSet<NodeId> {
    let voters = members.iter().filter(|member| member.voter);
    let (silent, voters): (Vec<_>, Vec<_>) =
        voters.partition(|member| member.level.is_some_and(|it| !it.has(Feature::MemberReports)));
    let all = silent.len() + voters.len();
    if 2 * voters.len() > all {
        voters.into_iter().chain(silent).map(|member| member.id).collect()
    } else {
        BTreeSet::from([own])
    }
}
