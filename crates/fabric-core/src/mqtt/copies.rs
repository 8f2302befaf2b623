//! Splits a message into one copy for each Subscription Identifier ([MQTT-3.3.4-5]), and gives the copies packet ids.
//!
//! All copies of a message enter the in-flight window together, even if they overfill it. They are written
//! only as the terminal's Receive Maximum allows.
//!
//! In a persistent session, one commit records the start of the exchanges of all QoS 2 copies, each with its
//! Subscription Identifier. A copy gets its PUBREL only when all earlier copies are acknowledged, so at least
//! one exchange stays *open* (not past its PUBLISH) until the push has its receipt. QoS 1 copies are not recorded.
//! After the loss of an edge, they are all resent if the exchange of the first QoS 2 copy is still open.
//!
//! The record also says which exchange belongs to the last copy. If a resumed session finds open exchanges
//! for a push but none for its last copy, an earlier connection has abandoned a copy. The push then counts as
//! sent instead of delivered. When the terminal refuses a copy, [`Step::MarkIncomplete`] records that no
//! exchange belongs to the last copy, which leads to the same status.
//!
//! Below cluster level 9, exchanges are recorded without their identifiers. A resumed session with n open
//! exchanges then assumes that they belong to the last n copies.

use std::cmp::Reverse;

use cluster_proto::{
    PushKind, Qos, TerminalNo,
    link::{CopyPlace, Step},
};

use super::{
    action::{Action, MessageHandle, RequestNo},
    deliveries::{Origin, Waiting},
    held::{Matching, Subscriptions, is_own},
    in_flight::{InFlight, Phase, Progress, PushCopy, Window},
};

/// The maximum number of copies of a message, which bounds how far they overfill the window. If more
/// identifiers match, the message is not split, and one PUBLISH carries them all.
const COPIES_MAX: usize = 64;

/// The options of one copy. They are merged from all matching subscriptions that have this `identifier`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    pub(super) identifier: Option<u32>,
    pub(super) qos: Qos,
    pub(super) retain: bool,
}

/// Returns the copies of a queued message in the order of writing. The result is empty if the message is not
/// to be split, for example because fewer than `least` subscriptions match it.
pub(super) fn wanted<M: MessageHandle>(
    subscriptions: &Subscriptions,
    no: Option<TerminalNo>,
    waiting: &Waiting<M>,
    least: usize,
) -> Vec<Wanted> {
    let Some(message) = waiting.queued.message.as_ref().map(M::message) else { return Vec::new() };
    let own = match waiting.origin {
        Origin::Push | Origin::Resumed if message.kind == PushKind::Topic && waiting.share().is_none() => {
            false
        }
        Origin::Untracked { own, matching: matching @ (Matching::Any | Matching::BestEffort), .. }
            if subscriptions.view_of_untracked(message, no, own, matching).is_some() =>
        {
            own
        }
        _ => return Vec::new(),
    };
    let is_kept = waiting.origin == Origin::Resumed && waiting.queued.head.id().is_retained();
    let mut all: Vec<Wanted> = subscriptions
        .plain_matching(message, own || is_own(message, no))
        .map(|held| Wanted {
            identifier: held.options.identifier,
            // [MQTT-3.8.4-8].
            qos: held.qos.min(waiting.qos),
            retain: is_kept || (held.options.retain_as_published && message.retain),
        })
        .collect();
    if all.len() < least || all.iter().all(|it| it.identifier.is_none()) {
        return Vec::new();
    }
    merge_equal_identifiers(&mut all);
    if all.len() > COPIES_MAX {
        return Vec::new();
    }
    // `claim` matches resumed exchanges to the last copies, so a new subscription should not change which are last.
    // A new subscription usually has the highest identifier, so higher identifiers sort first within a QoS.
    all.sort_unstable_by_key(|it| (it.qos, Reverse(it.identifier)));
    // The last copy gets the push's QoS even if the subscription that granted it is gone, because the push
    // still needs an acknowledgement.
    if let Some(last) = all.last_mut() {
        last.qos = waiting.qos;
    }
    all
}

/// Like [`wanted`], for a resumed push. Returns the QoS 1 copies to resend, followed by one copy for each
/// open QoS 2 exchange in `begun`. Returns `None` if there is no such exchange, or if one was recorded
/// without its identifier.
pub(super) fn recorded<M: MessageHandle>(
    subscriptions: &Subscriptions,
    no: Option<TerminalNo>,
    waiting: &Waiting<M>,
    begun: &mut [InFlight],
) -> Option<Vec<Wanted>> {
    sort_exchanges(begun, waiting.packet_id);
    let (mut open, mut is_first_open) = (Vec::new(), false);
    for entry in begun.iter().filter(|entry| entry.qos == Qos::ExactlyOnce) {
        let Some(PushCopy { identifier, progress: Progress::Recorded { place }, .. }) = entry.copy else {
            return None;
        };
        open.push(Wanted { identifier, qos: Qos::ExactlyOnce, retain: false });
        is_first_open |= place.is_first();
    }
    let message = waiting.queued.message.as_ref().filter(|_| !open.is_empty())?.message();
    let mut all: Vec<Wanted> = subscriptions
        .plain_matching(message, is_own(message, no))
        .map(|held| Wanted {
            identifier: held.options.identifier,
            qos: held.qos,
            retain: held.options.retain_as_published && message.retain,
        })
        .collect();
    merge_equal_identifiers(&mut all);
    for copy in &mut open {
        copy.retain = all.iter().any(|it| it.identifier == copy.identifier && it.retain);
    }
    // QoS 1 copies are resent only while the exchange of the first QoS 2 copy is open. That exchange advances
    // only after all QoS 1 copies are acknowledged. From then on, an identifier without an open exchange may
    // already have received its copy with QoS 2, and must not get another.
    all.retain(|it| {
        is_first_open
            && it.qos == Qos::AtLeastOnce
            && open.iter().all(|copy| copy.identifier != it.identifier)
    });
    all.truncate(COPIES_MAX.saturating_sub(open.len()));
    Some(all.into_iter().rev().chain(open).collect())
}

/// Sorts exchanges into the order in which their copies were written: by QoS, then by packet id. Packet ids are
/// assigned in ascending order but may have wrapped around, so they are compared relative to `near`.
fn sort_exchanges(begun: &mut [InFlight], near: Option<u16>) {
    let near = near.unwrap_or_default();
    begun.sort_unstable_by_key(|entry| (entry.qos, entry.packet_id.wrapping_sub(near).cast_signed()));
}

fn merge_equal_identifiers(all: &mut Vec<Wanted>) {
    all.sort_unstable_by_key(|it| it.identifier);
    all.dedup_by(|next, kept| {
        let is_equal = next.identifier == kept.identifier;
        if is_equal {
            kept.qos = kept.qos.max(next.qos);
            kept.retain |= next.retain;
        }
        is_equal
    });
}

/// Puts the copies of a QoS 2 push into the window, and has their exchanges recorded. No copy is written before that
/// commit.
pub(super) fn begin<M>(
    window: &mut Window,
    waiting: &mut Waiting<M>,
    wanted: &[Wanted],
    request: RequestNo,
    out: &mut Vec<Action<M>>,
) {
    let mut copies = claim(window, waiting, wanted, &mut Vec::new());
    let mut request_left = Some(request);
    let exchanges = copies.iter().filter(|copy| copy.qos == Qos::ExactlyOnce);
    let count = exchanges.clone().count();
    for (index, copy) in exchanges.enumerate() {
        let identifier = copy.copy.and_then(|it| it.identifier).unwrap_or(0);
        let step = Step::BeginCopy { push: copy.push, identifier, place: CopyPlace::of(index, count) };
        out.push(Action::Step { request: request_left.take(), packet_id: copy.packet_id, step });
    }
    if let Some(first) = copies.first_mut() {
        first.phase = Phase::Begin(request);
        waiting.packet_id = Some(first.packet_id);
    }
    window.put_copies(&copies);
}

/// Returns window entries for the copies that are still to be written. `begun` holds the push's open
/// exchanges. The last copies take over the packet ids of those exchanges, which are then removed from `begun`.
pub(super) fn claim<M>(
    window: &mut Window,
    waiting: &Waiting<M>,
    wanted: &[Wanted],
    begun: &mut Vec<InFlight>,
) -> Vec<InFlight> {
    let push = waiting.queued.head.id();
    let resumed = waiting.origin == Origin::Resumed;
    sort_exchanges(begun, waiting.packet_id);
    let progress = match begun.last().and_then(|entry| entry.copy).map(|copy| copy.progress) {
        Some(Progress::Recorded { place }) if !place.is_last() => Progress::Incomplete,
        _ if resumed => Progress::Written,
        _ => Progress::Unwritten,
    };
    let mut chosen = Vec::with_capacity(wanted.len());
    for copy in wanted.iter().rev() {
        let exchange = begun.pop_if(|entry| entry.qos == Qos::ExactlyOnce);
        let (qos, exchange) = match copy.qos {
            _ if exchange.is_some() => (Qos::ExactlyOnce, exchange),
            // A resumed QoS 2 copy without an open exchange has already reached the terminal. A retained
            // message is the exception: the earlier connection did not split it, so it had only one exchange.
            Qos::ExactlyOnce if resumed && !push.is_retained() => continue,
            // The terminal may have received this QoS 0 copy already, so it is not repeated.
            Qos::AtMostOnce if waiting.queued.dup && waiting.qos != Qos::AtMostOnce => continue,
            // The push's exchanges have already begun. A new QoS 2 exchange could not be recorded in the same
            // commit as those, so this copy gets QoS 1.
            Qos::AtLeastOnce | Qos::ExactlyOnce if waiting.packet_id.is_some() => {
                (Qos::AtLeastOnce, begun.pop())
            }
            qos => (qos, None),
        };
        chosen.push((copy, qos, exchange));
    }
    let mut entries = Vec::with_capacity(chosen.len());
    for (copy, qos, exchange) in chosen.into_iter().rev() {
        entries.push(InFlight {
            packet_id: exchange.map_or_else(|| window.next_packet_id(), |entry| entry.packet_id),
            push,
            share: None,
            qos,
            phase: Phase::Ready,
            resumed,
            withdrawn_at_s: None,
            copy: Some(PushCopy {
                identifier: copy.identifier,
                retain: copy.retain,
                is_only: !resumed && wanted.len() == 1,
                accepted: None,
                progress,
            }),
        });
    }
    entries
}
