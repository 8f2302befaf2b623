//! Tests of what an edge does with frames and packets that arrive together.

mod lookups;
mod publishes;
mod script;

use cluster_proto::{
    AppId, LeaderMs, Level, Message, Outcome, PushHead, PushId, PushKind, Qos, TerminalNo, TerminalSet,
    link::{
        CopyPlace, Deliver, LeaderControl, Payload, PushDelivery, Step, Subscription, SubscriptionOptions,
    },
};
use edge::Limits;
use net::link::FromLeader;

use self::script::{Script, Terminal, pubacks};

const CONNECT_V5: &[u8] = b"\x10\x11\0\x04MQTT\x05\x02\0\0\0\0\x040001";

/// The payload is the id.
fn message(id: u8) -> Message {
    Message {
        app: AppId::DEFAULT,
        kind: PushKind::Identity,
        topic: "t".to_owned(),
        qos: Qos::AtLeastOnce,
        payload: vec![id].into(),
        properties: Default::default(),
        retain: false,
        tells_expiry: false,
        publisher: None,
    }
}

fn push(id: u8, targets: &[u32]) -> Deliver {
    let head = PushHead::new(PushId(id.into()), LeaderMs(60_000));
    let targets = targets.iter().copied().map(TerminalNo).collect();
    Deliver::Push(PushDelivery { message: Some(message(id)), ..PushDelivery::new(head, targets) })
}

fn received(terminal: &Terminal) -> Vec<u8> {
    terminal.read().chunks(8).map(|publish| publish[7]).collect()
}

fn reported(script: &Script, outcome: Outcome) -> Vec<u64> {
    let all = script.receipts.iter().flat_map(|batch| &batch.items);
    all.filter(|receipt| receipt.outcome == outcome).map(|receipt| receipt.push.0).collect()
}

#[test]
fn a_connection_whose_takeover_overtakes_its_binding_is_accepted_and_then_taken_over() {
    let mut script = Script::new();
    script.early_takeovers = 1;
    let packets = script.open(CONNECT_V5).read();
    let (connack, disconnect) = packets.split_at(2 + usize::from(packets[1]));
    assert_eq!((connack[0], connack[3]), (0x20, 0), "the leader publishes its will");
    assert_eq!((disconnect[0], disconnect[2]), (0xe0, 0x8e));
}

#[test]
fn a_connection_is_refused_if_the_leader_has_stopped_waiting_for_its_takeover() {
    let mut script = Script::new();
    script.early_takeovers = 2;
    assert_eq!(script.open(CONNECT_V5).read()[3], 0x88);
}

#[test]
fn pushes_to_overlapping_audiences_keep_their_order() {
    let mut script = Script::new();
    let terminals = [1, 2, 3].map(|no| script.connect(no));
    let audiences: [&[u32]; _] = [&[1, 2], &[1, 2], &[2], &[1, 2], &[2, 3], &[2, 3], &[1, 2]];
    (1..).zip(audiences).for_each(|(id, targets)| script.deliver(push(id, targets)));
    script.run();
    assert_eq!(terminals.each_ref().map(received), [vec![1, 2, 4, 7], (1..=7).collect(), vec![5, 6]]);
}

#[test]
fn a_series_stops_at_the_window_and_a_withdrawal_finds_the_rest() {
    let mut script = Script::new();
    let [one, _other] = [1, 2].map(|no| script.connect(no));
    (1..=70).for_each(|id| script.deliver(push(id, &[1, 2])));
    script.deliver(Deliver::Withdraw { push: PushId(66), targets: TerminalSet::one(TerminalNo(1)) });
    script.run();
    assert_eq!(received(&one), Vec::from_iter(1..=64));
    script.send(&one, &pubacks(1..=3));
    script.run();
    assert_eq!(received(&one), [65, 67, 68]);
    assert_eq!(reported(&script, Outcome::NotWritten), [66]);
}

#[test]
fn acknowledgements_count_up_to_a_malformed_one_wherever_the_bytes_are_split() {
    let bytes = [pubacks([1, 9, 2]), vec![0xc0, 0], pubacks([3, 0, 4])].concat();
    for at in 0..bytes.len() {
        let mut script = Script::new();
        let terminal = script.connect(1);
        (1..=4).for_each(|id| script.deliver(push(id, &[1])));
        for part in [&[], &bytes[..at], &bytes[at..]] {
            script.send(&terminal, part);
            script.run();
        }
        assert_eq!(reported(&script, Outcome::Delivered), [1, 2, 3], "{at}");
    }
}

#[test]
fn a_bind_waits_for_the_receipts_of_its_own_terminal_but_not_for_those_of_connected_others() {
    for end in [&[][..], &[0xe0, 0]] {
        let mut script = Script::new();
        let first = script.connect(1);
        script.deliver(push(1, &[1]));
        script.run();
        script.send(&first, &pubacks([1]));
        script.connect(2);
        script.send(&first, end);
        script.connect(1);
        assert_eq!(Vec::from_iter(script.binds.iter().map(|bind| bind.after_receipts)), [0, 0, 1]);
    }
}

#[test]
fn the_messages_that_come_with_a_page_need_no_fetch() {
    let mut script = Script::new();
    script.owed = vec![(PushId(1), message(1)), (PushId(2), message(2))];
    assert_eq!(received(&script.connect(1)), [1, 2]);
}

#[test]
fn the_identifier_of_a_copy_is_recorded_only_from_level_9() {
    let push = PushId(1);
    for (level, step) in [
        (Level::V0_3, Step::Begin { push, target: TerminalNo(1) }),
        (Level::V0_4, Step::BeginCopy { push, identifier: 7, place: CopyPlace::Only }),
    ] {
        let mut limits = Limits::default();
        limits.session.copy_per_subscription = true;
        let mut script = Script::with(limits);
        script.tell(FromLeader::Control(LeaderControl::Level(level)));
        let options = SubscriptionOptions { identifier: Some(7), ..Default::default() };
        script.subscriptions = vec![Subscription { filter: "t".to_owned(), qos: Qos::ExactlyOnce, options }];
        script.owed = vec![(push, Message { kind: PushKind::Topic, qos: Qos::ExactlyOnce, ..message(1) })];
        // Resumes a session that expires after 60 s.
        script.open(b"\x10\x16\0\x04MQTT\x05\0\0\0\x05\x11\0\0\0\x3c\0\x040001");
        let steps = script.receipts.iter().flat_map(|batch| &batch.steps);
        assert_eq!(Vec::from_iter(steps.map(|it| it.step)), [step]);
    }
}

#[test]
fn a_push_id_that_a_new_leader_reuses_does_not_get_the_old_payload() {
    let mut script = Script::new();
    script.deliver(push(1, &[7, 8]));
    script.run();
    script.redirect();
    let terminal = script.connect(1);
    let head = PushHead::new(PushId(1), LeaderMs(60_000));
    script.deliver(Deliver::Push(PushDelivery::new(head, TerminalSet::one(TerminalNo(1)))));
    script.run();
    script.tell(FromLeader::Payload(Payload { push: PushId(1), message: Some(message(2)) }));
    assert_eq!(received(&terminal), [2]);
}

#[test]
fn a_fetch_is_repeated_on_a_new_link_but_not_in_a_new_incarnation() {
    let mut script = Script::new();
    script.connect(1);
    let head = PushHead::new(PushId(1), LeaderMs(60_000));
    script.deliver(Deliver::Push(PushDelivery::new(head, TerminalSet::one(TerminalNo(1)))));
    script.run();
    script.redirect();
    assert_eq!(script.fetches, [PushId(1); 2]);
    script
        .tell(FromLeader::Control(LeaderControl::Refused { reason: String::new(), incarnation_over: true }));
    script.connect(1);
    assert_eq!(script.fetches, [PushId(1); 2]);
}

#[test]
fn a_new_incarnation_fetches_a_push_that_the_last_one_was_waiting_for() {
    let mut script = Script::new();
    for fetches in [1, 2] {
        script.connect(1);
        let head = PushHead::new(PushId(1), LeaderMs(60_000));
        script.deliver(Deliver::Push(PushDelivery::new(head, TerminalSet::one(TerminalNo(1)))));
        script.run();
        assert_eq!(script.fetches.len(), fetches);
        let refusal = LeaderControl::Refused { reason: String::new(), incarnation_over: true };
        script.tell(FromLeader::Control(refusal));
    }
}

#[test]
fn every_leader_learns_the_intake_of_an_edge_even_one_that_was_isolated() {
    let mut script = Script::new();
    script.find_leader_after(1_000);
    assert_eq!(script.intakes, 2);
    script.find_leader_after(120_000);
    assert_eq!(script.intakes, 3);
}
