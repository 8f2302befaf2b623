//! Passes the leader's deliveries, and QoS 0 messages, to the sessions of this shard.

use cluster_proto::{
    AppId, Assignment, EdgeMs, Epoch, PushId, TerminalNo, TerminalSet,
    bundle::Bundle,
    link::{Order, SharedInFlight},
};
use fabric_core::mqtt::{Matching, MessageHandle as _, Moment, Queued, Shown};

use super::{Peer, Shard, TRANSIENT_ROOM, Transport};
use crate::{
    codec::Outgoing,
    messages::{DirectPart, LinkNo, OwedPart, PushPart, ShardDelivery, ToHub, ToShard, Untracked},
    timing::Stamp,
};

/// Messages that are shown together: what is written for one terminal stays in the processor's cache.
const RUN_LEN_MAX: usize = 64;
/// A larger payload begins a run: a full one has room at a terminal that reads.
const RUN_PAYLOAD_LEN_MAX: usize = TRANSIENT_ROOM / RUN_LEN_MAX;
/// For this many terminals a shard copies a message, so that the cores do not contend for its reference count.
const OWN_COPY_FROM: u64 = 16;

/// A message without status, on its way to the subscribers of this shard.
#[derive(Debug)]
pub(super) struct Transient {
    pub(super) untracked: Untracked,
    /// The connection it was published over, if that is here.
    pub(super) publisher: Option<u32>,
}

impl Transient {
    /// One that was not published over a connection of this shard.
    pub(super) fn from_elsewhere(untracked: Untracked) -> Self {
        Self { untracked, publisher: None }
    }

    fn place(&self) -> (AppId, &str) {
        let message = self.untracked.message.message();
        (message.app, &message.topic)
    }

    fn is_on_topic_of(&self, other: &Self) -> bool {
        self.place() == other.place()
    }
}

impl<T: Transport> Shard<T> {
    /// Takes a delivery, if it is of the present link and the lease still holds: it may have waited in the inbox while
    /// the process was stopped.
    pub(super) fn deliver(&mut self, link: LinkNo, delivery: ShardDelivery) {
        if link != self.linked.no {
            return;
        }
        if !self.linked.shared.has_lease(self.now_ms) {
            // From here on nothing of this link is taken: what is dropped now comes again, in order, after Resume.
            self.linked.no = LinkNo::default();
            return self.tell_hub(ToHub::LeaseMissed(link));
        }
        match delivery {
            ShardDelivery::Push(part) => self.deliver_push(part),
            ShardDelivery::Bundle(accepted_ms, parts) => self.deliver_bundle(accepted_ms, &parts),
            ShardDelivery::Owed { no, epoch, pushes, live } => self.deliver_owed(no, epoch, pushes, live),
            ShardDelivery::Withdraw(push, targets) => self.withdraw(push, &targets),
            ShardDelivery::Shared(member, queued) => self.deliver_shared(member, queued),
            ShardDelivery::WithdrawShared(held, assignment) => self.withdraw_shared(held, assignment),
            ShardDelivery::Behind(targets) => targets.iter().for_each(|no| self.fall_behind(no)),
        }
    }

    fn deliver_push(&mut self, mut part: PushPart) {
        if part.targets.len() >= OWN_COPY_FROM {
            part.message = part.message.as_ref().map(Outgoing::unshared);
        }
        part.targets.iter().for_each(|no| self.deliver_push_to(no, &part));
        if part.best_effort {
            match &part.message {
                Some(message) => {
                    self.show_best_effort(part.head.id(), message.clone(), part.head.expires_at_ms())
                }
                None => {
                    self.linked.waiting.entry(part.head.id()).or_default().best_effort =
                        Some(part.head.expires_at_ms())
                }
            }
        }
    }

    fn deliver_bundle(&mut self, accepted_ms: EdgeMs, parts: &Bundle<DirectPart>) {
        for (&DirectPart { head, target, marked, best_effort }, message) in parts.iter() {
            let message = Outgoing::stamped(message.decode(), Some(Stamp::new(accepted_ms, None)));
            let shown = (best_effort && self.subscriptions.has_best_effort()).then(|| message.clone());
            if let Some(slot) = target.and_then(|no| self.linked.by_no.get(&no).copied()) {
                let queued = Queued { marked, ..Queued::new(head, Some(message)) };
                self.with_session(slot, |session, at, out| session.handle_push(at, queued, out));
            }
            if let Some(message) = shown {
                self.show_best_effort(head.id(), message, head.expires_at_ms());
            }
        }
    }

    fn deliver_push_to(&mut self, no: TerminalNo, part: &PushPart) {
        let Some(slot) = self.linked.by_no.get(&no).copied() else { return };
        if part.message.is_none() {
            self.await_payload(part.head.id(), slot);
        }
        let queued =
            Queued { marked: part.marked.contains(no), ..Queued::new(part.head, part.message.clone()) };
        self.with_session(slot, |session, at, out| session.handle_push(at, queued, out));
    }

    fn deliver_owed(&mut self, no: TerminalNo, epoch: Epoch, pushes: Vec<OwedPart>, live: bool) {
        let Some(slot) = self.linked.by_no.get(&no).copied() else { return };
        let current = self.connections.get(slot as usize).and_then(|connection| connection.epoch);
        if current != Some(epoch) {
            return; // asked for by an earlier connection
        }
        for owed in pushes.iter().filter(|owed| owed.message.is_none()) {
            self.await_payload(owed.head.id(), slot);
        }
        let queued = pushes.into_iter().map(|owed| Queued {
            marked: owed.marked,
            dup: owed.dup,
            ..Queued::new(owed.head, owed.message)
        });
        self.with_session(slot, |session, at, out| session.handle_owed(at, queued, live, out));
    }

    /// As after a page that is not the last, and brings nothing.
    fn fall_behind(&mut self, no: TerminalNo) {
        if let Some(slot) = self.linked.by_no.get(&no).copied() {
            self.with_session(slot, |session, at, out| session.handle_owed(at, [], false, out));
        }
    }

    pub(super) fn withdraw(&mut self, push: PushId, targets: &TerminalSet) {
        for no in targets.iter() {
            if let Some(slot) = self.linked.by_no.get(&no).copied() {
                self.with_session(slot, |session, at, out| session.withdraw(at, push, None, out));
            }
        }
    }

    /// The session returns the push if it cannot take it.
    fn deliver_shared(&mut self, member: TerminalNo, queued: Queued<Outgoing>) {
        let Some(slot) = self.linked.by_no.get(&member).copied() else {
            let Some(shared) = queued.shared else { return };
            return self.tell_hub(ToHub::ShareReceipt(queued.head.id(), shared.returned(), shared.share));
        };
        if queued.message.is_none() {
            self.await_payload(queued.head.id(), slot);
        }
        self.with_session(slot, |session, at, out| session.handle_push(at, queued, out));
    }

    fn withdraw_shared(&mut self, held: SharedInFlight, assignment: Option<Assignment>) {
        let SharedInFlight { push, share, member } = held;
        if let Some(slot) = self.linked.by_no.get(&member).copied() {
            self.with_session(slot, |session, at, out| {
                session.withdraw_assigned(at, push, Some(share), assignment, out)
            });
        }
    }

    // ------------------------------------------------------------ payloads

    pub(super) fn await_payload(&mut self, push: PushId, slot: u32) {
        let Some(serial) = self.connections.get(slot as usize).map(|connection| connection.serial) else {
            return;
        };
        self.linked.waiting.entry(push).or_default().connections.push((slot, serial));
    }

    pub(super) fn payload(&mut self, push: PushId, message: Option<Outgoing>) {
        let Some(waiting) = self.linked.waiting.remove(&push) else { return };
        for (slot, serial) in waiting.connections {
            if self.connection(slot, serial).is_some() {
                let message = message.clone();
                self.with_session(slot, |session, at, out| session.handle_payload(at, push, message, out));
            }
        }
        if let (Some(expires_at_ms), Some(message)) = (waiting.best_effort, message) {
            self.show_best_effort(push, message, expires_at_ms);
        }
    }

    /// Shows a push to those who are not in its audience, because this edge alone keeps their subscription.
    fn show_best_effort(&mut self, push: PushId, message: Outgoing, expires_at_ms: EdgeMs) {
        let expires_at_ms = Some(expires_at_ms);
        let order = Order::behind(push);
        let shown = Transient::from_elsewhere(Untracked { message, expires_at_ms, order });
        self.show_all(&[shown], Matching::BestEffort, |_, _| {});
    }

    // ------------------------------------------------------------ messages without status

    /// Takes a message for every matching subscriber of this shard; needs neither leader nor lease. It waits for others
    /// on its topic, at most until the end of the batch: see [`Shard::run`].
    pub(super) fn gather(&mut self, message: Transient) {
        let joins = self.run.len() < RUN_LEN_MAX
            && message.untracked.message.message().payload.len() <= RUN_PAYLOAD_LEN_MAX
            && self.run.first().is_some_and(|first| first.is_on_topic_of(&message));
        if !joins {
            self.show_run();
        }
        self.run.push(message);
    }

    /// Shows what was gathered; more may follow in this batch.
    pub(super) fn show_run(&mut self) {
        self.show_run_and(|_, _| {});
    }

    /// Shows what was gathered at the end of a batch: each subscriber is written to at once, while its bytes are in the
    /// processor's cache and their buffer can serve the next.
    pub(super) fn show_last_run(&mut self) {
        self.show_run_and(Self::write);
    }

    fn show_run_and(&mut self, then: impl FnMut(&mut Self, u32)) {
        if self.run.is_empty() {
            return;
        }
        let mut run = std::mem::take(&mut self.run);
        if self.subscribing.subscriptions() > 0 {
            self.show_to_pending(&run);
        }
        self.show_all(&run, Matching::Any, then);
        run.clear();
        debug_assert!(self.run.is_empty(), "being shown something makes no session publish");
        self.run = run;
    }

    /// Shows messages on one topic to every matching subscriber of this shard, once; `then` follows for each.
    fn show_all(&mut self, messages: &[Transient], matching: Matching, mut then: impl FnMut(&mut Self, u32)) {
        let Some(first) = messages.first() else { return };
        let (app, topic) = first.place();
        let mut slots = std::mem::take(&mut self.spare_slots);
        self.subscriptions.matching(app, topic, matching, &mut slots);
        for slot in slots.drain(..) {
            self.show(slot, messages, matching);
            then(self, slot);
        }
        self.spare_slots = slots;
    }

    /// Queues messages on one topic for the subscriptions that are being committed. Only one with a position can be known
    /// to follow a commit.
    fn show_to_pending(&mut self, messages: &[Transient]) {
        let mut slots = std::mem::take(&mut self.spare_slots);
        for message in messages.iter().filter(|message| message.untracked.order.is_set()) {
            let (app, topic) = message.place();
            self.subscribing.matching(app, topic, Matching::Pending, &mut slots);
            slots.drain(..).for_each(|slot| self.show_later(slot, message, Matching::Pending));
        }
        self.spare_slots = slots;
    }

    /// Shows a message to members of shares.
    pub(super) fn show_members(&mut self, message: Transient, members: &[TerminalNo]) {
        let message = [message];
        for no in members {
            if let Some(slot) = self.linked.by_no.get(no).copied() {
                self.show(slot, &message, Matching::Shared);
            }
        }
    }

    fn show(&mut self, slot: u32, messages: &[Transient], matching: Matching) {
        let mut dropped = 0;
        for transient in messages {
            let Transient { untracked: Untracked { message, expires_at_ms, order }, publisher } = transient;
            let own = *publisher == Some(slot);
            let at = Moment { ms: self.now_ms, room: self.room_to_show(slot) };
            let Some(connection) = self.connections.get_mut(slot as usize) else { break };
            if order.is_set() && connection.session.holds_back(at, message.message(), order.after) {
                self.show_later(slot, transient, matching);
                continue;
            }
            match connection.session.show(at, message, own, matching, *expires_at_ms) {
                Shown::Deliver(delivery) => {
                    if self.is_traced {
                        self.trace_shown(slot, &delivery);
                    }
                    self.put_delivery(slot, &delivery);
                    self.mark_dirty(slot);
                }
                Shown::Dropped => dropped += 1,
                Shown::NotWanted => {}
                Shown::Later => self.show_later(slot, transient, matching),
            }
        }
        if dropped > 0 {
            self.count_dropped(slot, dropped);
        }
    }

    fn show_later(&mut self, slot: u32, Transient { untracked, publisher }: &Transient, matching: Matching) {
        let Untracked { message, expires_at_ms, order } = untracked;
        let own = *publisher == Some(slot);
        self.with_session(slot, |session, at, out| {
            session.show_later(at, message, (own, matching), (*order, *expires_at_ms), out);
        });
    }

    pub(super) fn count_dropped(&mut self, slot: u32, dropped: u64) {
        self.counters.dropped_slow.increment(dropped);
        self.stats.publishes_dropped += dropped;
        if self.is_traced {
            self.trace_too_slow(slot, dropped);
        }
    }

    fn room_to_show(&mut self, slot: u32) -> usize {
        match self.room_below(TRANSIENT_ROOM, slot) {
            // What came in one batch may be more than that, for a terminal that reads as fast as it can.
            0 => {
                self.write(slot);
                self.room_below(TRANSIENT_ROOM, slot)
            }
            room => room,
        }
    }

    /// Sends the other shards the QoS 0 messages of the last batch. `send` returns whether a shard's inbox had room.
    pub(crate) fn send_to_peers(&mut self, mut send: impl FnMut(u16, Vec<ToShard>) -> bool) {
        for Peer { index, messages, .. } in self.peers.iter_mut().filter(|peer| !peer.messages.is_empty()) {
            let len = messages.len() as u64;
            if !send(*index, std::mem::take(messages)) {
                self.counters.dropped_shard_full.increment(len);
                self.stats.publishes_dropped += len;
            }
        }
    }
}
