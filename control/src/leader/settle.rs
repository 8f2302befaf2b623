//! Settling what no event will settle: a question, an answer or a proposal was lost, or the leader that knew of it.

use cluster_proto::{PushId, State};
use fabric_core::link::Handed;
use raft_store::{Tables, tables::Counts};

use super::{
    chores::{PUSHES_PER_CHORE, Round},
    collapse,
    context::Context,
    flight::Flight,
};

/// Where each search goes on.
#[derive(Debug, Default)]
pub(super) struct Settling {
    withdrawn: Round,
    replaced: Round,
    handed: Round,
    /// QoS 0 pushes after this one, up to the next, may not have been settled for those who are not online.
    offline_from: PushId,
    offline_upto: PushId,
}

impl Settling {
    pub(super) fn new(inherited: PushId) -> Self {
        Self { offline_upto: inherited, ..Self::default() }
    }

    /// Withdrawals whose question or answer was lost: ask again, and settle whom no edge can answer for.
    pub(super) fn settle_lost(&mut self, cx: &mut Context, flight: &mut Flight<'_>) {
        if !flight.is_known() {
            return;
        }
        for push in self.withdrawn.next_page(|after, max| cx.tables.unsettled_withdrawn(after, max)) {
            flight.withdraw(cx, push);
        }
        for push in self.replaced.next_page(|after, max| cx.tables.collapsing_after(after, max)) {
            collapse::ask_about(cx, flight, push);
        }
        flight.shares.check_absent_members(cx);
    }

    /// What apply settled by itself (a session that ended) had no receipt.
    pub(super) fn forget_handed(&mut self, tables: &Tables, handed: &mut Handed, dispatched: PushId) {
        for push in self.handed.next_page(|after, max| handed.after(after, max)) {
            let is_pending = |counts: Counts| counts.of(State::Pending) > 0;
            // Not dispatched yet, it may not be in the tables of this moment.
            if push <= dispatched && !tables.counts(push).is_some_and(is_pending) {
                handed.forget(push);
            }
        }
    }

    /// QoS 0 pushes that an earlier leader accepted, or whose settling failed: for those who are not online, once it is
    /// known who is.
    pub(super) fn settle_offline(&mut self, cx: &mut Context, flight: &Flight<'_>) {
        if self.offline_from >= self.offline_upto || !flight.is_known() {
            return;
        }
        let (from, upto) = (self.offline_from, self.offline_upto);
        let (pushes, next) = cx.tables.pending_qos0(from, upto, PUSHES_PER_CHORE);
        self.offline_from = next;
        for push in pushes {
            let Some(pending) = cx.tables.targets(push, State::Pending) else { continue };
            flight.settle_offline(cx, push, &pending);
        }
    }

    pub(super) fn settle_offline_again(&mut self, push: PushId) {
        self.offline_from = self.offline_from.min(PushId(push.0.saturating_sub(1)));
        self.offline_upto = self.offline_upto.max(push);
    }
}
