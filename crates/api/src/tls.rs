//! Loads the certificates of the API, and builds its TLS configuration.
//!
//! A listener has up to two certificates. Other nodes and the command line verify the node's own certificate by a fixed
//! name. An optional public certificate serves all other clients. The server name in the client's handshake (SNI)
//! selects between them.

use std::{path::PathBuf, sync::Arc};

use net::{
    Certificates,
    certs::CertificatePaths,
    pem::Pair,
    tls::{Loaded, Validity},
};
use rustls::{
    RootCertStore, ServerConfig,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier},
    sign::CertifiedKey,
};

/// The name every node certificate carries.
pub const NODE_NAME: &str = "carillon";

/// Where the certificates of the API lie.
#[derive(Debug)]
pub struct CertificateFiles {
    /// The node's own, and the cluster's CA.
    pub node: CertificatePaths,
    /// Another certificate and its key, for clients that do not know that CA.
    pub public: Option<(PathBuf, PathBuf)>,
}

impl CertificateFiles {
    pub(crate) fn read(&self) -> anyhow::Result<(ServerTls, Vec<Validity>)> {
        let node = Certificates::load(&self.node)?;
        let mut certificates = vec![Pair::read(&self.node.cert, &self.node.key)?.validity];
        let mut public = None;
        if let Some((cert, key)) = &self.public {
            let pair = Pair::read(cert, key)?;
            certificates.push(pair.validity);
            public = Some((pair.cert_text.into_bytes(), pair.key_text.into_bytes()));
        }
        let tls = ServerTls { ca: node.ca_pem, node_cert: node.cert_pem, node_key: node.key_pem, public };
        Ok((tls, certificates))
    }

    pub(crate) fn load(&self) -> anyhow::Result<Loaded> {
        let (tls, certificates) = self.read()?;
        Ok(Loaded { config: config(&tls)?, certificates, terminals: None })
    }
}

/// Certificates of the listener, PEM.
#[derive(Clone)]
pub(crate) struct ServerTls {
    /// The cluster's CA: it signs nodes and operators.
    pub ca: Vec<u8>,
    /// This node's certificate chain.
    pub node_cert: Vec<u8>,
    /// Its key.
    pub node_key: Vec<u8>,
    /// Another certificate and key, for clients that do not know the cluster's CA.
    pub public: Option<(Vec<u8>, Vec<u8>)>,
}

impl std::fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerTls").field("public", &self.public.is_some()).finish_non_exhaustive()
    }
}

/// Certificates that cannot be used: which, and why.
#[derive(Debug, thiserror::Error)]
#[error("the {0} cannot be used: {why}; create valid certificates with `carillon certs`", why = net::tls::plain(.1))]
pub(crate) struct TlsError(&'static str, String);

/// Client certificates are optional: nodes and operators have one, back-ends have tokens.
pub(crate) fn config(tls: &ServerTls) -> Result<ServerConfig, TlsError> {
    let provider = net::provider();
    let mut roots = RootCertStore::empty();
    for ca in certificates("cluster CA", &tls.ca)? {
        roots.add(ca).map_err(|e| TlsError("cluster CA", e.to_string()))?;
    }
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
        .allow_unauthenticated()
        .build()
        .map_err(|e| TlsError("cluster CA", e.to_string()))?;
    let node = certified("node certificate", &tls.node_cert, &tls.node_key, &provider)?;
    let public = match &tls.public {
        Some((cert, key)) => certified("API certificate", cert, key, &provider)?,
        None => Arc::clone(&node),
    };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| TlsError("TLS configuration", e.to_string()))?
        .with_client_cert_verifier(clients)
        .with_cert_resolver(Arc::new(ByName { node, public }));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Every connection proves its certificate anew: an expired one must not live on in tickets.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

#[derive(Debug)]
struct ByName {
    node: Arc<CertifiedKey>,
    public: Arc<CertifiedKey>,
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let ours = hello.server_name() == Some(NODE_NAME);
        Some(Arc::clone(if ours { &self.node } else { &self.public }))
    }
}

fn certified(
    what: &'static str,
    cert: &[u8],
    key: &[u8],
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, TlsError> {
    let chain = certificates(what, cert)?;
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|e| TlsError(what, format!("the private key is not valid: {e}")))?;
    let certified =
        CertifiedKey::from_der(chain, key, provider).map_err(|e| TlsError(what, e.to_string()))?;
    Ok(Arc::new(certified))
}

fn certificates(what: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match chain {
        Ok(chain) if !chain.is_empty() => Ok(chain),
        Ok(_) => Err(TlsError(what, "no certificate in the file".to_owned())),
        Err(error) => Err(TlsError(what, error.to_string())),
    }
}
