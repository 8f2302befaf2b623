//! Drops the pushes that a terminal has opted out of since their release.
//!
//! They are found when the terminal pulls or fetches them, so an opt-out does not have to read anybody's pending pushes.
//! Those that are in flight are withdrawn from the edge, and dropped unless it has written them.

use std::{cmp::Reverse, collections::BTreeMap};

use cluster_proto::{
    AppId, DropReason, Outcome, PushId, TerminalNo, TerminalSet,
    link::{Deliver, Receipt},
};
use fabric_core::link::Handed;
use tables::{OwedRow, Tables};

use super::{context::Context, drops, in_flight::written_without_record, roster::Roster, withheld::Withheld};

/// The most pushes in flight that are searched after one opt-out. Later ones count as sent already.
const SEARCHED_MAX: usize = 64 * 1024;

/// Both maps have the terminals by dispatched id.
#[derive(Debug, Default)]
pub(super) struct Declined {
    /// Bounded by the pages of one turn.
    to_drop: BTreeMap<PushId, TerminalSet>,
    /// Bounded by the pushes in flight.
    withdrawn: BTreeMap<PushId, TerminalSet>,
}

impl Declined {
    /// Removes such pushes from a terminal's page. [`Self::settle`] must follow.
    pub(super) fn filter_page(
        &mut self,
        tables: &Tables,
        app: AppId,
        no: TerminalNo,
        rows: &mut Vec<OwedRow>,
    ) {
        if rows.is_empty() || !tables.may_decline(app, no) {
            return;
        }
        rows.retain(|row| {
            let is_declined = tables.is_declined(app, row.of, no);
            if is_declined {
                self.add(row.head.id(), no);
            }
            !is_declined
        });
    }

    pub(super) fn add(&mut self, push: PushId, no: TerminalNo) {
        self.to_drop.entry(push).or_default().insert(no);
    }

    /// Withdraws the pushes in flight that terminals have just opted out of.
    pub(super) fn withdraw(
        &mut self,
        cx: &mut Context,
        (roster, handed): (&Roster, &Handed),
        app: AppId,
        terminals: &TerminalSet,
    ) {
        let bound = roster.bound_among(terminals);
        let in_flight = handed.iter().take(if bound.is_empty() { 0 } else { SEARCHED_MAX });
        let held = in_flight.map(|(id, holders)| (id, holders & &bound)).filter(|(_, it)| !it.is_empty());
        // From the end of each queue, because withdrawing its head lets the edge write the next push.
        let mut held: Vec<_> = held.collect();
        held.sort_by_cached_key(|(push, _)| (cx.tables.is_urgent(*push), Reverse(*push)));
        for (push, holders) in held {
            let Some((_, whole)) = cx.tables.whole_push(push) else { continue };
            for (node, targets) in roster.split(&cx.tables.declining(app, whole, &holders)) {
                if let Some(link) = roster.edges.link(node) {
                    *self.withdrawn.entry(push).or_default() |= &targets;
                    cx.out.deliver(link, Deliver::Withdraw { push, targets });
                }
            }
        }
    }

    /// Handles committed receipts. [`Self::settle`] must follow.
    pub(super) fn receipts_committed(&mut self, receipts: &[Receipt]) {
        if self.withdrawn.is_empty() {
            return;
        }
        for receipt in receipts.iter().filter(|receipt| receipt.outcome == Outcome::NotWritten) {
            let unwritten = self.withdrawn.get(&receipt.push).map(|asked| asked & &receipt.terminals);
            if let Some(unwritten) = unwritten.filter(|it| !it.is_empty()) {
                *self.to_drop.entry(receipt.push).or_default() |= &unwritten;
            }
        }
    }

    /// Forgets the withdrawals that have been answered.
    pub(super) fn tick(&mut self, handed: &Handed) {
        self.withdrawn.retain(|push, terminals| {
            *terminals = &*terminals & &handed.of(*push);
            !terminals.is_empty()
        });
    }

    pub(super) fn settle(&mut self, cx: &mut Context, handed: &Handed, withheld: &mut Withheld) {
        if self.to_drop.is_empty() {
            return;
        }
        let mut receipts = Vec::new();
        while let Some((push, terminals)) = self.to_drop.pop_first() {
            // A drop promises that no connection has written the push.
            let held: TerminalSet = terminals.iter().filter(|no| handed.holds(push, *no)).collect();
            let sent = written_without_record(cx, handed, push, &terminals) | &held;
            let unsent = terminals - &sent;
            for (outcome, terminals) in
                [(Outcome::Sent, sent), (Outcome::Dropped(DropReason::OptedOut), unsent)]
            {
                if !terminals.is_empty() {
                    receipts.push(Receipt { push, outcome, terminals });
                }
            }
        }
        drops::propose(cx, withheld, receipts);
    }
}
