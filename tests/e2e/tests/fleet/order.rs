//! The order of one publisher's messages, and its flow control, under quotas, faults and settings.

use harness::{
    build::{Publish, Will},
    packet::PUBACK,
    property::{self, id},
};

use super::*;

#[test]
fn a_retained_message_that_a_quota_refuses_is_delivered_in_its_turn() {
    for quota in ["cluster settings --retained-max 0", "app update default --pushes-per-s 1"] {
        let site = fleet();
        site.ok(quota);
        let [mut subscriber, mut publisher] = ["a", "b"].map(|id| site.open(EDGE, &site.login(id)));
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
    let mut site = with_edges(2);
    let mut watcher = site.open(EDGE + 1, &site.login("watcher"));
    watcher.subscribe("state", 1);
    let connect = site.login("node").will(Will::new("state", "death").qos(1));
    let mut old = site.open(EDGE, &connect);
    site.pause(EDGE);
    let mut new = site.open(EDGE + 1, &connect);
    new.retain("state", "birth", 1);
    old.send(&Publish::new("state", "late").qos(1, 1).retain().bytes(V5));
    site.heal();
    old.raw_until_closed();
    site.open(EDGE, &site.login("last")).publish("state", "end", 1);
    assert_eq!(watcher.texts_until("end"), ["death", "birth"]);
}

/// A subscriber with a full window, for which the pushes `1` and `2` wait.
fn stalled(site: &Site, filter: &str) -> (Client, harness::packet::Publish) {
    let mut subscriber = site.open(EDGE, &site.login("slow").with(property::two(id::RECEIVE_MAXIMUM, 1)));
    subscriber.subscribe(filter, 1);
    let mut other = site.open(EDGE + 1, &site.login("other"));
    other.publish("jobs/a", "0", 1);
    other.publish("jobs/a", "1", 1);
    other.retain("jobs/b", "2", 1);
    let first = subscriber.message();
    (subscriber, first)
}

#[test]
fn a_client_that_sends_only_qos_0_does_not_wait_behind_the_pushes_of_others() {
    for filter in ["jobs/#", "$share/g/jobs/#"] {
        let site = with_edges(2);
        let (mut subscriber, _) = stalled(&site, filter);
        let connect = site.login("sensor").lasting().will(Will::new("jobs/will", "gone"));
        let mut sensor = site.open(EDGE + 1, &connect);
        for (n, retain) in [false, false, true, false].into_iter().enumerate() {
            let message = Publish::new("jobs/sensor", &n.to_string());
            sensor.send(&if retain { message.retain() } else { message }.bytes(V5));
            assert_eq!(subscriber.message().text(), n.to_string(), "{filter}");
        }
    }
}

#[test]
fn a_retained_value_waits_for_the_one_it_replaces_and_so_do_later_messages_of_its_publisher() {
    let site = with_edges(2);
    let (mut subscriber, first) = stalled(&site, "jobs/#");
    let mut sensor = site.open(EDGE + 1, &site.login("sensor"));
    sensor.retain("jobs/b", "3", 0);
    // Returns after the message before it has been relayed.
    sensor.subscribe("jobs/b", 1);
    sensor.publish("jobs/a", "4", 0);
    site.open(EDGE + 1, &site.login("third")).retain("jobs/b", "5", 0);
    subscriber.acknowledge(&first);
    let mut texts: Vec<_> = (0..5).map(|_| subscriber.take().text()).collect();
    texts[3..].sort();
    assert_eq!(texts, ["1", "2", "3", "4", "5"]);
}

#[test]
fn a_will_that_waits_for_a_slow_subscriber_precedes_the_qos_0_of_the_next_connection() {
    let site = with_edges(2);
    let (mut subscriber, first) = stalled(&site, "jobs/#");
    let connect = site.login("node").will(Will::new("jobs/node", "death").qos(1));
    let _old = site.open(EDGE, &connect);
    let mut new = site.open(EDGE + 1, &connect);
    new.publish("jobs/node", "birth", 0);
    new.publish("other", "committed", 1);
    subscriber.acknowledge(&first);
    assert_eq!(subscriber.texts_until("birth"), ["1", "2", "death"]);
}

#[test]
fn qos_0_after_a_connect_without_will_or_session_follows_the_ended_connection() {
    let site = with_edges(2);
    let (mut subscriber, first) = stalled(&site, "jobs/#");
    let mut witness = site.open(EDGE, &site.login("witness"));
    witness.subscribe("jobs/node", 1);
    drop(site.open(EDGE, &site.login("node").will(Will::new("jobs/node", "death").qos(1))));
    assert_eq!(witness.take().text(), "death");
    site.open(EDGE + 1, &site.login("node")).publish("jobs/node", "birth", 0);
    assert_eq!(witness.take().text(), "birth");
    subscriber.acknowledge(&first);
    assert_eq!(subscriber.texts_until("birth"), ["1", "2", "death"]);
}

#[test]
fn without_ordered_qos0_a_retained_message_needs_no_leader() {
    let mut site = start(Site::with(1, 1), "ordered_qos0 = false");
    let [mut subscriber, mut publisher] = ["a", "b"].map(|id| site.open(EDGE, &site.login(id)));
    subscriber.subscribe("state", 0);
    site.pause(CONTROL);
    let (first, second) =
        (Publish::new("other", "first").qos(1, 1), Publish::new("state", "second").retain());
    publisher.send(&[first.bytes(V5), second.bytes(V5)].concat());
    assert_eq!(subscriber.take().text(), "second");
    site.heal();
    publisher.ack(PUBACK, 1);
}

#[test]
fn with_a_strict_receive_maximum_a_burst_is_disconnected() {
    let site = start(Site::with(1, 1), "strict_receive_maximum = true\nreceive_max = 2");
    let mut client = site.open(EDGE, &site.login("hasty"));
    client.send(&(1..=3).flat_map(|id| Publish::new("state", "on").qos(1, id).bytes(V5)).collect::<Vec<_>>());
    client.is_thrown_out(&[0x93]);
}
