//! Delivers a *series*: consecutive pushes to the same terminals. Each session takes the whole series at once, while
//! its state and its buffer are in the processor's cache.

use cluster_proto::limits::QUEUED_PER_TERMINAL_MAX;
use fabric_core::mqtt::{Matching, MessageHandle as _, Queued};

use super::{Shard, Transport};
use crate::messages::PushPart;

/// The maximum length of a series. A session may have to queue all of it before writing any, so it must fit
/// well into the queue.
const SERIES_LEN_MAX: usize = QUEUED_PER_TERMINAL_MAX / 2;

impl<T: Transport> Shard<T> {
    /// Returns whether a push may join a series: it must be ordinary, and have its payload, several targets, and no
    /// best-effort subscriber on this shard. Such a subscriber could be a target of other pushes in the series, and
    /// would receive its copy of this push out of order.
    pub(super) fn fits_a_series(&mut self, part: &PushPart) -> bool {
        let Some(message) =
            part.message.as_ref().filter(|_| part.targets.len() > 1 && !part.head.is_urgent())
        else {
            return false;
        };
        if !(part.best_effort && self.subscriptions.has_best_effort()) {
            return true;
        }
        let message = message.message();
        let slots = self.subscriptions.matching((message.app, &message.topic), Matching::BestEffort);
        let fits = slots.is_empty();
        self.subscriptions.reuse(slots);
        fits
    }

    pub(super) fn add_to_series(&mut self, part: PushPart) {
        if self.series.len() == SERIES_LEN_MAX
            || self.series.first().is_some_and(|first| first.targets != part.targets)
        {
            self.deliver_series();
        }
        self.series.push(part);
    }

    /// Delivers the collected series. Must be called before the shard handles anything but another push.
    #[inline]
    pub(super) fn deliver_series(&mut self) {
        if !self.series.is_empty() {
            self.deliver_series_and(|_, _| {});
        }
    }

    /// Delivers the collected series, and calls `then` after each connection.
    pub(super) fn deliver_series_and(&mut self, mut then: impl FnMut(&mut Self, u32)) {
        let series = std::mem::take(&mut self.series);
        let Some(first) = series.first() else { return };
        for no in first.targets.iter() {
            let Some(slot) = self.linked.slot_of(no) else { continue };
            let wants_metadata = self.wants_metadata(slot);
            let pushes = series.iter().map(|part| Queued {
                marked: !part.marked.is_empty() && part.marked.contains(no),
                ..Queued::new(part.head, part.message_for(|| wants_metadata))
            });
            self.with_session(slot, |session, at, out| session.handle_pushes(at, pushes, out));
            then(self, slot);
        }
    }
}
