//! Accepts connections for the API, with TLS outside `dev`.
//!
//! The listener has two certificates: the node's own, which other nodes and our command line verify by its fixed
//! name, and possibly another for clients out there, chosen by the name the client asks for.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::Stream;
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use net::tls::TlsSlot;
use rustls::{
    RootCertStore, ServerConfig,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier},
    sign::CertifiedKey,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    door::{Admitted, Door},
    json,
    reason::Reason,
    server::{NODE_NAME, ServerTls, TlsError},
};

/// A client that needs longer for its handshake holds a place for nothing.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// Handshakes at a time; over it, connections wait in the listener's backlog.
const HANDSHAKES_MAX: usize = 256;
/// Accepted connections waiting for the server, which takes them at once.
const ACCEPTED_MAX: usize = 16;

/// Connections with TLS, as they finish their handshakes. Ends when dropped.
pub(super) fn tls(
    mut door: Door,
    slot: Arc<TlsSlot>,
) -> impl Stream<Item = std::io::Result<TlsStream<Admitted>>> {
    let (ready, accepted) = mpsc::channel(ACCEPTED_MAX);
    tokio::spawn(async move {
        let room = Arc::new(Semaphore::new(HANDSHAKES_MAX));
        loop {
            let Ok(permit) = Arc::clone(&room).acquire_owned().await else { return };
            let stream = tokio::select! {
                stream = door.accept() => stream,
                () = ready.closed() => return,
            };
            let (acceptor, ready) = (TlsAcceptor::from(slot.current()), ready.clone());
            tokio::spawn(async move {
                match tokio::time::timeout(HANDSHAKE_WITHIN, handshake(acceptor, stream)).await {
                    // The server is gone when nobody takes it: so is the client.
                    Ok(Ok(stream)) => drop(ready.send(Ok(stream)).await),
                    Ok(Err(error)) => tracing::debug!(%error, "TLS handshake"),
                    Err(_) => tracing::debug!("TLS handshake took too long"),
                }
                drop(permit);
            });
        }
    });
    ReceiverStream::new(accepted)
}

async fn handshake(acceptor: TlsAcceptor, stream: Admitted) -> std::io::Result<TlsStream<Admitted>> {
    // Every method of HTTP begins so, and no record of TLS.
    if !stream.first_byte().await?.is_ascii_uppercase() {
        return acceptor.accept(stream).await;
    }
    let refuse = service_fn(|request: http::Request<_>| async move {
        let why = "this port speaks TLS, and the call came in clear: use https and the authority of the cluster (the CLI: --ca)";
        Ok::<_, Infallible>(json::refuse(request.headers(), Reason::RequestMalformed.status(why)))
    });
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http1().keep_alive(false);
    server.serve_connection(TokioIo::new(stream), refuse).await.map_err(std::io::Error::other)?;
    Err(std::io::Error::other("the caller spoke in clear"))
}

/// Connections in clear.
pub(super) fn plain(door: Door) -> impl Stream<Item = std::io::Result<Admitted>> {
    futures_util::stream::unfold(door, |mut door| async move {
        let stream = door.accept().await;
        Some((Ok(stream), door))
    })
}

/// Client certificates are optional: nodes and operators have one, back-ends have tokens.
pub(super) fn config(tls: &ServerTls) -> Result<ServerConfig, TlsError> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    for ca in certificates("cluster authority", &tls.ca)? {
        roots.add(ca).map_err(|e| TlsError("cluster authority", e.to_string()))?;
    }
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
        .allow_unauthenticated()
        .build()
        .map_err(|e| TlsError("cluster authority", e.to_string()))?;
    let node = certified("node certificate", &tls.node_cert, &tls.node_key, &provider)?;
    let public = match &tls.public {
        Some((cert, key)) => certified("API certificate", cert, key, &provider)?,
        None => Arc::clone(&node),
    };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| TlsError("TLS", e.to_string()))?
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
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| TlsError(what, format!("its key: {e}")))?;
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
