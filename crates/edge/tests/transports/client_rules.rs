//! Changes of the rules for client certificates while terminals are connected.

use std::{
    io::{Read as _, Write as _},
    path::Path,
    sync::Arc,
};

use cluster_proto::{
    link::LeaderControl,
    settings::{CLIENT_AUTH, CLIENT_CA, NodeSettings, SharedSettings},
};
use edge::{Configuration, Kind, Limits};
use net::{
    certs::CertificatePaths,
    pem::CaSource,
    tls::{Clients, TlsSlot},
};
use tokio::{sync::watch, task::block_in_place};

use super::{
    Fixture, certificate,
    wire::{PING, PONG, Tls, TlsClient, connect, expect, expect_end, join, open},
};

/// Plays the node.
#[derive(Debug)]
pub(super) struct Node(Arc<TlsSlot>, watch::Sender<NodeSettings>);

impl Node {
    pub(super) fn new(tls: Arc<TlsSlot>) -> Self {
        Self(tls, watch::Sender::default())
    }
}

impl Configuration for Node {
    fn apply(&self, shared: Arc<SharedSettings>) -> Limits {
        let required = shared.requires_certificates();
        let clients = |ca: &str| Clients { ca: CaSource::Cluster(ca.into()), required, allow_v1: false };
        // An unusable CA stops the listeners.
        let _ = self.0.set_clients(shared.get(CLIENT_CA).map(clients));
        Limits::default()
    }

    fn own(&self) -> watch::Receiver<NodeSettings> {
        self.1.subscribe()
    }
}

impl Fixture {
    /// Returns once the listeners have the new rules.
    fn set_rules(&self, authorities: &[&Path], auth: &str) {
        let rules_no = || self.tls.terminals().map(|tls| tls.rules_no());
        let before = rules_no();
        let ca = authorities.iter().map(|path| std::fs::read_to_string(path).expect("read")).collect();
        let set = [(CLIENT_CA.to_owned(), ca), (CLIENT_AUTH.to_owned(), auth.to_owned())].into();
        self.leader.control(LeaderControl::Settings(SharedSettings { set, ..Default::default() }));
        let deadline = std::time::Instant::now() + super::wire::PATIENCE;
        while rules_no() == before {
            assert!(std::time::Instant::now() < deadline, "the edge has not applied the settings");
            std::thread::yield_now();
        }
    }

    fn handshake(&self, shows: Option<&CertificatePaths>) -> std::io::Result<Tls> {
        TlsClient { shows, ..TlsClient::new(&self.ca()) }.connect(self.address(Kind::Tls))
    }

    fn joined(&self, shows: Option<&CertificatePaths>, id: &str) -> Tls {
        let mut tls = self.handshake(shows).expect("TLS");
        join(&mut tls, id);
        tls
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_rules_close_exactly_the_connections_that_they_do_not_admit() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        let [old, new] = ["old", "new"].map(|name| certificate(&fixture.dir.path().join(name), &[]));
        let mut plain = open(Kind::Tcp, fixture.address(Kind::Tcp), &fixture.ca());
        join(&mut *plain, "plain");
        let mut uncertified = fixture.joined(None, "uncertified");

        fixture.set_rules(&[&old.ca, &new.ca], "optional");
        // More than a shard verifies in one step.
        let mut of_old: Vec<_> = (0..50).map(|i| fixture.joined(Some(&old), &format!("old-{i}"))).collect();
        let mut of_new = fixture.joined(Some(&new), "new");
        uncertified.write_all(PING).expect("write");
        expect(&mut uncertified, PONG);

        fixture.set_rules(&[&new.ca], "required");
        of_old.iter_mut().chain([&mut uncertified]).for_each(expect_end);
        of_new.write_all(PING).expect("write");
        expect(&mut of_new, PONG);

        fixture.set_rules(&[&new.key], "required");
        expect_end(&mut of_new);
        fixture.tls.reload().expect("reload");
        assert!(fixture.handshake(Some(&new)).is_err(), "an unusable CA stops the listener");
        plain.write_all(PING).expect("write");
        expect(&mut *plain, PONG);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connect_after_an_outdated_handshake_is_refused_as_unavailable() {
    let fixture = Fixture::new().await;
    block_in_place(|| {
        let device = certificate(&fixture.dir.path().join("devices"), &[]);
        let mut early = fixture.handshake(Some(&device)).expect("TLS");
        fixture.set_rules(&[&device.ca], "required");
        early.write_all(&connect("device")).expect("write");
        expect(&mut early, &[0x20, 2, 0, 3]);

        fixture.tls.reload().expect("reload");
        fixture.joined(Some(&device), "device");
        // In TLS 1.3, the client learns of the refusal only when it reads.
        assert!(fixture.handshake(None).and_then(|mut tls| tls.read(&mut [0])).is_err());
    });
}
