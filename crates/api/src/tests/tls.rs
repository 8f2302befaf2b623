//! Tests certificates: which callers count as operators, and what nodes verify about each other.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use cluster_grpc::admin::{self, apps_client::AppsClient};
use cluster_proto::{NodeId, credential::Scope};
use net::{
    Roles,
    certs::{self, CertificatePaths},
    provider,
};
use rustls::{
    ClientConfig, HandshakeKind, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;
use tonic::{
    Code, Request, Status,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};

use super::{Member, Node, ServerTls, admin, with};
use crate::{
    auth::OPERATOR_HEADER,
    forward::{channels::Channels, target::Target},
};

struct Authority(tempfile::TempDir);

impl Authority {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("dir");
        certs::write_authority(dir.path()).expect("authority");
        Self(dir)
    }

    fn node(&self, id: u64, roles: Roles) -> CertificatePaths {
        certs::write_node(self.0.path(), NodeId(id), roles, &[]).expect("node")
    }

    fn operator(&self) -> CertificatePaths {
        certs::write_operator(self.0.path()).expect("operator")
    }

    fn server(&self, id: u64) -> ServerTls {
        Self::shows(&self.node(id, Roles::CONTROL))
    }

    fn shows(paths: &CertificatePaths) -> ServerTls {
        let (ca, node_cert, node_key) = (read(&paths.ca), read(&paths.cert), read(&paths.key));
        ServerTls { ca, node_cert, node_key, public: None }
    }
}

fn read(path: &Path) -> Vec<u8> {
    std::fs::read(path).expect("read")
}

async fn connect(node: &Node, ca: &Path, identity: Option<&CertificatePaths>) -> Channel {
    let mut tls =
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(ca))).domain_name("carillon");
    if let Some(paths) = identity {
        tls = tls.identity(Identity::from_pem(read(&paths.cert), read(&paths.key)));
    }
    let endpoint = Endpoint::from_shared(format!("https://{}", node.address)).expect("endpoint");
    endpoint.tls_config(tls).expect("tls").connect().await.expect("connect")
}

async fn create(channel: Channel, request: Request<admin::CreateAppRequest>) -> Result<u32, Status> {
    AppsClient::new(channel).create(request).await.map(|app| app.into_inner().id)
}

fn app(name: &str) -> admin::CreateAppRequest {
    admin::CreateAppRequest { name: name.to_owned(), ..Default::default() }
}

#[tokio::test]
async fn an_operators_certificate_is_enough_at_any_control_node() {
    let authority = Authority::new();
    let leader = Node::start_with(Member::founded().await, Target::Here, Some(authority.server(1)));
    let follower = Node::start_with(leader.member.clone(), leader.remote(), Some(authority.server(2)));
    let operator = authority.operator();
    for node in [&leader, &follower] {
        let channel = connect(node, &operator.ca, Some(&operator)).await;
        create(channel, Request::new(app("new"))).await.expect("allowed");
    }
    // With a token instead, over the same connections between nodes.
    let channel = connect(&follower, &operator.ca, None).await;
    assert_eq!(
        create(channel.clone(), Request::new(app("new"))).await.expect_err("nobody").code(),
        Code::Unauthenticated
    );
    create(channel.clone(), admin(&leader.member, app("new"))).await.expect("allowed");
    let reader = with(&leader.member, &[Scope::Read], None, app("new"));
    assert_eq!(create(channel, reader).await.expect_err("reader").code(), Code::PermissionDenied);
}

#[tokio::test]
async fn an_edge_cannot_make_itself_an_operator() {
    let authority = Authority::new();
    let leader = Node::start_with(Member::founded().await, Target::Here, Some(authority.server(1)));
    for (roles, expected) in [(Roles::EDGE, Code::Unauthenticated), (Roles::BOTH, Code::Ok)] {
        let paths = authority.node(9, roles);
        let mut request = Request::new(app("new"));
        request.metadata_mut().insert(OPERATOR_HEADER, "1".parse().expect("ascii"));
        let answer = create(connect(&leader, &paths.ca, Some(&paths)).await, request).await;
        assert_eq!(answer.err().map_or(Code::Ok, |status| status.code()), expected, "{roles}");
    }
    // Nor can anybody without a certificate.
    let ca = authority.operator().ca;
    let mut request = Request::new(app("new"));
    request.metadata_mut().insert(OPERATOR_HEADER, "1".parse().expect("ascii"));
    let answer = create(connect(&leader, &ca, None).await, request).await;
    assert_eq!(answer.expect_err("nobody").code(), Code::Unauthenticated);
}

#[tokio::test]
async fn calls_are_passed_on_with_the_renewed_certificate() {
    let authority = Authority::new();
    let leader = Node::start_with(Member::founded().await, Target::Here, Some(authority.server(1)));
    let over = SystemTime::now() - Duration::from_secs(60);
    let expired = certs::sign_node(authority.0.path(), NodeId(2), Roles::CONTROL, &[], over).expect("node");
    let channels = Channels::new(Some(&Authority::shows(&expired)));
    let call = async || {
        let channel = channels.to(&leader.address.to_string()).expect("address");
        create(channel, admin(&leader.member, app("new"))).await
    };
    assert!(call().await.is_err(), "the leader takes no certificate that is over");
    channels.renew(&authority.server(2));
    call().await.expect("allowed");
}

#[tokio::test]
async fn every_connection_shows_its_certificate_anew() {
    let authority = Authority::new();
    let node = Node::start_with(Member::founded().await, Target::Here, Some(authority.server(1)));
    let paths = authority.operator();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&paths.ca).expect("authority")).expect("root");
    let chain = vec![CertificateDer::from_pem_file(&paths.cert).expect("certificate")];
    let key = PrivateKeyDer::from_pem_file(&paths.key).expect("key");
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        // Resumes whatever it may.
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[version])
            .expect("version")
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .expect("client certificate");
        let connector = TlsConnector::from(Arc::new(client));
        for _ in 0..2 {
            let tcp = TcpStream::connect(node.address).await.expect("connect");
            let name = ServerName::try_from("carillon").expect("name");
            let mut stream = connector.connect(name, tcp).await.expect("TLS");
            assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Full), "{version:?}");
            // Tickets come with the first answer.
            stream.write_all(b"GET /v1/apps HTTP/1.1\r\nhost: carillon\r\n\r\n").await.expect("write");
            stream.read_u8().await.expect("an answer");
        }
    }
}

#[tokio::test]
async fn a_certificate_of_another_authority_is_no_certificate() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let leader = Node::start_with(Member::founded().await, Target::Here, Some(ours.server(1)));
    let (trusted, stranger) = (ours.operator(), theirs.operator());
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read(&trusted.ca)))
        .domain_name("carillon")
        .identity(Identity::from_pem(read(&stranger.cert), read(&stranger.key)));
    let endpoint = Endpoint::from_shared(format!("https://{}", leader.address)).expect("endpoint");
    // TLS 1.3 lets the client find out with the first answer.
    let failed = match endpoint.tls_config(tls).expect("tls").connect().await {
        Ok(channel) => create(channel, Request::new(app("new"))).await.is_err(),
        Err(_) => true,
    };
    assert!(failed);
}

#[tokio::test]
async fn an_operator_is_none_after_the_end_of_its_certificate_on_a_connection_that_is_open() {
    let authority = Authority::new();
    let leader = Node::start_with(Member::founded().await, Target::Here, Some(authority.server(1)));
    let operator = authority.operator();
    let channel = connect(&leader, &operator.ca, Some(&operator)).await;
    create(channel.clone(), Request::new(app("new"))).await.expect("allowed");
    leader.clock.pass(certs::VALIDITY_DEFAULT + Duration::from_secs(2));
    assert_eq!(
        create(channel, Request::new(app("new"))).await.expect_err("over").code(),
        Code::PermissionDenied
    );
}
