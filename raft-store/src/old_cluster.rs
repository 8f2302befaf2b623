//! Lets a member of a restored or recovered cluster determine whether the old cluster still runs.
//!
//! The voters named in the restored data may be out of date or unreachable, so a probe that finds no quorum proves
//! little. An old member is therefore fenced only if it has also been looking for a leader for a while, and no old
//! leader has called.

use std::time::Duration;

use cluster_proto::{Feature, NodeId, link::NodeAddresses, raft_rpc::RaftCall};
use futures_util::future::join_all;
use tables::Tables;
use tokio::time::Instant;

use crate::{
    log_trust::ProbeResponse,
    peers::{self, CallError},
    transport::{Transport, TransportError},
};

/// Old members count as stranded after calling without a leader for this long. A quorum elects a leader sooner.
const LEADERLESS_FOR: Duration = Duration::from_secs(5);
/// A caller counts as gone after this long. Both a leader and a leaderless member call more often.
const SILENT_AFTER: Duration = Duration::from_secs(10);

/// Makes `transport` announce the cluster id of `tables` on its connections.
pub(crate) fn introduce(tables: &Tables, transport: &dyn Transport) {
    if tables.restoration().is_some() {
        transport.spare_older_releases();
    }
    tables.lineage().into_iter().for_each(|cluster| transport.set_lineage(cluster));
}

/// What a probe found at the addresses of old voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Probe {
    /// The nodes that run with the data of a cluster other than the prober's.
    pub(crate) running: Vec<NodeId>,
    /// The number of further nodes that accepted a connection but did not respond.
    pub(crate) slow: usize,
}

impl Probe {
    /// Probes `voters`. `transport` must announce the prober's cluster id, so that nodes with other data refuse the
    /// probe.
    pub(crate) async fn of(transport: &dyn Transport, voters: &[(NodeId, NodeAddresses)]) -> Self {
        let answers =
            join_all(voters.iter().map(|(node, addresses)| runs(transport, *node, addresses))).await;
        let running = voters.iter().zip(&answers).filter(|(_, runs)| **runs == Some(true));
        let slow = answers.iter().filter(|runs| runs.is_none()).count();
        Self { running: running.map(|((node, _), _)| *node).collect(), slow }
    }

    /// Whether a quorum of `voters` is running; `None` if that depends on the slow nodes.
    pub(crate) fn has_majority(&self, voters: usize) -> Option<bool> {
        let certain = 2 * self.running.len() > voters;
        (certain || 2 * (self.running.len() + self.slow) <= voters).then_some(certain)
    }
}

async fn runs(transport: &dyn Transport, node: NodeId, addresses: &NodeAddresses) -> Option<bool> {
    match transport.ask_level(node, addresses).await {
        Err(_) => return Some(false),
        // Version 0.1.0 cannot be probed, so assume that the node has data.
        Ok(level) if !level.has(Feature::LogTrust) => return Some(true),
        Ok(_) => {}
    }
    match peers::ask::<ProbeResponse>(transport, (node, addresses), RaftCall::Probe, &None::<u64>).await {
        Ok(_) => Some(false),
        Err(CallError::Transport(TransportError::Refused { .. })) => Some(true),
        Err(_) => None,
    }
}

/// What RPCs from old members, and probes of them, have shown about the old cluster.
#[derive(Debug, Default)]
pub(crate) struct OldCallers {
    /// The last old leader that called, and when.
    leader: Option<(NodeId, Instant)>,
    /// The times of the first and the last call in an unbroken series from members without a leader.
    leaderless: Option<(Instant, Instant)>,
    /// When the last probe began, if it found no quorum.
    no_majority_at: Option<Instant>,
    /// Whether the last probe found a quorum.
    has_majority: bool,
}

impl OldCallers {
    /// Records a call, and returns whether the caller is known to have neither a leader nor a quorum.
    pub(crate) fn called(&mut self, from: NodeId, call: RaftCall, now: Instant) -> bool {
        if !matches!(call, RaftCall::Vote | RaftCall::PreVote | RaftCall::Probe | RaftCall::LogTrust) {
            self.leader = Some((from, now));
        }
        if self.leader(now).is_some() {
            self.leaderless = None;
            return false;
        }
        let since =
            self.leaderless.filter(|(_, last)| now - *last < SILENT_AFTER).map_or(now, |(since, _)| since);
        self.leaderless = Some((since, now));
        now - since >= LEADERLESS_FOR && self.no_majority_at.is_some_and(|at| at >= since)
    }

    pub(crate) fn probed(&mut self, began: Instant, has_majority: Option<bool>) {
        self.no_majority_at = (has_majority == Some(false)).then_some(began);
        self.has_majority = has_majority == Some(true);
    }

    /// Whether the last probe found a quorum, or an old leader has called recently.
    pub(crate) fn is_running(&self, now: Instant) -> bool {
        self.has_majority || self.leader(now).is_some()
    }

    /// The old leader that has called recently, if any.
    pub(crate) fn leader(&self, now: Instant) -> Option<NodeId> {
        self.leader.filter(|(_, at)| now - *at < SILENT_AFTER).map(|(node, _)| node)
    }

    /// Whether any old member has called recently.
    pub(crate) fn any(&self, now: Instant) -> bool {
        self.leader(now).is_some() || self.leaderless.is_some_and(|(_, last)| now - last < SILENT_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Node 2 requests votes every second, and every probe has the same result. Returns the second in which node 2 is
    /// fenced.
    fn fenced_at(has_majority: Option<bool>, leader_calls: bool) -> Option<u32> {
        let (mut callers, begin) = (OldCallers::default(), Instant::now());
        (0..60).find(|second| {
            let now = begin + *second * SECOND;
            if leader_calls {
                assert!(!callers.called(NodeId(3), RaftCall::AppendEntries, now));
            }
            callers.probed(now, has_majority);
            callers.called(NodeId(2), RaftCall::PreVote, now)
        })
    }

    #[test]
    fn a_member_is_fenced_only_without_a_leader_and_without_a_majority() {
        assert_eq!(fenced_at(Some(false), false), Some(5));
        assert_eq!(fenced_at(Some(false), true), None);
        assert_eq!(fenced_at(Some(true), false), None);
        assert_eq!(fenced_at(None, false), None);
    }

    #[test]
    fn two_elections_far_apart_and_an_old_probe_fence_nobody() {
        let (mut callers, begin) = (OldCallers::default(), Instant::now());
        assert!(!callers.called(NodeId(2), RaftCall::Vote, begin));
        callers.probed(begin, Some(false));
        for second in 60..70 {
            assert!(!callers.called(NodeId(2), RaftCall::Vote, begin + second * SECOND));
        }
    }

    #[test]
    fn slow_nodes_leave_open_whether_there_is_a_majority() {
        let probe =
            |running: &[u64], slow| Probe { running: running.iter().copied().map(NodeId).collect(), slow };
        assert_eq!(probe(&[2, 3], 0).has_majority(3), Some(true));
        assert_eq!(probe(&[2], 1).has_majority(3), None);
        assert_eq!(probe(&[2], 1).has_majority(4), Some(false));
    }
}
