//! Merges publishes and receipts into the `ToHub` messages that already wait, so that the hub handles one message for
//! many. A *bundle* here holds publishes and PUBRELs for the log. It is *open* while it is last in `to_hub` and not
//! full.
//!
//! Receipts and QoS 2 steps are inserted before a trailing bundle. That changes no guaranteed order, because they reach
//! the leader on a different stream than publishes. Within a bundle, publishes overtake PUBRELs. That is safe because a
//! terminal cannot reuse a packet id before its PUBREL is committed. Nothing else is reordered.

use cluster_proto::{
    Message, Outcome, PushId, TerminalId, TerminalNo,
    bundle::OpenBundle,
    link::{BundledPublish, Inbound, PublishOptions},
};

use crate::messages::{BundledPublishes, PubRels, Requester, ShareReceipts, ToHub};

/// The maximum number of receipts in one message, which bounds the hub's work for it.
const RECEIPTS_MAX: usize = 1_024;
/// The fewest receipts that make the shard wait for more. Fewer in one turn indicate a light load, where
/// waiting would only cost the shard another wake-up.
const COLLECTED_RECEIPTS_MIN: usize = 3;

/// Returns whether `to_hub` holds nothing but one batch of at least `COLLECTED_RECEIPTS_MIN` `Delivered`
/// receipts. Those may wait, because under load the hub usually batches them for longer anyway.
pub(super) fn has_only_acknowledgements(to_hub: &[ToHub]) -> bool {
    let [ToHub::Receipts(all)] = to_hub else { return false };
    all.len() >= COLLECTED_RECEIPTS_MIN && all.iter().all(|(_, outcome, _)| *outcome == Outcome::Delivered)
}

pub(super) fn add_receipt(to_hub: &mut Vec<ToHub>, receipt: (PushId, Outcome, TerminalNo)) {
    match &mut to_hub[..] {
        [.., ToHub::Receipts(all)] | [.., ToHub::Receipts(all), ToHub::Bundle(_)]
            if all.len() < RECEIPTS_MAX =>
        {
            all.push(receipt);
        }
        _ => add_before_bundle(to_hub, ToHub::Receipts(vec![receipt])),
    }
}

/// Adds a member's receipt for a share's push. `receipt` may be `None`, to report only the member's Receive Maximum.
/// `receive_maximum` is ignored if the call merges into an earlier message for this member.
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
        _ => add_before_bundle(
            to_hub,
            ToHub::ShareReceipts(ShareReceipts {
                member,
                receive_maximum,
                receipts: Vec::from_iter(receipt),
            }),
        ),
    }
}

/// Appends `message`, or inserts it before a trailing bundle so that the bundle stays open.
pub(super) fn add_before_bundle(to_hub: &mut Vec<ToHub>, message: ToHub) {
    let at = to_hub.len() - usize::from(matches!(to_hub.last(), Some(ToHub::Bundle(_))));
    to_hub.insert(at, message);
}

pub(super) fn add_publish(
    to_hub: &mut Vec<ToHub>,
    requester: Requester,
    (head, options): (BundledPublish, Option<PublishOptions>),
    message: &Message,
    is_chained: bool,
) {
    // Preallocate the bundle that follows a full one, because it is likely to become as large.
    if let Some(ToHub::Bundle(full)) = to_hub.last()
        && full.messages.is_full()
    {
        let count = full.requesters.len();
        to_hub.push(ToHub::Bundle(Box::new(BundledPublishes {
            messages: OpenBundle::with_room(count, message),
            requesters: Vec::with_capacity(count),
            ..BundledPublishes::default()
        })));
    }
    add_to_bundle(to_hub, |open| {
        open.messages.push(head, message);
        open.chained |= u64::from(is_chained) << open.requesters.len();
        if options.is_some() {
            open.options.resize(open.requesters.len(), None);
            open.options.push(options);
        }
        open.requesters.push(requester);
    });
}

pub(super) fn add_pubrel(
    to_hub: &mut Vec<ToHub>,
    requester: Requester,
    terminal: TerminalId,
    exchange: Inbound,
) {
    add_to_bundle(to_hub, |open| {
        let all = open.pubrels.get_or_insert_with(|| PubRels {
            terminal,
            exchanges: Vec::new(),
            requesters: Vec::new(),
        });
        all.exchanges.push(exchange);
        all.requesters.push(requester);
    });
}

fn add_to_bundle(to_hub: &mut Vec<ToHub>, add: impl FnOnce(&mut BundledPublishes)) {
    match to_hub.last_mut() {
        Some(ToHub::Bundle(open)) if !open.is_full() => add(open),
        _ => {
            let mut new = Box::<BundledPublishes>::default();
            add(&mut new);
            to_hub.push(ToHub::Bundle(new));
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        bundle::BUNDLE_LEN_MAX,
        link::{ExchangeStep, Step},
    };
    use fabric_core::mqtt::RequestNo;

    use super::*;
    use crate::messages::ConnId;

    const CONN: ConnId = ConnId { shard: 0, slot: 0, serial: 1 };
    const NO: TerminalNo = TerminalNo(1);

    fn pubrel(to_hub: &mut Vec<ToHub>) {
        let exchange = Inbound { no: NO, bind_no: 1, packet_id: 1 };
        add_pubrel(to_hub, (CONN, RequestNo(1)), TerminalId::new("tv").expect("a valid id"), exchange);
    }

    #[test]
    fn receipts_and_steps_keep_their_order_and_leave_the_bundle_open() {
        let mut to_hub = Vec::new();
        let step = ExchangeStep { no: NO, bind_no: 1, packet_id: 1, step: Step::Receive };
        pubrel(&mut to_hub);
        add_receipt(&mut to_hub, (PushId(1), Outcome::Delivered, NO));
        add_before_bundle(&mut to_hub, ToHub::Step { conn: CONN, request: None, step });
        add_receipt(&mut to_hub, (PushId(2), Outcome::Delivered, NO));
        pubrel(&mut to_hub);
        let [ToHub::Receipts(_), ToHub::Step { .. }, ToHub::Receipts(_), ToHub::Bundle(open)] = &to_hub[..]
        else {
            panic!("{to_hub:?}")
        };
        assert_eq!(open.count(), 2);
    }

    #[test]
    fn only_several_acknowledgements_that_fit_one_message_are_collected() {
        let is_collected = |count: usize, then: fn(&mut Vec<ToHub>)| {
            let mut to_hub = Vec::new();
            (0..count as u64)
                .for_each(|push| add_receipt(&mut to_hub, (PushId(push), Outcome::Delivered, NO)));
            then(&mut to_hub);
            has_only_acknowledgements(&to_hub)
        };
        let counts = [COLLECTED_RECEIPTS_MIN - 1, COLLECTED_RECEIPTS_MIN, RECEIPTS_MAX + 1];
        assert_eq!(counts.map(|count| is_collected(count, |_| {})), [false, true, false]);
        assert!(!is_collected(10, pubrel));
        assert!(!is_collected(10, |to_hub| add_receipt(to_hub, (PushId(99), Outcome::NotWritten, NO))));
    }

    #[test]
    fn a_pubrel_joins_neither_a_full_bundle_nor_one_before_another_request() {
        let mut to_hub = Vec::new();
        (0..=BUNDLE_LEN_MAX).for_each(|_| pubrel(&mut to_hub));
        to_hub.push(ToHub::WatchRecalls);
        pubrel(&mut to_hub);
        let counts = to_hub.iter().map(|it| if let ToHub::Bundle(open) = it { open.count() } else { 0 });
        assert_eq!(Vec::from_iter(counts), [BUNDLE_LEN_MAX, 1, 0, 1]);
    }
}
