//! Drops the pushes that a terminal has opted out of while quiet hours may have held them.
//!
//! They are found when the terminal pulls or fetches them, so an opt-out does not have to read anybody's pending pushes.

use std::collections::BTreeMap;

use cluster_proto::{AppId, DropReason, Outcome, PushId, TerminalNo, TerminalSet, link::Receipt};
use fabric_core::link::Handed;
use tables::{OwedRow, Tables};

use super::{context::Context, drops, in_flight::written_without_record, withheld::Withheld};

/// The terminals by dispatched id. Bounded by the pages of one turn.
#[derive(Debug, Default)]
pub(super) struct Declined(BTreeMap<PushId, TerminalSet>);

impl Declined {
    /// Removes such pushes from a terminal's page. [`Self::settle`] must follow.
    pub(super) fn filter_page(
        &mut self,
        tables: &Tables,
        app: AppId,
        no: TerminalNo,
        rows: &mut Vec<OwedRow>,
    ) {
        if rows.is_empty() || !tables.app_has_quiet_hours(app) {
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
        self.0.entry(push).or_default().insert(no);
    }

    pub(super) fn settle(&mut self, cx: &mut Context, handed: &Handed, withheld: &mut Withheld) {
        if self.0.is_empty() {
            return;
        }
        let mut receipts = Vec::new();
        while let Some((push, terminals)) = self.0.pop_first() {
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
