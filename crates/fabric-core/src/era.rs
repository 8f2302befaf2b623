//! Divides Raft terms into eras, so that a term shows whether committed entries may have been lost since an earlier one.
//!
//! Elections count in the low bits of a term. A restore, a recovery and `cluster accept-loss` set the high bits to the
//! seconds since 1970, which is beyond any term that a lost disk can hold. The term carries this signal because a group
//! without a quorum cannot commit anything, and because every entry and every Welcome has one.

/// Leaves a million elections per era, and keeps terms below 2⁵³, so that every JSON parser reads them exactly.
const ELECTION_BITS: u32 = 20;

/// A range of terms within which no committed entry is lost. Apply depends on this definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Era(u64);

impl Era {
    /// Returns the era that contains `term`.
    pub fn of(term: u64) -> Self {
        Self(term >> ELECTION_BITS)
    }

    /// Returns the era that begins at `wall_ms`. It is later than this one even if the clock is behind.
    #[must_use]
    pub fn next(self, wall_ms: u64) -> Self {
        Self((self.0 + 1).max(wall_ms / 1_000))
    }

    /// Returns the era's lowest term.
    pub fn first_term(self) -> u64 {
        self.0 << ELECTION_BITS
    }

    /// Returns when the era began, in milliseconds since 1970.
    pub fn began_ms(self) -> u64 {
        self.0 * 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    #[test]
    fn a_million_elections_stay_in_one_era() {
        let era = Era::of(7).next(NOW_MS);
        assert_eq!((Era::of(era.first_term() + 1_000_000), era.began_ms()), (era, NOW_MS));
        assert!(era.first_term() < 1 << 53);
    }

    #[test]
    fn the_next_era_is_later_if_either_the_term_or_the_clock_is_known() {
        let era = Era::of(7).next(NOW_MS);
        assert!(era.next(0) > era);
        assert!(Era::of(0).next(NOW_MS + 1_000) > era);
    }
}
