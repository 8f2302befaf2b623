//! Ensures that packets take effect in the order in which the terminal sent them.
//!
//! Publishes and subscription changes reach the leader on separate streams, and some never leave the edge. A packet
//! that could overtake an earlier one is therefore deferred until the earlier one has its response. The packets behind
//! it wait too, except pings and acknowledgements of deliveries.
//!
//! QoS 1 and 2 messages reach subscribers through the log, while QoS 0 messages normally take a faster, direct route.
//! With `ordered_qos0`, a QoS 0 message that could overtake a logged one goes through the log too: see
//! [`super::sequence`].

use std::collections::VecDeque;

use cluster_proto::{Message, PushId, PushKind};

use super::{
    Context, Live, Session,
    pending::{Deferred, Pending},
};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment},
    deliveries::{Origin, Waiting},
    held::is_own,
    packet::{Publish, Subscribe, Unsubscribe},
    reason::CloseCause,
};

/// Once more pairs of filter and topic than this are compared for one packet, its other filters are assumed to match.
const COMPARED_MAX: usize = 64 * 1024;

impl<M: MessageHandle> Session<M> {
    /// Sets whether the cluster supports [`Action::RelayInOrder`].
    #[inline]
    pub fn support_order(&mut self, is_supported: bool) {
        if let Some((_, live)) = self.live_mut() {
            live.sequence.is_supported = is_supported;
        }
    }

    /// Sets whether the edge is near its limit of uncommitted messages. While it is, each PUBLISH waits until
    /// the connection's earlier ones are committed.
    #[inline]
    pub fn set_lane_full(&mut self, is_full: bool) {
        if let Some((_, live)) = self.live_mut() {
            live.sequence.is_lane_full = is_full;
        }
    }

    /// Orders this connection's messages after an earlier connection's will or messages, which may still be in transit.
    pub fn follow_earlier_connection(&mut self) {
        if let Some((_, live)) = self.live_mut() {
            live.sequence.entered_log();
        }
    }

    /// Prepares for a takeover, kick or redirect: from now on, packets are handled without waiting for the
    /// responses to earlier ones. Returns whether the session was live. The caller then reads the packets
    /// that have already arrived, because the last may be a DISCONNECT, and closes the connection.
    pub fn stop_deferring(&mut self, at: Moment, out: &mut Vec<Action<M>>) -> bool {
        let Some((cx, live)) = self.live_mut() else { return false };
        live.has_stopped_deferring = true;
        let result = live.handle_deferred(cx, at, out);
        self.end_if_err(result, out);
        true
    }
}

impl<M: MessageHandle> Live<M> {
    pub(super) fn publish_in_turn(
        &mut self,
        cx: &Context,
        at: Moment,
        publish: Box<Publish>,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        if self.has_stopped_deferring || !self.must_defer(&publish) {
            return self.handle_publish(cx, at, publish, out);
        }
        self.deferred = Some(Box::new(Deferred::Publish(publish)));
        Ok(())
    }

    fn must_defer(&self, publish: &Publish) -> bool {
        !self.pending.is_empty() || (self.sequence.must_defer(publish) && self.inbound.waiting() > 0)
    }

    pub(super) fn subscribe_in_turn(
        &mut self,
        cx: &Context,
        at: Moment,
        subscribe: Subscribe,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        let follows: Vec<_> = self.follows(subscribe.filters.iter().map(|asked| &*asked.filter)).collect();
        let waits = follows.contains(&true) || self.may_need_freed_places(cx, follows.len());
        if !waits || self.has_stopped_deferring || self.is_in_use(cx, subscribe.packet_id) {
            return self.handle_subscribe(cx, at, subscribe, &follows, out);
        }
        self.deferred = Some(Box::new(Deferred::Subscribe(subscribe, follows)));
        Ok(())
    }

    pub(super) fn unsubscribe_in_turn(
        &mut self,
        cx: &Context,
        unsubscribe: Unsubscribe,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        let follows = self.follows(unsubscribe.filters.iter().map(String::as_str)).any(|follows| follows);
        let waits = follows || self.awaits_confirmation();
        if !waits || self.has_stopped_deferring || self.is_in_use(cx, unsubscribe.packet_id) {
            return self.handle_unsubscribe(cx, unsubscribe, out);
        }
        self.deferred = Some(Box::new(Deferred::Unsubscribe(unsubscribe)));
        Ok(())
    }

    fn awaits_confirmation(&self) -> bool {
        self.pending.iter().any(Pending::awaits_confirmation)
    }

    /// Returns, for each filter, whether it may match a PUBLISH that waits for its response.
    fn follows<'a>(&self, filters: impl Iterator<Item = &'a str>) -> impl Iterator<Item = bool> {
        let waiting = self.inbound.waiting();
        filters.enumerate().map(move |(n, filter)| n * waiting > COMPARED_MAX || self.inbound.matches(filter))
    }

    /// Handles the deferred packet, if the responses that it waited for have arrived.
    pub(super) fn handle_deferred(
        &mut self,
        cx: &Context,
        at: Moment,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        let is_due = self.deferred.as_deref().is_some_and(|deferred| match deferred {
            _ if self.has_stopped_deferring => true,
            Deferred::Publish(publish) => !self.must_defer(publish),
            Deferred::Subscribe(..) => self.inbound.waiting() == 0 && self.pending.is_empty(),
            Deferred::Unsubscribe(_) => self.inbound.waiting() == 0 && !self.awaits_confirmation(),
        });
        match self.deferred.take_if(|_| is_due).map(|due| *due) {
            Some(Deferred::Publish(publish)) => self.handle_publish(cx, at, publish, out),
            Some(Deferred::Subscribe(subscribe, follows)) => {
                self.handle_subscribe(cx, at, subscribe, &follows, out)
            }
            Some(Deferred::Unsubscribe(unsubscribe)) => self.handle_unsubscribe(cx, unsubscribe, out),
            None => Ok(()),
        }
    }

    /// Returns the queue indices of the pushes that may get a different QoS from new subscriptions. Call it before
    /// those subscriptions are added. `committed` is the last push before their commit. A push up to `committed` keeps
    /// its QoS if an existing replicated subscription matches it.
    pub(super) fn places_to_decide(&self, committed: PushId) -> Vec<usize> {
        let is_of_older = |waiting: &Waiting<M>| {
            let message = waiting.queued.message.as_ref().map(M::message);
            waiting.queued.head.id() <= committed
                && message.is_some_and(|it| self.subscriptions.wants_with_status(it, is_own(it, self.no)))
        };
        let places = self.deliveries.queue.iter().enumerate();
        places.filter(|(_, it)| is_undecided(it) && !is_of_older(it)).map(|(place, _)| place).collect()
    }

    /// Recomputes the QoS of the pushes at `places` after new subscriptions have taken effect ([MQTT-3.8.4-8]).
    pub(super) fn decide_again(&mut self, places: Vec<usize>) {
        for place in places {
            let Waiting { queued, metadata, .. } = self.deliveries.queue[place].clone();
            self.deliveries.queue.to_mut()[place] = Waiting { metadata, ..self.waiting(queued) };
            self.deliveries.unbegun = true;
        }
    }
}

/// Returns whether `waiting` is an early message or a push without a packet id, and may match a pending SUBSCRIBE. It
/// is then written after the leader's response, with the new subscription's options ([MQTT-3.3.4-3], [MQTT-3.3.1-13]).
pub(super) fn awaits_suback<M: MessageHandle>(waiting: &Waiting<M>, pending: &VecDeque<Pending>) -> bool {
    let is_asked_for = |message: &Message| {
        message.kind == PushKind::Topic && pending.iter().any(|pending| pending.matches(&message.topic))
    };
    !pending.is_empty()
        && (is_undecided(waiting) || waiting.is_early())
        && waiting.queued.message.as_ref().is_some_and(|message| is_asked_for(message.message()))
}

fn is_undecided<M>(waiting: &Waiting<M>) -> bool {
    waiting.origin == Origin::Push && waiting.packet_id.is_none()
}
