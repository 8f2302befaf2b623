//! Section 3.3.4 with `mqtt.copy_per_subscription`: a copy for each Subscription Identifier.

use std::{net::SocketAddr, sync::LazyLock};

use harness::{packet, site::Site};

use crate::conformance::prelude::*;

fn address() -> SocketAddr {
    static SERVER: LazyLock<Site> =
        LazyLock::new(|| Site::start_dev(&[("CARILLON_MQTT__COPY_PER_SUBSCRIPTION", "true")]));
    SERVER.mqtt(1)
}

/// Subscribes to up to three filters that match `TOPIC/x`, with these options and the identifiers from 1.
fn subscriber(connect: &Connect, topic: &str, options: &[u8]) -> Client {
    let (mut client, _) = Client::open_with(address(), connect);
    for ((end, identifier), options) in [("x", 1), ("+", 2), ("#", 3)].into_iter().zip(options) {
        let filter = format!("{topic}/{end}");
        client.subscribe_all(&[(&filter, *options)], &[property::number(id::SUBSCRIPTION_ID, identifier)]);
    }
    client
}

fn identifier(message: &packet::Publish) -> u32 {
    let identifiers = message.properties.subscription_ids();
    assert_eq!(identifiers.len(), 1, "{message:?}");
    identifiers[0]
}

/// Takes all that was published before. Only the filter with `#` matches the fence.
fn take_all(client: &mut Client, publisher: &mut Client, topic: &str) -> Vec<packet::Publish> {
    publisher.publish(&format!("{topic}/x/fence"), "fence", 1);
    client.until("fence")
}

// [MQTT-3.3.4-5], [MQTT-3.8.4-8], [MQTT-3.3.1-12], [MQTT-3.3.1-13].
#[test]
fn each_identifier_gets_a_copy_with_the_options_of_its_subscription() {
    for qos in [0, 1, 2] {
        let topic = unique("copies");
        let mut client = subscriber(&Connect::new(V5, &unique("c")), &topic, &[0, 1 | AS_PUBLISHED, 2]);
        let mut publisher = Client::open(address(), V5);
        // Until its retained messages have come, a subscription could get a new one twice.
        publisher.retain(&format!("{topic}-kept"), "kept", 1);
        client.subscribe(&format!("{topic}-kept"), 1);
        client.take();
        publisher.retain(&format!("{topic}/x"), "x", qos);
        let taken = take_all(&mut client, &mut publisher, &topic);
        let mut copies: Vec<_> = taken.iter().map(|it| (identifier(it), it.qos, it.retain)).collect();
        copies.sort_unstable();
        assert_eq!(copies, [(1, 0, false), (2, qos.min(1), true), (3, qos, false)]);
    }
}

// [MQTT-3.3.4-5].
#[test]
fn qos_0_subscriptions_of_a_clean_session_get_their_copies() {
    let topic = unique("best-effort");
    let mut client = subscriber(&Connect::new(V5, &unique("c")), &topic, &[0, 0, 0]);
    let mut publisher = Client::open(address(), V5);
    for qos in [0, 1, 2] {
        publisher.publish(&format!("{topic}/x"), "x", qos);
        let copies: Vec<_> = (0..3).map(|_| identifier(&client.take())).collect();
        assert_eq!(copies, [3, 2, 1], "QoS {qos}");
    }
}

// [MQTT-3.3.4-9], [MQTT-4.6.0-5].
#[test]
fn copies_keep_their_order_and_the_receive_maximum() {
    let topic = unique("one-by-one");
    let connect = Connect::new(V5, &unique("c")).resume().with(property::two(id::RECEIVE_MAXIMUM, 1));
    let mut client = subscriber(&connect, &topic, &[2, 2, 1]);
    let mut publisher = Client::open(address(), V5);
    for text in ["a", "b"] {
        publisher.publish(&format!("{topic}/x"), text, 2);
    }
    for expected in [("a", 3), ("a", 2), ("a", 1), ("b", 3), ("b", 2), ("b", 1)] {
        let message = client.message();
        assert_eq!((message.text().as_str(), identifier(&message)), expected);
        client.ping();
        client.acknowledge(&message);
    }
}

// [MQTT-4.4.0-1], [MQTT-4.3.3-6].
#[test]
fn a_resumed_session_gets_the_qos_2_copies_that_it_has_not_acknowledged() {
    let topic = unique("resumed");
    let connect = Connect::new(V5, &unique("c")).resume().with(property::two(id::RECEIVE_MAXIMUM, 1));
    let mut client = subscriber(&connect, &topic, &[2, 2, 2]);
    let mut publisher = Client::open(address(), V5);
    publisher.publish(&format!("{topic}/x"), "x", 2);
    assert_eq!(identifier(&client.take()), 3);
    let open = client.message();
    client.hang_up();

    let (mut client, _) = Client::open_with(address(), &connect);
    let again = take_all(&mut client, &mut publisher, &topic);
    assert_eq!(again.iter().map(identifier).collect::<Vec<_>>(), [2, 1]);
    assert_eq!((again[0].id, again[0].dup), (open.id, true));
}
