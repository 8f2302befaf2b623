//! Tests which unrecorded pushes are sent to a resumed session before a QoS 2 delivery.

use super::{
    quiet_hours::{MORNING_MS, begin_night},
    *,
};

fn push_with(w: &mut World, qos: Qos, urgent: bool, ttl_ms: u64) -> PushId {
    let mut push = AcceptPush { ttl_ms, ..accept(terminals(&["tv-1"]), qos) };
    push.options.urgent = urgent;
    w.apply(CommandBody::AcceptPush(push));
    w.tables.applied().last_push
}

fn begin_and_leave(w: &mut World, client: &Client, push: PushId) {
    let step = Step::Begin { push, target: client.no() };
    w.step(client.link, ExchangeStep { no: client.no(), bind_no: client.bind_no, packet_id: 1, step });
    w.unbind_with(client, 86_400, WillFate::Discard, Vec::new());
    w.take(client.link);
}

fn resumed(w: &mut World, link: LinkId) -> Vec<(PushId, OutboundStage)> {
    let client = w.connect(link, w.persistent("tv-1"));
    client.bound.outbound.iter().map(|it| (it.push, it.stage)).collect()
}

#[test]
fn the_exchange_of_a_purged_urgent_push_ends_and_brings_no_ordinary_push_with_qos_1() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let link = w.link_edge(1);
    let client = w.connect(link, w.persistent("tv-1"));
    push_with(&mut w, Qos::ExactlyOnce, false, MORNING_MS);
    let urgent = push_with(&mut w, Qos::ExactlyOnce, true, 10_000);
    begin_and_leave(&mut w, &client, urgent);
    w.pass(11_000);
    w.apply(CommandBody::ExpirePushes { pushes: vec![(urgent, TerminalSet::new())] });
    w.apply(CommandBody::PurgePushes { settled_before_ms: w.now.log_ms + 1_000, limit: 256 });
    assert!(w.tables.push(urgent).is_none());
    assert_eq!(resumed(&mut w, link), [(urgent, OutboundStage::Received)]);
}

#[test]
fn a_qos_2_push_that_was_overtaken_in_quiet_hours_is_not_resumed_with_qos_1_nor_passed_by_later_ones() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    w.register(&["tv-1"]);
    let link = w.link_edge(1);
    let mut client = w.connect(link, w.persistent("tv-1"));
    w.subscribe(&mut client, "news", Qos::ExactlyOnce);
    begin_night(&mut w);
    for qos in [Qos::ExactlyOnce, Qos::AtLeastOnce] {
        push_with(&mut w, qos, false, 9 * MORNING_MS);
    }
    let message = AcceptPush { ttl_ms: 9 * MORNING_MS, ..accept(Audience::Topic, Qos::ExactlyOnce) };
    w.apply(CommandBody::AcceptPush(message));
    let message = w.tables.applied().last_push;
    assert!(!w.tables.obeys_quiet_hours(message));
    begin_and_leave(&mut w, &client, message);
    w.now.log_ms = MORNING_MS;
    assert_eq!(resumed(&mut w, link), [(message, OutboundStage::Begun)]);
}
