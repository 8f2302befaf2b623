//! Writes a new subscription's retained message before the live messages of its topic ([MQTT-4.6.0-5]).
//!
//! A *live message* is one that a subscription receives as it is published. It waits in its place in the queue until no
//! matching subscription can get a retained message for its topic any more. Retained messages that arrive meanwhile are
//! moved ahead of it, but never past a live message that has their topic and the RETAIN flag. Live messages thus keep
//! their order, and stay within the queue's bounds.
//!
//! Live messages stop waiting when there is no leader to ask, or when the queue fills up, because a late
//! retained message is better than a lost live one.

use cluster_proto::Message;

use super::Live;
use crate::mqtt::{action::MessageHandle, deliveries::Waiting, held::Subscriptions, retained::Asks};

impl<M: MessageHandle> Live<M> {
    /// Returns whether the cluster supports writing retained messages before live ones. That needs level 8, where the
    /// leader reports which push each page follows. `is_supported` implies level 8, but is unset until the first packet
    /// after CONNECT. `has_resumed_retained` implies it too, because lower levels do not record undelivered retained
    /// messages.
    pub(super) fn keeps_retained_first(&self) -> bool {
        self.sequence.is_supported || self.has_resumed_retained
    }

    /// Returns whether live messages may have to wait for retained ones.
    #[inline]
    pub(super) fn holds_for_retained(&self) -> bool {
        self.asks.as_ref().is_some_and(|asks| !asks.is_parked())
            && self.keeps_retained_first()
            && !self.is_link_lost
            && self.deliveries.has_room_to_hold()
    }

    #[inline]
    fn holding_asks(&self) -> Option<&Asks> {
        self.asks.as_deref().filter(|_| self.holds_for_retained())
    }

    /// Returns whether the front of the queue waits for a retained message.
    #[inline]
    pub(super) fn awaits_retained(&self, front: &Waiting<M>) -> bool {
        self.holding_asks()
            .is_some_and(|asks| is_held(asks, &self.subscriptions, front, self.deliveries.retained_len()))
    }

    /// Returns whether `message` must wait for a later page, which may bring a retained message for its topic.
    #[inline]
    pub(super) fn expects_retained(&self, message: &Message) -> bool {
        self.holding_asks().is_some_and(|asks| awaits_later_page(asks, &self.subscriptions, message))
    }

    /// Moves the most recent page of retained messages ahead of the live messages that wait for it. Does nothing if
    /// that is done already, or is not possible yet.
    #[inline]
    pub(super) fn place_retained(&mut self) {
        let Some(asks) = self.asks.as_deref_mut() else { return };
        let Some(after) = asks.unplaced else { return };
        let behind = self.deliveries.advance_retained(
            after,
            |message| awaits_last_page(asks, &self.subscriptions, message),
            |message| awaits_later_page(asks, &self.subscriptions, message),
        );
        if let Some(topics) = behind {
            asks.placed(topics);
        }
    }
}

/// Returns whether a queued live message waits for a retained one. `behind` is the number of retained messages that
/// are queued behind it. If some stay behind it after `place_retained`, the live message stops waiting. Otherwise it
/// would block them forever, because the next page is requested only after they are written.
#[inline(never)]
pub(super) fn is_held<M: MessageHandle>(
    asks: &Asks,
    subscriptions: &Subscriptions,
    waiting: &Waiting<M>,
    behind: u16,
) -> bool {
    let Some(message) = waiting.live_message() else { return false };
    if behind == 0 {
        return awaits_later_page(asks, subscriptions, message);
    }
    asks.unplaced.is_some()
        && (awaits_last_page(asks, subscriptions, message) || awaits_later_page(asks, subscriptions, message))
}

fn awaits_last_page(asks: &Asks, subscriptions: &Subscriptions, message: &Message) -> bool {
    subscriptions.plain_matching(message, false).any(|held| asks.is_last_page_for(&held.filter))
}

fn awaits_later_page(asks: &Asks, subscriptions: &Subscriptions, message: &Message) -> bool {
    subscriptions.plain_matching(message, false).any(|held| asks.may_bring(&held.filter, &message.topic))
}
