//! Drops a push for terminals that it would otherwise still be owed to: a QoS 0 push for those that are offline, and a
//! share's QoS 2 message whose holder has lost its session (as sent, if its edge had written it).
//!
//! From the decision until its commit the push is [withheld](Withheld) from them, so that nobody receives what the
//! status calls dropped. A drop that fails is retried.

use cluster_proto::{DropReason, NodeId, Outcome, link::Receipt};

use super::{context::Context, output::Waiting, roster::Roster, withheld::Withheld};

/// The outcome of a QoS 0 push for a terminal without a connection.
pub(super) const OFFLINE: Outcome = Outcome::Dropped(DropReason::Offline);

pub(super) fn propose(cx: &mut Context, withheld: &mut Withheld, drops: Vec<Receipt>) {
    drops.iter().for_each(|drop| withheld.begin_drop(drop));
    cx.out.settle(drops.clone(), Waiting::Dropped(drops));
}

/// Filters the `OFFLINE` drops in an edge's receipts, and withholds the pushes of those that remain. An edge drops the
/// QoS 0 pushes that were queued for a closed connection, but a terminal that has reconnected since is not offline, and
/// may have the push on its new connection.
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
        // The terminal may have reconnected to an edge that has not resumed. Once all edges have, a periodic task drops
        // such pushes.
        if item.push <= cx.term.inherited && !roster.edges.all_told() {
            return false;
        }
        item.terminals =
            item.terminals.iter().filter(|no| !roster.may_have_reconnected(cx.now, edge, *no)).collect();
        withheld.begin_drop(item);
        !item.terminals.is_empty()
    });
}
