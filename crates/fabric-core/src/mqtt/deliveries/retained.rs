//! Moves a page of retained messages ahead of the live messages that wait for it.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{Message, PushId, PushKind};

use super::{Deliveries, Feed, Origin, PULL_BELOW, SHOWN_LEN_MAX, Waiting};
use crate::mqtt::{action::MessageHandle, held::Matching};

impl<M: MessageHandle> Waiting<M> {
    pub(in crate::mqtt) fn is_retained_copy(&self) -> bool {
        matches!(self.origin, Origin::Retained(_))
    }

    /// Returns the message if it comes live through a plain subscription, and its delivery has not begun.
    pub(in crate::mqtt) fn live_message(&self) -> Option<&Message> {
        let is_plain = match self.origin {
            Origin::Push => self.share().is_none(),
            Origin::Shown { matching, .. } => matching != Matching::Shared,
            Origin::Resumed | Origin::Retained(_) => false,
        };
        let message = self.queued.message.as_ref()?.message();
        (is_plain && !self.is_begun() && message.kind == PushKind::Topic).then_some(message)
    }
}

impl<M: MessageHandle> Deliveries<M> {
    pub(in crate::mqtt) fn retained_len(&self) -> u16 {
        self.retained
    }

    /// Returns whether live messages can wait any longer. Otherwise QoS 0 messages would soon be dropped, or the pull that
    /// a page has to follow would never start.
    pub(in crate::mqtt) fn has_room_to_hold(&self) -> bool {
        self.shown_len < SHOWN_LEN_MAX / 2
            && (self.feed != Feed::Behind || usize::from(self.pushes) <= PULL_BELOW)
    }

    /// Moves the page that was read after the push `after` ahead of the first message that waits for it or for a later
    /// page. Returns `false`, and moves nothing, until every message that the page would pass is known.
    pub(in crate::mqtt) fn advance_retained(
        &mut self,
        after: PushId,
        awaits_this: impl Fn(&Message) -> bool,
        awaits_later: impl Fn(&Message) -> bool,
    ) -> bool {
        if self.following.as_ref().and_then(|all| all.front()).is_some_and(|(push, _)| *push <= after) {
            return false;
        }
        let end = self.queue.iter().rposition(Waiting::is_retained_copy).map_or(0, |last| last + 1);
        let is_fetched = |it: &Waiting<M>| it.is_here() || self.postponed.contains(&it.queued.head.id());
        if !self.queue.range(..end).all(is_fetched) {
            return false;
        }
        let keeps_its_place = |it: &Waiting<M>| it.is_begun() || !it.is_here();
        let start = self.queue.range(..end).rposition(keeps_its_place).map_or(0, |last| last + 1);
        let waits = |it: &Waiting<M>| it.live_message().is_some_and(|it| awaits_this(it) || awaits_later(it));
        if let Some(first) = self.queue.range(start..end).position(waits) {
            self.advance_to(start + first, awaits_later);
        }
        true
    }

    /// A copy stays behind a live value of its topic, which may be older. If it would keep the next page from being
    /// requested there, and the live message has the same value, the copy is left out.
    fn advance_to(&mut self, place: usize, awaits_later: impl Fn(&Message) -> bool) {
        let behind = self.queue.to_mut().split_off(place);
        let mut passed: VecDeque<Waiting<M>> = VecDeque::new();
        // By topic, the place in `passed` of the last live value.
        let mut values: BTreeMap<String, usize> = BTreeMap::new();
        let mut needs_next_page = false;
        for waiting in behind {
            match waiting.queued.message.as_ref().map(M::message) {
                Some(copy) if waiting.is_retained_copy() => {
                    let Some(&value) = values.get(&copy.topic) else {
                        self.queue.to_mut().push_back(waiting);
                        continue;
                    };
                    let is_same = passed[value].live_message().is_some_and(|it| it.payload == copy.payload);
                    if needs_next_page && is_same {
                        self.count(&waiting, -1);
                        continue;
                    }
                }
                Some(message) if message.retain => {
                    values.insert(message.topic.clone(), passed.len());
                }
                _ => {}
            }
            needs_next_page = needs_next_page || waiting.live_message().is_some_and(&awaits_later);
            passed.push_back(waiting);
        }
        self.queue.to_mut().append(&mut passed);
    }
}
