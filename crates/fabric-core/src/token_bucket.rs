//! A token bucket: a rate limit that allows bursts. The caller supplies the time.

/// The refill rate and capacity of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    per_s: u64,
    burst: u64,
}

/// A token bucket that may go into debt. Tokens are taken after an item is admitted, when its size is known, and the
/// caller admits nothing during a debt. The debt is therefore at most one item's, and the long-term rate holds for
/// items of any size. Times are milliseconds on the caller's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenBucket {
    /// The level at `at_ms`, in thousandths of a token. A negative level is a debt.
    level_milli: i64,
    at_ms: u64,
}

impl Rate {
    /// Creates a rate of `per_s` tokens per second with a capacity of `burst`, or `None` (no limit) if `per_s` is 0.
    pub fn new(per_s: u64, burst: u64) -> Option<Self> {
        (per_s > 0).then_some(Self { per_s, burst: burst.max(1) })
    }
}

impl TokenBucket {
    /// Creates a full bucket.
    pub fn full(rate: Rate, now_ms: u64) -> Self {
        Self { level_milli: milli(rate.burst), at_ms: now_ms }
    }

    /// Takes `count` tokens, going into debt if there are too few.
    pub fn take(&mut self, rate: Rate, now_ms: u64, count: u64) {
        self.level_milli = self.level(rate, now_ms).saturating_sub(milli(count));
        self.at_ms = now_ms.max(self.at_ms);
    }

    /// Returns the time until the next item may be admitted, or 0 if it may be admitted now.
    pub fn wait_ms(&self, rate: Rate, now_ms: u64) -> u64 {
        match self.level(rate, now_ms) {
            1.. => 0,
            // One token per second is one thousandth of a token per millisecond.
            debt => debt.unsigned_abs() / rate.per_s + 1,
        }
    }

    /// Returns whether the bucket is full, and thus equivalent to a new one.
    pub fn is_full(&self, rate: Rate, now_ms: u64) -> bool {
        self.level(rate, now_ms) == milli(rate.burst)
    }

    fn level(&self, rate: Rate, now_ms: u64) -> i64 {
        let gained = now_ms.saturating_sub(self.at_ms).saturating_mul(rate.per_s);
        let gained = i64::try_from(gained).unwrap_or(i64::MAX);
        self.level_milli.saturating_add(gained).min(milli(rate.burst))
    }
}

fn milli(tokens: u64) -> i64 {
    i64::try_from(tokens.saturating_mul(1_000)).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(per_s: u64, burst: u64) -> Rate {
        Rate::new(per_s, burst).expect("a limit")
    }

    #[test]
    fn a_burst_passes_and_then_the_rate_holds() {
        let rate = rate(100, 200);
        let mut bucket = TokenBucket::full(rate, 0);
        let mut taken = 0;
        for now_ms in 0..10_000 {
            while bucket.wait_ms(rate, now_ms) == 0 {
                bucket.take(rate, now_ms, 1);
                taken += 1;
            }
        }
        assert!((1_199..=1_202).contains(&taken), "{taken}");
    }

    #[test]
    fn a_large_item_is_paid_for_afterwards() {
        let rate = rate(1_000, 2_000);
        let mut bucket = TokenBucket::full(rate, 5_000);
        bucket.take(rate, 5_000, 12_000);
        assert_eq!(bucket.wait_ms(rate, 5_000), 10_001);
        assert_eq!(bucket.wait_ms(rate, 15_000), 1);
        assert_eq!(bucket.wait_ms(rate, 15_001), 0);
    }

    #[test]
    fn an_idle_bucket_fills_to_its_burst_and_no_further() {
        let rate = rate(10, 20);
        let mut bucket = TokenBucket::full(rate, 0);
        bucket.take(rate, 1_000_000, 20);
        assert!(bucket.wait_ms(rate, 1_000_000) > 0);
    }

    #[test]
    fn extreme_numbers_neither_overflow_nor_lock_up() {
        assert_eq!(Rate::new(0, 5), None);
        let rate = rate(u64::MAX, u64::MAX);
        let mut bucket = TokenBucket::full(rate, 0);
        bucket.take(rate, u64::MAX, u64::MAX);
        bucket.take(rate, 0, u64::MAX);
        assert!(bucket.wait_ms(rate, u64::MAX) <= 1);
    }
}
