//! Tests labels and campaigns, `explain`, the history that nodes report, and where the console is served, with the
//! command line and HTTP.

use std::{ops::Deref, time::UNIX_EPOCH};

use harness::{
    V5,
    build::Connect,
    client::Client,
    eventually,
    http::{Request, Response},
    site::{EDGE, Site},
    unique,
};
use serde_json::{Value, json};

fn upgraded() -> impl Deref<Target = Site> {
    let site = Site::shared();
    site.wait_for_level();
    site
}

fn get(site: &Site, node: u64, path: &str) -> Response {
    site.request(node, Request::new(&format!("GET {path}")))
}

#[test]
fn a_campaign_of_personal_texts_is_listed_counted_reminded_and_recalled_by_its_label() {
    let (site, label) = (upgraded(), format!("campaign={}", unique("sale")));
    let ids = [0, 1, 2].map(|_| site.registered("tv"));
    let line = |id: &String| json!({ "to": format!("terminal:{id}"), "topic": "sale", "payload": id, "label": label, "idempotency-key": id });
    let pushes = site.push_all(&ids.iter().map(|id| line(id).to_string()).collect::<Vec<_>>().join("\n"));
    let mut first = site.connect(EDGE, &site.login(&ids[0]));
    first.take();
    let status = || site.json_lines(&format!("status --label {label}")).remove(0);
    eventually("one is delivered", || status()["status"]["delivered"] == 1);
    assert_eq!([&status()["pushes"], &status()["unsettled"], &status()["status"]["audience"]], [3, 2, 3]);

    let listed = |how: &str| {
        site.json_lines(&format!("pushes {how}"))
            .iter()
            .map(|it| it["push"].as_u64().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(listed(&format!("--label {label} --since 1h")), [pushes[2], pushes[1], pushes[0]]);
    assert_eq!(listed(&format!("--label {label} --state pending>50% --limit 1")), [pushes[2]]);
    assert_eq!(listed(&format!("--idempotency-key {}", ids[1])), [pushes[1]]);
    site.refuses("pushes --state lost>1", "dropped>1%");

    let reminder = site.push(&format!("pending:{label}"), &["--topic", "reminder"]);
    assert_eq!(site.listed(reminder, "pending"), ids[1..].iter().cloned().collect());
    assert_eq!(listed(&format!("--terminal {} --state pending", ids[1])), [reminder, pushes[1]]);
    let recalled = site.json_lines(&format!("cancel --label {label}")).remove(0);
    assert_eq!(
        [&recalled["status"]["cancelled"], &recalled["status"]["delivered"], &recalled["unsettled"]],
        [2, 1, 0]
    );
    assert_eq!(site.count(reminder, "pending"), 2);
    site.refuses("cancel --label no=such", "PUSH_NOT_FOUND");
}

#[test]
fn a_push_with_several_labels_is_the_same_push_when_it_is_repeated() {
    let (site, key) = (upgraded(), unique("key"));
    let to = format!("terminal:{}", site.registered("tv"));
    let options =
        format!("--topic t --idempotency-key {key} --label a=1 --label b=2 --label c=3 --label d=4");
    let pushes = [0; 4].map(|_| site.push(&to, &options));
    assert_eq!(pushes, [pushes[0]; 4]);
}

#[test]
fn explain_names_the_tag_of_those_who_lack_a_push_and_not_the_one_that_all_have() {
    let (site, fleet) = (upgraded(), unique("fleet"));
    let ids = |old: bool| (0..12).map(|n| format!("{fleet}-{old}-{n}")).collect::<Vec<_>>();
    for (is_old, firmware) in [(true, "1.2"), (false, "2.0")] {
        for id in ids(is_old) {
            site.json_lines(&format!("terminal register {id} --tag fleet={fleet} --tag fw={firmware}"));
        }
    }
    let push = site.push(&format!("tag:fleet={fleet}"), &["--topic", "update"]);
    let _connected: Vec<_> = ids(false)[1..]
        .iter()
        .map(|id| site.connect(EDGE, &site.login(id)))
        .map(|mut it| (it.take(), it))
        .collect();
    eventually("they have it", || site.count(push, "delivered") == 11);
    let told = site.json_lines(&format!("explain {push}")).remove(0);
    assert_eq!(told["words"], "13 lack it; 92 % of them have fw=1.2, and 0 % of the others");
    assert_eq!(told["tags"][1]["states"], json!({ "delivered": 11, "pending": 13 }));
    assert_eq!(told["tags"][1]["stands_out"], false);
}

#[test]
fn every_node_tells_the_history_of_all() {
    let site = upgraded();
    let id = site.registered("tv");
    let mut terminal = site.connect(EDGE, &site.login(&id));
    site.push(&format!("terminal:{id}"), &["--topic", "t"]);
    terminal.take();
    for node in 1..=EDGE {
        eventually("it knows of the edge's terminal and the leader's push", || {
            let history = get(&site, node, "/v1/history").json();
            let any = |is_so: fn(&Value) -> bool| history["points"].as_array().unwrap().iter().any(is_so);
            any(|point| point["online"] != "0")
                && any(|point| point["partial"] == false)
                && any(|point| point["pushesPerS"] != 0.0)
                && any(|point| point["deliveriesPerS"] != 0.0)
                && any(|point| point["acknowledgedP50Ms"].is_number())
        });
    }
}

#[test]
fn the_past_of_a_killed_node_stays_in_the_history_of_every_node_including_itself() {
    let mut site = Site::with(3, 1).anonymous().start();
    let knows = |site: &Site, node: u64, by: &str, is_so: fn(&Value) -> bool| {
        eventually(&format!("node {node} has the point in its history by {by}"), || {
            let history = get(site, node, &format!("/v1/history?by={by}&sinceMs={}", minutes_ago(10))).json();
            history["points"]
                .as_array()
                .is_some_and(|points| points.iter().any(|point| is_so(&point["groups"])))
        });
    };
    let _terminal = Client::open_with(site.mqtt(3), &Connect::new(V5, "tv"));
    knows(&site, 1, "app", |apps| apps["default"]["connectsPerS"].as_f64() > Some(0.0));
    knows(&site, 1, "node", |groups| groups["3"]["online"] == "1");
    site.kill(3);
    site.heal();
    for node in 1..=4 {
        knows(&site, node, "node", |groups| groups["3"]["online"] == "1");
    }
}

fn minutes_ago(minutes: u128) -> u128 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() - minutes * 60_000
}

#[test]
fn a_browser_keeps_no_answer_of_the_api_and_takes_none_for_a_page() {
    let site = upgraded();

    for (path, kept) in [("/v1/caller", "no-store"), ("/v1/nothing", "no-store"), ("/", "no-cache")] {
        let response = get(&site, 1, path);
        let headers = ["cache-control", "x-content-type-options"].map(|name| response.header(name));
        assert_eq!(headers, [Some(kept), Some("nosniff")], "{path}");
    }
}

#[test]
fn the_console_is_with_the_api_unless_it_is_switched_off_or_has_an_address_of_its_own() {
    let mut site = Site::with(1, 2).prepare();
    site.configure(2, "console", "enabled = false");
    site.configure(3, "console", &format!("address = \"{}\"", site.ws(3)));
    site.begin();
    let statuses = |path| {
        let request = Request::new(&format!("GET {path}")).with_token(site.token());
        let status =
            |address| request.clone().send_blocking(address, Some(&site.cluster.ca)).unwrap().status();
        [site.api(1), site.api(2), site.api(3), site.ws(3)].map(status)
    };
    assert_eq!(statuses("/"), [200, 404, 404, 200]);
    assert_eq!(statuses("/v1/cluster"), [200; 4]);
}
