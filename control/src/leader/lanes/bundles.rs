//! Proposes an edge's bundle of messages as one command, and responds with a result for each message.

use cluster_proto::{
    Audience, PushId,
    bundle::Bundle,
    command::{AcceptBundle, BundledPush},
    link::{BundledPublish, Deliver, Lane, Origin, PublishOutcome, PublishResult, Published, RefuseReason},
};
use raft_store::{Applied, Command, CommandBody};

use super::{Lanes, give_up_link, is_bound_elsewhere, may_be_superseded, origin, refuse_reason, ttl_of};
use crate::leader::{
    context::Context,
    dispatch::Dispatch,
    edges::Edges,
    event::{Action, Answer, LinkId},
    output::{Checked, PublishingBundle, Waiting},
    precedence::{Precedence, Slot},
    quotas::AppQuotas,
    relay::Relay,
    roster::Roster,
};

impl Lanes {
    /// The messages that the leader refuses stay out of the log.
    pub(super) fn publish_bundle(
        &self,
        cx: &mut Context,
        roster: &Roster,
        (quotas, precedence): (&mut AppQuotas, &mut Precedence),
        default_ttl_ms: u64,
        (link, origin): (LinkId, Origin),
        bundle: &Bundle<BundledPublish>,
    ) {
        let may_be_superseded = may_be_superseded(cx, roster, origin.edge);
        let (mut checked, mut pushes) = (Vec::with_capacity(bundle.len()), Vec::with_capacity(bundle.len()));
        let mut refused_bits = 0;
        for (index, (BundledPublish { terminal, ttl_ms }, message)) in bundle.iter().enumerate() {
            let (app, topic) = message.topic();
            let refused =
                match may_be_superseded && is_bound_elsewhere(cx, roster, origin.edge, app, terminal) {
                    true => Some(RefuseReason::Stale),
                    false => self.refuses_push(cx.now, quotas, app),
                };
            let publisher = Slot::of_publisher(app, terminal);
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
                event_of: self.chosen.has(app, topic).then(|| terminal.clone()),
            };
            pushes.push((index, push));
        }
        let body =
            CommandBody::AcceptBundle(AcceptBundle { pushes: bundle.select(pushes), refused: refused_bits });
        let publishing = PublishingBundle { link, seq: origin.seq, messages: bundle.select(checked) };
        cx.out.propose(Command { origin: Some(origin), body }, Waiting::PublishedBundle(publishing));
    }
}

/// Does for each message what [`super::published`] does for one.
pub(in crate::leader) fn published(
    cx: &mut Context,
    edges: &Edges,
    relay: &Relay,
    dispatch: &mut Dispatch,
    publishing: &PublishingBundle,
    result: &Answer,
) {
    let PublishingBundle { link, seq, ref messages } = *publishing;
    let Ok(Applied::Bundle(applied)) = result else {
        return not_applied(cx, edges, dispatch, publishing, result);
    };
    let (own, mut applied) = (edges.node_of(link), applied.iter());
    let mut results = Vec::with_capacity(messages.len());
    let mut shown_upto: Option<PushId> = None;
    for (&Checked { publisher, refused }, message) in messages.iter() {
        let accepted = refused.map_or_else(|| accepted(applied.next()), Err);
        let id = accepted.map_or_else(|_| cx.tables.applied().last_push, |(push, _)| push);
        dispatch.precedence.answered(publisher, id);
        results.push(accepted.map(|(push, audience)| {
            let ((app, topic), mut is_heard) = (message.topic(), audience > 0);
            for node in relay.showing(app, topic) {
                is_heard = true;
                shown_upto = (Some(node) == own).then_some(push).or(shown_upto);
            }
            if is_heard { PublishOutcome::Accepted } else { PublishOutcome::NoSubscribers }
        }));
    }
    match shown_upto {
        // After the response, the edge may remove a best-effort subscription of the publisher without asking.
        Some(push) => dispatch.send_after(push, link, Deliver::Published(seq, results)),
        None => respond(cx, link, seq, results),
    }
}

/// Returns the id of an accepted push and the size of its audience.
fn accepted(applied: Option<&Applied>) -> Result<(PushId, u64), RefuseReason> {
    match applied {
        Some(&Applied::Accepted { push, audience, .. }) => Ok((push, audience)),
        Some(Applied::Refused(refusal)) => Err(refuse_reason(refusal)),
        _ => Err(RefuseReason::Quota),
    }
}

/// The proposal has failed, or the bundle was committed before. In that case the tables know which messages were refused.
fn not_applied(
    cx: &mut Context,
    edges: &Edges,
    dispatch: &mut Dispatch,
    publishing: &PublishingBundle,
    result: &Answer,
) {
    let PublishingBundle { link, seq, ref messages } = *publishing;
    let last_push = cx.tables.applied().last_push;
    messages.heads().for_each(|message| dispatch.precedence.answered(message.publisher, last_push));
    let (Ok(Applied::Duplicate), Some(origin)) = (result, origin(edges, link, Lane::Publish, seq)) else {
        return give_up_link(cx, link, result);
    };
    let refused_bits = cx.tables.refused_in_bundle(&origin);
    let results = messages.heads().enumerate().map(|(index, message)| match refused_bits >> index & 1 {
        0 => Ok(PublishOutcome::Accepted),
        _ => Err(message.refused.unwrap_or(RefuseReason::Quota)),
    });
    respond(cx, link, seq, results.collect());
}

fn respond(cx: &mut Context, link: LinkId, seq: u64, results: Vec<PublishResult>) {
    match results.first().filter(|first| results.iter().all(|result| result == *first)) {
        Some(&result) => cx.out.push(Action::Published(link, Published { seq, result })),
        None => cx.out.deliver(link, Deliver::Published(seq, results)),
    }
}
