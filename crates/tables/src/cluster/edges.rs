//! Tracks the incarnation of each edge and the sequence numbers of its lanes.
//!
//! An edge numbers its commands per lane, and sends them again after a failover. Apply accepts each number once and in
//! order (I13).

use cluster_proto::{
    Feature, Incarnation, NodeId,
    command::BundlePart,
    link::{BundleResults, Lane, Origin},
    rows::{BundleProgress, EdgeRow, LANES},
};

use super::refusals;
use crate::{
    Applied, Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

impl Tables {
    /// Returns the edges whose incarnation has not been declared dead.
    pub fn edges(&self) -> Vec<(NodeId, Incarnation)> {
        self.query(|view| {
            let mut edges = Vec::new();
            view.scan_prefix(&keys::edges(), &mut |key, bytes| {
                let row = EdgeRow::decode(key, bytes)?;
                edges.extend(keys::edge_of(key).filter(|_| !row.ended).map(|edge| (edge, row.incarnation)));
                Ok(true)
            })?;
            Ok(edges)
        })
    }

    /// Returns an edge's incarnation and the last sequence number of each lane, unless the incarnation is dead.
    pub fn edge_seqs(&self, edge: NodeId) -> Option<(Incarnation, Vec<(Lane, u64)>)> {
        let row = self.query(|view| read::<EdgeRow>(view, &keys::edge(edge)))?;
        (!row.ended).then(|| (row.incarnation, LANES.into_iter().zip(row.seqs).collect()))
    }

    /// Returns the last incarnation of an edge, whether it is dead or not.
    pub fn last_incarnation(&self, edge: NodeId) -> Option<Incarnation> {
        Some(self.query(|view| read::<EdgeRow>(view, &keys::edge(edge)))?.incarnation)
    }

    /// Returns up to `limit` of the edges that have linked, whether they are dead or not. A restore or recovery forgets
    /// all edges.
    pub fn known_edges(&self, limit: usize) -> Vec<NodeId> {
        self.query(|view| view.keys(&keys::edges(), limit))
            .iter()
            .filter_map(|key| keys::edge_of(key))
            .collect()
    }

    /// Returns whether the tables know of any edge, even one that is dead, or missing since a restore or recovery.
    pub fn has_had_edges(&self) -> bool {
        !self.known_edges(1).is_empty() || !self.lost_edges().is_empty()
    }

    /// Returns which messages of a numbered command were refused, and why. Only a bundle has several messages.
    pub fn refusals(&self, origin: &Origin) -> BundleResults {
        self.query(|view| refusals::find(view, origin))
    }

    /// Returns for each lane the sequence number up to which the edge may treat all commands as successful.
    /// That is the number before the lane's first remembered refusal, or else its last applied number. The
    /// edge resends later commands whose results it has not received.
    pub fn succeeded_upto(&self, edge: NodeId) -> Vec<(Lane, u64)> {
        let seqs = self.edge_seqs(edge).map(|(_, seqs)| seqs).unwrap_or_default();
        let upto = |(lane, seq): (Lane, u64)| {
            let first = self.query(|view| refusals::first(view, edge, lane));
            (lane, first.map_or(seq, |first| first - 1))
        };
        seqs.into_iter().map(upto).collect()
    }
}

/// Checks an edge's numbered command, so that each is applied once and in order (I13). Returns `None` if the
/// command is to be applied, and otherwise the result for the edge. If a bundle is split into several
/// commands, they share one sequence number, and only the last one advances the lane.
pub(crate) fn admit(
    txn: &mut Txn<'_>,
    origin: &Origin,
    part: &BundlePart,
) -> Result<Option<Applied>, StoreError> {
    let key = keys::edge(origin.edge);
    // The tables have no record that this edge has started. `Gap` makes the edge begin a new incarnation.
    let Some(mut row) = txn.read::<EdgeRow>(&key)? else { return Ok(Some(Applied::Gap(0))) };
    if origin.incarnation < row.incarnation || (origin.incarnation == row.incarnation && row.ended) {
        return Ok(Some(Applied::IncarnationOver));
    }
    if origin.incarnation > row.incarnation {
        return Ok(Some(Applied::Gap(0)));
    }
    let lane = LANES.iter().position(|lane| *lane == origin.lane).unwrap_or_default();
    let last = &mut row.seqs[lane];
    if origin.seq <= *last {
        return Ok(Some(Applied::Duplicate));
    }
    if origin.seq > *last + 1 || (part.from > 0 && part.from > bundle_progress(txn, origin.edge)?.decided) {
        return Ok(Some(Applied::Gap(*last)));
    }
    if part.is_last {
        *last = origin.seq;
        txn.put(key, &row);
    }
    Ok(None)
}

/// Returns how many messages of an edge's partly applied bundle are accepted or refused so far, and which
/// were refused.
pub(crate) fn bundle_progress(txn: &Txn<'_>, edge: NodeId) -> Result<BundleProgress, StoreError> {
    let row = if txn.has(Feature::DeferredWork) { txn.read(&keys::bundle_progress(edge))? } else { None };
    Ok(row.unwrap_or_default())
}

/// Returns whether this incarnation of an edge is dead. A dead incarnation must not open a session, because
/// nothing would ever end that session.
pub(crate) fn is_dead(
    tables: &impl Read,
    edge: NodeId,
    incarnation: Incarnation,
) -> Result<bool, StoreError> {
    let row = read::<EdgeRow>(tables, &keys::edge(edge))?;
    Ok(row.is_some_and(|row| row.incarnation > incarnation || (row.incarnation == incarnation && row.ended)))
}
