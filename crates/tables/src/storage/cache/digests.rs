//! Keeps the digests of the most recently applied entries in memory.
//!
//! Members compare the digests that they had at an agreed log index. They have usually applied later entries
//! by then, so the current digest is not enough.

use std::collections::VecDeque;

/// The number of digests that are kept. They cover some seconds of the heaviest load, and take 256 KiB.
const LEN_MAX: usize = 16 * 1024;

/// One digest for each recent entry, regardless of how many entries were applied together.
#[derive(Debug)]
pub(crate) struct RecentDigests {
    /// The log index of the newest digest.
    last: u64,
    digests: VecDeque<u128>,
}

impl RecentDigests {
    /// Starts with the digest of the last entry that the tables have applied.
    pub(crate) fn new(index: u64, digest: u128) -> Self {
        Self { last: index, digests: VecDeque::from([digest]) }
    }

    /// Appends the digests of the next entries, in log order, and drops the oldest beyond the limit.
    pub(crate) fn extend(&mut self, digests: impl IntoIterator<Item = u128>) {
        for digest in digests {
            if self.digests.len() == LEN_MAX {
                self.digests.pop_front();
            }
            self.digests.push_back(digest);
            self.last += 1;
        }
    }

    /// Returns the digest after entry `index`, if it is still kept.
    pub(crate) fn get(&self, index: u64) -> Option<u128> {
        let back = usize::try_from(self.last.checked_sub(index)?).ok()?;
        let at = self.digests.len().checked_sub(back + 1)?;
        self.digests.get(at).copied()
    }

    pub(crate) fn first(&self) -> u64 {
        (self.last + 1).saturating_sub(self.digests.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_digest_is_found_by_its_index_and_others_are_unknown() {
        let mut recent = RecentDigests::new(7, 70);
        recent.extend([80, 90]);
        assert_eq!([7, 8, 9].map(|index| recent.get(index)), [Some(70), Some(80), Some(90)]);
        assert_eq!([0, 6, 10, u64::MAX].map(|index| recent.get(index)), [None; 4]);
        assert_eq!(recent.first(), 7);
    }

    #[test]
    fn the_oldest_are_forgotten() {
        let mut recent = RecentDigests::new(0, 0);
        recent.extend((1..=LEN_MAX as u64 + 4).map(u128::from));
        assert_eq!(recent.first(), 5);
        assert_eq!((recent.get(4), recent.get(5)), (None, Some(5)));
        assert_eq!(recent.digests.len(), LEN_MAX);
    }
}
