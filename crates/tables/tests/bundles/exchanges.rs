//! Tests the retained messages, QoS 2 messages and PUBRELs that edges bundle from level 9.

use cluster_proto::{
    AppId, Audience, Level, Message, PushId, PushKind, Qos, TerminalNo,
    command::{AcceptPush, CommandBody, Holder, QuotaChange},
    link::{Inbound, Lane, PublishOptions},
    settings::ClusterSettings,
};
use rand::{RngExt, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tables::{
    Applied, Effect, Refusal,
    world::{
        TOPICS, message, rounds,
        store::{Store, accept, connection, edge_bundle, open},
    },
};

type Published = (Message, Option<PublishOptions>);

/// Returns tables with a subscriber of `a`, and the connection and number of a publisher.
fn with_publisher() -> (Store, Holder, TerminalNo) {
    let mut store = Store::new();
    let settings = ClusterSettings { retained_max: 3, ..ClusterSettings::default() };
    store.apply(CommandBody::Raise { level: Level::V0_4, settings });
    let (subscriber, publisher) = (connection(1, 2, 1), connection(2, 1, 1));
    store.connect(open(&subscriber, 60));
    store.subscribe(&subscriber, "a");
    let no = store.connect(open(&publisher, 60)).no;
    (store, publisher, no)
}

fn exactly_once(no: TerminalNo, packet_id: u16, previous: Option<u16>) -> Published {
    let exchange = Some(Inbound { no, bind_no: 1, packet_id });
    let message = Message { qos: Qos::ExactlyOnce, ..message(PushKind::Topic, "a", Some(no)) };
    (message, Some(PublishOptions { exchange, previous, retained_ttl_ms: None }))
}

fn accepted(push: u64, repeated: bool) -> Applied {
    Applied::Accepted { push: PushId(push), audience: 1, repeated }
}

#[test]
fn a_bundled_qos_2_message_is_accepted_once_until_its_pubrel_and_only_after_its_predecessor() {
    let (mut store, publisher, no) = with_publisher();
    let first = [exactly_once(no, 1, None), exactly_once(no, 2, Some(1)), exactly_once(no, 4, Some(3))];
    let results = store.lane(&publisher, Lane::Publish, edge_bundle(&first));
    assert_eq!(results.each(), [accepted(1, false), accepted(2, false), Applied::Refused(Refusal::Stale)]);

    // The second one is from a connection that does not hold the session.
    let pubrels = [(1, 1), (9, 2)].map(|(bind_no, packet_id)| Inbound { no, bind_no, packet_id });
    assert_eq!(store.lane(&publisher, Lane::Publish, CommandBody::PubRels(pubrels.into())), Applied::Done);
    let results = store.lane(&publisher, Lane::Publish, edge_bundle(&first[..2]));
    assert_eq!(results.each(), [accepted(3, false), accepted(2, true)]);
}

#[test]
fn retained_and_qos_2_messages_share_one_hint() {
    let (mut store, publisher, no) = with_publisher();
    let retained = Message { retain: true, ..message(PushKind::Topic, "a", None) };
    let messages = [(retained, Some(PublishOptions::default())), exactly_once(no, 1, None)];
    store.lane(&publisher, Lane::Publish, edge_bundle(&messages));
    let hinted = store.effects.iter().filter_map(|effect| match effect {
        Effect::Direct(all) => Some(all.pushes.len()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(hinted), [2]);
    assert_eq!(store.tables.retained_len(AppId::DEFAULT), 1);
}

#[test]
fn bundles_have_the_results_of_a_command_for_each_message_and_pubrel() {
    for seed in rounds(2, 0..10) {
        let mut rng = StdRng::seed_from_u64(seed);
        let [(mut bundled, publisher, no), (mut single, ..)] = [(); 2].map(|()| with_publisher());
        let change = QuotaChange { stored_bytes: Some(3_000), ..QuotaChange::default() };
        for store in [&mut bundled, &mut single] {
            store.apply(CommandBody::SetQuotas { app: AppId::DEFAULT, change });
        }
        for _ in 0..60 {
            let messages: Vec<_> = (0..rng.random_range(1..7)).map(|_| published(&mut rng, no)).collect();
            let expected: Vec<_> =
                messages.iter().map(|it| single.lane(&publisher, Lane::Publish, alone(it))).collect();
            let results = bundled.lane(&publisher, Lane::Publish, edge_bundle(&messages));
            assert_eq!(results.each(), expected, "seed {seed}");

            let pubrels: Vec<_> = (0..rng.random_range(1..4)).map(|_| inbound(&mut rng, no)).collect();
            for exchange in &pubrels {
                single.lane(&publisher, Lane::Publish, CommandBody::PubRel(*exchange));
            }
            bundled.lane(&publisher, Lane::Publish, CommandBody::PubRels(pubrels));
        }
        for id in (1..400).map(PushId::retained) {
            assert_eq!(bundled.tables.retained_by_id(id), single.tables.retained_by_id(id), "seed {seed}");
        }
        assert_eq!(bundled.tables.app_record(AppId::DEFAULT), single.tables.app_record(AppId::DEFAULT));
        let resume = |store: &mut Store| store.connect(open(&connection(2, 1, 5), 60)).inbound;
        assert_eq!(resume(&mut bundled), resume(&mut single), "seed {seed}");
    }
}

/// Now and then of a connection that does not hold the session.
fn inbound(rng: &mut impl RngExt, no: TerminalNo) -> Inbound {
    Inbound { no, bind_no: 1 + u64::from(rng.random_ratio(1, 10)), packet_id: rng.random_range(1..6) }
}

fn published(rng: &mut impl RngExt, no: TerminalNo) -> Published {
    let retain: bool = rng.random();
    let exchange = rng.random_bool(0.6).then(|| inbound(rng, no));
    let previous = rng.random_bool(0.3).then(|| rng.random_range(1..6));
    let retained_ttl_ms = (retain && rng.random_bool(0.5)).then_some(4_000);
    let payload = vec![b'x'; rng.random_range(0..3_usize) * 20].into();
    let message = Message { retain, payload, ..message(PushKind::Topic, TOPICS.choose(rng).unwrap(), None) };
    (
        message,
        (retain || exchange.is_some()).then_some(PublishOptions { exchange, previous, retained_ttl_ms }),
    )
}

fn alone((message, options): &Published) -> CommandBody {
    let options = options.unwrap_or_default();
    let PublishOptions { exchange, retained_ttl_ms, .. } = options;
    let push = AcceptPush { exchange, retained_ttl_ms, ..accept(message.clone(), Audience::Topic) };
    match options.previous_exchange() {
        Some(previous) => CommandBody::AfterExchange(previous, Box::new(CommandBody::AcceptPush(push))),
        None => CommandBody::AcceptPush(push),
    }
}
