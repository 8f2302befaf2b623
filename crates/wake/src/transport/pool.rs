//! The connections of one account to one host.
//!
//! Requests wait here and not inside a connection, so that one that waited too long is known not to have been sent.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use cluster_proto::wake::Unwakeable;
use http::{HeaderValue, header, request};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout, timeout_at},
};

use super::{
    connection::{Connection, Lost, Reply},
    connector::{CONNECT_TIMEOUT, Connector, Peer, RETRY, cannot_connect},
    lookups::Permits,
};
use crate::{Response, Verdict, endpoint::Endpoint};

const HTTP2_CONNECTIONS_MAX: usize = 12;
const HTTP1_CONNECTIONS_MAX: usize = 32;
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a failure to connect is reused, so that a thousand waiting requests cause one attempt.
const FAILURE_KEPT: Duration = Duration::from_secs(1);
/// h2 does not notify of new SETTINGS, so the first in line looks again after this time.
const RECHECK: Duration = Duration::from_millis(50);
/// Enough to get past a server that closes all connections at once.
const SENDS_MAX: usize = HTTP2_CONNECTIONS_MAX + 1;
/// The connections that an account may have besides the first to each host.
const EXTRA_CONNECTIONS_MAX: usize = 256;
const LOOKUPS_PER_ACCOUNT_MAX: usize = 16;

/// Shared by an account's pools.
pub(crate) struct AccountLimits {
    /// A host's first connection needs no permit, so that slow hosts block no other.
    extra_connections: Arc<Semaphore>,
    lookups: Permits,
}

impl Default for AccountLimits {
    fn default() -> Self {
        Self {
            extra_connections: Arc::new(Semaphore::new(EXTRA_CONNECTIONS_MAX)),
            lookups: Permits::new(LOOKUPS_PER_ACCOUNT_MAX),
        }
    }
}

pub(crate) struct Pool {
    connector: Arc<Connector>,
    host: String,
    port: u16,
    peer: Peer,
    limits: Arc<AccountLimits>,
    /// Orders the waiting requests. Only its holder waits for `changed`.
    line: tokio::sync::Mutex<()>,
    changed: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Each with the number of its requests in flight.
    connections: Vec<(Arc<Connection>, usize)>,
    is_connecting: bool,
    failure: Option<(Instant, Response)>,
}

/// The right to one request on a connection.
struct Lease<'a> {
    pool: &'a Pool,
    connection: Arc<Connection>,
}

impl Pool {
    pub(crate) fn new(
        connector: &Arc<Connector>,
        to: &Endpoint,
        peer: Peer,
        limits: &Arc<AccountLimits>,
    ) -> Arc<Self> {
        Arc::new(Self {
            connector: connector.clone(),
            host: to.host.clone(),
            port: to.port,
            peer,
            limits: limits.clone(),
            line: tokio::sync::Mutex::default(),
            changed: Notify::new(),
            state: Mutex::default(),
        })
    }

    /// Sends a request, and sends it again only if the server certainly did not process it.
    pub(crate) async fn send(
        self: &Arc<Self>,
        build: impl Fn() -> request::Builder,
        body: Bytes,
    ) -> Result<Reply, Response> {
        // Built for each send, because a copy that is kept for a rare retry costs more.
        let request = || {
            let request = build().header(header::CONTENT_LENGTH, body.len());
            request.header(header::USER_AGENT, HeaderValue::from_static("carillon")).body(()).map_err(|_| {
                Verdict::Failed(Unwakeable::AddressRejected)
                    .because("the address cannot be used in a request")
            })
        };
        let deadline = Instant::now() + WAIT_MAX;
        for _ in 0..SENDS_MAX {
            let Ok(lease) = timeout_at(deadline, self.lease()).await else { break };
            let lease = lease?;
            let why = match Box::pin(lease.connection.send(request()?, body.clone())).await {
                Ok(reply) => return Ok(reply),
                Err(Lost::Unprocessed) if Instant::now() < deadline => continue,
                Err(Lost::Unprocessed) => break,
                Err(Lost::Broken) => "the connection broke before the service responded",
                Err(Lost::TimedOut) => "the service did not respond in time",
            };
            return Err(Verdict::Unknown(RETRY).because(why));
        }
        Err(Verdict::RetryService(RETRY).because("the service is too busy to take the request"))
    }

    async fn lease(self: &Arc<Self>) -> Result<Lease<'_>, Response> {
        let _first = self.line.lock().await;
        loop {
            if let Some(lease) = self.try_lease()? {
                return Ok(lease);
            }
            let _ = timeout(RECHECK, self.changed.notified()).await;
        }
    }

    /// Takes a free stream, or else starts another connection if the limits allow it.
    fn try_lease(self: &Arc<Self>) -> Result<Option<Lease<'_>>, Response> {
        let mut state = self.state.lock();
        // A retired connection counts towards the limits until its last request ends.
        state.connections.retain(|(connection, in_flight)| *in_flight > 0 || connection.is_usable());
        let mut has_usable = false;
        for (connection, in_flight) in state.connections.iter_mut().filter(|(each, _)| each.is_usable()) {
            has_usable = true;
            if *in_flight < connection.capacity() {
                *in_flight += 1;
                return Ok(Some(Lease { pool: self, connection: connection.clone() }));
            }
        }
        if let Some((_, failure)) = state.failure.as_ref().filter(|(at, _)| at.elapsed() < FAILURE_KEPT) {
            return if has_usable { Ok(None) } else { Err(failure.clone()) };
        }
        let is_http2 = state.connections.iter().any(|(connection, _)| connection.is_http2());
        let max = if is_http2 { HTTP2_CONNECTIONS_MAX } else { HTTP1_CONNECTIONS_MAX };
        if state.is_connecting || state.connections.len() >= max {
            return Ok(None);
        }
        let permit = (!state.connections.is_empty())
            .then(|| self.limits.extra_connections.clone().try_acquire_owned());
        if let Ok(permit) = permit.transpose() {
            state.is_connecting = true;
            // Health: reported as `Kind::WakeService`.
            tokio::spawn(self.clone().connect(permit));
        }
        Ok(None)
    }

    async fn connect(self: Arc<Self>, permit: Option<OwnedSemaphorePermit>) {
        let connect = Box::pin(async {
            let route_version = net::egress::version();
            let tls = self.connector.connect(&self.host, self.port, self.peer, &self.limits.lookups).await?;
            Connection::start(tls, self.peer, permit, route_version)
                .await
                .ok_or_else(|| cannot_connect("it closed the connection"))
        });
        let connected =
            timeout(CONNECT_TIMEOUT, connect).await.unwrap_or_else(|_| Err(cannot_connect("timed out")));
        let mut state = self.state.lock();
        state.is_connecting = false;
        match connected {
            Ok(connection) => state.connections.push((Arc::new(connection), 0)),
            Err(failure) => state.failure = Some((Instant::now(), failure)),
        }
        self.changed.notify_one();
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let connections = &mut self.pool.state.lock().connections;
        if let Some((_, in_flight)) =
            connections.iter_mut().find(|(each, _)| Arc::ptr_eq(each, &self.connection))
        {
            *in_flight -= 1;
        }
        self.pool.changed.notify_one();
    }
}
