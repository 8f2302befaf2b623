//! Tests of shared subscriptions (section 4.8.2).

use std::sync::Arc;

use cluster_proto::{Assignment, limits::SHARED_WINDOW_MAX};

use super::support::*;

fn options(identifier: u32) -> SubscriptionOptions {
    SubscriptionOptions { identifier: Some(identifier), ..SubscriptionOptions::default() }
}

fn member(identifier: u32) -> Terminal {
    let mut terminal = Terminal::live(V5);
    let filters = vec![
        subscription("$share/g/news/+", QOS2, options(identifier)),
        subscription("news/#", QOS1, options(99)),
    ];
    terminal.subscribed(filters);
    terminal
}

fn withdraw(terminal: &mut Terminal, id: u64) -> Vec<Out> {
    terminal.answer(|session, at, out| session.withdraw(at, PushId(id), Some(SHARE), out))
}

/// A share has members on other edges: it is never kept by this one alone. [MQTT-3.3.1-9] does not hold for it.
/// The first receipt makes the push count as sent, from level 9 on.
const WRITTEN_AND_GONE: [(u64, Outcome, Option<TerminalNo>); 2] =
    [(1, Outcome::Unacknowledged, Some(SHARE)), (1, Outcome::Dropped(DropReason::SessionGone), Some(SHARE))];

#[test]
fn a_shared_subscription_is_always_replicated_and_gets_nothing_retained() {
    let mut terminal = Terminal::live_with(connect(V5), bound_clean());
    let out = terminal.send(subscribe(1, &[("$share/g/a/+", QOS0)]));
    let subscriptions = vec![replicated("$share/g/a/+", QOS0)];
    assert_eq!(out, [Action::Subscribe { request: request(&out), subscriptions }]);
    let out = terminal.changed(&out);
    assert_eq!(codes(&out), [Reason::SUCCESS]);
    let nothing = |action: &Out| !matches!(action, Action::Retained { .. } | Action::Subscribed { .. });
    assert!(out.iter().all(nothing), "{out:?}");
    assert_eq!(terminal.session.subscriptions().collect::<Vec<_>>(), [("$share/g/a/+", false)]);
    let out = terminal.send(unsubscribe(2, &["$share/g/a/+"]));
    assert_eq!(codes(&terminal.changed(&out)), [Reason::SUCCESS]);
}

/// [MQTT-3.8.3-4].
#[test]
fn no_local_on_a_shared_subscription_is_a_protocol_error() {
    let options = SubscriptionOptions { no_local: true, ..SubscriptionOptions::default() };
    let filters = vec![subscription("$share/g/a", QOS0, options)];
    let out = Terminal::live(V5).send(Packet::Subscribe(Subscribe { packet_id: 1, filters }));
    assert_eq!(disconnected(&out).0, Some(Reason::PROTOCOL_ERROR));
}

#[test]
fn the_permission_is_that_of_the_plain_filter() {
    let mut terminal = Terminal::restricted(V5, permissions(&[], &["a/#"]));
    let out = terminal.send(subscribe(1, &[("$share/g/a/b", QOS1), ("$share/g/b", QOS1)]));
    assert_eq!(codes(&terminal.changed(&out)), [Reason::GRANTED_QOS_1, Reason::NOT_AUTHORIZED]);
}

/// [MQTT-4.8.2-3]: at most the QoS that was granted, with the identifier of that subscription and no other.
#[test]
fn a_delivery_is_that_of_its_subscription() {
    let mut terminal = member(5);
    let granted = |granted| Some(Shared::new(SHARE, granted));
    let out = terminal.queue(Queued { shared: granted(QOS1), ..queued(1, message(QOS2)) });
    let delivery = deliveries(&out)[0];
    assert_eq!((delivery.qos, &*delivery.subscription_ids), (QOS1, &[5][..]));
    let out = terminal.puback(delivery.packet_id);
    assert_eq!(receipts(&out), [(1, Outcome::Delivered, Some(SHARE))]);
    let out = terminal.queue(Queued { shared: granted(QOS0), ..queued(2, message(QOS2)) });
    assert_eq!(receipts(&out), [(2, Outcome::Sent, Some(SHARE))]);
}

/// The same push may come for the terminal and for its share.
#[test]
fn the_groups_push_and_the_terminals_own_are_two() {
    let mut terminal = member(5);
    terminal.push(4);
    let out = terminal.queue(shared(4, QOS1));
    assert_eq!(deliveries(&out).len(), 1);
    assert_eq!(deliveries(&terminal.queue(shared(4, QOS1))).len(), 0, "once");
    assert_eq!(deliveries(&terminal.queue(shared(3, QOS1))).len(), 1, "a share has no order with the rest");
    let in_flight: Vec<_> = terminal.session.in_flight().collect();
    assert_eq!(in_flight, [(PushId(4), None), (PushId(4), Some(SHARE)), (PushId(3), Some(SHARE))]);
}

#[test]
fn a_member_that_cannot_take_it_says_so() {
    let not_written = |id| vec![(id, Outcome::NotWritten, Some(SHARE))];
    let mut behind = Terminal::bound(connect(V5), bound());
    assert_eq!(receipts(&behind.queue(shared(1, QOS1))), not_written(1));
    let mut full = Terminal::live(V5);
    full.room = 0;
    (1..=SHARED_WINDOW_MAX as u64).for_each(|id| assert_eq!(receipts(&full.queue(shared(id, QOS1))), []));
    assert_eq!(receipts(&full.queue(shared(9_999, QOS1))), not_written(9_999));
    (1..=QUEUED_PER_TERMINAL_MAX as u64).for_each(|id| drop(full.push(id)));
    assert_eq!(
        full.session.in_flight().count(),
        SHARED_WINDOW_MAX + QUEUED_PER_TERMINAL_MAX,
        "its own have room"
    );
    let mut gone = Terminal::live(V5);
    gone.room = 0;
    gone.queue(shared(1, QOS1));
    assert_eq!(receipts(&gone.lose()), not_written(1), "not written when it left");
}

/// [MQTT-4.8.2-6]: a member's refusal is final.
#[test]
fn a_refused_push_goes_to_nobody_else() {
    let mut terminal = member(5);
    let out = terminal.queue(shared(1, QOS1));
    let packet_id = packet_ids(&out)[0];
    let out = terminal.send(Packet::PubAck(Ack { packet_id, reason: Reason::UNSPECIFIED_ERROR }));
    assert_eq!(receipts(&out), [(1, Outcome::Dropped(DropReason::Refused), Some(SHARE))]);
}

/// [MQTT-4.8.2-4]: QoS 2 stays with its member; QoS 1 is named, and may go to another.
#[test]
fn what_a_member_has_is_recorded_for_its_group() {
    let mut terminal = member(5);
    let out = terminal.queue(shared(1, QOS2));
    assert_eq!(steps(&out)[0].1, Step::Begin { push: PushId(1), target: SHARE });
    terminal.recorded(step(&out));
    terminal.queue(shared(2, QOS1));
    let out = terminal.lose();
    assert!(receipts(&out).iter().all(|(_, outcome, _)| *outcome == Outcome::Unacknowledged));
    let unacknowledged = Unacknowledged { packet_id: 2, push: PushId(2), target: SHARE };
    assert_eq!(closed(&out).unacknowledged, Some(vec![unacknowledged]));

    let mut terminal = Terminal::opened(connect(V5), grant());
    let stage = OutboundStage::Begun;
    let outbound =
        vec![Outbound { packet_id: 1, push: PushId(1), target: SHARE, stage, expires_at_ms: None }];
    let again = Queued { dup: true, ..shared(1, QOS2) };
    let out = terminal.resume(Bound { outbound, ..bound() }, vec![again]);
    assert_eq!((packet_ids(&out), deliveries(&out)[0].dup), (vec![1], true));
    let out = terminal.pubrec(1);
    assert_eq!(receipts(&out), [(1, Outcome::Delivered, Some(SHARE))]);
}

#[test]
fn a_qos_2_push_that_was_never_written_is_returned_and_its_exchange_ended_with_the_connection() {
    for is_committed in [false, true] {
        let mut terminal = member(5);
        terminal.room = 0;
        let out = terminal.queue(shared(1, QOS2));
        let packet_id = steps(&out)[0].0;
        if is_committed {
            terminal.recorded(step(&out));
        }
        let out = terminal.lose();
        assert_eq!(steps(&out), [(packet_id, Step::Complete, None)]);
        assert_eq!(receipts(&out), [(1, Outcome::NotWritten, Some(SHARE))]);
    }
}

#[test]
fn a_recall_names_the_group() {
    let mut terminal = member(5);
    terminal.room = 0;
    terminal.queue(shared(1, QOS1));
    assert_eq!(receipts(&withdraw(&mut terminal, 1)), [(1, Outcome::NotWritten, Some(SHARE))]);
    assert_eq!(receipts(&withdraw(&mut terminal, 9)), [(9, Outcome::NotWritten, Some(SHARE))]);
}

#[test]
fn a_qos_0_message_is_shown_to_the_member_that_was_chosen() {
    let terminal = &mut member(5);
    let (news, other): (Arc<Message>, _) = (message(QOS0), message_on("other", QOS0));
    let mut offer =
        |message, matching| terminal.session.offer_untracked(terminal.at(), message, false, matching, None);
    assert_eq!(*expect_delivery(offer(&news, Matching::Shared)).subscription_ids, [5]);
    assert_eq!(offer(&other, Matching::Shared), OfferResult::NotWanted);
    let plain = expect_delivery(offer(&news, Matching::Any));
    assert_eq!(*plain.subscription_ids, [99], "and to plain subscriptions without the share");
}

#[test]
fn a_push_is_reported_and_returned_with_its_latest_assignment_even_after_a_lost_link() {
    let (first, second) = (Assignment::first_of(1), Assignment::first_of(1).next());
    let mut terminal = Terminal::live(V5);
    terminal.room = 0;
    for assignment in [first, second] {
        let numbered = Shared { assignment: Some(assignment), ..Shared::new(SHARE, QOS1) };
        terminal.queue(Queued { shared: Some(numbered), ..shared(1, QOS1) });
    }
    terminal.session.link_lost();
    assert_eq!(terminal.session.assignment(PushId(1), SHARE), Some(second));
    assert_eq!(receipts(&terminal.lose()), [(1, Outcome::Returned(second), Some(SHARE))]);
}

#[test]
fn a_resumed_pubrel_waits_for_its_commit_and_its_push_is_not_taken_again_before_pubcomp() {
    let mut terminal = Terminal::opened(connect(V5), grant());
    let stage = OutboundStage::Received;
    let outbound =
        vec![Outbound { packet_id: 1, push: PushId(1), target: SHARE, stage, expires_at_ms: None }];
    let out = terminal.resume(Bound { outbound, ..bound() }, vec![shared(1, QOS2)]);
    let pubrel = Action::Send(Packet::PubRel(ack(1)));
    assert!(!out.contains(&pubrel));
    assert_eq!(terminal.recorded(step(&out)), [pubrel]);
    terminal.catch_up();
    assert_eq!(receipts(&terminal.queue(shared(1, QOS2))), [(1, Outcome::NotWritten, Some(SHARE))]);
}

#[test]
fn a_written_qos_2_push_is_settled_as_sent_when_its_session_ends_with_the_connection() {
    let mut terminal = Terminal::passing(V5);
    assert_eq!(packet_ids(&terminal.queue(shared(1, QOS2))), [1]);
    assert_eq!(packet_ids(&terminal.queue(shared(2, QOS1))), [2]);
    assert_eq!(
        receipts(&terminal.lose()),
        [(1, Outcome::Sent, Some(SHARE)), (2, Outcome::Unacknowledged, Some(SHARE))]
    );
}

#[test]
fn a_resumed_qos_2_push_is_not_returned_when_its_session_ends_before_it_is_written_again() {
    let mut terminal = Terminal::opened(connect(V5), grant());
    terminal.room = 0;
    let stage = OutboundStage::Begun;
    let outbound =
        vec![Outbound { packet_id: 1, push: PushId(1), target: SHARE, stage, expires_at_ms: None }];
    terminal.resume(Bound { outbound, session_expiry_s: 0, ..bound() }, vec![shared(1, QOS2)]);
    assert_eq!(receipts(&terminal.lose()), WRITTEN_AND_GONE);
}

#[test]
fn a_written_qos_2_push_is_settled_when_a_disconnect_ends_a_persistent_session() {
    let mut terminal = member(5);
    let out = terminal.queue(shared(1, QOS2));
    assert_eq!(packet_ids(&terminal.recorded(step(&out))), [1]);
    let disconnect = Disconnect { session_expiry_s: Some(0), ..Disconnect::default() };
    let out = terminal.send(Packet::Disconnect(Box::new(disconnect)));
    assert_eq!(receipts(&out), WRITTEN_AND_GONE);
}

fn reclaim(terminal: &mut Terminal, id: u64) -> Vec<Out> {
    terminal.answer(|session, at, out| session.reclaim(at, PushId(id), SHARE, None, out))
}

#[test]
fn reclaiming_returns_an_unwritten_push_and_leaves_a_written_one_owed() {
    let mut terminal = member(5);
    let packet_id = packet_ids(&terminal.queue(shared(1, QOS1)))[0];
    terminal.room = 0;
    terminal.queue(shared(2, QOS1));
    terminal.queue(shared(3, QOS2));
    assert_eq!(reclaim(&mut terminal, 1), []);
    for id in [2, 3] {
        assert_eq!(receipts(&reclaim(&mut terminal, id)), [(id, Outcome::NotWritten, Some(SHARE))]);
    }
    let out = terminal.lose();
    assert_eq!(receipts(&out), [(1, Outcome::Unacknowledged, Some(SHARE))]);
    let unacknowledged = Unacknowledged { packet_id, push: PushId(1), target: SHARE };
    assert_eq!(closed(&out).unacknowledged, Some(vec![unacknowledged]));
}

/// [MQTT-3.10.4-3].
#[test]
fn a_resumed_delivery_is_completed_although_it_is_reclaimed() {
    let mut terminal = Terminal::opened(connect(V5), grant());
    let room = std::mem::take(&mut terminal.room);
    let stage = OutboundStage::Begun;
    let outbound =
        vec![Outbound { packet_id: 1, push: PushId(1), target: SHARE, stage, expires_at_ms: None }];
    terminal.resume(Bound { outbound, ..bound() }, vec![Queued { dup: true, ..shared(1, QOS2) }]);
    assert_eq!(reclaim(&mut terminal, 1), []);
    terminal.room = room;
    assert_eq!(packet_ids(&terminal.writable()), [1]);
}

/// [MQTT-4.8.2-5].
#[test]
fn a_resumed_qos_2_push_that_the_rules_now_deny_goes_to_nobody_else() {
    let grant = Grant { permissions: permissions(&[], &["other"]), ..grant() };
    let mut terminal = Terminal::opened(connect(V5), grant);
    let stage = OutboundStage::Begun;
    let outbound =
        vec![Outbound { packet_id: 1, push: PushId(1), target: SHARE, stage, expires_at_ms: None }];
    let out = terminal.resume(Bound { outbound, ..bound() }, vec![shared(1, QOS2)]);
    assert_eq!(receipts(&out), [(1, Outcome::Dropped(DropReason::Refused), Some(SHARE))]);
    assert!(deliveries(&out).is_empty());
}
