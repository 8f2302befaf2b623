//! Lets clients without TLS reach a listener that requires client certificates, through a local tunnel.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddrV4},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, RootCertStore,
        crypto::{CryptoProvider, ring},
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
    },
};

use crate::{Version, build::Connect};

/// The DNS name in every node's certificate, and in that of [`Devices::server`].
const SERVER_NAME: &str = "carillon";
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
const CONNACK: u8 = 0x20;

/// A CA for devices, with one client certificate and one server certificate.
#[derive(Debug)]
pub struct Devices {
    /// The CA's certificate.
    pub ca: PathBuf,
    /// A server's certificate and its key, in one file.
    pub server: PathBuf,
    client: (CertificateDer<'static>, PrivateKeyDer<'static>),
}

impl Devices {
    /// Creates the certificates, and writes their files into `dir`.
    pub fn create(dir: &Path) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "devices");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let issue = |name: &str| {
            let (mut params, key) = (CertificateParams::new([name.to_owned()])?, KeyPair::generate()?);
            params.distinguished_name.push(DnType::CommonName, name);
            anyhow::Ok((params.signed_by(&key, &issuer)?, key))
        };
        let ((server_cert, server_key), (client_cert, client_key)) = (issue(SERVER_NAME)?, issue("device")?);
        let (ca, server) = (dir.join("devices-ca.pem"), dir.join("mqtt-server.pem"));
        fs::write(&ca, issuer.pem())?;
        fs::write(&server, server_cert.pem() + &server_key.serialize_pem())?;
        let client = (client_cert.der().clone(), PrivateKeyDer::Pkcs8(client_key.serialize_der().into()));
        Ok(Self { ca, server, client })
    }

    /// Returns a client that trusts the CA in the file `trusted`, and presents the certificate if `is_certified`.
    pub fn client(&self, trusted: &Path, is_certified: bool) -> Result<TlsClient> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(trusted)?)?;
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let config = match is_certified {
            true => builder.with_client_auth_cert(vec![self.client.0.clone()], self.client.1.clone_key())?,
            false => builder.with_no_client_auth(),
        };
        Ok(TlsClient(Arc::new(config)))
    }
}

/// Opens TLS connections to nodes.
#[derive(Clone, Debug)]
pub struct TlsClient(Arc<ClientConfig>);

impl TlsClient {
    /// Returns whether the listener responds to a CONNECT, with any reason code. Fails if nothing happens in time.
    pub async fn gets_connack(&self, node: SocketAddrV4) -> Result<bool> {
        let ask = async {
            let mut stream = self.connect(node).await?;
            stream.write_all(&Connect::new(Version::V5, "tls-probe").bytes()).await?;
            anyhow::Ok(stream.read_u8().await?)
        };
        let response =
            timeout(CONNECT_LIMIT, ask).await.context("the listener neither responds nor closes")?;
        Ok(response.is_ok_and(|first| first == CONNACK))
    }

    /// Starts a task that forwards plain connections to `node` over TLS, and returns the address at which it listens.
    pub async fn tunnel(&self, node: SocketAddrV4, tasks: &mut JoinSet<()>) -> Result<SocketAddrV4> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr()?.port());
        let client = self.clone();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut plain, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                let client = client.clone();
                connections.spawn(async move {
                    plain.set_nodelay(true)?;
                    let mut tls = timeout(CONNECT_LIMIT, client.connect(node)).await??;
                    anyhow::Ok(copy_bidirectional(&mut plain, &mut tls).await?)
                });
            }
        });
        Ok(address)
    }

    async fn connect(&self, node: SocketAddrV4) -> Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(node).await?;
        stream.set_nodelay(true)?;
        Ok(TlsConnector::from(self.0.clone()).connect(ServerName::try_from(SERVER_NAME)?, stream).await?)
    }
}

/// Returns the cryptography of the tests' TLS clients.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, which only aws-lc-rs offers")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
