//! Decides when concurrent calls are sent together.
//!
//! Calls with one key gather until they are as many as that key has in flight. So a lone call never waits, and under load
//! about half of the calls are in flight while the other half gathers.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
    time::Duration,
};

use cluster_proto::bundle::BUNDLE_LEN_MAX;
use http::HeaderValue;
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::timeout};

/// Calls gather for at most this long, so that they do not wait for a slow or distant leader twice.
const GATHER_MAX: Duration = Duration::from_millis(5);
/// A batch is due once decoding it takes this much memory, so that it still counts as a small request at the intake.
const COST_MAX: usize = 80 * 1024;

/// The calls that are in flight or gathering, by key. A key without any has no entry. Cheap to clone.
#[derive(Debug)]
pub(super) struct Merger<T>(Arc<Mutex<HashMap<HeaderValue, Lane<T>>>>);

#[derive(Debug)]
struct Lane<T> {
    in_flight: usize,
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
}

/// A batch that may still grow.
pub(super) struct Gathering<T> {
    merger: Merger<T>,
    key: HeaderValue,
    due: oneshot::Receiver<Vec<T>>,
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
        let mut lanes = self.0.lock();
        let lane = lanes.entry(key.clone()).or_insert(Lane { in_flight: 0, open: None, cost: 0 });
        if lane.open.is_none() && lane.in_flight <= 1 {
            lane.in_flight += 1;
            return Joined::Alone(InFlight { merger: self.clone(), key: key.clone(), count: 1 });
        }
        let mut gathering = None;
        let (calls, _) = lane.open.get_or_insert_with(|| {
            let (release, due) = oneshot::channel();
            gathering = Some(Gathering { merger: self.clone(), key: key.clone(), due });
            (Vec::with_capacity(lane.in_flight.min(BUNDLE_LEN_MAX)), release)
        });
        let (call, response) = gather();
        calls.push(call);
        lane.cost += cost;
        lane.release_if_due();
        Joined::Gathers(response, gathering)
    }
}

impl<T> Lane<T> {
    fn release_if_due(&mut self) {
        let len = self.open.as_ref().map_or(0, |(calls, _)| calls.len());
        if len >= self.in_flight.min(BUNDLE_LEN_MAX) || self.cost >= COST_MAX {
            self.release();
        }
    }

    fn release(&mut self) {
        if let Some((calls, release)) = self.open.take() {
            let count = calls.len();
            self.cost = 0;
            self.in_flight += release.send(calls).map_or(0, |()| count);
        }
    }
}

impl<T> Gathering<T> {
    /// Waits until the batch is due. Must be run to its end, because the batch counts as in flight from then on.
    pub(super) async fn finish(self) -> (Vec<T>, InFlight<T>) {
        let Self { merger, key, mut due } = self;
        let calls = match timeout(GATHER_MAX, &mut due).await {
            Ok(calls) => calls.ok(),
            Err(_) => {
                // Batches are released under the lock, so one that has not arrived is still the open one.
                let mut lanes = merger.0.lock();
                due.try_recv().ok().or_else(|| {
                    lanes.get_mut(&key)?.release();
                    due.try_recv().ok()
                })
            }
        };
        let calls = calls.unwrap_or_default();
        let count = calls.len();
        (calls, InFlight { merger, key, count })
    }
}

impl<T> Drop for InFlight<T> {
    fn drop(&mut self) {
        let mut lanes = self.merger.0.lock();
        let Entry::Occupied(mut entry) = lanes.entry(self.key.clone()) else { return };
        let lane = entry.get_mut();
        lane.in_flight -= self.count;
        lane.release_if_due();
        if lane.in_flight == 0 {
            entry.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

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

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_due_once_it_has_as_many_calls_as_are_in_flight() {
        let merger = Merger::default();
        let mut in_flight = vec![alone(&merger, &KEY), alone(&merger, &KEY)];
        for len in [2, 4, 8, 16, 32, 64, 64] {
            let mut batches: Vec<_> = (0..len).filter_map(|call| gathers(&merger, call)).collect();
            assert_eq!(batches.len(), 1);
            let (calls, sent) = due(batches.remove(0));
            assert_eq!(calls, Vec::from_iter(0..len));
            in_flight.push(sent);
        }
        drop(in_flight);
        assert!(merger.0.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_releases_the_calls_that_waited_and_another_key_never_waits() {
        let merger = Merger::default();
        let (first, _second) = (alone(&merger, &KEY), alone(&merger, &KEY));
        let batch = gathers(&merger, 7).expect("the first");
        let _other = alone(&merger, &HeaderValue::from_static("crm"));
        drop(first);
        assert_eq!(due(batch).0, [7]);
    }

    #[tokio::test(start_paused = true)]
    async fn calls_that_get_no_response_hold_later_ones_back_only_briefly() {
        let merger = Merger::default();
        let _stuck = (alone(&merger, &KEY), alone(&merger, &KEY));
        let began = tokio::time::Instant::now();
        assert_eq!(gathers(&merger, 7).expect("the first").finish().await.0, [7]);
        assert_eq!(began.elapsed(), GATHER_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_costly_batch_is_due_before_it_has_as_many_calls_as_are_in_flight() {
        let merger = Merger::default();
        let _in_flight = (alone(&merger, &KEY), alone(&merger, &KEY));
        let Joined::Gathers((), Some(costly)) = merger.join(&KEY, COST_MAX, || (7, ())) else {
            panic!("the call begins no batch")
        };
        let (calls, _sent) = due(costly);
        assert_eq!(calls, [7]);
        let _next = gathers(&merger, 8).expect("the first");
        assert!(gathers(&merger, 9).is_none(), "the next batch begins without cost");
    }
}
