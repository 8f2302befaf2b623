//! Watches the links and the leaders: bindings never go back to an older epoch (I6), and an edge keeps every receipt
//! until its commit (I9). It also recognises rare branches by their frames.

use std::collections::BTreeMap;

use cluster_proto::{
    Epoch, Incarnation, Level, NodeId, TerminalNo,
    link::{
        Deliver, EdgeControl, Lane, LeaderControl, LookupReply, Origin, OutboundStage, PublishBody,
        PublishOutcome, Published, SessionReplyBody, SessionRequestBody,
    },
};
use control::machine::Leader;
use edge::stepped::ToLeader;
use fabric_core::link::{Binding, Who};
use net::link::FromLeader;

use super::violation::{Checked, ensure};
use crate::{
    coverage::{Branch, Coverage},
    event::ToEdge,
    message,
    scheduler::Micros,
};

#[derive(Debug, Default)]
pub(super) struct Frames {
    /// By edge, while its incarnation lives.
    receipts: BTreeMap<usize, Receipts>,
    /// By term, as of the leader's last event.
    bindings: BTreeMap<(u64, Who), Binding>,
    /// When an edge last received a Bound for each terminal.
    bound_at: BTreeMap<TerminalNo, Micros>,
}

/// The last batch of receipts that an incarnation has sent, and the last that is committed.
#[derive(Debug)]
struct Receipts {
    incarnation: Incarnation,
    sent: u64,
    committed: u64,
}

impl Frames {
    /// Returns whether the frame begins a new incarnation.
    pub(super) fn edge_sent(&mut self, edge: usize, frame: &ToLeader, coverage: &mut Coverage) -> bool {
        match (frame, self.receipts.get_mut(&edge)) {
            (ToLeader::Control(EdgeControl::Hello(hello)), known)
                if known.as_ref().is_none_or(|it| it.incarnation != hello.incarnation) =>
            {
                self.receipts
                    .insert(edge, Receipts { incarnation: hello.incarnation, sent: 0, committed: 0 });
                return true;
            }
            (ToLeader::Receipts(batch), Some(receipts)) => receipts.sent = receipts.sent.max(batch.seq),
            (ToLeader::Fetch(_), _) => coverage.reach(Branch::PayloadFetched),
            (ToLeader::Publish(publish), _) if publish.body == PublishBody::Mark => {
                coverage.reach(Branch::Mark)
            }
            (ToLeader::Session(request), _) => {
                if matches!(&request.body, SessionRequestBody::Unbind(unbind) if unbind.epoch == Epoch::default())
                {
                    coverage.reach(Branch::AbandonedBind);
                }
            }
            _ => {}
        }
        false
    }

    pub(super) fn is_current(&self, edge: NodeId, incarnation: Incarnation) -> bool {
        self.receipts
            .iter()
            .any(|(index, it)| (message::edge_id(*index), it.incarnation) == (edge, incarnation))
    }

    pub(super) fn note_bound(&mut self, now: Micros, frame: &ToEdge) {
        if let ToEdge::Frame(FromLeader::Session(reply)) = frame
            && let SessionReplyBody::Bound(bound) | SessionReplyBody::Rebound(bound, _) = &reply.body
        {
            self.bound_at.extend(bound.no.map(|no| (no, now)));
        }
    }

    pub(super) fn bound_at(&self, no: TerminalNo) -> Micros {
        self.bound_at.get(&no).copied().unwrap_or_default()
    }

    pub(super) fn edge_ended(&mut self, edge: usize) {
        self.receipts.remove(&edge);
    }

    pub(super) fn committed(&mut self, origin: &Origin) {
        let of_origin = |(edge, it): &(&usize, &mut Receipts)| {
            message::edge_id(**edge) == origin.edge && it.incarnation == origin.incarnation
        };
        if let Some((_, receipts)) =
            self.receipts.iter_mut().find(of_origin).filter(|_| origin.lane == Lane::Receipts)
        {
            receipts.committed = receipts.committed.max(origin.seq);
        }
    }

    /// `kept`: the number of batches that the edge holds.
    pub(super) fn check_receipts(&self, edge: usize, kept: usize) -> Checked {
        let Some(Receipts { sent, committed, .. }) = self.receipts.get(&edge) else { return Ok(()) };
        ensure(*sent <= committed + kept as u64, "I9", || {
            format!("edge {edge} has dropped batch {} of its receipts before its commit", committed + 1)
        })
    }

    pub(super) fn check_binding(&mut self, term: u64, leader: &Leader, who: Who) -> Checked {
        let Some(now) = leader.binding(&who) else {
            self.bindings.remove(&(term, who));
            return Ok(());
        };
        // An edge that has missed a Bound rightly reports the binding before it.
        let before = self.bindings.insert((term, who.clone()), now).filter(|before| before.edge != now.edge);
        ensure(before.is_none_or(|before| before.epoch < now.epoch), "I6", || {
            format!("{now:?} replaced {before:?} for {who:?}")
        })
    }
}

pub(super) fn edge_received(frame: &ToEdge, level: Level, coverage: &mut Coverage) -> Checked {
    match frame {
        ToEdge::Deliver(Deliver::Withdraw { .. }) => coverage.reach(Branch::Withdrawal),
        ToEdge::Deliver(Deliver::WithdrawShared(_) | Deliver::WithdrawAssigned(..)) => {
            coverage.reach(Branch::SharedWithdrawal)
        }
        ToEdge::Deliver(Deliver::Reclaim(..)) => coverage.reach(Branch::Reclaim),
        ToEdge::Deliver(Deliver::Bundle(all)) if all.pushes.len() > 1 => {
            let pushes = all.targets();
            if pushes.len() > 1 {
                coverage.reach(Branch::BundleDelivered);
            }
            if pushes.len() < all.pushes.len() {
                coverage.reach(Branch::DevicesInBundle);
            }
        }
        ToEdge::Deliver(Deliver::DescribedBundle(..)) => coverage.reach(Branch::MetadataInBundle),
        ToEdge::Deliver(Deliver::Metadata(_)) => coverage.reach(Branch::MetadataAhead),
        ToEdge::Deliver(Deliver::Lookup(LookupReply::Metadata(_))) => {
            coverage.reach(Branch::MetadataLookedUp)
        }
        ToEdge::Deliver(Deliver::AssignedBundle(all)) if all.len() > 1 => {
            coverage.reach(Branch::AssignedBundle)
        }
        ToEdge::Frame(FromLeader::Published(Published {
            result: Ok(PublishOutcome::Delay { .. }), ..
        })) => coverage.reach(Branch::PublisherSlowed),
        ToEdge::Deliver(Deliver::Published(_)) => coverage.reach(Branch::DeferredResponse),
        ToEdge::Deliver(Deliver::OwedMany(many)) if !many.messages.is_empty() => {
            coverage.reach(Branch::MessageInPage)
        }
        ToEdge::Deliver(Deliver::Behind(_)) => coverage.reach(Branch::FellBehind),
        ToEdge::Frame(FromLeader::Control(LeaderControl::LifeOver(_))) => {
            coverage.reach(Branch::NewIncarnation)
        }
        // Level 6 has no `LifeOver`.
        ToEdge::Frame(FromLeader::Control(LeaderControl::Refused { reason, .. }))
            if level == Level::V0_1 && reason.ends_with("was declared dead") => {}
        // The scripted log loses nothing, so a gap on an open link means that the edge has dropped a command.
        ToEdge::Frame(FromLeader::Control(LeaderControl::Refused { reason, incarnation_over: true })) => {
            return ensure(false, "I9", || format!("the leader refused an edge: {reason}"));
        }
        ToEdge::Frame(FromLeader::Session(reply)) => {
            if let SessionReplyBody::Bound(bound) | SessionReplyBody::Rebound(bound, _) = &reply.body
                && bound.outbound.iter().any(|it| it.stage != OutboundStage::Sent)
            {
                coverage.reach(Branch::Qos2Resumed);
            }
        }
        _ => {}
    }
    Ok(())
}
