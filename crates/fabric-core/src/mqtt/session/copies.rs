//! Writes the copies of a message (see [`crate::mqtt::copies`]), and gives their push one status.
//!
//! The message keeps one entry in the queue until its last copy is written. That entry has the packet id of
//! the next copy.
//!
//! The push is reported as delivered when the terminal has accepted every QoS 1 and 2 copy. It is reported as sent if
//! one copy was written and another is refused or abandoned.

use cluster_proto::{
    DropReason, EdgeMs, Message, Outcome, PushId, Qos, limits::WITHDRAWN_ACK_WAIT_S, link::Step,
};

use super::{
    Context, Live,
    flush::{Outgoing, TooLarge, is_forbidden},
    live::push_receipt,
};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment},
    copies::{self, Wanted},
    deliveries::{Origin, Waiting},
    held::{Matching, View, is_own},
    in_flight::{InFlight, Phase, Progress, PushCopy},
    packet::Ack,
};

impl Context {
    #[inline]
    pub(super) fn sends_copies(&self) -> bool {
        self.config.copy_per_subscription && self.version.is_v5()
    }
}

impl<M: MessageHandle> Live<M> {
    /// Returns whether an untracked message matches several non-shared subscriptions. If the session sends a copy per
    /// subscription, such a message must be queued, because copies are written only from the queue.
    #[inline(never)]
    pub(super) fn overlaps(&self, message: &Message, own: bool, matching: Matching) -> bool {
        matching != Matching::Shared
            && self.subscriptions.plain_matching(message, own || is_own(message, self.no)).nth(1).is_some()
    }

    /// Splits the message that has just left the queue, or writes its next copy. Returns the bytes written, or `None`
    /// if the message has no copies.
    #[inline(never)]
    pub(super) fn write_copy(
        &mut self,
        cx: &Context,
        at: Moment,
        waiting: &Waiting<M>,
        out: &mut Vec<Action<M>>,
    ) -> Option<usize> {
        let push = waiting.queued.head.id();
        let len = match self.next_copy(waiting.packet_id) {
            Some(next) if !matches!(next.1.progress, Progress::Resumed | Progress::Recorded { .. }) => {
                self.write_next(cx, at, waiting, next, out)
            }
            _ => self.split(waiting, out).then_some(0)?,
        };
        if let Some(next) = self.open_copies(push).iter().find(|entry| is_unwritten(entry)) {
            self.deliveries.put_back(Waiting { packet_id: Some(next.packet_id), ..waiting.clone() });
        }
        Some(len)
    }

    /// Puts the copies of a message into the window. Returns `false` if the message is not to be split.
    fn split(&mut self, waiting: &Waiting<M>, out: &mut Vec<Action<M>>) -> bool {
        let Some(message) = &waiting.queued.message else { return false };
        let has_copies = self.is_copy(waiting.packet_id);
        let mut begun = match has_copies {
            true => self.open_copies(waiting.queued.head.id()),
            false => Vec::from_iter(waiting.packet_id.and_then(|id| self.deliveries.window.get(id).copied())),
        };
        let mut wanted = copies::recorded(&self.subscriptions, self.no, waiting, &mut begun)
            .unwrap_or_else(|| copies::wanted(&self.subscriptions, self.no, waiting, 2));
        if wanted.is_empty() {
            if !has_copies {
                return false;
            }
            // The subscriptions have changed since an earlier connection split the push. Write a single copy.
            let View { identifiers, retain } =
                self.subscriptions.view_of_push(message.message(), self.no, None);
            let retain = retain || waiting.queued.head.id().is_retained();
            wanted.push(Wanted { identifier: identifiers.first().copied(), qos: waiting.qos, retain });
        }
        let entries = copies::claim(&mut self.deliveries.window, waiting, &wanted, &mut begun);
        self.deliveries.window.put_copies(&entries);
        for surplus in begun {
            self.end_exchange(surplus.packet_id, out);
        }
        true
    }

    fn write_next(
        &mut self,
        cx: &Context,
        at: Moment,
        waiting: &Waiting<M>,
        (entry, copy): (InFlight, PushCopy),
        out: &mut Vec<Action<M>>,
    ) -> usize {
        let Some(handle) = &waiting.queued.message else { return 0 };
        let (message, push) = (handle.message(), entry.push);
        let outgoing = Outgoing {
            push: Some(push).filter(|push| !push.is_retained()),
            message: handle.clone(),
            qos: entry.qos,
            dup: waiting.queued.dup,
            expires_at_ms: waiting.queued.head.expires_at_ms().if_ever(),
            view: View { identifiers: copy.identifier.into_iter().collect(), retain: copy.retain },
        };
        let given = if entry.qos == Qos::AtMostOnce { 0 } else { entry.packet_id };
        let is_refused =
            is_forbidden(cx, message, waiting.queued.marked) || self.extras.reserves(&message.topic);
        let delivery = match is_refused {
            true => Err(DropReason::Refused),
            false => self.delivery(cx, at, outgoing, given).map_err(|TooLarge| DropReason::TooLarge),
        };
        let (delivery, len) = match delivery {
            Ok(written) => written,
            Err(reason) => {
                let may_have_arrived = self.end_copies(push, out);
                if matches!(waiting.origin, Origin::Untracked { .. }) {
                    out.push(Action::Dropped(1));
                } else if !may_have_arrived {
                    self.skip(cx, (push, message.kind), reason, at.ms, out);
                }
                return 0;
            }
        };
        out.push(Action::Deliver(delivery));
        if given == 0 {
            self.deliveries.window.remove(entry.packet_id);
        } else if let Some(written) = self.deliveries.window.get_mut(given) {
            written.phase = Phase::Sent;
        }
        if copy.progress == Progress::Unwritten && waiting.qos == Qos::AtMostOnce {
            push_receipt(push, None, Outcome::Sent, out);
            self.set_progress(push, Progress::Settled);
        } else if copy.progress == Progress::Unwritten {
            self.set_progress(push, Progress::Written);
        }
        len
    }

    /// Handles the PUBACK or PUBREC for a copy of `push`. A copy's exchange continues only once all earlier copies are
    /// acknowledged.
    #[inline(never)]
    pub(super) fn answer_copy(&mut self, push: PushId, ack: Ack, out: &mut Vec<Action<M>>) {
        let entry = self.deliveries.window.get_mut(ack.packet_id);
        let Some(copy) = entry.and_then(|entry| entry.copy.as_mut()) else { return };
        copy.accepted = copy.accepted.or(Some(!ack.reason.is_error()));
        let is_only = copy.is_only;
        let is_first_refusal = copy.progress == Progress::Written && copy.accepted == Some(false);
        let progress = if is_first_refusal { Progress::Incomplete } else { copy.progress };
        self.set_progress(push, progress);
        let open = self.open_copies(push);
        // The loop below ends the refused copy's exchange, so a resumed session would not learn of the
        // refusal. Record it first.
        if is_first_refusal
            && self.is_persistent()
            && !push.is_retained()
            && let [_, .., last] = open.as_slice()
            && last.qos == Qos::ExactlyOnce
        {
            out.push(Action::Step { request: None, packet_id: last.packet_id, step: Step::MarkIncomplete });
        }
        let answers: Vec<bool> = open.iter().map_while(|entry| entry.copy?.accepted).collect();
        // Emit the receipt before the last exchange advances. The log then never has this push pending
        // without an open exchange, which would make the next connection deliver it again.
        if answers.len() == open.len() && progress != Progress::Settled {
            let outcome = match progress {
                Progress::Incomplete if is_only => Outcome::Dropped(DropReason::Refused),
                Progress::Incomplete => Outcome::Sent,
                _ => Outcome::Delivered,
            };
            push_receipt(push, None, outcome, out);
        }
        for (entry, is_accepted) in open.iter().zip(answers) {
            if is_accepted && entry.qos == Qos::ExactlyOnce {
                self.receive(entry.packet_id, out);
            } else {
                self.free_packet_id(entry.packet_id, out);
            }
        }
    }

    /// Like [`Self::withdraw`], for a push that is split into copies. Returns `false`, and does nothing, if the push
    /// has no open copies.
    pub(super) fn withdraw_copies(&mut self, now_ms: EdgeMs, push: PushId, out: &mut Vec<Action<M>>) -> bool {
        let open = self.open_copies(push);
        let Some(last) = open.last() else { return false };
        if is_unwritten(last) {
            self.deliveries.unqueue(push, None);
            if !self.end_copies(push, out) {
                push_receipt(push, None, Outcome::NotWritten, out);
            }
        } else if let Some(entry) = self.deliveries.window.get_mut(last.packet_id) {
            let now_s = (now_ms.0 / 1_000) as u32;
            if now_s.wrapping_sub(*entry.withdrawn_at_s.get_or_insert(now_s)) >= WITHDRAWN_ACK_WAIT_S {
                push_receipt(push, None, Outcome::Sent, out);
            }
        }
        true
    }

    /// Abandons the unwritten copies of a push that has left the queue. Returns whether the terminal may have received
    /// a copy; the push then counts as sent.
    pub(super) fn end_copies(&mut self, push: PushId, out: &mut Vec<Action<M>>) -> bool {
        let open = self.open_copies(push);
        let progress =
            open.first().and_then(|entry| entry.copy).map_or(Progress::Unwritten, |it| it.progress);
        if !matches!(progress, Progress::Unwritten | Progress::Settled) {
            push_receipt(push, None, Outcome::Sent, out);
        }
        self.set_progress(push, Progress::Settled);
        // End the last copy first. If the edge is lost midway, a resumed session finds no exchange for the
        // last copy, and concludes that the push is incomplete.
        for entry in open.iter().rev().filter(|entry| is_unwritten(entry)) {
            self.end_exchange(entry.packet_id, out);
        }
        progress != Progress::Unwritten
    }

    /// Finds the pushes for which the session has resumed several exchanges. Marks those exchanges as copies,
    /// and merges each push's queue entries into one.
    pub(super) fn gather_copies(&mut self) {
        let own = self.deliveries.window.iter().filter(|entry| entry.share.is_none());
        let pushes: Vec<PushId> = own.map(|entry| entry.push).collect();
        for entry in self.deliveries.window.iter_mut().filter(|entry| entry.share.is_none()) {
            if entry.copy.is_none() && pushes.iter().filter(|push| **push == entry.push).count() > 1 {
                let progress = Progress::Resumed;
                entry.copy = Some(PushCopy {
                    identifier: None,
                    retain: false,
                    is_only: false,
                    accepted: None,
                    progress,
                });
            }
        }
        for waiting in self.deliveries.queue.take() {
            let is_first = |other: &Waiting<M>| other.is(waiting.queued.head.id(), None);
            let first = self.deliveries.queue.iter().position(is_first).filter(|_| waiting.share().is_none());
            let queue = self.deliveries.queue.to_mut();
            match first {
                Some(first) => queue[first].qos = queue[first].qos.max(waiting.qos),
                None => queue.push_back(waiting),
            }
        }
    }

    /// Abandons the resumed QoS 1 copies of each push whose QoS 2 exchanges have all reached PUBREL, as
    /// happens after a recall. The Subscription Identifiers of the QoS 1 copies were not recorded. A resent
    /// copy could therefore get the identifier of a subscription that has already received the push with
    /// QoS 2.
    pub(super) fn end_recalled_copies(&mut self, out: &mut Vec<Action<M>>) {
        let has_ended = |entry: &&InFlight| {
            entry.phase == Phase::PubRelSent && entry.share.is_none() && !entry.push.is_retained()
        };
        let ended: Vec<PushId> = self.deliveries.window.iter().filter(has_ended).map(|it| it.push).collect();
        for push in ended {
            let open = self.open_copies(push);
            if !open.is_empty() && open.iter().all(|entry| entry.qos == Qos::AtLeastOnce) {
                self.deliveries.unqueue(push, None);
                self.end_copies(push, out);
            }
        }
    }

    /// Prepares the window for the end of the connection. Removes the open copies of `Settled` pushes. For any other
    /// push, once one copy is written, the rest count as written too.
    pub(super) fn leave_copies(&mut self) {
        let is_open_copy = |entry: &&InFlight| entry.copy.is_some() && entry.is_open();
        let open: Vec<InFlight> = self.deliveries.window.iter().filter(is_open_copy).copied().collect();
        for entry in open {
            match entry.copy.map(|copy| copy.progress) {
                Some(Progress::Written | Progress::Incomplete) => {
                    if let Some(entry) = self.deliveries.window.get_mut(entry.packet_id) {
                        entry.phase = Phase::Sent;
                    }
                }
                Some(Progress::Settled) => {
                    self.deliveries.window.remove(entry.packet_id);
                    if self.deliveries.queue.iter().any(|it| it.packet_id == Some(entry.packet_id)) {
                        self.deliveries.unqueue(entry.push, None);
                    }
                }
                Some(Progress::Unwritten | Progress::Resumed | Progress::Recorded { .. }) | None => {}
            }
        }
    }

    pub(super) fn is_copy(&self, packet_id: Option<u16>) -> bool {
        self.next_copy(packet_id).is_some()
    }

    fn next_copy(&self, packet_id: Option<u16>) -> Option<(InFlight, PushCopy)> {
        let entry = *self.deliveries.window.get(packet_id?)?;
        Some((entry, entry.copy?))
    }

    /// Returns the copies of a push whose exchanges have not advanced past their PUBLISH, in the order of writing.
    fn open_copies(&self, push: PushId) -> Vec<InFlight> {
        let is_open_copy = |entry: &&InFlight| entry.push == push && entry.copy.is_some() && entry.is_open();
        self.deliveries.window.iter().filter(is_open_copy).copied().collect()
    }

    fn set_progress(&mut self, push: PushId, progress: Progress) {
        let entries = self.deliveries.window.iter_mut().filter(|entry| entry.push == push);
        entries.filter_map(|entry| entry.copy.as_mut()).for_each(|copy| copy.progress = progress);
    }
}

fn is_unwritten(entry: &InFlight) -> bool {
    matches!(entry.phase, Phase::Begin(_) | Phase::Ready)
}
