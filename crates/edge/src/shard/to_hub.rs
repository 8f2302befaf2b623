//! Merges publishes and receipts into the last messages for the hub, so that the hub handles one message for many.
//!
//! The two kinds reach the leader on separate streams, so either may overtake the other. Neither overtakes anything else.

use cluster_proto::{Message, Outcome, PushId, TerminalNo, link::BundledPublish};

use crate::messages::{Asker, BundledPublishes, ShareReceipts, ToHub};

/// The most receipts in one message, which bounds the hub's work for it.
const RECEIPTS_MAX: usize = 1_024;

pub(super) fn add_receipt(to_hub: &mut Vec<ToHub>, receipt: (PushId, Outcome, TerminalNo)) {
    match &mut to_hub[..] {
        [.., ToHub::Receipts(all)] | [.., ToHub::Receipts(all), ToHub::Bundle(_)]
            if all.len() < RECEIPTS_MAX =>
        {
            all.push(receipt);
        }
        _ => to_hub.push(ToHub::Receipts(vec![receipt])),
    }
}

/// Without a receipt, this only reports the Receive Maximum.
pub(super) fn add_share_receipt(
    to_hub: &mut Vec<ToHub>,
    (member, receive_maximum): (TerminalNo, Option<u16>),
    receipt: Option<(PushId, Outcome, TerminalNo)>,
) {
    match &mut to_hub[..] {
        [.., ToHub::ShareReceipts(all)] | [.., ToHub::ShareReceipts(all), ToHub::Bundle(_)]
            if all.member == member && all.receipts.len() < RECEIPTS_MAX =>
        {
            all.receipts.extend(receipt);
        }
        _ => to_hub.push(ToHub::ShareReceipts(ShareReceipts {
            member,
            receive_maximum,
            receipts: Vec::from_iter(receipt),
        })),
    }
}

pub(super) fn add_publish(
    to_hub: &mut Vec<ToHub>,
    asker: Asker,
    head: BundledPublish,
    message: &Message,
    is_chained: bool,
) {
    let add = |open: &mut BundledPublishes| {
        open.messages.push(head, message);
        open.chained |= u64::from(is_chained) << open.askers.len();
        open.askers.push(asker);
    };
    match &mut to_hub[..] {
        [.., ToHub::Bundle(open)]
        | [.., ToHub::Bundle(open), ToHub::Receipts(_) | ToHub::ShareReceipts(_)]
            if !open.messages.is_full() =>
        {
            add(open)
        }
        _ => {
            let mut new = BundledPublishes::default();
            add(&mut new);
            to_hub.push(ToHub::Bundle(new));
        }
    }
}
