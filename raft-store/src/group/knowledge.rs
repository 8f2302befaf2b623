//! Says whether a member knows the cluster's state well enough to refuse a call because of it.

use std::time::Duration;

use cluster_proto::raft_rpc::LogTrust;
use tokio::time::timeout;

use super::ControlGroup;

/// A follower that hears its leader applies an entry much sooner.
const APPLIED_WITHIN: Duration = Duration::from_secs(1);

/// What a member knows of the cluster's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Knowledge {
    /// The member leads, or follows with an intact log and intact tables.
    Complete,
    /// The member's data may be an old copy. The other members usually settle that within seconds.
    Unconfirmed,
    /// The member is receiving the log, or its tables have diverged and wait for a repair.
    Incomplete,
    /// The member has no data, and no leader has admitted it.
    Empty,
}

impl ControlGroup {
    /// Returns what this member knows of the cluster's state. Does not read the tables.
    pub fn knowledge(&self) -> Knowledge {
        if self.inner.leadership.borrow().is_leader {
            return Knowledge::Complete;
        }
        match self.inner.trust.now() {
            LogTrust::Empty => Knowledge::Empty,
            LogTrust::Lost | LogTrust::CatchingUp => Knowledge::Incomplete,
            _ if self.is_catching_up() || self.inner.replicas.differs() => Knowledge::Incomplete,
            LogTrust::Suspect => Knowledge::Unconfirmed,
            LogTrust::Trusted | LogTrust::Removed => Knowledge::Complete,
        }
    }

    /// Waits briefly until a follower has applied every entry that is now in its log, and returns whether it has.
    pub async fn has_applied_own_log(&self) -> bool {
        if self.inner.leadership.borrow().is_leader {
            return true;
        }
        let mut positions = self.positions();
        let last = positions.borrow().last_log;
        let applied = async { positions.wait_for(|now| now.applied >= last).await.is_ok() };
        timeout(APPLIED_WITHIN, applied).await.unwrap_or(false)
    }
}
