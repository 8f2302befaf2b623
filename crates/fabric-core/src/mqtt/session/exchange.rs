//! Handles the terminal's PUBACK, PUBREC and PUBCOMP for deliveries (MQTT 5, section 4.3).

use cluster_proto::{DropReason, Outcome, Qos, link::Step};

use super::{Context, Live, Session, live::push_receipt, resume::pubrel};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment, RequestNo},
    in_flight::{InFlight, Phase},
    packet::{Ack, Packet},
    reason::{CloseCause, Reason},
};

impl<M: MessageHandle> Session<M> {
    /// Like [`Self::handle_packet`] for consecutive PUBACK packets.
    pub fn handle_pubacks(
        &mut self,
        at: Moment,
        mut acks: impl Iterator<Item = Ack>,
        out: &mut Vec<Action<M>>,
    ) {
        let Some((cx, live)) = self.live_mut() else {
            return acks.for_each(|ack| self.handle_packet(at, Packet::PubAck(ack), out));
        };
        live.keep_alive.heard(at.ms);
        let result = acks.try_for_each(|ack| live.handle_puback(ack, out)).map(|()| live.flush(cx, at, out));
        self.end_if_err(result, out);
    }

    /// Handles the response to [`Action::Step`] or [`Action::AwaitReceipts`]: the step or the receipts are committed.
    pub fn handle_recorded(&mut self, at: Moment, request: RequestNo, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        let abandoning = &mut live.deliveries.window.abandoning;
        if let Some(at) = abandoning.iter().position(|(awaited, _)| *awaited == request) {
            abandoning.remove(at);
        } else if live.skipped.take_if(|skipped| skipped.request == request).is_none() {
            let Some(entry) = live.deliveries.window.recorded(request) else { return };
            if entry.phase == Phase::PubRelSent {
                out.push(pubrel(entry.packet_id));
            }
        }
        live.flush(cx, at, out);
    }
}

impl<M: MessageHandle> Live<M> {
    pub(super) fn handle_puback(&mut self, ack: Ack, out: &mut Vec<Action<M>>) -> Result<(), CloseCause> {
        match self.written_delivery(ack.packet_id) {
            // An unknown id belongs to an earlier connection, or the PUBACK is a duplicate.
            None => return Ok(()),
            Some(entry) if entry.qos != Qos::AtLeastOnce => {
                return Err(CloseCause::Peer(Reason::PROTOCOL_ERROR));
            }
            Some(entry) if entry.copy.is_some() => {
                self.answer_copy(entry.push, ack, out);
                return Ok(());
            }
            Some(_) => {}
        }
        if let Some(entry) = self.deliveries.window.remove(ack.packet_id) {
            push_receipt(entry.push, entry.share, outcome(ack.reason), out);
        }
        Ok(())
    }

    pub(super) fn handle_pubrec(
        &mut self,
        cx: &Context,
        at: Moment,
        ack: Ack,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        let packet_id = ack.packet_id;
        let Some(entry) = self.written_delivery(packet_id) else {
            if !ack.reason.is_error() {
                // The session has no written delivery with this id, but the terminal waits for PUBREL.
                let reason = Reason::PACKET_ID_NOT_FOUND;
                out.push(Action::Send(Packet::PubRel(Ack { packet_id, reason })));
            }
            return Ok(());
        };
        match entry.phase {
            _ if entry.qos != Qos::ExactlyOnce => Err(CloseCause::Peer(Reason::PROTOCOL_ERROR)),
            Phase::Sent if entry.copy.is_some() => {
                self.answer_copy(entry.push, ack, out);
                self.flush(cx, at, out);
                Ok(())
            }
            Phase::Sent if ack.reason.is_error() => {
                // Emit the receipt before the exchange ends. If the leader saw a share's push pending without
                // an exchange, it would give the push to another member.
                push_receipt(entry.push, entry.share, Outcome::Dropped(DropReason::Refused), out);
                self.free_packet_id(packet_id, out);
                self.flush(cx, at, out);
                Ok(())
            }
            Phase::Sent => {
                push_receipt(entry.push, entry.share, Outcome::Delivered, out);
                self.receive(packet_id, out);
                Ok(())
            }
            Phase::PubRelSent => {
                // A repeated PUBREC gets another PUBREL ([MQTT-4.3.3-4]).
                out.push(pubrel(packet_id));
                Ok(())
            }
            // PUBREL follows once the first PUBREC is committed.
            _ => Ok(()),
        }
    }

    /// Advances a QoS 2 exchange to PUBREL. A persistent session commits the step before it sends the packet.
    pub(super) fn receive(&mut self, packet_id: u16, out: &mut Vec<Action<M>>) {
        let recorded = self.is_persistent();
        let Some(entry) = self.deliveries.window.get_mut(packet_id) else { return };
        if recorded {
            let request = self.requests.next();
            entry.phase = Phase::Receive(request);
            out.push(Action::Step { request: Some(request), packet_id, step: Step::Receive });
        } else {
            entry.phase = Phase::PubRelSent;
            out.push(pubrel(packet_id));
        }
    }

    pub(super) fn handle_pubcomp(
        &mut self,
        cx: &Context,
        at: Moment,
        ack: Ack,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        match self.written_delivery(ack.packet_id).map(|entry| entry.phase) {
            None => return Ok(()),
            Some(Phase::PubRelSent) => {}
            // PUBCOMP is valid only after PUBREL.
            Some(_) => return Err(CloseCause::Peer(Reason::PROTOCOL_ERROR)),
        }
        self.free_packet_id(ack.packet_id, out);
        self.flush(cx, at, out);
        Ok(())
    }

    /// Returns the delivery with this packet id, unless this connection has yet to write its PUBLISH.
    fn written_delivery(&self, packet_id: u16) -> Option<InFlight> {
        let entry = self.deliveries.window.get(packet_id)?;
        let known = !matches!(entry.phase, Phase::Begin(_) | Phase::Ready);
        known.then_some(*entry)
    }

    /// Frees a packet id. For a QoS 2 exchange of a persistent session, also requests the commit of its end.
    /// That commit precedes the steps of any later exchange with the same id.
    pub(super) fn free_packet_id(&mut self, packet_id: u16, out: &mut Vec<Action<M>>) {
        let recorded = self.is_persistent();
        let Some(entry) = self.deliveries.window.remove(packet_id) else { return };
        if recorded && entry.qos == Qos::ExactlyOnce {
            let request = matches!(entry.phase, Phase::Begin(_) | Phase::Ready).then(|| self.requests.next());
            if let Some(request) = request {
                self.deliveries.window.abandoning.to_mut().push_back((request, entry.push));
            }
            out.push(Action::Step { request, packet_id, step: Step::Complete });
        }
    }

    /// Ends an exchange whose message no longer exists or must not be delivered.
    ///
    /// The terminal may already have the PUBLISH of a resumed QoS 2 exchange, so that exchange continues with
    /// PUBREL as if PUBREC had arrived. The step is committed first. Otherwise a later connection could
    /// resend the PUBLISH after the PUBREL, and the terminal would take it for a new message.
    pub(super) fn end_exchange(&mut self, packet_id: u16, out: &mut Vec<Action<M>>) {
        match self.deliveries.window.get(packet_id) {
            Some(entry) if entry.qos == Qos::ExactlyOnce && entry.resumed => self.receive(packet_id, out),
            _ => self.free_packet_id(packet_id, out),
        }
    }
}

fn outcome(reason: Reason) -> Outcome {
    if reason.is_error() { Outcome::Dropped(DropReason::Refused) } else { Outcome::Delivered }
}
