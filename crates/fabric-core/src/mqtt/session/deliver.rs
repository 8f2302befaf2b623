//! The session's inputs for the pushes and QoS 0 messages that are to be delivered to the terminal.

use std::iter;

use cluster_proto::{
    Assignment, EdgeMs, Message, Outcome, PushHead, PushId, Qos, TerminalNo, limits::WITHDRAWN_ACK_WAIT_S,
    link::Order,
};

use super::{
    Live, OfferResult, Session,
    flush::{Outgoing, TooLarge, is_forbidden},
    live::push_receipt,
};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment, Queued},
    deliveries::{Metadata, Origin, Waiting, blocks_of},
    held::Matching,
    in_flight::Phase,
};

impl<M: MessageHandle> Session<M> {
    /// Handles a dispatched push. A terminal that is not live for the push's priority skips it, and pulls it later. A
    /// share's push that cannot be queued is returned to the leader.
    pub fn handle_push(&mut self, at: Moment, queued: Queued<M>, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        let Some(shared) = queued.shared else { return live.take_pushes(cx, at, iter::once(queued), out) };
        let push = queued.head.id();
        if !live.deliveries.push_shared(live.waiting(queued)) {
            push_receipt(push, Some(shared.share), shared.not_written_outcome(), out);
        }
        live.flush(cx, at, out);
    }

    /// Like [`Self::handle_push`] for each push. All must have the same priority, and none may be for a share.
    pub fn handle_pushes(
        &mut self,
        at: Moment,
        pushes: impl ExactSizeIterator<Item = Queued<M>>,
        out: &mut Vec<Action<M>>,
    ) {
        if let Some((cx, live)) = self.live_mut() {
            live.take_pushes(cx, at, pushes, out);
        }
    }

    /// Handles the response to [`Action::Pull`]. `pushes` has the urgent ones first, and each priority in dispatch
    /// order. `is_live` means that this is the last page.
    pub fn handle_owed(
        &mut self,
        at: Moment,
        pushes: impl IntoIterator<Item = Queued<M>>,
        is_live: bool,
        out: &mut Vec<Action<M>>,
    ) {
        let Some((cx, live)) = self.live_mut() else { return };
        let pushes: Vec<_> = pushes.into_iter().map(|queued| live.waiting(queued)).collect();
        live.deliveries.page(pushes, is_live);
        live.flush(cx, at, out);
    }

    /// Supplies the message of a push that was queued without it. `None` means that the push no longer
    /// exists. A large message is discarded unless it is the next to be written, and is requested again later
    /// by [`Action::FetchPayload`].
    pub fn handle_payload(&mut self, at: Moment, push: PushId, message: Option<M>, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        let large = message.as_ref().map(M::message).filter(|message| message.is_large());
        let is_postponed = large.is_some_and(|large| live.deliveries.postpone(push, large));
        if !is_postponed {
            live.take_payload(push, message.as_ref(), out);
        }
        live.flush(cx, at, out);
    }

    /// Gives a newly registered terminal its number, and starts to pull its pushes.
    pub fn handle_registered(&mut self, at: Moment, no: TerminalNo, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut().filter(|(_, live)| live.no.is_none()) else { return };
        live.no = Some(no);
        live.deliveries.fall_behind();
        live.flush(cx, at, out);
    }

    /// Resumes writing when the connection has room again, or the edge has a lease again.
    pub fn handle_writable(&mut self, at: Moment, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        live.flush(cx, at, out);
    }

    /// Like [`Self::handle_writable`] without a lease: writes queued QoS 0 messages, but no push.
    pub fn handle_writable_without_lease(&mut self, at: Moment, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        live.drop_front(cx, at, out);
        live.write_transients(cx, at, out);
        live.request_values(out);
        // If the rest of a page of retained messages has just expired, request the next page. Live messages
        // may be waiting for it.
        live.ask_retained(out);
    }

    /// Withdraws a push of the terminal or of a share, at the leader's request.
    ///
    /// If the push is not written yet, or the session does not have it, the receipt `NotWritten` is emitted at once. A
    /// resumed push that has not been resent, or a push with only some of its copies written, is reported as `Sent` at
    /// once. Otherwise the receipt follows the terminal's acknowledgement. The leader repeats its request until it has
    /// a receipt. If the push is still unacknowledged [`WITHDRAWN_ACK_WAIT_S`] seconds after the first request, the
    /// next request reports it as `Sent`.
    pub fn withdraw(
        &mut self,
        at: Moment,
        push: PushId,
        share: Option<TerminalNo>,
        out: &mut Vec<Action<M>>,
    ) {
        self.withdraw_assigned(at, push, share, None, out);
    }

    /// Like [`Self::withdraw`], but if the push was not written, the receipt carries `assignment`.
    pub fn withdraw_assigned(
        &mut self,
        at: Moment,
        push: PushId,
        share: Option<TerminalNo>,
        assignment: Option<Assignment>,
        out: &mut Vec<Action<M>>,
    ) {
        let Some((cx, live)) = self.live_mut() else { return };
        if push.is_retained() {
            return; // The leader never withdraws a retained message.
        }
        live.withdraw(at.ms, push, share, assignment, out);
        // The push may have blocked the queue.
        live.flush(cx, at, out);
    }

    /// Gives a share's push back to the leader, unless it has an unfinished exchange whose PUBLISH may have been
    /// written. Such an exchange continues ([MQTT-3.10.4-3]).
    pub fn reclaim(
        &mut self,
        at: Moment,
        push: PushId,
        share: TerminalNo,
        assignment: Option<Assignment>,
        out: &mut Vec<Action<M>>,
    ) {
        let Some((_, live)) = self.live_mut() else { return };
        let entry = live.deliveries.window.find(push, Some(share));
        if entry.is_none_or(|entry| matches!(entry.phase, Phase::Begin(_) | Phase::Ready) && !entry.resumed) {
            self.withdraw_assigned(at, push, Some(share), assignment, out);
        }
    }

    /// Handles the loss of the link to the leader: an outstanding pull gets no response, and no pushes arrive.
    pub fn link_lost(&mut self) {
        if let Some((_, live)) = self.live_mut() {
            live.deliveries.link_lost();
            live.is_link_lost = true;
            if live.inbound.has_messages() {
                live.sequence.interrupt();
            }
            live.pending.iter_mut().for_each(|pending| pending.is_repeated = true);
        }
    }

    /// Records that the edge has discarded pushes for the terminal, because the edge's link or lease has ended. The
    /// session pulls them after [`Self::link_ready`]. A message without status that may have to follow a discarded
    /// push waits for that pull.
    pub fn miss_pushes(&mut self) {
        if let Some((_, live)) = self.live_mut() {
            live.deliveries.switch_off();
        }
    }

    /// Restarts deliveries after the edge's resume has reported this session to the leader.
    ///
    /// An outstanding pull is repeated, because the session may have pulled while there was no link.
    pub fn link_ready(&mut self, at: Moment, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        live.is_link_lost = false;
        if live.no.is_some() {
            live.deliveries.link_ready();
        }
        if let Some(asks) = &mut live.asks {
            asks.restart();
        }
        // Flush now, because there might be no later input that does.
        live.flush(cx, at, out);
    }

    /// Decides whether the caller writes a message without status now, with QoS 0. The caller's index must have found a
    /// matching subscription. `own` means that this terminal published the message.
    pub fn offer_untracked<'a>(
        &mut self,
        at: Moment,
        message: &'a M,
        own: bool,
        matching: Matching,
        expires_at_ms: Option<EdgeMs>,
    ) -> OfferResult<'a, M> {
        let Some((cx, live)) = self.live_mut() else { return OfferResult::NotWanted };
        let Some(view) = live.subscriptions.view_of_untracked(message.message(), live.no, own, matching)
        else {
            return OfferResult::NotWanted;
        };
        if cx.awaits_permissions
            || live.deliveries.has_unordered_untracked()
            || live.expects_retained(message.message())
        {
            return OfferResult::Later;
        }
        if at.room == 0
            || is_forbidden(cx, message.message(), false)
            || live.extras.reserves(&message.message().topic)
            || expires_at_ms.is_some_and(|expires| expires <= at.ms)
        {
            return OfferResult::Dropped;
        }
        if !view.identifiers.is_empty()
            && cx.sends_copies()
            && live.overlaps(message.message(), own, matching)
        {
            return OfferResult::Later;
        }
        let outgoing =
            Outgoing { push: None, message, qos: Qos::AtMostOnce, dup: false, expires_at_ms, view };
        match live.delivery(cx, at, outgoing, 0) {
            Ok((delivery, _)) => OfferResult::Deliver(delivery),
            Err(TooLarge) => OfferResult::Dropped,
        }
    }

    /// Returns whether a message without status must be passed to [`Self::queue_untracked`] instead of being
    /// written now. `after` is the last push that it must not overtake. A message with the RETAIN flag is
    /// also queued if the connection is full, because dropping it could lose the last value of its topic.
    pub fn must_queue(&self, at: Moment, message: &Message, after: PushId) -> bool {
        self.live().is_some_and(|live| {
            (message.retain && at.room == 0)
                || live.is_subscribing_to(&message.topic)
                || live.expects_retained(message)
                || live.deliveries.must_queue(after, live.no.is_some())
        })
    }

    /// Like [`Self::offer_untracked`], but queues the message behind the pushes that it follows, or emits
    /// [`Action::Dropped`].
    pub fn queue_untracked(
        &mut self,
        at: Moment,
        message: &M,
        (own, matching): (bool, Matching),
        (order, expires_at_ms): (Order, Option<EdgeMs>),
        out: &mut Vec<Action<M>>,
    ) {
        let Some((cx, live)) = self.live_mut() else { return };
        if live.subscriptions.view_of_untracked(message.message(), live.no, own, matching).is_none() {
            return;
        }
        if !live.deliveries.has_room_for_untracked(message.message().retain) {
            return out.push(Action::Dropped(1));
        }
        let is_early = match matching {
            Matching::Pending => true,
            Matching::Shared => false,
            Matching::Any | Matching::BestEffort => {
                order.is_set() && live.is_subscribing_to(&message.message().topic)
            }
        };
        // The entry gets an id from the range of retained messages, for which no receipts are sent. For
        // `position`, see `Waiting::is_early`.
        let position = if is_early { order.position.counter() } else { 0 };
        let head = PushHead::new(PushId::retained(position), expires_at_ms.unwrap_or(EdgeMs::NEVER));
        let blocks = blocks_of(message.message().size());
        let origin = Origin::Untracked { own, matching, blocks };
        let queued = Queued::new(head, Some(message.clone()));
        let waiting =
            Waiting { queued, qos: Qos::AtMostOnce, packet_id: None, origin, metadata: Metadata::Ready };
        // Copies are written only from the queue, so a message may be queued just to be split. It then goes ahead of
        // later pushes, as if it were written at once. A message that waits for a retained message stays behind them,
        // because the retained message must precede it but cannot overtake a push that has a packet id.
        if cx.sends_copies()
            && matching != Matching::BestEffort
            && !is_early
            && !live.expects_retained(message.message())
        {
            live.deliveries.put_untracked_ahead(order, live.no.is_some(), waiting);
        } else {
            live.deliveries.put_untracked(order, live.no.is_some(), waiting);
        }
        live.flush(cx, at, out);
    }
}

impl<M: MessageHandle> Live<M> {
    fn take_payload(&mut self, push: PushId, message: Option<&M>, out: &mut Vec<Action<M>>) {
        // The push may be queued once for the terminal itself, and once for each of its shares.
        while let Some(waiting) = self.deliveries.waiting_for(push) {
            let packet_id = waiting.packet_id;
            let share = waiting.share();
            match message {
                Some(message) if waiting.origin == Origin::Resumed => {
                    waiting.queued.message = Some(message.clone());
                }
                Some(message) => {
                    // The effective QoS can be determined now, so rebuild the entry in place.
                    let queued = Queued { message: Some(message.clone()), ..waiting.queued.clone() };
                    let decided = self.waiting(queued);
                    if let Some(waiting) = self.deliveries.waiting_for(push) {
                        *waiting = decided;
                    }
                    self.deliveries.unbegun = true;
                }
                None => {
                    self.deliveries.unqueue(push, share);
                    if self.is_copy(packet_id) {
                        self.end_copies(push, out);
                    } else if let Some(packet_id) = packet_id {
                        self.end_exchange(packet_id, out);
                    }
                }
            }
        }
    }

    pub(super) fn withdraw(
        &mut self,
        now_ms: EdgeMs,
        push: PushId,
        share: Option<TerminalNo>,
        assignment: Option<Assignment>,
        out: &mut Vec<Action<M>>,
    ) {
        if share.is_none() && self.withdraw_copies(now_ms, push, out) {
            return;
        }
        let not_written =
            |out: &mut Vec<Action<M>>| push_receipt(push, share, Outcome::returned(assignment), out);
        let Some(entry) = self.deliveries.window.find(push, share) else {
            self.deliveries.unqueue(push, share);
            return not_written(out);
        };
        match entry.phase {
            Phase::Sent => {
                let now_s = (now_ms.0 / 1_000) as u32;
                if now_s.wrapping_sub(*entry.withdrawn_at_s.get_or_insert(now_s)) >= WITHDRAWN_ACK_WAIT_S {
                    // The push keeps its packet id, so a late acknowledgement still makes it delivered.
                    push_receipt(push, share, Outcome::Sent, out);
                }
            }
            // The exchange is past its PUBLISH, and needs no further receipt.
            Phase::Receive(_) | Phase::PubRelSent => {}
            Phase::Begin(_) | Phase::Ready => {
                let packet_id = entry.packet_id;
                let resumed = entry.resumed;
                self.deliveries.unqueue(push, share);
                self.end_exchange(packet_id, out);
                if resumed {
                    // An earlier connection may have written the push, and it is not sent again.
                    push_receipt(push, share, Outcome::Sent, out);
                } else {
                    not_written(out);
                }
            }
        }
    }
}
