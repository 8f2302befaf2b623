//! Tests how long a PUBLISH, a will and an imported message are kept for an offline session.

use std::time::UNIX_EPOCH;

use harness::build::Will;

use super::*;

const DAY_MS: u64 = 24 * 3_600_000;
/// What stands for the life of a session.
const SESSION_DAYS: u64 = 366;

pub(super) fn check(site: &Site, edge: u64) {
    let mut away = site.open(edge, &site.login("away").lasting());
    away.subscribe("news", 1);
    away.bye();
    assert_eq!(kept_days(site, edge), [SESSION_DAYS; 3]);
    assert_eq!(days_left(site, site.push_news("terminal:away", "push"), "away"), 1, "as before");
    an_imported_message_lasts_as_long(site);

    // The same value as before, but now the operator's.
    assert_eq!(site.json("cluster settings --ttl-default 1d")["publish_ttl_ms"], DAY_MS);
    site.ok("cluster settings --ttl-default 2d");
    assert_eq!(kept_days(site, edge), [2; 3]);
    site.ok("cluster settings --publish-ttl 1d");
    assert_eq!(kept_days(site, edge), [1; 3]);
    site.refuses("cluster settings --publish-ttl 29d", "push.ttl_max");
    assert_eq!(site.json("cluster settings --publish-ttl session")["publish_ttl_ms"], 0);
    assert_eq!(kept_days(site, edge), [SESSION_DAYS; 3]);

    let first = last_push(site) + 1;
    site.open(edge, &site.login("sensor")).publish("news", "last", 1);
    site.open(edge, &site.login("away"));
    eventually("it ends with the session", || site.count(first, "dropped") == 1);
}

/// Of a PUBLISH with QoS 1, one with QoS 2, and a will.
fn kept_days(site: &Site, edge: u64) -> [u64; 3] {
    let before = last_push(site);
    let mut sensor = site.open(edge, &site.login("sensor").will(Will::new("news", "gone").qos(1)));
    assert_eq!([1, 2].map(|qos| sensor.publish("news", "open", qos)), [0, 0]);
    sensor.hang_up();
    eventually("the will is published", || last_push(site) == before + 3);
    [1, 2, 3].map(|nth| days_left(site, before + nth, "away"))
}

fn an_imported_message_lasts_as_long(site: &Site) {
    let old = Mosquitto::start(site);
    let mut client = old.open(&device("tv-1", "fleet", "pw").resume());
    client.subscribe("devices/tv-1/down", 1);
    client.bye();
    old.open(&device("editor", "office", "pw")).publish("devices/tv-1/down", "on", 1);
    assert_eq!(site.json(&format!("import {}", old.save()))["queued"]["taken"], 1);
    assert_eq!(days_left(site, last_push(site), "tv-1"), SESSION_DAYS);
}

fn last_push(site: &Site) -> u64 {
    let newest = site.ok("pushes --limit 1 --json");
    newest.lines().next().map_or(0, |line| harness::answer::number(line, "push"))
}

/// To the nearest day.
fn days_left(site: &Site, push: u64, terminal: &str) -> u64 {
    let expires_at_ms = site.json(&format!("explain {push} {terminal}"))["expires_at_ms"].as_u64().unwrap();
    (expires_at_ms - UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 + DAY_MS / 2) / DAY_MS
}
