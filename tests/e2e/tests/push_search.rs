//! Tests labels and campaigns, `explain`, the history that nodes report, and where the console is served, with the
//! command line and HTTP.

use std::{fs, process::Command, sync::Arc, time::UNIX_EPOCH};

use harness::{
    V5,
    build::Connect,
    client::Client,
    cluster::{Cluster, Listeners, Setup, find_binary},
    eventually,
    nodes::{EDGE, Nodes, nodes},
    server::scratch,
    unique,
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

fn upgraded() -> Arc<Nodes> {
    let nodes = nodes();
    eventually("the cluster has its level", || nodes.run(&["login", "list"]).status.success());
    nodes
}

fn lines(nodes: &Nodes, line: &str) -> Vec<Value> {
    let text = nodes.command(&line.split(' ').chain(["--json"]).collect::<Vec<_>>());
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn connect(nodes: &Nodes, id: &str) -> Client {
    let credential = lines(nodes, &format!("terminal credential {id}")).remove(0);
    Client::open_with(
        nodes.mqtt(EDGE),
        &Connect::new(V5, id).login("default", credential["token"].as_str().unwrap()),
    )
    .0
}

/// The body, and then what curl makes of `told`.
fn curl(cluster: &Cluster, port: u16, path: &str, told: &str) -> String {
    let certs = cluster.nodes[0].data_dir().with_file_name("../certs/ca.pem");
    let output = Command::new("curl")
        .args(["-s", "-w", told, "--oauth2-bearer", &cluster.admin_token, "--cacert"])
        .args([certs.into_os_string(), format!("https://localhost:{port}{path}").into()])
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// Status and body.
fn get(cluster: &Cluster, port: u16, path: &str) -> (u16, String) {
    let mut body = curl(cluster, port, path, "%{http_code}");
    (body.split_off(body.len() - 3).parse().unwrap(), body)
}

#[test]
fn a_campaign_of_personal_texts_is_listed_counted_reminded_and_recalled_by_its_label() {
    let (nodes, label) = (upgraded(), format!("campaign={}", unique("sale")));
    let ids = [0, 1, 2].map(|_| nodes.registered("tv"));
    let line = |id: &String| json!({ "to": format!("terminal:{id}"), "topic": "sale", "payload": id, "label": label, "idempotency-key": id });
    let pushes = nodes.push_all(&ids.iter().map(|id| line(id).to_string()).collect::<Vec<_>>().join("\n"));
    let mut first = connect(&nodes, &ids[0]);
    first.take();
    let status = || lines(&nodes, &format!("status --label {label}")).remove(0);
    eventually("one is delivered", || status()["status"]["delivered"] == 1);
    assert_eq!([&status()["pushes"], &status()["unsettled"], &status()["status"]["audience"]], [3, 2, 3]);

    let listed = |how: &str| {
        lines(&nodes, &format!("pushes {how}"))
            .iter()
            .map(|it| it["push"].as_u64().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(listed(&format!("--label {label} --since 1h")), [pushes[2], pushes[1], pushes[0]]);
    assert_eq!(listed(&format!("--label {label} --state pending>50% --limit 1")), [pushes[2]]);
    assert_eq!(listed(&format!("--idempotency-key {}", ids[1])), [pushes[1]]);
    assert!(nodes.refused(&["pushes", "--state", "lost>1"]).contains("dropped>1%"));

    let reminder = nodes.push(&format!("pending:{label}"), &["--topic", "reminder"]);
    assert_eq!(nodes.listed(reminder, "pending"), ids[1..].iter().cloned().collect());
    assert_eq!(listed(&format!("--terminal {} --state pending", ids[1])), [reminder, pushes[1]]);
    let recalled = lines(&nodes, &format!("cancel --label {label}")).remove(0);
    assert_eq!(
        [&recalled["status"]["cancelled"], &recalled["status"]["delivered"], &recalled["unsettled"]],
        [2, 1, 0]
    );
    assert_eq!(nodes.count(reminder, "pending"), 2);
    assert!(nodes.refused(&["cancel", "--label", "no=such"]).contains("PUSH_NOT_FOUND"));
}

#[test]
fn a_push_with_several_labels_is_the_same_push_when_it_is_repeated() {
    let (nodes, key) = (upgraded(), unique("key"));
    let to = format!("terminal:{}", nodes.registered("tv"));
    let options =
        format!("--topic t --idempotency-key {key} --label a=1 --label b=2 --label c=3 --label d=4");
    let pushes = [0; 4].map(|_| nodes.push(&to, &options.split(' ').collect::<Vec<_>>()));
    assert_eq!(pushes, [pushes[0]; 4]);
}

#[test]
fn explain_names_the_tag_of_those_who_lack_a_push_and_not_the_one_that_all_have() {
    let (nodes, fleet) = (upgraded(), unique("fleet"));
    let ids = |old: bool| (0..12).map(|n| format!("{fleet}-{old}-{n}")).collect::<Vec<_>>();
    for (is_old, firmware) in [(true, "1.2"), (false, "2.0")] {
        for id in ids(is_old) {
            lines(&nodes, &format!("terminal register {id} --tag fleet={fleet} --tag fw={firmware}"));
        }
    }
    let push = nodes.push(&format!("tag:fleet={fleet}"), &["--topic", "update"]);
    let _connected: Vec<_> =
        ids(false)[1..].iter().map(|id| connect(&nodes, id)).map(|mut it| (it.take(), it)).collect();
    eventually("they have it", || nodes.count(push, "delivered") == 11);
    let told = lines(&nodes, &format!("explain {push}")).remove(0);
    assert_eq!(told["words"], "13 lack it; 92 % of them have fw=1.2, and 0 % of the others");
    assert_eq!(told["tags"][1]["states"], json!({ "delivered": 11, "pending": 13 }));
    assert_eq!(told["tags"][1]["stands_out"], false);
}

#[test]
fn every_node_tells_the_history_of_all() {
    let nodes = upgraded();
    let id = nodes.registered("tv");
    let mut terminal = connect(&nodes, &id);
    nodes.push(&format!("terminal:{id}"), &["--topic", "t"]);
    terminal.take();
    let cluster = nodes.steady();
    for node in &cluster.nodes {
        eventually("it knows of the edge's terminal and the leader's push", || {
            let history: Value =
                serde_json::from_str(&get(&cluster, node.ports.api, "/v1/history").1).unwrap();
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
    let nodes = Nodes::start(Listeners { anonymous: true, websocket: false });
    let knows = |node: usize, by: &str, is_so: fn(&Value) -> bool| {
        eventually(&format!("node {node} has the point in its history by {by}"), || {
            let cluster = nodes.steady();
            let body = get(
                &cluster,
                cluster.nodes[node - 1].ports.api,
                &format!("/v1/history?by={by}&sinceMs={}", minutes_ago(10)),
            )
            .1;
            let history: Value = serde_json::from_str(&body).unwrap();
            history["points"]
                .as_array()
                .is_some_and(|points| points.iter().any(|point| is_so(&point["groups"])))
        });
    };
    let _terminal = Client::open_with(nodes.mqtt(3), &Connect::new(V5, "tv"));
    knows(1, "app", |apps| apps["default"]["connectsPerS"].as_f64() > Some(0.0));
    knows(1, "node", |nodes| nodes["3"]["online"] == "1");
    let mut alone = nodes.alone();
    alone.kill(3);
    alone.heal();
    drop(alone);
    for node in 1..=4 {
        knows(node, "node", |nodes| nodes["3"]["online"] == "1");
    }
}

fn minutes_ago(minutes: u128) -> u128 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() - minutes * 60_000
}

#[test]
fn a_browser_keeps_no_answer_of_the_api_and_takes_none_for_a_page() {
    let nodes = upgraded();
    let cluster = nodes.steady();
    for (path, kept) in [("/v1/caller", "no-store"), ("/v1/nothing", "no-store"), ("/", "no-cache")] {
        let told = "%header{cache-control} %header{x-content-type-options}";
        let answer = curl(&cluster, cluster.nodes[0].ports.api, path, told);
        assert!(answer.ends_with(&format!("{kept} nosniff")), "{answer}");
    }
}

#[test]
fn the_console_is_with_the_api_unless_it_is_switched_off_or_has_an_address_of_its_own() {
    let (runtime, dir) = (Runtime::new().unwrap(), scratch(&unique("console")));
    let setup = Setup {
        binary: find_binary().unwrap(),
        control: 1,
        edges: 2,
        listeners: Listeners::default(),
        settings: "",
    };
    let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).unwrap();
    let (apis, apart) = ([1, 2, 3].map(|id| cluster.node(id).ports.api), cluster.node(3).ports.ws);
    for (id, setting) in [(2, "enabled = false".to_owned()), (3, format!("address = \"127.0.0.1:{apart}\""))]
    {
        let file = cluster.node(id).data_dir().with_file_name("carillon.toml");
        fs::write(&file, format!("{}\n[console]\n{setting}\n", fs::read_to_string(&file).unwrap())).unwrap();
    }
    runtime.block_on(cluster.begin(&setup.binary)).unwrap();
    let nodes = Nodes::of(runtime, cluster, dir);
    let statuses = |path| [apis[0], apis[1], apis[2], apart].map(|port| get(&nodes.steady(), port, path).0);
    assert_eq!(statuses("/"), [200, 404, 404, 200]);
    assert_eq!(statuses("/v1/cluster"), [200; 4]);
}
