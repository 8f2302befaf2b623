//! Divides a bundle whose topics have too many subscribers for one log entry, and joins the results of its parts.

use std::collections::BTreeMap;

use cluster_proto::{
    Feature,
    command::{AcceptBundle, BundlePart},
    link::{Origin, RefuseReason},
};
use raft_store::{Command, CommandBody, ProposeError};
use tables::Applied;

use super::give_up_link;
use crate::leader::{
    context::Context,
    event::{LinkId, ProposalResult},
    output::{PublishingBundle, Waiting},
};

/// The divided bundles that are being committed, by link and sequence number.
#[derive(Debug, Default)]
pub(in crate::leader) struct Parts(BTreeMap<(LinkId, u64), Divided>);

#[derive(Debug)]
struct Divided {
    bundle: PublishingBundle,
    /// The result of each part, once it has arrived. Results may arrive in any order.
    results: Vec<Option<ProposalResult>>,
}

impl Parts {
    /// Proposes a bundle as one command, or as several if it is too costly for one log entry.
    pub(super) fn propose(
        &mut self,
        cx: &mut Context,
        origin: Origin,
        whole: AcceptBundle,
        place: BundlePart,
        bundle: PublishingBundle,
    ) {
        let mut ends = starts_of_later_parts(cx, &whole);
        let stale = if whole.refused == 0 { 0 } else { stale_bits(&bundle) };
        if ends.is_empty() {
            let has_details =
                (stale != 0 || !place.predecessors.is_empty()) && cx.tables.has(Feature::PublishChains);
            let body = match has_details || !place.options.is_empty() {
                true => CommandBody::AcceptPart(BundlePart { stale, ..place }, whole),
                false => CommandBody::AcceptBundle(whole),
            };
            return cx.out.propose(Command { origin: Some(origin), body }, Waiting::PublishedBundle(bundle));
        }
        let heads: Vec<_> = whole.pushes.heads().collect();
        let indexes: Vec<_> = (0..u64::BITS as u8).filter(|index| whole.refused >> index & 1 == 0).collect();
        ends.push(heads.len());
        let (key, mut start) = ((bundle.link, bundle.seq), 0_usize);
        for (nth, &end) in ends.iter().enumerate() {
            let from = start.checked_sub(1).map_or(0, |previous| indexes[previous] + 1);
            let pushes = whole.pushes.select((start..end).map(|at| (at, heads[at].clone())));
            let part = AcceptBundle { pushes, refused: whole.refused, category: None, sender: None };
            let options = place.options.iter().copied().take(end).skip(start).collect();
            let predecessors = place.predecessors.clone();
            let place = BundlePart { from, is_last: end == heads.len(), stale, predecessors, options };
            let body = CommandBody::AcceptPart(place, part);
            cx.out.propose(Command { origin: Some(origin), body }, Waiting::PublishedPart(key, nth));
            start = end;
        }
        self.0.insert(key, Divided { bundle, results: ends.iter().map(|_| None).collect() });
    }

    /// Records the result of one part. Returns the bundle with the combined result once every part has one.
    pub(in crate::leader) fn answered(
        &mut self,
        cx: &mut Context,
        (key, nth): ((LinkId, u64), usize),
        result: ProposalResult,
    ) -> Option<(PublishingBundle, ProposalResult)> {
        if !matches!(result, Ok(Applied::Bundle(_) | Applied::Duplicate)) {
            // Close the link at once. Otherwise later commands would find a gap in the lane, which ends the edge's
            // incarnation.
            give_up_link(cx, key.0, &result);
        }
        let results = &mut self.0.get_mut(&key)?.results;
        *results.get_mut(nth)? = Some(result);
        if results.iter().any(Option::is_none) {
            return None;
        }
        let Divided { bundle, mut results } = self.0.remove(&key)?;
        // If the outcome of any part is unknown, so is that of the bundle.
        results.sort_by_key(|result| !matches!(result, Some(Err(ProposeError::Unknown(_)))));
        let mut all = Vec::new();
        for result in results.into_iter().flatten() {
            match result {
                Ok(Applied::Bundle(part)) => all.extend(part),
                other => return Some((bundle, other)),
            }
        }
        Some((bundle, Ok(Applied::Bundle(all))))
    }
}

fn stale_bits(bundle: &PublishingBundle) -> u64 {
    let stale = bundle.messages.heads().enumerate().filter(|(_, it)| it.refused == Some(RefuseReason::Stale));
    stale.fold(0, |bits, (index, _)| bits | 1 << index)
}

/// Returns the indexes in `whole.pushes` at which the bundle must be split.
fn starts_of_later_parts(cx: &Context, whole: &AcceptBundle) -> Vec<usize> {
    let (mut starts, mut weight) = (Vec::new(), 0);
    if !cx.tables.has(Feature::DeferredWork) {
        return starts;
    }
    let (weight_max, mut previous) = (cx.tables.bundle_weight_max(), None);
    if !cx.tables.may_have_broad_filters() && whole.pushes.len() as u64 <= weight_max {
        return starts;
    }
    for (at, (_, message)) in whole.pushes.iter().enumerate() {
        let topic = (message.app(), message.topic());
        previous.take_if(|(other, _)| *other != topic);
        let (_, more) =
            *previous.get_or_insert_with(|| (topic, cx.tables.weight_of_topic(topic.0, topic.1).max(1)));
        if at > 0 && weight + more > weight_max {
            starts.push(at);
            weight = 0;
        }
        weight += more;
    }
    starts
}
