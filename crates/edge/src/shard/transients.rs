//! Delivers messages without status to this shard's subscribers: QoS 0 messages, and best-effort copies of pushes.

use cluster_proto::{EdgeMs, PushId, TerminalNo, TerminalSet, link::Order};
use fabric_core::mqtt::{Matching, MessageHandle as _, Moment, OfferResult};

use super::{Shard, TRANSIENT_ROOM, Transport, burst::Transient};
use crate::{
    codec::Outgoing,
    messages::{ToShard, Untracked},
    metrics::AppEvent,
};

impl<T: Transport> Shard<T> {
    /// Delivers a copy of a push to the terminals with a matching best-effort subscription. Skips those for which
    /// `is_target` is true: they are in the push's audience, and get it with status. Also skips the sessions that
    /// [await their first confirmation](fabric_core::mqtt::Session::awaits_first_confirmation), and the `muted`
    /// terminals, which are in their quiet hours.
    pub(super) fn deliver_best_effort(
        &mut self,
        push: PushId,
        message: Outgoing,
        expires_at_ms: EdgeMs,
        is_target: impl Fn(TerminalNo) -> bool,
        muted: Option<&TerminalSet>,
    ) {
        let expires_at_ms = Some(expires_at_ms);
        let order = Order::behind(push);
        let transient = Transient::from_elsewhere(Untracked { message, expires_at_ms, order });
        let slots = self.subscriptions.matching(transient.place(), Matching::BestEffort);
        for &slot in &slots {
            let Some(session) = self.connections.get(slot as usize).map(|it| &it.session) else { continue };
            let no = session.no();
            if no.is_some_and(&is_target) || session.awaits_first_confirmation() {
                continue;
            }
            if muted.zip(no).is_some_and(|(muted, no)| muted.contains(no)) {
                self.counters.dropped_quiet.increment(1);
            } else {
                self.deliver_untracked(slot, std::slice::from_ref(&transient), Matching::BestEffort);
            }
        }
        self.subscriptions.reuse(slots);
    }

    /// Adds a message to the *burst*, a run of messages on one topic. By the end of the batch at the latest, the burst
    /// is offered to every matching subscriber of this shard. That needs neither a leader nor a lease.
    pub(super) fn gather(&mut self, message: Transient) {
        if !self.burst.takes(&message) {
            self.deliver_burst();
        }
        self.burst.push(message);
    }

    /// Delivers the burst. More output may follow in this batch, so a socket is written only if its output has
    /// reached [`TRANSIENT_ROOM`].
    pub(super) fn deliver_burst(&mut self) {
        self.deliver_burst_and(|_, _| {});
    }

    /// Delivers the burst at the end of a batch. Each subscriber's socket is written immediately, while the bytes are
    /// in the processor's cache, so the next subscriber can reuse the buffer.
    pub(super) fn deliver_last_burst(&mut self) {
        self.deliver_burst_and(Self::write);
    }

    fn deliver_burst_and(&mut self, then: impl FnMut(&mut Self, u32)) {
        if self.burst.messages().is_empty() {
            return;
        }
        let mut burst = std::mem::take(&mut self.burst);
        if self.subscriptions.has_pending() {
            self.queue_for_pending(burst.messages());
        }
        self.deliver_to_subscribers(burst.messages(), then);
        burst.clear();
        debug_assert!(self.burst.messages().is_empty(), "being shown something makes no session publish");
        self.burst = burst;
    }

    /// Delivers messages on one topic once to each matching subscriber, and calls `then` after each subscriber.
    fn deliver_to_subscribers(&mut self, messages: &[Transient], mut then: impl FnMut(&mut Self, u32)) {
        let Some(first) = messages.first() else { return };
        let slots = self.subscriptions.matching(first.place(), Matching::Any);
        for &slot in &slots {
            self.deliver_untracked(slot, messages, Matching::Any);
            then(self, slot);
        }
        self.subscriptions.reuse(slots);
    }

    /// Queues messages on one topic for the subscriptions that are being committed. Messages without an
    /// `order.position` are skipped, because the session could not tell whether they were published after the commit.
    fn queue_for_pending(&mut self, messages: &[Transient]) {
        for message in messages.iter().filter(|message| message.untracked.order.is_set()) {
            let slots = self.subscriptions.matching(message.place(), Matching::Pending);
            slots.iter().for_each(|slot| self.queue_untracked(*slot, message, Matching::Pending));
            self.subscriptions.reuse(slots);
        }
    }

    pub(super) fn deliver_to_members(&mut self, message: Transient, members: &[TerminalNo]) {
        let message = [message];
        for no in members {
            if let Some(slot) = self.linked.slot_of(*no) {
                self.deliver_untracked(slot, &message, Matching::Shared);
            }
        }
    }

    fn deliver_untracked(&mut self, slot: u32, messages: &[Transient], matching: Matching) {
        let mut dropped = 0;
        for transient in messages {
            let Transient { untracked: Untracked { message, expires_at_ms, order }, publisher } = transient;
            let own = *publisher == Some(slot);
            let at = Moment { ms: self.now_ms, room: self.room_for_untracked(slot) };
            let Some(connection) = self.connections.get_mut(slot as usize) else { break };
            if order.is_set() && connection.session.must_queue(at, message.message(), order.after) {
                self.queue_untracked(slot, transient, matching);
                continue;
            }
            match connection.session.offer_untracked(at, message, own, matching, *expires_at_ms) {
                OfferResult::Deliver(delivery) => {
                    if self.is_traced {
                        self.trace_untracked(slot, &delivery);
                    }
                    self.put_delivery(slot, &delivery);
                    self.mark_dirty(slot);
                }
                OfferResult::Dropped => dropped += 1,
                OfferResult::NotWanted => {}
                OfferResult::Later => self.queue_untracked(slot, transient, matching),
            }
        }
        if dropped > 0 {
            self.count_dropped(slot, dropped);
        }
    }

    fn queue_untracked(
        &mut self,
        slot: u32,
        Transient { untracked, publisher }: &Transient,
        matching: Matching,
    ) {
        let Untracked { message, expires_at_ms, order } = untracked;
        let own = *publisher == Some(slot);
        self.with_session(slot, |session, at, out| {
            session.queue_untracked(at, message, (own, matching), (*order, *expires_at_ms), out);
        });
        self.deliver_queued_without_lease(slot);
    }

    /// Writes queued QoS 0 messages if the shard lacks a live link or a lease. These messages need neither, but
    /// [`Shard::moment`] gives the session no room then.
    pub(super) fn deliver_queued_without_lease(&mut self, slot: u32) {
        if !self.may_write_pushes() {
            let room = self.room_below(TRANSIENT_ROOM, slot);
            self.with_session(slot, |session, at, out| {
                session.handle_writable_without_lease(Moment { room, ..at }, out);
            });
        }
    }

    pub(super) fn count_dropped(&mut self, slot: u32, dropped: u64) {
        self.counters.dropped_slow.increment(dropped);
        self.count_for_app(slot, AppEvent::Drop, dropped);
        self.stats.publishes_dropped += dropped;
        if self.is_traced {
            self.trace_dropped(slot, dropped);
        }
    }

    fn room_for_untracked(&mut self, slot: u32) -> usize {
        match self.room_below(TRANSIENT_ROOM, slot) {
            // One batch can exceed the room even if the terminal keeps up, so write before dropping anything.
            0 => {
                self.write(slot);
                self.room_below(TRANSIENT_ROOM, slot)
            }
            room => room,
        }
    }

    /// Sends the other shards the QoS 0 messages of the last batch. `send` returns whether a shard's inbox had room.
    pub(crate) fn send_to_siblings(&mut self, mut send: impl FnMut(u16, Vec<ToShard>) -> bool) {
        for (index, messages) in self.siblings.take() {
            let len = messages.len() as u64;
            if !send(index, messages) {
                self.counters.dropped_shard_full.increment(len);
                self.stats.publishes_dropped += len;
            }
        }
    }
}
