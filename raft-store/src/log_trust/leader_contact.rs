//! Records which leader last contacted this member, and when.
//!
//! openraft keeps reporting the last known leader however long that leader has been silent, so it cannot provide this.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use cluster_proto::NodeId;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

/// The leader of a running cluster contacts a newly started member within this time.
pub(crate) const LEADER_CALLS_WITHIN: Duration = Duration::from_secs(3);

/// The last contact with a leader. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct LeaderContact {
    since: Instant,
    last: Arc<Mutex<Option<(NodeId, Instant)>>>,
    /// The leader that fast failover last considered gone, and when.
    marked_gone: Arc<Mutex<Option<(NodeId, Instant)>>>,
    was_called: Arc<AtomicBool>,
    contacted: Arc<Notify>,
}

impl LeaderContact {
    pub(crate) fn new() -> Self {
        Self {
            since: Instant::now(),
            last: Arc::default(),
            marked_gone: Arc::default(),
            was_called: Arc::default(),
            contacted: Arc::default(),
        }
    }

    pub(crate) fn record_leader(&self, leader: NodeId) {
        *self.last.lock() = Some((leader, Instant::now()));
        self.contacted.notify_waiters();
    }

    /// Waits for the next contact of any leader.
    pub(crate) async fn next(&self) {
        self.contacted.notified().await;
    }

    /// Records that another member sent a Raft RPC, even if the RPC is refused.
    pub(crate) fn record_call(&self) {
        self.was_called.store(true, Ordering::Relaxed);
    }

    /// Whether any member has sent a Raft RPC since this process started.
    pub(crate) fn was_called(&self) -> bool {
        self.was_called.load(Ordering::Relaxed)
    }

    /// The time since any leader last contacted this member, or since the start if none has.
    pub(crate) fn silence(&self) -> Duration {
        self.last.lock().map_or(self.since, |(_, at)| at).elapsed()
    }

    /// Like [`Self::silence`], but `None` if no leader has made contact since the start.
    pub(crate) fn time_since_any(&self) -> Option<Duration> {
        self.last.lock().map(|(_, at)| at.elapsed())
    }

    /// The time since `leader` contacted this member; `None` unless it was the last leader to do so.
    pub(crate) fn time_since(&self, leader: NodeId) -> Option<Duration> {
        self.last.lock().filter(|(heard, _)| *heard == leader).map(|(_, at)| at.elapsed())
    }

    pub(crate) fn mark_gone(&self, leader: NodeId) {
        *self.marked_gone.lock() = Some((leader, Instant::now()));
    }

    /// Whether the leader that was marked as gone has made contact since, most recently less than `within` ago.
    pub(crate) fn is_back(&self, within: Duration) -> bool {
        let (last, marked_gone) = (*self.last.lock(), *self.marked_gone.lock());
        last.zip(marked_gone)
            .is_some_and(|((heard, at), (gone, since))| heard == gone && at > since && at.elapsed() < within)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_node_is_no_sign_of_the_leader() {
        let heard = LeaderContact::new();
        heard.record_leader(NodeId(1));
        assert!(heard.time_since(NodeId(1)).is_some() && heard.time_since(NodeId(2)).is_none());
    }
}
