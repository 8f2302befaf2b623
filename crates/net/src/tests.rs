//! Tests of QUIC endpoints over loopback: authentication, frames, restarts and certificate renewal.

use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use cluster_proto::{Level, NodeId, link::StreamHeader};
use rustls::pki_types::CertificateDer;
use tempfile::TempDir;
use tokio::{net::UdpSocket, sync::watch};

use crate::{
    LinkTls,
    certs::{self, CertificatePaths, Certificates},
    frames::{self, FrameError, FrameReceiver, FrameSender},
    identity::Roles,
    quic::{Alpn, ConnectError, Connection, Endpoint},
    tls::Reload as _,
};

/// A cluster's CA in a directory of its own.
struct Authority(TempDir);

impl Authority {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("directory");
        certs::write_authority(dir.path()).expect("authority");
        Self(dir)
    }

    fn certificates(&self, node: u64, roles: Roles) -> Certificates {
        let paths = certs::write_node(self.0.path(), NodeId(node), roles, &[]).expect("certificate");
        Certificates::load(&paths).expect("load")
    }

    fn endpoint(&self, node: u64, roles: Roles) -> Endpoint {
        bind(&self.certificates(node, roles))
    }
}

fn address(endpoint: &Endpoint) -> String {
    endpoint.local_addr().expect("address").to_string()
}

fn bind(certificates: &Certificates) -> Endpoint {
    let any = (Ipv4Addr::LOCALHOST, 0).into();
    Endpoint::bind(any, certificates, &[Alpn::Raft, Alpn::Link]).expect("bind")
}

/// Returns two control nodes and both ends of a connection between them.
async fn connected(authority: &Authority) -> (Endpoint, Endpoint, Connection, Connection) {
    let (server, client) = (authority.endpoint(1, Roles::CONTROL), authority.endpoint(2, Roles::BOTH));
    let dialled = client.connect(&address(&server), Alpn::Raft).await.expect("connect");
    let accepted = server.accept().await.expect("accept");
    (server, client, dialled, accepted)
}

#[tokio::test]
async fn both_ends_learn_who_the_other_is() {
    let authority = Authority::new();
    let (_server, _client, dialled, accepted) = connected(&authority).await;
    assert_eq!((dialled.peer.node, dialled.peer.roles), (NodeId(1), Roles::CONTROL));
    assert_eq!((accepted.peer.node, accepted.peer.roles), (NodeId(2), Roles::BOTH));
    assert_eq!((dialled.alpn, accepted.alpn), (Alpn::Raft, Alpn::Raft));
    assert_eq!((dialled.level, accepted.level), (Level::NEWEST, Level::NEWEST));
}

#[test]
fn raft_connections_work_while_the_runtime_of_the_links_stands_still() {
    // Each of these runs its tasks only inside `block_on`.
    let [links, raft] = [(); 2]
        .map(|()| tokio::runtime::Builder::new_current_thread().enable_all().build().expect("runtime"));
    let authority = Authority::new();
    let [server, client] = [1, 2].map(|node| {
        let (_links, certificates) = (links.enter(), authority.certificates(node, Roles::CONTROL));
        let any = (Ipv4Addr::LOCALHOST, 0).into();
        Endpoint::bind_for_raft(any, &certificates, &[Alpn::Raft], raft.handle().clone()).expect("bind")
    });
    let (done, is_done) = tokio::sync::oneshot::channel::<()>();
    let (dialled, accepted) = std::thread::scope(|scope| {
        scope.spawn(|| raft.block_on(is_done));
        let _done = done;
        links.block_on(async {
            let dialled = client.connect(&address(&server), Alpn::Raft).await.expect("connect");
            let accepted = server.accept().await.expect("accept");
            // Lets the accepted connection move.
            tokio::task::yield_now().await;
            (dialled, accepted)
        })
    });
    let received = raft.block_on(async {
        let mut stream = dialled.quic.open_uni().await.expect("a stream");
        stream.write_all(b"vote").await.expect("written");
        stream.finish().expect("finished");
        let read = async { accepted.quic.accept_uni().await.expect("a stream").read_to_end(16).await };
        tokio::time::timeout(Duration::from_secs(60), read).await
    });
    assert_eq!(received.expect("in time").expect("read"), b"vote");
}

#[tokio::test]
async fn a_server_of_another_cluster_is_not_believed() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let (server, client) = (theirs.endpoint(1, Roles::BOTH), ours.endpoint(2, Roles::BOTH));
    let error = client.connect(&address(&server), Alpn::Raft).await.expect_err("refused");
    assert!(matches!(error, ConnectError::Failed { .. }), "{error}");
}

#[tokio::test]
async fn a_client_without_a_certificate_of_the_cluster_is_refused() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let server = ours.endpoint(1, Roles::BOTH);
    // The client trusts the server's CA, but presents a certificate from another CA.
    let mut mixed = theirs.certificates(2, Roles::BOTH);
    mixed.ca = ours.certificates(9, Roles::BOTH).ca;
    assert_refused(&bind(&mixed), &server, Alpn::Raft).await;
}

#[tokio::test]
async fn an_edge_certificate_cannot_speak_raft() {
    let authority = Authority::new();
    let (server, edge) = (authority.endpoint(1, Roles::CONTROL), authority.endpoint(2, Roles::EDGE));
    let _link = edge.connect(&address(&server), Alpn::Link).await.expect("link");
    assert_eq!(server.accept().await.expect("accept").alpn, Alpn::Link);
    assert_refused(&edge, &server, Alpn::Raft).await;
}

#[tokio::test]
async fn an_edge_cannot_pose_as_a_control_node() {
    let authority = Authority::new();
    let (posing, client) = (authority.endpoint(1, Roles::EDGE), authority.endpoint(2, Roles::BOTH));
    let error = client.connect(&address(&posing), Alpn::Link).await.expect_err("refused");
    assert!(matches!(error, ConnectError::NotControl { .. }), "{error}");
}

/// In TLS 1.3, the client finishes before the server verifies its certificate, so a refusal arrives as a close.
async fn assert_refused(client: &Endpoint, server: &Endpoint, alpn: Alpn) {
    if let Ok(connection) = client.connect(&address(server), alpn).await {
        connection.quic.closed().await;
    }
    server.close().await;
    assert!(server.accept().await.is_none(), "the server accepted the connection");
}

#[tokio::test]
async fn frames_cross_a_connection_in_order_and_end_cleanly() {
    let authority = Authority::new();
    let (_server, _client, dialled, accepted) = connected(&authority).await;
    let (mut sender, _replies): (FrameSender<(u32, Vec<u8>)>, FrameReceiver<()>) =
        frames::open_bi(&dialled.quic, &StreamHeader::Receipts).await.expect("open");
    let sending = async {
        for n in 0..2_000u32 {
            sender.feed(&(n, vec![n as u8; 500])).await.expect("feed");
        }
        sender.finish().await.expect("finish");
    };
    let receiving = async {
        let stream = frames::accept_bi::<StreamHeader>(&accepted.quic).await.expect("accept");
        assert_eq!(stream.header, StreamHeader::Receipts);
        let (_answers, mut receiver) = stream.into_bi::<(), (u32, Vec<u8>)>().expect("both halves");
        let mut next = 0;
        while let Some((n, bytes)) = receiver.recv().await.expect("recv") {
            assert_eq!((n, bytes.len()), (next, 500));
            next += 1;
        }
        assert_eq!(next, 2_000);
    };
    tokio::join!(sending, receiving);
}

/// Fails if the kernel refuses a full batch of these datagrams, because quinn then falls back to small ones.
#[tokio::test]
async fn bulk_data_travels_in_large_datagrams_where_the_path_allows() {
    let authority = Authority::new();
    let (_server, _client, dialled, accepted) = connected(&authority).await;
    let data = vec![7; 100_000];
    for _ in 0..100 {
        let mut sent = dialled.quic.open_uni().await.expect("open");
        sent.write_all(&data).await.expect("write");
        sent.finish().expect("finish");
        let mut received = accepted.quic.accept_uni().await.expect("accept");
        assert_eq!(received.read_to_end(data.len()).await.expect("read"), data);
    }
    let path = dialled.quic.stats().path;
    assert!(path.current_mtu > crate::setup::DATAGRAM_LEN_MAX - 100, "{path:?}");
}

#[tokio::test]
async fn a_receiver_cancelled_at_every_step_loses_nothing() {
    let authority = Authority::new();
    let (_server, _client, dialled, accepted) = connected(&authority).await;
    let mut sender: FrameSender<u64> =
        frames::open_uni(&dialled.quic, &StreamHeader::Deliver).await.expect("open");
    let stream = frames::accept_uni::<StreamHeader>(&accepted.quic).await.expect("accept");
    let mut receiver = stream.into_uni::<u64>();
    for n in 0..200 {
        sender.send(&n).await.expect("send");
    }
    sender.finish().await.expect("finish");
    let mut received = Vec::new();
    loop {
        tokio::select! {
            biased;
            frame = receiver.recv() => match frame.expect("recv") {
                Some(n) => received.push(n),
                None => break,
            },
            // This branch completes almost at once, so a pending `recv` is cancelled.
            () = tokio::task::yield_now() => {}
        }
    }
    assert_eq!(received, (0..200).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_stream_that_ends_inside_a_frame_is_an_error() {
    let authority = Authority::new();
    let (_server, _client, dialled, accepted) = connected(&authority).await;
    let (mut send, _recv) = dialled.quic.open_bi().await.expect("open");
    send.write_all(&[0, 0, 0, 9, 1]).await.expect("write");
    send.finish().expect("finish");
    let (_send, recv) = accepted.quic.accept_bi().await.expect("accept");
    let received = FrameReceiver::<u64>::new(recv).recv().await;
    assert!(matches!(received, Err(FrameError::Truncated(5))), "{received:?}");
}

#[tokio::test]
async fn a_restarted_node_is_noticed_by_its_peers_before_the_idle_time_is_over() {
    let authority = Authority::new();
    let certificates = authority.certificates(1, Roles::CONTROL);
    let (first_incarnation, second_incarnation) = (bind(&certificates), bind(&certificates));
    let (reached, mut relay) = Relay::to(first_incarnation.local_addr().expect("address")).await;
    let at = relay.address.to_string();
    let _running = tokio::spawn(async move { relay.run().await });
    let client = authority.endpoint(2, Roles::BOTH);
    let dialled = client.connect(&at, Alpn::Link).await.expect("connect");
    // Simulate a restart: an endpoint with the same certificate and address that does not know the connection.
    reached.send(second_incarnation.local_addr().expect("address")).expect("relay");
    let (mut send, _recv) = dialled.quic.open_bi().await.expect("open");
    send.write_all(b"anybody there?").await.expect("write");
    assert_eq!(dialled.quic.closed().await, quinn::ConnectionError::Reset);
}

/// A node that reloads its certificate from its own files.
struct Renewing {
    endpoint: Endpoint,
    tls: LinkTls,
    files: CertificatePaths,
    _dir: TempDir,
}

impl Renewing {
    fn new(authority: &Authority, node: u64) -> Self {
        let dir = tempfile::tempdir().expect("directory");
        let files = CertificatePaths::in_dir(dir.path(), "own");
        place(&authority.sign(node, VALID), &files);
        let certificates = Certificates::load(&files).expect("load");
        let endpoint = bind(&certificates);
        let is_ours = move |renewed: &Certificates| {
            anyhow::ensure!(renewed.identity().is_some_and(|is| is.node == NodeId(node)), "another node's");
            Ok(())
        };
        let tls = LinkTls::new(endpoint.clone(), files.clone(), &certificates, is_ours).expect("slot");
        Self { endpoint, tls, files, _dir: dir }
    }

    fn renew(&self, with: &CertificatePaths) -> Result<(), String> {
        place(with, &self.files);
        self.tls.reload().map_err(|error| format!("{error:#}"))
    }

    /// Opens a connection, and returns the certificates that the client and the server present.
    async fn shown(&self, server: &Self) -> [Vec<u8>; 2] {
        let dialled = self.endpoint.connect(&address(&server.endpoint), Alpn::Raft).await.expect("connect");
        let accepted = server.endpoint.accept().await.expect("accept");
        [accepted, dialled].map(|connection| {
            let chain = connection.quic.peer_identity().expect("a certificate");
            let chain = chain.downcast::<Vec<CertificateDer<'static>>>().expect("a chain");
            chain[0].to_vec()
        })
    }
}

const VALID: Duration = Duration::from_secs(3_600);

impl Authority {
    fn sign(&self, node: u64, valid: Duration) -> CertificatePaths {
        let until = SystemTime::now() + valid;
        certs::sign_node(self.0.path(), NodeId(node), Roles::BOTH, &[], until).expect("certificate")
    }

    /// Signs a certificate that has already expired.
    fn expired(&self, node: u64) -> CertificatePaths {
        let until = SystemTime::now() - VALID;
        certs::sign_node(self.0.path(), NodeId(node), Roles::BOTH, &[], until).expect("certificate")
    }
}

fn place(from: &CertificatePaths, to: &CertificatePaths) {
    for (from, to) in [(&from.ca, &to.ca), (&from.cert, &to.cert), (&from.key, &to.key)] {
        fs::copy(from, to).expect("copy");
    }
}

fn der(paths: &CertificatePaths) -> Vec<u8> {
    Certificates::load(paths).expect("load").chain[0].to_vec()
}

#[tokio::test]
async fn a_renewed_certificate_is_shown_by_both_ends_from_the_next_connection_on() {
    let authority = Authority::new();
    let (a, b) = (Renewing::new(&authority, 1), Renewing::new(&authority, 2));
    let before = a.shown(&b).await;
    assert_eq!(before, [der(&a.files), der(&b.files)]);
    let open = a.endpoint.connect(&address(&b.endpoint), Alpn::Raft).await.expect("connect");
    let _accepted = b.endpoint.accept().await.expect("accept");
    a.renew(&authority.sign(1, VALID)).expect("renew");
    b.renew(&authority.sign(2, VALID)).expect("renew");
    let after = a.shown(&b).await;
    assert_eq!(after, [der(&a.files), der(&b.files)]);
    assert!(after[0] != before[0] && after[1] != before[1]);
    assert_eq!(open.quic.close_reason(), None, "an open one goes on");
}

#[tokio::test]
async fn a_certificate_that_is_over_or_does_not_fit_is_refused_and_the_one_in_use_stays() {
    let (authority, other) = (Authority::new(), Authority::new());
    let (a, b) = (Renewing::new(&authority, 1), Renewing::new(&authority, 2));
    let before = a.shown(&b).await;
    let mixed = |ca: &Path, cert: &CertificatePaths, key: &CertificatePaths| CertificatePaths {
        ca: ca.to_owned(),
        cert: cert.cert.clone(),
        key: key.key.clone(),
    };
    let own_ca = authority.0.path().join(certs::AUTHORITY_FILE);
    let of_another = other.sign(1, VALID);
    let refused: [(&dyn Fn() -> CertificatePaths, &str); 4] = [
        (&|| authority.expired(1), "own.pem has expired"),
        (&|| authority.sign(3, VALID), "another node's"),
        (&|| mixed(&own_ca, &of_another, &of_another), "cannot be verified with the CA"),
        (&|| mixed(&own_ca, &authority.sign(1, VALID), &of_another), "own.pem"),
    ];
    for (paths, why) in refused {
        let error = a.renew(&paths()).expect_err(why);
        assert!(error.contains(why), "{error}");
        assert!(a.shown(&b).await == before, "{why}");
    }
}

#[tokio::test]
async fn an_authority_is_replaced_without_a_restart_by_way_of_both() {
    let (old, new) = (Authority::new(), Authority::new());
    let (a, b) = (Renewing::new(&old, 1), Renewing::new(&old, 2));
    let ca = |authority: &Authority| fs::read(authority.0.path().join(certs::AUTHORITY_FILE)).expect("read");
    let trust = |node: &Renewing, authorities: Vec<u8>| {
        fs::write(&node.files.ca, authorities).expect("write");
        node.tls.reload().expect("reload");
    };
    let meet = async || {
        a.shown(&b).await;
        b.shown(&a).await;
    };
    for node in [&a, &b] {
        trust(node, [ca(&old), ca(&new)].concat());
        meet().await;
    }
    for (node, id) in [(&a, 1), (&b, 2)] {
        let signed = new.sign(id, VALID);
        fs::copy(&signed.cert, &node.files.cert).expect("copy");
        fs::copy(&signed.key, &node.files.key).expect("copy");
        node.tls.reload().expect("reload");
        meet().await;
    }
    for node in [&a, &b] {
        trust(node, ca(&new));
        meet().await;
    }
    assert_refused(&old.endpoint(3, Roles::BOTH), &a.endpoint, Alpn::Raft).await;
}

/// Captures the log of a single-threaded test.
#[derive(Clone, Default)]
struct Logged(Arc<Mutex<Vec<u8>>>);

impl Logged {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().expect("log")).into_owned()
    }
}

impl io::Write for Logged {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("log").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_certificate_that_is_over_is_named_in_the_log_of_both_ends() {
    let logged = Logged::default();
    let writer = logged.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    let authority = Authority::new();
    for expired_dials in [true, false] {
        // Each round needs new endpoints, because an endpoint does not repeat a warning for a while.
        let good = authority.endpoint(1, Roles::BOTH);
        let expired = bind(&Certificates::load(&authority.expired(2)).expect("load"));
        let (dials, answers) = if expired_dials { (&expired, &good) } else { (&good, &expired) };
        if let Ok(connection) = dials.connect(&address(answers), Alpn::Raft).await {
            connection.quic.closed().await;
        }
        for said in [
            "another node refuses the certificate of this node",
            "the certificate of another node is refused",
        ] {
            let is_said =
                || logged.text().lines().any(|line| line.contains(said) && line.contains("expired"));
            let wait = async {
                while !is_said() {
                    tokio::task::yield_now().await;
                }
            };
            let in_time = tokio::time::timeout(Duration::from_secs(20), wait).await;
            assert!(in_time.is_ok(), "{said}: {}", logged.text());
        }
        logged.0.lock().expect("log").clear();
    }
}

/// A UDP relay whose server can be replaced while its address stays the same.
struct Relay {
    address: SocketAddr,
    front: UdpSocket,
    back: UdpSocket,
    server: watch::Receiver<SocketAddr>,
}

impl Relay {
    async fn to(server: SocketAddr) -> (watch::Sender<SocketAddr>, Self) {
        let front = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("front");
        let back = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("back");
        let address = front.local_addr().expect("address");
        let (reached, server) = watch::channel(server);
        (reached, Self { address, front, back, server })
    }

    async fn run(&mut self) {
        let (mut to_server, mut to_client) = (vec![0; 65_536], vec![0; 65_536]);
        let mut client = self.address;
        loop {
            tokio::select! {
                received = self.front.recv_from(&mut to_server) => {
                    let (len, from) = received.expect("front");
                    client = from;
                    let server = *self.server.borrow();
                    self.back.send_to(&to_server[..len], server).await.expect("to server");
                }
                received = self.back.recv_from(&mut to_client) => {
                    let (len, from) = received.expect("back");
                    if from == *self.server.borrow() {
                        self.front.send_to(&to_client[..len], client).await.expect("to client");
                    }
                }
            }
        }
    }
}
