//! Tests TLS: versions, server names, client certificates, and reloading certificates.

use std::{
    io::{Read, Write},
    time::Duration,
};

use cluster_proto::{Level, limits::MQTT_PACKET_LEN_MAX, link::LeaderControl};
use edge::Kind;
use net::certs;
use tokio::task::block_in_place;

use super::{
    CertificatePaths, Clients, Fixture, KINDS, Setting, TerminalTls, certificate, default_tls,
    wire::{
        PING, PONG, SUBACK, TlsClient, connect, connect_v5, expect, expect_end, join, next_packet, open,
        publish, subscribe, websocket,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminals_of_every_transport_reach_each_other() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        let mut terminals: Vec<_> =
            KINDS.into_iter().map(|kind| open(kind, fixture.address(kind), &fixture.ca())).collect();
        for (i, terminal) in terminals.iter_mut().enumerate() {
            join(terminal, &format!("t{i}"));
            terminal.write_all(&subscribe("news")).expect("write");
            expect(terminal, SUBACK);
        }
        for i in 0..terminals.len() {
            let message = publish("news", format!("from {i}").as_bytes());
            terminals[i].write_all(&message).expect("write");
            terminals.iter_mut().for_each(|terminal| expect(terminal, &message));
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_goes_down_names_a_listener_of_the_same_kind_or_none() {
    let fixture = Fixture::new().await;
    let own = [(Kind::Tls, "own:8883".to_owned())];
    fixture.leader.with(|log| assert_eq!(log.listeners, own, "others are told of it"));
    let peers = [(Kind::Tcp, "peer:1"), (Kind::Tls, "peer:2"), (Kind::Wss, "peer:4")];
    let peers = peers.map(|(kind, address)| (kind, address.to_owned())).into();
    fixture.leader.control(LeaderControl::PeerListeners(peers));
    let mut terminals = block_in_place(|| {
        KINDS.map(|kind| {
            let mut terminal = open(kind, fixture.address(kind), &fixture.ca());
            terminal.write_all(&connect_v5(kind.name())).expect("write");
            assert_eq!(next_packet(&mut terminal).0, 0x20, "CONNACK");
            terminal
        })
    });
    fixture.edge.drain(Duration::from_secs(10)).await;
    let told = block_in_place(|| terminals.each_mut().map(next_packet));
    for ((first, body), expected) in
        told.into_iter().zip([Some("peer:1"), Some("peer:2"), None, Some("peer:4")])
    {
        let reason = if expected.is_some() { 0x9C } else { 0x8B };
        assert_eq!((first, body[0]), (0xE0, reason), "{expected:?}");
        let text = String::from_utf8_lossy(&body);
        assert_eq!(text.contains("peer"), expected.is_some(), "{text}");
        assert!(text.contains(expected.unwrap_or_default()), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_messages_cross_every_transport_whole() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        for kind in KINDS {
            let mut terminal = open(kind, fixture.address(kind), &fixture.ca());
            join(&mut terminal, "large");
            terminal.write_all(&subscribe("large")).expect("write");
            expect(&mut terminal, SUBACK);
            let message = publish("large", &vec![kind as u8; 1_000_000]);
            terminal.write_all(&message).expect("write");
            expect(&mut terminal, &message);
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_versions_of_tls_are_spoken() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
            let (ca, versions) = (fixture.ca(), [version]);
            let client = TlsClient { versions: &versions, ..TlsClient::new(&ca) };
            let mut tls = client.connect(fixture.address(Kind::Tls)).expect("TLS");
            assert_eq!(tls.conn.protocol_version(), Some(version.version));
            join(&mut tls, "versioned");
            let tls = client.connect(fixture.address(Kind::Wss)).expect("TLS");
            assert_eq!(tls.conn.protocol_version(), Some(version.version));
            join(&mut websocket(tls), "browser");
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_shown_is_the_one_for_the_name_asked_for() {
    fn tls(dir: &std::path::Path) -> TerminalTls {
        let pair = |paths: CertificatePaths| (paths.cert, paths.key);
        let one = certificate(&dir.join("one"), &["one.example"]);
        let wild = certificate(&dir.join("wild"), &["*.wild.example"]);
        TerminalTls { by_name: vec![pair(one), pair(wild)], ..default_tls(dir) }
    }
    let fixture = Fixture::with(Setting { tls: Some(tls), ..Setting::default() }).await;
    block_in_place(|| {
        let ca = |dir: &str| fixture.dir.path().join(dir).join(certs::AUTHORITY_FILE);
        let connects = |name: &str, ca: &std::path::Path| {
            TlsClient { name, ..TlsClient::new(ca) }.connect(fixture.address(Kind::Tls)).is_ok()
        };
        assert!(connects("one.example", &ca("one")));
        assert!(connects("a.wild.example", &ca("wild")));
        assert!(!connects("a.b.wild.example", &ca("wild")));
        assert!(connects("localhost", &fixture.ca()), "the default");
        assert!(!connects("one.example", &fixture.ca()));
    });
}

/// Terminals show certificates of a CA of their own; strangers have another.
fn with_clients(dir: &std::path::Path, required: bool) -> TerminalTls {
    certificate(&dir.join("clients"), &[]);
    certificate(&dir.join("strangers"), &[]);
    let ca = dir.join("clients").join(certs::AUTHORITY_FILE);
    TerminalTls { clients: Some(Clients { ca: ca.into(), required, allow_v1: false }), ..default_tls(dir) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_lets_a_terminal_in_by_its_name_where_that_is_configured() {
    let tls: fn(&std::path::Path) -> TerminalTls = |dir| with_clients(dir, false);
    for certificates_authenticate in [true, false] {
        let fixture =
            Fixture::with(Setting { tls: Some(tls), certificates_authenticate, ..Setting::default() }).await;
        block_in_place(|| {
            let (ca, address) = (fixture.ca(), fixture.address(Kind::Tls));
            let paths = CertificatePaths::in_dir(&fixture.dir.path().join("clients"), "node-7");
            // What the CONNACK says to this id.
            let answer = |shows, id: &str| {
                let mut tls = TlsClient { shows, ..TlsClient::new(&ca) }.connect(address).expect("TLS");
                tls.write_all(&connect(id)).expect("write");
                let mut connack = [0; 4];
                tls.read_exact(&mut connack).expect("CONNACK");
                connack[3]
            };
            assert_eq!(answer(Some(&paths), "Carillon node 7"), 0);
            // Without the setting it is no more than a second lock, and these are anonymous clients.
            let refused = u8::from(certificates_authenticate) * 5;
            assert_eq!(answer(Some(&paths), "somebody-else"), refused);
            assert_eq!(answer(None, "Carillon node 7") != 0, certificates_authenticate);
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_without_a_certificate_is_refused_where_one_is_required() {
    let tls: fn(&std::path::Path) -> TerminalTls = |dir| with_clients(dir, true);
    let fixture = Fixture::with(Setting { tls: Some(tls), ..Setting::default() }).await;
    block_in_place(|| {
        let (ca, address) = (fixture.ca(), fixture.address(Kind::Tls));
        let paths = |dir: &str| CertificatePaths::in_dir(&fixture.dir.path().join(dir), "node-7");
        let (good, strange) = (paths("clients"), paths("strangers"));
        let mut tls = TlsClient { shows: Some(&good), ..TlsClient::new(&ca) }.connect(address).expect("TLS");
        join(&mut tls, "certified");
        for shows in [None, Some(&strange)] {
            // In TLS 1.3 the client is done before the server has seen its certificate.
            let refused = match (TlsClient { shows, ..TlsClient::new(&ca) }).connect(address) {
                Err(_) => true,
                Ok(mut tls) => tls.read(&mut [0]).is_err(),
            };
            assert!(refused);
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_certificates_are_shown_after_a_reload_and_bad_ones_change_nothing() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        let dir = fixture.dir.path();
        let other = certificate(&dir.join("other"), &[]);
        let (old_ca, new_ca) = (fixture.ca(), other.ca.clone());
        let shown = |ca: &std::path::Path| TlsClient::new(ca).connect(fixture.address(Kind::Tls)).is_ok();
        let served = CertificatePaths::in_dir(dir, "node-2");
        let mut open = TlsClient::new(&old_ca).connect(fixture.address(Kind::Tls)).expect("TLS");
        join(&mut open, "stays");

        std::fs::write(&served.cert, "not a certificate").expect("write");
        let error = fixture.tls.reload().expect_err("no certificate").to_string();
        assert!(error.contains("node-2.pem"), "{error}");
        assert!(shown(&old_ca));

        std::fs::copy(&other.cert, &served.cert).expect("copy");
        let error = fixture.tls.reload().expect_err("the key is another's").to_string();
        assert!(error.contains("node-2.key"), "{error}");
        assert!(shown(&old_ca) && !shown(&new_ca));

        std::fs::copy(&other.key, &served.key).expect("copy");
        fixture.tls.reload().expect("a good pair");
        assert!(shown(&new_ca) && !shown(&old_ca));

        open.write_all(PING).expect("write");
        expect(&mut open, PONG);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_no_tls_is_closed_and_disturbs_nobody() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        let mut bad = super::wire::tcp(fixture.address(Kind::Tls));
        bad.write_all(&connect("in-clear")).expect("write");
        expect_end(&mut bad);
        let mut good = open(Kind::Tls, fixture.address(Kind::Tls), &fixture.ca());
        join(&mut good, "good");
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_close_notify_that_arrives_with_data_ends_the_connection_while_tcp_stays_open() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        let mut tls = TlsClient::new(&fixture.ca()).connect(fixture.address(Kind::Tls)).expect("TLS");
        join(&mut tls, "t");
        tls.conn.writer().write_all(&publish("news", b"last")).expect("write");
        tls.conn.send_close_notify();
        tls.flush().expect("both records");
        expect_end(&mut tls);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_packet_crosses_every_transport_once_the_cluster_has_level_9() {
    let len_max = MQTT_PACKET_LEN_MAX as u32;
    let fixture = Fixture::with(Setting { packet_len_max: Some(len_max), ..Setting::default() }).await;
    block_in_place(|| {
        let is_announced = |probe: u32| {
            let mut wire = open(Kind::Tcp, fixture.address(Kind::Tcp), &fixture.ca());
            wire.write_all(&connect_v5(&format!("probe-{probe}"))).expect("write");
            let (_, connack) = next_packet(&mut wire);
            connack.windows(5).any(|property| property[0] == 0x27 && property[1..] == len_max.to_be_bytes())
        };
        let mut terminals = KINDS.map(|kind| open(kind, fixture.address(kind), &fixture.ca()));
        for (i, terminal) in terminals.iter_mut().enumerate() {
            join(terminal, &format!("t{i}"));
            terminal.write_all(&subscribe(&i.to_string())).expect("write");
            expect(terminal, SUBACK);
        }
        assert!(!is_announced(0), "the leader has not told its level");
        fixture.leader.control(LeaderControl::Level(Level::V0_4));
        assert!((1..1_000).any(is_announced));
        for (i, terminal) in terminals.iter_mut().enumerate() {
            let packet = publish(&i.to_string(), &vec![7; MQTT_PACKET_LEN_MAX - 8]);
            terminal.write_all(&packet).expect("write");
            terminal.flush().expect("flush");
            expect(terminal, &packet);
        }
    });
}
