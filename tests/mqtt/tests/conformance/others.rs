//! Tests client behaviour that other brokers accept.

use harness::eventually;

use crate::conformance::prelude::*;

/// As Home Assistant: 500 in a packet. Together they are more than one frame between nodes takes.
#[test]
fn a_session_has_thousands_of_subscriptions_and_goes_on_with_all() {
    let (connect, stem) = (Connect::new(V5, &unique("many")).resume(), unique(&"s".repeat(990)));
    let filters: Vec<_> = (0..9_000).map(|n| format!("{stem}/{n}")).collect();
    let mut client = Client::open_with(mqtt(), &connect).0;
    for (number, some) in (1..).zip(filters.chunks(500)) {
        let asked: Vec<_> = some.iter().map(|filter| (filter.as_str(), 1 | NO_RETAINED)).collect();
        let suback = client.subscribe_all(&asked, &[property::number(id::SUBSCRIPTION_ID, number)]);
        assert_eq!(suback.reasons, [1; 500]);
    }
    client.bye();
    let listed = dev().ok(&["terminal", "subscriptions", std::str::from_utf8(&connect.id).expect("text")]);
    assert_eq!(listed.lines().count(), 1 + filters.len());
    let mut client = Client::open_with(mqtt(), &connect).0;
    let first: Vec<_> = filters[..500].iter().map(String::as_str).collect();
    assert_eq!(client.unsubscribe(&first).reasons, [0; 500]);
    for n in (0..9_000).step_by(499) {
        open(V5).publish(&filters[n], "x", 1);
        if n >= 500 {
            assert_eq!(client.take().properties.subscription_ids(), [n as u32 / 500 + 1]);
        }
    }
}

#[test]
fn what_is_over_the_quota_of_its_app_is_refused_filter_by_filter() {
    let app = unique("few");
    dev().ok(&["app", "create", &app, "--subscriptions", "2"]);
    let connect = Connect::new(V5, "tv").login(&app, &credential_with("tv", &["--app", &app]));
    let mut client = Client::open_with(mqtt(), &connect).0;
    let asked = [("a", 1), ("b", 0), ("c", 1), ("a", 2)];
    assert_eq!(client.subscribe_all(&asked, &[]).reasons, [1, 0, 0x97, 2]);
    dev().ok(&["app", "update", &app, "--subscriptions", "0"]);
    eventually("it may have more", || client.subscribe("c", 1) == 1);
}

#[test]
fn a_bridge_is_let_in_and_gets_nothing_back_that_it_brought() {
    for version in [Version::V31, V311] {
        let (name, topic) = (unique("bridge"), unique("bridged"));
        let notice = format!("$SYS/broker/connection/{name}/state");
        let connect = Connect::new(version, &name).resume().will(Will::new(&notice, "0").qos(1).retain());
        let mut bridge = Client::open_with(mqtt(), &Connect { level: connect.level | 0x80, ..connect }).0;
        bridge.retain(&notice, "1", 1);
        bridge.subscribe(&topic, 1);
        bridge.publish(&topic, "its own", 1);
        open(V5).retain(&topic, "of another", 1);
        let message = bridge.take();
        assert_eq!((message.text().as_str(), message.retain), ("of another", true));
    }
}

#[test]
fn a_bridge_that_was_killed_finds_what_it_has_retained_but_not_its_will() {
    let (state, topic) = (unique("state"), unique("bridged"));
    let connect = Connect::new(V311, &unique("bridge")).resume().will(Will::new(&state, "down").qos(1));
    let connect = Connect { level: 0x84, ..connect };
    let mut bridge = Client::open_with(mqtt(), &connect).0;
    bridge.subscribe(&state, 1);
    bridge.retain(&topic, "its own", 1);
    drop(bridge);
    let mut bridge = Client::open_with(mqtt(), &connect).0;
    open(V5).publish(&state, "of another", 1);
    assert_eq!(bridge.take().text(), "of another");
    bridge.subscribe(&topic, 1);
    assert_eq!(bridge.take().text(), "its own");
}

// [MQTT-4.7.3-1].
#[test]
fn an_empty_response_topic_is_refused() {
    let empty = || property::text(id::RESPONSE_TOPIC, "");
    let mut client = open(V5);
    client.send(&Publish::new(&unique("request"), "x").qos(1, 1).with(empty()).bytes(V5));
    client.is_thrown_out(&[0x82]);
    let connect = Connect::new(V5, &unique("will")).will(Will::new("gone", "x").with(empty()));
    assert_eq!(Client::ask(mqtt(), &connect).1.reason, 0x82);
}

// [MQTT-3.3.2-17].
#[test]
fn the_first_push_id_of_a_message_is_carillons_own() {
    let (topic, asks) = (unique("forged"), property::user("carillon-push-id", "1"));
    let mut client = Client::open_with(mqtt(), &Connect::new(V5, &unique("asks")).with(asks)).0;
    client.subscribe(&topic, 1);
    for qos in [0, 1] {
        open(V5).publish_this(
            &Publish::new(&topic, "x").qos(qos, 1).with(property::user("carillon-push", "forged")),
        );
        let message = client.take();
        let [("carillon-push", own), ("carillon-push", "forged")] = message.properties.pairs()[..] else {
            panic!("{message:?}");
        };
        assert_eq!(own.parse::<u64>().expect("a number") > 0, qos > 0);
    }
}
