//! The commands for notifications and wakes. Nothing is sent: the only account is for Web Push, and no terminal has a
//! Web Push address.

use harness::{eventually, site::Site};
use serde_json::{Value, json};

const SET_WEB_PUSH: &str = "wake set webpush --subject mailto:ops@example.com";

/// Starts one node with a key for wakes, and registers the terminals `a` and `b`.
fn start(settings: &str) -> Site {
    let mut site = Site::with(1, 0).settings(settings).prepare();
    site.configure(1, "wake", &format!("key_file = {:?}", site.file("wake.key", &"1f".repeat(32))));
    site.begin();
    site.wait_for_level();
    site.ok("terminal register a");
    site.ok("terminal register b");
    site
}

/// Wakes an audience, and waits until `count` terminals are unwakeable.
fn wake(site: &Site, to: &str, count: u64) -> u64 {
    let push = site.push(to, "--title T --wake --label campaign=sale");
    eventually("all are marked", || site.json(&format!("status {push}"))["wake"]["unwakeable"] == count);
    push
}

#[test]
fn a_notification_is_the_same_payload_from_flags_a_batch_line_and_a_request() {
    let site = start("");
    let expected = json!({ "title": "Grüße", "link": "shop://orders/7", "data": { "order": "7" } });
    let push = site.json("push --to all --title Grüße --link shop://orders/7 --data order=7")["push"].take();
    let mut line = expected.clone();
    line["to"] = "all".into();
    site.push_all(&format!("{line}\n{}", json!({ "audience": { "all": {} }, "notification": expected })));

    let mut terminal = site.connect(1, &site.login("a"));
    for _ in 0..3 {
        assert_eq!(serde_json::from_str::<Value>(&terminal.take().text()).unwrap(), expected);
    }
    let status = site.json(&format!("status {push}"));
    assert_eq!((&status["topic"], status.get("wake")), (&json!("notifications"), None));
    assert_eq!(site.json(&format!("explain {push} b")).get("wake"), None);
}

#[test]
fn a_push_that_cannot_wake_is_refused_with_the_cause() {
    let site = start("");
    let push = "push --title T --wake --to";
    site.refuses(&format!("{push} all"), "WAKE_SERVICE_NOT_FOUND");
    site.ok(SET_WEB_PUSH);
    let large = format!("all --body {}", "x".repeat(5_000));
    for (rest, cause) in [
        ("all --qos 0", "QoS 0"),
        ("all --ttl 0s", "now-or-never"),
        ("topic", "subscribers"),
        ("(topic)or(terminal:a)", "subscribers"),
        ("all --wake-grace 2h", "wake.grace_ms"),
        ("all --link orders/7", "notification.link"),
        (&large, "WAKE_TOO_LARGE"),
    ] {
        site.refuses(&format!("{push} {rest}"), cause);
    }
    let line = site.file("batch", r#"{"to": "all", "title": "T", "wake-form": "plain", "no-wake": true}"#);
    site.refuses(&format!("push --batch {line}"), "1 refused");
    site.ok(&format!("{push} {large} --wake-form signal"));
}

#[test]
fn a_retry_gets_its_first_response_after_the_service_is_removed() {
    let site = start("");
    site.ok(SET_WEB_PUSH);
    let push = "push --to all --title T --idempotency-key k";
    site.ok(&format!("{push} --wake"));
    site.ok("wake remove webpush");
    site.refuses("wake remove webpush", "WAKE_SERVICE_NOT_FOUND");
    assert_eq!(site.json(&format!("{push} --wake"))["repeated"], true);
    site.refuses(push, "IDEMPOTENCY_KEY_REUSED");
}

#[test]
fn the_web_push_key_survives_a_new_subject_and_wrong_key_files() {
    let site = start("");
    let public_key =
        |line: &str| site.json(line)["services"][0]["details"]["public_key"].as_str().unwrap().to_owned();
    let first = public_key(SET_WEB_PUSH);
    assert_eq!(public_key("wake set webpush --subject mailto:other@example.com"), first);
    site.refuses(&format!("{SET_WEB_PUSH} --key-file {}", site.file("key", "\n")), "is empty");
    site.refuses(&format!("{SET_WEB_PUSH} --key-file {}", site.file("key", "no key")), "webpush.private_key");
    assert_eq!(public_key("wake list"), first);
    assert_eq!(site.ok("audit").matches("wake.set").count(), 2);
}

#[test]
fn the_list_and_the_doctor_report_keys_that_the_node_cannot_read() {
    let mut site = start("");

    site.ok(SET_WEB_PUSH);
    assert!(!site.stdout("doctor --json").contains("wake-key"));
    site.file("wake.key", &"2e".repeat(32));
    site.kill(1);
    site.heal();
    assert!(site.ok("wake list").contains("wake.key_file"));
    assert!(site.stdout("doctor --json").contains("wake-key") && !site.succeeds("doctor"));
}

#[test]
fn origins_are_stored_as_browsers_send_them() {
    let site = start("");
    site.ok("wake origins https://App.example.com:443/ https://app.example.com http://[::1]:8080");
    for wrong in
        ["*", "null", "https://*.example.com", "https://example.com/app", "http://example.com", "https://"]
    {
        site.refuses(&format!("wake origins {wrong}"), "origins[0]");
    }
    site.refuses(&format!("wake origins{}", " https://example.com".repeat(33)), "FIELD_TOO_LARGE");
    assert_eq!(site.json("wake origins")["origins"], json!(["http://[::1]:8080", "https://app.example.com"]));
    assert_eq!(site.json("wake origins --clear")["origins"], json!([]));
}

#[test]
fn an_address_belongs_to_one_terminal_and_is_never_shown() {
    let site = start("");
    let token = "ab".repeat(32);
    let address = |id: &str| site.json(&format!("terminal get {id}"))["wake_address"].take();
    site.refuses(&format!("terminal address nobody --apns {token}"), "TERMINAL_NOT_FOUND");
    site.refuses("terminal address a --apns xyz", "hexadecimal");
    site.refuses("terminal address a --fcm token --sandbox", "only to apns");
    site.refuses(&format!("terminal address a --webpush {}", site.file("subscription", "{}")), "endpoint");
    site.refuses("wake test a", "WAKE_ADDRESS_NOT_FOUND");

    let set = site.json(&format!("terminal address a --apns {token} --sandbox"));
    assert_eq!((&address("a")["state"], &address("a")["sandbox"]), (&json!("no-service"), &json!(true)));
    site.refuses("wake test a", "WAKE_SERVICE_NOT_FOUND");
    let shown = site.ok("terminal get a --json") + &site.ok("audit --json");
    assert!(shown.contains("terminal.address"), "{shown}");
    assert!(!shown.contains(&token) && !shown.contains(set["inbox_secret"].as_str().unwrap()));

    site.ok(&format!("terminal address b --apns {token}"));
    assert_eq!((address("a"), &address("b")["service"]), (Value::Null, &json!("apns")));
    site.ok("terminal address b --remove");
    assert_eq!(address("b"), Value::Null);
}

#[test]
fn marks_appear_in_status_lists_explanations_receipts_and_audiences() {
    let site = start("");
    site.ok(SET_WEB_PUSH);
    site.ok("terminal address b --fcm token");
    let push = wake(&site, "all", 2);
    site.ok("terminal register later");
    let status = site.json(&format!("status {push}"));
    assert_eq!(status["pending"], 2);
    assert_eq!(status["wake"]["unwakeable_by_reason"], json!({ "no-address": 1, "no-service": 1 }));
    assert!(site.ok("status --label campaign=sale").contains("no-service"));
    assert_eq!(
        site.json(&format!("explain {push} b"))["wake"],
        json!({ "mark": "unwakeable", "reason": "no-service" })
    );
    assert!(site.ok("receipts --expand").contains("unwakeable (no-address) 1: a"));
    for (mark, ids) in [("woken", json!([])), ("unwakeable", json!(["a", "b"]))] {
        assert_eq!(site.json(&format!("status {push} --terminals {mark}"))["terminals"], ids);
        assert_eq!(site.json(&format!("push --to {mark}:{push} --title T --dry-run"))["sample"], ids);
    }
    site.ok("app create other");
    site.refuses(&format!("push --app other --to unwakeable:{push} --title T"), "PUSH_NOT_FOUND");
}

#[test]
fn small_pushes_of_a_batch_wake_too() {
    let site = start("");
    site.ok(SET_WEB_PUSH);
    let line = json!({ "to": "terminal:a", "topic": "news", "wake": true });
    for push in site.push_all(&format!("{line}\n").repeat(3)) {
        eventually("it is marked", || site.listed(push, "unwakeable").contains("a"));
    }
}

#[test]
fn coalesced_receipts_have_the_marks_of_small_and_broad_pushes() {
    let site = start("[receipts]\nretention = \"1s\"\n");
    site.ok(SET_WEB_PUSH);
    let ids: Vec<_> = (0..98).map(|n| format!("phone-{n}")).collect();
    site.ok(&format!("terminal register --from-file {}", site.file("ids", &ids.join("\n"))));
    let cursor = site.json("receipts")["cursor"].take();
    let (small, broad) = (wake(&site, "terminal:a", 1), wake(&site, "all", 100));
    eventually("the receipts are purged", || !site.ok("receipts").contains("unwakeable"));
    let receipts = site.ok(&format!("receipts --from {}", cursor.as_str().unwrap()));
    for (push, count) in [(small, 1), (broad, 100)] {
        assert!(receipts.contains(&format!("push {push}  unwakeable (no-address) {count}")), "{receipts}");
    }
}
