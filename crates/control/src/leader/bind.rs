//! Handles a Bind, the request with which an edge registers a terminal's CONNECT at the leader. This includes taking
//! over the terminal's previous connection, on whichever edge it is.
//!
//! ```text
//!  Bind ─► the old connection's end logged, if that decides a will or a QoS 2 message
//!       ─► take over the old binding (Unbind ─► Unbound, with a timeout)
//!       ─► receipts of both edges applied (so that acknowledged pushes are not resent)
//!       ─► OpenSession committed, if the session changes
//!       ─► for a large session, its subscriptions listed and OpenSession committed again
//!       ─► Bound (new epoch)
//! ```
//!
//! An old connection on another edge is taken over even without a binding, if its disconnect event is still missing.

use cluster_proto::{
    AppId, Feature, Incarnation, NodeId, SessionId, State, TerminalId, TerminalNo, TerminalSet,
    command::{Holder, OpenSession},
    limits::{FRAME_LEN_MAX, SUBSCRIPTIONS_PER_PAGE, SUBSCRIPTIONS_PER_PART_MAX},
    link::{
        Bind, Bound, Leftovers, Outbound, OutboundStage, RefuseReason, SessionReplyBody, Subscription,
        UnbindReason, WillFate,
    },
    login::OwnRules,
};
use fabric_core::link::{Binding, InFlightDeliveries, Who};
use raft_store::{Command, CommandBody, ProposeError};
use tables::{Applied, Refusal, Standing, Tables};

use super::{
    bind_queue::{BindQueue, BindRequest, Job, Key, Stage},
    context::Context,
    declined, denial,
    dispatch::Dispatch,
    event::{LinkId, ProposalResult},
    in_flight::InFlightPushes,
    lanes::Lanes,
    listing::Listing,
    output::{Output, Waiting},
    owners,
    postponed::Postponed,
    precedence::Slot,
    quiet_gate,
    quotas::AppQuotas,
    resumed_order,
    roster::Roster,
    shares::Shares,
    unreported::Unreported,
    withheld::Withheld,
};

pub(super) struct Binder<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) queue: &'a mut BindQueue,
    pub(super) postponed: &'a mut Postponed,
    pub(super) roster: &'a mut Roster,
    pub(super) handed: &'a mut InFlightDeliveries,
    pub(super) shares: &'a mut Shares,
    pub(super) lanes: &'a Lanes,
    pub(super) quotas: &'a AppQuotas,
    pub(super) dispatch: &'a mut Dispatch,
    pub(super) withheld: &'a Withheld,
}

impl Binder<'_> {
    pub(super) fn bind(&mut self, link: LinkId, request: u64, bind: Bind, own_rules: Option<Box<OwnRules>>) {
        let Some((edge, _)) = self.roster.edges.on(link) else { return };
        self.admit(BindRequest { link, edge, request, bind, own_rules, close_requested: None });
    }

    /// Handles a new Bind, or one that was postponed or queued.
    pub(super) fn admit(&mut self, bind_request: BindRequest) {
        if self.roster.edges.on(bind_request.link).is_none() {
            return;
        }
        let key = (bind_request.bind.app, bind_request.bind.terminal.clone());
        let Some(bind_request) = self.postponed.admit(self.cx, self.roster, &key, bind_request) else {
            return;
        };
        self.drop_unlinked(&key);
        if let Some(first) = self.queue.begin_or_queue(&mut self.cx.out, &key, bind_request) {
            self.begin(&key, first);
        }
    }

    /// Discards the terminal's Bind in progress if its link has closed, it has not proposed `OpenSession`, and the old
    /// connection is still bound.
    ///
    /// The edge repeats the Bind on its new link. If the repeat queued behind the original, the old
    /// connection's Unbind could be handled first. The repeat would then find no binding to take over, and
    /// would not wait for the old connection's receipts.
    fn drop_unlinked(&mut self, key: &Key) {
        if self.queue.get(key).is_some_and(|job| self.roster.edges.on(job.bind_request.link).is_none())
            && !self.queue.is_opening(key)
            && self.roster.bound_as(&self.cx.tables, key.0, &key.1).is_some()
            && let Some(older) = self.queue.finish(key).and_then(|job| job.next)
        {
            self.cx.out.refuse(older.link, older.request, RefuseReason::Stale);
        }
    }

    /// Handles queued Binds like new ones, because they may have to be [postponed](Postponed). Refuses them as stale
    /// if the terminal already has a postponed Bind, which is newer.
    fn readmit(&mut self, key: &Key, queued: impl IntoIterator<Item = BindRequest>) {
        let has_newer = self.postponed.has(key);
        for bind_request in queued {
            match has_newer {
                true => self.cx.out.refuse(bind_request.link, bind_request.request, RefuseReason::Stale),
                false => self.admit(bind_request),
            }
        }
    }

    fn begin(&mut self, key: &Key, mut bind_request: BindRequest) {
        let no = self.cx.tables.terminal_no(key.0, &key.1);
        let old = self.roster.binding_of(key.0, &key.1, no).map(|(_, old)| old);
        if let Some(reason) = self.refusal(&bind_request, old.is_some()) {
            return self.cx.out.refuse(bind_request.link, bind_request.request, reason);
        }
        if self.awaits_end(&bind_request, no) {
            let order = old.and_then(|old| Some((old.epoch, self.roster.edges.link(old.edge)?)));
            if let Some(old) = old.filter(|_| order.is_some() && order != bind_request.close_requested) {
                bind_request.close_requested = order;
                self.take_over(key.0, &key.1, old);
            }
            return self.postponed.insert(&mut self.cx.out, key, bind_request);
        }
        let awaited = match old {
            Some(old) => self.take_over(key.0, &key.1, old).then_some(old),
            None => self.take_over_unreported(key, bind_request.edge),
        };
        match self.queue.begin(self.cx.now, key, bind_request, awaited) {
            true => self.open(key, no),
            false => self.advance(key),
        }
    }

    /// Returns whether a Bind must be [postponed](Postponed) until the end of the terminal's last connection is logged.
    fn awaits_end(&self, bind_request: &BindRequest, no: Option<TerminalNo>) -> bool {
        let (Some(no), Some(own)) = (no, self.roster.edges.get(bind_request.edge)) else { return false };
        let will_held_at = self.cx.tables.will_held_at(no, &holder(bind_request, own.incarnation));
        let edge = will_held_at.and_then(|node| self.roster.edges.get(node));
        edge.is_some_and(|edge| edge.will_report_ends(self.cx.now))
            || (self.roster.is_bound(no) && !self.shares.unrecorded_qos_2_pushes(self.cx, no).is_empty())
            || self.shares.may_begin_exchange(self.cx, self.roster, no)
    }

    /// Returns the reason to refuse the connection, if any. A Bind that has waited is checked again before it
    /// is bound. A takeover is exempt from the app's connection quota.
    fn refusal(
        &self,
        BindRequest { bind, close_requested, .. }: &BindRequest,
        is_takeover: bool,
    ) -> Option<RefuseReason> {
        let standing = self.cx.tables.standing(bind.app, &bind.terminal, bind.credential_issued_at);
        if standing != Standing::Admitted || owners::refuses_anonymous(&self.cx.tables, bind) {
            let Bind { app, ref terminal, no, credential_issued_at: issued_at, .. } = *bind;
            let shown = denial::ProvenCredential { app, terminal, no, issued_at };
            return Some(denial::reason(&self.cx.tables, &shown));
        }
        if self.cx.is_delivery_paused && !bind.clean_start && self.has_deliveries_to_repeat(bind) {
            return Some(RefuseReason::Unavailable);
        }
        (!is_takeover && close_requested.is_none() && self.quotas.is_full(self.roster.presence(), bind.app))
            .then_some(RefuseReason::Quota)
    }

    /// Returns whether the session has unacknowledged PUBLISH packets, which MQTT requires resending after CONNACK.
    fn has_deliveries_to_repeat(&self, bind: &Bind) -> bool {
        let no = self.cx.tables.terminal_no(bind.app, &bind.terminal);
        no.is_some_and(|no| self.cx.tables.outbound(no).iter().any(|it| it.stage != OutboundStage::Received))
    }

    /// Asks the edge of the old connection to close it, and returns whether that edge is linked. This is needed even if
    /// the new connection is on the same edge, because the response lists the unacknowledged deliveries to resume.
    fn take_over(&mut self, app: AppId, terminal: &TerminalId, old: Binding) -> bool {
        self.roster.ask_to_unbind(&mut self.cx.out, app, terminal, old, UnbindReason::TakenOver)
    }

    /// Takes over a connection that has no binding although its last logged event is its connect, unless it is on the
    /// edge `by`. Such a connection's edge has not resumed since a leader change, or its end is not committed yet.
    ///
    /// Returns the binding whose end the Bind must wait for, if any, so that the old connection's events precede the
    /// new one's.
    fn take_over_unreported(&mut self, (app, terminal): &Key, by: NodeId) -> Option<Binding> {
        let open = self.cx.tables.open_connection(*app, terminal).filter(|open| open.edge != by)?;
        let edge = self.roster.edges.get(open.edge).filter(|edge| edge.incarnation == open.incarnation)?;
        let old = Binding { app: *app, edge: open.edge, epoch: open.epoch, live: false };
        (!edge.has_reported || self.take_over(*app, terminal, old)).then_some(old)
    }

    /// Asks a resuming edge to close each connection whose session is being opened for a newer connection.
    ///
    /// Must be called before `Resumed` is sent. Otherwise the old connection could begin a QoS 2 delivery:
    /// apply would ignore its `Begin`, but the edge would still write the push on receiving `Committed`.
    pub(super) fn close_replaced(&mut self, edge: NodeId) {
        if !self.cx.tables.has(Feature::OrderedSessionEnd) {
            return;
        }
        for ((app, terminal), job) in self.queue.all_opening() {
            let old = self
                .bound_while_opening(job)
                .or_else(|| self.roster.bound_as(&self.cx.tables, *app, terminal));
            if let Some((_, old)) = old.filter(|(_, old)| old.edge == edge) {
                self.roster.ask_to_unbind(&mut self.cx.out, *app, terminal, old, UnbindReason::TakenOver);
            }
        }
    }

    /// Repeats the takeover requests that an edge had not responded to before it resumed.
    pub(super) fn edge_resumed(&mut self, edge: NodeId) {
        for ((app, terminal), epoch) in self.queue.taking_over_from(edge) {
            self.take_over(app, &terminal, Binding { app, edge, epoch, live: false });
        }
    }

    /// Restarts a Bind and the one queued behind it, because they may have to be [postponed](Postponed).
    fn start_over(&mut self, key: &Key) {
        let queued = self.queue.finish(key).into_iter().flat_map(|job| [Some(job.bind_request), job.next]);
        self.readmit(key, queued.flatten());
    }

    pub(super) fn advance(&mut self, key: &Key) {
        if self.queue.get(key).is_some_and(|job| job.stage == Stage::Interrupted) {
            self.start_over(key);
        } else if let Some(mut listing) = self.queue.take_listing(key, false) {
            listing.read_page(&self.cx.tables);
            let is_complete = listing.is_complete();
            self.queue.continue_listing(key, listing);
            if is_complete {
                // Open the session again, because its unacknowledged deliveries may have changed during the listing.
                self.open_again(key);
            }
        } else if self.queue.advance(key) {
            self.open(key, self.cx.tables.terminal_no(key.0, &key.1));
        }
    }

    /// Continues a Bind whose wait for the edges has ended. Proposes `OpenSession` if that is needed.
    fn open(&mut self, key: &Key, no: Option<TerminalNo>) {
        let Some(job) = self.queue.get(key) else { return };
        let Some((_, edge)) = self.roster.edges.on(job.bind_request.link) else {
            // The link has closed. On its next link, the edge repeats the Bind or reports the connection's end.
            let next = self.queue.finish(key).and_then(|job| job.next);
            return self.readmit(key, next);
        };
        let incarnation = edge.incarnation;
        // In `Stage::Admitted`, `begin` has just called `awaits_end`.
        if job.stage != Stage::Admitted && self.awaits_end(&job.bind_request, no) {
            return self.start_over(key);
        }
        let old = self.roster.binding_of(key.0, &key.1, no);
        if let Some(no) = no.filter(|_| !self.queue.is_opening(key)) {
            let loss = job.loss.unwrap_or_else(|| {
                let Self { cx, roster, handed, shares, .. } = self;
                let old = old.as_ref().map(|(_, old)| *old);
                Unreported { cx, roster, handed, shares }.of_replaced(no, old, job.has_timed_out);
                roster.edges.losses.last()
            });
            if loss > self.roster.edges.losses.applied_upto() {
                return self.queue.wait_for_loss(key, loss);
            }
        }
        // A session may exist although these tables lack it: the previous connection's SUBSCRIBE may be creating one,
        // and if this leader's lease has ended, a newer leader may have created one.
        let may_have_session = self.roster.edges.may_have_successor(self.cx.now)
            || is_newer_than_log(&self.cx.tables, &job.bind_request.bind)
            || self.lanes.is_changing(key)
            || no.and_then(|no| self.cx.tables.session(no)).is_some();
        let Some(open) = session_change(&self.cx.tables, job, incarnation, may_have_session) else {
            return self.finish(key, no, Opened::default());
        };
        self.queue.opening(key, old.map(|(who, binding)| (who, binding.epoch)));
        self.cx.out.propose(Command::own(open), Waiting::Bind(key.0, key.1.clone()));
    }

    pub(super) fn committed(&mut self, key: &Key, result: ProposalResult) {
        use ProposeError::{DiskFull, Full, OldClusterRuns, TooLarge};
        match result {
            Ok(Applied::Session { no: Some(no), session, .. }) if self.must_reopen(key, no, session) => {
                self.open_again(key);
            }
            Ok(Applied::Session {
                no,
                session,
                present,
                expiry_s,
                mut subscriptions,
                mut outbound,
                inbound,
                ..
            }) => {
                if let Some((no, session)) = no.zip(session).filter(|_| {
                    subscriptions.len() == SUBSCRIPTIONS_PER_PAGE && self.cx.tables.has(Feature::DeferredWork)
                }) {
                    let listed =
                        self.queue.take_listing(key, true).and_then(|it| it.into_subscriptions(session));
                    let Some(listed) = listed else {
                        return self
                            .queue
                            .continue_listing(key, Box::new(Listing::new(no, session, subscriptions)));
                    };
                    subscriptions = listed;
                }
                let numbered = no.or_else(|| self.cx.tables.terminal_no(key.0, &key.1));
                if let Some(no) = numbered {
                    resumed_order::restore(
                        self.cx,
                        self.withheld,
                        (key.0, no),
                        &subscriptions,
                        &mut outbound,
                    );
                    declined::filter_resumed(&self.cx.tables, key.0, no, &mut outbound);
                    quiet_gate::filter_resumed(self.cx, key.0, no, &mut outbound);
                }
                // Any old session has ended, so its shares must learn of that even if this connection is never bound.
                if let Some(no) = numbered.filter(|_| !present) {
                    self.shares.member_rebound(self.cx, no, false);
                }
                let opened = Opened { session, present, expiry_s, subscriptions, outbound, inbound };
                self.finish(key, numbered, opened);
            }
            Ok(Applied::Unfinished | Applied::Done) => self.open_again(key),
            Ok(Applied::Refused(Refusal::Stale)) => self.refuse(key, RefuseReason::Stale),
            Ok(Applied::Refused(_)) => self.refuse(key, RefuseReason::NotAuthorized),
            Ok(_) | Err(Full | TooLarge | DiskFull | OldClusterRuns) => {
                self.refuse(key, RefuseReason::Unavailable);
            }
            // `OpenSession` may still be committed. So keep the Bind in progress until a later entry is applied.
            // Meanwhile an Unbind of this connection is logged, and the terminal's next Bind waits.
            Err(_) => {
                let waiting = Waiting::Bind(key.0, key.1.clone());
                self.cx.out.propose_until_applied(Command::own(CommandBody::Nothing), waiting);
            }
        }
    }

    /// Returns whether `OpenSession` must be proposed again, because the terminal number or session in its
    /// result no longer exists. A registration, deletion or sign-out may have removed them. The hint of that
    /// change cannot be relied on to close this connection, because the hint may arrive before the binding exists.
    fn must_reopen(&self, key: &Key, no: TerminalNo, session: Option<SessionId>) -> bool {
        let tables = &self.cx.tables;
        let has_lost_number = tables.terminal_no(key.0, &key.1) != Some(no);
        if has_lost_number && !no.is_registered() {
            return true;
        }
        let has_ended =
            |id: SessionId| tables.session(no).is_none_or(|it| it.session != id || it.is_remnant());
        // A connection that will not be bound must not leave a new session behind.
        let may_be_bound = |job: &Job| {
            self.roster.edges.on(job.bind_request.link).is_some()
                && self.refusal(&job.bind_request, true).is_none()
        };
        (has_lost_number || session.is_some_and(has_ended)) && self.queue.get(key).is_some_and(may_be_bound)
    }

    fn open_again(&mut self, key: &Key) {
        let resumes = self.queue.get(key).is_some_and(|job| !job.bind_request.bind.clean_start);
        match self.cx.tables.terminal_no(key.0, &key.1) {
            // Apply is still settling the terminal's earlier pushes in steps. Until it has finished, a retry
            // would achieve nothing, and would count against `SESSION_WRITES_MAX`.
            Some(no) if resumes && self.cx.tables.is_cut_off(no) => self.queue.wait_while_cut_off(key, no),
            no => self.open(key, no),
        }
    }

    fn refuse(&mut self, key: &Key, reason: RefuseReason) {
        let Some(Job { bind_request, next, .. }) = self.queue.finish(key) else { return };
        self.cx.out.refuse(bind_request.link, bind_request.request, reason);
        self.readmit(key, next);
    }

    /// Completes a Bind: binds the connection or refuses it, unless its link has closed. Then handles the Bind queued
    /// behind it. `numbered` is the terminal's number, which may be a temporary one.
    fn finish(&mut self, key: &Key, numbered: Option<TerminalNo>, opened: Opened) {
        let Some(job) = self.queue.finish(key) else { return };
        let Some((_, edge)) = self.roster.edges.on(job.bind_request.link) else {
            return self.readmit(key, job.next);
        };
        let in_parts = edge.supports(Feature::SubscriptionQuotas);
        let old = self.bound_while_opening(&job).or_else(|| self.roster.binding_of(key.0, &key.1, numbered));
        let follows = old.is_some()
            || job.taken_over.is_some()
            || matches!(job.stage, Stage::Opening(_))
            || self.dispatch.precedence.has_message_of(Slot::of_publisher(key.0, &key.1));
        let resumed = numbered.filter(|_| opened.present);
        let leftovers = follows
            .then(|| resumed.map(|no| leftovers(&self.cx.tables, no, &opened.outbound)).unwrap_or_default());
        let refusal = match job.stage {
            Stage::Admitted => None,
            _ => self.refusal(&job.bind_request, old.is_some()),
        };
        // An older edge needs all subscriptions in one frame. If they do not fit, the terminal can resume its session
        // at an upgraded edge.
        let too_long = (!in_parts && !opened.fits_a_frame()).then_some(RefuseReason::Unavailable);
        match refusal.or(too_long) {
            Some(reason) => {
                refuse_bind(&mut self.cx.out, &job.bind_request, edge.incarnation, &opened, reason)
            }
            None => {
                let bound = self.replace_binding(&job, old, numbered, opened);
                answer(&mut self.cx.out, &job.bind_request, bound, in_parts, leftovers);
            }
        }
        self.readmit(key, job.next);
    }

    fn unreported(&mut self) -> Unreported<'_> {
        let Self { cx, roster, handed, shares, .. } = self;
        Unreported { cx, roster, handed, shares }
    }

    /// Returns the binding that the terminal had when `OpenSession` was proposed, if it still exists.
    fn bound_while_opening(&self, job: &Job) -> Option<(Who, Binding)> {
        let Stage::Opening(Some((who, epoch))) = &job.stage else { return None };
        let binding = self.roster.presence().get(who).filter(|binding| binding.epoch == *epoch)?;
        Some((who.clone(), *binding))
    }

    fn replace_binding(
        &mut self,
        job: &Job,
        old: Option<(Who, Binding)>,
        numbered: Option<TerminalNo>,
        opened: Opened,
    ) -> Bound {
        let Bind { app, ref terminal, .. } = job.bind_request.bind;
        if let Some((who, old)) = old.as_ref().filter(|(_, old)| Some(old.epoch) != job.taken_over) {
            if let Who::Numbered(no) = who {
                self.unreported().of_replaced(*no, Some(*old), true);
            }
            // The old edge has not confirmed the takeover. It may have resumed with this binding since, so ask again.
            self.take_over(app, terminal, *old);
            self.roster.note_replaced(old.edge, app, terminal);
        }
        self.roster.end_replaced(job.bind_request.edge, app, terminal);
        if let Some((_, old)) = &old {
            self.roster.note_departure(terminal, *old);
        }
        self.roster.reconnects.connected(job.bind_request.edge, app, terminal);
        if let Some(no) = numbered.filter(|_| old.is_none() && !job.has_timed_out) {
            let mut flight = InFlightPushes::new(self.roster, self.handed, self.shares);
            declined::forget_handed(self.cx, &mut flight, (app, no), &opened.outbound);
        }
        let epoch = self.queue.next_epoch(self.cx.term.number);
        // Bind under a temporary number only if there is a session: without one, the number may be given to another
        // client.
        let no = numbered.filter(|no| opened.session.is_some() || no.is_registered());
        let who = no.map_or_else(|| Who::Unnumbered(app, terminal.clone()), Who::Numbered);
        // If the terminal's number has changed since the old binding was made, remove that binding explicitly. A
        // terminal has at most one (I6).
        if let Some((other, old)) = old.filter(|(other, _)| *other != who)
            && let Some(temporary) = self.roster.unbind(&other, old)
        {
            self.shares.member_rebound(self.cx, temporary, false);
        }
        // Tell the shares even if this connection has no session: if it creates one later, the client may get
        // the same temporary number as before.
        if let Some(no) = numbered {
            self.shares.member_rebound(self.cx, no, opened.present);
        }
        let outbound = no.map_or_else(Vec::new, |no| self.resume_deliveries(no, opened.outbound));
        self.roster.bind(who, Binding { app, edge: job.bind_request.edge, epoch, live: false });
        if let Some(no) = no {
            if job.overlaps {
                self.roster.note_overlaps(self.cx.now, job.bind_request.edge, &TerminalSet::one(no));
            }
            self.dispatch.bound(no, self.cx.tables.applied().last_push);
            self.shares.refresh_member(self.cx, self.roster, self.handed, no);
        }
        Bound {
            no,
            epoch,
            session_present: opened.present,
            session: opened.session,
            session_expiry_s: opened.expiry_s,
            subscriptions: opened.subscriptions,
            outbound,
            inbound: opened.inbound,
        }
    }

    /// Records the unacknowledged deliveries of a resumed session as in flight, and returns those that the new
    /// connection must resend.
    fn resume_deliveries(&mut self, no: TerminalNo, mut outbound: Vec<Outbound>) -> Vec<Outbound> {
        outbound.retain_mut(|Outbound { push, target, stage, .. }| {
            if *stage == OutboundStage::Received || push.is_retained() {
                return true;
            }
            if *target == no {
                self.handed.add_one(*push, no);
                return true;
            }
            let is_begun = *stage == OutboundStage::Begun;
            let is_own = self.shares.claim(self.cx, self.handed, *target, *push, no, is_begun);
            // Another member of the share has the push or has acknowledged it. End this QoS 2 exchange
            // without resending the PUBLISH.
            if is_begun && (!is_own || self.cx.tables.state_of(*push, *target) == Some(State::Delivered)) {
                *stage = OutboundStage::Received;
            }
            is_own || is_begun
        });
        outbound
    }
}

/// Returns whether the credential was issued after the last applied entry.
///
/// A newer leader may have issued that credential to a new user, whom this node's outdated tables would give the
/// previous user's pushes. So the Bind needs a commit, which succeeds only if this node still leads.
fn is_newer_than_log(tables: &Tables, bind: &Bind) -> bool {
    bind.credential_issued_at > tables.true_ms(tables.applied().at_ms) / 1_000
}

/// Returns the command that opens the session for this CONNECT, or `None` if the CONNECT has no will and no session
/// expiry, and no earlier session can exist.
fn session_change(
    tables: &Tables,
    job: &Job,
    incarnation: Incarnation,
    may_have_session: bool,
) -> Option<CommandBody> {
    let Bind { clean_start, session_expiry_s: expiry_s, ref will, .. } = job.bind_request.bind;
    if expiry_s == 0 && will.is_none() && !may_have_session {
        return None;
    }
    let will = will.clone();
    let unacknowledged = job.unacknowledged.clone();
    let open = OpenSession {
        holder: holder(&job.bind_request, incarnation),
        clean_start,
        expiry_s,
        will,
        unacknowledged,
    };
    Some(match job.bind_request.own_rules.clone() {
        Some(own_rules) if tables.has(Feature::WillRules) => {
            CommandBody::OpenSessionWithRules(open, own_rules)
        }
        _ => CommandBody::OpenSession(open),
    })
}

fn leftovers(tables: &Tables, no: TerminalNo, outbound: &[Outbound]) -> Leftovers {
    let pushes = outbound.iter().filter(|it| it.target == no && !it.push.is_retained()).map(|it| it.push);
    let marked = pushes.filter(|push| tables.is_marked(*push, no)).collect();
    Leftovers { retained: tables.retained_left(no), marked }
}

/// Refuses a connection. If its session was already opened, detaches the session and discards the will.
fn refuse_bind(
    out: &mut Output,
    bind_request: &BindRequest,
    incarnation: Incarnation,
    opened: &Opened,
    reason: RefuseReason,
) {
    if opened.session.is_some() {
        let body = CommandBody::DetachSession {
            holder: holder(bind_request, incarnation),
            expiry_s: opened.expiry_s,
            will: WillFate::Discard,
            unacknowledged: None,
        };
        out.propose(Command::own(body), Waiting::Nothing);
    }
    out.refuse(bind_request.link, bind_request.request, reason);
}

/// Replies to a successful Bind. If `in_parts`, subscriptions beyond `SUBSCRIPTIONS_PER_PART_MAX` are sent in separate
/// frames first. With `leftovers`, the reply is [`SessionReplyBody::Rebound`].
fn answer(
    out: &mut Output,
    bind_request: &BindRequest,
    mut bound: Bound,
    in_parts: bool,
    leftovers: Option<Leftovers>,
) {
    let subscriptions = &mut bound.subscriptions;
    while in_parts && subscriptions.len() > SUBSCRIPTIONS_PER_PART_MAX {
        let part = subscriptions.split_off(subscriptions.len() - SUBSCRIPTIONS_PER_PART_MAX);
        out.reply(bind_request.link, bind_request.request, SessionReplyBody::Subscriptions(part));
    }
    let reply = match leftovers {
        Some(leftovers) => SessionReplyBody::Rebound(bound, leftovers),
        None => SessionReplyBody::Bound(bound),
    };
    out.reply(bind_request.link, bind_request.request, reply);
}

fn holder(bind_request: &BindRequest, incarnation: Incarnation) -> Holder {
    let Bind { app, ref terminal, bind_no, .. } = bind_request.bind;
    Holder { app, terminal: terminal.clone(), edge: bind_request.edge, incarnation, bind_no }
}

#[derive(Debug, Default)]
struct Opened {
    session: Option<SessionId>,
    present: bool,
    expiry_s: u32,
    subscriptions: Vec<Subscription>,
    outbound: Vec<Outbound>,
    inbound: Vec<u16>,
}

impl Opened {
    /// Returns whether the subscriptions fit in half a frame, which leaves room for the rest of the reply.
    fn fits_a_frame(&self) -> bool {
        self.subscriptions.iter().map(|held| held.filter.len() + 16).sum::<usize>() <= FRAME_LEN_MAX / 2
    }
}
