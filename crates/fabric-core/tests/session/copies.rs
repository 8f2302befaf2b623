//! Tests of `copy_per_subscription`: one PUBLISH for each Subscription Identifier, and one status ([MQTT-3.3.4-5]).

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use cluster_proto::{
    limits::WITHDRAWN_ACK_WAIT_S,
    link::{CopyPlace, Order},
};
use proptest::prelude::*;

use super::support::*;

/// Each matches the topic of `message`.
const FILTERS: [&str; 5] = ["news/today", "news/+", "news/#", "+/today", "#"];

/// The identifier 0 stands for none.
fn subscriptions(all: &[(u32, Qos)]) -> Vec<Subscription> {
    let subscription = |(filter, &(identifier, qos)): (&str, &(u32, Qos))| Subscription {
        options: SubscriptionOptions {
            identifier: (identifier > 0).then_some(identifier),
            ..Default::default()
        },
        ..replicated(filter, qos)
    };
    FILTERS.into_iter().zip(all).map(subscription).collect()
}

fn persistent(all: &[(u32, Qos)]) -> Bound {
    Bound { subscriptions: subscriptions(all), ..bound() }
}

fn passing(all: &[(u32, Qos)]) -> Bound {
    Bound { session_expiry_s: 0, ..persistent(all) }
}

fn window_of(size: u16) -> Connect {
    connect_with(|properties| properties.receive_maximum = Some(size))
}

fn row(packet_id: u16, stage: OutboundStage) -> Outbound {
    Outbound { packet_id, push: PushId(1), target: NO, stage, expires_at_ms: None }
}

/// Binds a terminal whose recorded deliveries have a QoS 2 message, and returns what is sent at once.
fn resumed(connect: Connect, bound: Bound) -> (Terminal, Vec<Out>) {
    let mut terminal =
        Terminal::new(SessionConfig { copy_per_subscription: true, ..SessionConfig::default() });
    terminal.connect(connect);
    terminal.authenticate();
    let pushes = bound.outbound.iter().map(|row| queued(row.push.0, message(QOS2))).collect();
    let out = terminal.resume(bound, pushes);
    (terminal, out)
}

fn live(connect: Connect, bound: Bound) -> Terminal {
    let (mut terminal, _) = resumed(connect, bound);
    terminal.catch_up();
    terminal
}

/// The identifier or 0, the QoS and the packet id of each PUBLISH.
fn copies(out: &[Out]) -> Vec<(u32, Qos, u16)> {
    let mut found = Vec::new();
    for delivery in deliveries(out) {
        assert!(delivery.subscription_ids.len() <= 1, "{delivery:?}");
        found.push((
            delivery.subscription_ids.first().copied().unwrap_or(0),
            delivery.qos,
            delivery.packet_id,
        ));
    }
    found
}

fn outcomes(out: &[Out]) -> Vec<Outcome> {
    receipts(out).into_iter().map(|(_, outcome, _)| outcome).collect()
}

/// [MQTT-3.8.4-8], [MQTT-3.3.1-12], [MQTT-3.3.1-13].
#[test]
fn each_copy_has_the_qos_and_the_retain_flag_of_its_subscription() {
    let mut bound = passing(&[(1, QOS0), (2, QOS1), (3, QOS2)]);
    bound.subscriptions[1].options.retain_as_published = true;
    let mut terminal = live(connect(V5), bound);
    let out = terminal.queue(queued(1, Arc::new(Message { retain: true, ..(*message(QOS2)).clone() })));
    assert_eq!(copies(&out), [(1, QOS0, 0), (2, QOS1, 2), (3, QOS2, 3)]);
    assert_eq!(deliveries(&out).iter().map(|it| it.retain).collect::<Vec<_>>(), [false, true, false]);
    assert_eq!(copies(&terminal.push(2)), [(1, QOS0, 0), (3, QOS1, 5), (2, QOS1, 6)]);
}

#[test]
fn subscriptions_with_the_same_identifier_or_none_share_a_copy() {
    let mut terminal = live(connect(V5), passing(&[(0, QOS0), (0, QOS1), (7, QOS1), (7, QOS0)]));
    assert_eq!(copies(&terminal.push(1)), [(7, QOS1, 1), (0, QOS1, 2)]);
}

#[test]
fn mqtt_3_identity_pushes_and_shares_get_one_copy() {
    let both = [(1, QOS1), (2, QOS1)];
    assert_eq!(copies(&live(connect(V311), passing(&both)).push(1)), [(0, QOS1, 1)]);
    let mut terminal = live(connect(V5), passing(&both));
    assert_eq!(copies(&terminal.queue(identity(1, QOS1))), [(0, QOS1, 1)]);
    assert_eq!(copies(&terminal.queue(shared(2, QOS1))), [(0, QOS1, 2)]);
}

#[test]
fn a_push_is_delivered_when_every_copy_is_acknowledged() {
    for (first, second) in [(1, 2), (2, 1)] {
        let mut terminal = live(connect(V5), passing(&[(1, QOS1), (2, QOS1)]));
        terminal.push(1);
        assert!(terminal.puback(first).is_empty());
        assert_eq!(terminal.puback(second), [receipt(1, Outcome::Delivered)]);
        assert_eq!(terminal.session.in_flight().count(), 0);
    }
}

#[test]
fn a_push_with_a_refused_copy_counts_as_sent() {
    let mut terminal = live(connect(V5), passing(&[(1, QOS1), (2, QOS1)]));
    terminal.push(1);
    assert!(
        terminal.send(Packet::PubAck(Ack { packet_id: 1, reason: Reason::UNSPECIFIED_ERROR })).is_empty()
    );
    assert_eq!(terminal.puback(2), [receipt(1, Outcome::Sent)]);
}

/// [MQTT-3.3.4-9].
#[test]
fn with_receive_maximum_1_all_copies_precede_the_next_push() {
    let mut terminal = live(window_of(1), passing(&[(1, QOS1), (2, QOS1)]));
    assert_eq!(copies(&terminal.push(1)), [(2, QOS1, 1)]);
    assert!(terminal.queue(urgent(identity(2, QOS1))).is_empty());
    let out = terminal.puback(1);
    assert_eq!((copies(&out), outcomes(&out)), (vec![(1, QOS1, 2)], vec![]));
    let out = terminal.puback(2);
    assert_eq!((copies(&out), outcomes(&out)), (vec![(0, QOS1, 3)], vec![Outcome::Delivered]));
}

#[test]
fn copies_that_begin_ahead_leave_room_for_the_push_in_front_of_them() {
    let mut terminal = live(window_of(2), persistent(&[(1, QOS2), (2, QOS2), (3, QOS2)]));
    terminal.room = 0;
    terminal.queue(identity(1, QOS1));
    assert!(terminal.queue(queued(2, message(QOS2))).is_empty());
    terminal.room = ROOM;
    let out = terminal.writable();
    assert_eq!((copies(&out), steps(&out).len()), (vec![(0, QOS1, 1)], 3));
}

#[test]
fn a_qos_0_push_is_sent_once_and_its_copies_wait_for_room() {
    let mut terminal = live(connect(V5), passing(&[(1, QOS1), (2, QOS1), (3, QOS1)]));
    terminal.room = 1;
    let out = terminal.queue(queued(1, message(QOS0)));
    assert_eq!((copies(&out), outcomes(&out)), (vec![(3, QOS0, 0)], vec![Outcome::Sent]));
    let out = terminal.writable();
    assert_eq!((copies(&out), outcomes(&out)), (vec![(2, QOS0, 0)], vec![]));
    assert!(outcomes(&terminal.lose()).is_empty(), "the push must not count as dropped too");
}

#[test]
fn no_message_without_status_overtakes_the_copies_of_an_earlier_one() {
    let mut terminal = live(connect(V5), passing(&[(1, QOS0), (2, QOS0)]));
    terminal.room = 1;
    let (both, one) = (message(QOS0), message_on("news/old", QOS0));
    assert_eq!(
        terminal.session.offer_untracked(terminal.at(), &both, false, Matching::Any, None),
        OfferResult::Later
    );
    let out = terminal.answer(|session, at, out| {
        session.queue_untracked(at, &both, (false, Matching::Any), (Order::behind(PushId(0)), None), out)
    });
    assert_eq!(copies(&out), [(2, QOS0, 0)]);
    assert_eq!(
        terminal.session.offer_untracked(terminal.at(), &one, false, Matching::Any, None),
        OfferResult::Later
    );
    let out = terminal.writable();
    assert_eq!((copies(&out), outcomes(&out)), (vec![(1, QOS0, 0)], vec![]));
    expect_delivery(terminal.session.offer_untracked(terminal.at(), &one, false, Matching::Any, None));
}

#[test]
fn without_a_lease_the_copies_of_a_qos_0_message_are_written_but_no_push() {
    let mut terminal = live(connect(V5), passing(&[(1, QOS0), (2, QOS0)]));
    terminal.room = 0;
    let (both, one) = (message(QOS0), message_on("news/old", QOS0));
    let out = terminal.answer(|session, at, out| {
        session.queue_untracked(at, &both, (false, Matching::Any), (Order::behind(PushId(0)), None), out)
    });
    assert!(copies(&out).is_empty());
    assert!(copies(&terminal.queue(queued(1, message(QOS0)))).is_empty());
    terminal.room = 1_000;
    let out = terminal.answer(|session, at, out| session.handle_writable_without_lease(at, out));
    assert_eq!((copies(&out), outcomes(&out)), (vec![(2, QOS0, 0), (1, QOS0, 0)], vec![]));
    expect_delivery(terminal.session.offer_untracked(terminal.at(), &one, false, Matching::Any, None));
}

#[test]
fn without_a_lease_a_qos_0_message_waits_only_for_the_pushes_that_it_follows() {
    for (after, written) in [(1, 2), (2, 0)] {
        let mut terminal = live(connect(V5), passing(&[(1, QOS1), (2, QOS1)]));
        terminal.room = 0;
        terminal.push(2);
        let (both, order) = (message(QOS0), Order::behind(PushId(after)));
        terminal.answer(|session, at, out| {
            session.queue_untracked(at, &both, (false, Matching::Any), (order, None), out)
        });
        terminal.room = 1_000;
        let out = terminal.answer(|session, at, out| session.handle_writable_without_lease(at, out));
        assert_eq!(copies(&out).iter().map(|copy| copy.1).collect::<Vec<_>>(), vec![QOS0; written]);
        assert_eq!(copies(&terminal.writable()).len(), 4 - written);
    }
}

/// [MQTT-4.6.0-5].
#[test]
fn a_qos_0_message_that_waits_for_a_retained_one_passes_no_push() {
    let mut terminal = live(connect(V5), persistent(&[(1, QOS2)]));
    terminal.session.support_order(true);
    let begin = step(&terminal.queue(queued(2, message(QOS2))));
    let out = terminal.subscribed(vec![subscription("other", QOS1, SubscriptionOptions::default())]);
    let Some(&Action::Retained { request: asked, .. }) = out.last() else { panic!("{out:?}") };
    let (other, order) = (message_on("other", QOS0), Order::behind(PushId(1)));
    terminal.answer(|session, at, out| {
        session.queue_untracked(at, &other, (false, Matching::Any), (order, None), out)
    });
    let kept = RetainedPublish { id: PushId::retained(1), message: Arc::clone(&other), expires_at_ms: None };
    let mut out =
        terminal.answer(|session, at, out| session.handle_retained(at, asked, Ok((vec![kept], None)), out));
    out.extend(terminal.recorded(begin));
    let written: Vec<_> = deliveries(&out).iter().map(|it| (it.qos, it.retain)).collect();
    assert_eq!(written, [(QOS2, false), (QOS0, true), (QOS0, false)]);
}

/// [MQTT-3.1.2-24].
#[test]
fn a_push_is_dropped_for_its_size_only_if_no_copy_was_written() {
    let large = Arc::new(Message { payload: vec![0; 100].into(), ..(*message(QOS1)).clone() });
    // The copies have 117 and 120 bytes.
    for (len_max, written, outcome) in
        [(116, 0, Outcome::Dropped(DropReason::TooLarge)), (119, 1, Outcome::Sent)]
    {
        let connect = connect_with(|properties| properties.packet_len_max = Some(len_max));
        let mut terminal = live(connect, passing(&[(1, QOS0), (200, QOS1)]));
        let out = terminal.queue(queued(1, Arc::clone(&large)));
        assert_eq!((copies(&out).len(), outcomes(&out)), (written, vec![outcome]));
        assert_eq!(terminal.session.in_flight().count(), 0);
    }
}

#[test]
fn a_push_that_is_withdrawn_before_its_first_copy_is_not_written() {
    let mut terminal = live(connect(V5), persistent(&[(1, QOS2), (2, QOS2)]));
    terminal.queue(queued(1, message(QOS2)));
    let out = terminal.withdraw(1);
    assert_eq!(outcomes(&out), [Outcome::NotWritten]);
    assert_eq!(steps(&out).iter().map(|step| step.1).collect::<Vec<_>>(), [Step::Complete; 2]);
}

#[test]
fn a_push_that_is_withdrawn_between_its_copies_is_sent_and_goes_no_further() {
    let mut terminal = live(window_of(1), passing(&[(1, QOS1), (2, QOS1)]));
    terminal.push(1);
    assert_eq!(terminal.withdraw(1), [receipt(1, Outcome::Sent)]);
    assert!(terminal.puback(1).is_empty());
}

#[test]
fn a_push_that_is_withdrawn_after_its_last_copy_waits_for_the_acknowledgements() {
    let mut terminal = live(connect(V5), passing(&[(1, QOS1), (2, QOS1)]));
    terminal.push(1);
    assert!(terminal.withdraw(1).is_empty());
    terminal.puback(1);
    terminal.now = EdgeMs(u64::from(WITHDRAWN_ACK_WAIT_S) * 1_000);
    assert_eq!(terminal.withdraw(1), [receipt(1, Outcome::Sent)]);
    assert_eq!(terminal.puback(2), [receipt(1, Outcome::Delivered)]);
}

#[test]
fn a_push_that_expires_between_its_copies_is_sent_and_goes_no_further() {
    let mut terminal = live(window_of(1), passing(&[(1, QOS1), (2, QOS1)]));
    terminal.queue(expiring(EdgeMs(500), queued(1, message(QOS1))));
    terminal.now = EdgeMs(500);
    assert_eq!(terminal.puback(1), [receipt(1, Outcome::Sent)]);
}

#[test]
fn a_connection_that_ends_between_copies_leaves_the_push_unacknowledged() {
    let mut terminal = live(window_of(1), persistent(&[(1, QOS1), (2, QOS1)]));
    terminal.push(1);
    terminal.room = 0;
    terminal.puback(1);
    let out = terminal.lose();
    assert_eq!(outcomes(&out), [Outcome::Unacknowledged]);
    assert_eq!(
        closed(&out).unacknowledged,
        Some(vec![Unacknowledged { packet_id: 2, push: PushId(1), target: NO }])
    );
}

#[test]
fn a_qos_2_copy_gets_its_pubrel_when_the_earlier_copies_are_acknowledged() {
    let mut terminal = live(connect(V5), persistent(&[(1, QOS1), (2, QOS2)]));
    let begun = terminal.queue(queued(1, message(QOS2)));
    assert!(copies(&begun).is_empty());
    assert_eq!(copies(&terminal.recorded(step(&begun))), [(1, QOS1, 1), (2, QOS2, 2)]);
    assert!(terminal.pubrec(2).is_empty());
    let out = terminal.puback(1);
    assert_eq!((&out[0], steps(&out)[0].1), (&receipt(1, Outcome::Delivered), Step::Receive));
}

/// [MQTT-4.4.0-1].
#[test]
fn a_resumed_session_repeats_the_qos_1_copies_and_the_open_qos_2_copies() {
    let bound = persistent(&[(1, QOS2), (2, QOS2), (3, QOS2), (4, QOS1), (5, QOS0)]);
    let outbound = vec![
        row(u16::MAX - 1, OutboundStage::Received),
        row(1, OutboundStage::Begun),
        row(u16::MAX, OutboundStage::Begun),
    ];
    let (_, out) = resumed(connect(V5), Bound { outbound, ..bound });
    assert_eq!(copies(&out), [(4, QOS1, 2), (2, QOS2, u16::MAX), (1, QOS2, 1)]);
}

#[test]
fn a_push_whose_exchanges_a_recall_has_ended_is_sent_and_repeats_no_copy() {
    for now in [&[(1, QOS1), (2, QOS2)][..], &[(1, QOS1), (2, QOS1)], &[(2, QOS2)]] {
        let outbound = vec![row(2, OutboundStage::Received), row(1, OutboundStage::Sent)];
        let (mut terminal, out) = resumed(connect(V5), Bound { outbound, ..persistent(now) });
        assert!(copies(&out).is_empty(), "{now:?}");
        assert_eq!(outcomes(&out), [Outcome::Sent]);
        assert_eq!(closed(&terminal.lose()).unacknowledged, Some(Vec::new()));
    }
}

#[test]
fn a_resumed_exchange_whose_subscription_is_gone_ends_without_a_publish() {
    let outbound = vec![row(1, OutboundStage::Begun), row(2, OutboundStage::Begun)];
    let (mut terminal, out) = resumed(connect(V5), Bound { outbound, ..persistent(&[(1, QOS2)]) });
    assert_eq!((copies(&out), steps(&out)[0].1), (vec![(1, QOS2, 2)], Step::Receive));
    assert_eq!(outcomes(&terminal.pubrec(2)), [Outcome::Delivered]);
}

#[test]
fn a_resumed_copy_keeps_its_identifier_however_the_subscriptions_have_changed() {
    let copy = |packet_id, identifier, place| row(packet_id, OutboundStage::BegunCopy { identifier, place });
    // The terminal has the copy for 3.
    for now in [&[(2, QOS2), (3, QOS2)][..], &[(1, QOS2), (3, QOS1)], &[(0, QOS2), (1, QOS0)], &[]] {
        let outbound = vec![copy(2, 2, CopyPlace::Middle), copy(3, 1, CopyPlace::Last)];
        let (_, out) = resumed(connect(V5), Bound { outbound, ..persistent(now) });
        assert_eq!(copies(&out), [(2, QOS2, 2), (1, QOS2, 3)], "{now:?}");
    }
    let outbound = vec![copy(2, 2, CopyPlace::Only)];
    let (_, out) = resumed(connect(V5), Bound { outbound, ..persistent(&[(1, QOS2), (2, QOS1), (3, QOS1)]) });
    assert_eq!(copies(&out), [(3, QOS1, 3), (2, QOS2, 2)]);
}

#[test]
fn a_resumed_copy_does_not_deliver_a_push_whose_other_copies_were_abandoned() {
    let granted = vec![(1, QOS2), (2, QOS2), (3, QOS2)];
    let mut terminal = live(window_of(1), persistent(&granted));
    let begun = terminal.queue(queued(1, message(QOS2)));
    assert_eq!(copies(&terminal.recorded(steps(&begun)[0].2.unwrap())), [(3, QOS2, 1)]);
    let withdrawn = terminal.withdraw(1);
    assert_eq!(outcomes(&withdrawn), [Outcome::Sent]);
    let ends: Vec<_> = withdrawn.into_iter().filter(|action| matches!(action, Action::Step { .. })).collect();
    let mut world = World { granted, uncommitted: VecDeque::from([begun]), ..World::default() };
    world.commit();
    assert_eq!(ends.len(), 2);
    // The edge may be lost when only some of the steps are committed.
    for end in ends {
        world.uncommitted.push_back(vec![end]);
        world.commit();
        let bound = Bound { outbound: world.rows.clone(), ..persistent(&world.granted) };
        let (mut terminal, out) = resumed(connect(V5), bound);
        let answers: Vec<_> = copies(&out).into_iter().flat_map(|copy| terminal.pubrec(copy.2)).collect();
        assert_eq!(outcomes(&answers), [Outcome::Sent]);
    }
}

#[test]
fn a_resumed_qos_2_copy_is_written_once_and_does_not_deliver_a_refused_push() {
    let refusal = Ack { packet_id: 1, reason: Reason::UNSPECIFIED_ERROR };
    for (qos, refusal) in [(QOS1, Packet::PubAck(refusal)), (QOS2, Packet::PubRec(refusal))] {
        let mut terminal = live(connect(V5), persistent(&[(2, qos), (1, QOS2)]));
        let begun = terminal.queue(queued(1, message(QOS2)));
        assert_eq!(copies(&terminal.recorded(steps(&begun)[0].2.unwrap())), [(2, qos, 1), (1, QOS2, 2)]);
        let refused = terminal.send(refusal);
        assert_eq!(steps(&refused)[0], (2, Step::MarkIncomplete, None));
        // A push that is sent would be resumed without its PUBLISH.
        assert_eq!(outcomes(&terminal.lose()), [Outcome::Unacknowledged]);
        let mut world = World { uncommitted: VecDeque::from([begun, refused]), ..World::default() };
        world.commit();
        world.commit();
        let bound = Bound { outbound: world.rows, ..persistent(&[(1, QOS2)]) };
        let (mut terminal, out) = resumed(connect(V5), bound);
        assert_eq!(copies(&out), [(1, QOS2, 2)]);
        let out = terminal.pubrec(2);
        assert_eq!((outcomes(&out), steps(&out)[0].1), (vec![Outcome::Sent], Step::Receive));
    }
}

#[test]
fn a_resumed_qos_1_push_repeats_its_refused_copy_too() {
    let subscriptions = [(1, QOS1), (2, QOS1)];
    let mut terminal = live(connect(V5), persistent(&subscriptions));
    terminal.push(1);
    terminal.send(Packet::PubAck(Ack { packet_id: 1, reason: Reason::UNSPECIFIED_ERROR }));
    assert_eq!(outcomes(&terminal.lose()), [Outcome::Unacknowledged]);

    let mut terminal =
        Terminal::new(SessionConfig { copy_per_subscription: true, ..SessionConfig::default() });
    terminal.connect(connect(V5));
    terminal.authenticate();
    let bound = Bound { outbound: vec![row(2, OutboundStage::Sent)], ..persistent(&subscriptions) };
    assert_eq!(copies(&terminal.resume(bound, vec![queued(1, message(QOS1))])).len(), 2);
    assert_eq!(outcomes(&terminal.puback(2)), []);
}

#[test]
fn a_single_qos_2_copy_is_recorded_with_its_identifier() {
    let out = live(connect(V5), persistent(&[(7, QOS2)])).queue(queued(1, message(QOS2)));
    assert_eq!(steps(&out)[0].1, Step::BeginCopy { push: PushId(1), identifier: 7, place: CopyPlace::Only });
}

#[test]
fn a_push_whose_only_copy_is_refused_is_dropped() {
    let mut terminal = live(connect(V5), persistent(&[(7, QOS2)]));
    let begun = terminal.queue(queued(1, message(QOS2)));
    assert_eq!(copies(&terminal.recorded(step(&begun))), [(7, QOS2, 1)]);
    let out = terminal.send(Packet::PubRec(Ack { packet_id: 1, reason: Reason::UNSPECIFIED_ERROR }));
    assert_eq!(outcomes(&out), [Outcome::Dropped(DropReason::Refused)]);
    assert_eq!(steps(&out)[0].1, Step::Complete);
}

#[test]
fn a_resumed_retained_message_reaches_each_subscription_with_one_identifier() {
    let outbound = vec![Outbound { push: PushId::retained(4), ..row(1, OutboundStage::Begun) }];
    let (_, out) = resumed(connect(V5), Bound { outbound, ..persistent(&[(1, QOS2), (2, QOS2)]) });
    assert_eq!(copies(&out), [(2, QOS1, 2), (1, QOS2, 1)]);
    assert!(deliveries(&out).iter().all(|delivery| delivery.retain));
}

const PUSHES: u64 = 3;

#[derive(Clone, Copy, Debug)]
enum Event {
    /// The oldest output of the session is committed.
    Commit,
    /// The terminal reads a packet.
    Down,
    /// The session reads a packet.
    Up,
    /// The connection is lost with its packets; a lost edge also loses what is not committed.
    Lost { edge: bool },
}

/// A persistent session that is owed [`PUSHES`] pushes with QoS 2, its log, and a terminal that follows section 4.3.
#[derive(Default)]
struct World {
    granted: Vec<(u32, Qos)>,
    window: u16,
    uncommitted: VecDeque<Vec<Out>>,
    rows: Vec<Outbound>,
    delivered: BTreeSet<u64>,
    down: VecDeque<Out>,
    up: VecDeque<Packet>,
    /// The packet ids that count against the Receive Maximum.
    written: BTreeSet<u16>,
    /// The QoS 2 packet ids that the terminal holds until PUBREL.
    taken: BTreeSet<u16>,
    /// How often the application got each push with each identifier.
    received: BTreeMap<(u64, u32), u32>,
}

impl World {
    fn open(&mut self) -> Terminal {
        let mut outbound = self.rows.clone();
        outbound.retain(|row| row.stage != OutboundStage::Sent || !self.delivered.contains(&row.push.0));
        outbound.sort_by_key(|row| (row.stage != OutboundStage::Received, row.push));
        let (mut terminal, out) =
            resumed(window_of(self.window), Bound { outbound, ..persistent(&self.granted) });
        self.observe(out);
        let pending = (1..=PUSHES).filter(|push| !self.delivered.contains(push));
        let page: Vec<_> = pending.map(|push| Queued { dup: true, ..queued(push, message(QOS2)) }).collect();
        self.observe(terminal.answer(|session, at, out| session.handle_owed(at, page, true, out)));
        terminal
    }

    fn apply(&mut self, terminal: &mut Terminal, event: Event) {
        match event {
            Event::Commit => {
                for request in self.commit() {
                    self.observe(terminal.recorded(request));
                }
            }
            Event::Down => self.read(),
            Event::Up => {
                let Some(packet) = self.up.pop_front() else { return };
                if let Packet::PubAck(over) | Packet::PubComp(over) = &packet {
                    self.written.remove(&over.packet_id);
                }
                self.observe(terminal.send(packet));
            }
            Event::Lost { edge } => {
                if !edge {
                    self.leave(closed(&terminal.lose()));
                }
                self.uncommitted.clear();
                self.down.clear();
                self.up.clear();
                self.written.clear();
                *terminal = self.open();
            }
        }
    }

    fn leave(&mut self, close: Close) {
        while !self.uncommitted.is_empty() {
            self.commit();
        }
        self.rows.retain(|row| row.stage != OutboundStage::Sent);
        for Unacknowledged { packet_id, push, .. } in close.unacknowledged.into_iter().flatten() {
            self.rows.push(Outbound { push, ..row(packet_id, OutboundStage::Sent) });
        }
    }

    /// Returns the requests that are answered.
    fn commit(&mut self) -> Vec<RequestNo> {
        let out = self.uncommitted.pop_front().unwrap_or_default();
        for (push, outcome, _) in receipts(&out) {
            assert_eq!(outcome, Outcome::Delivered);
            self.delivered.insert(push);
        }
        for (packet_id, step, _) in steps(&out) {
            let before = self.rows.extract_if(.., |row| row.packet_id == packet_id).last();
            self.rows.extend(match step {
                Step::Begin { push, .. } => Some(Outbound { push, ..row(packet_id, OutboundStage::Begun) }),
                Step::BeginCopy { push, identifier, place } => {
                    Some(Outbound { push, ..row(packet_id, OutboundStage::BegunCopy { identifier, place }) })
                }
                Step::Receive => before.map(|row| Outbound { stage: OutboundStage::Received, ..row }),
                Step::Complete => None,
                Step::MarkIncomplete => before.map(|row| match row.stage {
                    OutboundStage::BegunCopy { identifier, place } => Outbound {
                        stage: OutboundStage::BegunCopy { identifier, place: place.incomplete() },
                        ..row
                    },
                    _ => row,
                }),
            });
        }
        steps(&out).into_iter().filter_map(|(_, _, request)| request).collect()
    }

    fn read(&mut self) {
        match self.down.pop_front() {
            Some(Action::Deliver(Delivery { id, qos, packet_id, subscription_ids, .. })) => {
                if qos != QOS2 || self.taken.insert(packet_id) {
                    *self.received.entry((id.0, subscription_ids[0])).or_default() += 1;
                }
                self.up.extend(match qos {
                    Qos::AtMostOnce => None,
                    Qos::AtLeastOnce => Some(Packet::PubAck(ack(packet_id))),
                    Qos::ExactlyOnce => Some(Packet::PubRec(ack(packet_id))),
                });
            }
            Some(Action::Send(Packet::PubRel(pubrel))) => {
                self.taken.remove(&pubrel.packet_id);
                self.up.push_back(Packet::PubComp(ack(pubrel.packet_id)));
            }
            _ => {}
        }
    }

    fn observe(&mut self, out: Vec<Out>) {
        for (_, _, packet_id) in copies(&out).into_iter().filter(|copy| copy.1 != QOS0) {
            assert!(self.written.insert(packet_id) && self.written.len() <= usize::from(self.window));
        }
        let (packets, rest): (Vec<_>, Vec<_>) =
            out.into_iter().partition(|action| matches!(action, Action::Deliver(_) | Action::Send(_)));
        self.down.extend(packets);
        self.uncommitted.extend(Some(rest).filter(|rest| !rest.is_empty()));
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => Just(Event::Commit),
        8 => Just(Event::Down),
        8 => Just(Event::Up),
        1 => any::<bool>().prop_map(|edge| Event::Lost { edge }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn whatever_is_lost_each_copy_keeps_the_promise_of_its_qos(
        others in prop::collection::vec(prop_oneof![Just(QOS0), Just(QOS1), Just(QOS2)], 1..5),
        window in 1..8u16,
        events in prop::collection::vec(event(), 0..200),
    ) {
        let granted = (1u32..).zip(others.into_iter().chain([QOS2])).collect();
        let mut world = World { granted, window, ..World::default() };
        let mut terminal = world.open();
        let healing = [Event::Commit, Event::Down, Event::Up].repeat(500);
        for event in events.into_iter().chain(healing) {
            world.apply(&mut terminal, event);
        }
        assert_eq!(world.delivered.len() as u64, PUSHES);
        assert!(world.rows.iter().all(|row| row.stage == OutboundStage::Sent), "{:?}", world.rows);
        for push in 1..=PUSHES {
            for &(identifier, qos) in &world.granted {
                let times = world.received.get(&(push, identifier)).copied().unwrap_or(0);
                let is_kept = (times >= 1 || qos == QOS0) && (times <= 1 || qos == QOS1);
                assert!(is_kept, "push {push} came {times} times for {identifier} with {qos:?}");
            }
        }
    }
}
