//! Accepts API connections, and performs their TLS handshakes. Only `carillon dev` runs without TLS.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::Stream;
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use net::tls::TlsSlot;
use tokio::sync::{Semaphore, mpsc};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;

use super::limited_listener::{Admitted, LimitedListener};
use crate::{json, reason::Reason};

/// A client that needs longer for its handshake holds a place for nothing.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// Handshakes at a time; over it, connections wait in the listener's backlog.
const HANDSHAKES_MAX: usize = 256;
/// Accepted connections waiting for the server, which takes them at once.
const ACCEPTED_MAX: usize = 16;

/// Connections with TLS, as they finish their handshakes. Ends when dropped.
pub(super) fn tls(
    mut limited: LimitedListener,
    slot: Arc<TlsSlot>,
) -> impl Stream<Item = std::io::Result<TlsStream<Admitted>>> {
    let (ready, accepted) = mpsc::channel(ACCEPTED_MAX);
    tokio::spawn(health::task("api_listener", async move {
        let room = Arc::new(Semaphore::new(HANDSHAKES_MAX));
        loop {
            let Ok(permit) = Arc::clone(&room).acquire_owned().await else { return };
            let stream = tokio::select! {
                stream = limited.accept() => stream,
                () = ready.closed() => return,
            };
            let acceptor = TlsAcceptor::from(slot.current());
            let ready = ready.clone();
            // Health: serves one inbound connection.
            tokio::spawn(async move {
                match tokio::time::timeout(HANDSHAKE_WITHIN, handshake(acceptor, stream)).await {
                    // The server is gone when nobody takes it: so is the client.
                    Ok(Ok(stream)) => drop(ready.send(Ok(stream)).await),
                    Ok(Err(error)) => {
                        tracing::debug!(
                            error = net::tls::plain(&error.to_string()),
                            "the TLS handshake of an \
                             API connection failed"
                        )
                    }
                    Err(_) => tracing::debug!("the TLS handshake of an API connection timed out"),
                }
                drop(permit);
            });
        }
    }));
    ReceiverStream::new(accepted)
}

async fn handshake(acceptor: TlsAcceptor, stream: Admitted) -> std::io::Result<TlsStream<Admitted>> {
    // Every method of HTTP begins so, and no record of TLS.
    if !stream.first_byte().await?.is_ascii_uppercase() {
        return acceptor.accept(stream).await;
    }
    let refuse = service_fn(|request: http::Request<_>| async move {
        let why = "this port needs TLS, but the call was not encrypted: use https and the cluster's CA \
             certificate (the CLI: --ca)";
        Ok::<_, Infallible>(json::refuse(request.headers(), Reason::RequestMalformed.status(why)))
    });
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http1().keep_alive(false);
    server.serve_connection(TokioIo::new(stream), refuse).await.map_err(std::io::Error::other)?;
    Err(std::io::Error::other("the client did not use TLS"))
}

/// Connections in clear.
pub(super) fn plain(limited: LimitedListener) -> impl Stream<Item = std::io::Result<Admitted>> {
    futures_util::stream::unfold(limited, |mut limited| async move {
        let stream = limited.accept().await;
        Some((Ok(stream), limited))
    })
}
