//! A lane: a queue of numbered commands that an edge keeps until the leader responds, so that it can resend them on a
//! new link.

use std::collections::VecDeque;

/// The tables remember the refusals among at least this many of a lane's latest commands. Apply depends on this value.
///
/// An edge sends at most this many publishes, counted from its oldest unanswered one. Otherwise the tables could
/// forget that the oldest was refused, and the next `Welcome` would report it as accepted.
pub const REFUSALS_REMEMBERED: usize = 1_024;
/// The most `Bind` requests and subscription changes that an edge keeps while it waits for replies. From
/// level 9, the tables remember the refusals among this many of the `Session` lane's latest commands. Apply
/// depends on this value.
pub const SESSION_REQUESTS_MAX: usize = 256 * 1024;

/// A queue of commands, numbered from 1 without gaps and sent in order. Each new link resends a command until
/// it is *answered*, that is, until the leader's response has arrived.
///
/// The commands before `first` are answered, and those after `sent` have not been sent on the current link. `sent`
/// never exceeds the last command's number. Responses may arrive out of order. An answered command leaves an empty
/// slot until all earlier ones are answered too.
#[derive(Clone, Debug)]
pub struct Lane<T> {
    kept: VecDeque<Option<T>>,
    first: u64,
    sent: u64,
    kept_max: usize,
}

impl<T> Lane<T> {
    pub fn new(kept_max: usize) -> Self {
        Self { kept: VecDeque::new(), first: 1, sent: 0, kept_max }
    }

    /// Appends the command that `build` makes from the next number. Returns that number, or `None` if the lane is full.
    pub fn push(&mut self, build: impl FnOnce(u64) -> T) -> Option<u64> {
        if self.kept.len() >= self.kept_max {
            return None;
        }
        Some(self.push_anyway(build))
    }

    /// Like `push`, but ignores the limit. The caller must bound these commands itself.
    pub fn push_anyway(&mut self, build: impl FnOnce(u64) -> T) -> u64 {
        let seq = self.last_seq() + 1;
        self.kept.push_back(Some(build(seq)));
        seq
    }

    /// Returns the next command to send on this link, and marks it as sent.
    pub fn next_unsent(&mut self) -> Option<&T> {
        self.next_unsent_within(u64::MAX)
    }

    /// Like [`Self::next_unsent`], but considers only the first `window` numbers, counted from the oldest unanswered
    /// command.
    pub fn next_unsent_within(&mut self, window: u64) -> Option<&T> {
        self.sent = self.sent.max(self.first - 1);
        while self.sent < self.last_seq() && self.in_flight() < window {
            self.sent += 1;
            let at = (self.sent - self.first) as usize;
            if self.kept[at].is_some() {
                return self.kept[at].as_ref();
            }
        }
        None
    }

    /// Removes and returns command `seq`. Returns `None` if it was already answered or never existed.
    pub fn answer(&mut self, seq: u64) -> Option<T> {
        let at = usize::try_from(seq.checked_sub(self.first)?).ok()?;
        let item = self.kept.get_mut(at)?.take();
        self.drop_answered();
        item
    }

    /// Marks all commands up to `seq` as answered, and returns those that were still unanswered, in order.
    pub fn answer_upto(&mut self, seq: u64) -> Vec<(u64, T)> {
        let mut answered = Vec::new();
        while self.first <= seq {
            let Some(item) = self.kept.pop_front() else { break };
            answered.extend(item.map(|item| (self.first, item)));
            self.first += 1;
        }
        self.drop_answered();
        answered
    }

    /// Marks all unanswered commands as unsent, for a new link.
    pub fn rewind(&mut self) {
        self.sent = self.first - 1;
    }

    /// Returns the number of the last command, or 0 if there has been none.
    pub fn last_seq(&self) -> u64 {
        self.first + self.kept.len() as u64 - 1
    }

    /// Returns how many numbers were sent on this link, counted from the oldest unanswered command.
    pub fn in_flight(&self) -> u64 {
        (self.sent + 1).saturating_sub(self.first)
    }

    /// Returns the unanswered commands, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.kept.iter().flatten()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.kept.iter_mut().flatten()
    }

    /// Returns the number of slots in use, including the empty slots of commands that were answered out of order.
    pub fn len(&self) -> usize {
        self.kept.len()
    }

    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    fn drop_answered(&mut self) {
        while let Some(None) = self.kept.front() {
            self.kept.pop_front();
            self.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(lane: &mut Lane<u64>) -> Vec<u64> {
        std::iter::from_fn(|| lane.next_unsent().copied()).collect()
    }

    fn lane_of(n: u64) -> Lane<u64> {
        let mut lane = Lane::new(100);
        for _ in 0..n {
            lane.push(|seq| seq).expect("room");
        }
        lane
    }

    #[test]
    fn commands_are_numbered_from_one_and_sent_once_per_link() {
        let mut lane = lane_of(3);
        assert_eq!(drain(&mut lane), [1, 2, 3]);
        assert_eq!(drain(&mut lane), []);
        lane.push(|seq| seq);
        assert_eq!(drain(&mut lane), [4]);
    }

    #[test]
    fn a_new_link_sends_all_that_is_unanswered_again_in_order() {
        let mut lane = lane_of(5);
        drain(&mut lane);
        assert_eq!(lane.answer(1), Some(1));
        assert_eq!(lane.answer(3), Some(3));
        assert_eq!(lane.answer(3), None);
        lane.rewind();
        assert_eq!(drain(&mut lane), [2, 4, 5]);
    }

    #[test]
    fn what_the_leader_applied_before_counts_as_answered() {
        let mut lane = lane_of(4);
        drain(&mut lane);
        lane.answer(2);
        assert_eq!(lane.answer_upto(3), [(1, 1), (3, 3)]);
        lane.rewind();
        assert_eq!(drain(&mut lane), [4]);
        assert_eq!(lane.answer_upto(100), [(4, 4)]);
        assert_eq!(lane.last_seq(), 4);
        assert_eq!(lane.push(|seq| seq), Some(5));
    }

    #[test]
    fn a_full_lane_refuses_more_until_one_is_answered() {
        let mut lane = Lane::new(1);
        assert_eq!(lane.push(|seq| seq), Some(1));
        assert_eq!(lane.push(|seq| seq), None);
        assert_eq!(lane.push_anyway(|seq| seq), 2, "but for what cannot be refused");
        lane.answer(1);
        assert_eq!(lane.push(|seq| seq), None);
        lane.answer(2);
        assert_eq!(lane.push(|seq| seq), Some(3));
    }

    #[test]
    fn answers_to_numbers_never_given_change_nothing() {
        let mut lane = lane_of(1);
        assert_eq!(lane.answer(0), None);
        assert_eq!(lane.answer(9), None);
        assert_eq!(lane.len(), 1);
    }
}
