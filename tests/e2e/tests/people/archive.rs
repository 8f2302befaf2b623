//! Tests that a push tells its audience and sender, the lists of scheduled pushes and campaigns, and CSV.

use std::ops::Deref;

use harness::{site::Site, unique};
use serde_json::json;

fn upgraded() -> impl Deref<Target = Site> {
    let site = Site::shared();
    site.wait_for_level();
    site
}

#[test]
fn every_push_of_a_batch_tells_its_audience_and_sender() {
    let site = upgraded();
    let many = format!("alias:{}", (0..999).map(|n| format!("nobody-{n}")).collect::<Vec<_>>().join(","));
    let audiences = [format!("terminal:{}", site.registered("tv")), "alias:nobody".to_owned(), many];
    let batch = audiences.each_ref().map(|to| json!({ "to": to, "topic": "orders" }).to_string());
    for (push, to) in site.push_all(&batch.join("\n")).into_iter().zip(audiences) {
        let status = site.json_lines(&format!("status {push}")).remove(0);
        assert_eq!([&status["to"], &status["sender"]], [&to[..to.len().min(4_096)], "admin"]);
        assert_eq!(status["to_cut"] == true, to.len() > 4_096);
    }
}

#[test]
fn tomorrows_campaign_can_be_checked_and_is_audited_once() {
    let (site, name) = (upgraded(), unique("sale"));
    let token = site.json_lines(&format!("token {name} --scope send")).remove(0);
    let token = token["token"].as_str().unwrap();
    let at = format!("{:.0}", jiff::Timestamp::now() + jiff::SignedDuration::from_hours(24));
    let (to, plan) =
        (format!("tag:shop={name}"), format!("--at {at} --stages 5%/10m/90%,100% --late-audience"));
    let send = format!(
        "push --token {token} --to {to} --title Sale --urgent --label {name}=1 --idempotency-key {name} {plan}"
    );
    let [push, _] = [0; 2].map(|_| site.json_lines(&send)[0]["push"].clone());

    let listed =
        site.json_lines("pushes --scheduled --limit 0").into_iter().find(|it| it["push"] == push).unwrap();
    let told = ["to", "sender", "plan", "priority", "preview"].map(|field| listed[field].as_str().unwrap());
    assert_eq!(told, [to.as_str(), &name, &plan, "urgent", "Sale"]);
    assert_eq!(site.json_lines(&format!("status {push} --watch"))[0]["audience_unknown"], true);
    assert!(site.ok(&format!("status --label {name}=1")).contains("unknown"));
    assert!(site.json_lines(&format!("pushes --label {name}=1 --state pending=0")).is_empty());

    for list in [format!("campaigns --label-key {name}"), format!("pushes --label {name}=1")] {
        assert!(site.ok(&list).contains("Sale"));
        let without_payloads = site.ok(&format!("{list} --token {token} --json"));
        assert!(without_payloads.contains(&to) && !without_payloads.contains("Sale"), "{without_payloads}");
    }
    let records: Vec<_> =
        site.json_lines("audit").into_iter().filter(|record| record["actor"] == name).collect();
    assert_eq!(records.len(), 1);
    assert_eq!(records[0]["what"], format!("push {push} to {to}; label {name}=1"));
}

#[test]
fn every_list_exports_as_csv_in_which_ids_stay_text() {
    let (site, app) = (upgraded(), unique("csv"));
    site.ok(&format!("app create {app}"));
    let run = |line: &str| site.ok(&format!("{line} --app {app}"));
    assert_eq!(run("opt-out list --csv"), "\u{feff}kind,name,category\r\n");
    run("terminal register =1+1");
    run("terminal register 007");
    let push = site.push("all", &["--topic", "t", "--payload", "=1+1", "--label", "c=1", "--app", &app]);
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
    site.refuses("cancel 1 --csv", "prints a list");
    site.refuses("app --json list --csv", "--json");
}
