//! Determines whether a Raft caller belongs to this node's cluster, to an unrelated one, or to one from before or after a
//! restore or recovery.

use cluster_proto::raft_rpc::{ClusterId, Lineage};

const UNNAMED: Lineage = Lineage::founded(ClusterId::UNNAMED);

/// How the caller's cluster relates to this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterRelation {
    /// The same cluster, as far as is known.
    Same,
    /// An unrelated cluster.
    Foreign,
    /// A cluster that this node's cluster supersedes.
    Earlier,
    /// A cluster that supersedes this node's cluster.
    Later,
}

impl ClusterRelation {
    /// `own` is `None` while this node has no data, and `theirs` is `None` if the caller names no cluster.
    pub(super) fn of(own: Option<Lineage>, theirs: Option<Lineage>) -> Self {
        let (Some(own), theirs) = (own, theirs.unwrap_or(UNNAMED)) else { return Self::Same };
        // Members of a new cluster learn its id one after another, whereas a successor has its id from the start.
        let may_learn =
            (own == UNNAMED || theirs == UNNAMED) && !own.is_successor() && !theirs.is_successor();
        if own == theirs || may_learn {
            Self::Same
        } else if own.supersedes(theirs) {
            Self::Earlier
        } else if theirs.supersedes(own) {
            Self::Later
        } else {
            Self::Foreign
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(origin: u64, id: u64) -> Option<Lineage> {
        Some(Lineage { origin: ClusterId(origin), id: ClusterId(id) })
    }

    #[test]
    fn of_two_clusters_with_one_origin_the_later_one_stays() {
        for (earlier, later) in [(cluster(5, 5), cluster(5, 8)), (cluster(5, 8), cluster(5, 9))] {
            assert_eq!(ClusterRelation::of(later, earlier), ClusterRelation::Earlier);
            assert_eq!(ClusterRelation::of(earlier, later), ClusterRelation::Later);
            assert_eq!(ClusterRelation::of(later, later), ClusterRelation::Same);
        }
    }

    #[test]
    fn a_cluster_of_another_origin_fences_nobody() {
        assert_eq!(ClusterRelation::of(cluster(5, 5), cluster(6, 9)), ClusterRelation::Foreign);
        assert_eq!(ClusterRelation::of(cluster(6, 9), cluster(5, 5)), ClusterRelation::Foreign);
        assert_eq!(ClusterRelation::of(cluster(5, 5), cluster(6, 6)), ClusterRelation::Foreign);
    }

    #[test]
    fn a_node_without_a_cluster_id_belongs_to_any_original_cluster_and_to_no_successor() {
        assert_eq!(ClusterRelation::of(cluster(5, 5), None), ClusterRelation::Same);
        assert_eq!(ClusterRelation::of(cluster(0, 0), cluster(5, 5)), ClusterRelation::Same);
        assert_eq!(ClusterRelation::of(cluster(5, 8), None), ClusterRelation::Foreign);
        assert_eq!(ClusterRelation::of(cluster(0, 8), None), ClusterRelation::Earlier);
        assert_eq!(ClusterRelation::of(cluster(0, 0), cluster(0, 8)), ClusterRelation::Later);
    }

    #[test]
    fn an_unrelated_lineage_is_foreign_to_every_cluster() {
        let unrelated = cluster(5, 8).map(Lineage::unrelated);
        for own in [cluster(0, 0), cluster(0, 6), cluster(5, 5), cluster(5, 6), cluster(5, 8)] {
            assert_eq!(ClusterRelation::of(own, unrelated), ClusterRelation::Foreign);
        }
    }

    #[test]
    fn an_empty_node_listens_to_an_heir() {
        assert_eq!(ClusterRelation::of(None, cluster(5, 8)), ClusterRelation::Same);
    }
}
