//! Rate limits the PUBLISH packets and bytes of each connection. A connection over its limit is not read from for a
//! while.

use cluster_proto::EdgeMs;
use fabric_core::token_bucket::{Rate, TokenBucket};

use super::{Shard, Transport};
use crate::{Limits, large_budget::Arriving, log_limiter::Limit};

/// The bucket size, in seconds of the rate. A pause ends only at a later tick, so a bucket of one second could fill up
/// before then, and the terminal would lose part of its rate.
const BURST_S: u64 = 2;

/// The rate limits, which apply to each connection separately.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rates {
    publishes: Option<Rate>,
    bytes: Option<Rate>,
}

#[derive(Debug)]
pub(super) struct Meter {
    publishes: Option<TokenBucket>,
    bytes: Option<TokenBucket>,
    paused_until_ms: Option<EdgeMs>,
    /// The large packet that is being read. It is kept here to save memory: a `Meter` is allocated only when needed.
    pub(super) arriving: Option<Arriving>,
}

impl Rates {
    pub(super) fn new(limits: &Limits) -> Self {
        let rate = |per_s: u64| Rate::new(per_s, per_s.saturating_mul(BURST_S));
        Self { publishes: rate(limits.publish_rate.into()), bytes: rate(limits.publish_bytes_rate) }
    }

    fn any(&self) -> bool {
        self.publishes.is_some() || self.bytes.is_some()
    }
}

impl Meter {
    pub(super) fn new(rates: &Rates, now_ms: EdgeMs) -> Self {
        let full = |rate: Option<Rate>| rate.map(|rate| TokenBucket::full(rate, now_ms.0));
        Self {
            publishes: full(rates.publishes),
            bytes: full(rates.bytes),
            paused_until_ms: None,
            arriving: None,
        }
    }

    pub(super) fn paused_until_ms(&self) -> Option<EdgeMs> {
        self.paused_until_ms
    }

    pub(super) fn pause_until(&mut self, until_ms: EdgeMs) {
        self.paused_until_ms = Some(until_ms);
    }

    /// Ends the pause if it is due, and returns whether it did.
    pub(super) fn end_pause(&mut self, now_ms: EdgeMs) -> bool {
        self.paused_until_ms.take_if(|until_ms| *until_ms <= now_ms).is_some()
    }

    /// Counts a PUBLISH of `len` bytes. If that exceeds a limit, starts a pause and returns the limit.
    fn published(&mut self, rates: &Rates, now_ms: EdgeMs, len: usize) -> Option<Limit> {
        let publishes = take(&mut self.publishes, rates.publishes, now_ms, 1);
        let bytes = take(&mut self.bytes, rates.bytes, now_ms, len as u64);
        let wait_ms = publishes.max(bytes);
        if wait_ms == 0 {
            return None;
        }
        self.paused_until_ms = Some(now_ms.saturating_add(wait_ms));
        Some(if bytes > publishes { Limit::PublishBytesRate } else { Limit::PublishRate })
    }
}

/// Takes `count` tokens, and returns how many milliseconds the connection must then wait.
fn take(bucket: &mut Option<TokenBucket>, rate: Option<Rate>, now_ms: EdgeMs, count: u64) -> u64 {
    let Some(rate) = rate else { return 0 };
    // The bucket is missing if the limit was set after the meter was created.
    let bucket = bucket.get_or_insert_with(|| TokenBucket::full(rate, now_ms.0));
    bucket.take(rate, now_ms.0, count);
    bucket.wait_ms(rate, now_ms.0)
}

impl<T: Transport> Shard<T> {
    pub(super) fn meter(&mut self, slot: u32, len: usize) {
        if !self.rates.any() {
            return;
        }
        let rates = self.rates;
        let now_ms = self.now_ms;
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        let meter = connection.meter.get_or_insert_with(|| Box::new(Meter::new(&rates, now_ms)));
        if let Some(limit) = meter.published(&rates, now_ms, len) {
            let terminal = connection.session.grant().map(|grant| &grant.terminal);
            self.notices.limited(now_ms, limit, terminal);
            self.arm(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(publish_rate: u32, publish_bytes_rate: u64) -> Rates {
        Rates::new(&Limits { publish_rate, publish_bytes_rate, ..Limits::default() })
    }

    #[test]
    fn the_tighter_limit_pauses_and_is_named() {
        let rates = rates(10, 1_000);
        let mut meter = Meter::new(&rates, EdgeMs(0));
        assert_eq!(meter.published(&rates, EdgeMs(0), 1_999), None);
        assert_eq!(meter.published(&rates, EdgeMs(0), 2_000), Some(Limit::PublishBytesRate));
        assert_eq!(meter.paused_until_ms(), Some(EdgeMs(2_000)));
        assert!(
            !meter.end_pause(EdgeMs(1_999))
                && meter.end_pause(EdgeMs(2_000))
                && meter.paused_until_ms().is_none()
        );
    }

    #[test]
    fn a_limit_applies_to_a_connection_that_is_older() {
        let mut meter = Meter::new(&rates(0, 1_000), EdgeMs(0));
        let limited = [1, 2].map(|_| meter.published(&rates(1, 0), EdgeMs(0), 10));
        assert_eq!(limited, [None, Some(Limit::PublishRate)]);
    }

    #[test]
    fn a_terminal_gets_its_full_rate_although_pauses_end_only_at_ticks() {
        let rates = rates(100, 0);
        let mut meter = Meter::new(&rates, EdgeMs(0));
        let mut published = 0;
        for now_ms in (0..60_000).step_by(1_000).map(EdgeMs) {
            meter.end_pause(now_ms);
            while meter.paused_until_ms().is_none() {
                meter.published(&rates, now_ms, 10);
                published += 1;
            }
        }
        assert!((6_000..6_200).contains(&published), "{published}");
    }
}
