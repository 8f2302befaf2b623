//! Tests what publishers and operators notice when a consumer's backlog is full.

use std::time::{Duration, Instant};

use harness::{
    V5, V311, Version,
    build::{Connect, Publish},
    client::Client,
    eventually,
    packet::PUBACK,
    site::Site,
};
use serde_json::Value;

const EDGE: u64 = 4;
const SHARE: &str = "$share/workers/jobs";
const QUOTA_EXCEEDED: u8 = 0x97;

/// Three control nodes and an edge, with backlogs of two pushes, and a share whose member is away.
fn start() -> Site {
    let site = Site::with(3, 1).anonymous().start();
    site.wait_for_level();
    site.ok("app update default --when-full drop");
    site.ok("cluster settings --owed-per-terminal-max 2");
    let mut member = member(&site);
    member.subscribe(SHARE, 1);
    member.bye();
    site
}

fn member(site: &Site) -> Client {
    site.connect(1, &Connect::new(V5, "worker").resume())
}

fn publisher(site: &Site, version: Version) -> Client {
    Client::open(site.mqtt(EDGE), version)
}

fn expect_finding(site: &Site, code: &str, text: &str) {
    eventually("doctor names the consumer", || {
        let report: Value = serde_json::from_slice(&site.run("doctor --json").stdout).unwrap();
        let mut found = report["findings"].as_array().unwrap().iter().filter(|it| it["code"] == code);
        found.any(|it| [SHARE, text].iter().all(|part| it["what"].as_str().unwrap().contains(part)))
    });
}

#[test]
fn drops_are_in_the_log_in_doctor_and_in_a_metric_with_the_consumers_name() {
    let site = start();
    let mut publisher = publisher(&site, V311);
    (0..5).for_each(|_| assert_eq!(publisher.publish("jobs", "", 1), 0));
    expect_finding(&site, "backlog-drops", "over-quota: 3,");

    let is_drop = |line: &str| line.contains("dropped as over-quota") && line.contains(SHARE);
    assert!((1..=EDGE).any(|id| site.log(id).lines().any(is_drop)));
    let series = format!("carillon_health{{code=\"backlog-drops\",app=\"default\",name=\"{SHARE}\"}}");

    eventually("the alert's metric is set", || (1..=EDGE).any(|id| site.metric(id, &series) >= Some(1.0)));
}

#[test]
fn with_wait_publishers_are_slowed_and_then_refused_and_nothing_acknowledged_is_lost() {
    let site = start();
    assert!(site.ok("app update default --when-full wait").contains("when full: wait"));
    let [mut first, mut new, mut old, mut other] =
        [V311, V5, V311, V5].map(|version| publisher(&site, version));
    let texts: Vec<_> = (1..=8).map(|n| n.to_string()).collect();
    let publish = |id: u16| Publish::new("jobs", &texts[usize::from(id) - 1]).qos(1, id).bytes(V311);
    first.send(&(1..=8).flat_map(publish).collect::<Vec<_>>());
    (1..=8).for_each(|id| assert_eq!(first.ack(PUBACK, id).reason, 0));

    let began = Instant::now();
    new.send(&Publish::new("jobs", "refused").qos(1, 1).bytes(V5));
    old.send(&Publish::new("jobs", "refused").qos(2, 1).bytes(V311));
    expect_finding(&site, "backlog-full", "refused: 2,");
    assert_eq!(other.publish("news", "", 1), 0x10, "another topic does not wait");
    site.refuses("push --to topic --topic jobs --payload refused", "--when-full wait");
    assert_eq!(new.ack(PUBACK, 1).reason, QUOTA_EXCEEDED);
    assert!(began.elapsed() >= Duration::from_secs(4), "the refusal was not delayed");
    old.is_closed();

    let mut member = member(&site);
    assert_eq!(member.texts_until("8"), texts[..7]);
    eventually("there is room again", || new.publish("jobs", "last", 1) == 0);
    assert_eq!(member.texts_until("last"), [""; 0]);
}
