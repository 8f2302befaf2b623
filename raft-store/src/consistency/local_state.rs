//! Tracks whether this member's tables have diverged, and decides when and from which member to repair them.
//!
//! This module performs no I/O, and takes the time as an argument.

use std::{fmt, time::Duration};

use cluster_proto::{NodeId, raft_rpc::Comparison};

/// The first and the longest delay between repair attempts; the delay doubles each time. A member that applies the log
/// incorrectly diverges again soon, and must not cost the others a snapshot every second.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15 * 60));
/// The delay between repairs is reset once the tables have matched for this long.
const RESET_TRIES_AFTER: Duration = Duration::from_secs(30 * 60);

/// Whether a member's tables match those of the other members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Agreement {
    /// No comparison has found a divergence.
    #[default]
    Agrees,
    /// The tables differ from those of a majority of the voters. This member does not lead, and replaces its tables.
    Differs {
        /// The log index at which the divergence was found.
        index: u64,
    },
    /// The members' tables differ, and no majority agrees. The cluster keeps running, and no tables are replaced.
    Undecided {
        /// The members that were compared.
        members: Vec<NodeId>,
    },
}

impl fmt::Display for Agreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agrees => f.write_str("the tables of this node match those of the other control nodes"),
            Self::Differs { index } => write!(
                f,
                "the tables of this node differ from those of a majority at log index {index}: the node \
                 does not lead, and repairs its tables from another node"
            ),
            Self::Undecided { members } => {
                let members: Vec<_> = members.iter().map(ToString::to_string).collect();
                write!(
                    f,
                    "control nodes {} do not have the same tables, and no majority agrees, so nothing is \
                     repaired. Start or upgrade any missing control nodes; if none is missing, choose the \
                     node to keep as described under \"Diverged replicas\" in docs/operate/failures.md",
                    members.join(" and ")
                )
            }
        }
    }
}

/// This member's agreement, and the schedule of its repair attempts.
#[derive(Debug, Default)]
pub(super) struct LocalState {
    agreement: Agreement,
    /// The members last known to have the majority's digest.
    right: Vec<NodeId>,
    tries: u32,
    next_try: Duration,
    agrees_since: Duration,
}

impl LocalState {
    /// The state after a restart of a member that had diverged at `index`.
    pub(super) fn differing(index: u64) -> Self {
        Self { agreement: Agreement::Differs { index }, ..Self::default() }
    }

    pub(super) fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    pub(super) fn differs(&self) -> bool {
        matches!(self.agreement, Agreement::Differs { .. })
    }

    /// The members with the majority's digest. Meaningful only while this member has diverged.
    pub(super) fn right(&self) -> &[NodeId] {
        &self.right
    }

    /// Processes the leader's comparison, and returns whether the agreement changed.
    ///
    /// `digest` is the local digest at the compared index. It is `None` if the tables do not remember that index, for
    /// example because they were replaced since; the comparison is then ignored.
    pub(super) fn hear(&mut self, now: Duration, found: &Comparison, digest: Option<u128>) -> bool {
        let Some(digest) = digest else { return false };
        let agreement = match found.right {
            Some(right) if right == digest => Agreement::Agrees,
            Some(right) => {
                self.right =
                    found.digests.iter().filter(|(_, has)| *has == right).map(|(node, _)| *node).collect();
                Agreement::Differs { index: found.index }
            }
            // A comparison without a majority does not clear a known divergence.
            None if self.differs() || found.digests.iter().all(|(_, has)| *has == digest) => return false,
            None => Agreement::Undecided { members: found.digests.iter().map(|(node, _)| *node).collect() },
        };
        self.set_agreement(now, agreement)
    }

    /// Returns the member to request a snapshot from, if a repair attempt is due.
    ///
    /// Attempts rotate through the correct members, with the busy leader last. If those are unknown, they rotate
    /// through `voters`; a voter that has diverged itself refuses.
    pub(super) fn source(
        &mut self,
        now: Duration,
        voters: &[NodeId],
        leader: Option<NodeId>,
    ) -> Option<NodeId> {
        if !self.differs() || now < self.next_try {
            return None;
        }
        let mut from = if self.right.is_empty() { voters.to_vec() } else { self.right.clone() };
        from.sort_by_key(|node| Some(*node) == leader);
        let source = from.get(self.tries as usize % from.len().max(1)).copied()?;
        let (first, longest) = PAUSES;
        self.next_try = now + longest.min(first * 2u32.saturating_pow(self.tries));
        self.tries = self.tries.saturating_add(1);
        Some(source)
    }

    /// Records that the tables were replaced by those of a correct member.
    pub(super) fn repaired(&mut self, now: Duration) {
        self.set_agreement(now, Agreement::Agrees);
    }

    fn set_agreement(&mut self, now: Duration, agreement: Agreement) -> bool {
        let has_changed = std::mem::discriminant(&agreement) != std::mem::discriminant(&self.agreement);
        if agreement == Agreement::Agrees {
            if has_changed {
                self.agrees_since = now;
            } else if now >= self.agrees_since + RESET_TRIES_AFTER {
                self.tries = 0;
            }
        }
        if has_changed {
            self.agreement = agreement;
        }
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RIGHT: u128 = 7;
    const WRONG: u128 = 8;
    const NOW: Duration = Duration::from_secs(100);

    fn found(right: Option<u128>, digests: &[(u64, u128)]) -> Comparison {
        let digests = digests.iter().map(|&(node, digest)| (NodeId(node), digest)).collect();
        Comparison { index: 5, digests, right }
    }

    /// Member 3 of three has a different digest from the others.
    fn third_differs() -> Comparison {
        found(Some(RIGHT), &[(1, RIGHT), (2, RIGHT), (3, WRONG)])
    }

    #[test]
    fn a_replica_whose_digest_differs_from_the_majority_reports_that_once() {
        let mut own = LocalState::default();
        assert!(own.hear(NOW, &third_differs(), Some(WRONG)));
        assert_eq!(own.agreement(), &Agreement::Differs { index: 5 });
        assert_eq!(own.right(), [NodeId(1), NodeId(2)]);
        assert!(!own.hear(NOW, &third_differs(), Some(WRONG)));
    }

    #[test]
    fn a_replica_that_agrees_with_the_majority_reports_nothing() {
        let mut own = LocalState::default();
        assert!(!own.hear(NOW, &third_differs(), Some(RIGHT)));
        assert_eq!(own.source(NOW, &[NodeId(2)], None), None);
    }

    #[test]
    fn a_comparison_at_a_position_that_is_not_remembered_says_nothing() {
        let mut own = LocalState::default();
        assert!(!own.hear(NOW, &third_differs(), None));
        assert!(!own.differs());
    }

    #[test]
    fn without_a_majority_all_say_so_and_nobody_is_replaced() {
        let two = found(None, &[(1, RIGHT), (3, WRONG)]);
        for digest in [RIGHT, WRONG] {
            let mut own = LocalState::default();
            assert!(own.hear(NOW, &two, Some(digest)));
            let members = vec![NodeId(1), NodeId(3)];
            assert_eq!(own.agreement(), &Agreement::Undecided { members });
            assert_eq!(own.source(NOW, &[NodeId(2)], None), None);
        }
    }

    #[test]
    fn a_few_that_agree_are_no_news() {
        let mut own = LocalState::default();
        assert!(!own.hear(NOW, &found(None, &[(1, RIGHT), (2, RIGHT)]), Some(RIGHT)));
        assert!(!own.hear(NOW, &found(None, &[(1, RIGHT)]), Some(RIGHT)));
        assert_eq!(own.agreement(), &Agreement::Agrees);
    }

    #[test]
    fn what_was_wrong_stays_wrong_when_the_others_fall_silent() {
        let mut own = LocalState::default();
        own.hear(NOW, &third_differs(), Some(WRONG));
        assert!(!own.hear(NOW, &found(None, &[(1, RIGHT), (3, WRONG)]), Some(WRONG)));
        assert!(own.differs());
    }

    #[test]
    fn a_third_member_decides_between_two() {
        let two = found(None, &[(1, RIGHT), (3, WRONG)]);
        let (mut right, mut wrong) = (LocalState::default(), LocalState::default());
        right.hear(NOW, &two, Some(RIGHT));
        wrong.hear(NOW, &two, Some(WRONG));
        assert!(right.hear(NOW, &third_differs(), Some(RIGHT)));
        assert!(wrong.hear(NOW, &third_differs(), Some(WRONG)));
        assert_eq!(right.agreement(), &Agreement::Agrees);
        assert!(wrong.differs());
    }

    #[test]
    fn one_that_is_right_is_asked_then_another_and_ever_more_rarely() {
        let (mut own, leader) = (LocalState::default(), Some(NodeId(1)));
        own.hear(NOW, &third_differs(), Some(WRONG));
        assert_eq!(own.source(NOW, &[], leader), Some(NodeId(2)));
        assert_eq!(own.source(NOW, &[], leader), None);
        assert_eq!(own.source(NOW + PAUSES.0, &[], leader), Some(NodeId(1)));
        assert_eq!(own.source(NOW + 2 * PAUSES.0, &[], None), None);
        let later = NOW + Duration::from_secs(100_000);
        assert!(
            (0..40).all(|n| own.source(later + n * PAUSES.1, &[], None).is_some()),
            "never longer than that"
        );
    }

    #[test]
    fn repeated_repairs_back_off_until_the_replica_has_agreed_for_a_while() {
        let agrees = found(Some(RIGHT), &[(1, RIGHT), (2, RIGHT), (3, RIGHT)]);
        let mut own = LocalState::default();
        let mut now = NOW;
        for _ in 0..4 {
            own.hear(now, &third_differs(), Some(WRONG));
            now = own.next_try.max(now);
            assert!(own.source(now, &[], None).is_some());
            own.repaired(now);
        }
        assert_eq!(own.next_try - now, 8 * PAUSES.0);
        own.hear(now + RESET_TRIES_AFTER, &agrees, Some(RIGHT));
        own.hear(now + RESET_TRIES_AFTER, &third_differs(), Some(WRONG));
        assert!(own.source(now + RESET_TRIES_AFTER, &[], None).is_some());
        assert_eq!(own.next_try, now + RESET_TRIES_AFTER + PAUSES.0);
    }

    #[test]
    fn a_member_that_differed_before_its_restart_asks_any_other() {
        let mut own = LocalState::differing(9);
        assert!(own.differs());
        assert_eq!(own.source(NOW, &[NodeId(2), NodeId(3)], None), Some(NodeId(2)));
        assert_eq!(own.source(NOW + PAUSES.0, &[], None), None);
        assert!(own.hear(NOW, &found(Some(RIGHT), &[(1, RIGHT), (3, RIGHT)]), Some(RIGHT)));
        assert_eq!(own.agreement(), &Agreement::Agrees);
    }
}
