//! The leader's comparison rounds: chooses the log index to compare, and evaluates the members' reports. Performs no
//! I/O.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    NodeId,
    raft_rpc::{Comparison, Report, ReportRequest},
};

use super::{Silent, compare::compare};

/// The leader's view of one member's replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The member.
    pub node: NodeId,
    /// The member's last report; `None` if it is unreachable, or its version does not report.
    pub report: Option<Report>,
    /// Whether the member's tables match those of the majority.
    pub standing: Standing,
    /// Set while the member does not respond to the leader.
    pub silent: Option<Silent>,
}

/// The result of the last comparison for one member's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The tables were not compared, or too few members reported to decide.
    Unknown,
    /// The tables match those of the majority.
    Agrees,
    /// The tables have diverged from the majority. The member must not lead, and is being repaired.
    Differs,
    /// The members' tables differ, and no majority agrees.
    Undecided,
}

/// The latest reports and their comparison. Reset when this member stops leading.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    reports: BTreeMap<NodeId, Report>,
    found: Option<Comparison>,
}

impl Rounds {
    /// Builds the next request. It names the highest index that all reporting members had applied, so that all can
    /// respond.
    ///
    /// A member that lags so far that the others will soon forget their digests at its index is left out until it
    /// catches up.
    pub(super) fn question(&self, applied: u64, remembered_from: u64) -> ReportRequest {
        let forgotten_soon = remembered_from.midpoint(applied);
        let reached = self.reports.values().map(|report| report.applied).filter(|at| *at >= forgotten_soon);
        let index = reached.fold(applied, u64::min);
        let found = self.found.clone();
        ReportRequest { index, found, ..ReportRequest::default() }
    }

    /// Records the reports for `index`, including this member's own, and compares them.
    pub(super) fn answered(
        &mut self,
        index: u64,
        reports: BTreeMap<NodeId, Report>,
        voters: &BTreeSet<NodeId>,
    ) -> &Comparison {
        let digests = reports.iter().filter_map(|(node, report)| Some((*node, report.digest?))).collect();
        self.reports = reports;
        self.found.insert(compare(index, digests, voters))
    }

    /// The current view of each member.
    pub(super) fn replicas(&self, members: impl IntoIterator<Item = NodeId>) -> Vec<Replica> {
        let replica = |node| Replica {
            node,
            report: self.reports.get(&node).cloned(),
            standing: self.standing(node),
            silent: None,
        };
        members.into_iter().map(replica).collect()
    }

    fn standing(&self, node: NodeId) -> Standing {
        let digests =
            self.found.as_ref().map(|found| (found, found.digests.iter().find(|(of, _)| *of == node)));
        match digests {
            Some((Comparison { right: Some(right), .. }, Some((_, digest)))) if digest == right => {
                Standing::Agrees
            }
            Some((Comparison { right: Some(_), .. }, Some(_))) => Standing::Differs,
            _ if self.reports.get(&node).is_some_and(|report| report.differs) => Standing::Differs,
            Some((found, Some((_, digest)))) if found.digests.iter().any(|(_, other)| other != digest) => {
                Standing::Undecided
            }
            _ => Standing::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::raft_rpc::{LogTrust, MemberTime};

    use super::*;

    const RIGHT: u128 = 7;
    const WRONG: u128 = 8;
    const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn report(applied: u64, digest: Option<u128>) -> Report {
        let (trust, time) = (LogTrust::Trusted, MemberTime::default());
        Report { applied, digest, differs: false, version: "1.0".to_owned(), level: 7, trust, time }
    }

    fn answered(digests: [Option<Option<u128>>; 3]) -> Rounds {
        let reports = ALL.into_iter().zip(digests);
        let reports = reports.filter_map(|(node, digest)| Some((node, report(9, digest?)))).collect();
        let mut rounds = Rounds::default();
        rounds.answered(9, reports, &ALL.into());
        rounds
    }

    fn standings(rounds: &Rounds) -> Vec<Standing> {
        rounds.replicas(ALL).into_iter().map(|replica| replica.standing).collect()
    }

    #[test]
    fn the_question_is_about_a_position_that_all_had_reached_but_those_far_behind() {
        let mut rounds = Rounds::default();
        assert_eq!(rounds.question(100, 40).index, 100);
        for (reached, index) in [([90, 95], 90), ([120, 130], 100), ([3, 95], 95)] {
            let reports = ALL.into_iter().zip(reached.map(|applied| report(applied, None))).collect();
            rounds.answered(1, reports, &ALL.into());
            assert_eq!(rounds.question(100, 40).index, index);
        }
    }

    #[test]
    fn what_was_found_goes_with_the_next_question() {
        let rounds = answered([Some(Some(RIGHT)), Some(Some(RIGHT)), None]);
        let found = rounds.question(10, 0).found.expect("found");
        assert_eq!((found.index, found.right), (9, Some(RIGHT)));
        assert_eq!(found.digests, [(NodeId(1), RIGHT), (NodeId(2), RIGHT)]);
    }

    #[test]
    fn each_member_is_known_as_what_its_digest_makes_it() {
        use Standing::*;
        let rounds = answered([Some(Some(RIGHT)), Some(Some(WRONG)), Some(Some(RIGHT))]);
        assert_eq!(standings(&rounds), [Agrees, Differs, Agrees]);
        let rounds = answered([Some(Some(RIGHT)), Some(None), Some(Some(RIGHT))]);
        assert_eq!(standings(&rounds), [Agrees, Unknown, Agrees]);
        let rounds = answered([Some(Some(RIGHT)), Some(Some(WRONG)), None]);
        assert_eq!(standings(&rounds), [Undecided, Undecided, Unknown]);
        let rounds = answered([Some(Some(RIGHT)), None, None]);
        assert_eq!(standings(&rounds), [Unknown; 3]);
    }

    #[test]
    fn a_replica_that_reports_a_difference_is_believed_until_the_next_comparison() {
        let knows = Report { differs: true, ..report(3, None) };
        let mut rounds = Rounds::default();
        let reports =
            |third| ALL.into_iter().zip([report(9, Some(RIGHT)), report(9, Some(RIGHT)), third]).collect();
        rounds.answered(9, reports(knows.clone()), &ALL.into());
        assert_eq!(standings(&rounds), [Standing::Agrees, Standing::Agrees, Standing::Differs]);
        rounds.answered(9, reports(Report { digest: Some(RIGHT), ..knows }), &ALL.into());
        assert_eq!(standings(&rounds), [Standing::Agrees; 3]);
    }
}
