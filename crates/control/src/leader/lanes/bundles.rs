//! Proposes an edge's bundle of messages as one command or in [parts](super::parts),
//! and responds with a result for each message.

use cluster_proto::{
    Audience, PushId,
    bundle::Bundle,
    command::{AcceptBundle, BundlePart, BundledPush},
    link::{
        BundleResults, BundledPublish, Deliver, Lane, Origin, Predecessor, PublishOptions, PublishOutcome,
        Published, RefuseReason,
    },
};
use tables::Applied;

use super::{Lanes, await_outcome, delays, give_up_link, is_replaced, may_be_superseded, origin, ttl_of};
use crate::leader::{
    context::Context,
    dispatch::Dispatch,
    edges::Edges,
    event::{Action, LinkId, ProposalResult},
    output::{Checked, PublishingBundle},
    precedence::{Precedence, Slot},
    quotas::AppQuotas,
    relay::Relay,
    roster::Roster,
};

type Received<'a> = (&'a Bundle<BundledPublish>, Vec<Option<Predecessor>>, &'a [Option<PublishOptions>]);

impl Lanes {
    /// Checks each message of an edge's bundle, and proposes the bundle without the messages that the leader refuses.
    pub(super) fn publish_bundle(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        (quotas, precedence): (&mut AppQuotas, &mut Precedence),
        default_ttl_ms: u64,
        (link, origin): (LinkId, Origin),
        (bundle, predecessors, options): Received<'_>,
    ) {
        let may_be_superseded = may_be_superseded(cx, roster, &origin);
        let (mut checked, mut pushes) = (Vec::with_capacity(bundle.len()), Vec::with_capacity(bundle.len()));
        let (mut refused_bits, mut previous) = (0, None);
        for (index, (BundledPublish { terminal, ttl_ms }, message)) in bundle.iter().enumerate() {
            let app = message.app();
            // Consecutive messages often have the same publisher, so reuse the result of its checks.
            previous.take_if(|(from, _, _)| *from != (app, terminal));
            let (_, publisher, is_superseded) = *previous.get_or_insert_with(|| {
                let is_superseded = may_be_superseded && is_replaced(cx, roster, origin.edge, app, terminal);
                ((app, terminal), Slot::of_publisher(app, terminal), is_superseded)
            });
            let refused = if is_superseded {
                Some(RefuseReason::Stale)
            } else {
                self.refuses_push(cx.now, quotas, app)
            };
            precedence.proposed(publisher);
            checked.push((index, Checked { publisher, refused }));
            if refused.is_some() {
                refused_bits |= 1 << index;
                continue;
            }
            let push = BundledPush {
                audience: Audience::Topic,
                ttl_ms: ttl_of(cx, *ttl_ms, default_ttl_ms),
                urgent: false,
                idempotency: None,
                event_of: self.chosen.has(app, || message.topic()).then(|| terminal.clone()),
            };
            pushes.push((index, push));
        }
        let options = pushes.iter().map_while(|(index, _)| options.get(*index).copied()).collect();
        let place = BundlePart { predecessors, options, ..BundlePart::WHOLE };
        let whole = AcceptBundle {
            pushes: bundle.select(pushes),
            refused: refused_bits,
            category: None,
            sender: None,
        };
        let publishing = PublishingBundle { link, seq: origin.seq, messages: bundle.select(checked) };
        self.parts.propose(cx, origin, whole, place, publishing);
    }
}

/// Handles the result of a bundle's proposal, as [`super::published`] does for a single message.
pub(in crate::leader) fn published(
    cx: &mut Context,
    edges: &Edges,
    relay: &Relay,
    dispatch: &mut Dispatch,
    publishing: &PublishingBundle,
    result: &ProposalResult,
) {
    let PublishingBundle { link, seq, ref messages } = *publishing;
    let Ok(Applied::Bundle(applied)) = result else {
        return not_applied(cx, edges, dispatch, publishing, result);
    };
    // A part of the bundle was already applied by an earlier proposal.
    if applied.iter().any(|result| matches!(result, Applied::Duplicate)) {
        return not_applied(cx, edges, dispatch, publishing, &Ok(Applied::Duplicate));
    }
    let proposed = messages.heads().enumerate().filter(|(_, message)| message.refused.is_none());
    delays::announce(cx, (link, seq), proposed.map(|(index, _)| index).zip(applied));
    let (own, mut applied) = (edges.node_of(link), applied.iter());
    let (mut results, mut deferred_upto) = (BundleResults::default(), None);
    for (index, (&Checked { publisher, refused }, message)) in messages.iter().enumerate() {
        let (push, has_no_audience) = match refused.map_or_else(|| accepted(applied.next()), Err) {
            Ok(accepted) => accepted,
            Err(reason) => {
                dispatch.precedence.answered(publisher, cx.tables.applied().last_push);
                results.set(index, Err(reason));
                continue;
            }
        };
        dispatch.precedence.answered(publisher, push);
        if relay.has_best_effort_subscribers(message, |node| Some(node) == own) {
            results.deferred |= 1 << index;
            // Take the maximum, because a repeated QoS 2 message has the id of an earlier push.
            deferred_upto = deferred_upto.max(Some(push));
        } else if has_no_audience && !relay.has_best_effort_subscribers(message, |_| true) {
            results.set(index, Ok(PublishOutcome::NoSubscribers));
        }
    }
    cx.out.push(Action::Published(link, response(seq, results)));
    if let Some(push) = deferred_upto {
        dispatch.send_after(push, link, Deliver::Published(response(seq, results)));
    }
}

/// Returns the id of an accepted push and whether it is new and has no audience.
fn accepted(applied: Option<&Applied>) -> Result<(PushId, bool), RefuseReason> {
    match applied {
        Some(&Applied::Accepted { push, audience, repeated }) => Ok((push, audience == 0 && !repeated)),
        Some(Applied::Refused(refusal)) => Err(refusal.reason()),
        _ => Err(RefuseReason::Quota),
    }
}

/// Handles a bundle that this proposal did not apply in full. If it was committed before, responds with the refusals
/// that the tables have recorded. Otherwise closes the link.
fn not_applied(
    cx: &mut Context,
    edges: &Edges,
    dispatch: &mut Dispatch,
    publishing: &PublishingBundle,
    result: &ProposalResult,
) {
    let PublishingBundle { link, seq, ref messages } = *publishing;
    await_outcome(cx, &mut dispatch.precedence, messages.heads().map(|message| message.publisher), result);
    let last_push = cx.tables.applied().last_push;
    messages.heads().for_each(|message| dispatch.precedence.answered(message.publisher, last_push));
    let (Ok(Applied::Duplicate), Some(origin)) = (result, origin(edges, link, Lane::Publish, seq)) else {
        return give_up_link(cx, link, result);
    };
    cx.out.push(Action::Published(link, response(seq, cx.tables.refusals(&origin))));
}

fn response(seq: u64, results: BundleResults) -> Published {
    Published { seq, result: Ok(PublishOutcome::Each(results)) }
}
