//! Handles the messages in a shard's inbox: the channel on which it hears from the hub and from other shards.
//! This is unrelated to the HTTP inbox in [`crate::inbox`].

use cluster_proto::{
    AppId, Feature, PushId, TerminalId, TerminalNo,
    link::{Order, OutboundStage, PublishOutcome, PublishResult, RefuseReason, SharedInFlight, UnbindReason},
};
use fabric_core::mqtt::{Changed, CloseCause, RequestNo};

use super::{Shard, Transport, burst::Transient};
use crate::{
    clock::Now,
    messages::{
        BoundPart, ConnId, FeedReport, LinkNo, Requester, RetainedPage, ShardDelivery, ShardReport, ToHub,
        ToShard,
    },
};

/// What the shard's driver must do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    StopListening,
    Stop,
}

impl<T: Transport> Shard<T> {
    /// Handles batches from the inbox, and then writes the sockets that have new output.
    pub(crate) fn receive(&mut self, now: Now, batches: impl Iterator<Item = Vec<ToShard>>) -> Flow {
        self.begin(now);
        let mut flow = Flow::Continue;
        for message in batches.flatten() {
            let wanted = self.handle(message);
            if wanted != Flow::Continue {
                flow = wanted;
            }
        }
        self.deliver_series_and(Self::write);
        self.finish();
        flow
    }

    pub(super) fn handle(&mut self, message: ToShard) -> Flow {
        if !matches!(message, ToShard::Deliver(_, ShardDelivery::Push(_))) {
            self.deliver_series();
        }
        if !matches!(message, ToShard::Transient(..)) {
            self.deliver_burst();
        }
        match message {
            ToShard::Deliver(link, delivery) => self.deliver(link, delivery),
            ToShard::Withdrawn(push, targets) => self.withdraw(push, &targets),
            ToShard::Payload(push, message) => self.payload(push, message),
            ToShard::Metadata(push, metadata) => self.metadata_fetched(push, metadata.as_ref()),
            ToShard::Values(conn, push, tags) => self.values_fetched(conn, push, &tags),
            ToShard::ProfileStored(conn, request, result) => self.profile_stored(conn, request, result),
            ToShard::ShownChecked(conn, request, result) => self.shown_checked(conn, request, result),
            ToShard::Recalled(recall, targets) => self.recalled(recall, &targets),
            ToShard::Transient(message) => self.gather(Transient::from_elsewhere(message)),
            ToShard::TransientTo(message, members) => {
                self.deliver_to_members(Transient::from_elsewhere(message), &members)
            }
            ToShard::Relayed(conn, request, order) => self.relayed(conn, request, order),
            ToShard::Bound(conn, result) => self.bound(conn, result),
            ToShard::Changed(conn, request, result) => self.changed(conn, request, result),
            ToShard::FiltersConfirmed(conn, request) => self.filters_confirmed(conn, request),
            ToShard::Registered(conn, no) => self.registered(conn, no),
            ToShard::Published(conn, request, result) => self.published_all(&[((conn, request), result)]),
            ToShard::PublishedAll(all) => self.published_all(&all),
            ToShard::WillRenewed(conn) => self.will_renewed(conn),
            ToShard::Recorded(conn, request) => self.recorded(conn, request),
            ToShard::Retained(conn, request, page) => self.retained(conn, request, page),
            ToShard::Close(conn, CloseCause::Unbound(UnbindReason::TakenOver)) => {
                self.take_over(conn.slot, conn.serial)
            }
            ToShard::Close(conn, cause) => {
                if self.connection(conn.slot, conn.serial).is_some() {
                    // After a kick, a DISCONNECT that has already arrived still discards the will. After a
                    // revocation or deletion nothing more is read, because the messages before the DISCONNECT
                    // must not be published.
                    if cause == CloseCause::Unbound(UnbindReason::Kicked) {
                        self.handle_waiting_disconnect(conn.slot);
                    }
                    self.with_session(conn.slot, |session, _, out| session.close(cause, out));
                }
            }
            ToShard::CloseAll(cause) => self.close_all(cause),
            ToShard::Decided(decided) => self.decided(*decided),
            ToShard::LoginsChanged(apps_with_new_rules) => self.logins_changed(&apps_with_new_rules),
            ToShard::UsersVoided(serials) => self.users_voided(serials.as_deref()),
            ToShard::Attributes(no, attributes) => self.attributes_changed(no, &attributes),
            ToShard::KeyRetired => self.key_retired(),
            ToShard::DroppingAppsChanged => self.follow_dropping_apps(),
            ToShard::SettingsChanged => self.settings_changed(),
            ToShard::Revoked(app, terminal, issued_until) => self.revoked(app, terminal, issued_until),
            ToShard::Report(link) => self.report(link),
            ToShard::LinkLive(link) => self.link_live(link),
            ToShard::Leased => self.leased(),
            ToShard::LinkLost => self.link_lost(),
            ToShard::SendAway(count, leave) => self.send_some_away(count, leave),
            ToShard::Drain => {
                self.slots().into_iter().for_each(|slot| self.send_away(slot));
                self.tell_hub(ToHub::AllClosed);
                return Flow::StopListening;
            }
            ToShard::Stop => return Flow::Stop,
        }
        Flow::Continue
    }

    fn bound(&mut self, conn: ConnId, result: Result<Box<BoundPart>, RefuseReason>) {
        let packet_len_max = self.linked.shared.packet_len_max();
        let connection = self.connections.get_mut(conn.slot as usize);
        let Some(connection) = connection.filter(|it| it.serial == conn.serial) else { return };
        connection.session.reconfigure(&self.session_config);
        connection.session.limit_packets(packet_len_max);
        let mut result = result.map(|part| *part);
        let retained = result.as_mut().map(|part| std::mem::take(&mut part.retained)).unwrap_or_default();
        if let Ok(BoundPart { bound, bind_no, outbound, .. }) = &result
            && connection.closing_until_ms.is_none()
        {
            connection.epoch = Some(bound.epoch);
            connection.bind_no = *bind_no;
            connection.no = bound.no;
            if let Some(no) = bound.no {
                self.linked.bind(no, conn.slot);
            }
            let stages = bound.outbound.iter().map(|outbound| outbound.stage);
            for (queued, stage) in outbound.iter().zip(stages) {
                if queued.message.is_none() && stage != OutboundStage::Received {
                    self.await_payload(queued.head.id(), conn.slot);
                }
            }
            self.counters.connects.increment(1);
        }
        let follows = result.as_ref().is_ok_and(|part| part.follows);
        let result = result.map(|BoundPart { bound, outbound, .. }| (bound, outbound));
        if !self.linked.shared.cluster_has(Feature::Recalls) {
            self.with_session(conn.slot, |session, _, _| session.decline_metadata());
        }
        self.with_session(conn.slot, |session, at, out| session.handle_bound(at, result, out));
        if let Some(connection) = self.connection(conn.slot, conn.serial)
            && connection.session.is_live()
        {
            if follows {
                connection.session.follow_earlier_connection();
            }
            connection.counted = true;
            self.stats.connected += 1;
            self.stats.connects += 1;
            self.report_accepted(conn.slot);
            self.recheck_attributes(conn.slot);
            if !retained.is_empty() && self.linked.shared.cluster_has(Feature::RetainedRedelivery) {
                self.take_retained(conn.slot);
            }
            self.with_session(conn.slot, |session, at, out| session.resume_retained(at, retained, out));
        }
        self.resume_reading(conn.slot);
    }

    fn changed(&mut self, conn: ConnId, request: RequestNo, result: Result<Changed, RefuseReason>) {
        if self.connection(conn.slot, conn.serial).is_none() {
            return;
        }
        if let Ok(Changed { no, .. }) = result {
            self.set_number(conn, no);
        }
        self.with_session(conn.slot, |session, at, out| session.handle_changed(at, request, result, out));
        self.resume_reading(conn.slot);
    }

    fn filters_confirmed(&mut self, conn: ConnId, request: RequestNo) {
        if self.connection(conn.slot, conn.serial).is_some() {
            self.with_session(conn.slot, |session, at, out| {
                session.handle_filters_confirmed(at, request, out)
            });
            self.resume_reading(conn.slot);
        }
    }

    fn registered(&mut self, conn: ConnId, no: TerminalNo) {
        if self.set_number(conn, no) {
            self.with_session(conn.slot, |session, at, out| session.handle_registered(at, no, out));
        }
    }

    /// Stores the terminal's number, and returns `true`, if the connection is still open.
    fn set_number(&mut self, conn: ConnId, no: TerminalNo) -> bool {
        let connection = self.connection(conn.slot, conn.serial).filter(|it| it.closing_until_ms.is_none());
        let Some(connection) = connection else { return false };
        connection.no = Some(no);
        self.linked.bind(no, conn.slot);
        true
    }

    fn will_renewed(&mut self, conn: ConnId) {
        if let Some(connection) = self.connection(conn.slot, conn.serial) {
            connection.published.uncommitted = connection.published.uncommitted.saturating_sub(1);
            self.with_session(conn.slot, |session, _, out| session.handle_will_renewed(out));
        }
    }

    fn recorded(&mut self, conn: ConnId, request: RequestNo) {
        if self.connection(conn.slot, conn.serial).is_some() {
            self.with_session(conn.slot, |session, at, out| session.handle_recorded(at, request, out));
        }
    }

    fn retained(&mut self, conn: ConnId, request: RequestNo, page: Result<RetainedPage, RefuseReason>) {
        if self.connection(conn.slot, conn.serial).is_none() {
            return;
        }
        let after = page.as_ref().map_or(PushId(0), |page| page.after);
        let page = page.map(|RetainedPage { messages, next, .. }| (messages, next));
        self.with_session(conn.slot, |session, at, out| {
            session.handle_retained_after(at, request, after, page, out)
        });
        self.deliver_queued_without_lease(conn.slot);
    }

    fn relayed(&mut self, conn: ConnId, request: RequestNo, order: Order) {
        if let Some(connection) = self.connection(conn.slot, conn.serial) {
            let after = order.after.max(connection.published.order.after).min(order.position);
            connection.published.order = Order { after, ..order };
        }
        self.published_all(&[((conn, request), Ok(PublishOutcome::Accepted))]);
    }

    fn published_all(&mut self, answers: &[(Requester, PublishResult)]) {
        for of_conn in answers.chunk_by(|((one, _), _), ((other, _), _)| one == other) {
            let ((conn, _), _) = of_conn[0];
            for &((_, request), result) in of_conn {
                let Some(connection) = self.connection(conn.slot, conn.serial) else { break };
                connection.published.uncommitted = connection.published.uncommitted.saturating_sub(1);
                self.with_session(conn.slot, |session, at, out| {
                    session.handle_published(at, request, result, out)
                });
                // Handling the packets that waited may have added QoS 0 messages to the burst.
                self.deliver_burst();
            }
            if self.connection(conn.slot, conn.serial).is_some() {
                self.resume_reading(conn.slot);
                self.deliver_burst();
            }
        }
    }

    fn report(&mut self, link: LinkNo) {
        self.slots().into_iter().for_each(|slot| self.notice_hang_up(slot));
        self.connections.values_mut().for_each(|connection| connection.has_had_shared = false);
        let mut report = ShardReport::default();
        for (slot, connection) in self.connections.iter() {
            let Some(no) = connection.no.filter(|_| connection.session.is_live()) else { continue };
            let conn = ConnId { shard: self.index, slot: slot as u32, serial: connection.serial };
            let session = &connection.session;
            let feed = FeedReport { after: session.after(), live: session.is_paused() };
            report.terminals.push((conn, feed));
            for (push, share) in session.in_flight() {
                match share {
                    Some(share) => {
                        let held = SharedInFlight { push, share, member: no };
                        report.shared.push((held, session.assignment(push, share)));
                    }
                    None => drop(report.in_flight.entry(push).or_default().insert(no)),
                }
            }
        }
        self.tell_hub(ToHub::Report(link, Box::new(report)));
    }

    pub(crate) fn most_pushes_held(&self, for_shares: bool) -> usize {
        let is_counted = |(_, share): &(PushId, Option<TerminalNo>)| share.is_some() == for_shares;
        self.connections
            .iter()
            .map(|(_, it)| it.session.in_flight().filter(is_counted).count())
            .max()
            .unwrap_or(0)
    }

    fn link_live(&mut self, link: LinkNo) {
        self.linked.no = link;
        for slot in self.slots() {
            self.with_session(slot, |session, at, out| session.link_ready(at, out));
            self.recheck_attributes(slot);
        }
    }

    fn leased(&mut self) {
        for slot in self.slots() {
            self.with_session(slot, |session, at, out| {
                if session.has_waiting() {
                    session.handle_writable(at, out);
                }
            });
        }
    }

    fn link_lost(&mut self) {
        self.linked.no = LinkNo::default();
        for slot in self.slots() {
            let session = &mut self.connections[slot as usize].session;
            session.link_lost();
            // Without a link, QoS 0 messages stop waiting for retained messages, so some may be writable now.
            if session.has_waiting() {
                self.deliver_queued_without_lease(slot);
            }
        }
    }

    fn close_all(&mut self, cause: CloseCause) {
        for slot in self.slots() {
            self.with_session(slot, |session, _, out| session.close(cause, out));
        }
        self.linked.forget_waiting();
        // The hub receives this after the `Closed` message of every connection.
        self.tell_hub(ToHub::AllClosed);
    }

    fn revoked(&mut self, app: AppId, terminal: Option<TerminalId>, issued_until: u64) {
        for slot in self.slots() {
            let Some(grant) = self.connections[slot as usize].session.grant() else { continue };
            let named = terminal.as_ref().is_none_or(|terminal| *terminal == grant.terminal);
            // An issue time of 0 means that the client has no credential to revoke.
            let void = grant.credential_issued_at != 0 && grant.credential_issued_at <= issued_until;
            if grant.app == app && named && void {
                self.with_session(slot, |session, _, out| {
                    session.close_revoked(crate::auth::denial(issued_until), out)
                });
            }
        }
        self.authenticator.revoke(app, terminal, issued_until);
    }

    fn key_retired(&mut self) {
        let left = self.shared.keyring.marks();
        for slot in self.slots() {
            let grant = self.connections[slot as usize].session.grant();
            if grant.and_then(|grant| grant.signed_by).is_some_and(|key| !left.contains(&key)) {
                self.close_revoked(slot);
            }
        }
    }

    pub(super) fn slots(&self) -> Vec<u32> {
        self.connections.iter().map(|(slot, _)| slot as u32).collect()
    }
}
