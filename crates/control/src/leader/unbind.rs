//! Handles the end of a terminal's connection: when its edge reports it, when its user is signed out, or when the
//! terminal or its app is deleted. Also changes the binding of a client that is registered while connected.

use cluster_proto::{
    AppId, Epoch, Feature, TerminalId, TerminalNo, TerminalSet,
    command::Holder,
    link::{Registered, SessionReplyBody, Unbind, UnbindReason},
};
use fabric_core::link::{Binding, InFlightDeliveries, Who};
use raft_store::{Command, CommandBody};
use tables::{SessionRecord, effect::NewlyRegistered};

use super::{
    bind_queue::BindQueue, context::Context, event::LinkId, outages, output::Waiting, owners, roster::Roster,
    shares::Shares, unreported::Unreported,
};

/// Roughly the most terminals of deleted apps that one tick disconnects.
const UNBOUND_PER_STEP: usize = 1_000;

pub(super) struct Unbinder<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) binds: &'a BindQueue,
    pub(super) roster: &'a mut Roster,
    pub(super) handed: &'a InFlightDeliveries,
    pub(super) shares: &'a mut Shares,
}

impl Unbinder<'_> {
    /// Handles the end of a connection. Proposes to detach its session if the connection still holds one, or if
    /// `is_under_way`: a command that creates a session for the terminal may be uncommitted.
    pub(super) fn unbind(&mut self, link: LinkId, request: u64, unbind: Unbind, is_under_way: bool) {
        let Unbind { app, terminal, epoch, bind_no, session_expiry_s, will, unacknowledged } = unbind;
        let Some((edge, state)) = self.roster.edges.on(link) else { return };
        let incarnation = state.incarnation;
        let follows_receipts =
            state.supports(Feature::ExactOutcomes) && self.cx.tables.has(Feature::ExactOutcomes);
        self.roster.end_replaced(edge, app, &terminal);
        let tables = &self.cx.tables;
        let no = tables.terminal_no(app, &terminal);
        if let Some((who, binding)) = self.roster.binding_of(app, &terminal, no)
            && binding.epoch == epoch
        {
            self.roster.note_departure(&terminal, binding);
            if let Some(no) = no.filter(|_| outages::are_recorded(self.cx)) {
                self.roster.note_left(edge, no);
            }
            match self.roster.unbind(&who, binding) {
                Some(no) if follows_receipts => self.shares.member_gone(no),
                Some(no) => self.shares.member_disconnected(self.cx.now, no, edge, session_expiry_s == 0),
                None => {}
            }
        }
        let session = no.and_then(|no| tables.session(no));
        let is_holder =
            |it: SessionRecord| (it.edge, it.incarnation, it.bind_no) == (edge, incarnation, bind_no);
        if !is_under_way && !session.is_some_and(is_holder) {
            return self.cx.out.reply(link, request, SessionReplyBody::Unbound);
        }
        // Use the Unbind's expiry only if the session is persistent, or this connection's Bind is still opening it.
        // A later connection may have ended the persistent session. A delayed SUBSCRIBE of this connection then
        // creates a non-persistent one, which must end now.
        let is_opening = self
            .binds
            .get(&(app, terminal.clone()))
            .is_some_and(|job| (job.bind_request.edge, job.bind_request.bind.bind_no) == (edge, bind_no));
        let is_persistent = is_opening || session.is_some_and(|session| session.expiry_s > 0);
        let expiry_s = if is_persistent { session_expiry_s } else { 0 };
        let holder = Holder { app, terminal: terminal.clone(), edge, incarnation, bind_no };
        let body = CommandBody::DetachSession { holder, expiry_s, will, unacknowledged };
        self.cx.out.propose(Command::own(body), Waiting::Detached { link, request, app, terminal });
    }

    /// Closes the connections of these signed-out terminals, before anything for their next users is dispatched. Edges
    /// are not told of the revoked credentials, because the leader checks credentials at every Bind and resume.
    pub(super) fn signed_out(&mut self, terminals: &[(AppId, TerminalId)]) {
        for (app, id) in terminals {
            if let Some((_, binding)) = self.roster.bound_as(&self.cx.tables, *app, id) {
                self.roster.close_on_both_streams(&mut self.cx.out, id, binding, UnbindReason::Revoked);
            }
        }
    }

    pub(super) fn terminals_deleted(&mut self, app: AppId, terminals: Vec<(TerminalNo, TerminalId)>) {
        for (no, id) in terminals {
            // Remove the binding now: the id has lost its number, so a later lookup would not find it.
            for who in [Who::Numbered(no), Who::Unnumbered(app, id.clone())] {
                if let Some(binding) = self.roster.presence().get(&who).copied() {
                    self.close_and_unbind(&who, Some(&id), binding, UnbindReason::Deleted);
                }
            }
        }
    }

    /// Gives connected clients the numbers that their registration has assigned. If the registration has ended a
    /// client's session together with its temporary number, disconnects the client instead, because it would otherwise
    /// wait for messages that no subscription brings any more. Also disconnects a client of an older
    /// edge, which learns a number only when it binds.
    pub(super) fn registered(&mut self, app: AppId, terminals: Vec<NewlyRegistered>) {
        for NewlyRegistered { id, no, former } in terminals {
            let Some((who, binding)) = self.roster.binding_of(app, &id, former) else { continue };
            let edge = self.roster.edges.get(binding.edge);
            if former.is_some() || edge.is_some_and(|edge| !edge.supports(Feature::LiveRegistration)) {
                self.close_and_unbind(&who, Some(&id), binding, UnbindReason::Kicked);
            } else if let Some(link) = self.roster.edges.link(binding.edge) {
                // If the edge has no link, its resume does this instead.
                self.roster.give_number(app, &id, no);
                announce_number(self.cx, link, (app, id), binding.epoch, no);
            }
        }
    }

    /// Handles the hint of a registration. If a purge has since freed a client's former temporary number, closes all
    /// links, so that the edges resume and report each connection by name. The binding under that number may by now
    /// be another client's.
    pub(super) fn registration_hinted(&mut self, app: AppId, mut terminals: Vec<NewlyRegistered>) {
        let hinted = terminals.len();
        terminals.retain(|NewlyRegistered { id, former, .. }| {
            former.is_none_or(|no| {
                let holder = self.cx.tables.apps_and_ids(&[no]).pop().flatten();
                holder.is_some_and(|(its_app, its_id)| its_app == app && its_id == *id)
            })
        });
        let is_any_freed = terminals.len() < hinted;
        self.registered(app, terminals);
        if is_any_freed {
            self.roster.edges.close_all(&mut self.cx.out);
        }
    }

    /// Disconnects one tick's batch of the terminals of deleted apps. An app is removed from the tables only once all
    /// its terminals are disconnected.
    pub(super) fn disconnect_deleted_apps(&mut self) {
        let mut apps = self.cx.tables.apps_being_removed();
        self.roster.revoked_apps.retain(|app| apps.contains(app));
        apps.retain(|app| self.roster.edges.all_live() && self.roster.presence().connected(*app) > 0);
        for app in apps.iter().take(UNBOUND_PER_STEP) {
            // Revoke here too: the hint with the revocation may come after this tick, and the first frame that closes a
            // connection decides its reason code.
            if self.roster.revoked_apps.insert(*app) {
                self.roster.revoke(self.cx, *app, None, u64::MAX);
            }
            for (who, binding) in self.roster.presence().of_app(*app, UNBOUND_PER_STEP.div_ceil(apps.len())) {
                let id = match &who {
                    Who::Unnumbered(_, id) => Some(id.clone()),
                    Who::Numbered(no) => self.cx.tables.terminal_by_no(*no).map(|record| record.id),
                };
                self.close_and_unbind(&who, id.as_ref(), binding, UnbindReason::Deleted);
            }
        }
    }

    /// Closes a terminal's connection, and removes its binding without waiting for the edge.
    pub(super) fn close_and_unbind(
        &mut self,
        who: &Who,
        terminal: Option<&TerminalId>,
        binding: Binding,
        reason: UnbindReason,
    ) {
        if let Some(terminal) = terminal {
            self.roster.close_on_both_streams(&mut self.cx.out, terminal, binding, reason);
        } else if let Some(link) = self.roster.edges.link(binding.edge) {
            // The id is unknown, so close the link. The edge's resume reports the terminal, which is then refused.
            self.cx.out.close(link);
        }
        if let Some(no) = self.roster.unbind(who, binding) {
            // If the terminal is a share's member, its edge may write the pushes assigned to it until the request to
            // close arrives. So log them all as possibly written.
            let held = self.shares.held_by_any(&TerminalSet::one(no)).collect();
            let Self { cx, roster, handed, shares, .. } = self;
            Unreported { cx, roster, handed, shares }.record_possibly_written(held);
            self.shares.member_closing(self.cx, no);
            self.shares.member_disconnected(self.cx.now, no, binding.edge, false);
        }
    }
}

/// Tells an edge the number of a connection that was bound without one.
pub(super) fn announce_number(
    cx: &mut Context,
    link: LinkId,
    (app, terminal): (AppId, TerminalId),
    epoch: Epoch,
    no: TerminalNo,
) {
    let refuses_anonymous = owners::has_owner(&cx.tables, app, &terminal);
    let registered = Registered { app, terminal, epoch, no, refuses_anonymous };
    cx.out.reply(link, 0, SessionReplyBody::Registered(Box::new(registered)));
}
