//! Proposes the drops that the leader decides on. For example, a QoS 0 push is dropped for offline terminals,
//! and a share's QoS 2 push is settled when the session of the member that has it ends.
//!
//! Until the commit the push is [withheld](Withheld) from those terminals, so that none receives a push that
//! its status calls dropped. A failed drop is retried.

use cluster_proto::{DropReason, NodeId, Outcome, link::Receipt};

use super::{context::Context, output::Waiting, roster::Roster, withheld::Withheld};

/// The outcome of a QoS 0 push that is dropped because its terminal has no connection or is in its quiet hours.
pub(super) const OFFLINE: Outcome = Outcome::Dropped(DropReason::Offline);

pub(super) fn propose(cx: &mut Context, withheld: &mut Withheld, drops: Vec<Receipt>) {
    drops.iter().for_each(|drop| withheld.begin_drop(drop));
    cx.out.settle(drops.clone(), Waiting::Dropped(drops));
}

/// Removes the terminals that may have reconnected from the `OFFLINE` drops in an edge's receipts, and
/// withholds the pushes from the rest. An edge reports this drop for the QoS 0 pushes queued for a closed
/// connection, but the terminal's new connection may have received them.
pub(super) fn screen(
    cx: &Context,
    roster: &Roster,
    withheld: &mut Withheld,
    edge: NodeId,
    items: &mut Vec<Receipt>,
) {
    items.retain_mut(|item| {
        if item.outcome != OFFLINE {
            return true;
        }
        // The terminal may have reconnected to an edge that has not resumed. A periodic task drops the QoS 0
        // pushes of earlier leaders for offline terminals once all edges have resumed.
        if item.push <= cx.term.inherited && !roster.edges.all_have_reported() {
            return false;
        }
        item.terminals =
            item.terminals.iter().filter(|no| !roster.may_have_reconnected(cx.now, edge, *no)).collect();
        withheld.begin_drop(item);
        !item.terminals.is_empty()
    });
}
