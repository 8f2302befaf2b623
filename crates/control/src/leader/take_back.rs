//! Settles the pushes that apply has *taken back* from terminals, that is, stopped delivering to them. Apply
//! does so when a wave expires, or when another device of the user has satisfied the push's option `enough`.
//!
//! The tables no longer offer the push to these terminals, so nothing has to be withheld. The tables list the
//! terminals until they are settled, so the next step repeats any lost work, under any leader.

use cluster_proto::{
    Outcome, PushId, State,
    link::{Deliver, Receipt},
};
use raft_store::CommandBody;
use tables::TakenBack;

use super::{
    context::Context,
    in_flight::{InFlightPushes, written_without_record},
    output::Waiting,
    periodic_tasks::PeriodicTask,
};

/// A step ends once the terminal sets in its receipts have this many bytes.
const STEP_SIZE_MAX: usize = 512 * 1024;

#[derive(Debug, Default)]
pub(super) struct TakingBack {
    after: PushId,
}

impl TakingBack {
    /// Visits up to `limit` pushes that are being taken back. Withdraws them from the connected terminals that may have
    /// them, and returns one command with the receipts that settle the other terminals.
    pub(super) fn step(
        &mut self,
        cx: &mut Context,
        flight: &InFlightPushes<'_>,
        dispatched: PushId,
        limit: usize,
    ) -> Option<(CommandBody, Waiting)> {
        if !flight.is_known() {
            return None;
        }
        let mut step = Step::default();
        for _ in 0..limit {
            let Some(push) = cx.tables.next_taken_back(self.after) else {
                self.after = PushId::default();
                return step.into_proposal(false);
            };
            self.after = push;
            // Skip the waves that are not dispatched yet: their hints may still list the terminals, so dispatch may yet
            // send them the push.
            for part in cx.tables.taken_back(push).iter().filter(|part| part.wave <= dispatched) {
                step.settle(cx, flight, part);
                // Check after each wave: a push may have one wave per language in a time zone, and the terminal set of
                // each wave may take a megabyte.
                if step.is_full() {
                    break;
                }
            }
            if step.is_full() {
                break;
            }
        }
        if step.is_full() && cx.tables.next_taken_back(self.after).is_none() {
            // No later push is left, but this one may be unfinished, so the next step starts again from the first push.
            self.after = PushId::default();
        }
        step.into_proposal(true)
    }
}

#[derive(Default)]
struct Step {
    items: Vec<Receipt>,
    size: usize,
}

impl Step {
    /// Asks the edges about the connected terminals that may have the push, and adds receipts for the others.
    fn settle(&mut self, cx: &mut Context, flight: &InFlightPushes<'_>, part: &TakenBack) {
        let push = part.wave;
        let unsent_outcome = match part.state {
            State::Dropped(reason) => Outcome::Dropped(reason),
            _ => Outcome::NotWritten,
        };
        let mut sent = written_without_record(cx, flight.handed, push, &part.terminals) | &part.handed_out;
        let mut unsent = part.terminals.clone() - &sent;
        let to_ask = (&part.terminals & &flight.handed.of(push)) | &sent;
        for (edge, targets) in flight.roster.split(&to_ask) {
            sent -= &targets;
            unsent -= &targets;
            if let Some(link) = flight.roster.edges.link(edge) {
                cx.out.deliver(link, Deliver::Withdraw { push, targets });
            }
        }
        for (outcome, terminals) in [(Outcome::Sent, sent), (unsent_outcome, unsent)] {
            if !terminals.is_empty() {
                self.size += terminals.serialized_size();
                self.items.push(Receipt { push, outcome, terminals });
            }
        }
    }

    fn is_full(&self) -> bool {
        self.size >= STEP_SIZE_MAX
    }

    /// Returns the command with this step's receipts, if one is needed. If `has_more`, the next step follows its
    /// commit; otherwise it waits for the next tick.
    fn into_proposal(self, has_more: bool) -> Option<(CommandBody, Waiting)> {
        let task = PeriodicTask::TakeBack;
        let waiting = if has_more { Waiting::Page(task) } else { Waiting::PeriodicTask(task) };
        let is_needed = has_more || !self.items.is_empty();
        is_needed.then_some((CommandBody::RecordReceipts { items: self.items, steps: Vec::new() }, waiting))
    }
}
