//! Tests that this version reads everything that a node of an earlier release had stored when it was killed.
//!
//! No old program is needed. For each release, a node starts on the recorded data directory, with the clock set to the
//! moment of the kill, and then on a restored backup of it. Responses must be unchanged, and credentials, tokens,
//! idempotency keys, cursors and sessions must still work.
//!
//! `make released` runs the ignored test, which writes such a directory and a backup. `CARILLON` names the program to
//! use, if not the development build.

mod answers;
mod backups;
mod directory;
mod habits;
mod joined;
mod later_features;
mod scene;

use std::{env, fs};

use harness::{
    V5,
    answer::{number, text},
    build::{self, Connect, Publish},
    client::Client,
    packet::{PUBCOMP, PUBREC, PUBREL, Packet},
    site::Site,
};
use serde_json::{Value, json};

use self::scene::NOT_RELEASED;

#[test]
fn what_a_killed_node_of_an_earlier_release_stored_is_whole() {
    let kept = directory::all();
    assert!(!kept.is_empty(), "no release is kept");
    for packed in kept {
        println!("{}", packed.display());
        let (site, facts) = directory::open(&packed);
        is_whole(&site, &facts);
    }
}

fn is_whole(site: &Site, facts: &Value) {
    for answer in facts["answers"].as_array().expect("answers") {
        answers::assert_same(&|arguments| site.ok(arguments), answer);
    }
    a_credential_lets_its_terminal_in(site, &facts["credential"]);
    exchanges_go_on(site, &facts["exchanges"]);
    a_will_is_published_and_another_waits(site);
    everything_retained_is_told(site);
}

fn a_credential_lets_its_terminal_in(site: &Site, credential: &Value) {
    let [terminal, token] = ["terminal", "token"].map(|name| credential[name].as_str().expect("a text"));
    let connect = Connect::new(V5, terminal);
    assert_eq!(site.connack(1, &connect.login("default", token)), 0);
    let other = Connect::new(V5, "tv-5").login("default", token);
    assert_eq!(site.connack(1, &other), 0x87, "it is for {terminal} only");
}

fn exchanges_go_on(site: &Site, ids: &Value) {
    let (mut client, connack) = Client::open_with(site.mqtt(1), &Connect::new(V5, "half-way").resume());
    assert!(connack.session_present);
    let (mut again, mut released) = (Vec::new(), Vec::new());
    while again.len() + released.len() < 3 {
        match client.receive() {
            Packet::Publish(message) if message.dup => again.push(json!([message.text(), message.id])),
            Packet::Ack(ack) if ack.kind == PUBREL => released.push(json!(ack.id)),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(again, [json!(["sent", ids["sent"]]), json!(["begun", ids["begun"]])]);
    assert_eq!(released, [ids["received"].clone()]);
    client.send(&Publish::new("nobody", "x").qos(2, NOT_RELEASED).dup().bytes(V5));
    client.ack(PUBREC, NOT_RELEASED);
    client.send(&build::ack(PUBREL, NOT_RELEASED));
    assert_eq!(client.ack(PUBCOMP, NOT_RELEASED).reason, 0);
}

fn a_will_is_published_and_another_waits(site: &Site) {
    let (mut successor, connack) = Client::open_with(site.mqtt(1), &Connect::new(V5, "heir").resume());
    assert!(connack.session_present);
    assert_eq!(successor.take().text(), "died with its node");
    Client::open(site.mqtt(1), V5).publish("shared", "nothing else came before", 1);
    assert_eq!(successor.take().text(), "nothing else came before");
}

fn everything_retained_is_told(site: &Site) {
    let mut newcomer = Client::open(site.mqtt(1), V5);
    newcomer.subscribe("kept/#", 2);
    let mut told: Vec<String> = (0..4).map(|_| newcomer.message().text()).collect();
    told.sort_unstable();
    assert_eq!(told, ["for a day", "with QoS 0", "with QoS 1", "with QoS 2"]);
}

#[test]
#[ignore = "writes what is kept of a release"]
fn keep() {
    let release = env::var("RELEASE").expect("RELEASE is the commit after which the folder is named");
    let mut site = Site::with(1, 0).anonymous().start();
    let node_dir = site.node(1).dir().to_owned();
    scene::pushes(&site, "tv");
    later_features::store(&site);
    // It writes its tables when it stops. What follows is in the log alone.
    site.stop(1);
    site.heal();
    scene::pushes(&site, "radio");
    scene::retained(&site);
    let exchanges = scene::exchanges(&site);
    scene::webhook(&site);
    let mut facts = json!({
        "exchanges": { "sent": exchanges.sent, "begun": exchanges.begun, "received": exchanges.received },
        "credential": credential(&site),
        "answers": answers(&site),
    });
    let _mourned = scene::wills(&site);
    let status = site.ok("cluster status --local --json");
    site.kill(1);
    facts["killed_at_s"] = directory::now_s().into();
    facts["admin_token"] = site.token().into();
    fs::write(node_dir.join("facts.json"), facts.to_string()).expect("write");
    let position = format!("{} {}\n", number(&status, "applied"), text(&status, "digest"));
    fs::write(node_dir.join("position"), position).expect("write");
    directory::pack(&node_dir, &["data", "facts.json", "position"], &directory::of(&release));
    backups::keep(&release);
}

fn credential(site: &Site) -> Value {
    json!({ "terminal": "tv-4", "token": site.credential("tv-4") })
}

/// Asks for everything, and keeps what is answered.
fn answers(site: &Site) -> Vec<Value> {
    let ask = |question: &[&str]| answers::ask(&|arguments| site.ok(arguments), question);
    let order = ["push", "--to", "all", "--topic", "orders", "--idempotency-key", "order-4711"];
    site.ok(&order);
    let reader = site.issue("token reader --scope read");
    let receipts = site.ok("receipts --json");
    let cursor = text(receipts.lines().nth(20).expect("as many receipts"), "cursor");
    let mut answers = vec![
        ask(&order),
        ask(&["status", "1", "--token", &reader]),
        ask(&["receipts", "--expand"]),
        ask(&["receipts", "--from", &cursor]),
        ask(&["terminal", "list", "--limit", "0"]),
        ask(&["terminal", "list", "--where", "tag:floor=1 and not delivered:1 or alias:user-7"]),
        ask(&["terminal", "subscriptions", "tv-1"]),
        ask(&["app", "list"]),
        ask(&["webhook", "show"]),
    ];
    answers.extend(later_features::QUERIES.map(|line| ask(&line.split(' ').collect::<Vec<_>>())));
    for push in accepted(&answers[2]) {
        answers.push(ask(&["status", &push]));
        answers.push(ask(&["explain", &push, "tv-1"]));
        answers.push(ask(&["explain", &push, "radio-2"]));
    }
    answers
}

/// Every push that a receipt stream tells of.
fn accepted(receipts: &Value) -> Vec<String> {
    let lines = receipts["answered"].as_array().expect("lines").iter();
    let deltas = lines.flat_map(|line| line["deltas"].as_array().expect("deltas"));
    deltas.filter(|delta| delta["state"] == "accepted").map(|delta| delta["push"].to_string()).collect()
}
