//! Describes the clock skew between control nodes, for the cluster status.

use cluster_proto::{NodeId, raft_rpc::Clocks};

/// How far the clock of a node is ahead of most.
pub(super) fn ahead_ms(clocks: &Clocks, node: NodeId) -> Option<i64> {
    let known = clocks.ahead_ms.iter().find(|(other, _)| clocks.agreed && *other == node);
    known.map(|(_, ahead_ms)| *ahead_ms)
}

/// Whose clocks are wrong, by how much, and what to do; empty: none is known to be.
pub(super) fn wrong(clocks: &Clocks) -> String {
    let off: Vec<_> =
        clocks.off().map(|(node, ahead_ms)| format!("node {node} {}", span(ahead_ms))).collect();
    let off = off.join(", ");
    match (off.is_empty(), clocks.agreed) {
        (true, _) => String::new(),
        (_, true) => format!(
            "clocks differ from those of most control nodes: {off}. Such a node cannot be the leader: set its \
             clock, and keep it right \
             with NTP"
        ),
        (_, false) => format!(
            "the clocks of the control nodes differ, and no majority has the same time. Relative to the \
             leader's clock: {off}. Set \
             them, and keep them right with NTP"
        ),
    }
}

fn span(ahead_ms: i64) -> String {
    let seconds = ahead_ms.unsigned_abs() / 1_000;
    let units = [("days", 86_400), ("h", 3_600), ("min", 60)];
    // Two at least, so that what is left out is small beside it.
    let unit = units.into_iter().find(|(_, unit)| seconds >= 2 * unit);
    let (name, unit) = unit.unwrap_or(("s", 1));
    format!("{} {name} {}", seconds / unit, if ahead_ms < 0 { "behind" } else { "ahead" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clocks(agreed: bool, ahead_ms: [i64; 3]) -> Clocks {
        Clocks { agreed, ahead_ms: (1..).map(NodeId).zip(ahead_ms).collect() }
    }

    #[test]
    fn a_wrong_clock_is_named_with_how_wrong_it_is() {
        assert_eq!(wrong(&clocks(true, [0, 1_900, -1_900])), "");
        assert_eq!(wrong(&Clocks::default()), "");
        let told = wrong(&clocks(true, [400 * 86_400_000, 0, -3_100]));
        assert!(
            told.contains("node 1 400 days ahead, node 3 3 s behind. Such a node cannot be the leader"),
            "{told}"
        );
        let told = wrong(&clocks(false, [0, 90 * 60_000, -7_300_000]));
        assert!(
            told.contains("no majority") && told.contains("node 2 90 min ahead, node 3 2 h behind"),
            "{told}"
        );
    }

    #[test]
    fn how_far_a_clock_is_ahead_is_known_where_a_majority_is_right() {
        assert_eq!(ahead_ms(&clocks(true, [5, 0, 0]), NodeId(1)), Some(5));
        assert_eq!(ahead_ms(&clocks(true, [5, 0, 0]), NodeId(4)), None);
        assert_eq!(ahead_ms(&clocks(false, [5, 0, 0]), NodeId(1)), None);
    }
}
