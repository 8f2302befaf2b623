//! Draining, rebalancing and stopping nodes, as an operator and the terminals see it. Each test has a cluster of its own.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use harness::{
    V5, V311,
    answer::{number, text},
    build::Connect,
    client::Client,
    eventually,
    http::Request,
    packet::Packet,
    property::{Properties as _, id},
    site::{Cli, EDGE, Site},
    unique,
};

const USE_ANOTHER_SERVER: u8 = 0x9C;
const SERVER_UNAVAILABLE_V311: u8 = 3;
/// Elections are to be those of the test, also on a busy machine.
const SETTINGS: &str =
    "[drain]\nnotice = \"1s\"\n[raft]\nelection_timeout_min = \"1s\"\nelection_timeout_max = \"1300ms\"\n";

/// Starts `control` nodes with both roles, and `edges` more.
fn start(control: u64, edges: u64) -> Site {
    start_with(control, edges, SETTINGS)
}

fn start_with(control: u64, edges: u64, settings: &str) -> Site {
    let site = Site::with(control, edges).anonymous().settings(settings).start();
    site.wait_for_level();
    site
}

fn says(cli: &Cli, words: &str) -> bool {
    cli.stdout("cluster status").contains(words)
}

fn status(site: &Site) -> String {
    site.ok("cluster status --json")
}

/// `count` is a multiple of ten.
fn crowd(address: SocketAddr, count: usize) -> Vec<Client> {
    let part = || (0..count / 10).map(|_| Client::open(address, V5)).collect::<Vec<_>>();
    thread::scope(|scope| {
        let parts = [(); 10].map(|()| scope.spawn(part));
        parts.into_iter().flat_map(|part| part.join().expect("terminals")).collect()
    })
}

/// Where the edge tells a terminal to go.
fn sent_to(client: &mut Client) -> SocketAddr {
    match client.next(Instant::now() + Duration::from_secs(60)) {
        Some(Packet::Disconnect(end)) if end.reason == USE_ANOTHER_SERVER => {
            end.properties.text(id::SERVER_REFERENCE).expect("a reference").parse().expect("an address")
        }
        other => panic!("a DISCONNECT with 0x9C was due, not {other:?}"),
    }
}

#[test]
fn a_drained_leader_gives_up_its_terminals_and_the_lead_and_stays_drained_through_a_restart() {
    let mut site = start(3, 1);
    let node = site.leader();
    let (name, here) = (node.to_string(), site.mqtt(node));
    let (tv, topic) = (Connect::new(V5, &unique("tv")).resume(), unique("news"));
    let mut slow = Client::open_with(here, &tv).0;
    slow.subscribe(&topic, 1);
    let mut publisher = Client::open(site.mqtt(EDGE), V5);
    publisher.publish(&topic, "in flight", 1);
    assert_eq!(slow.message().text(), "in flight");
    let (mut others, mut old) = (crowd(here, 30), Client::open(here, V311));

    let drained = site.ok(&["cluster", "drain", &name, "--json"]);
    assert_eq!((text(&drained, "state"), number(&drained, "terminals")), ("drained".to_owned(), 0));
    assert_ne!(site.leader(), node);
    let (status, page) = site.readiness(node);
    assert!(status == 503 && page.contains("drain: drained"));
    let named: BTreeSet<_> = others.iter_mut().map(sent_to).collect();
    assert_eq!(named, (1..=EDGE).filter(|id| *id != node).map(|id| site.mqtt(id)).collect());
    old.is_closed();
    publisher.publish(&topic, "meanwhile", 1);
    let (mut slow, connack) = Client::open_with(sent_to(&mut slow), &tv);
    assert!(connack.session_present);
    assert_eq!([slow.take().text(), slow.take().text()], ["in flight", "meanwhile"]);
    assert!(site.fails(&["cluster", "transfer-leader", &name]).contains("undrain"));

    site.stop(node);
    site.launch(node);
    eventually("it is drained again", || {
        let (status, answer) = site.readiness(node);
        assert_ne!(status, 200, "a drained node was ready");
        answer.contains("drain: drained") && !answer.contains("link:")
    });
    assert_eq!(Client::ask(here, &Connect::new(V311, "new")).1.reason, SERVER_UNAVAILABLE_V311);
    eventually("MQTT 5 is told where to go", || {
        let refusal = Client::ask(here, &Connect::new(V5, "new")).1;
        assert_eq!(refusal.reason, USE_ANOTHER_SERVER);
        refusal.properties.text(id::SERVER_REFERENCE).is_some()
    });
    assert!(says(&site, &format!("node {node} is drained")));
    site.ok(&["cluster", "undrain", &name]);
    site.heal();
}

#[test]
fn the_last_edge_is_not_drained_and_a_drained_one_serves_while_it_is_the_last() {
    let mut site = start(1, 1);
    for verb in ["drain", "undrain"] {
        assert!(site.fails(&["cluster", verb, "9"]).contains("has no node 9"));
    }
    assert!(site.ok("cluster drain 1").contains("stays the leader, because no other node"));
    let refusal = site.fails("cluster drain 2");
    assert!(refusal.contains("node 2 is the last edge that takes terminals: start another"), "{refusal}");

    site.kill(2);
    eventually("the drained node is ready", || site.readiness(1).0 == 200);
    let mut client = Client::open(site.mqtt(1), V5);
    site.launch(2);
    assert_eq!(sent_to(&mut client), site.mqtt(2));
    site.ok("cluster undrain 1");
    site.heal();
}

#[test]
fn the_last_control_node_that_may_lead_is_not_drained() {
    let mut site = Site::with(1, 1).prepare();
    site.edit_config(1, r#"["control", "edge"]"#, r#"["control"]"#);
    site.begin();
    site.wait_for_level();
    let refusal = site.fails("cluster drain 1");
    assert!(refusal.contains("node 1 is the last control node that may lead: add"), "{refusal}");
}

#[test]
fn a_drain_logs_its_progress_to_a_pipe_on_request() {
    let site = start(1, 1);
    let _crowd = crowd(site.mqtt(2), 40);
    let output = site.run("cluster drain 2 --rate 10 --log-progress");
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && log.contains("of 40 terminals left"), "{log}");
}

#[test]
fn a_drain_and_a_rebalance_are_aborted_and_a_rebalance_moves_only_the_excess() {
    let mut site = start(1, 1);
    let _crowd = crowd(site.mqtt(2), 200);
    let left = || number(status(&site).split_once("\"drains\"").expect("drains").1, "terminals");
    thread::scope(|scope| {
        let command = scope.spawn(|| site.fails("cluster drain 2 --rate 1"));
        eventually("some have left", || says(&site, "node 2 is draining") && left() < 200);
        site.ok("cluster undrain 2");
        let said = command.join().expect("the command");
        assert!(
            !said.contains("draining") && said.contains("was undrained"),
            "no progress in a pipe: {said}"
        );
    });
    site.heal();

    site.ok("cluster rebalance --rate 1 --no-wait");
    assert!(says(&site, "rebalancing"));
    let excess = number(&site.ok("cluster rebalance --abort --json"), "excess");
    assert!(excess > 50 && !says(&site, "rebalancing"), "{excess}");
    // Nobody connects again, so half of the other half is the excess now.
    let after = number(&site.ok("cluster rebalance --json"), "excess");
    assert!(after.abs_diff(excess / 2) <= 2, "{excess}, then {after}");
    let audit = site.ok("audit");
    for action in ["node.drain", "node.undrain", "rebalance.start", "rebalance.abort"] {
        assert!(audit.contains(action), "{audit}");
    }
}

#[test]
fn a_node_that_is_told_to_stop_turns_unready_and_sends_many_terminals_away_in_parts() {
    let mut site = start(1, 2);
    let (mut crowd, http) = (crowd(site.mqtt(2), 1_100), site.http(2));
    let readyz = || Request::new("GET /readyz").send_blocking(http, None);
    thread::scope(|scope| {
        scope.spawn(|| {
            eventually("it is not ready", || readyz().is_ok_and(|it| it.text().contains("serving: stopping")))
        });
        let told = Instant::now();
        site.stop(2);
        // The notice, and the time for which the first part is awaited on other edges. A busy machine only adds to it.
        assert!(told.elapsed() >= Duration::from_secs(3), "{:?}", told.elapsed());
    });
    let named: BTreeSet<_> = crowd.iter_mut().map(sent_to).collect();
    assert_eq!(named, [site.mqtt(1), site.mqtt(3)].into());
    site.heal();
}

#[test]
fn a_node_that_is_told_to_stop_keeps_its_limit_however_long_the_notice() {
    let mut site = start_with(1, 1, "[drain]\nnotice = \"10m\"\nstop_within = \"2s\"\n");
    let mut crowd = crowd(site.mqtt(2), 600);
    // It fails long before the notice would be over.
    site.stop(2);
    site.heal();
    assert!(crowd.iter_mut().all(|terminal| sent_to(terminal) == site.mqtt(1)));
}
