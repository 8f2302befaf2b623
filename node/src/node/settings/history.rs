//! Keeps a leader from deleting history that another control node is configured to keep.
//!
//! A rolling upgrade moves leadership before the cluster can adopt settings, and a reset removes a value before the
//! nodes' own are adopted again. So wherever the default would apply, the leader keeps at least what the others report.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{NodeId, settings::SettingReports};

use crate::config::{HISTORY_KEYS, history_kept};

/// How long a leader waits for the reports of its voters. Those of older versions send none.
const REPORTS_WAIT_MAX: Duration = Duration::from_secs(86_400);
/// Purges by these settings are suspended during that wait. The others protect the disk.
const SUSPENDED: [&str; 2] = ["push.retention", "receipts.retention"];

/// The least milliseconds or bytes to keep, by key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Minimums(BTreeMap<&'static str, u64>);

impl Minimums {
    pub(super) fn without_reports() -> Self {
        Self(SUSPENDED.map(|key| (key, u64::MAX)).into())
    }

    /// `led` is how long this node has been the leader.
    pub(super) fn of(reports: &SettingReports, voters: &[NodeId], led: Duration) -> Self {
        let largest = |key| {
            let values = reports.groups.iter().filter_map(|(report, _)| report.values.get(key));
            Some((key, values.filter_map(|value| history_kept(key, Some(value))).max()?))
        };
        let mut minimums: BTreeMap<_, _> = HISTORY_KEYS.into_iter().filter_map(largest).collect();
        let has_reported = |node| reports.groups.iter().any(|(_, nodes)| nodes.contains(node));
        if led < REPORTS_WAIT_MAX && !voters.iter().all(has_reported) {
            minimums.extend(Self::without_reports().0);
        }
        Self(minimums)
    }

    pub(super) fn get(&self, key: &str) -> u64 {
        self.0.get(key).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::settings::NodeSettings;

    use super::*;

    #[test]
    fn a_leader_waits_a_day_for_a_silent_voter_and_then_keeps_what_the_others_report() {
        let values = [("push.retention".to_owned(), "90d".to_owned())].into();
        let report = NodeSettings { is_control: true, is_edge: false, values };
        let reports = SettingReports { groups: vec![(report, vec![NodeId(1)])], ..Default::default() };
        let kept = |voters: &[NodeId], led| {
            let minimums = Minimums::of(&reports, voters, led);
            ["push.retention", "receipts.retention", "receipts.bytes_max"].map(|key| minimums.get(key))
        };
        let (both, reported) = ([NodeId(1), NodeId(2)], [90 * 86_400_000, 0, 0]);
        assert_eq!(kept(&both[..1], Duration::ZERO), reported);
        assert_eq!(kept(&both, Duration::ZERO), [u64::MAX, u64::MAX, 0]);
        assert_eq!(kept(&both, REPORTS_WAIT_MAX), reported);
    }
}
