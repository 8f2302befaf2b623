//! Ensures, from level 9, that only one member's session can resume the QoS 2 PUBLISH of a share's push
//! ([MQTT-4.8.2-5]).
//!
//! `Begin` is the step with which an edge logs the start of a QoS 2 exchange. It can arrive after its connection has
//! ended and the push has gone to another member, and the edge may be lost before it ends the exchange. So the leader
//! decides who keeps the push when it proposes the `Begin`. If another member may have the push, the exchange is
//! recorded as ending without PUBLISH. Otherwise the push is given to no other member until the `Begin` is applied or
//! has failed. If the member's session has ended by then, apply settles the push as sent.

use cluster_proto::{
    Feature, NodeId, PushId, TerminalNo,
    link::{ExchangeStep, Receipts, Step},
};
use raft_store::{Command, CommandBody};

use super::Shares;
use crate::leader::{context::Context, event::LinkId, output::Waiting, roster::Roster};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProposedBegin {
    member: TerminalNo,
    /// The link and sequence number of the batch of receipts that contains the `Begin`.
    batch: (LinkId, u64),
}

impl Shares {
    /// Returns the QoS 2 steps to propose for a batch of receipts: the edge's own, plus a `Receive` after each `Begin`
    /// for a pending push that another member may have. The `Receive` ends that exchange without PUBLISH.
    pub(in crate::leader) fn screen_steps(
        &mut self,
        cx: &Context,
        roster: &Roster,
        (node, link): (NodeId, LinkId),
        receipts: &Receipts,
    ) -> Vec<ExchangeStep> {
        let mut steps = Vec::with_capacity(receipts.steps.len());
        for step in &receipts.steps {
            steps.push(*step);
            let Some((push, share)) = share_begun_in(step).filter(|_| cx.tables.has(Feature::ShareExchanges))
            else {
                continue;
            };
            let is_contested = match self.turns.holder(share, push).or_else(|| self.begun_by(cx, push, share))
            {
                Some(holder) => holder != step.no && !self.is_held_for_ended(cx, share, push, step.no),
                // An earlier leader may have given the push to a member whose edge has yet to resume.
                None => !roster.edges.all_have_reported() && !roster.is_bound_at(step.no, node),
            };
            if !is_contested {
                self.begins
                    .insert((push, share), ProposedBegin { member: step.no, batch: (link, receipts.seq) });
            } else if cx.tables.is_pending(push, share) {
                steps.push(ExchangeStep { step: Step::Receive, ..*step });
            }
        }
        steps
    }

    /// Forgets the proposed `Begin` steps of a batch once its outcome is final. A failed proposal may still be
    /// committed until a later entry is applied. So after a failure, this only proposes an empty command, and must be
    /// called again once that is applied.
    pub(in crate::leader) fn steps_answered(
        &mut self,
        cx: &mut Context,
        batch: (LinkId, u64),
        steps: &[ExchangeStep],
        is_applied: bool,
    ) {
        if self.begins.is_empty() {
            return;
        }
        if !is_applied {
            let waiting = Waiting::FailedSteps(batch, steps.to_vec());
            return cx.out.propose_until_applied(Command::own(CommandBody::Nothing), waiting);
        }
        for step in steps {
            if let Some(key) = share_begun_in(step)
                && self.begins.get(&key) == Some(&ProposedBegin { member: step.no, batch })
            {
                self.begins.remove(&key);
            }
        }
        // Apply records no exchange for a `Begin` whose connection has lost the session. So check that these members'
        // exchanges in `found_begun` exist. Otherwise a push would stay with a member that has no exchange for it.
        self.check_found_begun(cx, |member| {
            steps.iter().any(|step| step.no == member && share_begun_in(step).is_some())
        });
    }

    /// Returns the member whose exchange for a share's push is proposed or committed.
    pub(super) fn begun_by(&self, cx: &Context, push: PushId, share: TerminalNo) -> Option<TerminalNo> {
        self.begins.get(&(push, share)).map(|begin| begin.member).or_else(|| cx.tables.begun_by(push, share))
    }
}

fn share_begun_in(step: &ExchangeStep) -> Option<(PushId, TerminalNo)> {
    match step.step {
        Step::Begin { push, target } if target != step.no && !push.is_retained() => Some((push, target)),
        Step::Begin { .. }
        | Step::BeginCopy { .. }
        | Step::Receive
        | Step::Complete
        | Step::MarkIncomplete => None,
    }
}
