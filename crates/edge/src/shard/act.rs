//! Performs the actions that a session's state machine requests, such as writing a packet or sending a request to the
//! hub.

use std::borrow::Borrow;

use cluster_proto::{
    AppId, Feature, Outcome, PushId, TerminalId, TerminalNo, Will,
    link::{
        After, AppReceipts, ExchangeStep, Inbound, RetainedAsk, RetainedLeft, RetainedRest, Step,
        UnbindReason, WillFate, WillRenewal,
    },
    login::WillRight,
};
use fabric_core::mqtt::{
    Action, Close, CloseCause, Delivery, Grant, MessageHandle as _, Moment, Packet, RequestNo, Session,
};

use super::{Actions, CLOSING_MS, GATHERED_TRANSIENT_MAX, Shard, Transport, subscriptions::Stage, to_hub};
use crate::{
    codec::{self, Outgoing},
    messages::{BindAsk, ClosedPart, ConnId, ToHub},
};

impl<T: Transport> Shard<T> {
    /// Calls `input` with the session in `slot`, and performs the actions that the session requests.
    pub(super) fn with_session<R>(
        &mut self,
        slot: u32,
        input: impl FnOnce(&mut Session<Outgoing>, Moment, &mut Actions) -> R,
    ) -> Option<R> {
        let at = self.moment(slot);
        let mut actions = self.take_actions();
        let result = self.connections.get_mut(slot as usize).map(|c| input(&mut c.session, at, &mut actions));
        self.perform(slot, &mut actions);
        self.return_actions(actions);
        result
    }

    /// Passes a QoS 0 PUBLISH to its session. If the only action is `Relay` and tracing is off, this skips `perform`:
    /// the publisher's connection has no new output to write, and needs no new timer.
    #[inline]
    pub(super) fn handle_qos_0_publish(&mut self, slot: u32, publish: Packet) {
        let at = self.moment(slot);
        let mut actions = self.take_actions();
        if let Some(connection) = self.connections.get_mut(slot as usize) {
            connection.session.handle_packet(at, publish, &mut actions);
        }
        if matches!(actions[..], [Action::Relay { .. }])
            && !self.is_traced
            && let Some(Action::Relay { message, expires_at_ms }) = actions.pop()
        {
            self.relay(slot, message, expires_at_ms);
        } else {
            self.perform(slot, &mut actions);
        }
        self.return_actions(actions);
    }

    fn perform(&mut self, slot: u32, actions: &mut Actions) {
        if actions.is_empty() {
            return;
        }
        if self.is_traced {
            self.trace_actions(slot, actions);
        }
        for action in actions.drain(..) {
            self.perform_one(slot, action);
        }
        self.arm(slot);
        self.mark_dirty(slot);
    }

    fn perform_one(&mut self, slot: u32, action: Action<Outgoing>) {
        match action {
            Action::Authenticate(credentials) => self.authenticate(slot, *credentials),
            Action::Bind { clean_start, session_expiry_s, will } => {
                self.bind(slot, clean_start, session_expiry_s, will)
            }
            Action::Send(packet) => self.put_packet(slot, &packet),
            Action::Deliver(delivery) => self.put_delivery(slot, &delivery),
            Action::Accept(incoming) => self.accept(slot, *incoming),
            Action::AppReceipts { request, receipts } => self.app_receipts(slot, request, receipts),
            Action::FetchPayload(push) => self.fetch_payload(slot, push),
            Action::FetchMetadata(push) => self.fetch_metadata(slot, push),
            Action::FetchValues(push) => self.fetch_values(slot, push),
            Action::ReportProfile { request, change } => self.report_profile(slot, request, *change),
            Action::CheckShown { request, pushes } => self.check_shown(slot, request, pushes),
            Action::PublishDenied { topic } => self.publish_denied(slot, &topic),
            Action::PubRel { request, packet_id } => self.pubrel(slot, request, packet_id),
            Action::Relay { message, expires_at_ms } => self.relay(slot, message, expires_at_ms),
            Action::RelayInOrder(incoming) => self.relay_in_order(slot, *incoming),
            Action::Dropped(count) => self.count_dropped(slot, u64::from(count)),
            Action::Subscribe { request, subscriptions } => {
                self.ask(slot, |conn, app, terminal| ToHub::Subscribe {
                    conn,
                    request,
                    app,
                    terminal,
                    subscriptions,
                });
            }
            Action::Unsubscribe { request, filters } => {
                self.ask(slot, |conn, app, terminal| ToHub::Unsubscribe {
                    conn,
                    request,
                    app,
                    terminal,
                    filters,
                });
            }
            Action::Subscribed { filter, best_effort } => {
                self.subscribed(slot, &filter, Stage::granted(best_effort))
            }
            Action::Unsubscribed { filter, best_effort } => {
                self.unsubscribed(slot, &filter, Stage::granted(best_effort))
            }
            Action::ConfirmFilters(request) => {
                self.ask(slot, |conn, _, _| ToHub::ConfirmFilters(conn, request))
            }
            Action::Subscribing(filter) => self.subscribed(slot, &filter, Stage::Pending),
            Action::SubscribingEnded(filter) => self.unsubscribed(slot, &filter, Stage::Pending),
            Action::Receipt { push, outcome, share } => self.receipt(slot, push, outcome, share),
            Action::Step { request, packet_id, step } => self.step(slot, request, packet_id, step),
            Action::AwaitReceipts(request) => {
                self.ask(slot, |conn, _, _| ToHub::AwaitReceipts(conn, request))
            }
            Action::Pull { after, max } => self.pull(slot, after, max),
            Action::Retained { request, filter, upto, after } => {
                self.ask(slot, |conn, app, terminal| {
                    let ask = Box::new(RetainedAsk { app, filter: filter.into_string(), upto, after });
                    ToHub::Retained { conn, request, terminal, ask }
                });
            }
            Action::RetainedLeft(rest) => self.leave_retained(slot, rest),
            Action::Reauthenticate(token) => self.reauthenticate(slot, token),
            Action::RenewWill(right) => self.renew_will(slot, *right),
            Action::Close(close) => self.close(slot, close),
        }
    }

    fn put_packet(&mut self, slot: u32, packet: &Packet) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        codec::encode(packet, connection.session.version(), connection.out.tail(&mut self.pool));
        self.stats.packets_sent += 1;
    }

    pub(super) fn put_delivery(&mut self, slot: u32, delivery: &Delivery<impl Borrow<Outgoing>>) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        let outgoing: &Outgoing = delivery.message.borrow();
        let (version, out) = (connection.session.version(), &mut connection.out);
        if outgoing.message().is_large() {
            codec::write_delivery_head(delivery, version, out.tail(&mut self.pool));
            out.share(&mut self.pool, outgoing.message().payload.clone());
        } else {
            codec::write_delivery(delivery, version, out.tail(&mut self.pool));
        }
        self.counters.delivered[delivery.qos as usize].add(1);
        if let Some(stamp) = outgoing.stamp() {
            self.written.add(stamp);
        }
        self.stats.packets_sent += 1;
        self.stats.publishes_sent += 1;
    }

    fn bind(&mut self, slot: u32, clean_start: bool, session_expiry_s: u32, will: Option<Box<Will>>) {
        let Some(conn) = self.conn_id(slot) else { return };
        let Some(connection) = self.connections.get(slot as usize) else { return };
        let Some(grant) = connection.session.grant() else { return };
        let ask = BindAsk {
            conn,
            app: grant.app,
            terminal: grant.terminal.clone(),
            no: grant.no,
            credential_issued_at: grant.credential_issued_at,
            clean_start,
            session_expiry_s,
            own_rules: will.as_ref().and_then(|_| grant.own_rules()).map(Box::new),
            will,
            peer_and_version: (connection.socket.peer(), connection.session.version().level()),
        };
        if connection.session.wants_metadata() {
            self.tell_hub(ToHub::WatchRecalls);
        }
        self.tell_hub(ToHub::Bind(Box::new(ask)));
    }

    pub(super) fn grant_of(&self, slot: u32) -> Option<&Grant> {
        self.connections.get(slot as usize)?.session.grant()
    }

    pub(super) fn ask(&mut self, slot: u32, build: impl FnOnce(ConnId, AppId, TerminalId) -> ToHub) {
        let Some(conn) = self.conn_id(slot) else { return };
        let Some((app, terminal)) = self.grant_of(slot).map(|grant| (grant.app, grant.terminal.clone()))
        else {
            return;
        };
        self.tell_hub(build(conn, app, terminal));
    }

    fn receipt(&mut self, slot: u32, push: PushId, outcome: Outcome, share: Option<TerminalNo>) {
        match (share, self.no_of(slot)) {
            (Some(share), Some(no)) => {
                let receive_maximum = self.connections[slot as usize].session.receive_maximum();
                to_hub::add_share_receipt(
                    &mut self.to_hub,
                    (no, receive_maximum),
                    Some((push, outcome, share)),
                );
            }
            (None, Some(no)) => to_hub::add_receipt(&mut self.to_hub, (push, outcome, no)),
            // Nothing is tracked for a terminal without a number.
            (_, None) => return,
        }
        self.counters.receipts.add(1);
    }

    /// Forwards application receipts. Like other QoS 0 messages, those with QoS 0 are dropped if the hub is behind.
    fn app_receipts(&mut self, slot: u32, request: Option<RequestNo>, receipts: Option<Box<AppReceipts>>) {
        let has_room = request.is_some() || self.to_hub.len() < GATHERED_TRANSIENT_MAX;
        let Some(mut receipts) = receipts.filter(|_| has_room) else {
            return self.counters.app_receipts_ignored.increment(1);
        };
        if !self.linked.shared.cluster_has(Feature::Clicks) {
            receipts.forget_buttons();
        }
        if request.is_some() {
            self.await_commit(slot);
        }
        self.ask(slot, |conn, _, terminal| ToHub::AppReceipts { conn, request, terminal, receipts });
    }

    fn pubrel(&mut self, slot: u32, request: RequestNo, packet_id: u16) {
        let Some(exchange) = self.inbound(slot, packet_id) else { return };
        self.await_commit(slot);
        let (Some(conn), Some(grant)) = (self.conn_id(slot), self.grant_of(slot)) else { return };
        let terminal = grant.terminal.clone();
        match self.linked.shared.cluster_has(Feature::BundleOptions) {
            true => to_hub::add_pubrel(&mut self.to_hub, (conn, request), terminal, exchange),
            false => self.tell_hub(ToHub::PubRel { conn, request, terminal, exchange }),
        }
    }

    /// Returns the key under which the log records an inbound exchange, or `None` if the terminal has no
    /// number. A persistent session always has one.
    pub(super) fn inbound(&self, slot: u32, packet_id: u16) -> Option<Inbound> {
        let connection = self.connections.get(slot as usize)?;
        Some(Inbound { no: connection.no?, bind_no: connection.bind_no, packet_id })
    }

    fn step(&mut self, slot: u32, request: Option<RequestNo>, packet_id: u16, step: Step) {
        let Some(conn) = self.conn_id(slot) else { return };
        let Some(connection) = self.connections.get(slot as usize) else { return };
        let Some(no) = connection.no else { return };
        let step = ExchangeStep { no, bind_no: connection.bind_no, packet_id, step };
        to_hub::add_before_bundle(&mut self.to_hub, ToHub::Step { conn, request, step });
    }

    /// Commits which retained messages the session has yet to receive. The terminal's next connection waits
    /// for that commit.
    fn leave_retained(&mut self, slot: u32, rest: Vec<RetainedRest>) {
        let Some(Inbound { no, bind_no, .. }) = self.inbound(slot, 0) else { return };
        self.await_commit(slot);
        let left = Box::new(RetainedLeft { no, bind_no, rest });
        self.ask(slot, |conn, _, terminal| ToHub::RetainedLeft { conn, terminal, left });
    }

    /// Clears the stored record of undelivered retained messages, because this connection now delivers them. If the
    /// record stayed and the edge were lost, the terminal's next connection would receive those messages again. The hub
    /// requests their first page only after the clearing is committed.
    pub(super) fn take_retained(&mut self, slot: u32) {
        let Some(Inbound { no, bind_no, .. }) = self.inbound(slot, 0) else { return };
        let left = Box::new(RetainedLeft { no, bind_no, rest: Vec::new() });
        self.ask(slot, |conn, _, terminal| ToHub::RetainedLeft { conn, terminal, left });
    }

    /// Commits whether the will may be published under the new credential. The end of the connection waits
    /// for that commit, as it does for a published message.
    fn renew_will(&mut self, slot: u32, right: WillRight) {
        let Some(Inbound { no, bind_no, .. }) = self.inbound(slot, 0) else { return };
        self.await_commit(slot);
        let renewal = Box::new(WillRenewal { no, bind_no, right });
        self.ask(slot, |conn, _, terminal| ToHub::RenewWill { conn, terminal, renewal });
    }

    fn pull(&mut self, slot: u32, after: After, max: u16) {
        let Some(no) = self.no_of(slot) else { return };
        let Some(epoch) = self.connections.get(slot as usize).and_then(|connection| connection.epoch) else {
            return;
        };
        self.tell_hub(ToHub::Pull { no, epoch, after, max });
    }

    fn subscribed(&mut self, slot: u32, filter: &str, stage: Stage) {
        let Some(app) = self.grant_of(slot).map(|grant| grant.app) else { return };
        self.subscriptions.add(app, filter, slot, stage, &mut self.to_hub);
        self.stats.subscriptions = self.subscriptions.count();
    }

    fn unsubscribed(&mut self, slot: u32, filter: &str, stage: Stage) {
        let Some(app) = self.grant_of(slot).map(|grant| grant.app) else { return };
        self.subscriptions.remove(app, filter, slot, stage, &mut self.to_hub);
        self.stats.subscriptions = self.subscriptions.count();
    }

    fn close(&mut self, slot: u32, close: Close) {
        let Close { cause, session_expiry_s, will, unacknowledged, .. } = close;
        self.counters.closed(cause);
        let has_messages_under_way = self.finish_publishing(slot, cause, will);
        self.report_closed(slot, cause);
        // `Closed` is sent even without a binding, because the hub may have a pending `Bind` for this
        // connection.
        self.ask(slot, |conn, app, terminal| {
            ToHub::Closed(Box::new(ClosedPart {
                conn,
                app,
                terminal,
                cause,
                session_expiry_s,
                will,
                unacknowledged,
                has_messages_under_way,
            }))
        });
        let now_ms = self.now_ms;
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        tracing::debug!(
            terminal = connection.session.grant().map(|grant| grant.terminal.as_str()),
            ?cause,
            "connection closed"
        );
        connection.unread = None;
        self.stats.connected -= u64::from(std::mem::take(&mut connection.counted));
        // A terminal reads nothing after its DISCONNECT, so plain TCP is closed at once.
        let is_over = cause == CloseCause::Disconnected && connection.socket.is_plain();
        connection.closing_until_ms = Some(if is_over { now_ms } else { now_ms + CLOSING_MS });
        // In these cases the terminal will not read the remaining output.
        if matches!(cause, CloseCause::Disconnected | CloseCause::ConnectionLost | CloseCause::ConnectTimeout)
        {
            connection.out.free(&mut self.pool);
        }
        if let Some(no) = connection.no {
            self.linked.unbind(no, slot);
        }
    }

    /// Returns whether the end of the connection must be ordered after its messages. That is the case if some
    /// are uncommitted, or if its will or its terminal's next connection could overtake QoS 0 messages that
    /// it has forwarded to other edges.
    fn finish_publishing(&mut self, slot: u32, cause: CloseCause, will: WillFate) -> bool {
        let Some(connection) = self.connections.get(slot as usize) else { return false };
        let is_followed = cause == CloseCause::Unbound(UnbindReason::TakenOver)
            || (will == WillFate::Publish && connection.session.has_will());
        let published = connection.published;
        let waits = published.uncommitted > 0 || (published.has_forwarded && is_followed);
        if waits {
            self.fence(slot);
        }
        waits
    }

    pub(super) fn no_of(&self, slot: u32) -> Option<TerminalNo> {
        self.connections.get(slot as usize)?.no
    }

    pub(super) fn tell_hub(&mut self, message: ToHub) {
        self.to_hub.push(message);
    }
}
