//! Handles SUBSCRIBE and UNSUBSCRIBE.
//!
//! A subscription that can put the session into a push's audience is replicated before SUBACK. Most QoS 0 subscriptions
//! of non-persistent sessions are best effort: they exist only on this edge. The leader sends an edge only the messages
//! that match the edge's filters. The SUBACK of a best-effort subscription therefore waits until the leader, if there
//! is one, confirms that it has the filter.

use std::collections::BTreeSet;

use cluster_proto::{
    Qos,
    limits::SUBSCRIPTIONS_PER_PART_MAX,
    link::{SubscriptionOptions, WillFate},
};

use super::{
    Changed, Context, Live, Session, bridge,
    pending::{Adding, Change, Pending, REQUESTS_MAX, RequestResult},
    retain::UPTO_NOW,
};
use crate::{
    mqtt::{
        action::{Action, MessageHandle, Moment, RequestNo},
        held::ActiveSubscription,
        packet::{Codes, Packet, Subscribe, SubscribeFilter, Unsubscribe},
        reason::{self, CloseCause, Reason},
        size::codes_len,
    },
    subscriptions::{Filter, filter},
};

impl<M: MessageHandle> Session<M> {
    /// Sets whether there is a leader to answer [`Action::ConfirmFilters`].
    pub fn set_confirms_filters(&mut self, confirms_filters: bool) {
        if let Some((_, live)) = self.live_mut() {
            live.confirms_filters = confirms_filters;
        }
    }

    /// Returns whether the session's first best-effort subscription still waits for the leader's
    /// confirmation. If so, the caller must give the session no best-effort copy of a push. The leader may
    /// have dispatched the push before it knew this connection, and so without listing the terminal as a
    /// target even if it is in the audience. The terminal would then get the push twice.
    pub fn awaits_first_confirmation(&self) -> bool {
        self.live().is_some_and(|live| live.is_first_confirmed == Some(false))
    }
}

impl<M: MessageHandle> Live<M> {
    /// Handles a SUBSCRIBE. For `follows`, see [`super::pending::Deferred::Subscribe`].
    pub(super) fn handle_subscribe(
        &mut self,
        cx: &Context,
        at: Moment,
        subscribe: Subscribe,
        follows: &[bool],
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        self.check_request(cx, subscribe.filters.len())?;
        if self.is_in_use(cx, subscribe.packet_id) {
            let codes = vec![Reason::PACKET_ID_IN_USE; subscribe.filters.len()];
            out.push(Action::Send(Packet::SubAck(Codes { packet_id: subscribe.packet_id, codes })));
            return Ok(());
        }
        let mut codes = Vec::with_capacity(subscribe.filters.len());
        let mut adding = Adding::default();
        let mut has_best_effort = false;
        for (asked, follows) in subscribe.filters.into_iter().zip(follows) {
            match self.grant(cx, asked, &adding)? {
                Ok(held) => {
                    codes.push(Reason(held.qos as u8));
                    if held.best_effort && !follows {
                        self.hold(held, UPTO_NOW, out);
                        has_best_effort = true;
                    } else {
                        let is_new =
                            self.subscriptions.get(&held.filter).is_none() && !self.adds(&held.filter);
                        adding.new += usize::from(adding.filters.insert(held.filter.clone()) && is_new);
                        adding.held.push((codes.len() - 1, held.replicated()));
                    }
                }
                Err(reason) => codes.push(reason),
            }
        }
        let answer = Codes { packet_id: subscribe.packet_id, codes };
        let confirmation = (has_best_effort && self.confirms_filters).then(|| self.requests.next());
        if has_best_effort {
            self.is_first_confirmed.get_or_insert(confirmation.is_none());
        }
        out.extend(confirmation.map(Action::ConfirmFilters));
        if adding.held.is_empty() {
            if let Some(request) = confirmation {
                self.pending.to_mut().push_back(Pending::new(request, answer, Change::Subscribe(adding)));
            } else {
                out.push(Action::Send(Packet::SubAck(answer)));
            }
            self.flush(cx, at, out);
            return Ok(());
        }
        let request = self.requests.next();
        let subscriptions = adding.held.iter().map(|(_, held)| held.subscription()).collect();
        if self.sequence.is_supported {
            adding.announce(out);
        }
        let pending = Pending { confirmation, ..Pending::new(request, answer, Change::Subscribe(adding)) };
        self.pending.to_mut().push_back(pending);
        out.push(Action::Subscribe { request, subscriptions });
        Ok(())
    }

    /// Closes the connection if the acknowledgement would exceed the Maximum Packet Size ([MQTT-3.1.2-24]), or if too
    /// many requests are pending. The latter happens only if the caller ignores `may_read`.
    fn check_request(&self, cx: &Context, filters: usize) -> Result<(), CloseCause> {
        if self.pending.len() >= REQUESTS_MAX {
            return Err(CloseCause::Peer(Reason::QUOTA_EXCEEDED));
        }
        if cx.version.is_v5() && codes_len(filters) > self.packet_len_max as usize {
            return Err(CloseCause::Peer(Reason::PACKET_TOO_LARGE));
        }
        Ok(())
    }

    /// Returns whether an MQTT 5 terminal has reused a packet id that is in use ([MQTT-2.2.1-3]).
    pub(super) fn is_in_use(&self, cx: &Context, packet_id: u16) -> bool {
        let used = self.inbound.uses(packet_id);
        cx.version.is_v5() && (used || self.pending.iter().any(|p| p.answer.packet_id == packet_id))
    }

    fn adds(&self, filter: &str) -> bool {
        self.pending.iter().any(|pending| pending.adds(filter))
    }

    /// Returns whether `more` further subscriptions might fit only after a pending UNSUBSCRIBE has completed.
    pub(super) fn may_need_freed_places(&self, cx: &Context, more: usize) -> bool {
        self.pending.iter().any(|pending| pending.adding().is_none())
            && self.places_taken() + more > cx.subscriptions_max as usize
    }

    fn places_taken(&self) -> usize {
        self.subscriptions.len()
            + self.pending.iter().filter_map(Pending::adding).map(|adding| adding.new).sum::<usize>()
    }

    /// Returns the subscription to add, or the reason code that refuses it.
    fn grant(
        &self,
        cx: &Context,
        asked: SubscribeFilter,
        adding: &Adding,
    ) -> Result<Result<ActiveSubscription, Reason>, CloseCause> {
        let (plain, shared) = match filter::validate_filter(&asked.filter) {
            Err(_) => return Ok(Err(Reason::TOPIC_FILTER_INVALID)),
            // [MQTT-3.8.3-4].
            Ok(Filter::Shared { .. }) if asked.options.no_local => {
                return Err(CloseCause::Peer(Reason::PROTOCOL_ERROR));
            }
            Ok(Filter::Shared { filter, .. }) => (filter, true),
            Ok(Filter::Plain(filter)) => (filter, false),
        };
        let permitted = cx.grant.as_ref().is_some_and(|grant| grant.permissions.may_subscribe(plain));
        if filter::is_own_topic(plain) || !permitted {
            return Ok(Err(Reason::NOT_AUTHORIZED));
        }
        let SubscribeFilter { filter, qos, options } = asked;
        let options = if cx.is_bridge { bridge::options(options, shared) } else { options };
        let held = self.subscriptions.get(&filter);
        let adds = adding.filters.contains(&*filter) || self.adds(&filter);
        let count = self.places_taken() + adding.new;
        let most = cx.subscriptions_max as usize;
        // A filter that is repeated in one packet adds no subscription, but it costs the leader time, so
        // repetitions have a limit too.
        let repeats_too_often = adding.held.len() - adding.filters.len() >= most;
        if (held.is_none() && !adds && count >= most) || repeats_too_often {
            return Ok(Err(Reason::QUOTA_EXCEEDED));
        }
        let replicated = shared || adds || held.is_some_and(|held| !held.best_effort);
        let best_effort = !replicated && self.may_be_best_effort(qos, options);
        Ok(Ok(ActiveSubscription::new(filter, qos, options, best_effort)))
    }

    /// Returns whether a subscription can be best effort. One with No Local cannot if the client has no terminal
    /// number: No Local recognises the client's own messages by that number, and replicating the subscription assigns
    /// one.
    fn may_be_best_effort(&self, qos: Qos, options: SubscriptionOptions) -> bool {
        qos == Qos::AtMostOnce && self.session_expiry_s == 0 && !(options.no_local && self.no.is_none())
    }

    pub(super) fn handle_unsubscribe(
        &mut self,
        cx: &Context,
        unsubscribe: Unsubscribe,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        self.check_request(cx, unsubscribe.filters.len())?;
        if self.is_in_use(cx, unsubscribe.packet_id) {
            let codes = vec![Reason::PACKET_ID_IN_USE; unsubscribe.filters.len()];
            out.push(Action::Send(Packet::UnsubAck(Codes { packet_id: unsubscribe.packet_id, codes })));
            return Ok(());
        }
        let mut codes = Vec::with_capacity(unsubscribe.filters.len());
        let mut replicated = Vec::new();
        let mut named = BTreeSet::new();
        for asked in unsubscribe.filters {
            let pending = self.adds(&asked);
            match self.subscriptions.get(&asked).map(|held| held.best_effort) {
                _ if filter::validate_filter(&asked).is_err() => codes.push(Reason::TOPIC_FILTER_INVALID),
                Some(true) if !pending => {
                    self.unsubscribe(&asked, out);
                    codes.push(Reason::SUCCESS);
                }
                None if !pending => {
                    codes.push(Reason::NO_SUBSCRIPTION_EXISTED);
                    if self.has_removed_forbidden && named.insert(asked.clone()) {
                        replicated.push((codes.len() - 1, asked.into_boxed_str()));
                    }
                }
                _ if !named.insert(asked.clone()) => codes.push(Reason::NO_SUBSCRIPTION_EXISTED),
                _ => {
                    codes.push(Reason::SUCCESS);
                    replicated.push((codes.len() - 1, asked.into_boxed_str()));
                }
            }
        }
        let answer = Codes { packet_id: unsubscribe.packet_id, codes };
        if replicated.is_empty() {
            out.push(Action::Send(Packet::UnsubAck(answer)));
            return Ok(());
        }
        let request = self.requests.next();
        let filters = replicated.iter().map(|(_, filter)| filter.to_string()).collect();
        self.pending.to_mut().push_back(Pending::new(request, answer, Change::Unsubscribe(replicated)));
        out.push(Action::Unsubscribe { request, filters });
        Ok(())
    }

    /// Handles the leader's response to `request`, and completes the pending SUBSCRIBE and UNSUBSCRIBE packets that
    /// have all their responses. They take effect in packet order, as in the log, even if a lost link has reordered the
    /// responses.
    pub(super) fn handle_changed(
        &mut self,
        cx: &Context,
        at: Moment,
        request: RequestNo,
        result: RequestResult,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        for pending in self.pending.iter_mut() {
            pending.confirmation.take_if(|confirmation| *confirmation == request);
            if pending.request == request {
                pending.result = Some(result);
            }
        }
        while let Some(&Pending { confirmation: None, result: Some(result), .. }) = self.pending.front() {
            self.finish_first_change(cx, at, result, out)?;
        }
        Ok(())
    }

    fn finish_first_change(
        &mut self,
        cx: &Context,
        at: Moment,
        result: RequestResult,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        if !self.may_read(cx) {
            self.keep_alive.heard(at.ms);
        }
        let Some(mut pending) = self.pending.pop_front() else { return Ok(()) };
        let after = result.ok().flatten().map(|changed| changed.after);
        match result {
            Ok(None) => {}
            Ok(Some(changed)) => {
                let undecided = pending.adding().map(|_| self.places_to_decide(changed.after));
                self.apply(&pending.change, changed.index, out);
                self.adopt(changed);
                self.decide_again(undecided.unwrap_or_default());
                // The permissions may have changed while the SUBSCRIBE waited for the leader.
                let is_forbidden = |held: &ActiveSubscription| {
                    cx.grant.as_ref().is_some_and(|grant| !grant.permissions.may_subscribe(held.plain()))
                };
                if pending
                    .adding()
                    .is_some_and(|adding| adding.held.iter().any(|(_, held)| is_forbidden(held)))
                {
                    self.remove_forbidden(cx, out);
                }
            }
            // An MQTT 3.1.1 UNSUBACK cannot report a failure, so close instead.
            Err(_) if !cx.version.is_v5() && matches!(pending.change, Change::Unsubscribe(_)) => {
                return Err(CloseCause::ServerUnavailable);
            }
            Err(refused) => {
                self.request_removal(std::mem::take(&mut pending.deferred_removals), out);
                pending.refuse(reason::refused_request(refused));
            }
        }
        self.decide_early(&pending, after, out);
        out.push(Action::Send(pending.into_ack()));
        self.flush(cx, at, out);
        Ok(())
    }

    fn apply(&mut self, change: &Change, index: u64, out: &mut Vec<Action<M>>) {
        match change {
            Change::Subscribe(adding) => {
                adding.held.iter().for_each(|(_, held)| self.hold(held.clone(), index, out))
            }
            Change::Unsubscribe(filters) => {
                filters.iter().for_each(|(_, filter)| self.unsubscribe(filter, out))
            }
        }
    }

    /// Removes the subscriptions that the current permissions forbid, and discards a forbidden will. The credential or
    /// the rules may have changed since these were accepted. MQTT has no packet to notify the terminal.
    pub(super) fn remove_forbidden(&mut self, cx: &Context, out: &mut Vec<Action<M>>) {
        let Some(grant) = &cx.grant else { return };
        if cx.will_topic.as_ref().is_some_and(|topic| !grant.permissions.may_publish(topic)) {
            self.will = WillFate::Discard;
        }
        let forbidden =
            self.subscriptions.iter().filter(|held| !grant.permissions.may_subscribe(held.plain()));
        let (best_effort, replicated): (Vec<_>, Vec<_>) =
            forbidden.cloned().partition(|held| held.best_effort);
        for held in best_effort.iter().chain(&replicated) {
            self.unsubscribe(&held.filter, out);
        }
        self.has_removed_forbidden |= self.session_expiry_s > 0 && !replicated.is_empty();
        self.request_removal(replicated, out);
    }

    /// Asks the leader to remove forbidden subscriptions. Nothing waits for the response: if the request
    /// fails, the next connection repeats it.
    ///
    /// A filter that a pending SUBSCRIBE adds again is left out, and checked when that SUBSCRIBE completes.
    /// The filter may be allowed again by then, and this request would have undone the new subscription.
    fn request_removal(&mut self, forbidden: Vec<ActiveSubscription>, out: &mut Vec<Action<M>>) {
        let mut filters = Vec::new();
        for held in forbidden {
            match self.pending.iter_mut().find(|pending| pending.adds(&held.filter)) {
                Some(pending) => pending.deferred_removals.push(held),
                None => filters.push(held.filter.to_string()),
            }
        }
        for part in filters.chunks(SUBSCRIPTIONS_PER_PART_MAX) {
            out.push(Action::Unsubscribe { request: self.requests.next(), filters: part.to_vec() });
        }
    }

    /// Stores the session id and terminal number. A client that had no number can now be owed pushes, so it pulls.
    fn adopt(&mut self, changed: Changed) {
        self.session = Some(changed.session);
        if self.no.replace(changed.no).is_none() {
            self.deliveries.fall_behind();
        }
    }

    /// Puts a subscription into effect. If it gets retained messages, they are those stored up to the command number
    /// `index`.
    fn hold(&mut self, held: ActiveSubscription, index: u64, out: &mut Vec<Action<M>>) {
        let existed = self.subscriptions.hold(held.clone(), out);
        self.want_retained(&held, existed, index);
    }

    fn unsubscribe(&mut self, filter: &str, out: &mut Vec<Action<M>>) {
        self.forget_retained(filter);
        self.subscriptions.remove(filter, out);
    }
}
