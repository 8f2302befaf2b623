//! Binding terminals to edges: CONNECT, takeover across the cluster, and the end of connections.
//!
//! ```text
//!  Bind ─► take over the old binding (Unbind ─► Unbound, bounded)
//!       ─► receipts of both edges applied (so that nothing acknowledged is owed again)
//!       ─► OpenSession committed, where the session changes
//!       ─► Bound (new epoch)
//! ```
//! One Bind at a time per terminal; a newer one from another connection takes the waiting one's place, whose edge is
//! told that it is stale.

use cluster_proto::{
    AppId, Epoch, Level, NodeId, SessionId, TerminalId, TerminalNo,
    limits::{FRAME_LEN_MAX, SUBSCRIPTIONS_PER_PART_MAX},
    link::{
        Bind, Bound, LeaderControl, Outbound, RefuseReason, SessionReply, SessionReplyBody, Subscription,
        Unacknowledged, Unbind, UnbindReason,
    },
};
use fabric_core::link::{Binding, Who};
use raft_store::{
    Applied, Command, CommandBody, ProposeError, Refusal,
    command::{Holder, OpenSession},
    tables::Standing,
};

use super::{Action, Leader, LinkId, Now, Waiting};

/// A takeover waits this long for the old edge's answer and receipts.
const TAKEOVER_WAIT_MS: u64 = 2_000;
/// Binds that go on in one turn. When an edge is lost, those of all its terminals do that connect elsewhere already: in one
/// turn, 10,000 of them had kept heartbeats waiting for 400 ms.
const ADVANCED_TOGETHER_MAX: usize = 64;

/// The Bind under way for one terminal, and the one that comes after it.
#[derive(Debug)]
pub(super) struct BindQueue {
    current: Job,
    next: Option<Job>,
}

#[derive(Debug)]
pub(super) struct Job {
    link: LinkId,
    pub(super) edge: NodeId,
    request: u64,
    pub(super) bind: Bind,
    stage: Stage,
    deadline_ms: u64,
    /// Of the connection it takes over, as in [`Unbind::unacknowledged`].
    unacknowledged: Option<Vec<Unacknowledged>>,
    /// The binding that its edge has let go of for this one.
    taken_over: Option<Epoch>,
}

#[derive(Debug, PartialEq)]
enum Stage {
    /// Just admitted, with nothing to wait for.
    Admitted,
    /// The old edge was asked to close this binding.
    TakingOver { from: NodeId, epoch: Epoch },
    /// Receipts of these edges must be applied up to here.
    AwaitingReceipts(Vec<(NodeId, u64)>),
    /// OpenSession is being committed. What was bound until then is kept, because a number that was lent may be returned
    /// with the old session: it leads to the old binding no more.
    Opening(Option<(Who, Epoch)>),
}

impl Leader {
    pub(super) fn handle_bind(&mut self, now: Now, link: LinkId, request: u64, bind: Bind) {
        let Some((edge, _)) = self.edge_of(link) else { return };
        let key = (bind.app, bind.terminal.clone());
        let deadline_ms = now.mono_ms + TAKEOVER_WAIT_MS;
        let stage = Stage::AwaitingReceipts(Vec::new());
        let job =
            Job { link, edge, request, bind, stage, deadline_ms, unacknowledged: None, taken_over: None };
        if let Some(queue) = self.binds.get_mut(&key) {
            let displaced = queue.next.replace(job);
            if let Some(old) = displaced {
                self.refuse(old.link, old.request, RefuseReason::Stale);
            }
            return;
        }
        self.start_bind(now, key, job, None);
    }

    fn start_bind(&mut self, now: Now, key: (AppId, TerminalId), mut job: Job, next: Option<Job>) {
        let no = self.tables.terminal_no(key.0, &key.1);
        let bound = self.binding_of(key.0, &key.1, no);
        if let Some(reason) = self.shuts_out(&job, bound.is_some()) {
            self.refuse(job.link, job.request, reason);
            return self.next_bind(now, key, next);
        }
        let own_receipts = (job.edge, job.bind.after_receipts);
        job.deadline_ms = now.mono_ms + TAKEOVER_WAIT_MS;
        let may_go_on = self.edges.get(&job.edge).is_some_and(|edge| edge.receipts_applied >= own_receipts.1);
        job.stage = match bound.and_then(|(_, old)| self.take_over(&key, old)) {
            Some(taking_over) => taking_over,
            None if may_go_on => Stage::Admitted,
            None => Stage::AwaitingReceipts(vec![own_receipts]),
        };
        let is_admitted = job.stage == Stage::Admitted;
        self.binds.insert(key.clone(), BindQueue { current: job, next });
        match is_admitted {
            true => self.open_bind(now, &key, no),
            false => self.advance_bind(now, &key),
        }
    }

    /// Why the connection may not be. Asked again when it is bound: much may have happened meanwhile.
    /// `has_place`: it takes the place of a connection of the same terminal.
    fn shuts_out(&self, job: &Job, has_place: bool) -> Option<RefuseReason> {
        let bind = &job.bind;
        let standing = self.tables.standing(bind.app, &bind.terminal, bind.credential_issued_at);
        if standing != Standing::Admitted {
            return Some(RefuseReason::NotAuthorized);
        }
        (!has_place && self.is_full(bind.app)).then_some(RefuseReason::Quota)
    }

    /// Asks the edge that has the terminal now to let go, if it is linked; the edge of the new connection too, so that
    /// the session goes on with what the old one had not got acknowledged.
    fn take_over(&mut self, key: &(AppId, TerminalId), old: Binding) -> Option<Stage> {
        self.ask_to_let_go(key, old)?;
        self.taking_over.insert(old.epoch, key.clone());
        Some(Stage::TakingOver { from: old.edge, epoch: old.epoch })
    }

    fn ask_to_let_go(&mut self, (app, terminal): &(AppId, TerminalId), old: Binding) -> Option<()> {
        let link = self.edges.get(&old.edge)?.link?;
        let reason = UnbindReason::TakenOver;
        let frame = LeaderControl::Unbind { terminal: terminal.clone(), app: *app, epoch: old.epoch, reason };
        self.actions.push(Action::Control(link, frame));
        Some(())
    }

    /// The old edge closed the connection of a binding that was taken over, kicked or revoked.
    pub(super) fn old_binding_gone(
        &mut self,
        now: Now,
        edge: NodeId,
        epoch: Epoch,
        receipts_seq: u64,
        unacknowledged: Option<Vec<Unacknowledged>>,
    ) {
        let Some(key) = self.taking_over.remove(&epoch) else { return };
        let Some(queue) = self.binds.get_mut(&key) else { return };
        if queue.current.stage == (Stage::TakingOver { from: edge, epoch }) {
            let own = (queue.current.edge, queue.current.bind.after_receipts);
            queue.current.stage = Stage::AwaitingReceipts(vec![(edge, receipts_seq), own]);
            queue.current.unacknowledged = unacknowledged;
            queue.current.taken_over = Some(epoch);
            self.advance_bind(now, &key);
        }
    }

    /// An edge lost its link: nothing more will come from it.
    pub(super) fn give_up_waits_on(&mut self, lost: NodeId) {
        for (key, BindQueue { current, .. }) in &mut self.binds {
            match &mut current.stage {
                Stage::TakingOver { from, epoch } if *from == lost => {
                    self.taking_over.remove(epoch);
                    current.stage =
                        Stage::AwaitingReceipts(vec![(current.edge, current.bind.after_receipts)]);
                }
                Stage::AwaitingReceipts(waits) if waits.iter().any(|(edge, _)| *edge == lost) => {
                    waits.retain(|(edge, _)| *edge != lost);
                }
                _ => continue,
            }
            self.going_on.push_back(key.clone());
        }
        if let Some(edge) = self.edges.get_mut(&lost) {
            edge.awaited.clear();
        }
    }

    /// Receipts of an edge were applied up to here: some binds may go on.
    pub(super) fn receipts_applied(&mut self, node: NodeId, upto: u64) {
        let Some(edge) = self.edges.get_mut(&node) else { return };
        edge.receipts_applied = edge.receipts_applied.max(upto);
        let later = edge.awaited.split_off(&(edge.receipts_applied + 1));
        self.going_on.extend(std::mem::replace(&mut edge.awaited, later).into_values().flatten());
    }

    /// Bounded waiting: after it, at worst the terminal gets again what it has (at most its in-flight window).
    pub(super) fn expire_bind_waits(&mut self, now: Now) {
        for (key, BindQueue { current, .. }) in &mut self.binds {
            if current.deadline_ms > now.mono_ms {
                continue;
            }
            match &current.stage {
                Stage::TakingOver { epoch, .. } => drop(self.taking_over.remove(epoch)),
                Stage::AwaitingReceipts(waits) if !waits.is_empty() => {}
                _ => continue,
            }
            current.stage = Stage::AwaitingReceipts(Vec::new());
            self.going_on.push_back(key.clone());
        }
    }

    /// Some of the binds that may have nothing more to wait for go on, and a pull that takes long; says whether there are others.
    pub(crate) fn advance_binds(&mut self, now: Now) -> bool {
        let some = self.going_on.len().min(ADVANCED_TOGETHER_MAX);
        let keys: Vec<_> = self.going_on.drain(..some).collect();
        keys.iter().for_each(|key| self.advance_bind(now, key));
        self.advance_pulls(now) || !self.going_on.is_empty()
    }

    fn advance_bind(&mut self, now: Now, key: &(AppId, TerminalId)) {
        let Some(queue) = self.binds.get(key) else { return };
        let Stage::AwaitingReceipts(waits) = &queue.current.stage else { return };
        for (edge, seq) in waits {
            if let Some(edge) = self.edges.get_mut(edge).filter(|edge| edge.receipts_applied < *seq) {
                edge.awaited.entry(*seq).or_default().push(key.clone());
                return;
            }
        }
        let no = self.tables.terminal_no(key.0, &key.1);
        self.open_bind(now, key, no);
    }

    /// Nothing is waited for any more. `no`: the terminal's number.
    fn open_bind(&mut self, now: Now, key: &(AppId, TerminalId), no: Option<TerminalNo>) {
        let Some(queue) = self.binds.get(key) else { return };
        if self.edge_of(queue.current.link).is_none() {
            // Its edge asks again on its next link, or says there that the connection ended.
            let next = self.binds.remove(key).and_then(|queue| queue.next);
            return self.next_bind(now, key.clone(), next);
        }
        match self.session_change(&queue.current, no) {
            Some(open) => {
                let bound = self.binding_of(key.0, &key.1, no).map(|(who, binding)| (who, binding.epoch));
                if let Some(queue) = self.binds.get_mut(key) {
                    queue.current.stage = Stage::Opening(bound);
                }
                let body = CommandBody::OpenSession(open);
                self.propose(Command::own(body), Waiting::Bind(key.0, key.1.clone()));
            }
            None => self.finish_bind(now, key, no, Opened::default()),
        }
    }

    /// What must be committed for this CONNECT: nothing, for a clean session without a will over none.
    fn session_change(&self, job: &Job, no: Option<TerminalNo>) -> Option<OpenSession> {
        let Bind { app, terminal, clean_start, session_expiry_s, connection, will, .. } = &job.bind;
        if *session_expiry_s == 0 && will.is_none() && no.and_then(|no| self.tables.session(no)).is_none() {
            return None;
        }
        let incarnation = self.edges.get(&job.edge)?.incarnation;
        let holder = Holder {
            app: *app,
            terminal: terminal.clone(),
            edge: job.edge,
            incarnation,
            connection: *connection,
        };
        Some(OpenSession {
            holder,
            clean_start: *clean_start,
            expiry_s: *session_expiry_s,
            will: will.clone(),
            unacknowledged: job.unacknowledged.clone(),
        })
    }

    pub(super) fn bind_committed(
        &mut self,
        now: Now,
        key: (AppId, TerminalId),
        result: Result<Applied, ProposeError>,
    ) {
        match result {
            Ok(Applied::Session {
                no, session, present, expiry_s, subscriptions, outbound, inbound, ..
            }) => {
                let opened = Opened { session, present, expiry_s, subscriptions, outbound, inbound };
                let numbered = no.or_else(|| self.tables.terminal_no(key.0, &key.1));
                self.finish_bind(now, &key, numbered, opened);
            }
            Ok(Applied::Refused(Refusal::Stale)) => self.drop_bind(now, &key, RefuseReason::Stale),
            Ok(Applied::Refused(_)) => self.drop_bind(now, &key, RefuseReason::NotAuthorized),
            Ok(_) | Err(ProposeError::Full | ProposeError::DiskFull) => {
                self.drop_bind(now, &key, RefuseReason::Unavailable);
            }
            // It may have the session: the edge resumes, and asks again.
            Err(_) => {
                if let Some(queue) = self.binds.get(&key) {
                    self.actions.push(Action::Close(queue.current.link));
                }
                self.drop_bind(now, &key, RefuseReason::Unavailable);
            }
        }
    }

    fn drop_bind(&mut self, now: Now, key: &(AppId, TerminalId), reason: RefuseReason) {
        let Some(BindQueue { current, next }) = self.binds.remove(key) else { return };
        self.refuse(current.link, current.request, reason);
        self.next_bind(now, key.clone(), next);
    }

    fn next_bind(&mut self, now: Now, key: (AppId, TerminalId), next: Option<Job>) {
        if let Some(job) = next {
            self.start_bind(now, key, job, None);
        }
    }

    /// `numbered`: its number, also if it is only lent.
    fn finish_bind(
        &mut self,
        now: Now,
        key: &(AppId, TerminalId),
        numbered: Option<TerminalNo>,
        opened: Opened,
    ) {
        let Some(BindQueue { current, next }) = self.binds.remove(key) else { return };
        let still_linked = self.edge_of(current.link).is_some();
        let bound = match &current.stage {
            Stage::Opening(Some((who, epoch))) => {
                let binding = self.presence.get(who).filter(|binding| binding.epoch == *epoch);
                binding.map(|binding| (who.clone(), *binding))
            }
            _ => None,
        };
        let bound = bound.or_else(|| self.binding_of(key.0, &key.1, numbered));
        let shut_out = match current.stage {
            Stage::Admitted => None,
            _ => self.shuts_out(&current, bound.is_some()),
        };
        let in_parts = self.edges.get(&current.edge).is_some_and(|edge| edge.caller.level >= Level::SETTINGS);
        // The terminal finds its session at an edge that is upgraded.
        let shut_out =
            shut_out.or((!in_parts && !opened.fits_a_frame()).then_some(RefuseReason::Unavailable));
        if let Some(reason) = shut_out.filter(|_| still_linked) {
            if opened.session.is_some() {
                self.close_session_of(&current, opened.expiry_s);
            }
            self.refuse(current.link, current.request, reason);
        } else if still_linked {
            if let Some((_, old)) = bound.as_ref().filter(|(_, old)| Some(old.epoch) != current.taken_over) {
                // Its edge has not answered; it may have linked again since, and told of it.
                self.ask_to_let_go(key, *old);
            }
            let epoch = self.next_epoch();
            // A lent number counts only with a session: without one it may be lent to somebody else.
            let no = numbered.filter(|no| opened.session.is_some() || no.is_registered());
            let who = no.map_or_else(|| Who::Named(key.0, key.1.clone()), Who::Numbered);
            if let Some((other, old)) = bound.filter(|(other, _)| *other != who) {
                // Registered, or lent a number, since it was bound: one terminal, one binding (I6).
                self.presence.unbind(&other, old.epoch);
                if let Who::Numbered(lent) = other {
                    self.set_bound(old.edge, lent, false);
                    self.member_rebound(lent, false);
                }
            }
            let outbound = no.map_or_else(Vec::new, |no| {
                self.member_rebound(no, opened.present);
                self.go_on(no, opened.outbound)
            });
            self.set_binding(who, Binding { app: key.0, edge: current.edge, epoch, live: false });
            no.into_iter().for_each(|no| self.refresh_member(no));
            let mut subscriptions = opened.subscriptions;
            while in_parts && subscriptions.len() > SUBSCRIPTIONS_PER_PART_MAX {
                let part = subscriptions.split_off(subscriptions.len() - SUBSCRIPTIONS_PER_PART_MAX);
                self.reply(current.link, current.request, SessionReplyBody::Subscriptions(part));
            }
            let bound = Bound {
                no,
                epoch,
                session_present: opened.present,
                session: opened.session,
                session_expiry_s: opened.expiry_s,
                subscriptions,
                outbound,
                inbound: opened.inbound,
            };
            self.reply(current.link, current.request, SessionReplyBody::Bound(bound));
        }
        self.next_bind(now, key.clone(), next);
    }

    fn set_binding(&mut self, who: Who, binding: Binding) {
        let numbered = match who {
            Who::Numbered(no) => Some(no),
            Who::Named(..) => None,
        };
        // The epoch was just made: no binding has a higher one, unless a newer leader exists, and then this one's
        // answers reach nobody.
        let Ok(old) = self.presence.bind(who, binding) else { return };
        if let Some(no) = numbered {
            if let Some(old) = old {
                self.set_bound(old.edge, no, false);
            }
            self.set_bound(binding.edge, no, true);
        }
    }

    fn next_epoch(&mut self) -> Epoch {
        self.binding_counter += 1;
        Epoch { term: self.term, counter: self.binding_counter }
    }

    /// A connection ended. Its session is detached whoever is bound by now: apply looks at who holds it.
    pub(super) fn handle_unbind(&mut self, now: Now, link: LinkId, request: u64, unbind: Unbind) {
        let Unbind { app, terminal, epoch, connection, session_expiry_s, will, unacknowledged } = unbind;
        let Some((edge, incarnation)) = self.edge_of(link).map(|(node, edge)| (node, edge.incarnation))
        else {
            return;
        };
        if let Some((who, binding)) = self.bound_as(app, &terminal).filter(|(_, b)| b.epoch == epoch) {
            self.presence.unbind(&who, epoch);
            if let Who::Numbered(no) = who {
                self.set_bound(binding.edge, no, false);
                self.member_disconnected(now, no, edge, session_expiry_s > 0);
            }
        }
        if !self.may_have_session(app, &terminal) {
            return self.reply(link, request, SessionReplyBody::Unbound);
        }
        let holder = Holder { app, terminal, edge, incarnation, connection };
        let body = CommandBody::DetachSession { holder, expiry_s: session_expiry_s, will, unacknowledged };
        self.propose(Command::own(body), Waiting::Detached(link, request));
    }

    /// In the tables, or on its way into them.
    fn may_have_session(&self, app: AppId, terminal: &TerminalId) -> bool {
        let key = (app, terminal.clone());
        self.changing.contains_key(&key)
            || self.binds.contains_key(&key)
            || self.tables.terminal_no(app, terminal).is_some_and(|no| self.tables.session(no).is_some())
    }

    /// The binding of a terminal, under its number or, from before it had one, under its name.
    pub(super) fn bound_as(&self, app: AppId, terminal: &TerminalId) -> Option<(Who, Binding)> {
        self.binding_of(app, terminal, self.tables.terminal_no(app, terminal))
    }

    /// As above, of a terminal with this number.
    fn binding_of(
        &self,
        app: AppId,
        terminal: &TerminalId,
        no: Option<TerminalNo>,
    ) -> Option<(Who, Binding)> {
        let named = Who::Named(app, terminal.clone());
        [Some(named), no.map(Who::Numbered)].into_iter().flatten().find_map(|who| {
            let binding = *self.presence.get(&who)?;
            Some((who, binding))
        })
    }

    pub(super) fn detached(&mut self, link: LinkId, request: u64, result: &Result<Applied, ProposeError>) {
        match result {
            Ok(_) => self.reply(link, request, SessionReplyBody::Unbound),
            // Its session still has it: the edge resumes, and asks again.
            Err(_) => self.actions.push(Action::Close(link)),
        }
    }

    /// Ends the connection of a terminal, wherever it is.
    pub(super) fn kick(&mut self, app: AppId, terminal: &TerminalId, reason: UnbindReason) -> bool {
        let Some((_, binding)) = self.bound_as(app, terminal) else { return false };
        let Some(link) = self.edges.get(&binding.edge).and_then(|edge| edge.link) else { return false };
        let frame = LeaderControl::Unbind { terminal: terminal.clone(), app, epoch: binding.epoch, reason };
        self.actions.push(Action::Control(link, frame));
        true
    }

    pub(super) fn refuse(&mut self, link: LinkId, request: u64, reason: RefuseReason) {
        self.reply(link, request, SessionReplyBody::Refused(reason));
    }

    pub(super) fn reply(&mut self, link: LinkId, request: u64, body: SessionReplyBody) {
        self.actions.push(Action::Session(link, SessionReply { request, body }));
    }
}

/// The session a Bind found or made.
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
    /// With room to spare for all else.
    fn fits_a_frame(&self) -> bool {
        self.subscriptions.iter().map(|held| held.filter.len() + 16).sum::<usize>() <= FRAME_LEN_MAX / 2
    }
}
