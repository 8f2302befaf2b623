//! Exponential backoff with jitter for retries. The caller supplies the random seed.

/// Retry delays whose ceiling doubles from `first_ms` to `max_ms`. Each delay is random between half the ceiling and
/// the ceiling, so that edges that lost the same leader do not reconnect at the same time.
#[derive(Clone, Debug)]
pub struct Backoff {
    first_ms: u64,
    max_ms: u64,
    attempt: u32,
    random: u64,
}

impl Backoff {
    /// Creates a backoff whose delays lie between `first_ms / 2` and `max_ms`.
    pub fn new(first_ms: u64, max_ms: u64, seed: u64) -> Self {
        Self { first_ms, max_ms, attempt: 0, random: seed }
    }

    pub fn next_ms(&mut self) -> u64 {
        let ceiling = self.first_ms.saturating_mul(1 << self.attempt.min(30)).min(self.max_ms);
        self.attempt = self.attempt.saturating_add(1);
        let half = ceiling / 2;
        half + self.next_random() % (ceiling - half + 1)
    }

    /// Starts again from the shortest delay. Call this after a successful attempt.
    pub fn reset(&mut self) {
        self.attempt = 0;
    }

    /// Returns the next SplitMix64 value, which is random enough for jitter.
    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_and_stay_in_their_upper_half() {
        let mut backoff = Backoff::new(50, 1_000, 7);
        for ceiling in [50, 100, 200, 400, 800, 1_000, 1_000] {
            let delay = backoff.next_ms();
            assert!((ceiling / 2..=ceiling).contains(&delay), "{delay} of {ceiling}");
        }
        backoff.reset();
        assert!(backoff.next_ms() <= 50);
    }

    #[test]
    fn equal_seeds_give_equal_delays() {
        let delays = |seed| {
            let mut backoff = Backoff::new(50, 1_000, seed);
            (0..10).map(|_| backoff.next_ms()).collect::<Vec<_>>()
        };
        assert_eq!(delays(1), delays(1));
        assert_ne!(delays(1), delays(2));
    }
}
