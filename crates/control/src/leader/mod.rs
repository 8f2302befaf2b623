//! The leader's logic, without I/O: it takes events and the current time, and produces actions.
//!
//! ```text
//!  Event ──► Leader ──► Action
//!              │ reads
//!              ▼
//!            Tables (this replica's, applied at least as far as the events report)
//! ```
//!
//! One [`Leader`] exists per term on the leading node, and is dropped when the node loses leadership. It keeps only
//! state that can be rebuilt or is safe to lose. Edges report their terminals and the pushes in flight when they
//! resume, and repeat the requests whose proposals were pending.
//!
//! [`Leader`] routes events to its parts, and coordinates the work that involves many of them, such as restoring an
//! edge. The parts are state machines that own their state and do not know the leader. Each borrows the [`Context`] and
//! the other parts that it needs, as arguments or through a struct of references such as [`Binder`].
//!
//! Pushes are dispatched in id order, and [`Dispatch::last`] is the id of the latest. A terminal switches from pulling
//! its backlog to live delivery only when its pulls have reached that id, so no push is missed in between.

mod admission;
mod backlog;
mod bind;
mod bind_queue;
mod bridges;
mod cluster;
mod collapse;
mod connected;
mod context;
mod declined;
mod denial;
mod dispatch;
mod drains;
mod drops;
mod due;
mod duplicate_edge;
mod edge_lifecycle;
mod edges;
mod event;
mod events;
mod frames;
mod in_flight;
mod invariants;
mod lanes;
mod last_connections;
mod listing;
mod log_out;
mod logins;
mod lookups;
mod losses;
mod missed_logouts;
mod missed_registrations;
mod outages;
mod output;
mod owners;
mod pace;
mod periodic_tasks;
mod postponed;
mod precedence;
mod profiles;
mod pull;
mod questions;
mod quiet_gate;
mod quiet_profiles;
mod quotas;
mod recall;
mod reconnects;
mod relay;
mod releases;
mod resume;
mod resumed_order;
mod roster;
mod routes;
mod seen;
mod settle;
mod share_queues;
mod shares;
mod take_back;
#[cfg(test)]
mod tests;
mod timeouts;
mod timings;
mod turn_budget;
mod turns;
mod unbind;
mod unregistered;
mod unreported;
mod upkeep;
mod user_changes;
mod withheld;

use std::collections::BTreeMap;

use cluster_proto::{
    NodeId, PushId,
    link::{Receipt, SessionReply, SessionReplyBody},
};
use fabric_core::link::{Binding, InFlightDeliveries, Who};
use net::Live;
use tables::{Applied, Meter, Tables};

pub use self::event::{Action, Caller, Event, LinkId, Now, ProposalResult, Question, TICK_MS, Token};
pub use self::routes::{LinkRelay, Routes};
pub use self::{backlog::ACCESS_UPKEEP_EVERY, context::Settings, timeouts::Timeouts};
use self::{
    backlog::Backlog,
    bind::Binder,
    bind_queue::{BindQueue, Key},
    cluster::Cluster,
    context::Context,
    dispatch::{Dispatch, Dispatcher},
    drains::Drains,
    duplicate_edge::Process,
    in_flight::InFlightPushes,
    lanes::{Changed, Lanes},
    output::{Change, PublishingBundle, Waiting},
    periodic_tasks::{PeriodicTask, PeriodicTasks},
    postponed::Postponed,
    pull::{Pull, Pulls},
    quotas::AppQuotas,
    recall::Recaller,
    relay::Relay,
    resume::Restoring,
    roster::Roster,
    settle::Settling,
    shares::Shares,
    turn_budget::TurnBudget,
    unbind::Unbinder,
    unreported::Unreported,
    withheld::Withheld,
};

/// While this many commands that open, change or detach a session are being committed, further such requests wait. The
/// log is a single queue, so otherwise a storm of connects would delay every other command.
const SESSION_WRITES_MAX: usize = 384;

#[derive(Debug)]
pub struct Leader {
    cx: Context,
    budget: TurnBudget,
    // Edges and their terminals.
    roster: Roster,
    cluster: Cluster,
    logins: logins::SentToEdges,
    proven: owners::UnrecordedOwners,
    unrecorded: last_connections::Unrecorded,
    bridges: bridges::Bridges,
    drains: Drains,
    restoring: BTreeMap<LinkId, Restoring>,
    /// The most terminals or pushes that one step of restoring an edge processes.
    resume_step: usize,
    binds: BindQueue,
    postponed: Postponed,
    // Commands from edges.
    lanes: Lanes,
    quotas: AppQuotas,
    // Deliveries to edges.
    dispatch: Dispatch,
    pulls: Pulls,
    lookups: lookups::Lookups,
    shares: Shares,
    relay: Relay,
    handed: InFlightDeliveries,
    withheld: Withheld,
    // Background work.
    periodic_tasks: PeriodicTasks,
    has_deferred_step_failed: bool,
    backlog: Backlog,
    outages: outages::Outages,
    settling: Settling,
    taking_back: take_back::TakingBack,
    turns: BTreeMap<PeriodicTask, turns::Turns>,
}

impl Leader {
    /// Creates the leader of `term` on node `me`. The tables must hold everything committed in earlier terms.
    pub fn new(me: NodeId, term: u64, tables: Tables, settings: impl Into<Live<Settings>>, now: Now) -> Self {
        let cx = Context::new(me, term, tables, settings.into(), now);
        Self {
            budget: TurnBudget::default(),
            roster: Roster::new(&cx),
            cluster: Cluster::new(&cx.tables),
            logins: logins::SentToEdges::new(&cx.tables),
            proven: owners::UnrecordedOwners::default(),
            unrecorded: last_connections::Unrecorded::default(),
            bridges: bridges::Bridges::default(),
            drains: Drains::default(),
            restoring: BTreeMap::new(),
            resume_step: resume::STEP_ITEMS,
            binds: BindQueue::default(),
            postponed: Postponed::default(),
            lanes: Lanes::default(),
            quotas: AppQuotas::new(cx.tables.quotas()),
            dispatch: Dispatch::after(cx.term.inherited),
            pulls: Pulls::default(),
            lookups: lookups::Lookups::default(),
            shares: Shares::after(cx.term.inherited),
            relay: Relay::default(),
            handed: InFlightDeliveries::default(),
            withheld: Withheld::default(),
            periodic_tasks: PeriodicTasks::new(now),
            has_deferred_step_failed: false,
            backlog: Backlog::new(now),
            outages: outages::Outages::default(),
            taking_back: take_back::TakingBack::default(),
            turns: BTreeMap::new(),
            settling: Settling::new(cx.term.inherited),
            cx,
        }
    }

    /// Handles one event. [`Leader::take_actions`] returns the resulting actions.
    pub fn handle(&mut self, now: Now, event: Event) {
        self.cx.now = now;
        let meter = Meter::start();
        let cx = &mut self.cx;
        let edges = &self.roster.edges;
        match event {
            Event::Opened(link, caller, hello) => self.hello(Process { link, caller, hello, version: None }),
            Event::Control(link, frame) => self.control(link, frame),
            Event::Session(link, request) => self.session(link, request),
            Event::Publish(link, publish) => self.publish(link, publish),
            Event::Receipts(link, receipts) => {
                lanes::receipts(cx, &self.roster, &mut self.shares, &mut self.withheld, link, receipts)
            }
            Event::Transient(link, transient, order, detour) => {
                self.relay.relay(cx, &self.roster, &mut self.shares, link, &transient, order);
                cx.out.push(Action::EndDetour(detour));
            }
            Event::LinkClosed(link) => self.link_closed(link),
            Event::Accepted(push) => self.dispatcher().accepted(&push),
            Event::Direct(pushes) => self.dispatcher().accepted_direct(&pushes),
            Event::Relayed(relayed) => self.dispatcher().relayed(relayed),
            Event::Rescan(hinted) => self.dispatcher().rescan(hinted),
            Event::Cancelled(push) => self.withdraw(push),
            Event::Revoked { app, terminal, issued_until } => {
                self.roster.revoke(cx, app, terminal, issued_until);
            }
            Event::KeysChanged => edges.tell_keys(cx),
            Event::AppsChanged => {
                self.quotas.follow(cx, edges);
                self.lanes.chosen.follow(cx, edges.welcome_links());
                self.logins.apps_changed(cx, edges.welcome_links());
            }
            Event::LoginsChanged => self.logins.follow(cx, edges.welcome_links()),
            Event::AttributesChanged(nos) => {
                self.logins.attributes_changed(cx, nos, |no| self.roster.link_of(no));
            }
            Event::AgreementChanged => {
                cx.read_settings();
                self.cluster.follow_agreement(cx, edges, &mut self.quotas);
                self.logins.follow(cx, edges.welcome_links());
                self.follow_pause();
            }
            Event::Deleted(app, terminals) => {
                self.unbinder().terminals_deleted(app, terminals);
                self.begin_deferred();
            }
            Event::SignedOut(terminals) => {
                self.logins.follow(cx, edges.welcome_links());
                self.unbinder().signed_out(&terminals);
                self.begin_deferred();
            }
            Event::OptedOut(terminals) => self.pulls.declined.search_for(&self.roster, &terminals),
            Event::Registered(app, terminals) => self.unbinder().registration_hinted(app, terminals),
            Event::RegistrationsUnknown => self.roster.missed_registrations.note(),
            Event::CredentialsUnknown => edges.close_all(&mut cx.out),
            Event::OptOutsUnknown => {
                self.dispatch.distrust_all_hints(cx.tables.applied().last_push);
                self.pulls.declined.search_for_all(&self.roster);
            }
            Event::Applied(token, result) => self.applied(token, result),
            Event::Confirmed(at_ms) => self.cluster.confirmed(at_ms),
            Event::Ask(question) => self.answer(question),
            Event::Tick => self.tick(),
        }
        if self.dispatch.has_following() {
            self.dispatcher().send_due();
        }
        self.serve_shares();
        self.budget.charge(meter);
    }

    /// Advances a batch of the waiting Binds and pulls, and the search for pushes that terminals have opted out of.
    /// Returns whether there is more to do.
    pub fn advance_queued_work(&mut self, now: Now) -> bool {
        self.cx.now = now;
        let meter = Meter::start();
        for key in self.binds.next_turn() {
            self.binder().advance(&key);
        }
        for bind_request in self.postponed.next_turn() {
            self.binder().admit(bind_request);
        }
        if self.pulls.wants_turn() {
            self.advance_pulls();
        }
        if self.pulls.declined.is_searching() {
            self.pulls.declined.step(&mut self.cx, &self.roster, &self.handed);
        }
        self.budget.charge(meter);
        self.pulls.wants_turn()
            || self.binds.wants_turn()
            || self.postponed.wants_turn()
            || self.pulls.declined.is_searching()
    }

    /// Returns whether the leader has room for more requests that open, change or detach a session.
    pub fn takes_session_requests(&self) -> bool {
        self.cx.out.session_writes() < SESSION_WRITES_MAX
    }

    /// Tells the leader that many control frames are queued for it. Heartbeats may be among them, so it restarts the
    /// silence timer of every linked edge.
    pub fn restart_silence_timers(&mut self, now: Now) {
        self.roster.edges.restart_silence_timers(now);
    }

    /// Sets whether new pushes are refused, as when the disk is nearly full. Called on every tick.
    pub fn set_refusing(&mut self, is_refusing: bool) {
        self.lanes.set_refusing(is_refusing);
    }

    /// Sets whether this leader might soon yield to a node that can read more keys of push services. While this is set,
    /// no push is handed over to the fallback webhook. Called on every tick.
    pub fn set_yielding_for_keys(&mut self, yields: bool) {
        self.cx.yields_for_keys = yields;
    }

    /// Sets whether this leader has lost contact with a quorum. Called on every tick.
    pub fn set_quorum_lost(&mut self, has_lost_quorum: bool) {
        self.roster.edges.set_quorum_lost(has_lost_quorum);
    }

    /// Records that a period without a leader or a quorum has just ended, so that fallback deadlines are postponed.
    pub fn end_outage(&mut self) {
        outages::record_end(&mut self.cx, &mut self.roster.edges);
    }

    /// Sets the end of this leader's Raft lease, in monotonic time. After that time another leader may exist, and may
    /// have created sessions that these tables lack.
    pub fn set_lease(&mut self, until_ms: u64) {
        self.roster.edges.set_lease(until_ms);
    }

    /// Sets how many items one step of a resume restores, so that a simulation with few terminals takes several steps.
    pub fn set_resume_step(&mut self, items: usize) {
        self.resume_step = items.max(1);
    }

    /// Ends a turn (all calls since the previous `take_actions`), and returns the actions to carry out, in order.
    pub fn take_actions(&mut self) -> Vec<Action> {
        self.roster.record_connected(&mut self.cx);
        let actions = self.cx.out.take();
        self.budget.end_turn(actions.len());
        actions
    }

    pub fn routes(&self) -> Routes {
        self.relay.routes()
    }

    pub fn binding(&self, who: &Who) -> Option<Binding> {
        self.roster.presence().get(who).copied()
    }

    fn applied(&mut self, token: Token, result: ProposalResult) {
        let cx = &mut self.cx;
        let Some(waiting) = cx.out.answered(token, &result) else { return };
        match waiting {
            Waiting::EdgeStarted(link) => {
                if let Some(node) = self.roster.edges.started(cx, link, &result) {
                    self.welcome(node, link);
                }
            }
            Waiting::EdgeEnded(node, incarnation) => self.edge_ended(node, incarnation),
            Waiting::Loss(loss) => {
                let losses = &mut self.roster.edges.losses;
                losses.applied(&mut cx.out, loss);
                self.binds.losses_applied(losses.applied_upto());
            }
            Waiting::Connected(recording) => {
                let added = self.roster.connected.answered(*recording, result.is_ok());
                self.dispatch.distrust_hints(&added, cx.tables.applied().last_push);
                self.pulls.continue_unrecorded(&added);
                self.dispatcher().continue_if_recorded();
            }
            Waiting::Bind(app, terminal) => {
                self.binder().committed(&(app, terminal), result);
                self.begin_deferred();
            }
            Waiting::Registered(admission) => admission::committed(cx, &admission, &result),
            Waiting::Detached { link, request, app, terminal } => {
                self.detached(link, request, (app, terminal), &result)
            }
            Waiting::Changed(change) => self.subscriptions_changed(&change, result),
            Waiting::Published(publishing) => {
                if let Some(node) = self.roster.edges.node_of(publishing.link) {
                    self.binds.publish_answered(cx.now, node, publishing.seq);
                }
                lanes::published(cx, &self.roster.edges, &self.relay, &mut self.dispatch, publishing, result);
            }
            Waiting::PublishedBundle(bundle) => self.bundle_answered(&bundle, &result),
            Waiting::PublishedPart(key, nth) => {
                if let Some((bundle, result)) = self.lanes.parts.answered(cx, (key, nth), result) {
                    self.bundle_answered(&bundle, &result);
                }
            }
            Waiting::FailedPublishes(publishers) => {
                let last_push = cx.tables.applied().last_push;
                publishers.into_iter().for_each(|it| self.dispatch.precedence.answered(it, last_push));
            }
            Waiting::FailedSteps(batch, steps) => self.shares.steps_answered(cx, batch, &steps, true),
            Waiting::Receipts(node, link, mut receipts) => {
                self.shares.steps_answered(cx, (link, receipts.seq), &receipts.steps, result.is_ok());
                let flight = &mut InFlightPushes::new(&self.roster, &mut self.handed, &mut self.shares);
                if lanes::receipts_committed(cx, flight, (node, link), &mut receipts, &result) {
                    self.binds.receipts_applied(node, receipts.seq);
                    self.pulls.declined.receipts_committed(&receipts.items);
                    self.pulls.declined.settle(cx, &self.roster, &self.handed, &mut self.withheld);
                }
                for drop in receipts.items.into_iter().filter(|item| item.outcome == drops::OFFLINE) {
                    self.dropped(drop, matches!(result, Ok(Applied::Done | Applied::Duplicate)));
                }
            }
            Waiting::Expired(task, pushes) => self.expired(task, &pushes, &result),
            Waiting::Cancelled(push, reply) => {
                self.recalled(push, &result);
                // The caller may have stopped waiting.
                let _ = reply.send(result);
            }
            Waiting::Recalled(push) => self.recalled(push, &result),
            Waiting::LoggedOut(out) => {
                self.recaller().logged_out(out, result).into_iter().for_each(|push| self.decided(push));
            }
            Waiting::UsersChanged(changes) => {
                let released = self.withheld.user_changes.end(&changes);
                self.pulls.take_waiting(&released).into_iter().for_each(|pull| self.pull(pull));
            }
            Waiting::Collapsed(by) => self.collapsed(by, &result),
            Waiting::Dropped(drops) => drops.into_iter().for_each(|drop| self.dropped(drop, result.is_ok())),
            Waiting::Seen(day, terminals) => match self.roster.seen.recorded(day, terminals, &result) {
                true => self.periodic_tasks.make_due(PeriodicTask::RecordSeen),
                false => self.periodic_tasks.make_due_after_pause(cx.now, PeriodicTask::RecordSeen),
            },
            Waiting::Profiles(link) => profiles::reply(cx, link, result.is_ok()),
            Waiting::Connections => self.unrecorded.answered(cx, &result),
            Waiting::PeriodicTask(PeriodicTask::ContinueDeferred) => self.deferred_answered(&result),
            Waiting::PeriodicTask(task) => self.step_answered(task, &result),
            Waiting::Page(task) => self.page_answered(task, &result),
            Waiting::Retried(_) | Waiting::Nothing => {}
        }
    }

    fn tick(&mut self) {
        self.cx.read_settings();
        let now = self.cx.now;
        for (edge, link) in self.roster.edges.silent(now) {
            tracing::info!(%edge, "the edge stopped sending heartbeats; closing its link");
            self.close(link);
        }
        self.follow_pause();
        self.cx.out.retry_failed();
        self.end_lost_edges();
        let Self { cx, roster, .. } = self;
        roster.connected.tick();
        self.withheld.user_changes.tick(cx);
        if cx.out.session_writes() >= SESSION_WRITES_MAX {
            self.binds.extend_takeovers(now);
        }
        self.binds.expire_waits(now);
        self.postponed.tick();
        self.pulls.tick(roster);
        self.pulls.declined.tick(&self.handed);
        self.pulls.declined.settle(cx, roster, &self.handed, &mut self.withheld);
        self.proven.record(cx);
        self.unrecorded.tick(cx);
        self.shares.tick(cx, roster);
        // Check the tables for changes: a hint may have been lost, and installing a snapshot emits none.
        self.cluster.follow_agreement(cx, &roster.edges, &mut self.quotas);
        self.logins.follow(cx, roster.edges.welcome_links());
        self.lanes.chosen.follow(cx, roster.edges.welcome_links());
        self.relay.tick(cx, &roster.edges);
        self.lookups.send_recalls(cx, roster);
        roster.follow_day(cx);
        roster.sweep(now);
        cx.timings.tick(now.log_ms);
        self.drains.tick(cx, roster);
        self.bridges.tick(cx, &roster.edges);
        self.dispatcher().continue_if_recorded();
        self.end_quiet_hours();
        self.outages.tick(&mut self.cx, &mut self.roster);
        self.begin_periodic_tasks();
        self.cluster.sum_stats(&self.roster.edges);
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    fn bundle_answered(&mut self, bundle: &PublishingBundle, result: &ProposalResult) {
        let edges = &self.roster.edges;
        if let Some(node) = edges.node_of(bundle.link) {
            self.binds.publish_answered(self.cx.now, node, bundle.seq);
        }
        lanes::bundles::published(&mut self.cx, edges, &self.relay, &mut self.dispatch, bundle, result);
    }

    fn detached(&mut self, link: LinkId, request: u64, key: Key, result: &ProposalResult) {
        if result.is_ok() {
            self.postponed.retry(key);
            return self.cx.out.reply(link, request, SessionReplyBody::Unbound);
        }
        // The session may still be attached to the ended connection. Close the link, so that the edge resumes and
        // repeats its requests in order.
        self.close(link);
    }

    fn subscriptions_changed(&mut self, change: &Change, result: ProposalResult) {
        let Self { cx, roster, .. } = self;
        let changed = self.lanes.changed(cx, &roster.edges, change, result);
        change.paused.into_iter().for_each(|member| self.shares.end_pause(roster, member));
        let Some(Changed { no, session, index, last_push, is_new }) = changed else { return };
        if roster.give_number(change.app, &change.terminal, no) {
            self.binds.numbered(&(change.app, change.terminal.clone()), no);
            self.shares.number_reused(cx, no);
        }
        self.shares.refresh_member(cx, roster, &mut self.handed, no);
        if is_new {
            self.relay.tell_who_forwards(cx, &roster.edges);
        }
        let reply =
            SessionReply { request: change.request, body: SessionReplyBody::Changed { no, session, index } };
        self.dispatch.reply_after(cx, &roster.edges, last_push, change.link, reply);
    }

    fn end_quiet_hours(&mut self) {
        // Wait while an edge is being restored. Restoring also rewinds terminals, and they must not be rewound twice.
        if self.roster.edges.is_any_restoring() {
            return;
        }
        let released = self.dispatch.quiet.review(&self.cx, &self.roster);
        if !released.is_empty() {
            self.pulls.forget(&released);
            self.dispatch.quiet.rewind(&mut self.cx, &mut self.roster, &mut self.shares, &released);
        }
    }

    fn advance_pulls(&mut self) {
        if let Some(pull) = self.pulls.next_turn() {
            self.pull(pull);
        }
        let offer = self.dispatch.offer(&self.withheld);
        let Self { cx, roster, handed, .. } = self;
        for (no, live) in self.pulls.pull_queued(cx, roster, handed, &mut self.dispatch.quiet, offer) {
            self.shares.set_live(no, live);
        }
        self.pulls.declined.settle(&mut self.cx, &self.roster, &self.handed, &mut self.withheld);
        self.serve_shares();
    }

    fn pull(&mut self, pull: Pull) {
        let offer = self.dispatch.offer(&self.withheld);
        let Self { cx, roster, handed, .. } = self;
        if let Some((no, live)) = self.pulls.pull(cx, roster, handed, &mut self.dispatch.quiet, offer, pull) {
            self.shares.set_live(no, live);
        }
        self.pulls.declined.settle(&mut self.cx, &self.roster, &self.handed, &mut self.withheld);
    }

    /// Restarts dispatch once the delivery pause after a restore or recovery has ended. Also closes all links, so that
    /// the edges link again and repeat the requests that were ignored during the pause.
    fn follow_pause(&mut self) {
        if self.cx.is_delivery_paused && !self.cx.tables.is_delivery_paused() {
            self.cx.is_delivery_paused = false;
            self.dispatcher().catch_up();
            self.roster.edges.close_all(&mut self.cx.out);
        }
    }

    fn serve_shares(&mut self) {
        if let Some(drops) = self.shares.take_drops() {
            drops::propose(&mut self.cx, &mut self.withheld, drops);
        }
        if self.cx.is_delivery_paused {
            return;
        }
        self.shares.serve(&mut self.cx, &self.roster, &mut self.handed, self.dispatch.offer(&self.withheld));
    }

    fn withdraw(&mut self, push: PushId) {
        InFlightPushes::new(&self.roster, &mut self.handed, &mut self.shares).withdraw(&mut self.cx, push);
    }

    fn recalled(&mut self, push: PushId, result: &ProposalResult) {
        if self.recaller().answered(push, result) {
            self.decided(push);
        }
        self.lookups.send_recalls(&mut self.cx, &self.roster);
    }

    fn collapsed(&mut self, by: PushId, result: &ProposalResult) {
        let flight = InFlightPushes::new(&self.roster, &mut self.handed, &mut self.shares);
        for (push, nos) in collapse::answered(&mut self.cx, &flight, &mut self.withheld, by, result) {
            if nos.intersection_len(self.shares.numbers()) > 0 {
                // Shares skipped the push while it was withheld, and it may still be pending for them.
                self.shares.read_again_from(push);
            }
            self.decided(push);
        }
    }

    /// Continues the dispatch and the pulls that stopped at `push` while it was withheld.
    fn decided(&mut self, push: PushId) {
        self.dispatcher().decided(push);
        self.continue_pulls(push);
    }

    fn dropped(&mut self, drop: Receipt, is_committed: bool) {
        if !is_committed {
            return self.settling.retry(drop);
        }
        self.withheld.end_drop(&drop);
        self.continue_pulls(drop.push);
    }

    fn continue_pulls(&mut self, push: PushId) {
        for pull in self.pulls.decided(push) {
            self.pull(pull);
        }
    }

    fn binder(&mut self) -> Binder<'_> {
        let Self { cx, binds, postponed, roster, handed, shares, lanes, quotas, dispatch, withheld, .. } =
            self;
        Binder { cx, queue: binds, postponed, roster, handed, shares, lanes, quotas, dispatch, withheld }
    }

    fn unreported(&mut self) -> Unreported<'_> {
        let Self { cx, roster, handed, shares, .. } = self;
        Unreported { cx, roster, handed, shares }
    }

    fn unbinder(&mut self) -> Unbinder<'_> {
        let Self { cx, binds, roster, handed, shares, .. } = self;
        Unbinder { cx, binds, roster, handed, shares }
    }

    fn dispatcher(&mut self) -> Dispatcher<'_> {
        let Self { cx, dispatch, roster, handed, shares, withheld, relay, .. } = self;
        Dispatcher {
            cx,
            state: dispatch,
            flight: InFlightPushes::new(roster, handed, shares),
            withheld,
            relay,
        }
    }

    fn recaller(&mut self) -> Recaller<'_> {
        let Self { cx, roster, handed, shares, withheld, .. } = self;
        Recaller { cx, flight: InFlightPushes::new(roster, handed, shares), withheld }
    }
}
