//! Requests and queues the retained messages for new subscriptions (MQTT 5, section 3.3.1.3).

use cluster_proto::{
    EdgeMs, PushHead, PushId,
    link::{RefuseReason, RetainedRest},
};

use super::{Live, Session};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment, Queued, RequestNo, RetainedPublish},
    deliveries::{Metadata, Origin, Waiting},
    held::{ActiveSubscription, is_own},
    retained::Ask,
};

/// The value of [`Ask::upto`] that requests every retained message stored so far. The subscription receives
/// later ones as they are published.
pub(super) const UPTO_NOW: u64 = u64::MAX;

type Page<M> = (Vec<RetainedPublish<M>>, Option<String>);

impl<M: MessageHandle> Session<M> {
    /// Handles the response to [`Action::Retained`]: the messages, and the topic after which there may be more.
    pub fn handle_retained(
        &mut self,
        at: Moment,
        request: RequestNo,
        result: Result<Page<M>, RefuseReason>,
        out: &mut Vec<Action<M>>,
    ) {
        self.handle_retained_after(at, request, PushId(0), result, out);
    }

    /// Like [`Self::handle_retained`], for a page that the leader read after the push `after`. The page is queued
    /// behind the pushes up to `after`, which may carry older values of its topics.
    pub fn handle_retained_after(
        &mut self,
        at: Moment,
        request: RequestNo,
        after: PushId,
        result: Result<Page<M>, RefuseReason>,
        out: &mut Vec<Action<M>>,
    ) {
        let Some((cx, live)) = self.live_mut() else { return };
        let keeps_order = live.keeps_retained_first();
        let Some(asks) = &mut live.asks else { return };
        match result {
            Ok((mut messages, next)) => {
                if let Some(ask) = asks.handle_response(request, next) {
                    messages.retain(|kept| !asks.omits(&ask.filter, &kept.message.message().topic));
                    asks.unplaced = (keeps_order && !messages.is_empty()).then_some(after);
                    // A client that is another broker gets its own retained messages despite No Local, because it may
                    // have lost them in a restart.
                    live.queue_retained(
                        &Ask { no_local: ask.no_local && !cx.is_bridge, ..ask },
                        after,
                        messages,
                    );
                }
            }
            Err(RefuseReason::Unavailable | RefuseReason::Stale) => asks.park(request),
            Err(RefuseReason::NotAuthorized | RefuseReason::Quota) => asks.refused(request),
            Err(RefuseReason::Revoked | RefuseReason::Deleted) => asks.refused(request),
        }
        live.flush(cx, at, out);
    }

    /// Resumes the retained messages that an earlier connection reported by [`Action::RetainedLeft`].
    pub fn resume_retained(&mut self, at: Moment, rest: Vec<RetainedRest>, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut().filter(|_| !rest.is_empty()) else { return };
        live.has_resumed_retained = true;
        for rest in rest {
            if let Some(held) = live.subscriptions.get(&rest.filter) {
                live.asks.get_or_insert_default().add(Ask { after: rest.after, ..ask_for(held, rest.upto) });
            } else if let Some((filter, topics)) = rest.as_exceptions()
                && let Some(held) = live.subscriptions.get(filter)
            {
                live.asks.get_or_insert_default().add_exceptions(&ask_for(held, rest.upto), topics);
            }
        }
        live.flush(cx, at, out);
    }
}

fn ask_for(held: &ActiveSubscription, upto: u64) -> Ask {
    let qos = held.qos;
    let no_local = held.options.no_local;
    let identifier = held.options.identifier;
    Ask { filter: held.filter.clone(), qos, identifier, no_local, upto, after: None, topic: None }
}

impl<M: MessageHandle> Live<M> {
    /// Schedules the retained messages for a subscription that has taken effect, as its Retain Handling requires
    /// ([MQTT-3.3.1-9] to [MQTT-3.3.1-11]). A shared subscription gets none.
    pub(super) fn want_retained(&mut self, held: &ActiveSubscription, existed: bool, upto: u64) {
        let wanted = match held.options.retain_handling {
            0 => true,
            1 => !existed,
            _ => false,
        };
        if !wanted || held.is_shared() {
            return;
        }
        self.asks.get_or_insert_default().add(ask_for(held, upto));
    }

    /// From level 8, reports the retained messages that a persistent session still lacks when its connection ends.
    pub(super) fn leave_retained(&self, out: &mut Vec<Action<M>>) {
        let is_writing = !self.deliveries.has_no_retained();
        let rest = self.asks.as_ref().map_or_else(Vec::new, |asks| {
            let (mut recorded, mut trailing) = (Vec::new(), Vec::new());
            for waiting in self.deliveries.queue.iter().filter(|waiting| waiting.packet_id.is_some()) {
                let topics = if waiting.is_retained_copy() { &mut recorded } else { &mut trailing };
                topics.extend(waiting.retained_topic());
            }
            asks.rest(is_writing, &recorded, &trailing)
        });
        if self.has_resumed_retained || (self.sequence.is_supported && !rest.is_empty()) {
            out.push(Action::RetainedLeft(rest));
        }
    }

    pub(super) fn forget_retained(&mut self, filter: &str) {
        if let Some(asks) = &mut self.asks {
            asks.remove(filter);
        }
    }

    /// Requests the next page once the previous one is written, so that pages do not pile up for a slow reader.
    pub(super) fn ask_retained(&mut self, out: &mut Vec<Action<M>>) {
        let Some(asks) = &mut self.asks else { return };
        if !self.deliveries.has_no_retained() {
            return;
        }
        if asks.is_empty() {
            self.asks = None;
        } else {
            let requests = &mut self.requests;
            out.extend(asks.next(|| requests.next()));
        }
    }

    fn queue_retained(&mut self, ask: &Ask, after: PushId, messages: Vec<RetainedPublish<M>>) {
        for RetainedPublish { id, message, expires_at_ms } in messages {
            let kept = message.message();
            if ask.no_local && is_own(kept, self.no) {
                continue;
            }
            let qos = kept.qos.min(ask.qos);
            let origin = Origin::Retained(ask.identifier);
            let head = PushHead::new(id, expires_at_ms.unwrap_or(EdgeMs::NEVER));
            let queued = Queued::new(head, Some(message));
            self.deliveries.put_after(
                after,
                self.no.is_some(),
                Waiting { queued, qos, packet_id: None, origin, metadata: Metadata::Ready },
            );
        }
    }
}
