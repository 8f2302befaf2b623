//! Passes the leader's deliveries to the sessions of this shard.

use cluster_proto::{
    Assignment, Epoch, PushHead, PushId, TerminalNo, TerminalSet,
    bundle::Bundle,
    link::{PushMetadata, SharedInFlight},
};
use fabric_core::link::shares::SHARED_WINDOW;
use fabric_core::mqtt::{MessageHandle as _, Queued};

use super::{Shard, Transport, to_hub};
use crate::{
    codec::Outgoing,
    messages::{BundleTimes, DirectPart, LinkNo, OwedPart, PushPart, ShardDelivery, ToHub},
    metadata::described,
    timing::Stamp,
};

/// A shard copies a message with at least this many targets, so that the cores do not contend for its reference count.
const OWN_COPY_FROM: u64 = 16;

impl<T: Transport> Shard<T> {
    /// Handles a delivery if it belongs to the current link and the lease still holds. The delivery may have waited in
    /// the inbox while the process was paused.
    pub(super) fn deliver(&mut self, link: LinkNo, delivery: ShardDelivery) {
        if link != self.linked.no {
            // The delivery belongs to an old link. If a newer link is ready, the edge's resume has already
            // told the leader what is missing. If not, tell the sessions that they have missed the delivery.
            if self.linked.no == LinkNo::default() {
                self.discard(&delivery);
            }
            return;
        }
        if !self.linked.shared.has_lease(self.now_ms) {
            self.deliver_series();
            self.discard(&delivery);
            // Discard all further deliveries of this link. The hub starts a new link, and the sessions then pull what
            // they have missed.
            self.linked.no = LinkNo::default();
            return self.tell_hub(ToHub::LeaseMissed(link));
        }
        match delivery {
            ShardDelivery::Push(part) => self.deliver_push(part),
            ShardDelivery::Bundle(times, parts) => self.deliver_bundle(times, &parts),
            ShardDelivery::Owed { no, epoch, pushes, live } => self.deliver_owed(no, epoch, pushes, live),
            ShardDelivery::Withdraw(push, targets) => self.withdraw(push, &targets),
            ShardDelivery::Shared(member, queued) => self.deliver_shared(member, queued),
            ShardDelivery::SharedBundle(all) => {
                for ((member, queued), message) in all.iter() {
                    let message = Some(Outgoing::new(message.decode()));
                    self.deliver_shared(*member, Queued { message, ..queued.clone() });
                }
            }
            ShardDelivery::WithdrawShared(held, assignment) => self.withdraw_shared(held, assignment),
            ShardDelivery::Reclaim(held, assignment) => self.reclaim(held, assignment),
            ShardDelivery::Rewind(targets) => targets.iter().for_each(|no| self.rewind(no)),
            ShardDelivery::Behind(targets) => targets.iter().for_each(|no| self.fall_behind(no)),
        }
    }

    /// Tells the target sessions that they have missed a delivery. QoS 0 messages are written even without a
    /// lease, and would otherwise overtake the missed pushes.
    #[cold]
    fn discard(&mut self, delivery: &ShardDelivery) {
        match delivery {
            ShardDelivery::Push(PushPart { targets, .. }) | ShardDelivery::Behind(targets) => {
                targets.iter().for_each(|no| self.miss_pushes(no));
            }
            ShardDelivery::Bundle(_, parts) => {
                parts.iter().filter_map(|(part, _)| part.target).for_each(|no| self.miss_pushes(no));
            }
            ShardDelivery::Owed { no, .. } => self.miss_pushes(*no),
            // QoS 0 messages need not be ordered after these.
            ShardDelivery::Withdraw(..)
            | ShardDelivery::Shared(..)
            | ShardDelivery::SharedBundle(_)
            | ShardDelivery::WithdrawShared(..)
            | ShardDelivery::Reclaim(..)
            | ShardDelivery::Rewind(_) => {}
        }
    }

    fn miss_pushes(&mut self, no: TerminalNo) {
        let Some(slot) = self.linked.slot_of(no) else { return };
        if let Some(connection) = self.connections.get_mut(slot as usize) {
            connection.session.miss_pushes();
        }
    }

    fn deliver_push(&mut self, mut part: PushPart) {
        if part.targets.len() >= OWN_COPY_FROM {
            part.message = part.message.as_ref().map(Outgoing::unshared);
        }
        if self.fits_a_series(&part) {
            return self.add_to_series(part);
        }
        self.deliver_series();
        part.targets.iter().for_each(|no| self.deliver_push_to(no, &part));
        if part.best_effort {
            if let Some(others) = &part.other_audience {
                part.targets |= &**others;
            }
            match &part.message {
                Some(message) => self.deliver_best_effort(
                    part.head.id(),
                    message.clone(),
                    part.head.expires_at_ms(),
                    |no| part.targets.contains(no),
                    part.muted.as_deref(),
                ),
                None => self.linked.await_payload_for_best_effort(
                    part.head.id(),
                    part.head.expires_at_ms(),
                    part.targets,
                    part.muted,
                ),
            }
        }
    }

    fn deliver_bundle(&mut self, times: BundleTimes, parts: &Bundle<DirectPart>) {
        let stamp = || Some(Stamp::new(times.accepted_ms, None));
        let mut next_ids = parts.heads().skip(1).map(|part| part.head.id());
        // The message of the previous entry, if this entry is the same push for another terminal.
        let mut previous: Option<Outgoing> = None;
        for (&DirectPart { head, expires_in_log, target, marked, best_effort }, encoded) in parts.iter() {
            let slot = target.and_then(|no| self.linked.slot_of(no));
            let plain = || Outgoing::stamped(encoded.decode(), stamp());
            let ahead_ms = times.ahead_ms.filter(|_| slot.is_some_and(|slot| self.wants_metadata(slot)));
            let message = match (previous.take(), ahead_ms) {
                (Some(same), _) if same.has_metadata() == ahead_ms.is_some() => same,
                (_, None) => plain(),
                (_, Some(ahead_ms)) => {
                    let in_log = PushHead::new(head.id(), expires_in_log).with_urgency(head.is_urgent());
                    let metadata = PushMetadata::of_bundled(in_log, times.accepted_in_log, ahead_ms);
                    described(encoded.decode(), stamp(), head.id(), Some(&metadata))
                }
            };
            if next_ids.next() == Some(head.id()) {
                previous = Some(message.clone());
            }
            let best_effort_copy = (best_effort && self.subscriptions.has_best_effort())
                .then(|| if message.has_metadata() { plain() } else { message.clone() });
            if let Some(slot) = slot {
                let queued = Queued { marked, ..Queued::new(head, Some(message)) };
                self.with_session(slot, |session, at, out| session.handle_push(at, queued, out));
            }
            if let Some(message) = best_effort_copy {
                self.deliver_best_effort(
                    head.id(),
                    message,
                    head.expires_at_ms(),
                    |no| target == Some(no),
                    None,
                );
            }
        }
    }

    fn deliver_push_to(&mut self, no: TerminalNo, part: &PushPart) {
        let Some(slot) = self.linked.slot_of(no) else { return };
        if part.message.is_none() {
            self.await_payload(part.head.id(), slot);
        }
        let message = part.message_for(|| self.wants_metadata(slot));
        let queued = Queued { marked: part.marked.contains(no), ..Queued::new(part.head, message) };
        self.with_session(slot, |session, at, out| session.handle_push(at, queued, out));
    }

    fn deliver_owed(&mut self, no: TerminalNo, epoch: Epoch, pushes: Vec<OwedPart>, live: bool) {
        let Some(slot) = self.linked.slot_of(no) else { return };
        let current = self.connections.get(slot as usize).and_then(|connection| connection.epoch);
        if current != Some(epoch) {
            return; // The page was requested by an earlier connection.
        }
        for owed in pushes.iter().filter(|owed| owed.message.is_none()) {
            self.await_payload(owed.head.id(), slot);
        }
        let wants_metadata = self.wants_metadata(slot);
        let queued = pushes.into_iter().map(|OwedPart { head, marked, dup, message, metadata }| {
            let message = match metadata.filter(|_| wants_metadata) {
                Some(metadata) => message.map(|plain| metadata.add_to(&plain)),
                None => message,
            };
            Queued { marked, dup, ..Queued::new(head, message) }
        });
        self.with_session(slot, |session, at, out| session.handle_owed(at, queued, live, out));
    }

    /// Makes the session pull, by passing it an empty page that is not the last.
    fn fall_behind(&mut self, no: TerminalNo) {
        if let Some(slot) = self.linked.slot_of(no) {
            self.with_session(slot, |session, at, out| session.handle_owed(at, [], false, out));
        }
    }

    fn rewind(&mut self, no: TerminalNo) {
        if let Some(slot) = self.linked.slot_of(no) {
            self.with_session(slot, |session, at, out| session.rewind(at, out));
        }
    }

    pub(super) fn withdraw(&mut self, push: PushId, targets: &TerminalSet) {
        for no in targets.iter() {
            if let Some(slot) = self.linked.slot_of(no) {
                self.with_session(slot, |session, at, out| session.withdraw(at, push, None, out));
            }
        }
    }

    /// Delivers a push to one member of a share. If the member is gone or cannot queue the push, a receipt
    /// gives it back to the leader.
    fn deliver_shared(&mut self, member: TerminalNo, queued: Queued<Outgoing>) {
        let Some(slot) = self.linked.slot_of(member) else {
            let Some(shared) = queued.shared else { return };
            let receipt = (queued.head.id(), shared.not_written_outcome(), shared.share);
            return to_hub::add_share_receipt(&mut self.to_hub, (member, None), Some(receipt));
        };
        if queued.message.is_none() {
            self.await_payload(queued.head.id(), slot);
        }
        self.with_session(slot, |session, at, out| session.handle_push(at, queued, out));
        // Report a low Receive Maximum now. Otherwise the leader would learn it only from the first acknowledgement.
        if let Some(connection) = self.connections.get_mut(slot as usize)
            && !std::mem::replace(&mut connection.has_had_shared, true)
            && let Some(most) =
                connection.session.receive_maximum().filter(|most| usize::from(*most) < SHARED_WINDOW)
        {
            to_hub::add_share_receipt(&mut self.to_hub, (member, Some(most)), None);
        }
    }

    fn withdraw_shared(&mut self, held: SharedInFlight, assignment: Option<Assignment>) {
        let SharedInFlight { push, share, member } = held;
        if let Some(slot) = self.linked.slot_of(member) {
            self.with_session(slot, |session, at, out| {
                session.withdraw_assigned(at, push, Some(share), assignment, out)
            });
        }
    }

    fn reclaim(&mut self, held: SharedInFlight, assignment: Option<Assignment>) {
        let SharedInFlight { push, share, member } = held;
        if let Some(slot) = self.linked.slot_of(member) {
            self.with_session(slot, |session, at, out| session.reclaim(at, push, share, assignment, out));
        }
    }

    pub(super) fn await_payload(&mut self, push: PushId, slot: u32) {
        let Some(serial) = self.connections.get(slot as usize).map(|connection| connection.serial) else {
            return;
        };
        self.linked.await_payload(push, slot, serial);
    }

    pub(super) fn fetch_payload(&mut self, slot: u32, push: PushId) {
        self.await_payload(push, slot);
        self.tell_hub(ToHub::FetchPayload { shard: self.index, push });
    }

    pub(super) fn payload(&mut self, push: PushId, message: Option<Outgoing>) {
        let Some(waiting) = self.linked.take_waiting(push) else { return };
        for (slot, serial) in waiting.connections {
            if self.connection(slot, serial).is_some() {
                let message = message.clone();
                self.with_session(slot, |session, at, out| session.handle_payload(at, push, message, out));
            }
        }
        if let (Some(expires_at_ms), Some(message)) = (waiting.best_effort, message) {
            let is_target = |no: TerminalNo| waiting.targets.contains(no);
            self.deliver_best_effort(push, message, expires_at_ms, is_target, waiting.muted.as_deref());
        }
    }
}
