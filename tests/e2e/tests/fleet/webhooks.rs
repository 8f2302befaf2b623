//! Webhooks whose receiver limits the size of a request.

use harness::{eventually, site::Site};
use serde_json::{Value, json};

use crate::{
    fleet::{CONTROL, EDGE, fleet, start},
    receiver::Receiver,
};

/// The default limit of Express.
const LIMIT: usize = 100 * 1024;

#[test]
fn the_recall_of_5000_terminals_reaches_a_receiver_that_accepts_less_than_one_delta() {
    let (site, receiver) = (fleet(), Receiver::new(LIMIT / 5));
    let ids = recall(&site, &receiver);
    assert_received(&site, &receiver, &ids);
}

#[test]
fn it_also_reaches_one_whose_error_handler_answers_500_instead_of_413() {
    let (site, receiver) = (fleet(), Receiver::new(LIMIT));
    receiver.state().refusal = 500;
    let ids = recall(&site, &receiver);
    assert_received(&site, &receiver, &ids);
}

#[test]
fn without_split_failing_a_post_that_gets_500_is_retried_unchanged() {
    let settings = "[webhook]\nsplit_failing = false\nretry_min = \"10ms\"\nretry_max = \"20ms\"\n";
    let site = start(Site::with(1, 1).settings(settings), "");
    let receiver = Receiver::new(LIMIT);
    receiver.state().refusal = 500;
    let ids = recall(&site, &receiver);
    eventually("it is retried", || receiver.state().refused >= 10 || !receiver.state().accepted.is_empty());
    assert_eq!(receiver.state().accepted, [] as [Value; 0]);

    receiver.state().limit = usize::MAX;
    assert_received(&site, &receiver, &ids);
    assert_eq!(receiver.state().accepted.len(), 1);
}

/// Recalls a push to 5,000 terminals, and returns their ids.
fn recall(site: &Site, receiver: &Receiver) -> Vec<String> {
    let ids: Vec<_> = (0..5_000).map(|n| format!("terminal-{n:027}")).collect();
    site.ok(&format!("terminal register --from-file {}", site.file("ids", &ids.join("\n"))));
    site.ok(&format!("webhook set --expand --state cancelled {}", receiver.url));
    site.ok(&format!("cancel {}", site.push_news("all", "wrong price")));
    ids
}

fn assert_received(site: &Site, receiver: &Receiver, ids: &[String]) {
    let received = || {
        let receipts = receiver.entries("receipts");
        receipts.iter().flat_map(|receipt| receipt["ids"].as_array().unwrap().clone()).collect::<Vec<_>>()
    };
    eventually("every id has arrived", || received().len() >= ids.len());
    assert_eq!(received(), ids);
    assert!(receiver.state().refused > 0);
    assert_eq!(site.json("webhook show")["skipped"], 0);
}

#[test]
fn an_event_that_is_too_large_is_skipped_and_reported_but_not_while_the_receiver_refuses_everything() {
    let (mut site, receiver) = (fleet(), Receiver::new(0));
    site.ok("events choose --topic #");
    site.ok(&format!("webhook set --events {}", receiver.url));
    let mut terminal = site.open(EDGE, &site.login("tv"));
    for (topic, len) in [("before", 1), ("large", LIMIT), ("after", 1)] {
        terminal.publish(topic, &"x".repeat(len), 1);
    }
    let status = || site.json("webhook show --events");
    eventually("it is retried", || status()["failures"].as_u64() >= Some(2));
    assert_eq!(status()["skipped"].as_u64().unwrap_or_default(), 0);

    receiver.state().limit = LIMIT;
    let topics =
        || receiver.entries("events").into_iter().map(|mut event| event["topic"].take()).collect::<Vec<_>>();
    eventually("the others have arrived", || topics() == [json!("before"), json!("after")]);
    let [skipped] = &receiver.entries("skipped")[..] else { panic!("not one notice") };
    let fetched = site.ok(&format!("events --json --from {}", skipped["cursor"].as_str().unwrap()));
    assert!(fetched.contains(r#""large""#) && !fetched.contains(r#""before""#));

    site.kill(CONTROL);
    site.heal();
    let status = site.json("webhook show --events");
    assert_eq!(status["skipped"], 1, "the count outlives the leader");
    assert!(status["last_skipped"].as_str().unwrap().starts_with(&format!("event {} ", skipped["id"])));
}

#[test]
fn a_webhook_is_set_only_to_an_allowed_host() {
    let site = start(Site::with(1, 1).settings("[webhook]\nallow_hosts = [\"localhost\"]\n"), "");
    let receiver = Receiver::new(LIMIT);
    site.refuses(&format!("webhook set {}", receiver.url), "webhook.allow_hosts");
    site.ok(&format!("webhook set {}", receiver.url.replace("127.0.0.1", "localhost")));
}

#[test]
fn the_doctor_warns_of_unlimited_hosts_once_there_are_several_apps() {
    let site = fleet();
    let warns = || site.stdout("doctor --json").contains("webhook-hosts");
    assert!(!warns());
    site.ok("app create shop");
    assert!(warns());
}
