//! Finds pushes that would stay pending for ever because a request, a response or a proposal was lost, or the leader
//! changed, and brings them to their final state.
//!
//! A new leader reads all stored pushes once, in steps, to find unsettled QoS 0 pushes.

use std::collections::BTreeMap;

use cluster_proto::{Outcome, PushId, State, TerminalSet, link::Receipt};

use super::{
    collapse, context::Context, drops, in_flight::InFlightPushes, periodic_tasks::Round, withheld::Withheld,
};

/// The positions of the periodic searches for unsettled pushes. Each search method does one step, and returns whether
/// to do the next at once.
#[derive(Debug, Default)]
pub(super) struct Settling {
    withdrawn: Round,
    replaced: Round,
    handed: Round,
    /// QoS 0 pushes after this id, up to `offline_upto`, may not have been dropped for offline terminals yet.
    offline_from: PushId,
    offline_upto: PushId,
    /// Drops that are to be proposed again. Bounded by the pending pushes.
    failed_drops: BTreeMap<(PushId, Outcome), TerminalSet>,
}

impl Settling {
    pub(super) fn new(inherited: PushId) -> Self {
        Self { offline_upto: inherited, ..Self::default() }
    }

    /// Repeats withdrawals, in case a request or response was lost. Settles those pushes for disconnected terminals.
    pub(super) fn settle_lost(
        &mut self,
        cx: &mut Context,
        flight: &mut InFlightPushes<'_>,
        limit: usize,
    ) -> bool {
        if !flight.is_known() {
            return false;
        }
        // The two lists start over together: the shorter one waits at its end for the longer one.
        let is_first_page = !self.withdrawn.has_more() && !self.replaced.has_more();
        if is_first_page || self.withdrawn.has_more() {
            for push in
                self.withdrawn.next_page(limit, |after, max| cx.tables.unsettled_withdrawn(after, max))
            {
                flight.withdraw(cx, push);
            }
        }
        if is_first_page || self.replaced.has_more() {
            for push in self.replaced.next_page(limit, |after, max| cx.tables.collapsing_after(after, max)) {
                collapse::ask_about(cx, flight, push);
            }
        }
        if is_first_page {
            flight.shares.check_disconnected_members(cx);
        }
        self.withdrawn.has_more() || self.replaced.has_more()
    }

    /// Forgets the pushes in flight that are no longer pending for any terminal: apply can settle without a receipt.
    /// Once all pushes in flight are known, also drops those with QoS 0 for the terminals that have disconnected.
    pub(super) fn review_handed(
        &mut self,
        cx: &mut Context,
        flight: &mut InFlightPushes<'_>,
        withheld: &mut Withheld,
        dispatched: PushId,
        limit: usize,
    ) -> bool {
        let before = flight.handed.len();
        let page = self.handed.next_page(limit, |after, max| flight.handed.after(after, max));
        // A push that is not dispatched yet may be missing from this view of the tables.
        for push in page.into_iter().filter(|push| *push <= dispatched) {
            if cx.tables.counts(push).is_none_or(|counts| counts.of(State::Pending) == 0) {
                flight.handed.forget(push);
                continue;
            }
            let handed = flight.handed.of(push);
            let has_left = flight.roster.bound_among(&handed).len() < handed.len();
            if has_left
                && flight.is_known()
                && !cx.tables.pending_qos0(PushId(push.0 - 1), push, 1).0.is_empty()
                && let Some(pending) = cx.tables.targets(push, State::Pending)
            {
                flight.settle_offline(cx, withheld, push, &(&pending & &handed));
            }
        }
        flight.handed.len() < before && self.handed.has_more()
    }

    /// Retries the drops that failed. Drops the QoS 0 pushes of earlier leaders for the terminals that are offline,
    /// once the pushes in flight are known.
    pub(super) fn settle_offline(
        &mut self,
        cx: &mut Context,
        flight: &mut InFlightPushes<'_>,
        withheld: &mut Withheld,
        limit: usize,
    ) -> bool {
        for ((push, outcome), terminals) in std::iter::from_fn(|| self.failed_drops.pop_first()).take(limit) {
            drops::propose(cx, withheld, vec![Receipt { push, outcome, terminals }]);
        }
        if self.offline_from < self.offline_upto && flight.is_known() {
            let (pushes, next) = cx.tables.pending_qos0(self.offline_from, self.offline_upto, limit);
            self.offline_from = next;
            drop_offline(cx, flight, withheld, pushes);
        }
        self.offline_position().is_some() && flight.is_known()
    }

    /// Does the work of [`Self::settle_offline`] early for the `due` pushes, whose expiry is proposed next, so that
    /// they count as dropped, not expired, for offline terminals.
    pub(super) fn settle_offline_before_expiry(
        &self,
        cx: &mut Context,
        flight: &mut InFlightPushes<'_>,
        withheld: &mut Withheld,
        due: &[PushId],
    ) {
        if self.offline_from >= self.offline_upto {
            return;
        }
        let pushes = due
            .iter()
            .flat_map(|push| cx.tables.dispatched_as(*push))
            .filter(|id| self.offline_from < *id && *id <= self.offline_upto)
            .flat_map(|id| cx.tables.pending_qos0(PushId(id.0 - 1), id, 1).0)
            .collect();
        drop_offline(cx, flight, withheld, pushes);
    }

    /// Returns the push after which `settle_offline` continues, or `None` if it has finished.
    pub(super) fn offline_position(&self) -> Option<PushId> {
        let inherited = (self.offline_from < self.offline_upto).then_some(self.offline_from);
        inherited
            .or_else(|| self.failed_drops.keys().next().map(|(push, _)| PushId(push.0.saturating_sub(1))))
    }

    pub(super) fn retry(&mut self, drop: Receipt) {
        *self.failed_drops.entry((drop.push, drop.outcome)).or_default() |= &drop.terminals;
    }
}

/// Drops earlier leaders' QoS 0 pushes for terminals offline or in quiet hours. Marks them handed to bound terminals.
fn drop_offline(
    cx: &mut Context,
    flight: &mut InFlightPushes<'_>,
    withheld: &mut Withheld,
    pushes: Vec<PushId>,
) {
    for push in pushes {
        let Some(pending) = cx.tables.targets(push, State::Pending) else { continue };
        flight.settle_offline(cx, withheld, push, &pending);
        flight.handed.add(push, &flight.roster.bound_among(&pending));
    }
}
