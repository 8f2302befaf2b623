//! Decides when concurrent calls are sent together.
//!
//! While few calls with one key are under way, each is sent at once. Otherwise they gather until the key's other callers
//! have joined them, or the [`Cohort`]'s wait is over.

use std::{collections::HashMap, sync::Arc};

use cluster_proto::bundle::BUNDLE_LEN_MAX;
use http::HeaderValue;
use parking_lot::Mutex;
use raft_store::cohort::Cohort;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

/// A call starts a batch only if this many other calls are expected.
const OTHERS_MIN: usize = 4;
/// A batch is due once decoding it takes this much memory, so that it still counts as a small request at the intake.
const COST_MAX: usize = 80 * 1024;

/// The calls that are in flight or gathering, by key. Idle keys are removed before the map grows. Cheap to clone.
#[derive(Debug)]
pub(super) struct Merger<T>(Arc<Mutex<HashMap<HeaderValue, Lane<T>>>>);

#[derive(Debug)]
struct Lane<T> {
    cohort: Cohort,
    /// The calls that gather, and where they go when they are due.
    open: Option<(Vec<T>, oneshot::Sender<Vec<T>>)>,
    /// The memory that decoding those calls takes.
    cost: usize,
}

/// What a call must do next.
pub(super) enum Joined<T, R> {
    /// Be sent at once, alone.
    Alone(InFlight<T>),
    /// Wait for this response. The first call of a batch also gets the batch, and must have it sent.
    Gathers(R, Option<Gathering<T>>),
}

/// Counts calls as in flight until it is dropped.
pub(super) struct InFlight<T> {
    merger: Merger<T>,
    key: HeaderValue,
    count: usize,
    since: Instant,
}

/// A batch that may still grow.
pub(super) struct Gathering<T> {
    merger: Merger<T>,
    key: HeaderValue,
    due: oneshot::Receiver<Vec<T>>,
    until: Instant,
}

impl<T> Default for Merger<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> Clone for Merger<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Merger<T> {
    /// `gather` is called if the call joins a batch. It returns the call's place there, and what the call waits for.
    pub(super) fn join<R>(
        &self,
        key: &HeaderValue,
        cost: usize,
        gather: impl FnOnce() -> (T, R),
    ) -> Joined<T, R> {
        let (mut lanes, now) = (self.0.lock(), Instant::now());
        if lanes.len() == lanes.capacity() && !lanes.contains_key(key) {
            lanes.retain(|_, lane| lane.open.is_some() || lane.cohort.expected(now) > 0);
        }
        let lane = match lanes.get_mut(key) {
            Some(lane) => lane,
            None => {
                lanes.entry(detached(key)).or_insert(Lane { cohort: Cohort::default(), open: None, cost: 0 })
            }
        };
        lane.cohort.arrived();
        let others = lane.cohort.expected(now);
        if lane.open.is_none() && others < OTHERS_MIN {
            lane.cohort.sent(1);
            return Joined::Alone(InFlight { merger: self.clone(), key: key.clone(), count: 1, since: now });
        }
        let mut gathering = None;
        let (calls, _) = lane.open.get_or_insert_with(|| {
            let ((release, due), until) = (oneshot::channel(), now + lane.cohort.wait());
            gathering = Some(Gathering { merger: self.clone(), key: key.clone(), due, until });
            (Vec::with_capacity(BUNDLE_LEN_MAX.min(others + 1)), release)
        });
        let (call, response) = gather();
        calls.push(call);
        lane.cost += cost;
        if others == 0 || calls.len() >= BUNDLE_LEN_MAX || lane.cost >= COST_MAX {
            lane.release();
        }
        Joined::Gathers(response, gathering)
    }
}

/// Copies a header's value, which would otherwise keep the buffer of its connection alive.
fn detached(value: &HeaderValue) -> HeaderValue {
    let mut copy = HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone());
    copy.set_sensitive(true);
    copy
}

impl<T> Lane<T> {
    fn release(&mut self) {
        if let Some((calls, release)) = self.open.take() {
            let count = calls.len();
            self.cost = 0;
            self.cohort.sent(release.send(calls).map_or(0, |()| count));
        }
    }
}

impl<T> Gathering<T> {
    /// Waits until the batch is due. Must be run to its end, because the batch counts as in flight from then on.
    pub(super) async fn finish(self) -> (Vec<T>, InFlight<T>) {
        let Self { merger, key, mut due, until } = self;
        let calls = match timeout_at(until, &mut due).await {
            Ok(calls) => calls.ok(),
            Err(_) => {
                // Batches are released under the lock, so one that has not arrived is still the open one.
                let mut lanes = merger.0.lock();
                due.try_recv().ok().or_else(|| {
                    let lane = lanes.get_mut(&key)?;
                    lane.cohort.timed_out();
                    lane.release();
                    due.try_recv().ok()
                })
            }
        };
        let calls = calls.unwrap_or_default();
        let count = calls.len();
        (calls, InFlight { merger, key, count, since: Instant::now() })
    }
}

impl<T> Drop for InFlight<T> {
    fn drop(&mut self) {
        if let Some(lane) = self.merger.0.lock().get_mut(&self.key) {
            lane.cohort.answered(self.count, self.since, Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use raft_store::cohort::WAIT_MAX;

    use super::*;

    const KEY: HeaderValue = HeaderValue::from_static("shop");

    fn alone(merger: &Merger<u32>, key: &HeaderValue) -> InFlight<u32> {
        let Joined::Alone(in_flight) = merger.join(key, 1, || (0, ())) else { panic!("the call waits") };
        in_flight
    }

    fn gathers(merger: &Merger<u32>, call: u32) -> Option<Gathering<u32>> {
        let Joined::Gathers((), batch) = merger.join(&KEY, 1, || (call, ())) else {
            panic!("the call is alone")
        };
        batch
    }

    fn due(batch: Gathering<u32>) -> (Vec<u32>, InFlight<u32>) {
        batch.finish().now_or_never().expect("due")
    }

    /// Returns a merger with as many calls in flight as are sent alone.
    fn busy() -> (Merger<u32>, Vec<InFlight<u32>>) {
        let merger = Merger::default();
        let in_flight = (0..OTHERS_MIN).map(|_| alone(&merger, &KEY)).collect();
        (merger, in_flight)
    }

    #[tokio::test(start_paused = true)]
    async fn callers_that_call_again_after_each_response_end_up_in_one_batch() {
        let (merger, first_calls) = busy();
        let mut batch = gathers(&merger, 0).expect("the first");
        drop(first_calls);
        for _ in 0..3 {
            assert!((1..=OTHERS_MIN as u32).all(|call| gathers(&merger, call).is_none()));
            let (calls, in_flight) = due(batch);
            assert_eq!(calls, Vec::from_iter(0..=OTHERS_MIN as u32));
            drop(in_flight);
            batch = gathers(&merger, 0).expect("the first");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn calls_that_get_no_response_delay_later_ones_only_briefly_and_those_of_other_keys_not_at_all() {
        let (merger, _stuck) = busy();
        let _other = alone(&merger, &HeaderValue::from_static("crm"));
        let began = Instant::now();
        assert_eq!(gathers(&merger, 7).expect("the first").finish().await.0, [7]);
        assert_eq!(began.elapsed(), WAIT_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_after_a_pause_is_sent_at_once() {
        let (merger, in_flight) = busy();
        drop((gathers(&merger, 7).expect("the first").finish().await, in_flight));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(alone(&merger, &KEY).count, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_or_costly_batch_is_due_at_once() {
        let (merger, _in_flight) = busy();
        let Joined::Gathers((), Some(costly)) = merger.join(&KEY, COST_MAX, || (7, ())) else {
            panic!("the call begins no batch")
        };
        let (calls, _sent) = due(costly);
        assert_eq!(calls, [7]);
        let mut batches: Vec<_> = (0..BUNDLE_LEN_MAX).filter_map(|_| gathers(&merger, 8)).collect();
        assert_eq!(due(batches.remove(0)).0.len(), BUNDLE_LEN_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn idle_keys_are_forgotten() {
        let merger = Merger::default();
        for key in 0..1_000_u32 {
            drop(alone(&merger, &HeaderValue::from(key)));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert!(merger.0.lock().len() < 10);
    }
}
