//! The commands for notifications and wakes. Nothing is sent: the only account is for Web Push, and no terminal has a
//! Web Push address.

use std::{fs, path::PathBuf};

use harness::{
    V5,
    build::Connect,
    client::Client,
    cluster::{Cluster, Listeners, Setup, find_binary},
    eventually,
    nodes::Nodes,
    server::scratch,
    unique,
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

const SET_WEB_PUSH: &str = "wake set webpush --subject mailto:ops@example.com";

/// One node, with the terminals `a` and `b`.
struct Site {
    nodes: Nodes,
    dir: PathBuf,
}

impl Site {
    fn start(settings: &'static str) -> Self {
        let (runtime, dir) = (Runtime::new().unwrap(), scratch(&unique("wake-surface")));
        let setup = Setup {
            binary: find_binary().unwrap(),
            control: 1,
            edges: 0,
            listeners: Listeners::default(),
            settings,
        };
        let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).unwrap();
        let (config, key) =
            (cluster.node(1).data_dir().with_file_name("carillon.toml"), dir.join("wake.key"));
        fs::write(&key, "1f".repeat(32)).unwrap();
        fs::write(&config, format!("{}\n[wake]\nkey_file = {key:?}\n", fs::read_to_string(&config).unwrap()))
            .unwrap();
        runtime.block_on(cluster.begin(&setup.binary)).unwrap();
        let site = Self { nodes: Nodes::of(runtime, cluster, dir.clone()), dir };
        eventually("the cluster has its level", || {
            site.nodes.run(&["wake", "origins", "--clear"]).status.success()
        });
        site.text("terminal register a");
        site.text("terminal register b");
        site
    }

    fn text(&self, line: &str) -> String {
        self.nodes.command(&line.split(' ').collect::<Vec<_>>())
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{line} --json"))).unwrap()
    }

    #[track_caller]
    fn refuses(&self, line: &str, cause: &str) {
        let error = self.nodes.refused(&line.split(' ').collect::<Vec<_>>());
        assert!(error.contains(cause), "{line}: {error}");
    }

    fn file(&self, name: &str, text: &str) -> String {
        fs::write(self.dir.join(name), text).unwrap();
        self.dir.join(name).display().to_string()
    }

    /// Wakes an audience, and waits until `count` terminals are unwakeable.
    fn wake(&self, to: &str, count: u64) -> u64 {
        let push = self.nodes.push(to, &["--title", "T", "--wake", "--label", "campaign=sale"]);
        eventually("all are marked", || self.json(&format!("status {push}"))["wake"]["unwakeable"] == count);
        push
    }
}

#[test]
fn a_notification_is_the_same_payload_from_flags_a_batch_line_and_a_request() {
    let site = Site::start("");
    let expected = json!({ "title": "Grüße", "link": "shop://orders/7", "data": { "order": "7" } });
    let push = site.json("push --to all --title Grüße --link shop://orders/7 --data order=7")["push"].take();
    let mut line = expected.clone();
    line["to"] = "all".into();
    site.nodes
        .push_all(&format!("{line}\n{}", json!({ "audience": { "all": {} }, "notification": expected })));

    let credential = site.json("terminal credential a");
    let connect = Connect::new(V5, "a").login("default", credential["token"].as_str().unwrap());
    let (mut terminal, _) = Client::ask(site.nodes.mqtt(1), &connect);
    for _ in 0..3 {
        assert_eq!(serde_json::from_str::<Value>(&terminal.take().text()).unwrap(), expected);
    }
    let status = site.json(&format!("status {push}"));
    assert_eq!((&status["topic"], status.get("wake")), (&json!("notifications"), None));
    assert_eq!(site.json(&format!("explain {push} b")).get("wake"), None);
}

#[test]
fn a_push_that_cannot_wake_is_refused_with_the_cause() {
    let site = Site::start("");
    let push = "push --title T --wake --to";
    site.refuses(&format!("{push} all"), "WAKE_SERVICE_NOT_FOUND");
    site.text(SET_WEB_PUSH);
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
    site.text(&format!("{push} {large} --wake-form signal"));
}

#[test]
fn a_retry_gets_its_first_response_after_the_service_is_removed() {
    let site = Site::start("");
    site.text(SET_WEB_PUSH);
    let push = "push --to all --title T --idempotency-key k";
    site.text(&format!("{push} --wake"));
    site.text("wake remove webpush");
    site.refuses("wake remove webpush", "WAKE_SERVICE_NOT_FOUND");
    assert_eq!(site.json(&format!("{push} --wake"))["repeated"], true);
    site.refuses(push, "IDEMPOTENCY_KEY_REUSED");
}

#[test]
fn the_web_push_key_survives_a_new_subject_and_wrong_key_files() {
    let site = Site::start("");
    let public_key =
        |line: &str| site.json(line)["services"][0]["details"]["public_key"].as_str().unwrap().to_owned();
    let first = public_key(SET_WEB_PUSH);
    assert_eq!(public_key("wake set webpush --subject mailto:other@example.com"), first);
    site.refuses(&format!("{SET_WEB_PUSH} --key-file {}", site.file("key", "\n")), "is empty");
    site.refuses(&format!("{SET_WEB_PUSH} --key-file {}", site.file("key", "no key")), "webpush.private_key");
    assert_eq!(public_key("wake list"), first);
    assert_eq!(site.text("audit").matches("wake.set").count(), 2);
}

#[test]
fn the_list_and_the_doctor_report_keys_that_the_node_cannot_read() {
    let site = Site::start("");
    let doctor = || String::from_utf8(site.nodes.run(&["doctor", "--json"]).stdout).unwrap();
    site.text(SET_WEB_PUSH);
    assert!(!doctor().contains("wake-key"));
    site.file("wake.key", &"2e".repeat(32));
    site.nodes.alone().kill(1);
    assert!(site.text("wake list").contains("wake.key_file"));
    assert!(doctor().contains("wake-key") && !site.nodes.run(&["doctor"]).status.success());
}

#[test]
fn origins_are_stored_as_browsers_send_them() {
    let site = Site::start("");
    site.text("wake origins https://App.example.com:443/ https://app.example.com http://[::1]:8080");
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
    let site = Site::start("");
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
    let shown = site.text("terminal get a --json") + &site.text("audit --json");
    assert!(shown.contains("terminal.address"), "{shown}");
    assert!(!shown.contains(&token) && !shown.contains(set["inbox_secret"].as_str().unwrap()));

    site.text(&format!("terminal address b --apns {token}"));
    assert_eq!((address("a"), &address("b")["service"]), (Value::Null, &json!("apns")));
    site.text("terminal address b --remove");
    assert_eq!(address("b"), Value::Null);
}

#[test]
fn marks_appear_in_status_lists_explanations_receipts_and_audiences() {
    let site = Site::start("");
    site.text(SET_WEB_PUSH);
    site.text("terminal address b --fcm token");
    let push = site.wake("all", 2);
    site.text("terminal register later");
    let status = site.json(&format!("status {push}"));
    assert_eq!(status["pending"], 2);
    assert_eq!(status["wake"]["unwakeable_by_reason"], json!({ "no-address": 1, "no-service": 1 }));
    assert!(site.text("status --label campaign=sale").contains("no-service"));
    assert_eq!(
        site.json(&format!("explain {push} b"))["wake"],
        json!({ "mark": "unwakeable", "reason": "no-service" })
    );
    assert!(site.text("receipts --expand").contains("unwakeable (no-address) 1: a"));
    for (mark, ids) in [("woken", json!([])), ("unwakeable", json!(["a", "b"]))] {
        assert_eq!(site.json(&format!("status {push} --terminals {mark}"))["terminals"], ids);
        assert_eq!(site.json(&format!("push --to {mark}:{push} --title T --dry-run"))["sample"], ids);
    }
    site.text("app create other");
    site.refuses(&format!("push --app other --to unwakeable:{push} --title T"), "PUSH_NOT_FOUND");
}

#[test]
fn small_pushes_of_a_batch_wake_too() {
    let site = Site::start("");
    site.text(SET_WEB_PUSH);
    let line = json!({ "to": "terminal:a", "topic": "news", "wake": true });
    for push in site.nodes.push_all(&format!("{line}\n").repeat(3)) {
        eventually("it is marked", || site.nodes.listed(push, "unwakeable").contains("a"));
    }
}

#[test]
fn coalesced_receipts_have_the_marks_of_small_and_broad_pushes() {
    let site = Site::start("[receipts]\nretention = \"1s\"\n");
    site.text(SET_WEB_PUSH);
    let ids: Vec<_> = (0..98).map(|n| format!("phone-{n}")).collect();
    site.text(&format!("terminal register --from-file {}", site.file("ids", &ids.join("\n"))));
    let cursor = site.json("receipts")["cursor"].take();
    let (small, broad) = (site.wake("terminal:a", 1), site.wake("all", 100));
    eventually("the receipts are purged", || !site.text("receipts").contains("unwakeable"));
    let receipts = site.text(&format!("receipts --from {}", cursor.as_str().unwrap()));
    for (push, count) in [(small, 1), (broad, 100)] {
        assert!(receipts.contains(&format!("push {push}  unwakeable (no-address) {count}")), "{receipts}");
    }
}
