//! Tests the findings of `carillon doctor`.

use std::{
    process::Output,
    time::{Duration, UNIX_EPOCH},
};

use harness::{
    cluster::find_binary,
    eventually, released,
    site::{Site, block_on},
};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use serde_json::Value;

use super::{prepare, start};

/// Each finding as `code [nodes]`.
fn found(output: &Output) -> Vec<String> {
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(output.status.code(), Some(i32::from(answer["problems"] != 0)), "{answer}");
    let all = answer["findings"].as_array().expect("findings").iter();
    all.map(|finding| format!("{} {}", finding["code"].as_str().expect("a code"), finding["nodes"])).collect()
}

fn finds(site: &Site, at: u64, expected: &[&str]) {
    eventually(&format!("doctor finds {expected:?}"), || {
        let found = found(&site.at(at).run("doctor --json"));
        expected.iter().all(|one| found.iter().any(|found| found == one))
    });
}

#[test]
fn it_asks_all_nodes_through_one_and_goes_on_while_they_freeze_and_die() {
    let mut site = start(3, 1);
    eventually("all four are ready, and nothing is a problem", || {
        let answer: Value = serde_json::from_slice(&site.at(4).run("doctor --json").stdout).expect("JSON");
        let ready = answer["nodes"].as_array().expect("nodes").iter().filter(|node| node["state"] == "ready");
        answer["problems"] == 0 && ready.count() == 4
    });
    let of_app = site.issue("token shop --scope admin");
    assert!(site.exits(1, &format!("doctor --token {of_app}")).1.contains("APP_NOT_ALLOWED"));

    for _ in 0..6 {
        let to = site.leader() % 3 + 1;
        site.at(to).make_leader(to);
    }
    finds(&site, 4, &["elections []"]);

    let leader = site.leader();
    let (frozen, left) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    site.pause(frozen);
    finds(&site, left, &[&format!("unreachable [{frozen}]")]);
    site.kill(leader);
    finds(&site, left, &["no-majority []", &format!("unreachable [{leader}]")]);
    let for_people = site.at(4).run("doctor");
    let text = String::from_utf8_lossy(&for_people.stdout);
    assert!(
        text.contains("PROBLEM no-majority: only 1 of 3 voters respond") && text.contains("to do: start"),
        "{text}"
    );

    site.kill(left);
    let alone = found(&site.at(4).run("doctor --json --timeout 1s"));
    assert!(
        alone.contains(&"no-control-node []".to_owned()) && alone.contains(&"link [4]".to_owned()),
        "{alone:?}"
    );
}

#[test]
fn it_finds_what_is_wrong_with_machines_and_configs() {
    let mut site = prepare(2, 1);
    let config = "[push]\nttl_max = \"20d\"\n";
    site.node(1).add_config(&config.replace("20d", "10d")).expect("config");
    site.node(2).add_config(config).expect("config");
    site.configure(3, "mqtt", "connections_max = 4000000000");
    site.shift_clock(3, 90);
    add_authority_that_ends_tomorrow(&site);
    site.begin();
    site.json("cluster settings --ttl-default 1h");
    site.kill(2);
    site.configure(2, "push", "ttl_default = \"2h\"");
    site.configure(2, "storage", "disk_reserve = \"1000000GB\"");
    site.launch(2);
    let expected = [
        "clock [3]",
        "disk [2]",
        "files [3]",
        "certificate [1,2,3]",
        "setting-differs []",
        "setting-ignored [2]",
        "voters []",
    ];
    finds(&site, 1, &expected);
}

#[test]
fn a_failed_reload_is_a_finding_and_a_metric_until_it_is_repaired() {
    let site = start(1, 1);
    let series = r#"carillon_health{code="certificate-reload",app="",name="link"}"#;
    let level = || block_on(site.node(2).metric(series)).ok();
    let path = site.node(2).log_path().with_file_name("certs/node.key");
    let key = std::fs::read(&path).expect("the key");
    std::fs::write(&path, "damaged").expect("write");
    site.node(2).hang_up().expect("SIGHUP");
    finds(&site, 1, &["certificate-reload [2]"]);
    eventually("the metric shows a warning", || level() == Some(1.0));

    std::fs::write(&path, key).expect("write");
    site.node(2).hang_up().expect("SIGHUP");
    eventually("the finding is gone, and no task has ended", || {
        let is_bad = |one: &String| one.starts_with("certificate-reload") || one.starts_with("task");
        level() == Some(0.0) && !found(&site.run("doctor --json")).iter().any(is_bad)
    });
}

fn add_authority_that_ends_tomorrow(site: &Site) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after =
        date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().expect("now") + Duration::from_secs(86_400);
    let ending = params.self_signed(&KeyPair::generate().expect("a key")).expect("a certificate");
    let path = site.dir.join("certs/ca.pem");
    std::fs::write(&path, std::fs::read_to_string(&path).expect("read") + &ending.pem()).expect("write");
}

/// In the first release apply went by each node's config. Of two nodes neither is a majority, so nobody repairs them.
#[test]
fn it_finds_tables_that_differ() {
    let Some(first) = released::first().expect("released programs") else { return };
    let mut site = prepare(2, 0);
    site.node(2).add_config("[push]\nowed_per_terminal_max = 1").expect("config");
    site.cluster.nodes.iter_mut().for_each(|node| node.set_binary(&first));
    site.begin();
    site.json("terminal register tv");
    for _ in 0..2 {
        site.json("push --to all --topic news --payload hello");
    }
    for id in [1, 2] {
        site.kill(id);
        site.cluster.node(id).set_binary(&find_binary().expect("the product"));
    }
    [1, 2].into_iter().for_each(|id| site.launch(id));
    eventually("doctor finds them", || site.stdout("doctor").contains("PROBLEM digests"));
}

#[test]
fn an_operator_is_told_that_the_cluster_is_not_founded() {
    let mut site = prepare(2, 0);
    [1, 2].into_iter().for_each(|id| site.launch(id));
    let line = format!("doctor --json --api {},{}", site.api(1), site.api(2));
    eventually("both nodes answer", || {
        let output = site.as_operator().run(&line);
        String::from_utf8_lossy(&output.stdout).matches("not-ready").count() == 2
            && found(&output)[0] == "not-founded []"
    });
}

#[test]
fn a_node_of_the_first_release_is_named_and_holds_up_nothing() {
    let Some(first) = released::first().expect("released programs") else { return };
    let mut site = prepare(1, 1);
    site.cluster.node(2).set_binary(&first);
    site.begin();
    finds(&site, 1, &["release [2]"]);
    let changed = site.run("log-level debug");
    assert_eq!(changed.status.code(), Some(3), "{changed:?}");
    assert!(
        String::from_utf8_lossy(&changed.stderr)
            .contains("node 2 did not report its level (the node's release"),
        "{changed:?}"
    );
}
