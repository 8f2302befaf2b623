//! Decides how many unacknowledged pushes a member of shares may hold.
//!
//! The window is the member's Receive Maximum plus its *pace*: the number of pushes that it has acknowledged in the
//! current or the previous period, whichever is more. A period ends with each tick of the leader. So the window of a
//! prompt member doubles with every round trip, up to [`SHARED_WINDOW_MAX`], and a slow member holds only about one
//! period of work that it has not started. An edge of 0.3.0 or older sends no credits, so the window of its members
//! stays at [`SHARED_WINDOW`].

use cluster_proto::limits::SHARED_WINDOW_MAX;

/// The Receive Maximum that is assumed if the member has stated none, or its edge has not reported it yet.
pub const SHARED_WINDOW: usize = 32;
/// A member is given no more pushes while it holds this many, including acknowledged ones whose receipts are not
/// committed. This bounds the duplicates after its edge is lost. It exceeds the default limit on a share's backlog, so
/// that slow commits do not stop deliveries.
const HELD_MAX: usize = 16 * SHARED_WINDOW_MAX;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Window {
    receive_maximum: Option<u16>,
    /// The acknowledgements of the current period, and of the previous one.
    counts: [usize; 2],
}

impl Window {
    /// Returns how many more pushes fit, if `freed` of the `held` ones are acknowledged.
    pub(super) fn room(&self, held: usize, freed: usize) -> usize {
        self.len().saturating_sub(held - freed).min(HELD_MAX.saturating_sub(held))
    }

    /// Returns how many of its unacknowledged pushes the member should give up.
    pub(super) fn surplus(&self, unacknowledged: usize) -> usize {
        unacknowledged.saturating_sub(self.len())
    }

    pub(super) fn acknowledged(&mut self, count: usize, receive_maximum: Option<u16>) {
        self.counts[0] += count;
        self.receive_maximum = receive_maximum;
    }

    pub(super) fn limit_pace(&mut self) {
        self.counts = self.counts.map(|count| count.min(SHARED_WINDOW));
    }

    pub(super) fn end_period(&mut self) {
        self.counts = [0, self.counts[0]];
    }

    pub(super) fn has_pace(&self) -> bool {
        self.counts != [0, 0]
    }

    fn len(&self) -> usize {
        let base = self.receive_maximum.map_or(SHARED_WINDOW, usize::from).max(1);
        (base + self.counts[0].max(self.counts[1])).min(SHARED_WINDOW_MAX)
    }
}
