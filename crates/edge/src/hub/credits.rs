//! Passes the receipts of shares to the outbox. If credits are in use, also sends a [`Credit`] for the pushes with a
//! final outcome, so that the leader can give the members more before the receipts are committed.

use cluster_proto::{Feature, link::Credit};

use super::{context::Context, link::Link};
use crate::messages::ShareReceipts;

/// The number of pushes at which the credits are sent without waiting for the end of the turn.
const PUSHES_MAX: usize = 4 * 1024;

#[derive(Debug, Default)]
pub(super) struct Credits {
    unsent: Vec<Credit>,
    pushes: usize,
}

impl Credits {
    pub(super) fn add(
        &mut self,
        cx: &Context,
        link: &mut Link,
        ShareReceipts { member, receive_maximum, receipts }: ShareReceipts,
    ) {
        receipts.iter().for_each(|&(push, outcome, share)| link.machine.share_receipt(push, outcome, share));
        if cx.limits.fixed_share_window || !link.supports(Feature::ShareCredits) {
            // Without credits, acknowledged pushes stay in the member's window until their receipts are committed.
            return link.machine.hurry_receipts();
        }
        let is_only_limit = receipts.is_empty();
        let settled = receipts.into_iter().filter(|(_, outcome, _)| outcome.state().is_some());
        let pushes: Vec<_> = settled.map(|(push, _, share)| (push, share)).collect();
        if (is_only_limit || !pushes.is_empty()) && link.machine.is_live() {
            self.pushes += pushes.len().max(1);
            self.unsent.push(Credit { member, receive_maximum, pushes });
        }
        if self.pushes >= PUSHES_MAX {
            self.send(link);
        }
    }

    pub(super) fn send(&mut self, link: &mut Link) {
        if !self.unsent.is_empty() {
            link.machine.credit(std::mem::take(self).unsent);
        }
    }
}
