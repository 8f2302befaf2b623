//! Writes queued deliveries, as far as the in-flight window and the connection's output buffer allow.

use std::borrow::Borrow;

use cluster_proto::{DropReason, EdgeMs, Message, Outcome, PushId, PushKind, Qos, link::Step};

use super::{
    Context, Live, extras::Extras, live::push_receipt, order::awaits_suback, retained_first::is_held,
};
use crate::mqtt::{
    action::{Action, Delivery, MessageHandle, Moment, Queued, Shared},
    aliases, copies,
    deliveries::{Feed, Metadata, Origin, Waiting},
    held::{Matching, View},
    in_flight::Phase,
    size::{OwnProperties, publish_len},
};

/// A PUBLISH whose QoS and subscription options are decided.
pub(super) struct Outgoing<M> {
    /// `None` for a retained message or a message without status.
    pub(super) push: Option<PushId>,
    pub(super) message: M,
    pub(super) qos: Qos,
    pub(super) dup: bool,
    pub(super) expires_at_ms: Option<EdgeMs>,
    pub(super) view: View,
}

/// The PUBLISH exceeds the terminal's Maximum Packet Size ([MQTT-3.1.2-24]).
pub(super) struct TooLarge;

impl<M: MessageHandle> Live<M> {
    /// Returns whether the front of the queue could be written if the connection had room.
    pub(super) fn has_waiting(&self) -> bool {
        let Some(next) = self.deliveries.queue.front().filter(|next| next.has_message()) else {
            return false;
        };
        match (next.qos, next.packet_id) {
            _ if awaits_suback(next, &self.pending) || self.awaits_retained(next) => false,
            _ if self.deliveries.window.awaits_abandoned(next.queued.head.id()) => false,
            _ if self.awaits_drop(next) || next.metadata != Metadata::Ready || next.is_template() => false,
            (Qos::AtMostOnce, _) => true,
            (_, Some(packet_id)) => self.deliveries.window.may_write(packet_id),
            (Qos::ExactlyOnce, None) if self.is_persistent() => false,
            (qos, None) => self.deliveries.window.has_room_for(next.share(), qos),
        }
    }

    pub(super) fn is_pull_delayed(&self) -> bool {
        self.skipped.as_ref().is_some_and(|skipped| skipped.delays_pull)
    }

    pub(super) fn pull(&mut self, out: &mut Vec<Action<M>>) {
        if self.deliveries.feed == Feed::Behind
            && !self.is_pull_delayed()
            && let Some(max) = self.deliveries.next_pull()
        {
            out.push(Action::Pull { after: self.deliveries.after, max });
        }
    }

    /// Writes queued deliveries in order while the window and `at.room` allow, then requests any pages that are due.
    #[inline]
    pub(super) fn flush(&mut self, cx: &Context, at: Moment, out: &mut Vec<Action<M>>) {
        if !self.deliveries.queue.is_empty() {
            self.write_queued(cx, at, out);
        }
        self.pull(out);
        self.ask_retained(out);
    }

    /// Queues dispatched pushes for the terminal itself, and flushes. An ordinary QoS 1 push may bypass the queue if
    /// nothing has to precede it.
    pub(super) fn take_pushes(
        &mut self,
        cx: &Context,
        mut at: Moment,
        mut pushes: impl ExactSizeIterator<Item = Queued<M>>,
        out: &mut Vec<Action<M>>,
    ) {
        let is_open = !cx.awaits_permissions && self.pending.is_empty() && !self.holds_for_retained();
        // A terminal that has fallen behind pulls the rest.
        while let Some(queued) = pushes.next().filter(|queued| self.deliveries.is_live_for(queued.head)) {
            debug_assert!(queued.shared.is_none());
            let waiting = self.waiting(queued);
            let may_write = is_open && at.room > 0 && self.skipped.is_none() && !waiting.is_expired(at.ms);
            if may_write
                && waiting.qos == Qos::AtLeastOnce
                && waiting.metadata == Metadata::Ready
                && !waiting.is_template()
                && self.deliveries.bypass_queue(waiting.queued.head)
            {
                debug_assert!(waiting.has_message(), "a push has QoS 0 until its message arrives");
                self.deliveries.window.reserve(pushes.len() + 1);
                at.room = at.room.saturating_sub(self.write(cx, at, waiting, out));
            } else {
                self.deliveries.push_live(waiting);
            }
        }
        self.flush(cx, at, out);
    }

    fn write_queued(&mut self, cx: &Context, at: Moment, out: &mut Vec<Action<M>>) {
        self.drop_front(cx, at, out);
        self.place_retained();
        if self.extras == Extras::Metadata {
            self.request_metadata(out);
        }
        self.begin_ahead(cx, at, out);
        let mut room = if cx.awaits_permissions { 0 } else { at.room };
        while room > 0 && self.has_waiting() {
            let Some(waiting) = self.deliveries.pop() else { break };
            room = room.saturating_sub(self.write(cx, at, waiting, out));
            self.drop_front(cx, at, out);
        }
        // Dropped deliveries may have made room in the window.
        self.begin_ahead(cx, at, out);
        self.request_values(out);
        if let Some(push) = self.deliveries.next_fetch() {
            out.push(Action::FetchPayload(push));
        }
    }

    /// Writes the QoS 0 messages at the front of the queue, up to the first push or retained message.
    pub(super) fn write_transients(&mut self, cx: &Context, at: Moment, out: &mut Vec<Action<M>>) {
        let is_transient = |next: &Waiting<M>| match next.origin {
            Origin::Untracked { matching, .. } => matching != Matching::BestEffort,
            _ => false,
        };
        let mut room = if cx.awaits_permissions { 0 } else { at.room };
        while room > 0 && self.deliveries.queue.front().is_some_and(is_transient) && self.has_waiting() {
            let Some(waiting) = self.deliveries.pop() else { break };
            room = room.saturating_sub(self.write(cx, at, waiting, out));
            self.drop_front(cx, at, out);
        }
    }

    /// Starts to commit the QoS 2 exchanges of queued deliveries before their turn to be written, so that the
    /// commits overlap. Leaves room in the window for the QoS 1 deliveries in front of them.
    ///
    /// If the edge is lost, the next connection resumes recorded exchanges before anything else. To keep the order
    /// (I12), no exchange is begun behind a push that gets no packet id (QoS 0, expired, or QoS 2 and too large): until
    /// that push is settled, the next connection could still receive it. Nor is a push's exchange begun behind a
    /// retained message with QoS 0 or 1, which the next connection would fetch only after resuming the exchange.
    #[inline]
    fn begin_ahead(&mut self, cx: &Context, at: Moment, out: &mut Vec<Action<M>>) {
        if self.deliveries.unbegun && self.is_persistent() {
            self.begin_exchanges(cx, at, out);
        }
    }

    /// Does the work of [`Self::begin_ahead`]. It is a separate function so that only the check is inlined:
    /// most flushes have no QoS 2 delivery.
    #[inline(never)]
    fn begin_exchanges(&mut self, cx: &Context, at: Moment, out: &mut Vec<Action<M>>) {
        let Some(no) = self.no else { return };
        let mut room = self.deliveries.window.room();
        let asks = self.asks.as_deref().filter(|_| self.holds_for_retained());
        let mut retained_behind = self.deliveries.retained_len();
        let mut follows_retained = false;
        let deliveries = &mut self.deliveries;
        let requests = &mut self.requests;
        for waiting in deliveries.queue.iter_mut() {
            if room == 0 || awaits_suback(waiting, &self.pending) {
                return;
            }
            retained_behind = retained_behind.saturating_sub(u16::from(waiting.is_retained_copy()));
            if asks.is_some_and(|asks| is_held(asks, &self.subscriptions, waiting, retained_behind)) {
                return;
            }
            let Some(message) = &waiting.queued.message else { return };
            if waiting.packet_id.is_some() {
                continue;
            }
            follows_retained |= waiting.qos != Qos::ExactlyOnce
                && matches!(waiting.origin, Origin::Retained(_) | Origin::Trailing(_));
            let takes_no_place = waiting.qos == Qos::AtMostOnce
                || waiting.is_expired(at.ms)
                || (waiting.qos == Qos::ExactlyOnce
                    && len_min(cx, message, waiting) > self.packet_len_max as usize);
            match waiting.origin {
                Origin::Push if takes_no_place => return,
                Origin::Push if follows_retained && waiting.qos == Qos::ExactlyOnce => return,
                _ if takes_no_place => continue,
                _ => {}
            }
            if waiting.qos == Qos::ExactlyOnce && cx.sends_copies() {
                // Even a single copy is recorded with its identifier. Otherwise a resumed session could
                // attribute the exchange to a subscription that was added later.
                let wanted = copies::wanted(&self.subscriptions, Some(no), waiting, 1);
                // Copies may overfill the window, but not if QoS 1 deliveries in front of them still need
                // room in it.
                if wanted.len() > room && room < deliveries.window.room() {
                    return;
                }
                if !wanted.is_empty() {
                    copies::begin(&mut deliveries.window, waiting, &wanted, requests.next(), out);
                    room = room.saturating_sub(wanted.len());
                    continue;
                }
            }
            if waiting.qos == Qos::ExactlyOnce {
                let push = waiting.queued.head.id();
                let share = waiting.share();
                let request = requests.next();
                let packet_id = deliveries.window.claim(push, share, waiting.qos, Phase::Begin(request));
                waiting.packet_id = Some(packet_id);
                let step = Step::Begin { push, target: share.unwrap_or(no) };
                out.push(Action::Step { request: Some(request), packet_id, step });
            }
            room -= 1;
        }
        deliveries.unbegun = false;
    }

    /// Drops expired entries from the front of the queue (I3); the leader settles expired pushes. Also drops QoS 2
    /// deliveries that were never begun because they are too large.
    pub(super) fn drop_front(&mut self, cx: &Context, at: Moment, out: &mut Vec<Action<M>>) {
        while let Some(next) = self.deliveries.queue.front() {
            let unbegun = next.qos == Qos::ExactlyOnce && next.packet_id.is_none() && self.is_persistent();
            let message = next.queued.message.as_ref().filter(|_| unbegun && !self.awaits_drop(next));
            let too_large =
                message.is_some_and(|message| len_min(cx, message, next) > self.packet_len_max as usize);
            if !too_large && !next.is_expired(at.ms) {
                return;
            }
            let Some(waiting) = self.deliveries.pop() else { return };
            if let Some(topic) = waiting.retained_topic() {
                self.asks.iter_mut().for_each(|asks| asks.unqueued(topic));
            }
            if self.is_copy(waiting.packet_id) {
                self.end_copies(waiting.queued.head.id(), out);
            } else if let Some(packet_id) = waiting.packet_id {
                self.free_packet_id(packet_id, out);
            } else if matches!(waiting.origin, Origin::Untracked { .. }) {
                out.push(Action::Dropped(1));
            } else if let Some(message) = waiting.queued.message.as_ref().filter(|_| too_large) {
                let (push, reason) = (waiting.queued.head.id(), DropReason::TooLarge);
                match waiting.share() {
                    None => self.skip(cx, (push, message.message().kind), reason, at.ms, out),
                    share => push_receipt(push, share, Outcome::Dropped(reason), out),
                }
            }
        }
    }

    /// Writes one delivery, and returns its size in bytes, or 0 if nothing was written.
    fn write(&mut self, cx: &Context, at: Moment, waiting: Waiting<M>, out: &mut Vec<Action<M>>) -> usize {
        if (cx.sends_copies() || (waiting.origin == Origin::Resumed && self.is_copy(waiting.packet_id)))
            && let Some(len) = self.write_copy(cx, at, &waiting, out)
        {
            return len;
        }
        let Waiting { queued, qos, packet_id, origin, .. } = waiting;
        let Queued { head, message: Some(message), dup, shared, marked } = queued else { return 0 };
        let push = head.id();
        let expires_at_ms = head.expires_at_ms().if_ever();
        let Some(view) = self.view(message.message(), origin, push, shared) else { return 0 };
        let share = shared.map(|shared| shared.share);
        let tracked = Some(push).filter(|push| !push.is_retained());
        let is_refused =
            is_forbidden(cx, message.message(), marked) || self.extras.reserves(&message.message().topic);
        let kind = message.message().kind;
        let outgoing = Outgoing { push: tracked, message, qos, dup, expires_at_ms, view };
        let deliveries = &mut self.deliveries;
        let recorded = packet_id.is_some();
        let given = match (qos, packet_id) {
            (Qos::AtMostOnce, _) => 0,
            (_, Some(packet_id)) => packet_id,
            (_, None) => deliveries.window.claim(push, share, qos, Phase::Sent),
        };
        let delivery = match is_refused {
            true => Err(DropReason::Refused),
            false => self.delivery(cx, at, outgoing, given).map_err(|TooLarge| DropReason::TooLarge),
        };
        match delivery {
            Ok((delivery, len)) => {
                out.push(Action::Deliver(delivery));
                if given == 0 {
                    push_receipt(push, share, Outcome::Sent, out);
                } else if recorded && let Some(entry) = self.deliveries.window.get_mut(given) {
                    entry.phase = Phase::Sent;
                }
                len
            }
            Err(_) if matches!(origin, Origin::Untracked { .. }) => {
                out.push(Action::Dropped(1));
                0
            }
            Err(reason) => {
                // If this member may not receive a share's push, it gives the push back for another member. The
                // push is dropped instead if an earlier connection may already have written it.
                let is_resumed =
                    recorded && self.deliveries.window.get_mut(given).is_some_and(|entry| entry.resumed);
                let returned = shared.filter(|_| is_refused && !is_resumed).map(Shared::not_written_outcome);
                if recorded {
                    self.end_exchange(given, out);
                } else if given != 0 {
                    self.deliveries.window.remove(given);
                }
                // A PUBLISH that is too large is dropped, and later deliveries continue ([MQTT-3.1.2-25]).
                match share {
                    None => self.skip(cx, (push, kind), reason, at.ms, out),
                    Some(_) => push_receipt(push, share, returned.unwrap_or(Outcome::Dropped(reason)), out),
                }
                0
            }
        }
    }

    /// Returns the Subscription Identifiers and RETAIN flag for a queued message, or `None` if it has no status and is
    /// no longer wanted. For a retained message, also records in `asks` that it has left the queue.
    fn view(
        &mut self,
        message: &Message,
        origin: Origin,
        push: PushId,
        shared: Option<Shared>,
    ) -> Option<View> {
        Some(match origin {
            Origin::Retained(identifier) => {
                self.asks.iter_mut().for_each(|asks| asks.written(&message.topic));
                View { identifiers: identifier.into_iter().collect(), retain: true }
            }
            Origin::Trailing(identifier) => {
                self.asks.iter_mut().for_each(|asks| asks.unqueued(&message.topic));
                let identifiers = (identifier != 0).then_some(identifier).into_iter().collect();
                View { identifiers, retain: true }
            }
            Origin::Untracked { own, matching, .. } => {
                self.subscriptions.view_of_untracked(message, self.no, own, matching)?
            }
            // A resumed retained message keeps its RETAIN flag ([MQTT-3.3.1-8]).
            Origin::Resumed if push.is_retained() => {
                View { retain: true, ..self.subscriptions.view_of_push(message, self.no, shared) }
            }
            Origin::Resumed | Origin::Push => self.subscriptions.view_of_push(message, self.no, shared),
        })
    }

    /// Completes a PUBLISH with its per-terminal properties, such as the Topic Alias, and returns it with its size in
    /// bytes. Every delivery passes through here.
    #[inline(always)]
    pub(super) fn delivery<H: Borrow<M>>(
        &mut self,
        cx: &Context,
        at: Moment,
        outgoing: Outgoing<H>,
        packet_id: u16,
    ) -> Result<(Delivery<H>, usize), TooLarge> {
        let Outgoing { push, message: handle, qos, dup, expires_at_ms, view } = outgoing;
        let (message, id) = (handle.borrow().message(), push.unwrap_or_default());
        let (push, masks_metadata) = self.extras.own_properties(push, message);
        let subscription_ids = if cx.version.is_v5() { view.identifiers } else { Box::default() };
        let alias = aliases::find(self.aliases.as_deref(), &message.topic, self.alias_maximum);
        let expires_at_ms = expires_at_ms.filter(|_| message.tells_expiry);
        let has_expiry = expires_at_ms.is_some();
        let own = OwnProperties { subscription_ids: &subscription_ids, alias, push, masks_metadata };
        let len = publish_len(message, cx.version, qos, has_expiry, own);
        if len > self.packet_len_max as usize {
            return Err(TooLarge);
        }
        aliases::give(&mut self.aliases, alias, &message.topic);
        let expiry_s = remaining_s(at, expires_at_ms);
        let message = handle;
        let dup = dup && packet_id != 0;
        let retain = view.retain;
        Ok((
            Delivery {
                message,
                qos,
                packet_id,
                dup,
                expiry_s,
                subscription_ids,
                retain,
                alias,
                push,
                masks_metadata,
                id,
            },
            len,
        ))
    }

    /// Creates the queue entry for a push, with its effective QoS if its message has arrived.
    #[inline]
    pub(super) fn waiting(&self, queued: Queued<M>) -> Waiting<M> {
        let qos = self.qos_of(&queued);
        // Clear DUP for a QoS 2 push of a persistent session. Its exchange is committed before the PUBLISH is written,
        // so a push without an exchange to resume was never sent with QoS 2 in this session.
        let dup = queued.dup && !(qos == Qos::ExactlyOnce && self.is_persistent());
        let metadata = match self.extras.metadata_of(queued.head.id()) {
            Metadata::Missing if queued.message.as_ref().is_some_and(M::has_metadata) => Metadata::Ready,
            other => other,
        };
        Waiting { queued: Queued { dup, ..queued }, qos, packet_id: None, origin: Origin::Push, metadata }
    }

    pub(super) fn qos_of(&self, queued: &Queued<M>) -> Qos {
        debug_assert!(!queued.head.id().is_retained(), "retained messages are queued with their QoS");
        let Some(message) = &queued.message else { return Qos::AtMostOnce };
        self.subscriptions.effective_qos(message.message(), self.no, queued.marked, queued.shared)
    }
}

/// Returns whether the permissions forbid a message. Every path to the terminal checks this, because a subscription may
/// be older than the current rules or credential. For `marked`, see [`Queued::marked`].
#[inline]
pub(super) fn is_forbidden(cx: &Context, message: &Message, marked: bool) -> bool {
    (message.kind == PushKind::Topic || marked)
        && cx.grant.as_ref().is_some_and(|grant| !grant.permissions.may_receive(&message.topic))
}

/// Returns the size of a PUBLISH without its per-terminal properties, such as Subscription Identifiers and
/// the Topic Alias. If even this size is too large, no QoS 2 exchange is begun for the message.
pub(super) fn len_min<M: MessageHandle>(cx: &Context, message: &M, waiting: &Waiting<M>) -> usize {
    let has_expiry = waiting.queued.head.expires_at_ms() != EdgeMs::NEVER && message.message().tells_expiry;
    publish_len(message.message(), cx.version, waiting.qos, has_expiry, OwnProperties::default())
}

/// Returns the remaining Message Expiry Interval, rounded up. It is at least 1, even for a QoS 2 exchange that
/// continues after its expiry.
fn remaining_s(at: Moment, expires_at_ms: Option<EdgeMs>) -> Option<u32> {
    let remaining_ms = expires_at_ms?.ms_since(at.ms);
    Some(u32::try_from(remaining_ms.div_ceil(1_000)).unwrap_or(u32::MAX).max(1))
}
