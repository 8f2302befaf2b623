//! Tests how new subscriptions get retained messages.

use std::fmt::Write as _;

use super::Fixture;
use crate::support::leader::message;
use cluster_proto::{Message, Qos};
use harness::{
    V311,
    build::{Publish, subscribe},
};

impl Fixture {
    fn keep(&self, count: usize, payload: &str) {
        self.leader.with(|log| {
            for i in 0..count {
                let kept =
                    Message { retain: true, qos: Qos::AtMostOnce, ..message(&format!("r/{i:05}"), payload) };
                log.retained.insert(kept.topic.clone(), kept);
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_right_behind_a_retained_qos_0_message_finds_it() {
    let fixture = Fixture::new().await;
    let mut other = fixture.join("other");
    other.subscribe("a/#", 0);
    let mut client = fixture.join("tv");
    for round in 0..20 {
        // In one piece: nothing waits for anything.
        client.publish_this(&Publish::new(&format!("a/{round}"), "x").retain());
        client.send(&subscribe(V311, 7, &[(&format!("a/{round}"), 1)], &[]));
        client.suback(9);
        let received = client.message();
        assert_eq!((received.topic, received.retain), (format!("a/{round}"), true));
        let shown = other.message();
        assert_eq!(
            (shown.topic, shown.retain),
            (format!("a/{round}"), false),
            "live, it is one like any other"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_payload_ends_what_was_retained() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    client.publish_this(&Publish::new("a", "x").retain());
    client.retain("b", "y", 1);
    fixture.leader.until("both", |log| log.retained.len() == 2).await;
    client.publish_this(&Publish::new("a", "").retain());
    client.retain("b", "", 1);
    fixture.leader.until("none", |log| log.retained.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_follow_each_other_until_all_is_there() {
    let fixture = Fixture::new().await;
    fixture.keep(25, "x");
    fixture.leader.with(|log| log.retained_page_len = 10);
    let mut client = fixture.join("tv");
    client.subscribe("r/+", 0);
    for i in 0..25 {
        let received = client.message();
        assert_eq!((received.topic, received.retain, received.qos), (format!("r/{i:05}"), true, 0));
    }
    let asks = fixture.leader.with(|log| log.retained_asks.len());
    assert_eq!(asks, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_that_reads_nothing_is_asked_for_no_more_than_it_takes() {
    let fixture = Fixture::new().await;
    let mut payload = String::new();
    (0..1_000).for_each(|i| write!(payload, "{i}").expect("write"));
    fixture.keep(20_000, &payload);
    fixture.leader.with(|log| log.retained_page_len = 80);
    let mut slow = fixture.join("slow");
    slow.send(&subscribe(V311, 7, &[("#", 0)], &[]));
    let mut quick = fixture.join("quick");
    quick.subscribe("r/+", 0);
    for i in 0..20_000 {
        assert_eq!(quick.message().topic, format!("r/{i:05}"));
    }
    // The quick one took all 58 MB; the slow one got what sockets hold (some MB), and no page beyond.
    let asked = fixture.leader.with(|log| log.retained_asks.iter().filter(|ask| ask.filter == "#").count());
    assert!(asked < 100, "{asked} pages of 250");
    slow.suback(9);
    for i in 0..20_000 {
        assert_eq!(slow.message().topic, format!("r/{i:05}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_asked_when_the_link_was_lost_is_asked_again() {
    let fixture = Fixture::new().await;
    fixture.keep(3, "x");
    fixture.leader.with(|log| {
        log.retained_page_len = 10;
        log.drop_next_retained = true;
    });
    let mut client = fixture.join("tv");
    client.subscribe("r/+", 0);
    for i in 0..3 {
        assert_eq!(client.message().topic, format!("r/{i:05}"));
    }
    assert_eq!(fixture.leader.with(|log| log.retained_asks.len()), 1);
    client.ping();
}
