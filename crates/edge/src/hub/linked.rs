//! [`Linked`] is the part of the hub that deals with the leader: the link, the bound terminals, and the requests
//! that wait for a response. It lasts across links, and resets only some fields when a link is lost.
//!
//! [`Linked`] mostly routes messages to its fields, each of which handles one kind of request. An
//! operation that needs many fields borrows them through a short-lived struct such as [`Binder`].

use std::{collections::VecDeque, mem};

use cluster_proto::{
    EdgeMs, Feature, Incarnation, PushId,
    link::{
        Deliver, DirectPushes, LeaderControl, Order, PageRequest, PublishOutcome, Published, RefuseReason,
        SessionReplyBody, Stats, Step,
    },
};
use fabric_core::{link::SessionAnswer, mqtt::RequestNo};
use metrics::counter;
use net::link::FromLeader;

use super::{
    bindings::Bindings,
    binds::{Binder, Binds},
    changes::{Changer, Changes, PendingChange},
    confirmations::Confirmations,
    context::Context,
    credits::Credits,
    deliveries::Deliverer,
    ending::Ending,
    ends::Ends,
    events::Events,
    filters::FilterCounts,
    inbox::InboxRequests,
    last_connections::Unreported,
    link::Link,
    logins::{self, LoginAsks},
    lookups::Lookups,
    mutes::Mutes,
    payloads::Payloads,
    publishes::{Publisher, Publishes},
    pulls::Pulls,
    resume::Resume,
    retained::RetainedAsks,
    transients::{self, Transients},
};
use crate::{
    messages::{ConnId, ShardReport, ToHub, ToShard},
    metrics as names,
};

#[derive(Debug)]
pub(super) struct Linked {
    pub(super) link: Link,
    pub(super) filters: FilterCounts,
    pub(super) payloads: Payloads,
    mutes: Mutes,
    pub(super) unreported: Unreported,
    /// When a control node's refusal of this edge may be logged again.
    pub(super) log_refusal_at_ms: EdgeMs,
    // Reset by a new incarnation.
    /// The edge's counters when this incarnation began. Heartbeats omit them, because the leader drops the
    /// counters of an old incarnation.
    pub(super) earlier_stats: Stats,
    pub(super) ending: Option<Ending>,
    pub(super) bindings: Bindings,
    pub(super) binds: Binds,
    ends: Ends,
    events: Events,
    changes: Changes,
    lookups: Lookups,
    pub(super) publishes: Publishes,
    pub(super) transients: Transients,
    /// The sessions that wait for the commit of a QoS 2 step or of their earlier receipts, each with the sequence
    /// number in the receipts lane that it waits for. Bounded by the sessions' windows and queues.
    recording: VecDeque<(u64, ConnId, RequestNo)>,
    // Reset when the link is lost.
    resume: Option<Resume>,
    confirmations: Confirmations,
    pulls: Pulls,
    credits: Credits,
    retained: RetainedAsks,
    pub(super) logins: LoginAsks,
    pub(super) inbox: InboxRequests,
    /// The push id in the latest [`Deliver::Reply`], whose request took effect after this push and before the next.
    replied_after: PushId,
}

impl Linked {
    pub(super) fn new(cx: &Context, link: Link) -> Self {
        Self {
            link,
            filters: FilterCounts::default(),
            payloads: Payloads::new(cx.limits.payload_cache_bytes),
            mutes: Mutes::default(),
            unreported: Unreported::default(),
            log_refusal_at_ms: EdgeMs::PAST,
            earlier_stats: Stats::default(),
            ending: None,
            bindings: Bindings::new(cx.ports.len()),
            binds: Binds::default(),
            ends: Ends::default(),
            events: Events::default(),
            changes: Changes::default(),
            lookups: Lookups::default(),
            publishes: Publishes::default(),
            transients: Transients::default(),
            recording: VecDeque::new(),
            resume: None,
            confirmations: Confirmations::default(),
            pulls: Pulls::default(),
            credits: Credits::default(),
            retained: RetainedAsks::default(),
            logins: LoginAsks::default(),
            inbox: InboxRequests::default(),
            replied_after: PushId(0),
        }
    }

    /// Returns how many items of each kind wait for the leader.
    pub(super) fn waiting(&self) -> [(&'static str, usize); 13] {
        let (publishes, receipts, requests) = self.link.machine.waiting();
        [
            ("publish lane", publishes),
            ("receipts lane", receipts),
            ("session requests", requests),
            ("binds", self.binds.len()),
            ("unbinds", self.ends.len()),
            ("events", self.events.len()),
            ("subscription changes", self.changes.len()),
            ("filter confirmations", self.confirmations.len()),
            ("publishes", self.publishes.len()),
            ("QoS 2 steps and drops", self.recording.len()),
            ("retained pages", self.retained.len()),
            ("payloads", self.payloads.len()),
            ("lookups", self.lookups.len()),
        ]
    }

    /// Starts a resume by asking each shard for its report.
    pub(super) fn welcomed(&mut self, cx: &mut Context) {
        self.binds.link_changed();
        // The cache may be stale: a cluster that has lost data may give the ids of lost pushes to new ones.
        self.payloads.cache.clear();
        self.resume = Some(Resume::new(cx.ports.len()));
        cx.ports.push_all(|| ToShard::Report(self.link.no()));
    }

    fn reported(&mut self, report: ShardReport) {
        if self.resume.as_mut().is_some_and(|resume| resume.add(report))
            && let Some(resume) = self.resume.take()
        {
            resume.send(&mut self.link.machine, &self.bindings, &self.ends, self.filters.all());
        }
    }

    pub(super) fn went_live(&mut self, cx: &mut Context) {
        // Set the lease before the shards get any delivery of this link.
        self.link.shared.set_lease(self.link.machine.lease_until_ms());
        cx.ports.push_all(|| ToShard::LinkLive(self.link.no()));
        self.payloads.fetch_again(cx, &self.link);
        self.log_refusal_at_ms = EdgeMs::PAST;
    }

    pub(super) fn renew_lease(&self, cx: &mut Context) {
        let Link { machine, shared, .. } = &self.link;
        let had_lease = shared.has_lease(cx.now_ms);
        shared.set_lease(if machine.is_live() { machine.lease_until_ms() } else { EdgeMs::PAST });
        if !had_lease && shared.has_lease(cx.now_ms) {
            cx.ports.push_all(|| ToShard::Leased);
        }
    }

    pub(super) fn lost(&mut self, cx: &mut Context) {
        self.link.shared.set_lease(EdgeMs::PAST);
        self.link.shared.set_forward_transient(false);
        self.resume = None;
        self.lookups.link_lost();
        self.confirmations.link_lost(cx);
        self.pulls = Pulls::default();
        self.credits = Credits::default();
        self.retained = RetainedAsks::default();
        self.logins = LoginAsks::default();
        self.inbox = InboxRequests::default();
        self.replied_after = PushId(0);
        cx.ports.push_all(|| ToShard::LinkLost);
    }

    /// Forgets the bindings and requests of the old incarnation, and starts the new one. Call this only once all
    /// connections are closed.
    pub(super) fn reincarnate(&mut self, cx: &Context, incarnation: Incarnation) {
        self.earlier_stats = super::sys::own_stats(cx);
        self.ending = None;
        self.bindings.clear();
        self.binds = Binds::default();
        self.ends = Ends::default();
        self.events = Events::default();
        self.changes.clear();
        self.lookups = Lookups::default();
        self.publishes = Publishes::default();
        self.transients = Transients::default();
        self.recording.clear();
        self.payloads.abandon_fetches();
        self.confirmations = Confirmations::default();
        self.pulls = Pulls::default();
        self.credits = Credits::default();
        self.retained = RetainedAsks::default();
        self.inbox = InboxRequests::default();
        // Forget which events the apps have enabled. If the cluster was restored to a state in which no app had ever
        // enabled events, its leader sends no `Events` frame to replace these choices.
        self.link.shared.set_choices(Default::default());
        self.link.machine.start_incarnation(cx.now_ms, incarnation);
    }

    /// Returns when an edge that shuts down may exit.
    pub(super) fn exit_at_ms(&self) -> EdgeMs {
        self.ending.map_or(EdgeMs::NEVER, |ending| ending.exit_at_ms(&self.link.machine))
    }

    /// Sends the requests that have accumulated during a turn.
    pub(super) fn flush(&mut self, cx: &mut Context) {
        self.filters.send_changes(&mut self.link);
        self.confirmations.send(cx, &mut self.link);
        self.pulls.send(&mut self.link);
        self.credits.send(&mut self.link);
        self.publishes.update_load_flags(cx);
        self.lookups.send(&mut self.link);
        self.retained.send(cx, &mut self.link.machine, &self.bindings);
        self.link.machine.flush(cx.now_ms);
        if let Some(ending) = &mut self.ending {
            ending.advance(cx.now_ms, &mut self.link.machine);
        }
    }

    pub(super) fn handle_shard(&mut self, cx: &mut Context, message: ToHub) {
        match message {
            ToHub::Bind(ask) => self.binder(cx).connect(*ask),
            ToHub::Closed(part) => {
                for change in self.publishes.retains.forget(part.conn) {
                    self.handle_ordered(cx, change);
                }
                self.binder(cx).closed(*part);
            }
            ToHub::ConnectionUpdate(update) => self.unreported.note(cx, &self.link, *update),
            ToHub::Reauthenticated { conn, app, terminal, issued_at } => {
                self.bindings.reauthenticate(app, &terminal, conn, issued_at);
            }
            ToHub::Subscribe { conn, .. }
            | ToHub::Unsubscribe { conn, .. }
            | ToHub::Retained { conn, .. } => {
                if let Some(message) = self.publishes.retains.hold(conn, message) {
                    self.handle_ordered(cx, message);
                }
            }
            ToHub::Publish { conn, request, terminal, body, size, is_chained } => {
                self.publisher(cx).publish(conn, request, terminal, *body, size, is_chained);
            }
            ToHub::Bundle(publishes) => self.publisher(cx).publish_bundle(*publishes),
            ToHub::AppReceipts { conn, request, terminal, receipts } => {
                self.publisher(cx).app_receipts(conn, request, terminal, *receipts);
            }
            ToHub::PubRel { conn, request, terminal, exchange } => {
                self.publisher(cx).pubrel(conn, request, terminal, exchange);
            }
            ToHub::Retain { conn, terminal, message, expires_at_ms } => {
                self.publisher(cx).retain(conn, terminal, &message, expires_at_ms);
            }
            ToHub::Event { conn, terminal, message } => self.publisher(cx).event(conn, terminal, &message),
            ToHub::Relay { conn, request, terminal, message } => {
                self.publisher(cx).relay(conn, request, terminal, message);
            }
            ToHub::RetainedLeft { conn, terminal, mut left } => {
                let cut = left.fit(self.link.group_level());
                if cut > 0 {
                    tracing::warn!(
                        ?terminal,
                        cut,
                        "a session has too many subscriptions with unsent retained messages; some will not resume"
                    );
                }
                self.publisher(cx).retained_left(conn, terminal, *left)
            }
            ToHub::RenewWill { conn, terminal, renewal } => {
                self.publisher(cx).renew_will(conn, terminal, renewal)
            }
            ToHub::Transient(message) => self.transients.forward(cx, &self.link, &message),
            ToHub::Fence(terminal) => self.transients.fence(cx, &self.link, terminal),
            ToHub::Receipts(all) => {
                all.into_iter().for_each(|(push, outcome, no)| self.link.machine.receipt(push, outcome, no));
            }
            ToHub::ShareReceipts(receipts) => self.credits.add(cx, &mut self.link, receipts),
            // Drop `MarkIncomplete` if the cluster's level cannot log it. No session waits for its commit, so
            // it needs no response.
            ToHub::Step { step, .. }
                if step.step == Step::MarkIncomplete
                    && !self.link.cluster_has(Feature::CopyPerSubscription) => {}
            ToHub::Step { conn, request, step } => {
                let has_identifiers = self.link.cluster_has(Feature::CopyPerSubscription);
                let seq =
                    self.link.machine.step(if has_identifiers { step } else { step.without_identifier() });
                self.recording.extend(request.map(|request| (seq, conn, request)));
            }
            ToHub::AwaitReceipts(conn, request) => {
                self.recording.push_back((self.link.machine.await_receipts(), conn, request));
            }
            ToHub::Pull { no, epoch, after, max } => {
                self.pulls.add(&mut self.link, PageRequest { no, epoch, after, max })
            }
            ToHub::WatchRecalls => self.lookups.watch_recalls(),
            ToHub::FetchPayload { shard, push } => {
                if let Some(cached) = self.payloads.get(cx, &self.link, push, shard) {
                    cx.ports.push(shard, ToShard::Payload(push, Some(cached)));
                }
            }
            ToHub::FetchMetadata { shard, push } => self.lookups.fetch_metadata(shard, push),
            ToHub::FetchValues(request) => self.lookups.values.add(request),
            ToHub::ReportProfile(report) => self.lookups.profiles.add(cx, &self.link, *report),
            ToHub::CheckShown(list) => self.lookups.check_shown(cx, *list),
            ToHub::FilterAdded(app, filter, used_for) => self.filters.add(app, filter, used_for),
            ToHub::FilterRemoved(app, filter, used_for) => self.filters.remove(app, filter, used_for),
            ToHub::ConfirmFilters(conn, request) => self.confirmations.add(conn, request),
            ToHub::Report(no, report) if no == self.link.no() => self.reported(*report),
            ToHub::LeaseMissed(no) if no == self.link.no() => self.link.machine.restart(cx.now_ms),
            // The first two are from an earlier link, and `Hub` handles `AllClosed`.
            ToHub::Report(..) | ToHub::LeaseMissed(_) | ToHub::AllClosed => {}
        }
    }

    /// Handles a subscription change or a request for retained messages that need not wait in `publishes.retains`.
    fn handle_ordered(&mut self, cx: &mut Context, message: ToHub) {
        match message {
            ToHub::Subscribe { conn, request, app, terminal, subscriptions } => {
                self.changer(cx).subscribe(PendingChange { conn, request, app, terminal }, subscriptions);
            }
            ToHub::Unsubscribe { conn, request, app, terminal, filters } => {
                self.changer(cx).unsubscribe(PendingChange { conn, request, app, terminal }, filters);
            }
            ToHub::Retained { conn, request, terminal, ask } => {
                self.retained.ask(conn, request, terminal, *ask)
            }
            other => self.handle_shard(cx, other),
        }
    }

    pub(super) fn handle_frame(&mut self, cx: &mut Context, frame: FromLeader) {
        let machine = &mut self.link.machine;
        match frame {
            FromLeader::Control(frame) => machine.handle_control(cx.now_ms, frame),
            FromLeader::Session(reply) => machine.handle_session_reply(cx.now_ms, reply),
            FromLeader::Published(Published { seq, result: result @ Ok(PublishOutcome::Each(each)) })
                if each.deferred != 0 =>
            {
                self.publishes.answer_some(cx, seq, result, each.deferred);
            }
            FromLeader::Published(Published { seq, result: Ok(PublishOutcome::Delay { messages, ms }) }) => {
                self.publishes.delay(cx, seq, messages, ms);
            }
            FromLeader::Published(published) => machine.handle_published(published),
            FromLeader::Committed(committed) => machine.handle_committed(cx.now_ms, committed),
            FromLeader::Payload(payload) => self.payloads.fetched(cx, payload),
            FromLeader::Transient(transient) => {
                transients::receive(cx, &self.bindings, transient, Order::default())
            }
            FromLeader::Closed(reason) => {
                tracing::debug!(reason, "link closed");
                machine.handle_disconnected(cx.now_ms);
                self.link.hang_up(cx);
            }
        }
    }

    pub(super) fn handle_deliver(&mut self, cx: &mut Context, frame: Deliver) {
        match frame {
            Deliver::Push(delivery) => {
                self.transients.note_dispatched(delivery.head().id());
                self.deliverer(cx).push(delivery, None, &[]);
            }
            Deliver::Timed(delivery, timing) => {
                self.transients.note_dispatched(delivery.head().id());
                let metadata = mem::take(&mut self.lookups.carried);
                self.deliverer(cx).push(delivery, Some(timing), &metadata);
            }
            Deliver::Bundle(all) => self.deliver_bundle(cx, &all, None),
            Deliver::DescribedBundle(all, ahead_ms) => self.deliver_bundle(cx, &all, Some(ahead_ms)),
            Deliver::Metadata(all) => self.lookups.carried = all,
            Deliver::Published(published) => self.link.machine.handle_published(published),
            Deliver::Owed(owed) => self.deliverer(cx).owed(owed, &[]),
            Deliver::OwedMany(many) => {
                let metadata = mem::take(&mut self.lookups.carried);
                self.deliverer(cx).owed_many(many, &metadata);
            }
            Deliver::Lookup(reply) => self.lookups.handle_reply(cx, &self.bindings, reply),
            Deliver::Rewind(targets) => self.deliverer(cx).rewind(&targets),
            Deliver::Mute(mute) => self.mutes.update(mute),
            Deliver::OtherAudience(push, terminals) => self.mutes.set_other_audience(push, terminals),
            Deliver::Behind(targets) => self.deliverer(cx).behind(&targets),
            Deliver::Withdraw { push, targets } => self.deliverer(cx).withdraw(push, &targets),
            Deliver::Shared(delivery) => self.deliverer(cx).shared(delivery, None),
            Deliver::Assigned(delivery, assignment) => self.deliverer(cx).shared(delivery, Some(assignment)),
            Deliver::AssignedBundle(all) => self.deliverer(cx).shared_bundle(&all),
            Deliver::WithdrawShared(held) => self.deliverer(cx).withdraw_shared(held, None),
            Deliver::WithdrawAssigned(held, assignment) => {
                self.deliverer(cx).withdraw_shared(held, Some(assignment))
            }
            Deliver::Reclaim(held, assignment) => self.deliverer(cx).reclaim(held, assignment),
            Deliver::Wave { wave, of } => cx.shared.live_traces.wave(wave, of),
            Deliver::UsersVoided(serials) => logins::void_users(cx, serials),
            Deliver::Logins(logins, apps) => self.logins.changed(cx, *logins, apps),
            Deliver::Attributes(all) => {
                for (no, attributes) in all {
                    if let Some(shard) = self.bindings.shard_of(no) {
                        cx.ports.push(shard, ToShard::Attributes(no, Box::new(attributes)));
                    }
                }
            }
            Deliver::Revoke(app, terminal, until) => {
                cx.ports.push_all(|| ToShard::Revoked(app, terminal.clone(), until));
            }
            Deliver::Close(app, terminal, epoch, reason) => {
                self.binder(cx).handle_deliver_close((app, &terminal), epoch, reason);
            }
            Deliver::Transient(order, transient) => transients::receive(cx, &self.bindings, transient, order),
            Deliver::Relayed(order, answer) => {
                self.transients.note_dispatched(order.position);
                self.publishes.set_relayed_order(answer.seq, order);
                let result = match answer.result {
                    dropped @ Err(RefuseReason::Unavailable) => dropped,
                    relayed => {
                        counter!(names::RETAIN_REFUSED).increment(u64::from(relayed.is_err()));
                        Ok(PublishOutcome::Accepted)
                    }
                };
                self.link.machine.handle_published(Published { result, ..answer });
            }
            Deliver::Reply(after, reply) => {
                self.replied_after = after;
                self.link.machine.handle_session_reply(cx.now_ms, reply);
            }
        }
    }

    fn deliver_bundle(&mut self, cx: &mut Context, all: &DirectPushes, ahead_ms: Option<i64>) {
        all.pushes.heads().for_each(|push| self.transients.note_dispatched(push.push));
        self.deliverer(cx).bundle(all, ahead_ms);
    }

    /// Handles a control frame, or returns it if `Hub` must handle it.
    pub(super) fn handle_control(&mut self, cx: &mut Context, frame: LeaderControl) -> Option<LeaderControl> {
        match frame {
            LeaderControl::Unbind { terminal, app, epoch, reason } => {
                self.binder(cx).unbind((app, &terminal), epoch, reason);
            }
            LeaderControl::Revoke { app, terminal, issued_until } => {
                self.handle_deliver(cx, Deliver::Revoke(app, terminal, issued_until));
            }
            LeaderControl::Withdrawn(all) => {
                all.iter().for_each(|(push, targets)| self.deliverer(cx).withdraw_on_resume(*push, targets));
            }
            LeaderControl::Logins(logins, apps) => self.logins.handle_policy(cx, *logins, apps),
            LeaderControl::ForwardTransient(forward) => self.link.shared.set_forward_transient(forward),
            LeaderControl::Events(choices) => self.link.shared.set_choices(choices),
            LeaderControl::SubscriptionQuotas(quotas) => self.link.shared.set_subscription_quotas(quotas),
            LeaderControl::DroppingApps(apps) => {
                if self.link.shared.set_dropping_apps(apps) {
                    cx.ports.push_all(|| ToShard::DroppingAppsChanged);
                }
            }
            LeaderControl::HasSignOuts => self.logins.handle_sign_outs(cx),
            LeaderControl::StepOptions(options) => self.logins.options = options,
            LeaderControl::RecentlyVoided(serials) => logins::void_users(cx, serials),
            LeaderControl::UsersVoided(count) => cx.shared.logins.follow_voided(count),
            other => return Some(other),
        }
        None
    }

    /// Notifies the sessions whose receipts and QoS 2 steps are now committed, up to `seq`.
    pub(super) fn recorded(&mut self, cx: &mut Context, seq: u64) {
        while let Some((_, conn, request)) = self.recording.pop_front_if(|(covering, ..)| *covering <= seq) {
            cx.respond(conn, ToShard::Recorded(conn, request));
        }
    }

    pub(super) fn publish_answered(
        &mut self,
        cx: &mut Context,
        seq: u64,
        result: Option<Result<PublishOutcome, RefuseReason>>,
    ) {
        match self.publisher(cx).answered(seq, result) {
            Some(held) => held.into_iter().for_each(|message| self.handle_ordered(cx, message)),
            None => self.binder(cx).event_committed(seq),
        }
    }

    pub(super) fn session_answered(&mut self, cx: &mut Context, request: u64, answer: SessionAnswer) {
        if let SessionAnswer::Reply(SessionReplyBody::Registered(registered)) = &answer {
            return self.binder(cx).registered(registered);
        }
        if let SessionAnswer::Reply(SessionReplyBody::FiltersConfirmed) = answer {
            return self.confirmations.answered(cx, request);
        }
        if let Some(bind) = self.binds.take(request) {
            return self.binder(cx).answered(bind, answer);
        }
        let after = self.replied_after;
        self.ends.answered(&mut self.link.machine, request);
        let Some(answer) =
            self.retained.answered(cx, &self.link.machine, &mut self.payloads, request, answer, after)
        else {
            return;
        };
        let Some(answer) = self.logins.answered(request, answer) else { return };
        let Some(answer) = self.inbox.answered(request, answer) else { return };
        self.changer(cx).answered(request, &answer, after);
    }

    fn binder<'a>(&'a mut self, cx: &'a mut Context) -> Binder<'a> {
        let Self { link, binds, bindings, ends, events, payloads, .. } = self;
        Binder { cx, link, binds, bindings, ends, events, payloads }
    }

    fn changer<'a>(&'a mut self, cx: &'a mut Context) -> Changer<'a> {
        let Self { link, changes, bindings, filters, .. } = self;
        Changer { cx, link, changes, bindings, filters }
    }

    fn publisher<'a>(&'a mut self, cx: &'a mut Context) -> Publisher<'a> {
        let Self { link, publishes, transients, events, .. } = self;
        Publisher { cx, link, state: publishes, transients, has_events: events.len() > 0 }
    }

    fn deliverer<'a>(&'a mut self, cx: &'a mut Context) -> Deliverer<'a> {
        let Self { link, bindings, payloads, mutes, .. } = self;
        Deliverer { cx, link, bindings, payloads, mutes }
    }
}
