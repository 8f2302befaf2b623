//! Tests the edge against an in-memory leader, over real QUIC and TCP.

mod exchanges;
mod limits;
mod retained;
mod sessions;
mod shared;
mod sys;

use std::{
    io::{self, Read as _, Write as _},
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::{
    support::leader::{FakeLeader, message},
    transports::wire::{Tls, TlsClient},
};
use cluster_proto::{
    AppId, NodeId, Outcome, TerminalId,
    credential::{AUDIENCE_TERMINAL, SigningKey, TerminalClaims},
    link::{FilterUse, LeaderControl, NodeAddresses, Transient, UnbindReason, WillFate},
};
use edge::{EdgeHandle, EdgeOptions, Kind, Limits, Listener, Listeners};
use fabric_core::mqtt::SessionConfig;
use harness::{
    V5, V311, Version,
    build::{Connect, DISCONNECT, Publish, Will, ack, subscribe},
    client::{Client, LIMIT, Stream},
    packet::PUBACK,
};
use net::{
    Endpoint,
    certs::{AUTHORITY_FILE, CertificatePaths, Certificates},
    tls::{TerminalTls, TlsSlot},
    tokens::{Keyring, generate_key, issue_terminal, public_key},
};
use rand::{SeedableRng, rngs::StdRng};
use tokio::runtime::Handle;

struct Fixture {
    leader: FakeLeader,
    edge: EdgeHandle,
    mqtt: SocketAddr,
    key: SigningKey,
    dir: tempfile::TempDir,
}

fn localhost() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

fn connect(version: Version, id: &str) -> Connect {
    Connect::new(version, id).keep_alive(60)
}

struct Setting {
    anonymous: bool,
    shards: usize,
    limits: Limits,
    with_leader: bool,
}

impl Default for Setting {
    fn default() -> Self {
        Self { anonymous: true, shards: 2, limits: Limits::default(), with_leader: true }
    }
}

impl Fixture {
    async fn new() -> Self {
        Self::with(Setting::default()).await
    }

    async fn with(setting: Setting) -> Self {
        let dir = tempfile::tempdir().expect("directory");
        let key = generate_key(&mut StdRng::seed_from_u64(1));
        let certificates = |node| Certificates::ephemeral(dir.path(), NodeId(node)).expect("certificates");
        let server = certificates(2);
        let paths = CertificatePaths::in_dir(dir.path(), "node-2");
        let tls = TerminalTls { default: (paths.cert, paths.key), by_name: Vec::new(), clients: None };
        let tls = TlsSlot::new("mqtt", move || tls.load()).expect("TLS");
        let listener = |kind| Listener { kind, address: localhost(), proxy_protocol: false };
        let leader = FakeLeader::start(&certificates(1), vec![public_key(&key)]).await;
        let endpoint = Endpoint::bind(localhost(), &server, &[]).expect("bind");
        let seed = if setting.with_leader { leader.address.to_string() } else { "127.0.0.1:9".to_owned() };
        let options = EdgeOptions {
            node: NodeId(2),
            addresses: NodeAddresses::default(),
            reached: Vec::new(),
            listeners: Listeners {
                listeners: vec![listener(Kind::Tcp), listener(Kind::Tls)],
                tls: Some(tls),
                ..Listeners::default()
            },
            control_seeds: vec![seed],
            shards: setting.shards,
            anonymous: setting.anonymous,
            limits: setting.limits,
            configuration: None,
            level: Default::default(),
            live_traces: Default::default(),
        };
        let edge = edge::start(options, endpoint, &Handle::current(), Arc::new(Keyring::default()))
            .await
            .expect("start");
        if setting.with_leader {
            edge.ready().wait_for(Result::is_ok).await.expect("ready");
        }
        Self { mqtt: edge.address(Kind::Tcp).expect("MQTT"), leader, edge, key, dir }
    }

    fn open(&self, connect: &Connect) -> Client {
        Client::open_with(self.mqtt, connect).0
    }

    fn connack_reason(&self, connect: &Connect) -> u8 {
        Client::ask(self.mqtt, connect).1.reason
    }

    fn join(&self, id: &str) -> Client {
        self.open(&connect(V311, id))
    }

    /// Connects and waits until live deliveries reach it: a push sent before the pull was answered would do too, but
    /// then by another way.
    fn join_live(&self, id: &str) -> Client {
        let mut client = self.join(id);
        let no = self.leader.no(id);
        self.leader.push(&[no], "hello", true);
        assert_eq!(client.take().text(), "hello");
        client
    }

    async fn delivered(&self, id: &str, count: usize) {
        let no = self.leader.no(id);
        let condition = |log: &crate::support::leader::Log| {
            log.receipts.iter().filter(|(_, outcome, n)| *outcome == Outcome::Delivered && *n == no).count()
                == count
        };
        self.leader.until(&format!("{count} receipts of {id}"), condition).await;
    }

    fn token(&self, id: &str, no: u32, iat: u64) -> String {
        self.token_to_read(id, no, iat, None)
    }

    fn token_to_read(&self, id: &str, no: u32, iat: u64, subscribe: Option<&[&str]>) -> String {
        let claims = TerminalClaims {
            aud: AUDIENCE_TERMINAL.to_owned(),
            app: "default".to_owned(),
            app_id: AppId::DEFAULT.0,
            sub: id.to_owned(),
            no,
            iat,
            exp: u64::MAX / 4_000,
            publish: None,
            subscribe: subscribe.map(|filters| filters.iter().map(|f| (*f).to_owned()).collect()),
        };
        issue_terminal(&self.key, &claims).expect("token")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_reaches_a_terminal_and_only_its_acknowledgement_makes_it_delivered() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    let push = fixture.leader.push(&[fixture.leader.no("tv")], "hello", true);
    let received = client.message();
    assert_eq!((received.topic.as_str(), received.text().as_str(), received.qos), ("news", "hello", 1));
    assert!(fixture.leader.with(|log| log.receipts.is_empty()));
    client.acknowledge(&received);
    fixture.delivered("tv", 1).await;
    assert_eq!(fixture.leader.with(|log| log.receipts[0].0), push);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_owed_before_and_not_acknowledged_comes_in_order_whatever_the_way_of_its_payload() {
    let fixture = Fixture::new().await;
    let no = fixture.leader.no("tv");
    for i in 0..300 {
        fixture.leader.push(&[no], &i.to_string(), i % 3 == 0);
    }
    let mut client = fixture.join("tv");
    for i in 300..310 {
        fixture.leader.push(&[no], &i.to_string(), i % 2 == 0);
    }
    for i in 0..200 {
        assert_eq!(client.take().text(), i.to_string());
    }
    fixture.delivered("tv", 200).await;
    drop(client);
    let mut client = fixture.join("tv");
    for i in 200..310 {
        assert_eq!(client.take().text(), i.to_string());
    }
    fixture.delivered("tv", 310).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_is_acknowledged_after_its_commit() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    fixture.leader.with(|log| log.hold_publishes = true);
    client.send(&Publish::new("a/b", "x").qos(1, 9).bytes(V311));
    fixture.leader.until("the publish", |log| log.published.len() == 1).await;
    client.ping();
    fixture.leader.commit_publish(1);
    client.ack(PUBACK, 9);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_under_way_when_the_link_is_lost_takes_effect_once_and_is_acknowledged() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    fixture.leader.with(|log| log.hold_publishes = true);
    client.send(&Publish::new("a/b", "x").qos(1, 9).bytes(V311));
    fixture.leader.until("the publish", |log| log.published.len() == 1).await;
    fixture.leader.drop_link();
    client.ack(PUBACK, 9);
    assert_eq!(fixture.leader.with(|log| log.published.len()), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminals_stay_connected_over_a_lost_link_and_get_what_came_meanwhile_once() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join_live("tv");
    let no = fixture.leader.no("tv");
    fixture.leader.push(&[no], "in flight", true);
    let in_flight = client.message();
    fixture.leader.drop_link();
    fixture.leader.push(&[no], "meanwhile", false);
    client.acknowledge(&in_flight);
    assert_eq!(client.take().text(), "meanwhile");
    fixture.delivered("tv", 3).await;
    fixture.leader.push(&[no], "after", true);
    assert_eq!(client.take().text(), "after");
    let resumed = fixture.leader.with(|log| log.resumes.last().cloned().expect("a resume"));
    let told: Vec<_> = resumed.iter().map(|report| (report.terminal.as_str(), report.live)).collect();
    assert_eq!(told, [("tv", true)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qos_0_goes_to_every_local_subscriber_and_to_others_only_when_asked() {
    let fixture = Fixture::new().await;
    let mut publisher = fixture.join("publisher");
    let mut subscribers = Vec::new();
    for i in 0..20 {
        let mut client = fixture.join(&format!("s{i}"));
        assert_eq!(client.subscribe(if i % 2 == 0 { "a/+" } else { "a/b" }, 0), 0);
        subscribers.push(client);
    }
    let told = |log: &crate::support::leader::Log| {
        log.filters
            .iter()
            .flat_map(|delta| &delta.added)
            .filter(|(_, _, used)| *used == FilterUse::BestEffort)
            .count()
            == 2
    };
    fixture.leader.until("both filters", told).await;
    publisher.publish("a/b", "x", 0);
    for client in &mut subscribers {
        assert_eq!(client.take().text(), "x");
    }
    assert!(fixture.leader.with(|log| log.transients.is_empty()));

    fixture.leader.control(LeaderControl::ForwardTransient(true));
    // The order above and what follows take different ways: until it has arrived, nothing is forwarded.
    loop {
        publisher.publish("c", "y", 0);
        publisher.ping();
        if fixture.leader.with(|log| !log.transients.is_empty()) {
            break;
        }
    }
    let body = postcard::to_vec(&message("a/b", "from afar")).expect("encode").into();
    let (origin, app, topic) = (NodeId(3), AppId::DEFAULT, "a/b".to_owned());
    fixture.leader.transient(Transient { origin, app, topic, body, members: None, ttl_ms: None });
    for client in &mut subscribers {
        assert_eq!(client.take().text(), "from afar");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_push_is_shown_to_best_effort_subscribers_without_status() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("s");
    client.subscribe("a/b", 0);
    let push = fixture.leader.push_message(&[], message("a/b", "x"), false, true);
    let received = client.message();
    assert_eq!((received.text().as_str(), received.qos), ("x", 0));
    client.ping();
    assert!(fixture.leader.with(|log| log.receipts.iter().all(|(p, _, _)| *p != push)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_connection_takes_over_and_the_first_is_told() {
    let fixture = Fixture::new().await;
    let connect = connect(V5, "tv");
    let mut first = fixture.open(&connect);
    let mut second = fixture.open(&connect);
    first.is_thrown_out(&[0x8E]);
    fixture.leader.push(&[fixture.leader.no("tv")], "for the second", true);
    assert_eq!(second.take().text(), "for the second");
    assert_eq!(fixture.leader.with(|log| log.unbound.len()), 1, "the leader had asked for it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_binds_without_asking_leaves_the_first_to_the_edge() {
    let fixture = Fixture::new().await;
    fixture.leader.with(|log| log.binds_at_once = true);
    let connect = connect(V5, "tv");
    let mut first = fixture.open(&connect);
    let mut second = fixture.open(&connect);
    first.is_thrown_out(&[0x8E]);
    fixture.leader.push(&[fixture.leader.no("tv")], "for the second", true);
    assert_eq!(second.take().text(), "for the second");
    assert!(fixture.leader.with(|log| log.unbinds.is_empty()), "the terminal is still bound");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unbind_of_the_leader_closes_and_is_answered() {
    let fixture = Fixture::new().await;
    let mut client = fixture.open(&connect(V5, "tv"));
    fixture.leader.unbind("tv", UnbindReason::Kicked);
    client.is_thrown_out(&[0x98]);
    fixture.leader.until("Unbound", |log| log.unbound.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_ends_is_unbound() {
    let fixture = Fixture::new().await;
    drop(fixture.join("tv"));
    fixture.leader.until("the unbind", |log| log.unbinds.len() == 1).await;
    assert_eq!(fixture.leader.with(|log| log.unbinds[0].terminal.to_string()), "tv");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queued_push_that_is_withdrawn_during_a_resume_is_not_written() {
    const BEYOND_WINDOW: usize = 70;
    let fixture = Fixture::new().await;
    let (mut client, leader) = (fixture.join_live("tv"), &fixture.leader);
    let no = leader.no("tv");
    for _ in 0..BEYOND_WINDOW {
        leader.push(&[no], "for everybody", true);
    }
    let private = leader.push(&[no], "for the previous user", true);
    // The response shows that the edge has everything before.
    let marker = leader.push(&[], "for nobody", true);
    leader.withdraw(marker, &[no]);
    leader.until("the marker", |log| log.receipts.contains(&(marker, Outcome::NotWritten, no))).await;
    leader.with(|log| log.logged_out = Some((private, no)));
    leader.drop_link();
    leader.until("not written", |log| log.receipts.contains(&(private, Outcome::NotWritten, no))).await;
    leader.push(&[no], "for the next user", true);
    for _ in 0..BEYOND_WINDOW {
        assert_eq!(client.take().text(), "for everybody");
    }
    assert_eq!(client.take().text(), "for the next user");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recalled_push_is_answered_by_what_became_of_it() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join_live("tv");
    let (mut leaves, _stays) = (fixture.join_live("left"), fixture.join_live("other"));
    let [tv, left, other] = ["tv", "left", "other"].map(|id| fixture.leader.no(id));
    let push = fixture.leader.push(&[tv, left], "x", true);
    let received = client.message();
    leaves.message();
    drop(leaves);
    fixture.leader.until("the unbind", |log| log.unbinds.len() == 1).await;
    fixture.leader.withdraw(push, &[tv, left, other]);
    let not_written =
        move |log: &crate::support::leader::Log| log.receipts.contains(&(push, Outcome::NotWritten, other));
    fixture.leader.until("not written", not_written).await;
    let mut of_left = fixture.leader.with(|log| log.receipts.clone());
    of_left.retain(|(of, _, no)| (*of, *no) == (push, left));
    assert_eq!(of_left, [(push, Outcome::Unacknowledged, left)], "it may have the push");
    client.acknowledge(&received);
    let delivered =
        move |log: &crate::support::leader::Log| log.receipts.contains(&(push, Outcome::Delivered, tv));
    fixture.leader.until("delivered", delivered).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_genuine_credentials_for_this_terminal_and_app_get_in() {
    let fixture = Fixture::with(Setting { anonymous: false, ..Setting::default() }).await;
    let token = fixture.token("tv", 7, 1_000);
    let forged = format!("{}x", &token[..token.len() - 2]);
    for (id, user, password, v3, v5) in [
        ("tv", Some("default"), Some(token.as_str()), 0, 0),
        ("tv", Some("default"), Some(forged.as_str()), 4, 0x86),
        ("other", Some("default"), Some(token.as_str()), 5, 0x87),
        ("tv", Some("foreign"), Some(token.as_str()), 5, 0x87),
        ("tv", None, None, 4, 0x86),
    ] {
        for (version, expected) in [(V311, v3), (V5, v5)] {
            let connect = Connect {
                user_name: user.map(Vec::from),
                password: password.map(Vec::from),
                ..connect(version, id)
            };
            let (mut client, connack) = Client::ask(fixture.mqtt, &connect);
            assert_eq!(connack.reason, expected, "{id} {user:?} {version:?}");
            if expected > 0 {
                client.is_closed();
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_disconnects_and_keeps_out() {
    let fixture = Fixture::with(Setting { anonymous: false, ..Setting::default() }).await;
    let (old, new) = (fixture.token("tv", 7, 1_000), fixture.token("tv", 7, 2_000));
    let connect = |token| connect(V5, "tv").login("default", token);
    let mut client = fixture.open(&connect(&old));
    let terminal = Some(TerminalId::new("tv").expect("id"));
    fixture.leader.control(LeaderControl::Revoke { app: AppId::DEFAULT, terminal, issued_until: 1_500 });
    client.is_thrown_out(&[0x87]);
    assert_eq!(fixture.connack_reason(&connect(&old)), 0x87);
    assert_eq!(fixture.connack_reason(&connect(&new)), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_leader_connect_waits_and_is_then_refused_as_unavailable() {
    let limits = Limits { bind_timeout: Duration::from_millis(100), ..Limits::default() };
    let fixture = Fixture::with(Setting { with_leader: false, limits, ..Setting::default() }).await;
    assert_eq!(fixture.connack_reason(&connect(V5, "tv")), 0x88);
    assert_eq!(fixture.connack_reason(&connect(V311, "tv")), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_declared_ended_closes_every_terminal_and_begins_a_new_incarnation() {
    let fixture = Fixture::new().await;
    let connect = connect(V5, "tv");
    let mut client = fixture.open(&connect);
    client.publish("a", "x", 1);
    let first_incarnation = fixture.leader.with(|log| log.incarnation);
    let reason = "declared ended".to_owned();
    fixture.leader.control(LeaderControl::Refused { reason, incarnation_over: true });
    client.is_thrown_out(&[0x89]);
    fixture.leader.until("a new incarnation", |log| log.incarnation > first_incarnation).await;
    let mut client = fixture.open(&connect);
    assert!(client.publish("a", "y", 1) < 0x80, "its lanes count from 1 again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_reaches_no_control_node_sends_its_terminals_elsewhere_and_is_not_ready() {
    let limits = Limits { isolation_grace: Duration::from_millis(1_500), ..Limits::default() };
    let mut fixture = Fixture::with(Setting { limits, ..Setting::default() }).await;
    let mut client = fixture.open(&connect(V5, "tv"));
    fixture.leader.stop();
    fixture.edge.ready().wait_for(Result::is_err).await.expect("not ready");
    client.is_thrown_out(&[0x89]);
}

struct OverTls(Tls);

impl Stream for OverTls {
    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    /// The socket has its own read timeout.
    fn receive(&mut self, into: &mut Vec<u8>, _: Instant) -> io::Result<usize> {
        let mut chunk = [0; 16 * 1024];
        self.0.read(&mut chunk).inspect(|len| into.extend(&chunk[..*len]))
    }

    fn shut(&mut self) {
        self.0.sock.shut();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminals_connect_over_tls_and_pushes_reach_them() {
    let fixture = Fixture::new().await;
    let address = fixture.edge.address(Kind::Tls).expect("a TLS listener");
    let tls = TlsClient::new(&fixture.dir.path().join(AUTHORITY_FILE)).connect(address).expect("TLS");
    let mut client = Client::over(Box::new(OverTls(tls)), V311);
    let connack = client.login(&connect(V311, "tv"));
    assert_eq!((connack.reason, connack.session_present), (0, false));
    let large = "x".repeat(200_000);
    for i in 0..20 {
        fixture.leader.push(&[fixture.leader.no("tv")], &format!("{i} {large}"), true);
    }
    for i in 0..20 {
        assert_eq!(client.take().text(), format!("{i} {large}"));
    }
    fixture.delivered("tv", 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packets_in_pieces_and_in_one_piece_are_the_same() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    client.subscribe("a", 0);
    let packet = b"\x30\x04\x00\x01ax";
    let mut other = fixture.join("other");
    for byte in packet {
        client.send(&[*byte]);
        // A round trip of another connection: the byte has been seen by itself.
        other.ping();
    }
    assert_eq!(client.take().text(), "x");
    client.send(&packet.repeat(5_000));
    for _ in 0..5_000 {
        assert_eq!(client.take().text(), "x");
    }
    let mut bad = fixture.join("bad");
    bad.send(&[0x00, 0x00]);
    bad.is_closed();
    client.ping();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fan_out_reaches_every_terminal_of_every_shard_in_order() {
    let fixture = Fixture::new().await;
    let mut clients = Vec::new();
    for i in 0..100 {
        clients.push(fixture.join_live(&format!("t{i}")));
    }
    let nos: Vec<_> = (0..100).map(|i| fixture.leader.no(&format!("t{i}"))).collect();
    for i in 0..20 {
        fixture.leader.push(&nos, &i.to_string(), true);
    }
    for client in &mut clients {
        for i in 0..20 {
            assert_eq!(client.take().text(), i.to_string());
        }
    }
    let all = |log: &crate::support::leader::Log| log.owed.values().all(std::collections::BTreeSet::is_empty);
    fixture.leader.until("all receipts", all).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_that_reads_late_gets_everything_and_holds_up_nobody() {
    let fixture = Fixture::new().await;
    let mut slow = fixture.join_live("slow");
    let mut quick = fixture.join_live("quick");
    let nos = [fixture.leader.no("slow"), fixture.leader.no("quick")];
    let large = "x".repeat(20_000);
    for i in 0..400 {
        fixture.leader.push(&nos, &format!("{i} {large}"), i % 2 == 0);
    }
    for i in 0..400 {
        assert!(quick.take().text().starts_with(&format!("{i} ")));
    }
    for i in 0..400 {
        assert!(slow.take().text().starts_with(&format!("{i} ")));
    }
    fixture.delivered("slow", 401).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_edge_says_good_bye_and_leaves_nothing_uncommitted() {
    let fixture = Fixture::new().await;
    let mut client = fixture.open(&connect(V5, "tv"));
    fixture.leader.push(&[fixture.leader.no("tv")], "x", true);
    client.take();
    client.ping();
    fixture.edge.drain(Duration::from_secs(10)).await;
    client.is_thrown_out(&[0x8B]);
    fixture.leader.with(|log| {
        assert!(log.draining);
        assert_eq!(log.unbinds.len(), 1);
        assert_eq!(log.receipts.len(), 1);
    });
    assert!(tokio::net::TcpStream::connect(fixture.mqtt).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_edge_reads_the_answers_among_its_deliveries() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    fixture.leader.with(|log| log.hold_publishes = true);
    client.send(&Publish::new("a/b", "x").qos(1, 9).bytes(V311));
    fixture.leader.until("the publish", |log| log.published.len() == 1).await;
    let drained = tokio::spawn(fixture.edge.drain(Duration::MAX));
    client.is_closed();
    fixture.leader.commit_publish_among_deliveries(1);
    tokio::time::timeout(Duration::from_secs(30), drained).await.expect("drained").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_edge_that_loses_its_link_repeats_a_disconnect_on_the_next() {
    let fixture = Fixture::new().await;
    let client = fixture.join("tv");
    let _closed_by_the_drain = fixture.join("phone");
    fixture.leader.with(|log| log.hold_unbinds = true);
    client.bye();
    let drained = tokio::spawn(fixture.edge.drain(Duration::MAX));
    fixture.leader.until("both Unbinds", |log| log.unbinds.len() == 2).await;
    let heartbeats = fixture.leader.with(|log| log.heartbeats);
    fixture.leader.until("the control frames so far", |log| log.heartbeats > heartbeats + 1).await;
    assert!(!fixture.leader.with(|log| log.draining), "the leader would not wait for the next link");
    fixture.leader.with(|log| log.hold_unbinds = false);
    fixture.leader.drop_link();
    tokio::time::timeout(Duration::from_secs(30), drained).await.expect("drained").unwrap();
    assert_eq!(fixture.leader.with(|log| (log.unbinds.len(), log.draining)), (4, true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_honours_a_disconnect_that_waits_behind_unanswered_packets() {
    let fixture = Fixture::new().await;
    let connect = connect(V311, "tv").will(Will::new("gone", "tv").qos(1));
    let mut client = fixture.open(&connect);
    fixture.leader.with(|log| log.hold_publishes = true);
    client.send(&Publish::new("a/b", "x").qos(1, 9).bytes(V311));
    // The SUBSCRIBE waits for the commit of the message that it matches.
    client.send(&subscribe(V311, 7, &[("a/b", 1)], &[]));
    client.send(&DISCONNECT);
    fixture.leader.until("the publish", |log| log.published.len() == 1).await;
    let drained = tokio::spawn(fixture.edge.drain(Duration::MAX));
    while client.next(Instant::now() + LIMIT).is_some() {}
    fixture.leader.commit_publish_among_deliveries(1);
    fixture.leader.until("the Unbind", |log| log.unbinds.len() == 1).await;
    assert_eq!(fixture.leader.with(|log| log.unbinds[0].will), WillFate::Discard);
    drained.abort();
}

/// A link can be live before its first heartbeat is answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_waits_for_a_lease_is_delivered_when_it_comes() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join_live("tv");
    client.ping();
    let (window, no) = (usize::from(SessionConfig::default().inflight_max), fixture.leader.no("tv"));
    // As many behind the window as keep it from asking for more.
    for i in 0..window + 100 {
        fixture.leader.push(&[no], &format!("{i}"), true);
    }
    let mut in_flight = Vec::new();
    for _ in 0..window {
        in_flight.push(client.message().id);
    }
    fixture.leader.with(|log| log.hold_heartbeats = true);
    tokio::time::sleep(Duration::from_millis(FakeLeader::LEASE_MS + 100)).await;
    // From here on every link is one without a lease.
    let resumes = fixture.leader.with(|log| log.resumes.len());
    fixture.leader.until("a resume", |log| log.resumes.len() > resumes).await;
    for packet_id in in_flight {
        client.send(&ack(PUBACK, packet_id));
    }
    client.ping();
    fixture.leader.with(|log| log.hold_heartbeats = false);
    assert_eq!(client.take().text(), format!("{window}"));
}
