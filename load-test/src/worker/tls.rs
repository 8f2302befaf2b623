//! TLS over a non-blocking socket.
//!
//! rustls is driven by hand, because its own stream type also reads when asked to write. A readiness event would then
//! arrive for bytes that had already been consumed.

use std::{
    io::{self, ErrorKind, Read, Write},
    sync::Arc,
};

use anyhow::Context as _;
use mio::net::TcpStream;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};

use crate::step::Tls;

/// The TLS configuration of a worker's clients. They share the tickets for session resumption.
pub(super) struct TlsClient {
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
}

impl TlsClient {
    pub(super) fn new(tls: &Tls) -> anyhow::Result<Self> {
        let path = tls.ca.display();
        let mut roots = RootCertStore::empty();
        let certificates = CertificateDer::pem_file_iter(&tls.ca).with_context(|| format!("open {path}"))?;
        for certificate in certificates {
            let certificate = certificate.with_context(|| format!("read the certificates in {path}"))?;
            roots.add(certificate).with_context(|| format!("trust a certificate in {path}"))?;
        }
        anyhow::ensure!(!roots.is_empty(), "{path} contains no certificate; expected the CA's PEM file");
        let config = ClientConfig::builder_with_provider(net::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let name = ServerName::try_from(tls.name.clone())
            .with_context(|| format!("{:?} is not a valid server name; check --tls-name", tls.name))?;
        Ok(Self { config: Arc::new(config), name })
    }

    pub(super) fn begin(&self, tcp: TcpStream) -> io::Result<TlsStream> {
        let tls = ClientConnection::new(Arc::clone(&self.config), self.name.clone()).map_err(invalid)?;
        Ok(TlsStream { tls, tcp })
    }
}

pub(super) struct TlsStream {
    tls: ClientConnection,
    tcp: TcpStream,
}

impl TlsStream {
    pub(super) fn tcp(&self) -> &TcpStream {
        &self.tcp
    }
}

impl Read for TlsStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.tls.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            self.tls.read_tls(&mut self.tcp)?;
            let state = self.tls.process_new_packets();
            // Sends the next handshake message or an alert. The next write sends any remainder.
            let _ = self.flush();
            state.map_err(invalid)?;
        }
    }
}

impl Write for TlsStream {
    /// Also accepts bytes during the handshake, and sends them when it completes.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        let len = self.tls.writer().write(bytes)?;
        match self.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(len),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            if self.tls.write_tls(&mut self.tcp)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}

fn invalid(error: rustls::Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}
