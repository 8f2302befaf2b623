//! Compares the members' digests at one log index. The digest that a majority of the voters has is the correct one.

use std::collections::BTreeSet;

use cluster_proto::{NodeId, raft_rpc::Comparison};

/// Compares the digests at `index`. Learners are checked against the majority, but do not count towards it.
pub(super) fn compare(index: u64, digests: Vec<(NodeId, u128)>, voters: &BTreeSet<NodeId>) -> Comparison {
    let votes =
        |right: u128| digests.iter().filter(|(node, has)| *has == right && voters.contains(node)).count();
    let right = digests.iter().map(|(_, digest)| *digest).find(|digest| 2 * votes(*digest) > voters.len());
    Comparison { index, digests, right }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RIGHT: u128 = 7;
    const WRONG: u128 = 8;

    fn right_of(voters: u64, digests: &[(u64, u128)]) -> Option<u128> {
        let digests = digests.iter().map(|&(node, digest)| (NodeId(node), digest)).collect();
        compare(5, digests, &(1..=voters).map(NodeId).collect()).right
    }

    #[test]
    fn what_most_voters_have_is_right() {
        assert_eq!(right_of(1, &[(1, RIGHT)]), Some(RIGHT));
        assert_eq!(right_of(3, &[(1, RIGHT), (2, RIGHT), (3, RIGHT)]), Some(RIGHT));
        assert_eq!(right_of(3, &[(1, WRONG), (2, RIGHT), (3, RIGHT)]), Some(RIGHT));
        assert_eq!(right_of(5, &[(1, WRONG), (2, 9), (3, RIGHT), (4, RIGHT), (5, RIGHT)]), Some(RIGHT));
    }

    #[test]
    fn a_silent_member_counts_towards_no_majority() {
        assert_eq!(right_of(3, &[(2, RIGHT), (3, RIGHT)]), Some(RIGHT));
        assert_eq!(right_of(3, &[(1, WRONG), (3, RIGHT)]), None);
        assert_eq!(right_of(3, &[(3, RIGHT)]), None);
        assert_eq!(right_of(5, &[(1, RIGHT), (2, RIGHT), (3, WRONG)]), None);
    }

    #[test]
    fn half_is_no_majority() {
        assert_eq!(right_of(2, &[(1, RIGHT), (2, WRONG)]), None);
        assert_eq!(right_of(4, &[(1, RIGHT), (2, RIGHT), (3, WRONG), (4, WRONG)]), None);
    }

    #[test]
    fn learners_have_no_vote() {
        assert_eq!(right_of(1, &[(1, RIGHT), (2, WRONG), (3, WRONG)]), Some(RIGHT));
        assert_eq!(right_of(3, &[(1, RIGHT), (4, RIGHT), (5, RIGHT)]), None);
    }
}
