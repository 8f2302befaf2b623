//! Draining, rebalancing and stopping nodes, as an operator and the terminals see it. Each test has a cluster of its own.

use std::{
    collections::BTreeSet,
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use harness::{
    V5, V311,
    answer::{number, text},
    build::Connect,
    client::Client,
    cluster::{Cluster, Listeners, Setup, find_binary},
    eventually,
    nodes::{Alone, EDGE, Nodes},
    packet::Packet,
    property::{Properties as _, id},
    server::scratch,
    unique,
};
use tokio::runtime::{Handle, Runtime};

const USE_ANOTHER_SERVER: u8 = 0x9C;
const SERVER_UNAVAILABLE_V311: u8 = 3;
/// Elections are to be those of the test, also on a busy machine.
const SETTINGS: &str =
    "[drain]\nnotice = \"1s\"\n[raft]\nelection_timeout_min = \"1s\"\nelection_timeout_max = \"1300ms\"\n";

/// `control` nodes with both roles, and `edges` more.
fn start(control: u64, edges: u64) -> (Nodes, Handle) {
    start_with(control, edges, SETTINGS)
}

fn start_with(control: u64, edges: u64, settings: &str) -> (Nodes, Handle) {
    let (runtime, dir) = (Runtime::new().expect("a runtime"), scratch(&unique("drain")));
    let listeners = Listeners { anonymous: true, websocket: false };
    let cluster = runtime.block_on(Cluster::start_tuned(&dir, control, edges, listeners, settings));
    let handle = runtime.handle().clone();
    let nodes = Nodes::of(runtime, cluster.expect("a cluster"), dir);
    eventually("the level is raised", || number(&status(&nodes), "level") > 6);
    (nodes, handle)
}

fn status(nodes: &Nodes) -> String {
    nodes.command(&["cluster", "status", "--json"])
}

fn says(nodes: &Nodes, words: &str) -> bool {
    String::from_utf8_lossy(&nodes.run(&["cluster", "status"]).stdout).contains(words)
}

/// Empty: it does not answer.
fn readyz(port: u16) -> String {
    let mut answer = String::new();
    let _ = TcpStream::connect(("127.0.0.1", port)).and_then(|mut stream| {
        stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        stream.read_to_string(&mut answer)
    });
    answer
}

fn start_again(alone: &mut Alone<'_>, runtime: &Handle, id: u64) {
    let _inside = runtime.enter();
    alone.node(id).start().expect("start");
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
    let (nodes, runtime) = start(3, 1);
    let mut alone = nodes.alone();
    let node = number(&status(&nodes), "leader");
    let (name, here, http) = (node.to_string(), nodes.mqtt(node), alone.node(node).ports.http);
    let (tv, topic) = (Connect::new(V5, &unique("tv")).resume(), unique("news"));
    let mut slow = Client::open_with(here, &tv).0;
    slow.subscribe(&topic, 1);
    let mut publisher = Client::open(nodes.mqtt(EDGE), V5);
    publisher.publish(&topic, "in flight", 1);
    assert_eq!(slow.message().text(), "in flight");
    let (mut others, mut old) = (crowd(here, 30), Client::open(here, V311));

    let drained = nodes.command(&["cluster", "drain", &name, "--json"]);
    assert_eq!((text(&drained, "state"), number(&drained, "terminals")), ("drained".to_owned(), 0));
    assert_ne!(number(&status(&nodes), "leader"), node);
    assert!(readyz(http).starts_with("HTTP/1.1 503") && readyz(http).contains("drain: drained"));
    let named: BTreeSet<_> = others.iter_mut().map(sent_to).collect();
    assert_eq!(named, (1..=EDGE).filter(|id| *id != node).map(|id| nodes.mqtt(id)).collect());
    old.is_closed();
    publisher.publish(&topic, "meanwhile", 1);
    let (mut slow, connack) = Client::open_with(sent_to(&mut slow), &tv);
    assert!(connack.session_present);
    assert_eq!([slow.take().text(), slow.take().text()], ["in flight", "meanwhile"]);
    assert!(nodes.refused(&["cluster", "transfer-leader", &name]).contains("undrain"));

    alone.stop(node);
    start_again(&mut alone, &runtime, node);
    eventually("it is drained again", || {
        let answer = readyz(http);
        assert!(!answer.starts_with("HTTP/1.1 200"), "a drained node was ready");
        answer.contains("drain: drained") && !answer.contains("link:")
    });
    assert_eq!(Client::ask(here, &Connect::new(V311, "new")).1.reason, SERVER_UNAVAILABLE_V311);
    eventually("MQTT 5 is told where to go", || {
        let refusal = Client::ask(here, &Connect::new(V5, "new")).1;
        assert_eq!(refusal.reason, USE_ANOTHER_SERVER);
        refusal.properties.text(id::SERVER_REFERENCE).is_some()
    });
    assert!(says(&nodes, &format!("node {node} is drained")));
    nodes.command(&["cluster", "undrain", &name]);
    alone.heal();
}

#[test]
fn the_last_edge_is_not_drained_and_a_drained_one_serves_while_it_is_the_last() {
    let (nodes, runtime) = start(1, 1);
    let mut alone = nodes.alone();
    for verb in ["drain", "undrain"] {
        assert!(nodes.refused(&["cluster", verb, "9"]).contains("has no node 9"));
    }
    assert!(nodes.command(&["cluster", "drain", "1"]).contains("stays the leader, because no other node"));
    let refusal = nodes.refused(&["cluster", "drain", "2"]);
    assert!(refusal.contains("node 2 is the last edge that takes terminals: start another"), "{refusal}");

    let http = alone.node(1).ports.http;
    alone.kill(2);
    eventually("the drained node is ready", || readyz(http).starts_with("HTTP/1.1 200"));
    let mut client = Client::open(nodes.mqtt(1), V5);
    start_again(&mut alone, &runtime, 2);
    assert_eq!(sent_to(&mut client), nodes.mqtt(2));
    nodes.command(&["cluster", "undrain", "1"]);
}

#[test]
fn the_last_control_node_that_may_lead_is_not_drained() {
    let (runtime, dir) = (Runtime::new().expect("a runtime"), scratch(&unique("drain")));
    let binary = find_binary().expect("the product");
    let setup = Setup { binary, control: 1, edges: 1, listeners: Listeners::default(), settings: "" };
    let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).expect("a cluster");
    let config = dir.join("node-1/carillon.toml");
    let both = fs::read_to_string(&config).expect("a config");
    fs::write(config, both.replace(r#"["control", "edge"]"#, r#"["control"]"#)).expect("write");
    runtime.block_on(cluster.begin(&setup.binary)).expect("founded");
    let nodes = Nodes::of(runtime, cluster, dir);
    eventually("the level is reached", || nodes.run(&["key", "list"]).status.success());
    let refusal = nodes.refused(&["cluster", "drain", "1"]);
    assert!(refusal.contains("node 1 is the last control node that may lead: add"), "{refusal}");
}

#[test]
fn a_drain_logs_its_progress_to_a_pipe_on_request() {
    let (nodes, _) = start(1, 1);
    let _crowd = crowd(nodes.mqtt(2), 40);
    let output = nodes.run(&["cluster", "drain", "2", "--rate", "10", "--log-progress"]);
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && log.contains("of 40 terminals left"), "{log}");
}

#[test]
fn a_drain_and_a_rebalance_are_aborted_and_a_rebalance_moves_only_the_excess() {
    let (nodes, _) = start(1, 1);
    let mut alone = nodes.alone();
    let _crowd = crowd(nodes.mqtt(2), 200);
    let left = || number(status(&nodes).split_once("\"drains\"").expect("drains").1, "terminals");
    thread::scope(|scope| {
        let command = scope.spawn(|| nodes.refused(&["cluster", "drain", "2", "--rate", "1"]));
        eventually("some have left", || says(&nodes, "node 2 is draining") && left() < 200);
        nodes.command(&["cluster", "undrain", "2"]);
        let said = command.join().expect("the command");
        assert!(
            !said.contains("draining") && said.contains("was undrained"),
            "no progress in a pipe: {said}"
        );
    });
    alone.heal();

    nodes.command(&["cluster", "rebalance", "--rate", "1", "--no-wait"]);
    assert!(says(&nodes, "rebalancing"));
    let excess = number(&nodes.command(&["cluster", "rebalance", "--abort", "--json"]), "excess");
    assert!(excess > 50 && !says(&nodes, "rebalancing"), "{excess}");
    // Nobody connects again, so half of the other half is the excess now.
    let after = number(&nodes.command(&["cluster", "rebalance", "--json"]), "excess");
    assert!(after.abs_diff(excess / 2) <= 2, "{excess}, then {after}");
    let audit = nodes.command(&["audit"]);
    for action in ["node.drain", "node.undrain", "rebalance.start", "rebalance.abort"] {
        assert!(audit.contains(action), "{audit}");
    }
}

#[test]
fn a_node_that_is_told_to_stop_turns_unready_and_sends_many_terminals_away_in_parts() {
    let (nodes, _) = start(1, 2);
    let mut alone = nodes.alone();
    let (mut crowd, http) = (crowd(nodes.mqtt(2), 1_100), alone.node(2).ports.http);
    thread::scope(|scope| {
        scope.spawn(|| eventually("it is not ready", || readyz(http).contains("serving: stopping")));
        let told = Instant::now();
        alone.stop(2);
        // The notice, and the time for which the first part is awaited on other edges. A busy machine only adds to it.
        assert!(told.elapsed() >= Duration::from_secs(3), "{:?}", told.elapsed());
    });
    let named: BTreeSet<_> = crowd.iter_mut().map(sent_to).collect();
    assert_eq!(named, [nodes.mqtt(1), nodes.mqtt(3)].into());
}

#[test]
fn a_node_that_is_told_to_stop_keeps_its_limit_however_long_the_notice() {
    let (nodes, _) = start_with(1, 1, "[drain]\nnotice = \"10m\"\nstop_within = \"2s\"\n");
    let mut crowd = crowd(nodes.mqtt(2), 600);
    // It fails long before the notice would be over.
    nodes.alone().stop(2);
    assert!(crowd.iter_mut().all(|terminal| sent_to(terminal) == nodes.mqtt(1)));
}
