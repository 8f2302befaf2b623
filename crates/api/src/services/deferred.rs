//! Lets a call wait for the work that its command has deferred, so that its caller reads the final status afterwards, and
//! so that a bulk call creates such work no faster than the steps finish it.

use std::time::Duration;

use cluster_proto::rows::QueueId;
use tables::Tables;
use tokio::time::{sleep, timeout};

/// After this time the call responds anyway. Its command is in effect, and only the counts of pushes are behind.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The work that commands leave in one queue from now on.
pub(super) struct DeferredWork {
    tables: Tables,
    queue: QueueId,
    /// The last command that was applied before.
    after: u64,
}

impl DeferredWork {
    /// Must be called before the command is proposed.
    pub(super) fn from_now(tables: &Tables, queue: QueueId) -> Self {
        Self { tables: tables.clone(), queue, after: tables.applied().commands }
    }

    /// Waits for what has been deferred so far.
    pub(super) async fn finished(self) {
        let Self { tables, queue, after } = self;
        let Some((_, last)) = tables.deferred_by(queue).filter(|(_, last)| *last > after) else { return };
        let finished = async {
            while tables.deferred_by(queue).is_some_and(|(first, _)| first <= last) {
                sleep(POLL_EVERY).await;
            }
        };
        let _ = timeout(WAIT_MAX, finished).await;
    }
}
