//! An HTTP/1.1 server that stands in for webhooks, login hooks and collectors.

use std::{
    future::pending,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
};

use anyhow::Result;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{runtime, sync::oneshot};

use crate::http::{Request, Response};

type Respond = Mutex<dyn FnMut(Request) -> Option<Response> + Send>;

/// Runs on its own thread, so it serves synchronous and asynchronous tests. Dropping it closes all its sockets.
#[derive(Debug)]
pub struct MockServer {
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<Request>>>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl MockServer {
    /// Listens on loopback, and records the requests. If `respond` returns `None`, the client waits for ever.
    pub fn start<R: Into<Option<Response>>>(mut respond: impl FnMut(&Request) -> R + Send + 'static) -> Self {
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let recorded = Arc::clone(&requests);
        let mut server = Self::unrecorded(Ipv4Addr::LOCALHOST, move |request| {
            let response = respond(&request).into();
            recorded.lock().expect("lock").push(request);
            response
        });
        server.requests = requests;
        server
    }

    /// Listens on `host`, and keeps no requests, for long runs.
    pub fn unrecorded(
        host: Ipv4Addr,
        respond: impl FnMut(Request) -> Option<Response> + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind((host, 0)).expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.spawn(accept(listener, Arc::new(Mutex::new(respond))));
            let _ = runtime.block_on(stopped);
        });
        Self { address, requests: Arc::default(), running: Some((stop, thread)) }
    }

    pub fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    /// Returns the requests so far. The response to the last one may still be unsent.
    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().expect("lock").clone()
    }
}

impl Drop for MockServer {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

async fn accept(listener: TcpListener, respond: Arc<Respond>) {
    listener.set_nonblocking(true).expect("a socket");
    let listener = tokio::net::TcpListener::from_std(listener).expect("a listener");
    while let Ok((tcp, _)) = listener.accept().await {
        let respond = Arc::clone(&respond);
        let service = service_fn(move |request| serve(request, Arc::clone(&respond)));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(tcp), service));
    }
}

async fn serve(
    incoming: hyper::Request<Incoming>,
    respond: Arc<Respond>,
) -> Result<hyper::Response<Full<Bytes>>> {
    let (head, body) = incoming.into_parts();
    let mut request = Request::new(&format!("{} {}", head.method, head.uri));
    (request.headers, request.body) = (head.headers, body.collect().await?.to_bytes());
    let response = respond.lock().expect("no earlier request failed an assertion")(request);
    let Some(response) = response else { return pending().await };
    let mut outgoing = hyper::Response::builder().status(response.status()).body(Full::new(response.body))?;
    *outgoing.headers_mut() = response.headers;
    Ok(outgoing)
}
