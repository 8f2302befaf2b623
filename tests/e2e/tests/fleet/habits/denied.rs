//! Tests a PUBLISH or will for a topic that the ACL rules deny.

use harness::{
    Version,
    build::{Publish, Will},
    wait_for,
};

use super::*;

const VERSIONS: [Version; 3] = [Version::V31, V311, V5];
const TOPICS: [&str; 3] = ["discovery", "$SYS/x", "$share/a/b"];

pub(super) fn check(site: &Site, edge: u64) {
    // With a limit of 0, mosquitto takes every denied message for an exceeded quota, and disconnects.
    let old = Mosquitto::with(site, "max_queued_messages 1000\n");
    site.ok(&format!("import {}", old.file("passwd")));
    site.ok(&["login", "rules", "set", "allow all devices/{terminal}/#"]);
    site.ok("login add passwd");
    let mut early = site.open(edge, &Connect::new(V311, "early").login("fleet", "pw"));
    the_default_disconnects(site, edge);

    let import = format!("import {} {}", old.file("passwd"), old.file("acl"));
    assert!(site.ok(&format!("{import} --dry-run")).contains("would get --denied-publish drop"));
    assert_eq!(site.json("app get default")["denied_publish"], "disconnect");
    assert!(site.ok(&import).contains("now has --denied-publish drop"));
    assert_eq!(site.json("app get default")["denied_publish"], "drop");
    assert_eq!(site.json("app create other")["denied_publish"], "disconnect");

    // A denied will is let in once the edge has the setting.
    site.open(edge, &with_will(V5)).bye();
    let mut watcher = wait_for("the edge has the new rules", || {
        let mut client = site.open(edge, &device("watcher", "office", "pw"));
        (client.subscribe("#", 1) == 1).then_some(client)
    });
    for version in VERSIONS {
        let [mut here, mut there] = [site.open(edge, &with_will(version)), old.open(&with_will(version))];
        assert_eq!(answers(&mut here), answers(&mut there), "{version:?}");
        here.hang_up();
    }
    assert_eq!(early.publish("discovery", "", 1), 0, "a connection follows the setting");
    assert_eq!(early.publish("devices/early/up", "end", 1), 0);
    assert_eq!(watcher.texts_until("end"), [""; 0]);
    // Nine messages and a will of each version, the first will, and that of `early`.
    eventually("all are counted", || counted(site, edge, "drop") == 32);
    let log = site.log(edge);
    assert!((1..32).contains(&log.matches("may not publish to this topic").count()), "{log}");

    site.ok("app update default --denied-publish disconnect");
    eventually("the edge has the setting", || site.connack(edge, &with_will(V5)) != 0);
    the_default_disconnects(site, edge);
}

/// What the releases before the setting do.
fn the_default_disconnects(site: &Site, edge: u64) {
    let before = counted(site, edge, "disconnect");
    for (version, qos) in VERSIONS.into_iter().flat_map(|version| [0, 1, 2].map(|qos| (version, qos))) {
        let mut plug = site.open(edge, &plug(version));
        if version == V5 && qos > 0 {
            assert_eq!(plug.publish("discovery", "", qos), NOT_AUTHORIZED);
            plug.ping();
        } else {
            plug.send(&Publish::new("discovery", "").qos(qos, qos.into()).bytes(version));
            plug.is_thrown_out(&[NOT_AUTHORIZED]);
        }
    }
    assert_eq!(site.connack(edge, &with_will(V5)), NOT_AUTHORIZED);
    eventually("all are counted", || counted(site, edge, "disconnect") >= before + 9);
}

fn plug(version: Version) -> Connect {
    Connect::new(version, "plug").login("fleet", "pw")
}

fn with_will(version: Version) -> Connect {
    plug(version).will(Will::new("discovery", "gone").qos(1))
}

/// The reason codes for each topic and QoS, on a connection that stays open.
fn answers(client: &mut Client) -> [[u8; 3]; 3] {
    let answers = TOPICS.map(|topic| [0, 1, 2].map(|qos| client.publish(topic, "denied", qos)));
    client.ping();
    answers
}

fn counted(site: &Site, edge: u64, setting: &str) -> u64 {
    let series = format!("carillon_edge_publishes_denied_total{{setting=\"{setting}\"}}");
    site.metric(edge, &series).map_or(0, |count| count as u64)
}
