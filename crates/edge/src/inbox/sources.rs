//! Limits how many of the edge's requests to the leader one source address may hold.
//!
//! Only the leader can detect a forged secret, so forgeries would otherwise crowd out other callers. An address with
//! many refusals keeps a small share, because genuine terminals may be behind the same NAT.

use std::{collections::HashMap, net::IpAddr};

use cluster_proto::link::INBOX_REQUESTS_MAX;
use fabric_core::token_bucket::{Rate, TokenBucket};
use parking_lot::Mutex;

const IN_FLIGHT_MAX: usize = INBOX_REQUESTS_MAX / 8;
const IN_FLIGHT_AFTER_REFUSALS_MAX: usize = 2;
const REFUSALS_PER_S: u64 = 20;
/// Idle addresses are removed this often, so the rate of connections bounds their number.
const SWEEP_EVERY_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Sources(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    by_address: HashMap<IpAddr, Source>,
    sweep_at_ms: u64,
}

#[derive(Debug, Default)]
struct Source {
    in_flight: usize,
    refusals: Option<(TokenBucket, Rate)>,
}

/// Counts a request until it is dropped.
pub(super) struct Slot<'a>(&'a Sources, IpAddr);

impl Sources {
    pub(super) fn enter(&self, address: IpAddr, now_ms: u64) -> Option<Slot<'_>> {
        let mut state = self.0.lock();
        if state.sweep_at_ms <= now_ms {
            state.sweep_at_ms = now_ms + SWEEP_EVERY_MS;
            state.by_address.retain(|_, source| {
                source.in_flight > 0
                    || source.refusals.is_some_and(|(bucket, rate)| !bucket.is_full(rate, now_ms))
            });
        }
        let source = state.by_address.entry(address).or_default();
        let is_suspect = source.refusals.is_some_and(|(bucket, rate)| bucket.wait_ms(rate, now_ms) > 0);
        if source.in_flight >= if is_suspect { IN_FLIGHT_AFTER_REFUSALS_MAX } else { IN_FLIGHT_MAX } {
            return None;
        }
        source.in_flight += 1;
        Some(Slot(self, address))
    }
}

impl Slot<'_> {
    /// Records that the leader has refused the request through the caller's fault.
    pub(super) fn refused(&self, now_ms: u64) {
        if let Some(source) = self.0.0.lock().by_address.get_mut(&self.1)
            && let Some(rate) = Rate::new(REFUSALS_PER_S, REFUSALS_PER_S)
        {
            let (bucket, _) = source.refusals.get_or_insert((TokenBucket::full(rate, now_ms), rate));
            // The debt is limited, so that the address recovers soon after a flood.
            if bucket.wait_ms(rate, now_ms) < SWEEP_EVERY_MS {
                bucket.take(rate, now_ms, 1);
            }
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        if let Some(source) = self.0.0.lock().by_address.get_mut(&self.1) {
            source.in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_shrink_only_the_share_of_their_address_and_only_for_a_while() {
        let sources = Sources::default();
        let fill = |host, now_ms| {
            Vec::from_iter(std::iter::from_fn(|| sources.enter([192, 0, 2, host].into(), now_ms)))
        };
        for _ in 0..1_000 {
            fill(1, 0).iter().for_each(|slot| slot.refused(0));
        }
        assert_eq!([1, 2].map(|host| fill(host, 500).len()), [IN_FLIGHT_AFTER_REFUSALS_MAX, IN_FLIGHT_MAX]);
        assert_eq!(fill(1, 3_000).len(), IN_FLIGHT_MAX);
        assert_eq!(sources.0.lock().by_address.len(), 1);
    }
}
