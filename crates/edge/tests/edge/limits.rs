//! Tests the limits per connection and per app, and terminals that do not read.

use std::{
    io::Write as _,
    net::TcpStream,
    time::{Duration, Instant},
};

use cluster_proto::link::{LeaderControl, WillFate};
use edge::Limits;
use harness::{
    V5, V311,
    build::{DISCONNECT, PINGREQ, Will},
    client::Client,
    packet::{End, Packet},
    property::{Properties as _, id::SERVER_REFERENCE},
};

use super::{Fixture, Setting, connect};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_that_publishes_too_fast_is_read_slowly_and_loses_nothing() {
    let limits = Limits { publish_rate: 20, ..Limits::default() };
    let fixture = Fixture::with(Setting { limits, ..Setting::default() }).await;
    let mut subscriber = fixture.join("subscriber");
    subscriber.subscribe("a", 0);
    let mut fast = fixture.join("fast");
    let began = Instant::now();
    for i in 0..60 {
        fast.publish("a", &i.to_string(), 0);
    }
    fixture.join("other").ping();
    for i in 0..60 {
        assert_eq!(subscriber.take().text(), i.to_string());
    }
    fast.ping();
    // Two seconds' worth at once, and the rest at the rate.
    assert!(began.elapsed() >= Duration::from_millis(900), "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_are_limited_too_and_a_large_message_is_paid_for_afterwards() {
    let limits = Limits { publish_bytes_rate: 100_000, ..Limits::default() };
    let fixture = Fixture::with(Setting { limits, ..Setting::default() }).await;
    let mut client = fixture.join("tv");
    let began = Instant::now();
    client.publish("a", &"x".repeat(300_000), 1);
    client.ping();
    assert!(began.elapsed() >= Duration::from_millis(900), "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_finds_the_disconnects_of_hundreds_of_paused_connections() {
    let limits = Limits { publish_bytes_rate: 10, ..Limits::default() };
    let fixture = Fixture::with(Setting { limits, shards: 1, ..Setting::default() }).await;
    let mut clients = Vec::new();
    for id in (0..300).map(|i| format!("tv-{i}")) {
        let connect = connect(V311, &id).will(Will::new("gone", "tv").qos(1));
        let mut client = fixture.open(&connect);
        client.publish("a", &"x".repeat(2_000), 1);
        clients.push(client);
    }
    for client in &mut clients {
        client.send(&DISCONNECT);
    }
    fixture.edge.drain(Duration::from_secs(30)).await;
    let discarded =
        fixture.leader.with(|log| log.unbinds.iter().filter(|it| it.will == WillFate::Discard).count());
    assert_eq!(discarded, clients.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_app_has_no_more_connections_than_it_may_and_a_takeover_needs_no_new_one() {
    let limits = Limits { connections_per_app: 2, ..Limits::default() };
    let fixture = Fixture::with(Setting { limits, ..Setting::default() }).await;
    let v5 = |id| connect(V5, id);
    let first = fixture.open(&v5("a"));
    let _second = fixture.open(&v5("b"));
    assert_eq!(fixture.connack_reason(&v5("c")), 0x97);
    let _second = fixture.open(&v5("b"));
    drop(first);
    fixture.leader.until("the unbind", |log| log.unbinds.iter().any(|it| it.terminal.as_str() == "a")).await;
    assert_eq!(fixture.connack_reason(&v5("c")), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_that_asks_and_never_reads_is_not_read_from_any_more() {
    let fixture = Fixture::new().await;
    let mut socket = TcpStream::connect(fixture.mqtt).unwrap();
    let mut silent = Client::over(Box::new(socket.try_clone().unwrap()), V311);
    assert_eq!(silent.login(&connect(V311, "silent")).reason, 0);
    // Each PINGREQ is answered; what nobody reads fills the connection, and then TCP.
    let pings = PINGREQ.repeat(1024 * 1024);
    socket.set_write_timeout(Some(Duration::from_secs(1))).unwrap();
    let error = (0..64).try_for_each(|_| socket.write_all(&pings)).expect_err("the edge takes no more");
    assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock);
    fixture.join("other").ping();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_edge_sends_its_terminals_to_its_peers_in_turn() {
    let fixture = Fixture::new().await;
    let peers = vec!["peer-1:1883".to_owned(), "peer-2:1883".to_owned()];
    fixture.leader.control(LeaderControl::Peers(peers));
    let mut clients = [0, 1, 2, 3].map(|i| fixture.open(&connect(V5, &format!("t{i}"))));
    let mut old = fixture.join("old");
    fixture.edge.drain(Duration::from_secs(10)).await;
    let mut named = clients
        .each_mut()
        .map(|client| match client.receive() {
            Packet::Disconnect(End { reason: 0x9C, properties }) => {
                properties.text(SERVER_REFERENCE).unwrap().to_owned()
            }
            other => panic!("{other:?}"),
        })
        .to_vec();
    named.sort_unstable();
    named.dedup();
    assert_eq!(named, ["peer-1:1883", "peer-2:1883"]);
    // MQTT 3.1.1 has no DISCONNECT from the server.
    old.is_closed();
}
