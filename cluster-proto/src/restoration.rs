//! The state of a restored or recovered cluster: what it knows about the old cluster, and what is paused.
//!
//! A copy has the bridges, webhooks and login hooks of the original, and may be running beside it, so its outbound
//! traffic can be paused. This state needs [`crate::Level::V0_3`], to which a restore or recovery raises the tables.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{NodeId, PushId, link::NodeAddresses};

/// The maximum number of releases listed in [`Restoration::held`].
pub const HELD_LISTED_MAX: usize = 1_000;
/// The maximum number of restores and recoveries listed in [`Gaps`].
pub const GAPS_MAX: usize = 64;

/// Identifies a CA by the SHA-256 of its public key, which stays the same when its certificate is renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority(pub [u8; 32]);

/// The cluster whose data was restored or recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldCluster {
    /// The old cluster's voters, according to that data.
    pub voters: Vec<(NodeId, NodeAddresses)>,
    /// The CAs that its leader trusted; empty if the data does not record them.
    pub authorities: Vec<Authority>,
}

impl OldCluster {
    /// Returns whether one of the old voters had this link address.
    pub fn had_address(&self, link: &str) -> bool {
        self.voters.iter().any(|(_, addresses)| addresses.link == link)
    }

    /// Returns whether the old cluster is known to trust none of these CAs.
    pub fn distrusts(&self, authorities: &[Authority]) -> bool {
        !self.authorities.is_empty() && !self.trusts(authorities)
    }

    /// Returns whether the old cluster is known to trust one of these CAs.
    pub fn trusts(&self, authorities: &[Authority]) -> bool {
        authorities.iter().any(|it| self.authorities.contains(it))
    }

    /// Returns a reason to suspect that a node with these CAs and this link address is a copy of the old cluster, not
    /// its replacement.
    pub fn differs_from(&self, authorities: &[Authority], link: &str) -> Option<Pause> {
        if self.authorities.is_empty() {
            return (!self.had_address(link)).then_some(Pause::OtherAddress);
        }
        self.distrusts(authorities).then_some(Pause::OtherAuthority)
    }
}

/// Which members of the old cluster are fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fencing {
    /// The members that have no leader and no quorum.
    Minority,
    /// No members, because this is a rehearsal or the old cluster was found running.
    Never,
    /// All members, at the operator's request.
    Always,
}

/// Why bridges, webhooks, login hooks and key fetches are paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pause {
    /// The cluster is a rehearsal, so outbound traffic cannot be resumed.
    Rehearsal,
    /// The old cluster had a different CA.
    OtherAuthority,
    /// The old cluster's CA is unknown, and none of its voters had the first node's address.
    OtherAddress,
    /// The old cluster was found running.
    OldClusterRuns,
    /// The operator paused all delivery.
    Hold,
    /// The data comes from a rehearsal or from a paused cluster.
    Inherited,
    /// The backup does not name the old cluster's CA, so this cluster may have a different one.
    UnknownAuthority,
}

impl fmt::Display for Pause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rehearsal => "this cluster is a rehearsal",
            Self::OtherAuthority => "the old cluster had another CA",
            Self::OtherAddress => {
                "the data does not name the old cluster's CA, and none of its voters had the first node's address"
            }
            Self::OldClusterRuns => "the old cluster was found running",
            Self::Hold => "--hold was given",
            Self::UnknownAuthority => "the backup does not name the old cluster's CA",
            Self::Inherited => "the data is that of a rehearsal or of a paused cluster",
        })
    }
}

/// The state that the last restore or recovery left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoration {
    /// When the restore or recovery happened, in milliseconds of log time.
    pub at_ms: u64,
    /// The cluster that the data came from.
    pub old: OldCluster,
    /// Which members of that cluster are fenced.
    pub fencing: Fencing,
    /// The first reason for pausing outbound traffic; `None` if it is not paused.
    pub outbound: Option<Pause>,
    /// Whether the old cluster was found running, and the operator has not resumed this one since.
    pub has_found_old_cluster: bool,
    /// Whether the operator has disabled pausing.
    pub never_pauses: bool,
    /// Whether the operator wants overdue releases to be sent instead of held.
    pub sends_overdue: bool,
    /// Whether delivery to terminals is paused.
    pub is_delivery_paused: bool,
    /// The last [`HELD_LISTED_MAX`] pushes whose releases were held because they were overdue.
    pub held: Vec<PushId>,
}

/// A change to a [`Restoration`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestorationChange {
    /// Pauses outbound traffic. If the old cluster was found running, it is not fenced, unless the operator has
    /// requested that.
    Pause(Pause),
    /// Resumes delivery and, except in a rehearsal, outbound traffic.
    Resume {
        /// Whether to fence the old cluster even if it has a quorum.
        replaces: bool,
    },
    /// Holds the releases that became due between the restore and the first start. Apply does that in the tables, and
    /// calls [`Restoration::add_held`].
    HoldOverdue,
}

impl Restoration {
    /// Returns whether the cluster is a rehearsal, which never makes outbound calls and never fences.
    pub fn is_rehearsal(&self) -> bool {
        self.outbound == Some(Pause::Rehearsal)
    }

    /// Adds pushes to the list of held releases.
    pub fn add_held(&mut self, pushes: &[PushId]) {
        self.held.extend(pushes);
        self.held.drain(..self.held.len().saturating_sub(HELD_LISTED_MAX));
    }

    /// Applies a change. Repeating a change has no further effect.
    pub fn change(&mut self, change: RestorationChange) {
        match change {
            RestorationChange::Pause(reason) => {
                if reason == Pause::OldClusterRuns && self.fencing != Fencing::Always {
                    self.fencing = Fencing::Never;
                    self.has_found_old_cluster = true;
                }
                if !self.never_pauses {
                    self.outbound.get_or_insert(reason);
                }
            }
            RestorationChange::HoldOverdue => {}
            RestorationChange::Resume { replaces } => {
                self.is_delivery_paused = false;
                self.has_found_old_cluster = false;
                if !self.is_rehearsal() {
                    self.outbound = None;
                    self.fencing = if replaces { Fencing::Always } else { self.fencing };
                }
            }
        }
    }
}

/// The part of the old cluster's history that one restore or recovery lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The true time of the last entry in the data, in milliseconds since the Unix epoch.
    pub from_ms: u64,
    /// The true time of the restore or recovery.
    pub until_ms: u64,
    /// The new cluster's first log index. The old cluster's indexes are lower.
    pub index: u64,
    /// An id that no event has. The old cluster's event ids are lower, and the new cluster's are higher.
    pub event: u64,
}

/// The last [`GAPS_MAX`] gaps, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gaps(pub Vec<Gap>);

#[cfg(test)]
mod tests {
    use super::*;

    const A: Authority = Authority([1; 32]);
    const B: Authority = Authority([2; 32]);

    fn restored(fencing: Fencing, outbound: Option<Pause>) -> Restoration {
        let old = OldCluster::default();
        Restoration {
            at_ms: 0,
            old,
            fencing,
            outbound,
            has_found_old_cluster: false,
            never_pauses: false,
            sends_overdue: false,
            is_delivery_paused: true,
            held: Vec::new(),
        }
    }

    #[test]
    fn the_authority_decides_whether_a_node_is_a_copy_and_the_address_only_without_one() {
        let addresses = NodeAddresses { link: "a:1".to_owned(), ..NodeAddresses::default() };
        let mut old = OldCluster { voters: vec![(NodeId(1), addresses)], authorities: vec![A] };
        assert_eq!(old.differs_from(&[B], "a:1"), Some(Pause::OtherAuthority));
        assert_eq!(old.differs_from(&[B, A], "b:1"), None);
        old.authorities.clear();
        assert_eq!(old.differs_from(&[B], "a:1"), None);
        assert_eq!(old.differs_from(&[B], "b:1"), Some(Pause::OtherAddress));
    }

    #[test]
    fn an_old_cluster_that_was_found_running_is_spared_until_the_operator_replaces_it() {
        let mut state = restored(Fencing::Minority, None);
        state.change(RestorationChange::Pause(Pause::OldClusterRuns));
        assert_eq!((state.fencing, state.outbound), (Fencing::Never, Some(Pause::OldClusterRuns)));
        state.change(RestorationChange::Resume { replaces: false });
        assert_eq!((state.fencing, state.outbound), (Fencing::Never, None));
        state.change(RestorationChange::Pause(Pause::OldClusterRuns));
        assert!(state.has_found_old_cluster);
        state.change(RestorationChange::Resume { replaces: true });
        assert_eq!(state.fencing, Fencing::Always);
    }

    #[test]
    fn resuming_a_rehearsal_resumes_only_delivery() {
        let mut state = restored(Fencing::Never, Some(Pause::Rehearsal));
        state.change(RestorationChange::Resume { replaces: true });
        assert!(state.is_rehearsal() && !state.is_delivery_paused);
        assert_eq!(state.fencing, Fencing::Never);
    }
}
