//! Accepts or refuses each message of an edge's bundle exactly once, even if the leader has split the bundle
//! over several log entries.
//!
//! After a failover, the edge resends the entire bundle. The next leader may split it differently, or refuse
//! different messages of it.

use cluster_proto::{
    command::{AcceptBundle, BundleOptions, BundlePart},
    link::{Origin, Predecessor, PublishOptions, RefuseReason},
    rows::BundleProgress,
};

use super::accept_bundle;
use crate::{
    Applied,
    cluster::{edges, refusals},
    session::exchanges,
    storage::{error::StoreError, keys, txn::Txn},
};

/// Accepts a back-end's bundle, which is never split over several entries.
pub(crate) fn accept_call(
    txn: &mut Txn<'_>,
    bundle: &AcceptBundle,
    options: &BundleOptions,
) -> Result<Applied, StoreError> {
    accept_bundle::accept(txn, None, bundle, options, &[], 0, |_, _| Ok(false)).map(Applied::Bundle)
}

pub(crate) fn accept(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    part: &BundlePart,
    bundle: &AcceptBundle,
) -> Result<Applied, StoreError> {
    let Some(origin) = origin else { return accept_call(txn, bundle, &BundleOptions::NONE) };
    let before = edges::bundle_progress(txn, origin.edge)?;
    let indexes = (part.from..u64::BITS as u8)
        .filter(|index| bundle.refused >> index & 1 == 0)
        .take(bundle.pushes.len());
    let repeated = indexes.clone().filter(|index| *index < before.decided).count();
    let end =
        if part.is_last { u64::BITS as u8 } else { indexes.clone().last().map_or(0, |index| index + 1) };
    let refused_end = end.min((u64::BITS - bundle.refused.leading_zeros()) as u8);
    let by_leader = (before.decided..refused_end).filter(|index| bundle.refused >> index & 1 == 1);
    let mut refused = before.refused;
    for index in by_leader {
        let reason = if part.stale >> index & 1 == 1 { RefuseReason::Stale } else { RefuseReason::Quota };
        refused.set(index.into(), Err(reason));
    }

    // For each push of this part, its index in the edge's bundle. Empty unless some push has a predecessor.
    let places: Vec<u8> = if part.predecessors.is_empty() { Vec::new() } else { indexes.clone().collect() };
    let mut earlier = refusals::Earlier::default();
    let follows_refused = |txn: &Txn<'_>, results: &[Applied]| -> Result<bool, StoreError> {
        if let Some(previous) = PublishOptions::at(&part.options, results.len()).previous_exchange()
            && exchanges::accepted(txn, &previous)?.is_none()
        {
            return Ok(true);
        }
        let predecessor =
            places.get(results.len()).and_then(|index| part.predecessors.get(usize::from(*index)));
        match predecessor.copied().flatten() {
            None => Ok(false),
            Some(Predecessor { distance: 0, index }) => {
                let result = places.binary_search(&index).ok().and_then(|at| results.get(at));
                Ok(refused.is_refused(index) || matches!(result, Some(Applied::Refused(_))))
            }
            Some(predecessor) => earlier.is_refused(txn, origin, predecessor),
        }
    };
    let none = &BundleOptions::NONE;
    let mut results =
        accept_bundle::accept(txn, Some(origin), bundle, none, &part.options, repeated, follows_refused)?;
    for (index, result) in indexes.zip(&results) {
        if let Applied::Refused(refusal) = result {
            refused.set(index.into(), Err(refusal.reason()));
        }
    }
    if part.is_last {
        refusals::remember_in_bundle(txn, origin, refused)?;
        if before.decided > 0 {
            txn.delete(keys::bundle_progress(origin.edge));
        }
    } else if end > before.decided {
        txn.put(keys::bundle_progress(origin.edge), &BundleProgress { decided: end, refused });
    }
    // An extra `Duplicate` tells the leader that an earlier command has accepted or refused some of these messages. If
    // this leader has refused those messages itself and left them out, no other result shows that.
    if part.from < before.decided {
        results.push(Applied::Duplicate);
    }
    Ok(Applied::Bundle(results))
}
