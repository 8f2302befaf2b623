//! Tests that messages which a bridge loses are counted and shown.

use super::*;

/// Waits until `bridge list` and `doctor` show exactly this count.
pub(super) fn expect_loss(site: &Site, kind: &str, count: u64) {
    eventually(&format!("{count} losses of the kind {kind} are listed"), || {
        let listed = site.json("bridge list");
        let mut losses = listed["bridges"][0]["losses"].as_array().expect("losses").iter();
        losses.any(|loss| loss["kind"] == kind && loss["count"] == count)
    });
    assert!(site.ok("bridge list").contains(&format!(": {count}.")));
    eventually("doctor warns of them", || {
        let report: Value = serde_json::from_slice(&site.run("doctor --json").stdout).unwrap();
        report["findings"].as_array().unwrap().iter().any(|it| {
            it["code"] == "bridge-loss" && it["what"].as_str().unwrap().contains(&format!(": {count}, "))
        })
    });
}

#[test]
fn a_lost_session_is_counted_also_after_the_cluster_has_restarted() {
    let mut site = fleet();
    let mut old = Mosquitto::start(&site);
    old.bridge(&site, "--both #");
    assert_eq!(site.json("bridge list")["bridges"][0]["losses"], json!([]));
    old.kill();
    old.start_again();
    expect_loss(&site, "session", 1);
    site.kill(EDGE);
    site.kill(CONTROL);
    old.kill();
    old.start_again();
    site.heal();
    expect_loss(&site, "session", 2);
}

#[test]
fn messages_dropped_while_the_other_broker_is_down_are_counted() {
    let site = fleet();
    let mut old = Mosquitto::start(&site);
    old.bridge(&site, "--out #");
    old.stop();
    eventually("the bridge is down", || site.json("bridge list")["bridges"][0]["connected"] == false);
    for _ in 0..2 {
        site.push("topic", &["--topic", "news", "--payload", "brief", "--ttl", "1s"]);
    }
    expect_loss(&site, "expired", 2);
    site.ok("cluster settings --owed-per-terminal-max 5");
    let mut sender = site.open(EDGE, &site.login("a"));
    (0..8).for_each(|_| assert!(sender.publish("a", "many", 1) < 0x80));
    expect_loss(&site, "over-quota", 3);
}

#[test]
fn an_answer_with_the_mark_and_a_lost_retain_flag_are_counted() {
    let site = fleet();
    let old = Mosquitto::with(&site, "retain_available false\n");
    old.bridge(&site, "--both #");
    let (mut there, mut here) = (subscriber(old.open(&office("a"))), site.open(EDGE, &site.login("a")));
    for _ in 0..2 {
        here.retain("request", "kept", 1);
    }
    expect_loss(&site, "retain-flag", 2);
    let mut answer = build::Publish::new("answer", "copy").qos(1, 1);
    answer.properties = there.take().properties;
    old.open(&office("b")).publish_this(&answer);
    expect_loss(&site, "looped", 1);
}
