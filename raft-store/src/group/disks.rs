//! Tracks the disk space of the voters, to decide which of them can take over leadership and whether a quorum can store
//! more pushes.

use std::sync::atomic::Ordering;

use cluster_proto::{
    Level, NodeId,
    raft_rpc::{DiskSpace, RaftCall},
};
use futures_util::future::join_all;

use super::ControlGroup;
use crate::{membership::Member, peers};

impl ControlGroup {
    /// Whether new pushes are refused for lack of disk space, on this node or on too many voters.
    pub fn disk_full(&self) -> bool {
        self.own_disk_full() || self.inner.disks.lacks_majority.load(Ordering::Relaxed)
    }

    /// Whether this node has less free space than `storage.disk_reserve`.
    pub fn own_disk_full(&self) -> bool {
        self.inner.disks.own() != DiskSpace::Enough
    }

    /// Waits until [`Self::own_disk_full`] is true.
    pub async fn wait_until_own_disk_full(&self) {
        // The sender lives as long as `self`.
        drop(self.inner.disks.own.subscribe().wait_for(|space| *space != DiskSpace::Enough).await);
    }

    /// The disk space that another voter last reported to this leader; `None` if it did not respond.
    pub(super) fn disk_of(&self, voter: NodeId) -> Option<DiskSpace> {
        self.inner.disks.others.lock().get(&voter).copied()
    }

    /// Whether a voter has reported less free space than its reserve.
    pub(super) fn is_known_full(&self, voter: NodeId) -> bool {
        self.disk_of(voter).is_some_and(|space| space != DiskSpace::Enough)
    }

    /// On the leader: polls the other voters for their disk space.
    pub(super) async fn ask_disks(&self) {
        let others: Vec<_> =
            self.members().into_iter().filter(|it| it.voter && it.id != self.own().0).collect();
        let answers = join_all(others.iter().map(|voter| self.ask_disk(voter))).await;
        let exhausted = answers.iter().flatten().filter(|(_, space)| *space == DiskSpace::Exhausted).count();
        let lacks_majority = 2 * exhausted > others.len();
        *self.inner.disks.others.lock() = answers.into_iter().flatten().collect();
        if !self.inner.disks.lacks_majority.swap(lacks_majority, Ordering::Relaxed) && lacks_majority {
            tracing::warn!(
                exhausted,
                "too many voters are running out of disk space: new pushes are refused"
            );
        }
    }

    /// On a member that does not lead: discards what the other voters reported.
    pub(super) fn forget_disks(&self) {
        self.inner.disks.others.lock().clear();
        self.inner.disks.lacks_majority.store(false, Ordering::Relaxed);
    }

    async fn ask_disk(&self, voter: &Member) -> Option<(NodeId, DiskSpace)> {
        // Older versions do not have this RPC, and are assumed to have space.
        if voter.level? < Level::V0_3 {
            return Some((voter.id, DiskSpace::Enough));
        }
        let asked = peers::ask(&*self.inner.transport, (voter.id, &voter.addresses), RaftCall::Disk, &());
        Some((voter.id, asked.await.ok()?))
    }
}
