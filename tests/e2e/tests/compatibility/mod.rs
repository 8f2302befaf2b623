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
    cluster::Cluster,
    nodes::Nodes,
    packet::{PUBCOMP, PUBREC, PUBREL, Packet},
    server::scratch,
    unique,
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use self::scene::NOT_RELEASED;

#[test]
fn what_a_killed_node_of_an_earlier_release_stored_is_whole() {
    let kept = directory::all();
    assert!(!kept.is_empty(), "no release is kept");
    for packed in kept {
        println!("{}", packed.display());
        let (node, facts) = directory::open(&packed);
        is_whole(&node, &facts);
    }
}

fn is_whole(node: &Nodes, facts: &Value) {
    for answer in facts["answers"].as_array().expect("answers") {
        answers::assert_same(&|arguments| node.command(arguments), answer);
    }
    a_credential_lets_its_terminal_in(node, &facts["credential"]);
    exchanges_go_on(node, &facts["exchanges"]);
    a_will_is_published_and_another_waits(node);
    everything_retained_is_told(node);
}

fn a_credential_lets_its_terminal_in(node: &Nodes, credential: &Value) {
    let [terminal, token] = ["terminal", "token"].map(|name| credential[name].as_str().expect("a text"));
    let connect = Connect::new(V5, terminal);
    assert_eq!(Client::ask(node.mqtt(1), &connect.login("default", token)).1.reason, 0);
    let other = Connect::new(V5, "tv-5").login("default", token);
    assert_eq!(Client::ask(node.mqtt(1), &other).1.reason, 0x87, "it is for {terminal} only");
}

fn exchanges_go_on(node: &Nodes, ids: &Value) {
    let (mut client, connack) = Client::open_with(node.mqtt(1), &Connect::new(V5, "half-way").resume());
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

fn a_will_is_published_and_another_waits(node: &Nodes) {
    let (mut successor, connack) = Client::open_with(node.mqtt(1), &Connect::new(V5, "heir").resume());
    assert!(connack.session_present);
    assert_eq!(successor.take().text(), "died with its node");
    Client::open(node.mqtt(1), V5).publish("shared", "nothing else came before", 1);
    assert_eq!(successor.take().text(), "nothing else came before");
}

fn everything_retained_is_told(node: &Nodes) {
    let mut newcomer = Client::open(node.mqtt(1), V5);
    newcomer.subscribe("kept/#", 2);
    let mut told: Vec<String> = (0..4).map(|_| newcomer.message().text()).collect();
    told.sort_unstable();
    assert_eq!(told, ["for a day", "with QoS 0", "with QoS 1", "with QoS 2"]);
}

#[test]
#[ignore = "writes what is kept of a release"]
fn keep() {
    let release = env::var("RELEASE").expect("RELEASE is the commit after which the folder is named");
    let (dir, runtime) = (scratch(&unique("keep")), Runtime::new().expect("a runtime"));
    let mut cluster = runtime.block_on(Cluster::start_from(&dir, &directory::setup())).expect("a node");
    let node_dir = cluster.node(1).data_dir().parent().expect("a directory").to_owned();
    let node = Nodes::of(runtime, cluster, dir);
    scene::pushes(&node, "tv");
    later_features::store(&node);
    // It writes its tables when it stops. What follows is in the log alone.
    node.alone().stop(1);
    scene::pushes(&node, "radio");
    scene::retained(&node);
    let exchanges = scene::exchanges(&node);
    scene::webhook(&node);
    let mut facts = json!({
        "exchanges": { "sent": exchanges.sent, "begun": exchanges.begun, "received": exchanges.received },
        "credential": credential(&node),
        "answers": answers(&node),
    });
    let _mourned = scene::wills(&node);
    let status = node.command(&["cluster", "status", "--local", "--json"]);
    let mut alone = node.alone();
    alone.kill(1);
    facts["killed_at_s"] = directory::now_s().into();
    facts["admin_token"] = alone.admin_token.clone().into();
    fs::write(node_dir.join("facts.json"), facts.to_string()).expect("write");
    let position = format!("{} {}\n", number(&status, "applied"), text(&status, "digest"));
    fs::write(node_dir.join("position"), position).expect("write");
    directory::pack(&node_dir, &["data", "facts.json", "position"], &directory::of(&release));
    backups::keep(&release);
}

fn credential(node: &Nodes) -> Value {
    let answer = node.command(&["terminal", "credential", "tv-4", "--json"]);
    json!({ "terminal": "tv-4", "token": text(&answer, "token") })
}

/// Asks for everything, and keeps what is answered.
fn answers(node: &Nodes) -> Vec<Value> {
    let ask = |question: &[&str]| answers::ask(&|arguments| node.command(arguments), question);
    let order = ["push", "--to", "all", "--topic", "orders", "--idempotency-key", "order-4711"];
    node.command(&order);
    let reader = text(&node.command(&["token", "reader", "--scope", "read", "--json"]), "token");
    let receipts = node.command(&["receipts", "--json"]);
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
