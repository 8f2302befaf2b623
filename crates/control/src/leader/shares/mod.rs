//! Delivers pushes to shared subscriptions (shares). The state machine in `fabric_core::link::shares` chooses the
//! member; this module feeds it from the tables, and sends its decisions to the edges.
//!
//! Like a terminal, a share has a number, has pending pushes and is named in receipts. It is never bound to an edge.
//! Instead, each push is assigned to one member, which is the push's holder until the receipt is committed or the push
//! is returned. Each QoS 0 message goes to one member too.
//!
//! From level 8 on, each assignment of a push to a member has a number, so that a late response to an old assignment
//! does not take the push from its next member. A member that gives a push back is skipped until its next receipt or
//! the next tick, at most 200 ms later.
//!
//! From level 9 on, assigned pushes may travel in bundles, and the edge reports each acknowledgement at once as
//! credit, which frees room in the member's window.

mod begins;
mod bundles;
mod members;

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    Assignment, Feature, LeaderMs, Message, NodeId, Outcome, PushHead, PushId, SessionId, TerminalNo,
    TerminalSet,
    bundle::BUNDLE_BYTES,
    encoded::EncodedMessage,
    limits::INLINE_PAYLOAD_LEN_MAX,
    link::{
        AssignedPush, Credit, Deliver, DirectPush, Order, Receipt, Receipts, SharedDelivery, SharedInFlight,
        Step, Transient,
    },
};
use fabric_core::link::{
    InFlightDeliveries, ShareTurns,
    shares::{Given, Want},
};
use tables::{OwedRow, effect::AcceptedPush};

use self::bundles::Unsent;
use super::{
    context::Context,
    event::{Action, LinkId},
    roster::Roster,
    share_queues::{Queued, ShareQueues},
    withheld::Offer,
};

/// The most reads of the tables for one share in one call of `serve`. The next call continues the work.
const READS_PER_EVENT_MAX: usize = 64;
/// Once one call of `serve` has read this many pushes for a share, it starts no further read for that share.
const PUSHES_PER_EVENT_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The choice of the next member, and the pushes that each member holds.
    turns: ShareTurns,
    /// The members whose connection has ended, and whose last receipts may still arrive.
    leaving: BTreeMap<TerminalNo, members::Leaving>,
    /// The pushes that must not be assigned for now, by push and share. The share itself is recorded as their holder.
    held_for_share: BTreeMap<(PushId, TerminalNo), members::HoldReason>,
    /// The members that must not be assigned pushes, each with the number of its UNSUBSCRIBE requests that are being
    /// committed.
    paused: BTreeMap<TerminalNo, u32>,
    queues: ShareQueues,
    unsent: Unsent,
    /// The receipts that the leader has made itself to settle shares' pushes, until [`Self::take_drops`] takes them.
    drops: Vec<Receipt>,
    last_assignment: Option<Assignment>,
    /// The proposed `Begin` steps, by push and share. Bounded by the batches of receipts that are being committed.
    begins: BTreeMap<(PushId, TerminalNo), begins::ProposedBegin>,
    /// The pushes whose QoS 2 exchange was found in the tables or in `begins`, each with the member's session at that
    /// time. Such an exchange may end without a receipt.
    found_begun: Vec<(SharedInFlight, Option<SessionId>)>,
}

impl Shares {
    pub(super) fn after(inherited: PushId) -> Self {
        Self { turns: ShareTurns::after(inherited), ..Self::default() }
    }

    /// Returns the numbers of the shares that have a connected member or a held push.
    pub(super) fn numbers(&self) -> &TerminalSet {
        self.turns.numbers()
    }

    pub(super) fn is_online(&self, share: TerminalNo) -> bool {
        self.turns.is_online(share)
    }

    pub(super) fn holder(&self, share: TerminalNo, push: PushId) -> Option<TerminalNo> {
        self.turns.holder(share, push)
    }

    pub(super) fn held_by_any(&self, members: &TerminalSet) -> impl Iterator<Item = (PushId, TerminalSet)> {
        let members: Vec<_> = match members.only() {
            Some(member) => vec![member],
            None => self.turns.members().filter(|no| members.contains(*no)).collect(),
        };
        let held = members.into_iter().flat_map(|member| self.turns.held(member));
        held.map(|(push, share)| (push, TerminalSet::one(share)))
    }

    /// Returns whether `push` waits for another member, and has not been written to any.
    pub(super) fn is_unwritten(&self, share: TerminalNo, push: PushId) -> bool {
        self.turns.is_unwritten(share, push)
    }

    /// Records that every edge has reported what its members hold, so that earlier leaders' pushes can be assigned.
    pub(super) fn all_edges_reported(&mut self) {
        self.turns.all_edges_reported();
    }

    /// Makes every share read its pending pushes again from `push`, which was skipped and may still be pending.
    pub(super) fn read_again_from(&mut self, push: PushId) {
        self.turns.read_again_from(push);
    }

    /// Assigns pending pushes to the members that have room for them.
    pub(super) fn serve(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        offer: Offer<'_>,
    ) {
        for share in self.turns.take_ready() {
            self.serve_share(cx, roster, handed, offer, share);
            self.send_queued(cx, roster, share, PushId(0));
        }
        self.flush(cx);
    }

    /// Sends the pushes that were assigned. Must precede every other delivery that could overtake them.
    pub(super) fn flush(&mut self, cx: &mut Context) {
        self.unsent.flush(cx);
    }

    fn serve_share(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        offer: Offer<'_>,
        share: TerminalNo,
    ) {
        let mut found = 0;
        for _ in 0..READS_PER_EVENT_MAX {
            if found >= PUSHES_PER_EVENT_MAX {
                break;
            }
            match self.turns.wants(share) {
                Want::Nothing => return,
                Want::Again(push) => {
                    let before = PushId(push.0.saturating_sub(1));
                    match cx.tables.owed(share, before, push, cx.now.log_ms, 1).first() {
                        Some(row) if offer.withheld.awaited_by(row, share).is_none() => {
                            self.give(cx, roster, handed, share, row, true);
                        }
                        _ => self.turns.drop_returned(share, push),
                    }
                }
                Want::Page { after, max } => {
                    let rows = cx.tables.owed(share, after, offer.upto, cx.now.log_ms, max);
                    let (mut is_last, mut upto) = (rows.len() < max, after);
                    let may_be_begun = cx.tables.is_any_begun(rows.iter().map(|row| row.head.id()), share);
                    found += rows.len();
                    for row in rows {
                        // Room may run out within the page, for example if a member's edge turns out not to be live.
                        if !self.turns.has_room(share) {
                            is_last = false;
                            break;
                        }
                        if offer.withheld.awaited_by(&row, share).is_none() {
                            self.give(cx, roster, handed, share, &row, may_be_begun);
                        }
                        upto = row.head.id();
                    }
                    self.turns.mark_read(share, if is_last { offer.upto } else { upto }, is_last);
                }
            }
        }
        self.turns.set_ready(share);
    }

    /// Gives a pending push to the next member, unless a member has begun its QoS 2 exchange ([MQTT-4.8.2-5]).
    fn give(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        share: TerminalNo,
        row: &OwedRow,
        may_be_begun: bool,
    ) {
        let push = row.head.id();
        // Look for a begun exchange that `turns` lacks. The leader misses a committed `Begin` if the link or the
        // response was lost, or if an earlier leader received it.
        if (may_be_begun || self.begins.contains_key(&(push, share)))
            && self.turns.holder(share, push).is_none()
            && let Some(member) = self.begun_by(cx, push, share)
        {
            handed.add_one(push, share);
            self.turns.claim(share, push, member, true);
            return self.note_found_begun(cx, SharedInFlight { push, share, member });
        }
        self.send_queued(cx, roster, share, push);
        let Some(given) = self.turns.give(share, push) else { return };
        let delivery = delivery(share, row.head, given);
        // Bundle only small pushes. A bundle includes the message, which the edge is likely to have for a broad push.
        if let Some(link) =
            roster.link_supporting(given.member, Feature::ShareCredits).filter(|_| row.is_small)
            && let Some(message) = cx.tables.message_within(push, BUNDLE_BYTES)
        {
            let head = self.assign(cx, handed, &delivery);
            return self.unsent.of_link(cx, link).push(head, &message);
        }
        self.turns.shrink_window(given.member);
        self.send(cx, roster, handed, delivery, None);
    }

    /// Like [`Self::dispatch`], for a push whose whole audience is one share. The caller must [`Self::flush`].
    pub(super) fn dispatch_direct(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        push: &DirectPush,
        message: EncodedMessage<'_>,
    ) {
        let Some(given) = self.turns.arrived(push.target, push.push) else { return };
        let delivery = delivery(push.target, push.head(), given);
        match roster.link_supporting(given.member, Feature::ShareCredits) {
            Some(link) => {
                let head = self.assign(cx, handed, &delivery);
                self.unsent.of_link(cx, link).push_encoded(head, message);
            }
            None => self.send(cx, roster, handed, delivery, Some(&message.decode())),
        }
    }

    /// Assigns a newly dispatched push to one member of each share in its audience, unless it must wait for room or for
    /// earlier pushes. The edges in `kept_by` already have the message.
    pub(super) fn dispatch(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        push: &AcceptedPush,
        mut kept_by: BTreeSet<NodeId>,
    ) {
        let shares = &push.pending & self.turns.numbers();
        for share in shares.iter() {
            let Some(given) = self.turns.arrived(share, push.head.id()) else { continue };
            let node = roster.edge_of(given.member);
            let is_new = node.is_some_and(|node| kept_by.insert(node));
            let message = is_new.then_some(&*push.message);
            if push.message.size() > BUNDLE_BYTES {
                self.turns.shrink_window(given.member);
            }
            self.send(cx, roster, handed, delivery(share, push.head, given), message);
        }
    }

    fn send(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        mut delivery: SharedDelivery,
        message: Option<&Message>,
    ) {
        let SharedInFlight { push, share, member } = delivery.to;
        let Some(link) = roster.link_of(member) else {
            // The member's edge is not live, so the push goes back to the share.
            return self.turns.not_written(share, push, member);
        };
        self.flush(cx);
        delivery.message = message.filter(|m| m.payload.len() <= INLINE_PAYLOAD_LEN_MAX).cloned();
        if roster.link_supporting(member, Feature::ShareAssignments).is_none() {
            handed.add_one(push, share);
            return cx.out.deliver(link, Deliver::Shared(delivery));
        }
        let assignment = self.assign(cx, handed, &delivery).assignment;
        cx.out.deliver(link, Deliver::Assigned(delivery, assignment));
    }

    /// Numbers a delivery, and records it as in flight.
    fn assign(
        &mut self,
        cx: &Context,
        handed: &mut InFlightDeliveries,
        delivery: &SharedDelivery,
    ) -> AssignedPush {
        let SharedInFlight { push, share, .. } = delivery.to;
        handed.add_one(push, share);
        let assignment = self.last_assignment.map_or(Assignment::first_of(cx.term.number), Assignment::next);
        self.last_assignment = Some(assignment);
        self.turns.set_assignment(share, push, Some(assignment));
        AssignedPush::new(delivery, assignment)
    }

    /// Returns the frame that withdraws a push from its holder.
    fn withdrawal(&self, held: SharedInFlight) -> Deliver {
        match self.turns.assignment(held.share, held.push) {
            Some(assignment) => Deliver::WithdrawAssigned(held, assignment),
            None => Deliver::WithdrawShared(held),
        }
    }

    /// Relays a QoS 0 message to one member of each matching share. The message is queued while the share has
    /// unassigned pushes that it must not overtake.
    pub(super) fn relay(&mut self, cx: &mut Context, roster: &Roster, transient: &Transient, order: Order) {
        let mut members: BTreeMap<LinkId, Vec<TerminalNo>> = BTreeMap::new();
        for share in cx.tables.shares_matching(transient.app, &transient.topic) {
            if self.turns.has_backlog(share, order.after)
                || self.queues.first(share).is_some_and(|first| first <= order.after)
            {
                let queued = Queued { order, transient: transient.clone(), since_ms: cx.now.mono_ms };
                if !self.queues.push(share, queued) {
                    count_dropped();
                }
            } else if let Some((link, member)) = self.pick_linked(cx, roster, share) {
                members.entry(link).or_default().push(member);
            }
        }
        for (link, members) in members {
            cx.out.push(Action::Transient(
                link,
                Transient { members: Some(members), ..transient.clone() },
                order,
            ));
        }
    }

    /// Sends a share's queued QoS 0 messages that no longer wait for an unassigned push. The pushes before `next` count
    /// as assigned.
    fn send_queued(&mut self, cx: &mut Context, roster: &Roster, share: TerminalNo, next: PushId) {
        while let Some(Queued { order, transient, since_ms }) =
            self.queues.pop_if(share, |after| after < next || !self.turns.has_backlog(share, after))
        {
            let Some((link, member)) = self.pick_linked(cx, roster, share) else {
                count_dropped();
                continue;
            };
            self.flush(cx);
            let ttl_ms =
                transient.ttl_ms.map(|ms| ms.saturating_sub(cx.now.mono_ms.saturating_sub(since_ms)));
            cx.out.push(Action::Transient(
                link,
                Transient { members: Some(vec![member]), ttl_ms, ..transient },
                order,
            ));
        }
    }

    /// Chooses the member for a QoS 0 message. A new member takes its turn while it waits to be recorded as connected,
    /// and one that is catching up gets the message if there is no other.
    fn pick_linked(
        &mut self,
        cx: &Context,
        roster: &Roster,
        share: TerminalNo,
    ) -> Option<(LinkId, TerminalNo)> {
        let is_reachable = |no: TerminalNo| {
            !cx.is_delivery_paused && !self.paused.contains_key(&no) && roster.link_of(no).is_some()
        };
        let is_new = |no: TerminalNo| !roster.connected.admits(&cx.tables, no) && is_reachable(no);
        let member =
            self.turns.pick_live(share, is_new).or_else(|| self.turns.pick_live(share, is_reachable))?;
        Some((roster.link_of(member)?, member))
    }

    /// Frees places in the windows of the members that are bound over this link.
    pub(super) fn credit(&mut self, roster: &Roster, link: LinkId, credits: &[Credit]) {
        for credit in credits.iter().filter(|credit| roster.link_of(credit.member) == Some(link)) {
            self.turns.credit(credit);
        }
    }

    /// Filters the receipts with which edges give back shares' pushes unwritten. Removes those for outdated
    /// assignments, and turns the remaining `Returned` outcomes into `NotWritten`.
    pub(super) fn screen(&self, items: &mut Vec<Receipt>) {
        items.retain_mut(|item| {
            let named = match item.outcome {
                Outcome::NotWritten => &item.terminals & self.turns.numbers(),
                Outcome::Returned(_) => item.terminals.clone(),
                Outcome::Delivered | Outcome::Sent | Outcome::Dropped(_) | Outcome::Unacknowledged => {
                    return true;
                }
            };
            for share in named.iter().filter(|share| self.turns.is_outdated(*share, item.push, item.outcome))
            {
                item.terminals.remove(share);
            }
            item.outcome = Outcome::NotWritten;
            !item.terminals.is_empty()
        });
    }

    /// Handles an edge's committed receipts: frees room in the windows, and gives unwritten pushes back to
    /// their shares.
    pub(super) fn receipts_committed(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &mut InFlightDeliveries,
        node: NodeId,
        receipts: &Receipts,
    ) {
        if self.turns.numbers().is_empty() {
            return;
        }
        for item in &receipts.items {
            let shares = &item.terminals & self.turns.numbers();
            for share in shares.iter() {
                self.share_answered(cx, roster, node, share, item);
                // Keep the push in flight if it still has a holder. An older edge's receipt may come from an earlier
                // holder.
                if self.turns.holder(share, item.push).is_some() {
                    handed.add_one(item.push, share);
                }
            }
        }
        for step in &receipts.steps {
            if let Step::Begin { push, target } = step.step
                && target != step.no
            {
                self.turns.begun(target, push, step.no);
            }
        }
        if !self.found_begun.is_empty() {
            // This leader does not know the assignments of the pushes in `found_begun`, so it ignores the
            // receipts that give them back. Check their exchanges in the tables now, before the member's
            // session can end.
            let completed = receipts.steps.iter().filter(|step| step.step == Step::Complete);
            let members: BTreeSet<_> = completed.map(|step| step.no).collect();
            self.check_found_begun(cx, |member| members.contains(&member));
        }
    }

    fn share_answered(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        node: NodeId,
        share: TerminalNo,
        item: &Receipt,
    ) {
        let push = item.push;
        if item.outcome == Outcome::NotWritten {
            // Ignore the receipt if it must be from an earlier holder. That is so if the current holder is not in
            // `leaving`, and is either bound at another edge or disconnected with an unfinished QoS 2 exchange. (An
            // edge ends that exchange before it gives the push back.)
            let holder = self.turns.holder(share, push).filter(|no| {
                roster.is_bound_at(*no, node)
                    || self.leaving.contains_key(no)
                    || *no == share
                    || (!roster.is_bound(*no) && cx.tables.begun_by(push, share).is_none())
            });
            return holder.into_iter().for_each(|member| self.turns.not_written(share, push, member));
        }
        let Some(member) = self.turns.settled(share, push) else { return };
        if !roster.is_bound_at(member, node)
            && let Some(link) = roster.link_of(member)
        {
            // An earlier holder has settled the push after all, so withdraw it from the current one.
            let held = SharedInFlight { push, share, member };
            cx.out.deliver(link, Deliver::WithdrawShared(held));
        }
    }

    /// Withdraws `push` from the member that holds it for `share`, if that member's edge is live. Returns whether a
    /// bound member holds the push.
    pub(super) fn withdraw(
        &self,
        cx: &mut Context,
        roster: &Roster,
        push: PushId,
        share: TerminalNo,
    ) -> bool {
        let Some(member) = self.turns.holder(share, push).filter(|member| roster.is_bound(*member)) else {
            return false;
        };
        if let Some(link) = roster.link_of(member) {
            cx.out.deliver(link, self.withdrawal(SharedInFlight { push, share, member }));
        }
        true
    }
}

fn count_dropped() {
    metrics::counter!("carillon_link_transient_dropped_total").increment(1);
}

fn delivery(
    share: TerminalNo,
    head: PushHead<LeaderMs>,
    Given { member, granted, dup }: Given,
) -> SharedDelivery {
    SharedDelivery { dup, ..SharedDelivery::new(head, share, member, granted) }
}
