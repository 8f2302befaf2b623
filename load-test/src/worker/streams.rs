//! Tracks which messages of each stream every client has received, to detect loss, duplicates and reordering.

use std::{collections::VecDeque, ops::Range};

use standard_push::users;

use crate::step::Hears;

/// The most ranges of missing messages kept for one stream and client. Beyond that, the oldest range counts as lost,
/// and a message from it that still arrives counts as a duplicate.
const GAPS_MAX: usize = 1_024;
/// No publisher reaches this sequence number, so a higher one was corrupted.
const NUMBER_MAX: u64 = 1 << 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    First,
    /// A first delivery that arrived after a newer message.
    Late,
    /// A duplicate, or a message that this client must not receive.
    Again,
}

/// Tracks the received messages of one stream. It takes 16 bytes while none is missing.
#[derive(Debug, Default)]
struct Tracker {
    /// The highest number received, plus one.
    next: u64,
    gaps: Option<Box<Gaps>>,
}

/// The missing messages below [`Tracker::next`].
#[derive(Debug, Default)]
struct Gaps {
    /// Ascending, disjoint and not empty.
    ranges: VecDeque<Range<u64>>,
    /// The number of missing messages in ranges that were dropped.
    given_up: u64,
}

impl Tracker {
    fn take(&mut self, number: u64) -> Arrival {
        if number >= self.next {
            if number > self.next {
                self.gaps.get_or_insert_default().add(self.next..number);
            }
            self.next = number + 1;
            return Arrival::First;
        }
        let Some(gaps) = &mut self.gaps else { return Arrival::Again };
        if !gaps.fill(number) {
            return Arrival::Again;
        }
        if gaps.ranges.is_empty() && gaps.given_up == 0 {
            self.gaps = None;
        }
        Arrival::Late
    }

    /// Returns how many of the first `sent` messages are missing.
    fn missing(&self, sent: u64) -> u64 {
        let gaps = self.gaps.as_ref().map_or(0, |gaps| gaps.missing());
        gaps + sent.saturating_sub(self.next)
    }
}

impl Gaps {
    /// `range` must come after all existing ranges.
    fn add(&mut self, range: Range<u64>) {
        while self.ranges.len() >= GAPS_MAX
            && let Some(oldest) = self.ranges.pop_front()
        {
            self.given_up += oldest.end - oldest.start;
        }
        self.ranges.push_back(range);
    }

    /// Removes `number` from the gaps, and returns whether it was missing.
    fn fill(&mut self, number: u64) -> bool {
        let at = self.ranges.partition_point(|range| range.end <= number);
        let Some(range) = self.ranges.get_mut(at).filter(|range| range.contains(&number)) else {
            return false;
        };
        let after = number + 1..range.end;
        range.end = number;
        if range.is_empty() {
            self.ranges.remove(at);
            if !after.is_empty() {
                self.ranges.insert(at, after);
            }
        } else if !after.is_empty() {
            self.ranges.insert(at + 1, after);
        }
        true
    }

    fn missing(&self) -> u64 {
        self.given_up + self.ranges.iter().map(|range| range.end - range.start).sum::<u64>()
    }
}

/// The trackers of one group's clients.
#[derive(Debug)]
pub(super) struct Streams {
    hears: Hears,
    /// The number of the first client, which is also the number of its own stream.
    first: u32,
    /// The total number of streams.
    count: u32,
    /// One tracker for each stream that a client receives, ordered by client. A shared subscription has one per stream.
    trackers: Vec<Tracker>,
}

impl Streams {
    pub(super) fn new(hears: Hears, clients: &Range<u32>, count: u32) -> Self {
        let len = match hears {
            Hears::Nothing => 0,
            Hears::Own | Hears::User => clients.len(),
            Hears::All => clients.len() * count as usize,
            Hears::Shared => count as usize,
        };
        let trackers = (0..len).map(|_| Tracker::default()).collect();
        Self { hears, first: clients.start, count, trackers }
    }

    /// Returns whether every client of the group receives every message.
    pub(super) fn go_to_all(&self) -> bool {
        self.hears == Hears::All
    }

    /// Records a message for the client at index `place` in the group.
    pub(super) fn take(&mut self, place: usize, stream: u32, number: u64) -> Arrival {
        let at = match self.hears {
            _ if number > NUMBER_MAX => return Arrival::Again,
            Hears::Own if stream == self.first + place as u32 => place,
            Hears::User if Some(stream) == self.user_at(place) => place,
            Hears::All if stream < self.count => place * self.count as usize + stream as usize,
            Hears::Shared if stream < self.count => stream as usize,
            _ => return Arrival::Again,
        };
        match self.trackers[at].take(number) {
            Arrival::Late if self.hears == Hears::Shared => Arrival::First,
            arrival => arrival,
        }
    }

    /// Returns the number of outstanding deliveries, given the number of messages `sent` in each stream.
    pub(super) fn missing(&self, sent: &[u64]) -> u64 {
        let stream = |at: usize| match self.hears {
            Hears::Own => Some(self.first as usize + at),
            Hears::User => self.user_at(at).map(|user| user as usize),
            _ => Some(at % self.count as usize),
        };
        let sent = |at: usize| stream(at).and_then(|stream| sent.get(stream)).copied().unwrap_or(0);
        self.trackers.iter().enumerate().map(|(at, tracker)| tracker.missing(sent(at))).sum()
    }

    /// Returns the user whose pushes the device at `place` must receive.
    fn user_at(&self, place: usize) -> Option<u32> {
        let device = self.first + place as u32;
        users::receives(device).then(|| users::user_of(device))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_tracker_knows_what_a_set_of_all_numbers_knows(numbers in proptest::collection::vec(0..40_u64, 0..80)) {
            let (mut tracker, mut seen) = (Tracker::default(), BTreeSet::new());
            for number in numbers {
                let is_newest = seen.last().is_none_or(|last| number > *last);
                let expected = match seen.insert(number) {
                    false => Arrival::Again,
                    true if is_newest => Arrival::First,
                    true => Arrival::Late,
                };
                prop_assert_eq!(tracker.take(number), expected);
                prop_assert_eq!(tracker.missing(40), 40 - seen.len() as u64);
            }
        }
    }

    #[test]
    fn more_gaps_than_are_remembered_are_still_counted() {
        let mut tracker = Tracker::default();
        let count = GAPS_MAX as u64 + 10;
        for number in 0..count {
            tracker.take(2 * number + 1);
        }
        assert_eq!(tracker.missing(2 * count), count);
        assert_eq!(tracker.take(0), Arrival::Again);
        assert_eq!(tracker.take(2 * count - 2), Arrival::Late);
    }

    #[test]
    fn a_stream_that_a_client_does_not_hear_is_one_too_many() {
        let mut own = Streams::new(Hears::Own, &(5..7), 10);
        assert_eq!(own.take(1, 6, 0), Arrival::First);
        assert_eq!(own.take(1, 5, 0), Arrival::Again);
        let sent = [9, 9, 9, 9, 9, 2, 3, 9, 9, 9];
        assert_eq!(own.missing(&sent), 2 + 2);
    }

    #[test]
    fn a_device_is_owed_the_pushes_of_its_user_unless_it_has_opted_out() {
        // User 11 has opted out on the second device.
        let mut devices = Streams::new(Hears::User, &(20..24), 12);
        assert_eq!(devices.missing(&[1; 12]), 3);
        assert_eq!([devices.take(1, 10, 0), devices.take(2, 11, 0)], [Arrival::First; 2]);
        assert_eq!([devices.take(0, 11, 0), devices.take(3, 11, 0)], [Arrival::Again; 2]);
        assert_eq!(devices.missing(&[1; 12]), 1);
    }

    #[test]
    fn each_client_hears_all_streams_and_a_shared_one_is_heard_once() {
        let mut all = Streams::new(Hears::All, &(0..2), 2);
        assert_eq!([all.take(0, 1, 0), all.take(1, 1, 0)], [Arrival::First; 2]);
        assert_eq!(all.missing(&[1, 1]), 2);
        let mut shared = Streams::new(Hears::Shared, &(0..2), 2);
        assert_eq!([shared.take(0, 1, 1), shared.take(1, 1, 0)], [Arrival::First; 2]);
        assert_eq!(shared.take(1, 1, 1), Arrival::Again);
        assert_eq!(shared.missing(&[1, 2]), 1);
    }
}
