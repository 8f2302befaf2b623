//! A terminal that speaks MQTT 5 over TLS, and a CA for its certificate.

use harness::client::Client;
use std::time::Instant;
use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    sync::Arc,
};

use harness::{
    V5,
    build::Connect,
    cluster::{Node, READY_LIMIT},
    packet::Connack,
};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, HandshakeKind, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

use crate::setup::json;

pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(super) file: PathBuf,
}

pub(super) struct Device {
    pub(super) connect: Connect,
    pub(super) token: String,
    /// Keeps the device's session tickets.
    tls: Arc<ClientConfig>,
}

pub(super) type Tls = StreamOwned<ClientConnection, TcpStream>;

fn named(name: &str) -> (CertificateParams, KeyPair) {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    (params, KeyPair::generate().unwrap())
}

impl Authority {
    pub(super) fn new(dir: &Path, name: &str) -> Self {
        let (mut params, key) = named(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let file = dir.join(format!("{name}.pem"));
        fs::write(&file, params.self_signed(&key).unwrap().pem()).unwrap();
        Self { issuer: Issuer::new(params, key), file }
    }

    /// Returns a certificate and its key as PEM.
    pub(super) fn issue(&self, name: &str) -> [String; 2] {
        let (params, key) = named(name);
        [params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem()]
    }
}

impl Device {
    /// Returns a device with a credential of the node's cluster, and a certificate if there is an authority.
    pub(super) async fn new(node: &Node, id: &str, authority: Option<&Authority>) -> Self {
        let credential = json(node, &format!("terminal credential {id}")).await;
        let token = credential["token"].as_str().unwrap().to_owned();
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(node.dir().join("ca.pem")).unwrap()).unwrap();
        let tls = ClientConfig::builder_with_provider(harness::mutual_tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let tls = match authority.map(|authority| authority.issue(id)) {
            None => tls.with_no_client_auth(),
            Some([certificate, key]) => {
                let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
                tls.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap())
                    .unwrap()
            }
        };
        Self {
            connect: Connect::new(V5, id).keep_alive(600).login("default", &token),
            token,
            tls: Arc::new(tls),
        }
    }

    pub(super) fn handshake(&self, port: u16) -> io::Result<Tls> {
        let tcp = TcpStream::connect(Node::address(port))?;
        tcp.set_read_timeout(Some(READY_LIMIT))?;
        let client = ClientConnection::new(Arc::clone(&self.tls), "localhost".try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(client, tcp);
        while stream.conn.is_handshaking() {
            stream.conn.complete_io(&mut stream.sock)?;
        }
        Ok(stream)
    }

    /// Returns `None` if TLS refuses the device.
    pub(super) fn ask(&self, node: &Node) -> Option<(Client, Connack)> {
        self.log_in(self.handshake(node.ports.mqtt).ok()?)
    }

    pub(super) fn log_in(&self, tls: Tls) -> Option<(Client, Connack)> {
        let mut client = Client::over(Box::new(tls), V5);
        let connack = client.try_login(&self.connect, Instant::now() + READY_LIMIT)?;
        Some((client, connack))
    }

    pub(super) fn open(&self, node: &Node) -> Client {
        let (client, connack) = self.ask(node).unwrap();
        assert_eq!(connack.reason, 0);
        client
    }

    pub(super) fn is_admitted(&self, node: &Node) -> bool {
        self.ask(node).is_some_and(|(_, connack)| connack.reason == 0)
    }
}

pub(super) fn is_resumed(tls: &Tls) -> bool {
    tls.conn.handshake_kind() == Some(HandshakeKind::Resumed)
}

/// Requests the inbox on a connection whose handshake is done, and returns the status.
pub(super) fn fetch_inbox(mut tls: Tls, token: &str) -> io::Result<String> {
    let request = format!("GET /inbox HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n");
    tls.write_all(request.as_bytes())?;
    let mut head = [0; 12];
    tls.read_exact(&mut head)?;
    Ok(String::from_utf8_lossy(&head[9..]).into_owned())
}
