//! A load balancer at 127.0.0.1, and TLS clients that trust one root.

use std::{net::SocketAddr, path::Path, sync::Arc};

use harness::cluster::{READY_LIMIT, wait_until};
use tokio::{
    io::{AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, ServerName, pem::PemObject as _},
    },
};

/// Passes each connection to the next of `hosts` that listens on the same port, after sending `header`.
pub(super) async fn balance(port: u16, hosts: &'static [&'static str], header: &'static str) {
    let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
    tokio::spawn(async move {
        let mut turns = hosts.iter().cycle();
        while let Ok((mut client, _)) = listener.accept().await {
            for host in turns.by_ref().take(hosts.len()) {
                let Ok(mut server) = TcpStream::connect((*host, port)).await else { continue };
                tokio::spawn(async move {
                    server.write_all(header.as_bytes()).await?;
                    copy_bidirectional(&mut client, &mut server).await
                });
                break;
            }
        }
    });
}

/// Where a client connects, the name that it verifies, and the only root that it trusts.
#[derive(Clone)]
pub(super) struct Dial {
    address: SocketAddr,
    name: ServerName<'static>,
    roots: RootCertStore,
}

impl Dial {
    pub(super) fn new(host: &str, port: u16, name: &str, root: &Path) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(root).unwrap()).unwrap();
        let address = SocketAddr::new(host.parse().unwrap(), port);
        Self { address, name: name.to_owned().try_into().unwrap(), roots }
    }

    async fn connect(&self) -> std::io::Result<TlsStream<TcpStream>> {
        // A new configuration resumes no session, so the server presents its current certificate.
        let config = ClientConfig::builder_with_provider(harness::mutual_tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(self.roots.clone())
            .with_no_client_auth();
        let stream = TcpStream::connect(self.address).await?;
        TlsConnector::from(Arc::new(config)).connect(self.name.clone(), stream).await
    }

    /// Returns the server's certificate if the client accepts it.
    pub(super) async fn certificate(&self) -> Option<Vec<u8>> {
        Some(self.connect().await.ok()?.get_ref().1.peer_certificates()?[0].to_vec())
    }

    /// Waits for an acceptable certificate other than `old`.
    pub(super) async fn next_certificate(&self, old: &[u8]) -> Vec<u8> {
        let is_new = async || Ok(self.certificate().await.filter(|served| served != old));
        wait_until(&format!("a new certificate at {}", self.address), READY_LIMIT, is_new).await.unwrap()
    }

    /// Connects, and returns an address at which a client without TLS can use that connection.
    pub(super) async fn tunnel(&self) -> SocketAddr {
        let mut server = self.connect().await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { copy_bidirectional(&mut listener.accept().await?.0, &mut server).await });
        address
    }
}
