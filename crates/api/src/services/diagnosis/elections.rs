//! Remembers when this node saw the latest leader changes, so that frequent elections can be reported.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use raft_store::Leadership;
use tokio::{sync::watch, time::Instant};

/// The last so many are remembered.
const ELECTIONS_MAX: usize = 64;

/// Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Elections(Arc<Mutex<VecDeque<Instant>>>);

impl Elections {
    /// Ends with the group. The first leader that a node meets may have led for long, and is not counted.
    pub(super) async fn count(self, mut leadership: watch::Receiver<Leadership>) {
        let mut last = None;
        loop {
            let is_new = |now: &Leadership| now.leader.is_some() && Some(now.term) != last;
            let Ok(term) = leadership.wait_for(is_new).await.map(|now| now.term) else { return };
            if last.replace(term).is_some() {
                let mut seen = self.seen();
                seen.truncate(ELECTIONS_MAX - 1);
                seen.push_front(Instant::now());
            }
        }
    }

    /// The latest first.
    pub(super) fn ago_ms(&self) -> Vec<u64> {
        self.seen().iter().map(|at| at.elapsed().as_millis() as u64).collect()
    }

    fn seen(&self) -> MutexGuard<'_, VecDeque<Instant>> {
        self.0.lock()
    }
}
