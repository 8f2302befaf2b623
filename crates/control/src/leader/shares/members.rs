//! Follows the members of shares as they join, leave and reconnect, and decides what becomes of the pushes
//! that they hold.
//!
//! The pushes of a member that disconnects go to other members, in order and ahead of newer pushes, unless their QoS 2
//! exchange has begun. From level 9, they are returned at the member's `Unbind`, which follows the receipts for all
//! that was written to it. A push that was still on its way to the edge cannot reach the member's next connection: it
//! arrives before that connection is live.
//!
//! Below level 9, or after `Unbinder::close_and_unbind`, the leader first waits 400 ms for the last receipts.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    DropReason, Feature, NodeId, Outcome, PushId, Qos, TerminalNo, TerminalSet,
    link::{Deliver, HeldForShare, OutboundStage, Receipt, SharedInFlight},
};
use fabric_core::link::InFlightDeliveries;

use super::Shares;
use crate::leader::{context::Context, edges::Edge, event::Now, roster::Roster};

/// How long a member keeps its pushes if its connection's last receipts may still arrive: when the leader has removed
/// the binding without waiting for the edge, or below level 9, where an Unbind can overtake the receipts.
const LEAVING_MS: u64 = 400;
/// The time limit for an edge's receipt in `HoldReason::ReportedReceipt` and `HoldReason::Closing`.
const REPORTED_RECEIPT_MS: u64 = 10_000;

/// A member whose connection has ended. It keeps its pushes until its last receipts have had time to arrive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaving {
    at_ms: u64,
    edge: NodeId,
    /// Whether the pushes that the member still holds after its last receipts were all written. That is known
    /// if the session ended with the connection, because the edge then gives back the unwritten ones first.
    held_pushes_were_written: bool,
}

/// Why a share itself is recorded as the holder of a push, which keeps the push from being assigned to any member.
#[derive(Clone, Copy, Debug)]
pub(super) enum HoldReason {
    /// The member has reconnected, and the receipts of its last connection may still come.
    Reconnected(Leaving),
    /// An edge may still send a receipt that settles the push. After `until_ms`, the push goes back to its share.
    ReportedReceipt { until_ms: u64 },
    /// A receipt is awaited from `edge`, without a time limit. The wait ends when the receipt arrives, a member turns
    /// out to have the push, or that edge resumes again or is lost.
    ReceiptFrom {
        edge: NodeId,
        /// Whether the member may have had no persistent session, so that the log may lack a QoS 2 exchange that it
        /// began.
        is_unrecorded: bool,
    },
    /// The leader has closed the member's connection, to which the push may have been written with QoS 2.
    Closing { until_ms: u64 },
}

impl HoldReason {
    fn until_ms(self) -> u64 {
        match self {
            Self::Reconnected(leaving) => leaving.at_ms,
            Self::ReportedReceipt { until_ms } | Self::Closing { until_ms } => until_ms,
            Self::ReceiptFrom { .. } => u64::MAX,
        }
    }
}

impl Shares {
    /// Sets whether a member can be assigned pushes. A member that is paused for an UNSUBSCRIBE cannot, whatever `live`
    /// says.
    pub(in crate::leader) fn set_live(&mut self, no: TerminalNo, live: bool) {
        self.turns.set_live(no, live && !self.paused.contains_key(&no));
    }

    /// Assigns a member no pushes until [`Self::end_pause`]. Returns the pushes that it holds, each with its share.
    pub(in crate::leader) fn pause(&mut self, member: TerminalNo) -> Vec<(PushId, TerminalSet)> {
        *self.paused.entry(member).or_default() += 1;
        self.turns.set_live(member, false);
        self.held_by_any(&TerminalSet::one(member)).collect()
    }

    pub(in crate::leader) fn end_pause(&mut self, roster: &Roster, member: TerminalNo) {
        if let Some(requests @ 2..) = self.paused.get_mut(&member) {
            *requests -= 1;
        } else {
            self.paused.remove(&member);
            let is_live = roster.presence().numbered(member).is_some_and(|binding| binding.live);
            self.set_live(member, is_live && roster.link_of(member).is_some());
        }
    }

    /// Updates the memberships of a bound terminal from the tables, after its subscriptions may have changed.
    pub(in crate::leader) fn refresh_member(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        no: TerminalNo,
    ) {
        let Some(binding) = roster.presence().numbered(no).copied() else { return };
        let memberships =
            if cx.tables.app_has_shares(binding.app) { cx.tables.memberships(no) } else { Vec::new() };
        let memberships: BTreeMap<TerminalNo, Qos> = memberships.into_iter().collect();
        for share in self.turns.shares_of(no) {
            if !memberships.contains_key(&share) {
                self.leave(cx, roster, share, no);
            }
        }
        for (share, granted) in &memberships {
            if self.turns.join(*share, no, *granted) {
                self.claim_begun(cx, handed, *share);
            }
        }
        if !memberships.is_empty() {
            self.set_live(no, binding.live);
        }
    }

    /// Removes a connected member that has unsubscribed from `share`, and asks its edge to give back the unwritten
    /// pushes.
    fn leave(&mut self, cx: &mut Context, roster: &Roster, share: TerminalNo, member: TerminalNo) {
        let held = self.turns.leave(share, member);
        if !cx.tables.is_share(share) {
            return self.turns.forget(share);
        }
        let Some(link) = roster.link_of(member) else { return };
        for push in held {
            let assignment = self.turns.assignment(share, push);
            cx.out.deliver(link, Deliver::Reclaim(SharedInFlight { push, share, member }, assignment));
        }
    }

    /// Records the members of a share as the holders of the pushes whose QoS 2 exchanges the tables show as begun.
    /// Called when the share gets its first connected member.
    fn claim_begun(&mut self, cx: &Context, handed: &mut InFlightDeliveries, share: TerminalNo) {
        for (member, _) in cx.tables.share_members(share) {
            for delivery in cx.tables.outbound(member) {
                let is_begun = delivery.target == share && delivery.stage == OutboundStage::Begun;
                if is_begun && self.turns.holder(share, delivery.push).is_none() {
                    self.claim(cx, handed, share, delivery.push, member, true);
                    self.note_found_begun(cx, SharedInFlight { push: delivery.push, share, member });
                }
            }
        }
    }

    /// Records that `member` already has `push` for `share`. Returns `false` only if the push is still pending and has
    /// another holder.
    pub(in crate::leader) fn claim(
        &mut self,
        cx: &Context,
        handed: &mut InFlightDeliveries,
        share: TerminalNo,
        push: PushId,
        member: TerminalNo,
        begun: bool,
    ) -> bool {
        if !cx.tables.is_share(share) || !cx.tables.is_pending(push, share) {
            return true;
        }
        // The awaited receipt may be about an earlier assignment, so a member that has the push takes precedence.
        if self.awaits_receipt(share, push) {
            self.held_for_share.remove(&(push, share));
            self.turns.give_back(share, push);
        }
        handed.add_one(push, share);
        self.turns.claim(share, push, member, begun)
    }

    /// Handles the end of a member's connection. The member keeps its pushes while its last receipts may arrive.
    pub(in crate::leader) fn member_disconnected(
        &mut self,
        now: Now,
        no: TerminalNo,
        edge: NodeId,
        held_pushes_were_written: bool,
    ) {
        if self.turns.is_member(no) {
            self.turns.disconnect(no);
            self.leaving
                .insert(no, Leaving { at_ms: now.mono_ms + LEAVING_MS, edge, held_pushes_were_written });
        }
    }

    /// Gives the pushes of a member's previous connection back to their shares, except QoS 2 pushes that must wait for
    /// its last receipts. If `present` (the session continues), the caller must then `claim` the deliveries that it
    /// resumes. Otherwise the pushes whose QoS 2 exchange had begun are settled.
    pub(in crate::leader) fn member_rebound(&mut self, cx: &mut Context, no: TerminalNo, present: bool) {
        // Until the last receipts arrive, it is unknown whether these QoS 2 pushes were written, so no other member may
        // get them.
        if let Some(leaving) = self.leaving.remove(&no).filter(|leaving| leaving.held_pushes_were_written) {
            for (push, share) in self.turns.held_with_qos_2(no) {
                self.turns.hold_for_share(share, push);
                self.held_for_share.insert((push, share), HoldReason::Reconnected(leaving));
            }
        }
        if present {
            self.turns.take_back(no);
        } else {
            self.member_session_ended(cx, no);
        }
    }

    /// Ends the wait for a departed member's receipts if its temporary number `no` has just been given to a new
    /// connection. Otherwise the end of that wait would remove the new member.
    pub(in crate::leader) fn number_reused(&mut self, cx: &mut Context, no: TerminalNo) {
        if self.leaving.contains_key(&no) {
            self.member_rebound(cx, no, false);
        }
    }

    /// Restores the memberships of a terminal that a resuming edge has reported.
    pub(in crate::leader) fn member_restored(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        no: TerminalNo,
    ) {
        self.leaving.remove(&no);
        self.refresh_member(cx, roster, handed, no);
    }

    /// Removes a member whose connection a resuming edge is told to close. From level 9, its QoS 2 pushes that only
    /// that edge knows about (`unrecorded_qos_2_pushes`) are not reassigned until [`Self::restore`] knows whether the
    /// edge has them.
    pub(in crate::leader) fn member_not_restored(
        &mut self,
        cx: &Context,
        roster: &Roster,
        node: NodeId,
        no: TerminalNo,
    ) {
        if reports_writes(cx, roster, node) {
            for (push, share) in self.unrecorded_qos_2_pushes(cx, no) {
                self.turns.hold_for_share(share, push);
                let reason = HoldReason::ReceiptFrom { edge: node, is_unrecorded: true };
                self.held_for_share.insert((push, share), reason);
            }
        }
        self.member_gone(no);
    }

    /// Removes the members in `nos`, which a resuming edge no longer reports. Must be called just before
    /// [`Self::restore`].
    ///
    /// Their QoS 2 pushes wait for that edge's receipts. A receipt names no member, so whether each member's
    /// session was persistent is noted now.
    pub(in crate::leader) fn members_not_reported(
        &mut self,
        cx: &Context,
        roster: &Roster,
        node: NodeId,
        nos: &TerminalSet,
    ) {
        let gone: Vec<_> =
            self.turns.members().filter(|no| nos.contains(*no) && !roster.is_bound(*no)).collect();
        for no in gone {
            let reason = HoldReason::ReceiptFrom { edge: node, is_unrecorded: !records_exchanges(cx, no) };
            for (push, share) in self.turns.held_with_qos_2(no) {
                self.turns.hold_for_share(share, push);
                self.held_for_share.insert((push, share), reason);
            }
            self.member_gone(no);
        }
    }

    /// Removes a member whose connection at `node` is superseded by a newer one in another edge's resume. From level 9,
    /// the QoS 2 pushes of a member without a persistent session wait for the receipts of `node`.
    pub(in crate::leader) fn member_superseded(
        &mut self,
        cx: &Context,
        roster: &Roster,
        node: NodeId,
        no: TerminalNo,
    ) {
        if reports_writes(cx, roster, node) && !records_exchanges(cx, no) {
            self.member_closing(cx, no);
            // Hold every push that was published with QoS 2. If the newer connection has ended the session, the tables
            // no longer say which QoS was granted.
            let until_ms = cx.now.mono_ms + REPORTED_RECEIPT_MS;
            for (push, share) in with_qos_2(cx, self.turns.held(no).collect()) {
                self.turns.hold_for_share(share, push);
                self.held_for_share.insert((push, share), HoldReason::ReportedReceipt { until_ms });
            }
        }
        self.member_gone(no);
    }

    /// Restores the pushes that an edge's members hold for their shares. Returns the frames that reclaim those that
    /// another member has been assigned meanwhile.
    pub(in crate::leader) fn restore(
        &mut self,
        cx: &Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        node: NodeId,
        in_flight: &BTreeMap<PushId, TerminalSet>,
        reported: &[HeldForShare],
    ) -> Vec<Deliver> {
        let members: Vec<_> = self.turns.members().filter(|no| roster.is_bound_at(*no, node)).collect();
        // `closing` is for connections that were not restored. Below level 9, their pushes may never get a receipt.
        let (reported, closing): (Vec<&HeldForShare>, Vec<&HeldForShare>) =
            reported.iter().partition(|(held, _)| roster.is_bound_at(held.member, node));
        let mut unclaimed: BTreeSet<(PushId, TerminalNo)> =
            reported.iter().map(|(held, _)| (held.push, held.share)).collect();
        // An uncommitted receipt names only the share, not the member.
        let shares = cx.tables.share_numbers();
        for (push, set) in in_flight {
            unclaimed.extend((set & &shares).iter().map(|share| (*push, share)));
        }
        for member in &members {
            self.turns.retain_reported(*member, |push, share| unclaimed.contains(&(push, share)));
        }
        let awaited = self.take_awaited_from(node);
        for &(push, share) in awaited.keys() {
            self.turns.give_back(share, push);
        }
        let mut conflicts = Vec::new();
        for &(held, assignment) in reported {
            match self.claim(cx, handed, held.share, held.push, held.member, false) {
                true => self.turns.set_assignment(held.share, held.push, assignment),
                false => conflicts.push(Deliver::Reclaim(held, assignment)),
            }
            unclaimed.remove(&(held.push, held.share));
        }
        let reports_writes = reports_writes(cx, roster, node);
        for &(SharedInFlight { push, share, member }, assignment) in closing {
            if reports_writes && self.turns.holder(share, push).is_none() && has_qos_2(cx, push) {
                let known = awaited.get(&(push, share)).copied();
                let is_unrecorded = known.unwrap_or_else(|| !records_exchanges(cx, member));
                let reason = HoldReason::ReceiptFrom { edge: node, is_unrecorded };
                self.await_receipt(cx, handed, share, push, reason);
                self.turns.set_assignment(share, push, assignment);
            }
        }
        // An edge of level 9 also sends receipts for pushes that stay pending, at any cluster level. So wait for its
        // receipt instead of guessing which member holds the push.
        let sends_unacknowledged =
            roster.edges.get(node).is_some_and(|edge| edge.supports(Feature::ExactOutcomes));
        let until_ms = cx.now.mono_ms + REPORTED_RECEIPT_MS;
        let mut by_share: BTreeMap<TerminalNo, bool> = BTreeMap::new();
        for (push, share) in unclaimed {
            // The member that had the push is unknown. To keep the push from being assigned before the receipt arrives,
            // record the share as its holder or, for an older edge, any of the share's members at that edge.
            let member = members.iter().find(|no| self.turns.shares_of(**no).contains(&share));
            if self.turns.holder(share, push).is_none() {
                match member {
                    _ if sends_unacknowledged => {
                        let is_unrecorded = match awaited.get(&(push, share)) {
                            Some(known) => *known,
                            None => {
                                *by_share.entry(share).or_insert_with(|| !all_record_exchanges(cx, share))
                            }
                        };
                        let reason = HoldReason::ReceiptFrom { edge: node, is_unrecorded };
                        self.await_receipt(cx, handed, share, push, reason)
                    }
                    Some(member) => drop(self.claim(cx, handed, share, push, *member, false)),
                    None => {
                        self.await_receipt(cx, handed, share, push, HoldReason::ReportedReceipt { until_ms })
                    }
                }
            }
            if self.turns.holder(share, push).is_some_and(|holder| members.contains(&holder)) {
                // The edge has reported the push because of an uncommitted receipt that names no assignment. Clear the
                // assignment, so that the receipt is not ignored as outdated.
                self.turns.set_assignment(share, push, None);
            }
        }
        conflicts
    }

    /// Keeps a push from being assigned while an edge's receipt for it is awaited.
    fn await_receipt(
        &mut self,
        cx: &Context,
        handed: &mut InFlightDeliveries,
        share: TerminalNo,
        push: PushId,
        reason: HoldReason,
    ) {
        // A push whose QoS 2 exchange has begun stays with the member that began it anyway.
        if cx.tables.begun_by(push, share).is_none() {
            self.claim(cx, handed, share, push, share, false);
            self.held_for_share.insert((push, share), reason);
        }
    }

    /// Ends the waits for an edge's receipts, and returns the pushes that are still held for them, each with its share
    /// and whether its exchange may be unrecorded.
    fn take_awaited_from(&mut self, node: NodeId) -> BTreeMap<(PushId, TerminalNo), bool> {
        let ended = self
            .held_for_share
            .extract_if(.., |_, it| matches!(it, HoldReason::ReceiptFrom { edge, .. } if *edge == node));
        ended
            .map(|(key, reason)| (key, matches!(reason, HoldReason::ReceiptFrom { is_unrecorded: true, .. })))
            .filter(|((push, share), _)| self.turns.holder(*share, *push) == Some(*share))
            .collect()
    }

    /// Limits the wait for each push that an edge's receipts report as `Unacknowledged` without settling it, so that
    /// another member gets the push. With QoS 2 the wait ends after `REPORTED_RECEIPT_MS`, and otherwise at the next
    /// tick.
    pub(in crate::leader) fn note_unacknowledged(&mut self, cx: &Context, node: NodeId, items: &[Receipt]) {
        if self.held_for_share.is_empty() {
            return;
        }
        for of_push in items.chunk_by(|one, other| one.push == other.push) {
            let Some(item) = of_push.iter().find(|it| it.outcome == Outcome::Unacknowledged) else {
                continue;
            };
            let shares = &item.terminals & self.turns.numbers();
            for share in shares.iter() {
                let is_settled =
                    of_push.iter().any(|it| it.outcome.state().is_some() && it.terminals.contains(share));
                if let Some(reason) = self.held_for_share.get_mut(&(item.push, share))
                    && matches!(reason, HoldReason::ReceiptFrom { edge, .. } if *edge == node)
                    && !is_settled
                {
                    // With QoS 2, the edge's next batch of receipts may still settle the push.
                    let wait_ms = if has_qos_2(cx, item.push) { REPORTED_RECEIPT_MS } else { 0 };
                    *reason = HoldReason::ReportedReceipt { until_ms: cx.now.mono_ms + wait_ms };
                }
            }
        }
    }

    /// Ends the waits for the receipts of a lost edge. The pushes go to other members, except that a QoS 2 push is
    /// settled as sent if it may have been written without a record in the log.
    pub(in crate::leader) fn receipts_lost(&mut self, cx: &Context, node: NodeId) {
        let awaited = self.take_awaited_from(node);
        let unrecorded = awaited.iter().filter_map(|(key, is_unrecorded)| is_unrecorded.then_some(*key));
        self.settle_as_sent(cx, with_qos_2(cx, unrecorded.collect()));
        for (push, share) in awaited.into_keys() {
            self.turns.give_back(share, push);
        }
    }

    /// Returns whether [`Self::await_receipt`] or a similar wait for an edge's receipt keeps this push from being
    /// assigned.
    pub(in crate::leader) fn awaits_receipt(&self, share: TerminalNo, push: PushId) -> bool {
        self.turns.holder(share, push) == Some(share)
            && matches!(
                self.held_for_share.get(&(push, share)),
                Some(
                    HoldReason::ReportedReceipt { .. }
                        | HoldReason::ReceiptFrom { .. }
                        | HoldReason::Closing { .. }
                )
            )
    }

    /// Returns whether [`Self::member_closing`] keeps this push from being assigned, and `member` has no persistent
    /// session that could resume it.
    pub(super) fn is_held_for_ended(
        &self,
        cx: &Context,
        share: TerminalNo,
        push: PushId,
        member: TerminalNo,
    ) -> bool {
        self.turns.holder(share, push) == Some(share)
            && matches!(self.held_for_share.get(&(push, share)), Some(HoldReason::Closing { .. }))
            && !records_exchanges(cx, member)
    }

    /// Disconnects a member and gives its pushes back to their shares at once, except those whose QoS 2 exchange has
    /// begun.
    pub(in crate::leader) fn member_gone(&mut self, no: TerminalNo) {
        self.leaving.remove(&no);
        self.turns.release_member(no);
    }

    pub(in crate::leader) fn members_gone(&mut self, roster: &Roster, nos: &TerminalSet) {
        let gone: Vec<_> =
            self.turns.members().filter(|no| nos.contains(*no) && !roster.is_bound(*no)).collect();
        gone.into_iter().for_each(|no| self.member_gone(no));
    }

    /// Stops assigning pushes to the members of an edge that has lost its link, until the edge resumes.
    pub(in crate::leader) fn members_unreachable(&mut self, roster: &Roster, node: NodeId) {
        let members: Vec<_> = self.turns.members().filter(|no| roster.is_bound_at(*no, node)).collect();
        members.into_iter().for_each(|no| self.turns.set_live(no, false));
    }

    /// Lets the live members of an edge be assigned pushes again, once the edge is restored.
    pub(in crate::leader) fn members_reachable(&mut self, roster: &Roster, node: NodeId) {
        let Some(terminals) = roster.by_edge().get(&node) else { return };
        let members: Vec<_> = self.turns.members().filter(|no| terminals.live.contains(*no)).collect();
        members.into_iter().for_each(|no| self.set_live(no, true));
    }

    pub(in crate::leader) fn tick(&mut self, cx: &mut Context, roster: &Roster) {
        let over: Vec<_> = self
            .leaving
            .iter()
            .filter(|(_, leaving)| leaving.at_ms <= cx.now.mono_ms)
            .map(|(no, leaving)| (*no, *leaving))
            .collect();
        for (no, leaving) in over {
            self.leaving.remove(&no);
            self.settle_written(cx, roster, leaving, self.turns.held_with_qos_2(no));
            self.turns.release_member(no);
        }
        self.held_for_share.retain(|(push, share), _| self.turns.holder(*share, *push) == Some(*share));
        let over: Vec<_> =
            self.held_for_share.extract_if(.., |_, it| it.until_ms() <= cx.now.mono_ms).collect();
        for ((push, share), reason) in over {
            if self.turns.holder(share, push) == Some(share) {
                match reason {
                    HoldReason::Reconnected(leaving) => {
                        self.settle_written(cx, roster, leaving, vec![(push, share)])
                    }
                    HoldReason::Closing { .. } => self.settle_as_sent(cx, vec![(push, share)]),
                    HoldReason::ReportedReceipt { .. } | HoldReason::ReceiptFrom { .. } => {}
                }
                self.turns.give_back(share, push);
            }
        }
        self.turns.unpause();
        for (held, assignment) in self.turns.end_period() {
            if let Some(link) = roster.link_supporting(held.member, Feature::ShareCredits) {
                cx.out.deliver(link, Deliver::Reclaim(held, assignment));
            }
        }
        // Drain the queues that no longer have to wait, such as that of a share that has lost its last member.
        for share in self.queues.shares() {
            self.send_queued(cx, roster, share, PushId(0));
        }
    }

    /// Settles as sent the QoS 2 pushes that a departed member still holds, if `held_pushes_were_written` is set and
    /// its edge is live. No other member may get a written one ([MQTT-4.8.2-5]).
    ///
    /// This matters only for a non-persistent session on an edge of version 0.2.0 or older. A newer edge
    /// settles such pushes itself, and a persistent session records its exchanges.
    fn settle_written(
        &mut self,
        cx: &Context,
        roster: &Roster,
        leaving: Leaving,
        held: Vec<(PushId, TerminalNo)>,
    ) {
        if leaving.held_pushes_were_written && roster.edges.get(leaving.edge).is_some_and(Edge::is_live) {
            self.settle_as_sent(cx, with_qos_2(cx, held));
        }
    }

    /// Returns the QoS 2 pushes that a member without a persistent session holds, each with its share. Such a session
    /// records no exchanges, so only the member's edge knows whether they were written.
    pub(in crate::leader) fn unrecorded_qos_2_pushes(
        &self,
        cx: &Context,
        member: TerminalNo,
    ) -> Vec<(PushId, TerminalNo)> {
        let held = self.turns.held_with_qos_2(member);
        let is_unrecorded = !held.is_empty() && !records_exchanges(cx, member);
        if is_unrecorded { with_qos_2(cx, held) } else { Vec::new() }
    }

    /// Returns whether, from level 9, a member at a live edge may still begin a QoS 2 exchange for a share. The edge
    /// would write the push as soon as it gets `Committed`, which can overtake the request to close the connection.
    pub(in crate::leader) fn may_begin_exchange(
        &self,
        cx: &Context,
        roster: &Roster,
        member: TerminalNo,
    ) -> bool {
        self.turns.is_member(member)
            && cx.tables.has(Feature::ShareExchanges)
            && roster.link_supporting(member, Feature::ShareExchanges).is_some()
            && (!self.turns.held_with_qos_2(member).is_empty()
                || cx.tables.memberships(member).into_iter().any(|(_, granted)| granted == Qos::ExactlyOnce))
    }

    /// Settles as sent the QoS 2 pushes that these terminals hold without a persistent session, because no edge will
    /// report whether they were written. They must go to no other member ([MQTT-4.8.2-5]).
    pub(in crate::leader) fn members_lost(&mut self, cx: &Context, terminals: &TerminalSet) {
        let members = self.turns.members().filter(|no| terminals.contains(*no));
        let held = members.flat_map(|member| self.unrecorded_qos_2_pushes(cx, member)).collect();
        self.settle_as_sent(cx, held);
    }

    /// Keeps the QoS 2 pushes that a member without a persistent session holds from being reassigned, after the leader
    /// has closed its connection. Those without a receipt after `REPORTED_RECEIPT_MS` are settled as sent.
    pub(in crate::leader) fn member_closing(&mut self, cx: &Context, member: TerminalNo) {
        let until_ms = cx.now.mono_ms + REPORTED_RECEIPT_MS;
        for (push, share) in self.unrecorded_qos_2_pushes(cx, member) {
            self.turns.hold_for_share(share, push);
            self.held_for_share.insert((push, share), HoldReason::Closing { until_ms });
        }
    }

    fn settle_as_sent(&mut self, cx: &Context, held: Vec<(PushId, TerminalNo)>) {
        for (push, share) in &held {
            self.turns.settled(*share, *push);
        }
        self.drops.extend(receipts(cx, held, Outcome::Sent));
    }

    pub(super) fn note_found_begun(&mut self, cx: &Context, held: SharedInFlight) {
        self.found_begun.push((held, cx.tables.session(held.member).map(|it| it.session)));
    }

    /// Checks the exchanges in `found_begun` of the selected members. A push goes back to its share if its
    /// exchange has ended without PUBLISH, and is settled if the member's session has ended.
    pub(super) fn check_found_begun(&mut self, cx: &Context, is_selected: impl Fn(TerminalNo) -> bool) {
        self.found_begun.retain(|&(SharedInFlight { push, share, member }, session)| {
            if !is_selected(member) {
                return true;
            }
            if self.turns.holder(share, push) != Some(member) {
                return false;
            }
            if self.begins.contains_key(&(push, share)) || cx.tables.begun_by(push, share).is_some() {
                return true;
            }
            if cx.tables.session(member).map(|it| it.session) == session {
                self.turns.not_written(share, push, member);
            } else {
                self.turns.settled(share, push);
                self.drops.extend(receipts(cx, vec![(push, share)], outcome_of_begun(cx)));
            }
            false
        });
    }

    /// Forgets the begun QoS 2 exchanges of disconnected members once the push is settled or the session has ended.
    pub(in crate::leader) fn check_disconnected_members(&mut self, cx: &mut Context) {
        self.check_found_begun(cx, |_| true);
        for (member, held) in self.turns.disconnected_holders() {
            if self.leaving.contains_key(&member) || self.turns.numbers().contains(member) {
                continue;
            }
            if cx.tables.session(member).is_none() {
                self.member_session_ended(cx, member);
                continue;
            }
            for (push, share) in held {
                if !cx.tables.is_pending(push, share) {
                    self.turns.settled(share, push);
                }
            }
        }
    }

    /// Settles the QoS 2 pushes that an ended session had begun, which must go to no other member ([MQTT-4.8.2-5]).
    fn member_session_ended(&mut self, cx: &mut Context, member: TerminalNo) {
        let begun = self.turns.session_ended(member);
        self.drops.extend(receipts(cx, begun, outcome_of_begun(cx)));
    }

    /// Takes the leader's own receipts, which must be proposed before the shares are served again.
    pub(in crate::leader) fn take_drops(&mut self) -> Option<Vec<Receipt>> {
        (!self.drops.is_empty()).then(|| std::mem::take(&mut self.drops))
    }
}

/// Returns whether an edge sends a receipt for every push that a closed connection has held for a share.
fn reports_writes(cx: &Context, roster: &Roster, node: NodeId) -> bool {
    cx.tables.has(Feature::ExactOutcomes)
        && roster.edges.get(node).is_some_and(|edge| edge.supports(Feature::ExactOutcomes))
}

/// Returns whether a member's session is persistent. If so, a QoS 2 push is written to it only once its `Begin` is
/// committed.
fn records_exchanges(cx: &Context, member: TerminalNo) -> bool {
    cx.tables.session(member).is_some_and(|it| it.expiry_s != 0)
}

fn all_record_exchanges(cx: &Context, share: TerminalNo) -> bool {
    cx.tables.share_members(share).iter().all(|(member, _)| records_exchanges(cx, *member))
}

/// Returns the outcome of a push whose exchange has ended with a member's session. The member may have the push.
fn outcome_of_begun(cx: &Context) -> Outcome {
    if cx.tables.has(Feature::ShareExchanges) {
        Outcome::Sent
    } else {
        Outcome::Dropped(DropReason::SessionGone)
    }
}

fn receipts(cx: &Context, held: Vec<(PushId, TerminalNo)>, outcome: Outcome) -> Vec<Receipt> {
    held.into_iter()
        .filter(|(push, share)| cx.tables.is_pending(*push, *share))
        .map(|(push, share)| Receipt { push, outcome, terminals: TerminalSet::one(share) })
        .collect()
}

fn with_qos_2(cx: &Context, mut held: Vec<(PushId, TerminalNo)>) -> Vec<(PushId, TerminalNo)> {
    held.retain(|(push, _)| has_qos_2(cx, *push));
    held
}

fn has_qos_2(cx: &Context, push: PushId) -> bool {
    cx.tables.push(push).is_some_and(|it| it.message.qos == Qos::ExactlyOnce)
}
