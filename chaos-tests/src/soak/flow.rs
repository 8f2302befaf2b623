//! One kind of traffic: its rate limit and its counters.

use std::{
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

/// Time that was lost, for example in an election, is made up for up to this much.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

/// Shared by the tasks that create this traffic. It has no limit at first.
#[derive(Debug, Default)]
pub(super) struct Flow {
    /// Items a second, and when the next is due.
    limit: Mutex<Option<(f64, Instant)>>,
    is_stopped: AtomicBool,
    done: AtomicU64,
    failed: AtomicU64,
}

impl Flow {
    pub(super) fn limit(&self, per_second: f64) {
        *self.limit.lock().unwrap_or_else(PoisonError::into_inner) = Some((per_second, Instant::now()));
    }

    /// Nothing more is admitted.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Waits until `items` more may be sent.
    pub(super) async fn admit(&self, items: u32) {
        let due =
            self.limit.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(|(per_second, next)| {
                let due = (*next).max(Instant::now() - CATCH_UP_MAX);
                *next = due + Duration::from_secs_f64(f64::from(items) / *per_second);
                due
            });
        if let Some(due) = due {
            sleep_until(due).await;
        }
        if self.is_stopped.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }

    pub(super) fn count(&self, done: u64, failed: u64) {
        self.done.fetch_add(done, Ordering::Relaxed);
        self.failed.fetch_add(failed, Ordering::Relaxed);
    }

    pub(super) fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    pub(super) fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }
}
