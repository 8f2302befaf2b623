//! Property tests: the session's invariants hold for random sequences of events from the terminal, the leader and the
//! socket.

use fabric_core::{
    mqtt::packet::Codes,
    testing::conversation::{Conversation, Input},
};
use proptest::prelude::*;

use super::support::*;

fn qos() -> impl Strategy<Value = Qos> {
    (0..3u8).prop_map(|qos| Qos::from_u8(qos).unwrap())
}

fn version() -> impl Strategy<Value = ProtocolVersion> {
    prop_oneof![Just(ProtocolVersion::V31), Just(ProtocolVersion::V311), Just(ProtocolVersion::V5)]
}

fn any_connect() -> impl Strategy<Value = Connect> {
    (version(), any::<bool>(), any::<bool>(), prop::option::of(1..5u16), prop::option::of(10..60u32))
        .prop_map(|(version, named, clean_start, receive_maximum, packet_len_max)| {
            let mut connect = Connect { clean_start, ..connect(version) };
            if !named {
                connect.client_id.clear();
            }
            connect.properties.receive_maximum = receive_maximum;
            connect.properties.packet_len_max = packet_len_max;
            connect
        })
}

fn packet() -> impl Strategy<Value = Packet> {
    // What ends a conversation is rare, so that conversations get long.
    let topic = prop_oneof![97 => Just("a/b"), 1 => Just(""), 1 => Just("a/#"), 1 => Just("$SYS/x")];
    let published_qos = prop_oneof![Just(QOS0), Just(QOS1), Just(QOS2)];
    let filter = prop_oneof![Just("a/+"), Just("#"), Just("a/#/b"), Just("$share/g/a"), Just("b")];
    let ack = (1..6u16, any::<bool>()).prop_map(|(packet_id, refused)| {
        let reason = if refused { Reason::QUOTA_EXCEEDED } else { Reason::SUCCESS };
        Ack { packet_id, reason }
    });
    let published =
        (topic, published_qos, 1..200u16, any::<bool>(), 0..200u8).prop_map(|(topic, qos, id, dup, rare)| {
            let packet_id = if qos == QOS0 { 0 } else { id };
            let topic_alias = (rare == 0).then_some(1);
            Publish { dup, retain: rare == 1, topic_alias, ..publish(qos, packet_id, topic) }
        });
    let filters = prop::collection::vec((filter.clone(), qos()), 1..4);
    prop_oneof![
        40 => published.prop_map(|publish| Packet::Publish(Box::new(publish))),
        20 => (1..6u16, filters).prop_map(|(id, filters)| subscribe(id, &filters)),
        5 => (1..6u16, prop::collection::vec(filter, 1..4)).prop_map(|(id, filters)| unsubscribe(id, &filters)),
        10 => Just(Packet::PingReq),
        5 => ack.clone().prop_map(Packet::PubAck),
        1 => ack.clone().prop_map(Packet::PubRec),
        10 => (1..200u16).prop_map(|packet_id| Packet::PubRel(Ack { packet_id, reason: Reason::SUCCESS })),
        1 => ack.prop_map(Packet::PubComp),
        1 => any_connect().prop_map(|connect| Packet::Connect(Box::new(connect))),
        1 => prop::option::of(0..9u32).prop_map(|session_expiry_s| {
            Packet::Disconnect(Box::new(Disconnect { session_expiry_s, ..Disconnect::default() }))
        }),
        1 => prop_oneof![
            Just(Packet::PingResp),
            Just(Packet::Auth(Box::default())),
            Just(Packet::ConnAck(Box::default())),
            Just(Packet::SubAck(Codes { packet_id: 1, codes: Vec::new() })),
        ],
    ]
}

fn input() -> impl Strategy<Value = Input> {
    let ttl_ms = prop::option::of(0..2_000u64);
    prop_oneof![
        10 => packet().prop_map(Input::Packet),
        25 => (0..8usize, prop_oneof![8 => Just(0u8), 1 => Just(0x97u8)])
            .prop_map(|(n, code)| Input::Answered(n, code)),
        2 => any::<bool>().prop_map(Input::Authenticated),
        2 => any::<bool>().prop_map(Input::Bound),
        30 => (0..8usize, prop::bool::weighted(0.97)).prop_map(|(n, ok)| Input::Answer(n, ok)),
        40 => (qos(), prop::bool::weighted(0.3), prop::bool::weighted(0.1), ttl_ms, prop_oneof![20 => Just(0u8), 1 => 0..200u8])
            .prop_map(|(qos, urgent, missing, ttl_ms, more)| Input::Push { qos, urgent, missing, ttl_ms, more }),
        10 => (0..80u8, any::<bool>()).prop_map(|(count, live)| Input::Owed { count, live }),
        5 => (0..20u8, any::<bool>()).prop_map(|(back, gone)| Input::Payload { back, gone }),
        5 => (0..20u8).prop_map(|back| Input::Withdraw { back }),
        3 => Just(Input::Untracked),
        10 => prop_oneof![Just(0), Just(50), Just(ROOM)].prop_map(Input::Room),
        5 => (0..1_000u64).prop_map(Input::Tick),
        1 => Just(Input::LinkLost),
        2 => Just(Input::LinkReady),
        1 => prop::bool::weighted(0.1).prop_map(|unbind| if unbind { Input::Unbind } else { Input::Untracked }),
        1 => prop::bool::weighted(0.1).prop_map(|lost| if lost { Input::Lost } else { Input::Untracked }),
    ]
}

fn conversations() -> impl Strategy<Value = Conversation> {
    (any_connect(), prop::bool::weighted(0.9), prop::collection::vec(input(), 0..300))
        .prop_map(|(connect, opened, inputs)| Conversation { connect, opened, inputs })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn any_conversation_keeps_window_order_and_receipts_right(conversation in conversations()) {
        conversation.hold();
    }
}
