//! Limits the rate of authorised inbox requests per terminal and per app.

use std::collections::BTreeMap;

use cluster_proto::{AppId, TerminalNo};
use fabric_core::token_bucket::{Rate, TokenBucket};
use parking_lot::Mutex;

const TERMINAL_PER_S: u64 = 5;
const TERMINAL_BURST: u64 = 60;
const APP_PER_S: u64 = 5_000;
/// Full buckets are removed this often, so the apps' rates bound the number of buckets.
const SWEEP_EVERY_MS: u64 = 1_000;

/// The recent requests of terminals and apps.
#[derive(Debug, Default)]
pub struct InboxRates(Mutex<Buckets>);

#[derive(Debug, Default)]
struct Buckets {
    by_key: BTreeMap<Key, (TokenBucket, Rate)>,
    sweep_at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    App(AppId),
    Terminal(TerminalNo),
}

impl InboxRates {
    /// Counts a request, or returns how many milliseconds it must wait. A refused request costs the app nothing.
    pub(super) fn admit(&self, app: AppId, no: TerminalNo, now_ms: u64) -> Result<(), u64> {
        let mut buckets = self.0.lock();
        match buckets.wait_ms(Key::App(app), now_ms).max(buckets.wait_ms(Key::Terminal(no), now_ms)) {
            0 => buckets.take(app, no, now_ms, 1),
            wait_ms => return Err(wait_ms),
        }
        Ok(())
    }

    /// Counts an admitted request that was expensive as `count` more.
    pub(super) fn charge(&self, app: AppId, no: TerminalNo, now_ms: u64, count: u64) {
        self.0.lock().take(app, no, now_ms, count);
    }
}

impl Buckets {
    fn wait_ms(&self, key: Key, now_ms: u64) -> u64 {
        self.by_key.get(&key).map_or(0, |(bucket, rate)| bucket.wait_ms(*rate, now_ms))
    }

    fn take(&mut self, app: AppId, no: TerminalNo, now_ms: u64, count: u64) {
        if self.sweep_at_ms <= now_ms {
            self.sweep_at_ms = now_ms + SWEEP_EVERY_MS;
            self.by_key.retain(|_, (bucket, rate)| !bucket.is_full(*rate, now_ms));
        }
        let limits = [
            (Key::App(app), Rate::new(APP_PER_S, APP_PER_S)),
            (Key::Terminal(no), Rate::new(TERMINAL_PER_S, TERMINAL_BURST)),
        ];
        for (key, rate) in limits {
            let Some(rate) = rate else { continue };
            let (bucket, _) = self.by_key.entry(key).or_insert((TokenBucket::full(rate, now_ms), rate));
            bucket.take(rate, now_ms, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(rates: &InboxRates, app: AppId, nos: impl Iterator<Item = u32>, now_ms: u64) -> u64 {
        nos.filter(|no| rates.admit(app, TerminalNo(*no), now_ms).is_ok()).count() as u64
    }

    #[test]
    fn a_terminal_that_floods_does_not_use_up_the_rate_of_its_app() {
        let rates = InboxRates::default();
        let flood = || std::iter::repeat_n(1, 10_000);
        assert_eq!(admitted(&rates, AppId(1), flood(), 0), TERMINAL_BURST);
        assert_eq!(admitted(&rates, AppId(1), 2..10_000, 0), APP_PER_S - TERMINAL_BURST);
        assert_eq!(admitted(&rates, AppId(2), 10_000..10_001, 0), 1);
        assert_eq!(admitted(&rates, AppId(1), flood(), 1_000), TERMINAL_PER_S);
    }

    #[test]
    fn idle_terminals_are_forgotten() {
        let rates = InboxRates::default();
        admitted(&rates, AppId(1), 0..100, 0);
        admitted(&rates, AppId(1), 0..1, SWEEP_EVERY_MS);
        assert_eq!(rates.0.lock().by_key.len(), 2);
    }
}
