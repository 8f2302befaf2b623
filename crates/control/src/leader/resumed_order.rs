//! Puts the deliveries that a resumed session repeats into dispatch order (I12).
//!
//! The tables record a QoS 2 delivery before it is written, but a QoS 1 delivery only when the edge reports
//! it at the connection's end. A resumed session resends the recorded deliveries first, and then pulls the
//! rest. Without this module, a QoS 2 delivery would overtake earlier QoS 1 deliveries that were not
//! recorded.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, Message, PushId, PushKind, Qos, TerminalNo,
    link::{After, Outbound, OutboundStage, Subscription},
};
use fabric_core::subscriptions::filter;
use tables::OwedRow;

use super::{context::Context, withheld::Withheld};

/// The most pending pushes of each priority that `restore` reads. This is enough, because the pushes that it must add
/// were all in the window or the queue of one connection.
const READ_MAX: usize = 4_096;

/// Adds to `outbound` the pending pushes that may have been written before a begun QoS 2 delivery of the same priority,
/// unless they are withheld, and sorts them into place by push id. The added ones have QoS 1, because an edge settles
/// or records its pushes of any other QoS before it begins a later QoS 2 delivery.
pub(super) fn restore(
    cx: &Context,
    withheld: &Withheld,
    (app, no): (AppId, TerminalNo),
    subscriptions: &[Subscription],
    outbound: &mut Vec<Outbound>,
) {
    let is_own = |it: &Outbound| it.target == no && !it.push.is_retained();
    let is_open = |it: &Outbound| is_own(it) && it.stage != OutboundStage::Received;
    let is_begun = |it: &Outbound| is_own(it) && it.stage.is_begun();
    // A purged push cannot be ordered, because its priority is unknown. So its exchange ends without PUBLISH.
    for purged in outbound.iter_mut().filter(|it| is_begun(it) && cx.tables.app_and_own_id(it.push).is_none())
    {
        purged.stage = OutboundStage::Received;
    }
    if !outbound.iter().any(is_begun) {
        return;
    }
    let mut is_urgent: BTreeMap<PushId, bool> =
        outbound.iter().filter(|it| is_own(it)).map(|it| (it.push, cx.tables.is_urgent(it.push))).collect();
    let last_begun = |urgent| {
        let begun = outbound.iter().filter(|it| is_begun(it) && is_urgent[&it.push] == urgent);
        begun.map(|it| it.push).max().unwrap_or_default()
    };
    let mut missing = owed_upto(cx, no, After { ordinary: last_begun(false), urgent: last_begun(true) });
    missing.retain(|row| !is_urgent.contains_key(&row.head.id()) && withheld.awaited_by(row, no).is_none());
    if cx.tables.app_has_quiet_hours(app) {
        let begun = outbound.iter().filter(|it| is_begun(it) && cx.tables.obeys_quiet_hours(it.push));
        remove_held(cx, subscriptions, begun.map(|it| it.push).max().unwrap_or_default(), &mut missing);
    }
    missing.retain(|row| cx.tables.push(row.of).is_some_and(|push| !has_qos_0(&push.message, row)));
    let used: BTreeSet<u16> = outbound.iter().map(|it| it.packet_id).collect();
    for (row, packet_id) in missing.iter().zip((1..=u16::MAX).filter(|id| !used.contains(id))) {
        let (push, expires_at_ms) = (row.head.id(), Some(row.head.expires_at_ms()));
        is_urgent.insert(push, row.head.is_urgent());
        outbound.push(Outbound { packet_id, push, target: no, stage: OutboundStage::Sent, expires_at_ms });
    }
    for urgent in [false, true] {
        sort_in_their_places(outbound, |it| is_open(it) && is_urgent[&it.push] == urgent);
    }
}

/// Removes from `rows` the pushes that no edge has had because quiet hours held them. They are pulled later.
///
/// Only pushes after `handed_upto` that obey quiet hours are considered. The first of them that does not have QoS 1
/// must have been held, because an edge would otherwise have settled or recorded it. That push and the later ones are
/// removed.
fn remove_held(cx: &Context, subscriptions: &[Subscription], handed_upto: PushId, rows: &mut Vec<OwedRow>) {
    let mut is_held = false;
    rows.retain(|row| {
        if row.head.id() <= handed_upto || !cx.tables.obeys_quiet_hours(row.of) {
            return true;
        }
        let Some(push) = cx.tables.push(row.of) else { return false };
        is_held |= has_qos_0(&push.message, row) || has_qos_2(&push.message, subscriptions);
        !is_held
    });
}

fn has_qos_2(message: &Message, subscriptions: &[Subscription]) -> bool {
    let grants =
        |it: &Subscription| it.qos == Qos::ExactlyOnce && filter::matches(&message.topic, &it.filter);
    message.qos == Qos::ExactlyOnce
        && (message.kind == PushKind::Identity || subscriptions.iter().any(grants))
}

/// Returns whether the terminal gets this push with QoS 0. An edge of version 0.2.0 or earlier may leave such a push
/// pending in front of a QoS 2 delivery. It is pulled later.
fn has_qos_0(message: &Message, row: &OwedRow) -> bool {
    message.qos == Qos::AtMostOnce || (row.marked && message.kind == PushKind::Topic)
}

/// Returns the terminal's pending urgent pushes up to `last.urgent`, and its ordinary ones up to `last.ordinary`.
fn owed_upto(cx: &Context, no: TerminalNo, last: After) -> Vec<OwedRow> {
    let page = |after, upto| cx.tables.owed_page(no, after, upto, cx.now.log_ms, READ_MAX, usize::MAX);
    let urgent = page(After { ordinary: last.urgent, urgent: PushId(0) }, last.urgent);
    let ordinary = page(After { ordinary: PushId(0), urgent: last.ordinary }, last.ordinary);
    urgent.into_iter().chain(ordinary).flatten().collect()
}

/// Sorts the chosen deliveries by push id, and leaves the others where they are.
fn sort_in_their_places(outbound: &mut [Outbound], is_chosen: impl Fn(&Outbound) -> bool) {
    let mut sorted: Vec<_> = outbound.iter().copied().filter(&is_chosen).collect();
    sorted.sort_unstable_by_key(|it| it.push);
    outbound.iter_mut().filter(|it| is_chosen(it)).zip(sorted).for_each(|(place, it)| *place = it);
}
