//! Tracks the disk space and the unreadable wake keys of the voters, to decide which of them can take over leadership and
//! whether a quorum can store more pushes.

use std::{collections::BTreeMap, sync::atomic::Ordering};

use cluster_proto::{
    Feature, NodeId,
    raft_rpc::{DiskSpace, Fitness, RaftCall},
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::ControlGroup;
use crate::{membership::Member, peers};

/// The fitness of the voters, apart from this member's disk.
#[derive(Debug, Default)]
pub(super) struct Voters {
    /// See [`Fitness::unreadable_keys`].
    own_unreadable_keys: watch::Sender<Option<u32>>,
    /// What the other voters last reported; `None` until this member has polled them as the leader.
    others: Mutex<Option<BTreeMap<NodeId, Fitness>>>,
}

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

    /// Records how many stored keys of push services this node cannot decrypt. It yields to a voter with fewer.
    pub fn set_unreadable_keys(&self, count: u32) {
        self.inner.voters.own_unreadable_keys.send_if_modified(|last| last.replace(count) != Some(count));
    }

    pub(super) fn own_unreadable_keys(&self) -> u32 {
        self.own_fitness().unreadable_keys.unwrap_or(0)
    }

    pub(super) async fn wait_until_keys_unreadable(&self) {
        // The sender lives as long as `self`.
        drop(self.inner.voters.own_unreadable_keys.subscribe().wait_for(|count| *count > Some(0)).await);
    }

    pub(super) fn own_fitness(&self) -> Fitness {
        let unreadable_keys = *self.inner.voters.own_unreadable_keys.borrow();
        Fitness { disk: self.inner.disks.own(), unreadable_keys }
    }

    pub(super) fn has_polled_voters(&self) -> bool {
        self.inner.voters.others.lock().is_some()
    }

    /// What another voter last reported to this leader; `None` if it did not respond.
    fn fitness_of(&self, voter: NodeId) -> Option<Fitness> {
        self.inner.voters.others.lock().as_ref()?.get(&voter).copied()
    }

    pub(super) fn disk_of(&self, voter: NodeId) -> Option<DiskSpace> {
        self.fitness_of(voter).map(|fitness| fitness.disk)
    }

    pub(super) fn unreadable_keys_of(&self, voter: NodeId) -> Option<u32> {
        self.fitness_of(voter)?.unreadable_keys
    }

    /// Whether a voter has reported more unreadable keys than this node has.
    pub(super) fn is_known_to_lack_keys(&self, voter: NodeId) -> bool {
        self.unreadable_keys_of(voter) > Some(self.own_unreadable_keys())
    }

    /// Whether a voter has reported less free space than its reserve.
    pub(super) fn is_known_full(&self, voter: NodeId) -> bool {
        self.disk_of(voter).is_some_and(|space| space != DiskSpace::Enough)
    }

    /// On the leader: polls the other voters for their fitness.
    pub(super) async fn poll_voters(&self) {
        let others: Vec<_> =
            self.members().into_iter().filter(|it| it.voter && it.id != self.own().0).collect();
        let answers = join_all(others.iter().map(|voter| self.ask_fitness(voter))).await;
        let exhausted = answers.iter().flatten().filter(|(_, it)| it.disk == DiskSpace::Exhausted).count();
        let lacks_majority = 2 * exhausted > others.len();
        *self.inner.voters.others.lock() = Some(answers.into_iter().flatten().collect());
        if !self.inner.disks.lacks_majority.swap(lacks_majority, Ordering::Relaxed) && lacks_majority {
            tracing::warn!(
                exhausted,
                "too many voters are running out of disk space: new pushes are refused"
            );
        }
    }

    /// On a member that does not lead: discards what the other voters reported.
    pub(super) fn forget_voters(&self) {
        *self.inner.voters.others.lock() = None;
        self.inner.disks.lacks_majority.store(false, Ordering::Relaxed);
    }

    /// What an older version cannot report is assumed to be fine. It would not hand leadership back for that reason.
    async fn ask_fitness(&self, voter: &Member) -> Option<(NodeId, Fitness)> {
        let (transport, target) = (&*self.inner.transport, (voter.id, &voter.addresses));
        let with_disk = |disk| Fitness { disk, unreadable_keys: Some(0) };
        let fitness = match voter.level? {
            level if level.has(Feature::Fitness) => {
                peers::ask(transport, target, RaftCall::Fitness, &()).await.ok()?
            }
            level if level.has(Feature::DiskReports) => {
                with_disk(peers::ask(transport, target, RaftCall::Disk, &()).await.ok()?)
            }
            _ => with_disk(DiskSpace::Enough),
        };
        Some((voter.id, fitness))
    }
}
