//! Queues terminals' requests for lookups, with an optional rate limit per terminal. Apps are served round-robin.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{AppId, EdgeMs, TerminalNo, link::LOOKUP_IDS_MAX};
use fabric_core::token_bucket::{Rate, TokenBucket};

const TERMINAL_PER_S: u64 = 1;
const TERMINAL_BURST: u64 = 32;
/// `admit` refuses an app's requests while it has this many queued. A request takes up to about 1 KiB.
const QUEUED_PER_APP_MAX: usize = 32 * 1024;
/// How often the token buckets that have refilled are removed.
const SWEEP_EVERY_MS: u64 = 1_000;

/// A terminal's request that becomes part of a lookup.
pub(super) trait Request {
    fn sender(&self) -> (AppId, TerminalNo);

    /// Returns how much of [`LOOKUP_IDS_MAX`] the request takes.
    fn weight(&self) -> usize;
}

#[derive(Debug)]
pub(super) struct Queue<R> {
    by_app: BTreeMap<AppId, VecDeque<R>>,
    /// The keys of `by_app`, in the order of their turns.
    turns: VecDeque<AppId>,
    /// The token buckets. They are kept per terminal, so that reconnecting does not reset the limit.
    buckets: BTreeMap<TerminalNo, TokenBucket>,
    sweep_at_ms: u64,
}

impl<R> Default for Queue<R> {
    fn default() -> Self {
        Self { by_app: BTreeMap::new(), turns: VecDeque::new(), buckets: BTreeMap::new(), sweep_at_ms: 0 }
    }
}

impl<R: Request> Queue<R> {
    pub(super) fn len(&self) -> usize {
        self.by_app.values().map(VecDeque::len).sum()
    }

    /// Queues a request. Returns `false` if its terminal or app is over its limit.
    pub(super) fn admit(&mut self, now_ms: EdgeMs, request: R) -> bool {
        let (app, no) = request.sender();
        let has_room = self.by_app.get(&app).is_none_or(|queue| queue.len() < QUEUED_PER_APP_MAX);
        let is_admitted = has_room && self.take_token(no, now_ms.0);
        if is_admitted {
            self.push(request);
        }
        is_admitted
    }

    fn take_token(&mut self, no: TerminalNo, now_ms: u64) -> bool {
        let Some(rate) = Rate::new(TERMINAL_PER_S, TERMINAL_BURST) else { return true };
        if self.sweep_at_ms <= now_ms {
            self.sweep_at_ms = now_ms + SWEEP_EVERY_MS;
            self.buckets.retain(|_, bucket| !bucket.is_full(rate, now_ms));
        }
        let bucket = self.buckets.entry(no).or_insert(TokenBucket::full(rate, now_ms));
        let has_token = bucket.wait_ms(rate, now_ms) == 0;
        bucket.take(rate, now_ms, u64::from(has_token));
        has_token
    }

    /// Queues a request without checking the limits.
    pub(super) fn push(&mut self, request: R) {
        let (app, _) = request.sender();
        let queue = self.by_app.entry(app).or_default();
        if queue.is_empty() {
            self.turns.push_back(app);
        }
        queue.push_back(request);
    }

    /// Takes the requests for one lookup from the app whose turn it is.
    pub(super) fn next_batch(&mut self) -> Option<Vec<R>> {
        let app = self.turns.pop_front()?;
        let queue = self.by_app.get_mut(&app)?;
        let (mut batch, mut room) = (Vec::new(), LOOKUP_IDS_MAX);
        while let Some(request) = queue.pop_front_if(|request| request.weight() <= room) {
            room -= request.weight();
            batch.push(request);
        }
        if queue.is_empty() {
            self.by_app.remove(&app);
        } else {
            self.turns.push_back(app);
        }
        Some(batch)
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{PushId, link::INBOX_IDS_MAX};

    use super::*;
    use crate::messages::{ConnId, ShownPushIds};

    fn list(app: u32, no: u32) -> ShownPushIds {
        let (conn, pushes) = (ConnId { shard: 0, slot: 0, serial: 0 }, vec![PushId(1); INBOX_IDS_MAX]);
        ShownPushIds { conn, request: None, app: AppId(app), no: TerminalNo(no), pushes }
    }

    #[test]
    fn a_terminal_gets_its_burst_and_then_its_rate_and_is_forgotten_when_idle() {
        let mut queue = Queue::<ShownPushIds>::default();
        let mut flood = |no, ms| (0..100).filter(|_| queue.admit(EdgeMs(ms), list(1, no))).count() as u64;
        assert_eq!(
            [flood(1, 0), flood(1, 1_000), flood(2, 60_000)],
            [TERMINAL_BURST, TERMINAL_PER_S, TERMINAL_BURST]
        );
        assert_eq!(queue.buckets.len(), 1);
    }

    #[test]
    fn an_app_with_a_full_queue_delays_another_by_one_lookup() {
        let mut queue = Queue::<ShownPushIds>::default();
        assert_eq!((1..).take_while(|no| queue.admit(EdgeMs(0), list(1, *no))).count(), QUEUED_PER_APP_MAX);
        assert!(queue.admit(EdgeMs(0), list(2, 0)));
        let batches = [(); 3].map(|()| queue.next_batch().map(|batch| (batch[0].app.0, batch.len())));
        assert_eq!(batches, [(1, 2), (2, 1), (1, 2)].map(Some));
    }
}
