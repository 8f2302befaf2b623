//! Handles a connection from its CONNECT to its end: requests its binding, passes the response to its shard, closes it
//! on the leader's order, and releases the binding. [`super::ends`] explains how its end is ordered.

use std::{
    collections::{BTreeMap, HashMap, hash_map::Entry},
    net::SocketAddr,
};

use cluster_proto::{
    AppId, EdgeMs, Epoch, Feature, PushHead, PushId, Qos, TerminalId,
    event::Arrival,
    link::{
        Bind, Bound, Leftovers, Outbound, OutboundStage, RefuseReason, Registered, SessionReplyBody,
        SessionRequestBody, Unacknowledged, Unbind, UnbindReason, WillFate,
    },
};
use fabric_core::{
    link::SessionAnswer,
    mqtt::{CloseCause, Queued, Shared},
};

use super::{
    bindings::{Binding, Bindings},
    context::Context,
    ends::{CloseFrames, Ends},
    events::{Admission, Events},
    link::Link,
    payloads::Payloads,
};
use crate::{
    codec::Outgoing,
    log_limiter::Limit,
    messages::{BindAsk, BoundPart, ClosedPart, ConnId, FeedReport, ToShard},
};

/// The connections whose binding is about to begin or to end.
#[derive(Debug, Default)]
pub(super) struct Binds {
    /// The pending Binds by request number.
    pending: foldhash::HashMap<u64, PendingBind>,
    requests: foldhash::HashMap<ConnId, u64>,
    /// The number of pending Binds of each terminal.
    counts: HashMap<(AppId, TerminalId), u32>,
    /// The last `Bind::bind_no`. The hub assigns these numbers for all shards, because the leader compares
    /// them to decide which of a terminal's connections is the newer.
    last_no: u64,
    /// The Binds up to this `bind_no` may have been sent on an earlier link, where their Bound may have been
    /// lost.
    repeated_upto: u64,
    /// The sequence number of the last batch that may contain receipts of an ended connection.
    ended_receipts: u64,
    /// The connections that are closing on the leader's order. The leader expects Unbound for each.
    unbinding: foldhash::HashMap<ConnId, Epoch>,
    /// The highest epoch of any Bound so far. Bounds arrive in the order of their epochs.
    last_epoch: Epoch,
    /// The leader's takeover orders that arrived before the Bound of the binding that they end. Each waits for that
    /// Bound. A new link discards them.
    early_takeovers: BTreeMap<Epoch, (AppId, TerminalId)>,
}

/// A Bind that waits for the leader's response.
#[derive(Debug)]
pub(super) struct PendingBind {
    conn: ConnId,
    bind_no: u64,
    app: AppId,
    terminal: TerminalId,
    credential_issued_at: u64,
    /// The client's address and MQTT protocol level.
    peer_and_version: (SocketAddr, u8),
    /// Whether the connection has ended, so that the binding must be released.
    is_over: bool,
    /// The hub refuses the connection if the `Bound` has this epoch or a lower one. Set by the leader's orders to end a
    /// binding of this terminal, which travel on another stream and can overtake the `Bound`.
    ended_upto: Option<Epoch>,
    /// See [`BoundPart::follows`].
    follows: bool,
}

impl Binds {
    pub(super) fn len(&self) -> usize {
        self.pending.len() + self.unbinding.len()
    }

    /// Removes and returns the pending Bind with this request number, if any.
    pub(super) fn take(&mut self, request: u64) -> Option<PendingBind> {
        let bind = self.pending.remove(&request)?;
        if let Entry::Occupied(mut count) = self.counts.entry((bind.app, bind.terminal.clone())) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        Some(bind)
    }

    fn insert(&mut self, request: u64, bind: PendingBind) {
        *self.counts.entry((bind.app, bind.terminal.clone())).or_default() += 1;
        self.requests.insert(bind.conn, request);
        self.pending.insert(request, bind);
    }

    fn is_pending(&self, app: AppId, terminal: &TerminalId) -> bool {
        self.counts.contains_key(&(app, terminal.clone()))
    }

    /// Marks the terminal's pending Binds to be refused if their Bound has this epoch or an earlier one.
    fn end_pending(&mut self, (app, terminal): (AppId, &TerminalId), epoch: Epoch) {
        for bind in self.pending.values_mut().filter(|bind| bind.app == app && bind.terminal == *terminal) {
            bind.ended_upto = bind.ended_upto.max(Some(epoch));
        }
    }

    /// Postpones a takeover order that has overtaken the Bound of the binding that it ends, and returns whether it did.
    /// The connection is then accepted before it is closed. Does not postpone if the order is repeated, or if the Bound
    /// may have been lost with an earlier link. In both cases, the leader may have stopped waiting for Unbound.
    fn delays_takeover(&mut self, (app, terminal): (AppId, &TerminalId), epoch: Epoch) -> bool {
        let awaits_bound = |bind: &PendingBind| {
            bind.bind_no > self.repeated_upto && bind.app == app && bind.terminal == *terminal
        };
        let is_early = epoch > self.last_epoch
            && self.early_takeovers.remove(&epoch).is_none()
            && self.pending.values().any(awaits_bound);
        if is_early {
            self.early_takeovers.insert(epoch, (app, terminal.clone()));
        }
        is_early
    }

    pub(super) fn check_invariants(&self) {
        let mut counts = HashMap::<(AppId, TerminalId), u32>::new();
        for bind in self.pending.values() {
            *counts.entry((bind.app, bind.terminal.clone())).or_default() += 1;
        }
        assert_eq!(self.counts, counts, "the counts of pending Binds");
    }

    /// Prepares for a new link. Drops the Binds of ended connections, because the link sends an Unbind in
    /// place of each.
    pub(super) fn link_changed(&mut self) {
        self.repeated_upto = self.last_no;
        self.early_takeovers.clear();
        let abandoned = self.pending.iter().filter(|(_, bind)| bind.is_over).map(|(request, _)| *request);
        for request in abandoned.collect::<Vec<_>>() {
            self.take(request);
        }
    }
}

pub(super) struct Binder<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) link: &'a mut Link,
    pub(super) binds: &'a mut Binds,
    pub(super) bindings: &'a mut Bindings,
    pub(super) ends: &'a mut Ends,
    pub(super) events: &'a mut Events,
    pub(super) payloads: &'a mut Payloads,
}

impl Binder<'_> {
    /// Handles an authenticated CONNECT.
    pub(super) fn connect(&mut self, ask: BindAsk) {
        let Admission { displaced, close_frames, ask } = self.events.admit(ask);
        if let Some(conn) = displaced {
            self.refuse(conn, RefuseReason::Stale);
        }
        self.send_close_frames(close_frames);
        if let Some(ask) = ask {
            self.bind(ask, false);
        }
    }

    /// Handles the commit of a disconnect event or `Mark`. Sends the close frames and the terminal's next Bind, if they
    /// were waiting for that commit.
    pub(super) fn event_committed(&mut self, seq: u64) {
        let Some((close_frames, next)) = self.events.committed(seq) else { return };
        self.send_close_frames(Some(close_frames));
        if let Some(ask) = next {
            self.bind(ask, true);
        }
    }

    fn send_close_frames(&mut self, close_frames: Option<CloseFrames>) {
        if let Some(close_frames) = close_frames {
            self.ends.send_close_frames(&mut self.link.machine, close_frames);
        }
    }

    fn refuse(&mut self, conn: ConnId, reason: RefuseReason) {
        self.cx.respond(conn, ToShard::Bound(conn, Err(reason)));
    }

    /// Sends a Bind to the leader, or refuses the connection. For `follows`, see [`BoundPart::follows`].
    fn bind(&mut self, ask: BindAsk, follows: bool) {
        let BindAsk { conn, app, terminal, credential_issued_at, peer_and_version, .. } = ask;
        if !self.has_place(app, &terminal) {
            return self.refuse(conn, RefuseReason::Quota);
        }
        if !self.events.has_room(self.link, app) {
            return self.refuse(conn, RefuseReason::Unavailable);
        }
        self.binds.last_no += 1;
        let bind_no = self.binds.last_no;
        let bind = Bind {
            app,
            terminal: terminal.clone(),
            no: ask.no,
            credential_issued_at,
            clean_start: ask.clean_start,
            session_expiry_s: ask.session_expiry_s,
            bind_no,
            after_receipts: self.awaited_receipts(app, &terminal),
            will: ask.will.map(|will| *will),
        };
        let body = match ask.own_rules.filter(|_| self.link.cluster_has(Feature::WillRules)) {
            Some(own_rules) => SessionRequestBody::BindWithRules(bind, own_rules),
            None => SessionRequestBody::Bind(bind),
        };
        let Some(request) = self.link.machine.request(body) else {
            return self.refuse(conn, RefuseReason::Unavailable);
        };
        let (is_over, ended_upto) = (false, None);
        let pending = PendingBind {
            conn,
            bind_no,
            app,
            terminal,
            credential_issued_at,
            peer_and_version,
            is_over,
            ended_upto,
            follows,
        };
        self.binds.insert(request, pending);
    }

    /// Returns the batch of receipts whose commit the terminal's Bind must wait for.
    ///
    /// A terminal that is not connected here waits only for the receipts of ended connections. Waiting forces
    /// a batch to be sent early, so if every Bind waited for all receipts, a mass reconnect would produce
    /// thousands of small log entries.
    fn awaited_receipts(&self, app: AppId, terminal: &TerminalId) -> u64 {
        match self.bindings.get(app, terminal) {
            Some(_) => self.link.machine.receipts_seq(),
            None => self.binds.ended_receipts,
        }
    }

    /// Returns whether the app's connection limit admits this terminal. One that is already bound here is admitted.
    fn has_place(&mut self, app: AppId, terminal: &TerminalId) -> bool {
        let max = self.cx.limits.connections_per_app;
        let full = max > 0 && self.bindings.len_of(app) >= max && self.bindings.get(app, terminal).is_none();
        if full {
            self.cx.notices.limited(self.cx.now_ms, Limit::ConnectionsPerApp, Some(terminal));
        }
        !full
    }

    pub(super) fn answered(&mut self, bind: PendingBind, answer: SessionAnswer) {
        self.finish(bind, answer);
        while let Some(early) = self.binds.early_takeovers.first_entry()
            && *early.key() <= self.binds.last_epoch
        {
            let (epoch, (app, terminal)) = early.remove_entry();
            self.unbind((app, &terminal), epoch, UnbindReason::TakenOver);
        }
    }

    fn finish(&mut self, mut bind: PendingBind, answer: SessionAnswer) {
        let conn = bind.conn;
        self.binds.requests.remove(&conn);
        let (bound, leftovers) = match answer {
            SessionAnswer::Reply(SessionReplyBody::Bound(bound)) => (bound, Leftovers::default()),
            SessionAnswer::Reply(SessionReplyBody::Rebound(bound, leftovers)) => {
                bind.follows = true;
                (bound, leftovers)
            }
            _ if bind.is_over => return,
            SessionAnswer::Reply(SessionReplyBody::Refused(reason)) => return self.refuse(conn, reason),
            _ => return self.refuse(conn, RefuseReason::Unavailable),
        };
        self.binds.last_epoch = self.binds.last_epoch.max(bound.epoch);
        if bind.is_over {
            self.release_unused_binding(bind, &bound);
        } else if Some(bound.epoch) <= bind.ended_upto {
            // The leader has already ordered this binding to end. Send Unbind all the same, because the
            // session may still be attached to this connection.
            self.release_unused_binding(bind, &bound);
            self.refuse(conn, RefuseReason::Stale);
        } else if !self.has_place(bind.app, &bind.terminal) {
            self.release_unused_binding(bind, &bound);
            self.refuse(conn, RefuseReason::Quota);
        } else {
            self.bound(bind, bound, leftovers);
        }
    }

    fn bound(&mut self, bind: PendingBind, bound: Bound, Leftovers { retained, marked }: Leftovers) {
        let PendingBind {
            conn, bind_no, app, terminal, credential_issued_at, peer_and_version, follows, ..
        } = bind;
        let (address, protocol_level) = peer_and_version;
        let arrival = Arrival { address, protocol_level, session_present: bound.session_present };
        self.events.connected(self.link, conn, (app, &terminal), bound.epoch, arrival);
        // If an older connection is still bound here, the leader has not waited for it to close.
        if let Some(old) = self.bindings.bind(app, terminal, (conn, bind_no), credential_issued_at, &bound) {
            self.close(old.conn, UnbindReason::TakenOver);
        }
        let outbound =
            bound.outbound.iter().map(|it| self.resumed(conn.shard, &bound, it, &marked)).collect();
        let part = BoundPart { bound, bind_no, outbound, follows, retained };
        self.cx.respond(conn, ToShard::Bound(conn, Ok(Box::new(part))));
    }

    /// Returns the queue entry that resumes a delivery begun by an earlier connection.
    fn resumed(
        &mut self,
        shard: u16,
        bound: &Bound,
        outbound: &Outbound,
        marked: &[PushId],
    ) -> Queued<Outgoing> {
        let Outbound { push, target, stage, expires_at_ms, .. } = *outbound;
        let mut payload = || self.payloads.get(self.cx, self.link, push, shard);
        let (granted, message) = match stage {
            OutboundStage::Sent => (Qos::AtLeastOnce, payload()),
            OutboundStage::Begun | OutboundStage::BegunCopy { .. } => (Qos::ExactlyOnce, payload()),
            // Only PUBREL is left to be sent.
            OutboundStage::Received => (Qos::ExactlyOnce, None),
        };
        let shared = (bound.no != Some(target)).then_some(Shared::new(target, granted));
        let expires_at_ms = expires_at_ms.map(|expires| self.link.machine.leader_clock().edge_ms(expires));
        // The head is never marked urgent, so that resumed deliveries keep their original order.
        let head = PushHead::new(push, expires_at_ms.unwrap_or(EdgeMs::NEVER));
        Queued { dup: true, shared, marked: marked.contains(&push), ..Queued::new(head, message) }
    }

    /// Ends a binding that no connection uses. The CONNECT was not accepted, so its will is discarded.
    fn release_unused_binding(
        &mut self,
        PendingBind { app, terminal, bind_no, .. }: PendingBind,
        bound: &Bound,
    ) {
        let has_pins = self.link.cluster_has(Feature::RetainedRedelivery);
        let unbind = Unbind {
            app,
            terminal,
            epoch: bound.epoch,
            bind_no,
            session_expiry_s: bound.session_expiry_s,
            will: WillFate::Discard,
            unacknowledged: still_unacknowledged(&bound.outbound).filter(|_| has_pins),
        };
        self.ends.unbind(&mut self.link.machine, unbind);
    }

    /// Gives a connection the number of its terminal, which was registered while it was connected. Closes the
    /// connection instead if it is anonymous and `refuses_anonymous` is set.
    pub(super) fn registered(
        &mut self,
        &Registered { app, ref terminal, epoch, no, refuses_anonymous }: &Registered,
    ) {
        let Some(binding) = self.bindings.get(app, terminal).filter(|binding| binding.epoch == epoch) else {
            return;
        };
        let conn = binding.conn;
        if refuses_anonymous && binding.credential_issued_at == 0 {
            return self.close(conn, UnbindReason::Revoked);
        }
        self.bindings.change(app, terminal, conn, no, None);
        self.cx.respond(conn, ToShard::Registered(conn, no));
    }

    /// Handles a close order from the delivery stream. The order may have overtaken the connection's Bound.
    pub(super) fn handle_deliver_close(
        &mut self,
        (app, terminal): (AppId, &TerminalId),
        epoch: Epoch,
        reason: UnbindReason,
    ) {
        if self.close_binding((app, terminal), epoch, reason).is_none()
            && self.binds.is_pending(app, terminal)
        {
            self.binds.end_pending((app, terminal), epoch);
        }
    }

    /// Closes and returns the terminal's connection, if it is bound here with `epoch`.
    fn close_binding(
        &mut self,
        (app, terminal): (AppId, &TerminalId),
        epoch: Epoch,
        reason: UnbindReason,
    ) -> Option<ConnId> {
        let conn = self.bindings.get(app, terminal).filter(|binding| binding.epoch == epoch)?.conn;
        self.close(conn, reason);
        Some(conn)
    }

    fn close(&mut self, conn: ConnId, reason: UnbindReason) {
        self.cx.delays.end(&mut self.cx.ports, conn);
        self.cx.respond(conn, ToShard::Close(conn, CloseCause::Unbound(reason)));
    }

    /// Handles the leader's order to end a binding. The leader expects Unbound in response.
    pub(super) fn unbind(
        &mut self,
        (app, terminal): (AppId, &TerminalId),
        epoch: Epoch,
        reason: UnbindReason,
    ) {
        if let Some(conn) = self.close_binding((app, terminal), epoch, reason) {
            self.binds.unbinding.insert(conn, epoch);
            return;
        }
        // The Bound of this binding may still be on its way.
        if self.binds.is_pending(app, terminal) {
            if reason == UnbindReason::TakenOver && self.binds.delays_takeover((app, terminal), epoch) {
                return;
            }
            self.binds.end_pending((app, terminal), epoch);
        }
        // No connection has this binding. If its Unbind is outstanding, Unbound waits for the response. That Unbind
        // reports the unacknowledged deliveries.
        if !self.ends.defer_unbound(epoch) {
            self.link.machine.unbound(epoch, None);
        }
    }

    /// Handles the end of a connection, whether or not it was bound.
    pub(super) fn closed(&mut self, part: ClosedPart) {
        let ClosedPart { conn, app, terminal, cause, session_expiry_s, will, unacknowledged, .. } = part;
        self.binds.ended_receipts = self.link.machine.receipts_seq();
        self.events.forget_bind(conn, app, &terminal);
        if let Some(request) = self.binds.requests.remove(&conn) {
            let reply_may_come = self.link.machine.give_up_bind(request);
            match self.binds.pending.get_mut(&request) {
                Some(bind) if reply_may_come => bind.is_over = true,
                _ => drop(self.binds.take(request)),
            }
        }
        let binding = self.bindings.unbind(app, &terminal, conn);
        if let Some(binding) = binding.as_ref().filter(|_| self.binds.is_pending(app, &terminal)) {
            self.ends.note_overtaken(binding.report(app, terminal.clone(), FeedReport::default()));
        }
        let asked = self.binds.unbinding.remove(&conn);
        // Unbound lets the leader bind the terminal's next connection. So it waits for the response to the Unbind,
        // which may discard the will. That wait is not needed if there is no Unbind, or if the leader's order closed
        // this connection and the will is to be published.
        let ended_by_leader = matches!(cause, CloseCause::Unbound(_));
        let is_answered = (ended_by_leader && will == WillFate::Publish) || binding.is_none();
        let close_frames = CloseFrames {
            unbound: asked.filter(|_| is_answered).map(|epoch| (epoch, unacknowledged.clone())),
            unbind: binding.map(|Binding { epoch, bind_no, .. }| Unbind {
                app,
                terminal: terminal.clone(),
                epoch,
                bind_no,
                session_expiry_s,
                will,
                unacknowledged,
            }),
            asked: asked.filter(|_| !is_answered),
            follows_messages: part.has_messages_under_way,
        };
        let close_frames =
            self.events.disconnected((self.link, self.ends), conn, (app, &terminal), cause, close_frames);
        self.send_close_frames(close_frames);
    }
}

/// Returns the QoS 1 deliveries to report as still unacknowledged for a binding that no connection used.
/// Returns `None` unless one of them is a retained message.
///
/// Without this report, the leader assumes that the terminal may have acknowledged the retained message. It
/// would then not resend that message if a newer one has replaced it.
fn still_unacknowledged(outbound: &[Outbound]) -> Option<Vec<Unacknowledged>> {
    let sent = outbound.iter().filter(|it| it.stage == OutboundStage::Sent);
    let report = |it: &Outbound| Unacknowledged { packet_id: it.packet_id, push: it.push, target: it.target };
    sent.clone().any(|it| it.push.is_retained()).then(|| sent.map(report).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_that_overtakes_a_bound_ends_only_the_binds_of_its_terminal() {
        let app = AppId::DEFAULT;
        let id = |id: &str| TerminalId::new(id).expect("a valid id");
        let mut binds = Binds::default();
        for (slot, terminal) in [(1, "tv-1"), (2, "tv-2")] {
            let bind = PendingBind {
                conn: ConnId { shard: 0, slot, serial: 1 },
                bind_no: u64::from(slot),
                app,
                terminal: id(terminal),
                credential_issued_at: 0,
                peer_and_version: (SocketAddr::from(([192, 0, 2, 1], 0)), 4),
                is_over: false,
                ended_upto: None,
                follows: false,
            };
            binds.insert(bind.bind_no, bind);
        }
        let epoch = Epoch { term: 2, counter: 1 };
        binds.end_pending((app, &id("tv-1")), epoch);
        let ended = [1, 2].map(|request| binds.take(request).expect("a pending Bind").ended_upto);
        assert_eq!(ended, [Some(epoch), None]);
    }

    #[test]
    fn an_unused_binding_reports_its_qos_1_deliveries_if_one_is_retained() {
        let (target, retained) = (cluster_proto::TerminalNo(1), PushId::retained(1));
        let outbound = [
            (1, retained, OutboundStage::Sent),
            (2, PushId(1), OutboundStage::Sent),
            (3, retained, OutboundStage::Begun),
        ]
        .map(|(packet_id, push, stage)| Outbound {
            packet_id,
            push,
            target,
            stage,
            expires_at_ms: None,
        });
        let sent = [(1, retained), (2, PushId(1))].map(|(packet_id, push)| Unacknowledged {
            packet_id,
            push,
            target,
        });
        assert_eq!(still_unacknowledged(&outbound), Some(sent.to_vec()));
        assert_eq!(still_unacknowledged(&outbound[1..]), None);
    }
}
