//! The messages that mosquitto has queued for a session.

use super::*;

/// Imports three queued messages of `tv-1`: one of a subscription that it has ended, one of a subscription that the rules
/// here refuse, and one that is in order. Answers what the import tells, and what the device then receives.
fn import_queue(options: &str) -> (Value, Vec<String>) {
    let site = fleet();
    let old = Mosquitto::start(&site);
    let queued = [("devices/tv-1/ended", "ended"), ("devices/tv-1/down", "refused"), ("news", "allowed")];
    let mut client = old.open(&Device::connect("tv-1"));
    assert_eq!(queued.map(|(topic, _)| client.subscribe(topic, 1)), [1; 3]);
    let mut editor = old.open(&device("editor", "office", "pw"));
    for (topic, text) in queued {
        assert_eq!((editor.publish(topic, text, 1), client.message().text()), (0, text.to_owned()));
    }
    client.unsubscribe(&["devices/tv-1/ended"]);
    client.bye();

    site.ok(&format!("import {}", old.file("passwd")));
    site.ok(&["login", "rules", "set", "allow subscribe news"]);
    site.ok("login add passwd");
    let import = format!("import {}{options}", old.save());
    let told = site.json(&import);
    assert_eq!(site.json(&import)["queued"]["taken"], 0, "a repeated import pushes nothing again");
    site.push_news("terminal:tv-1", "end");
    (told, site.open(EDGE, &Device::connect("tv-1")).texts_until("end"))
}

#[test]
fn an_imported_queue_needs_a_subscription_that_the_rules_allow() {
    let (told, received) = import_queue("");
    assert_eq!(received, ["allowed"]);
    assert_eq!(told["queued"]["taken"], 2);
    assert!(told["left_out"].to_string().contains("(see --unchecked-queues) are left out: 1"), "{told}");
}

#[test]
fn unchecked_queues_are_delivered_without_a_subscription_and_against_the_rules() {
    let (told, received) = import_queue(" --unchecked-queues");
    assert_eq!(received, ["ended", "refused", "allowed"]);
    assert_eq!(told["queued"]["taken"], 3);
    assert!(!told["left_out"].to_string().contains("--unchecked-queues"), "{told}");
}

#[test]
fn a_later_import_brings_a_new_message_that_equals_one_of_the_first_file() {
    let site = fleet();
    let mut old = Mosquitto::start(&site);
    let mut client = old.open(&Device::connect("tv-1"));
    client.subscribe("news", 1);
    let mut editor = old.open(&device("editor", "office", "pw"));
    editor.publish("news", "on", 1);
    let first = client.message();
    site.ok(&format!("import {}", old.save()));

    client.acknowledge(&first);
    client.bye();
    assert_eq!(["off", "on"].map(|text| editor.publish("news", text, 1)), [0, 0]);
    site.ok(&format!("import {}", old.save()));
    old.stop();
    old.start_again();
    assert_eq!(site.json(&format!("import {}", old.save()))["queued"]["taken"], 0, "after a restart");

    site.push_news("terminal:tv-1", "end");
    assert_eq!(site.open(EDGE, &site.login("tv-1").resume()).texts_until("end"), ["on", "off", "on"]);
}
