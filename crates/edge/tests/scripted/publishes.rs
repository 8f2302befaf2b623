//! Tests how retained messages, QoS 2 messages and PUBRELs reach the leader.

use cluster_proto::{
    Level, Qos,
    link::{LeaderControl, PublishBody, PublishOptions, PublishOutcome, Published, Subscription},
};
use net::link::FromLeader;

use super::script::{Script, Terminal};

const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;

/// Returns an MQTT 3.1.1 client with a persistent session, in a cluster of this level.
fn publisher(level: Level) -> (Script, Terminal) {
    let mut script = Script::new();
    script.tell(FromLeader::Control(LeaderControl::Level(level)));
    let held = Subscription { filter: "t".to_owned(), qos: Qos::ExactlyOnce, options: Default::default() };
    script.subscriptions = vec![held];
    let terminal = script.open(b"\x10\x10\0\x04MQTT\x04\0\0\0\0\x040001");
    assert_eq!(terminal.read(), [0x20, 2, 1, 0]);
    (script, terminal)
}

fn exactly_once(packet_id: u8) -> Vec<u8> {
    vec![0x34, 6, 0, 1, b'a', 0, packet_id, b'x']
}

fn retained(packet_id: u8) -> Vec<u8> {
    vec![0x33, 6, 0, 1, b'a', 0, packet_id, b'x']
}

fn ack(kind: u8, packet_id: u8) -> Vec<u8> {
    vec![kind, 2, 0, packet_id]
}

/// Sends packets at once, accepts every frame that they cause, and returns those frames.
fn exchange(script: &mut Script, terminal: &Terminal, packets: &[Vec<u8>]) -> Vec<PublishBody> {
    script.send(terminal, &packets.concat());
    script.run();
    let frames = std::mem::take(&mut script.publishes);
    for frame in &frames {
        script
            .tell(FromLeader::Published(Published { seq: frame.seq, result: Ok(PublishOutcome::Accepted) }));
    }
    frames.into_iter().map(|frame| frame.body).collect()
}

#[test]
fn retained_and_qos_2_messages_share_a_bundle_with_their_options() {
    let (mut script, terminal) = publisher(Level::V0_4);
    let plain = vec![0x32, 6, 0, 1, b'a', 0, 9, b'x'];
    let frames = exchange(&mut script, &terminal, &[exactly_once(1), plain, retained(2), exactly_once(3)]);
    let [PublishBody::BundleWith(_, _, options)] = &frames[..] else { panic!("{frames:?}") };
    let ids = |it: PublishOptions| (it.exchange.map(|own| own.packet_id), it.previous);
    assert_eq!(
        Vec::from_iter(options.iter().map(|it| it.map(ids))),
        [Some((Some(1), None)), None, Some((None, None)), Some((Some(3), Some(1)))]
    );
}

#[test]
fn pubrels_share_a_frame_behind_the_messages_that_came_with_them() {
    let (mut script, terminal) = publisher(Level::V0_4);
    exchange(&mut script, &terminal, &[exactly_once(1), exactly_once(2)]);
    assert_eq!(terminal.read(), [ack(PUBREC, 1), ack(PUBREC, 2)].concat());
    let frames = exchange(&mut script, &terminal, &[ack(PUBREL, 1), exactly_once(3), ack(PUBREL, 2)]);
    let [PublishBody::BundleWith(..), PublishBody::PubRels(all)] = &frames[..] else { panic!("{frames:?}") };
    assert_eq!(Vec::from_iter(all.iter().map(|it| it.packet_id)), [1, 2]);
    assert_eq!(terminal.read(), [ack(PUBREC, 3), ack(PUBCOMP, 1), ack(PUBCOMP, 2)].concat());
}

#[test]
fn below_level_9_each_of_them_travels_alone() {
    let (mut script, terminal) = publisher(Level::V0_3);
    let frames = exchange(&mut script, &terminal, &[exactly_once(1), retained(2)]);
    assert!(matches!(frames[..], [PublishBody::Push { .. }, PublishBody::Push { .. }]), "{frames:?}");
    let frames = exchange(&mut script, &terminal, &[ack(PUBREL, 1)]);
    assert!(matches!(frames[..], [PublishBody::PubRel(_)]), "{frames:?}");
}
