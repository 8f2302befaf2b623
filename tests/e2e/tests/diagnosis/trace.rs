//! Tests the live trace of `carillon trace`.

use std::{sync::mpsc::Receiver, time::Duration};

use harness::{V5, build::Connect, eventually, process::Process, site::Site};
use serde_json::Value;

use super::start;

/// A running `carillon trace`.
struct Trace {
    _process: Process,
    lines: Receiver<String>,
    seen: Vec<Value>,
}

impl Trace {
    /// Returns when so many nodes are followed.
    fn start(site: &Site, at: u64, line: &str, nodes: u64) -> Self {
        let (_process, lines) =
            Process::with_lines(&mut site.at(at).command(&format!("trace {line} --json")));
        let mut trace = Self { _process, lines, seen: Vec::new() };
        (1..=nodes).for_each(|node| trace.tells(node, "following", ""));
        trace
    }

    /// Waits for an event that has `part` in it, unless it has come.
    fn tells(&mut self, node: u64, kind: &str, part: &str) {
        let is_it = |event: &Value| {
            event["node"] == node && event["kind"] == kind && event.to_string().contains(part)
        };
        while !self.seen.iter().any(is_it) {
            let line = self.lines.recv_timeout(Duration::from_secs(60));
            let line =
                line.unwrap_or_else(|_| panic!("no {kind} of node {node} with {part:?}:\n{}", self.text()));
            self.seen.push(serde_json::from_str(&line).expect("JSON"));
        }
    }

    fn text(&self) -> String {
        self.seen.iter().map(|event| format!("{event}\n")).collect()
    }
}

fn push(site: &Site, at: u64, options: &str) -> u64 {
    site.at(at).json(&format!("push --topic news --payload confidential {options}"))["push"]
        .as_u64()
        .expect("an id")
}

#[test]
fn a_terminal_is_followed_from_edge_to_edge_and_across_a_change_of_leader() {
    let mut site = start(3, 1);
    let leader = site.leader();
    let (asked, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let credential = site.issue("terminal credential tv");
    let login = Connect::new(V5, "tv").resume().login("default", &credential);
    let mut tv = site.open(4, &login);
    let mut trace = Trace::start(&site, asked, "terminal tv", 4);

    let audit = site.at(asked).run("audit --json");
    let audit = String::from_utf8_lossy(&audit.stdout);
    assert!(audit.contains("trace.start") && audit.contains("terminal tv"), "{audit}");

    tv.subscribe("a/\"b\"", 1);
    trace.tells(4, "subscribe", r#"a/\\\"b\\\""#);
    tv.publish("answers", "confidential", 1);
    trace.tells(4, "publish", "QoS 1, 12 bytes");
    let first = format!("\"push\":{}", push(&site, asked, "--to terminal:tv"));
    tv.take();
    for (node, kind) in [
        (leader, "accepted"),
        (leader, "dispatched"),
        (4, "written"),
        (4, "acknowledged"),
        (asked, "recorded"),
    ] {
        trace.tells(node, kind, &first);
    }

    site.connack(4, &Connect::new(V5, "tv").login("default", "confidential"));
    trace.tells(4, "connect", "the token is malformed");
    trace.tells(4, "refused", "0x86");
    let mut tv = site.open(other, &login);
    trace.tells(leader, "takeover", "node 4");
    trace.tells(4, "closed", "taken over");
    trace.tells(other, "bound", "session present");

    site.kill(leader);
    trace.tells(leader, "not-following", "does not respond");
    let second = format!("\"push\":{}", push(&site, asked, "--to terminal:tv --idempotency-key second"));
    trace.tells(other, "written", &second);
    tv.take();
    trace.tells(other, "acknowledged", &second);
    tv.bye();
    trace.tells(other, "closed", "DISCONNECT");
    assert!(
        !trace.text().contains("confidential") && !trace.text().contains(&credential[..40]),
        "{}",
        trace.text()
    );
}

#[test]
fn a_push_is_followed_in_its_waves_to_who_is_there_who_comes_later_and_who_never_does() {
    let site = start(1, 1);
    let [there, later, _never] = ["there", "later", "never"].map(|id| site.login(id));
    let mut there = site.open(2, &there);
    let id = push(&site, 2, "--to all --stages 1%/1s/100%,100%");
    site.at(2).json(&format!("hold {id}"));
    let mut trace = Trace::start(&site, 2, &format!("push {id}"), 2);
    let another = push(&site, 2, "--to terminal:there");
    there.take();
    eventually("the check of the first stage, which is for nobody, is skipped", || {
        ["hold", "resume"].iter().for_each(|verb| drop(site.at(2).run(&format!("{verb} {id}"))));
        !site.at(2).json(&format!("explain {id} there")).to_string().to_lowercase().contains("released")
    });
    trace.tells(2, "written", "there");
    there.take();
    site.open(2, &later).take();
    trace.tells(1, "released", "3 terminals");
    trace.tells(1, "dispatched", "as owed");
    trace.tells(2, "acknowledged", "later");
    site.at(2).json(&format!("cancel {id}"));
    trace.tells(1, "recorded", "cancelled");
    let is_of_it = |event: &Value| event["kind"] == "following" || event["push"] == id;
    assert!(trace.seen.iter().all(is_of_it), "push {another} is another:\n{}", trace.text());
}

#[test]
fn a_token_of_one_app_sees_only_that_app_and_has_a_bounded_number_of_traces() {
    let site = start(1, 0);
    site.json("app create shop");
    let token = site.issue("token shop --app shop --scope terminals --scope push");
    let of_shop = format!("--app shop --token {token}");
    assert!(site.exits(1, &format!("trace terminal tv --token {token}")).1.contains("APP_NOT_ALLOWED"));
    let reader = site.issue("token reader --scope read");
    assert!(site.exits(1, &format!("trace terminal tv --token {reader}")).1.contains("SCOPE_MISSING"));
    let namesake = site.issue("terminal credential tv");
    let foreign = push(&site, 1, "--to terminal:tv");
    assert!(site.exits(1, &format!("trace push {foreign} {of_shop}")).1.contains("PUSH_NOT_FOUND"));

    let mut traces: Vec<_> =
        (0..8).map(|_| Trace::start(&site, 1, &format!("terminal tv {of_shop}"), 1)).collect();
    site.open(1, &Connect::new(V5, "tv").login("default", &namesake)).take();
    let own = site.issue("terminal credential tv --app shop");
    site.open(1, &Connect::new(V5, "tv").login("shop", &own)).bye();
    traces[0].tells(1, "disconnect", "");
    let kinds: Vec<_> = traces[0].seen.iter().map(|event| event["kind"].as_str().expect("a kind")).collect();
    assert_eq!(kinds, ["following", "connect", "bind", "bound", "disconnect"]);

    let one_more = format!("trace terminal tv --for 1ms {of_shop}");
    assert!(site.exits(1, &one_more).1.contains("TOO_MANY_TRACES"));
    traces.pop();
    eventually("a trace ends with its caller", || site.succeeds(&one_more));
}
