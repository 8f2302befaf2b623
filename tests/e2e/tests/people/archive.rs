//! Tests that a push tells its audience and sender, the lists of scheduled pushes and campaigns, and CSV.

use std::sync::Arc;

use harness::{
    eventually,
    nodes::{Nodes, nodes},
    unique,
};
use serde_json::{Value, json};

fn upgraded() -> Arc<Nodes> {
    let nodes = nodes();
    eventually("the cluster has its level", || nodes.run(&["pushes", "--scheduled"]).status.success());
    nodes
}

fn text(nodes: &Nodes, line: &str) -> String {
    nodes.command(&line.split(' ').collect::<Vec<_>>())
}

fn lines(nodes: &Nodes, line: &str) -> Vec<Value> {
    text(nodes, &format!("{line} --json")).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn every_push_of_a_batch_tells_its_audience_and_sender() {
    let nodes = upgraded();
    let many = format!("alias:{}", (0..999).map(|n| format!("nobody-{n}")).collect::<Vec<_>>().join(","));
    let audiences = [format!("terminal:{}", nodes.registered("tv")), "alias:nobody".to_owned(), many];
    let batch = audiences.each_ref().map(|to| json!({ "to": to, "topic": "orders" }).to_string());
    for (push, to) in nodes.push_all(&batch.join("\n")).into_iter().zip(audiences) {
        let status = lines(&nodes, &format!("status {push}")).remove(0);
        assert_eq!([&status["to"], &status["sender"]], [&to[..to.len().min(4_096)], "admin"]);
        assert_eq!(status["to_cut"] == true, to.len() > 4_096);
    }
}

#[test]
fn tomorrows_campaign_can_be_checked_and_is_audited_once() {
    let (nodes, name) = (upgraded(), unique("sale"));
    let token = lines(&nodes, &format!("token {name} --scope send")).remove(0);
    let token = token["token"].as_str().unwrap();
    let at = format!("{:.0}", jiff::Timestamp::now() + jiff::SignedDuration::from_hours(24));
    let (to, plan) =
        (format!("tag:shop={name}"), format!("--at {at} --stages 5%/10m/90%,100% --late-audience"));
    let send = format!(
        "push --token {token} --to {to} --title Sale --urgent --label {name}=1 --idempotency-key {name} {plan}"
    );
    let [push, _] = [0; 2].map(|_| lines(&nodes, &send)[0]["push"].clone());

    let listed =
        lines(&nodes, "pushes --scheduled --limit 0").into_iter().find(|it| it["push"] == push).unwrap();
    let told = ["to", "sender", "plan", "priority", "preview"].map(|field| listed[field].as_str().unwrap());
    assert_eq!(told, [to.as_str(), &name, &plan, "urgent", "Sale"]);
    assert_eq!(lines(&nodes, &format!("status {push} --watch"))[0]["audience_unknown"], true);
    assert!(text(&nodes, &format!("status --label {name}=1")).contains("unknown"));
    assert!(lines(&nodes, &format!("pushes --label {name}=1 --state pending=0")).is_empty());

    for list in [format!("campaigns --label-key {name}"), format!("pushes --label {name}=1")] {
        assert!(text(&nodes, &list).contains("Sale"));
        let without_payloads = text(&nodes, &format!("{list} --token {token} --json"));
        assert!(without_payloads.contains(&to) && !without_payloads.contains("Sale"), "{without_payloads}");
    }
    let records: Vec<_> =
        lines(&nodes, "audit").into_iter().filter(|record| record["actor"] == name).collect();
    assert_eq!(records.len(), 1);
    assert_eq!(records[0]["what"], format!("push {push} to {to}; label {name}=1"));
}

#[test]
fn every_list_exports_as_csv_in_which_ids_stay_text() {
    let (nodes, app) = (upgraded(), unique("csv"));
    text(&nodes, &format!("app create {app}"));
    let run = |line: &str| text(&nodes, &format!("{line} --app {app}"));
    assert_eq!(run("opt-out list --csv"), "\u{feff}kind,name,category\r\n");
    run("terminal register =1+1");
    run("terminal register 007");
    let push = nodes.push("all", &["--topic", "t", "--payload", "=1+1", "--label", "c=1", "--app", &app]);
    run("opt-out add =1+1");
    assert_eq!(
        run(&format!("status {push} --terminals pending --csv")),
        "\u{feff}terminal\r\n'=1+1\r\n'007\r\n"
    );
    for list in ["pushes", "campaigns", "terminal list", "opt-out list"] {
        let csv = run(&format!("{list} --csv"));
        assert!(csv.contains("'=1+1,"), "{list}: {csv}");
    }
    let nouns = ["audience", "app", "token", "key", "login", "login passwd", "bridge", "wake"];
    let others =
        ["receipts", "events", "audit", "terminal unregistered", "cluster status"].map(str::to_owned);
    for list in nouns.map(|noun| format!("{noun} list")).into_iter().chain(others) {
        let csv = run(&format!("{list} --csv"));
        assert!(csv.starts_with('\u{feff}') && csv.ends_with("\r\n"), "{list}: {csv}");
    }
    assert!(nodes.refused(&["cancel", "1", "--csv"]).contains("prints a list"));
    assert!(nodes.refused(&["app", "--json", "list", "--csv"]).contains("--json"));
}
