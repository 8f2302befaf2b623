//! The order of one publisher's messages, and its flow control, under quotas, faults and settings.

use conformance_tests::{
    build::{Publish, Will},
    packet::PUBACK,
};

use super::*;

#[test]
fn a_retained_message_that_a_quota_refuses_is_delivered_in_its_turn() {
    for quota in ["cluster settings --retained-max 0", "app update default --pushes-per-s 1"] {
        let site = Site::new();
        site.text(quota);
        let [mut subscriber, mut publisher] = ["a", "b"].map(|id| site.open(EDGE, &site.terminal(id)));
        subscriber.subscribe("state", 1);
        let texts: Vec<_> = (0..200).map(|n| n.to_string()).collect();
        let message = |(n, text): (usize, &String)| match n % 2 {
            0 => Publish::new("state", text).retain().bytes(V5),
            _ => Publish::new("state", text).bytes(V5),
        };
        publisher.send(&texts.iter().enumerate().flat_map(message).collect::<Vec<_>>());
        assert_eq!(texts.iter().map(|_| subscriber.take().text()).collect::<Vec<_>>(), texts, "{quota}");
    }
}

#[test]
fn what_a_paused_edge_reads_late_does_not_follow_the_will_and_the_next_connection() {
    let site = Site::with_edges(2);
    let mut watcher = site.open(EDGE + 1, &site.terminal("watcher"));
    watcher.subscribe("state", 1);
    let connect = site.terminal("node").will(Will::new("state", "death").qos(1));
    let mut old = site.open(EDGE, &connect);
    let mut nodes = site.nodes.alone();
    nodes.pause(EDGE);
    let mut new = site.open(EDGE + 1, &connect);
    new.retain("state", "birth", 1);
    old.send(&Publish::new("state", "late").qos(1, 1).retain().bytes(V5));
    drop(nodes);
    old.raw_until_closed();
    site.open(EDGE, &site.terminal("last")).publish("state", "end", 1);
    assert_eq!(watcher.texts_until("end"), ["death", "birth"]);
}

#[test]
fn without_ordered_qos0_a_retained_message_needs_no_leader() {
    let site = Site::start_with_mqtt(1, Doors::default(), "", "ordered_qos0 = false");
    let [mut subscriber, mut publisher] = ["a", "b"].map(|id| site.open(EDGE, &site.terminal(id)));
    subscriber.subscribe("state", 0);
    let mut nodes = site.nodes.alone();
    nodes.pause(CONTROL);
    let (first, second) =
        (Publish::new("other", "first").qos(1, 1), Publish::new("state", "second").retain());
    publisher.send(&[first.bytes(V5), second.bytes(V5)].concat());
    assert_eq!(subscriber.take().text(), "second");
    drop(nodes);
    publisher.ack(PUBACK, 1);
}

#[test]
fn with_a_strict_receive_maximum_a_burst_is_disconnected() {
    let site =
        Site::start_with_mqtt(1, Doors::default(), "", "strict_receive_maximum = true\nreceive_max = 2");
    let mut client = site.open(EDGE, &site.terminal("hasty"));
    client.send(&(1..=3).flat_map(|id| Publish::new("state", "on").qos(1, id).bytes(V5)).collect::<Vec<_>>());
    client.is_thrown_out(&[0x93]);
}
