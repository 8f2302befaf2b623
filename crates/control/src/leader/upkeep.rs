//! Runs the periodic tasks. A tick starts each task that is due, and its steps follow one another for as long as it has
//! a backlog.

use cluster_proto::PushId;
use raft_store::{Command, CommandBody};
use tables::{Applied, effect::NewlyRegistered};

use super::{
    Leader,
    backlog::{self, Oldest},
    collapse, due,
    event::ProposalResult,
    in_flight::InFlightPushes,
    output::Waiting,
    periodic_tasks::PeriodicTask,
    releases,
};

impl Leader {
    pub(super) fn begin_periodic_tasks(&mut self) {
        for task in PeriodicTask::ALL {
            self.begin_task(task);
        }
        self.unbinder().disconnect_deleted_apps();
        self.find_missed_registrations();
    }

    /// Checks the next batch of clients that are bound without a number, and gives each that has been registered its
    /// number. This makes up for lost hints.
    fn find_missed_registrations(&mut self) {
        for client in self.roster.next_possibly_registered() {
            let no = self.cx.tables.terminal_no(client.0, &client.1);
            let Some(no) = no.filter(|no| no.is_registered()) else { continue };
            if self.lanes.is_changing(&client) || self.binds.get(&client).is_some() {
                // Check again later: the registration may have ended a session that the leader does not know yet.
                self.roster.missed_registrations.note();
            } else {
                let (app, id) = client;
                self.unbinder().registered(app, vec![NewlyRegistered { id, no, former: None }]);
            }
        }
    }

    fn begin_task(&mut self, task: PeriodicTask) {
        if self.periodic_tasks.begin(self.cx.now, task) {
            self.step(task);
        }
    }

    /// Starts the task that shares a queue with `answered`, because one of its pushes may now be first in that queue.
    /// Releases and expiries each have two tasks: one for pushes with a costly audience, and one for the rest.
    fn begin_other_task_of_queue(&mut self, answered: PeriodicTask) {
        match answered {
            PeriodicTask::ReleasePushes => self.begin_task(PeriodicTask::ReleaseCostly),
            PeriodicTask::ReleaseCostly => self.begin_task(PeriodicTask::ReleasePushes),
            PeriodicTask::ExpirePushes => self.begin_task(PeriodicTask::ExpireCostly),
            PeriodicTask::ExpireCostly => self.begin_task(PeriodicTask::ExpirePushes),
            _ => {}
        }
    }

    /// Handles the result of a step. If it succeeded, the next step follows at once, unless all remaining items are
    /// known to have become due since it was proposed. Those wait for the next tick, so that a trickle costs few log
    /// entries.
    pub(super) fn step_answered(&mut self, task: PeriodicTask, result: &ProposalResult) {
        let began_ms = self.periodic_tasks.answered(self.cx.now, self.cx.tables.applied(), task);
        self.periodic_tasks.make_due(task);
        if result.is_err() {
            return;
        }
        match backlog::oldest(task, &self.cx, &self.settling, &self.roster.seen) {
            Some(Oldest::DueAt(due_ms)) if due_ms <= began_ms => self.step(task),
            Some(Oldest::Undated(_)) => self.step(task),
            Some(Oldest::DueAt(_)) | None => self.backlog.caught_up(task),
        }
        self.begin_other_task_of_queue(task);
    }

    /// Handles the result of a step that has scanned one page of pushes, or has released or expired one push with a
    /// costly audience. After a success, the task's next step follows at once.
    pub(super) fn page_answered(&mut self, task: PeriodicTask, result: &ProposalResult) {
        self.periodic_tasks.answered(self.cx.now, self.cx.tables.applied(), task);
        self.periodic_tasks.make_due_after_pause(self.cx.now, task);
        if result.is_ok() {
            self.step(task);
            self.begin_other_task_of_queue(task);
        }
    }

    pub(super) fn expired(&mut self, task: PeriodicTask, pushes: &[PushId], result: &ProposalResult) {
        if result.is_ok() {
            for push in pushes {
                // A push at a local time may have expired in some zones only.
                if !self.cx.tables.is_deliverable(*push) {
                    self.withdraw(*push);
                }
            }
        }
        match task {
            PeriodicTask::ExpireCostly => self.page_answered(task, result),
            _ => self.step_answered(task, result),
        }
    }

    fn step(&mut self, task: PeriodicTask) {
        // Reread the retention before every step of a purge: the hint that it was extended may still be queued.
        if task.is_purge() {
            self.cx.read_settings();
        }
        if let Some((push, body, waiting)) = self.costly_proposal(task) {
            self.periodic_tasks.under_way(self.cx.now, self.cx.tables.applied(), task);
            self.prepare_expiry(&waiting);
            self.cx.out.propose_resolved(push, body, waiting);
        } else if let Some((body, waiting)) = self.proposal(task, self.periodic_tasks.limit(task)) {
            self.periodic_tasks.under_way(self.cx.now, self.cx.tables.applied(), task);
            self.prepare_expiry(&waiting);
            self.cx.out.propose(Command::own(body), waiting);
        }
    }

    /// If a step expires QoS 0 pushes of earlier leaders, first proposes to drop them for the terminals that are
    /// offline.
    fn prepare_expiry(&mut self, waiting: &Waiting) {
        if let Waiting::Expired(_, due) = waiting {
            let flight = &mut InFlightPushes::new(&self.roster, &mut self.handed, &mut self.shares);
            self.settling.settle_offline_before_expiry(&mut self.cx, flight, &mut self.withheld, due);
        }
    }

    /// Returns a step for one push whose audience must be resolved before the step is proposed.
    fn costly_proposal(&mut self, task: PeriodicTask) -> Option<(PushId, CommandBody, Waiting)> {
        let flight = InFlightPushes::new(&self.roster, &mut self.handed, &mut self.shares);
        let turns = self.turns.entry(task).or_default();
        match task {
            PeriodicTask::ExpireCostly => due::expire_costly(&self.cx, &flight, turns),
            PeriodicTask::ReleaseCostly => releases::costly(&self.cx, &flight, turns)
                .map(|(push, body)| (push, body, Waiting::Page(task))),
            _ => None,
        }
    }

    /// Starts on the work that a command has just deferred, without waiting for the next tick.
    pub(super) fn begin_deferred(&mut self) {
        if self.cx.tables.deferred_len() > 0 {
            self.begin_task(PeriodicTask::ContinueDeferred);
        }
    }

    pub(super) fn deferred_answered(&mut self, result: &ProposalResult) {
        // A failed step may still be committed, and the leader then does not learn whose cut-offs it has finished. So
        // all waiting pulls and Binds are retried after a failed step, the step that follows it, and the last step.
        let follows_failure = std::mem::replace(&mut self.has_deferred_step_failed, result.is_err());
        let freed = match result {
            Ok(Applied::Continued { freed }) if !follows_failure && self.cx.tables.deferred_len() > 0 => {
                Some(freed)
            }
            _ => None,
        };
        self.pulls.continue_cut_off(freed);
        self.binds.continue_cut_off(freed);
        self.step_answered(PeriodicTask::ContinueDeferred, result);
    }

    /// Does one step of at most `limit` items, and returns the command whose result ends the step, if there is one.
    fn proposal(&mut self, task: PeriodicTask, limit: u32) -> Option<(CommandBody, Waiting)> {
        let cx = &mut self.cx;
        let dispatched = self.dispatch.last();
        let page = limit as usize;
        let flight = &mut InFlightPushes::new(&self.roster, &mut self.handed, &mut self.shares);
        let turns = self.turns.entry(task).or_default();
        let awaited = |body| (body, Waiting::PeriodicTask(task));
        // A task that scans pushes page by page proposes any number of commands per page. An empty command behind them
        // makes its next page wait for their commit.
        let paged = |has_more: bool| has_more.then_some((CommandBody::Nothing, Waiting::Page(task)));
        match task {
            PeriodicTask::ExpirePushes => due::expire_pushes(cx, flight, turns, limit),
            PeriodicTask::ExpireSessions => due::expire_sessions(cx, turns, limit).map(awaited),
            PeriodicTask::ExpireRetained => due::expire_retained(cx, turns, limit).map(awaited),
            PeriodicTask::ReleasePushes => releases::step(cx, flight, turns, limit).map(awaited),
            PeriodicTask::PublishWills => due::publish_wills(cx, turns, limit).map(awaited),
            PeriodicTask::PurgePushes => due::purge_pushes(cx, limit).map(awaited),
            PeriodicTask::PurgePublishes => due::purge_publishes(cx, limit).map(awaited),
            PeriodicTask::IndexUsers => due::index_users(cx, limit).map(awaited),
            PeriodicTask::ExpireCaps => due::expire_caps(cx, limit).map(awaited),
            PeriodicTask::Erase => due::sweep(cx).map(awaited),
            PeriodicTask::FreeNumbers => due::free_numbers(cx, limit).map(awaited),
            PeriodicTask::PurgeReceipts => due::purge_receipts(cx, limit).map(awaited),
            PeriodicTask::PurgeEvents => due::purge_events(cx, limit).map(awaited),
            PeriodicTask::EndLostConnections => due::end_lost_connections(cx, limit).map(awaited),
            // Hand nothing over yet: this leader may yield to a node that can read the keys of the push services, and
            // so can still wake the terminals.
            PeriodicTask::HandOver if cx.yields_for_keys => None,
            PeriodicTask::HandOver => due::hand_over(cx, &self.roster.edges, turns, limit).map(awaited),
            PeriodicTask::RemoveApps => due::remove_app(cx, &self.roster, turns, limit).map(awaited),
            PeriodicTask::ContinueDeferred if cx.tables.deferred_len() == 0 => {
                self.pulls.continue_cut_off(None);
                self.binds.continue_cut_off(None);
                None
            }
            PeriodicTask::ContinueDeferred => Some(awaited(CommandBody::ContinueDeferred)),
            PeriodicTask::ReleaseCostly | PeriodicTask::ExpireCostly => None,
            PeriodicTask::RecordSeen => self.roster.seen.record(cx),
            PeriodicTask::RecallHalted => paged(self.recaller().recall_halted(page)),
            PeriodicTask::Collapse => {
                paged(collapse::begin_marked(cx, flight, &mut self.withheld, dispatched, page))
            }
            PeriodicTask::TakeBack => self.taking_back.step(cx, flight, dispatched, page),
            PeriodicTask::SettleLost => paged(self.settling.settle_lost(cx, flight, page)),
            PeriodicTask::SettleOffline => {
                paged(self.settling.settle_offline(cx, flight, &mut self.withheld, page))
            }
            PeriodicTask::ForgetHanded => {
                paged(self.settling.review_handed(cx, flight, &mut self.withheld, dispatched, page))
            }
            PeriodicTask::CountTotals => {
                self.cluster.count_retained(&cx.tables);
                // Also reread the quotas, in case the hint of a change was lost.
                self.quotas.follow(cx, &self.roster.edges);
                None
            }
        }
    }
}
