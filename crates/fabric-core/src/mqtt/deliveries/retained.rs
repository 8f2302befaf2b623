//! Moves a page of retained messages ahead of the live messages that wait for it.
//!
//! A *live message* is one that a subscription receives as it is published. A *live value* is a live message
//! with the RETAIN flag, which sets the retained message of its topic.

use std::collections::BTreeMap;

use cluster_proto::{Message, PushId, PushKind};

use super::{Deliveries, Feed, Origin, PULL_BELOW, UNTRACKED_LEN_MAX, Waiting};
use crate::mqtt::{action::MessageHandle, held::Matching};

/// The most bytes of [`Origin::Trailing`] messages in the queue; one message may exceed this.
const TRAILING_LEN_MAX: usize = 512 * 1024;

impl<M: MessageHandle> Waiting<M> {
    pub(in crate::mqtt) fn is_retained_copy(&self) -> bool {
        matches!(self.origin, Origin::Retained(_))
    }

    pub(in crate::mqtt) fn retained_topic(&self) -> Option<&str> {
        let is_copy = matches!(self.origin, Origin::Retained(_) | Origin::Trailing(_));
        self.queued.message.as_ref().filter(|_| is_copy).map(|copy| copy.message().topic.as_str())
    }

    fn trailing_len(&self) -> usize {
        match (self.origin, &self.queued.message) {
            (Origin::Trailing(_), Some(copy)) => copy.message().size(),
            _ => 0,
        }
    }

    /// Returns the message if it is a live one for a subscription that is not shared, and its delivery has not begun.
    pub(in crate::mqtt) fn live_message(&self) -> Option<&Message> {
        self.queued.message.as_ref().map(M::message).filter(|message| self.is_live(message))
    }

    fn is_live(&self, message: &Message) -> bool {
        let is_plain = match self.origin {
            Origin::Push => self.share().is_none(),
            Origin::Untracked { matching, .. } => matching != Matching::Shared,
            Origin::Resumed | Origin::Retained(_) | Origin::Trailing(_) => false,
        };
        is_plain && !self.is_begun() && message.kind == PushKind::Topic
    }
}

impl<M: MessageHandle> Deliveries<M> {
    pub(in crate::mqtt) fn retained_len(&self) -> u16 {
        self.retained
    }

    /// Returns whether live messages may keep waiting for retained ones. Returns `false` if QoS 0 messages might soon
    /// be dropped, or if too many pushes are queued for the next pull to start. The next page of retained messages may
    /// have to follow the pushes of that pull.
    pub(in crate::mqtt) fn has_room_to_hold(&self) -> bool {
        self.untracked_len < UNTRACKED_LEN_MAX / 2
            && (self.feed != Feed::Behind || usize::from(self.pushes) <= PULL_BELOW)
    }

    /// Returns the message, without its payload if it is postponed, or `None` while it is being fetched.
    fn outline<'a>(&'a self, waiting: &'a Waiting<M>) -> Option<&'a Message> {
        if let Some(message) = &waiting.queued.message {
            return Some(message.message());
        }
        let push = waiting.queued.head.id();
        self.postponed.iter().find(|(postponed, _)| *postponed == push).map(|(_, outline)| outline)
    }

    /// Moves the queued page of retained messages ahead of the first live message that waits for this page or
    /// a later one, but not ahead of a begun delivery. The leader read the page after the push `after`.
    ///
    /// Returns the topics whose retained messages stay behind a live value. Returns `None`, and moves
    /// nothing, until the page is in the queue and no message before it is still being fetched.
    pub(in crate::mqtt) fn advance_retained(
        &mut self,
        after: PushId,
        awaits_this: impl Fn(&Message) -> bool,
        awaits_later: impl Fn(&Message) -> bool,
    ) -> Option<Vec<String>> {
        if self.following.as_ref().and_then(|all| all.front()).is_some_and(|(push, _)| *push <= after) {
            return None;
        }
        let end = self.queue.iter().rposition(Waiting::is_retained_copy).map_or(0, |last| last + 1);
        if self.queue.range(..end).any(|it| self.outline(it).is_none()) {
            return None;
        }
        let start = self.queue.range(..end).rposition(Waiting::is_begun).map_or(0, |last| last + 1);
        let waits = |waiting: &Waiting<M>| {
            self.outline(waiting)
                .is_some_and(|it| waiting.is_live(it) && (awaits_this(it) || awaits_later(it)))
        };
        let first = self.queue.range(start..end).position(waits);
        Some(first.map_or_else(Vec::new, |first| self.advance_to(start + first, awaits_later)))
    }

    /// Moves the queued retained messages forward to index `place`. A retained message stops behind the last
    /// live value of its topic. Otherwise that value, which may be older, would replace it on the device.
    /// Returns the topics of the messages that stop early.
    ///
    /// If the live value, or a message before it, waits for a later page, the retained message becomes
    /// `Origin::Trailing`, as far as `TRAILING_LEN_MAX` allows. The live messages can then keep waiting, because the
    /// next page is requested once no `Origin::Retained` message is left.
    fn advance_to(&mut self, place: usize, awaits_later: impl Fn(&Message) -> bool) -> Vec<String> {
        let mut trailing_len: usize = self.queue.iter().map(Waiting::trailing_len).sum();
        let behind = self.queue.to_mut().split_off(place);
        // The entries that the page overtakes, each with a rank to sort by: its index in `behind`. A retained
        // message that stays behind a live value gets the rank of that value.
        let mut passed: Vec<(usize, Waiting<M>)> = Vec::new();
        // For each topic, the rank of its last live value, and whether that value is written only after a later page.
        let mut values: BTreeMap<String, (usize, bool)> = BTreeMap::new();
        let mut needs_next_page = false;
        let mut topics = Vec::new();
        for (rank, mut waiting) in behind.into_iter().enumerate() {
            let message = self.outline(&waiting);
            let Origin::Retained(identifier) = waiting.origin else {
                needs_next_page =
                    needs_next_page || message.is_some_and(|it| waiting.is_live(it) && awaits_later(it));
                if let Some(value) = message.filter(|it| it.retain) {
                    values.insert(value.topic.clone(), (rank, needs_next_page));
                }
                passed.push((rank, waiting));
                continue;
            };
            let Some(&(value, is_held)) = message.and_then(|copy| values.get(&copy.topic)) else {
                self.queue.to_mut().push_back(waiting);
                continue;
            };
            if is_held && trailing_len < TRAILING_LEN_MAX {
                self.count(&waiting, -1);
                waiting.origin = Origin::Trailing(identifier.unwrap_or(0));
                trailing_len += waiting.trailing_len();
            }
            topics.extend(waiting.retained_topic().map(str::to_owned));
            passed.push((value, waiting));
        }
        passed.sort_by_key(|(rank, _)| *rank);
        self.queue.to_mut().extend(passed.into_iter().map(|(_, waiting)| waiting));
        topics
    }
}
