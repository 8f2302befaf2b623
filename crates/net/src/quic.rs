//! The node's one QUIC endpoint, which is both server and client, with mutual TLS under the cluster's CA.
//!
//! Both ends of every connection are nodes whose certificate has the right role. The dialling node needs the role that
//! the ALPN protocol requires ([`Alpn::admits`]), and the accepting node must be a control node. So an edge can neither
//! take part in Raft nor impersonate a leader.
//!
//! Connections are closed with one of the codes in [`close`]. After code 0 the dialling node dials again, another node
//! if possible. After code 1, 2 or 3 it backs off.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use cluster_proto::{Level, restoration::Authority};
use quinn::{ConnectionError, TransportErrorCode, crypto::rustls::HandshakeData};
use rustls::{AlertDescription, RootCertStore, pki_types::CertificateDer};
use sha2::{Digest as _, Sha256};
use tokio::{
    net::lookup_host,
    runtime::Handle,
    sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc},
    time::timeout,
};
use tracing::{debug, warn};

pub use crate::{alpn::Alpn, error::BindError};
use crate::{
    certs::{Certificates, SERVER_NAME},
    drivers::{self, Drivers},
    identity::{Identity, IdentityError, Peer},
    setup,
};

/// The most concurrent handshakes. Further ones are refused before any cryptography, and the dialling node retries.
/// Each costs a signature and a verification, so 256 take a fraction of a second on one core.
const HANDSHAKES_MAX: usize = 256;
/// The most open connections: 1,000 links, Raft between all members, and as many again for reconnect storms.
const CONNECTIONS_MAX: usize = 4_096;
/// The most established connections that wait for [`Endpoint::accept`]. When the queue is full, finished handshakes
/// keep their permits, so new handshakes are eventually refused.
const ACCEPTED_MAX: usize = 64;
/// A handshake takes 1 to 6 ms when nothing else runs.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between warnings about the same handshake failure, however often the peer retries.
const STRANGERS_TOLD_EVERY: Duration = Duration::from_secs(60);
/// The most pairs of address and alert that are logged within that interval.
const STRANGERS_MAX: usize = 64;
/// How long `Endpoint::refusal` reports a failure. This is longer than the pause between a node's retries.
const REFUSAL_TOLD_FOR: Duration = Duration::from_secs(10);
/// How long `Endpoint::close` waits for peers to be notified.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The application error codes with which connections are closed.
pub mod close {
    use quinn::VarInt;

    /// The node is shutting down, or no longer needs the connection.
    pub const DONE: VarInt = VarInt::from_u32(0);
    /// The peer is not authorized.
    pub const REFUSED: VarInt = VarInt::from_u32(1);
    /// The peer violated the protocol.
    pub const PROTOCOL: VarInt = VarInt::from_u32(2);
    /// The node is busy, and the peer should retry later.
    pub const BUSY: VarInt = VarInt::from_u32(3);
}

/// An authenticated connection, dialled or accepted.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The negotiated protocol.
    pub alpn: Alpn,
    /// The highest level that both ends support.
    pub level: Level,
    /// The peer's identity, from its certificate.
    pub peer: Identity,
    /// The connection.
    pub quic: quinn::Connection,
}

/// The node's QUIC socket. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Endpoint(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    quic: quinn::Endpoint,
    /// The protocols that the endpoint accepts.
    alpns: Vec<Alpn>,
    dialling: ArcSwap<Dialling>,
    accepted: Mutex<mpsc::Receiver<Connection>>,
    /// Drives the links, and the handshakes of accepted connections.
    runtime: Handle,
    /// Reads the socket, and drives Raft's connections.
    raft: Handle,
    strangers: Arc<Strangers>,
}

/// The client configurations and trusted CAs for the current certificates.
#[derive(Debug)]
struct Dialling {
    raft: quinn::ClientConfig,
    link: quinn::ClientConfig,
    authorities: Vec<Authority>,
}

/// Logs the handshake failures that need an operator, with a rate limit.
#[derive(Debug, Default)]
struct Strangers {
    /// The time and description of the last handshake failure that a certificate caused.
    refusal: parking_lot::Mutex<Option<(Instant, String)>>,
    /// The time of the last warning, by address, alert and `Alert::is_theirs`.
    told_at: parking_lot::Mutex<BTreeMap<(IpAddr, u8, bool), Instant>>,
}

/// The TLS alert that ended a handshake.
struct Alert {
    description: AlertDescription,
    /// Whether the peer sent the alert.
    is_theirs: bool,
    words: String,
}

/// Why a connection to a node failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The name cannot be resolved.
    #[error("cannot resolve {address:?}: {source}")]
    Resolve {
        /// The address as the caller gave it.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// The name was resolved, but connecting failed at every address. Holds the last failure.
    #[error("cannot connect to {address}: {}", crate::wording::plain(&.reason.to_string()))]
    Failed {
        /// The address.
        address: SocketAddr,
        /// The cause.
        reason: String,
    },
    /// The name has no address.
    #[error("{0:?} resolves to no IP address")]
    NoAddress(String),
    /// The peer is a node without the control role.
    #[error("{address} identified itself as {peer}, which is not a control node")]
    NotControl {
        /// The address as the caller gave it.
        address: String,
        /// The peer's identity, from its certificate.
        peer: Identity,
    },
    /// The peer's certificate is not a node's.
    #[error("{address} presented a certificate that is not a node certificate: {source}")]
    Identity {
        /// The address as the caller gave it.
        address: String,
        /// The cause.
        source: PeerError,
    },
}

const UNTRUSTED: &str = "the other node's certificate is refused";

impl ConnectError {
    /// Whether a node responded with a certificate that this node does not accept.
    pub fn is_untrusted(&self) -> bool {
        matches!(self, Self::Failed { reason, .. } if reason.starts_with(UNTRUSTED))
    }
}

/// Why the peer of a connection is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The name in the certificate is missing or invalid.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The certificate is an operator's, which is only for the API.
    #[error("an operator certificate cannot be used for connections between nodes")]
    Operator,
    /// The peer's roles do not allow the protocol.
    #[error("the certificate of {peer} lacks the role for {alpn} connections")]
    Role {
        /// The peer's identity, from its certificate.
        peer: Identity,
        /// The protocol that the peer requested.
        alpn: &'static str,
    },
    /// The protocol is unknown. TLS normally refuses such a connection during the handshake.
    #[error("the peer negotiated an unknown protocol (ALPN)")]
    Alpn,
}

impl Endpoint {
    /// Opens the socket and accepts connections for `alpns`. If `alpns` is empty, the endpoint only dials. The current
    /// tokio runtime drives the socket and all connections, wherever [`Endpoint::connect`] is called.
    pub fn bind(address: SocketAddr, certificates: &Certificates, alpns: &[Alpn]) -> Result<Self, BindError> {
        Self::bind_for_raft(address, certificates, alpns, Handle::current())
    }

    /// Like [`Self::bind`], but `raft` reads the socket and drives the connections of [`Alpn::Raft`]. An accepted
    /// connection moves there only once its peer is known to be a control node.
    pub fn bind_for_raft(
        address: SocketAddr,
        certificates: &Certificates,
        alpns: &[Alpn],
        raft: Handle,
    ) -> Result<Self, BindError> {
        if certificates.identity().is_none() {
            return Err(BindError::NotANode);
        }
        let roots = Arc::new(setup::roots(certificates)?);
        let server = setup::server_config(certificates, &roots, alpns)?;
        let socket = setup::udp_socket(address).map_err(|source| BindError::Socket { address, source })?;
        let quic = {
            let _raft = raft.enter();
            quinn::Endpoint::new(setup::endpoint_config(certificates), server, socket, Arc::new(Drivers))
                .map_err(|source| BindError::Socket { address, source })?
        };
        let (sender, accepted) = mpsc::channel(ACCEPTED_MAX);
        let strangers = Arc::<Strangers>::default();
        tokio::spawn(health::task(
            "link_listener",
            accept_loop(quic.clone(), sender, Arc::clone(&strangers), raft.clone()),
        ));
        Ok(Self(Arc::new(Inner {
            quic,
            alpns: alpns.to_vec(),
            dialling: ArcSwap::from_pointee(Dialling::new(certificates, &roots)?),
            accepted: Mutex::new(accepted),
            runtime: Handle::current(),
            raft,
            strangers,
        })))
    }

    /// Returns the reason if a certificate has recently caused a handshake to fail, at either end.
    pub fn refusal(&self) -> Option<String> {
        let refusal = self.0.strangers.refusal.lock().clone();
        refusal.filter(|(at, _)| at.elapsed() < REFUSAL_TOLD_FOR).map(|(_, why)| why)
    }

    /// Uses these certificates and CAs for new connections in both directions. Open connections are not affected.
    pub fn renew(&self, certificates: &Certificates) -> Result<(), BindError> {
        let roots = Arc::new(setup::roots(certificates)?);
        let dialling = Dialling::new(certificates, &roots)?;
        self.0.quic.set_server_config(setup::server_config(certificates, &roots, &self.0.alpns)?);
        self.0.dialling.store(Arc::new(dialling));
        Ok(())
    }

    /// Returns the CAs that the endpoint currently trusts.
    pub fn authorities(&self) -> Vec<Authority> {
        self.0.dialling.load().authorities.clone()
    }

    /// Returns the address of the socket.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.quic.local_addr()
    }

    /// The runtime that drives the connections of `alpn`.
    pub fn runtime(&self, alpn: Alpn) -> &Handle {
        match alpn {
            Alpn::Raft => &self.0.raft,
            Alpn::Link => &self.0.runtime,
        }
    }

    /// Dials the control node at `address` (`host:port`). Each address of a name is tried in turn.
    pub async fn connect(&self, address: &str, alpn: Alpn) -> Result<Connection, ConnectError> {
        let resolved = lookup_host(address)
            .await
            .map_err(|source| ConnectError::Resolve { address: address.to_owned(), source })?;
        let mut failure = ConnectError::NoAddress(address.to_owned());
        for socket_address in resolved {
            match self.dial(socket_address, alpn).await {
                Ok(quic) => return dialled(address, quic),
                Err(reason) => failure = ConnectError::Failed { address: socket_address, reason },
            }
        }
        Err(failure)
    }

    async fn dial(&self, address: SocketAddr, alpn: Alpn) -> Result<quinn::Connection, String> {
        let config = {
            let dialling = self.0.dialling.load();
            match alpn {
                Alpn::Raft => dialling.raft.clone(),
                Alpn::Link => dialling.link.clone(),
            }
        };
        let connecting = {
            let _runtime = self.runtime(alpn).enter();
            // Health: the caller gets the outcome.
            self.0.quic.connect_with(config, address, SERVER_NAME).map_err(|e| e.to_string())?
        };
        let connected = timeout(HANDSHAKE_TIMEOUT, connecting)
            .await
            .map_err(|_| "no response to the QUIC handshake".to_owned())?;
        let quic = connected.map_err(|reason| self.0.strangers.explain(address, &reason))?;
        self.hear_refusal(address, quic.clone());
        Ok(quic)
    }

    /// Watches for a late refusal. In TLS 1.3, the client finishes before the server has verified its certificate.
    fn hear_refusal(&self, address: SocketAddr, quic: quinn::Connection) {
        let strangers = Arc::clone(&self.0.strangers);
        // Health: waits for one event and cannot fail.
        self.0.runtime.spawn(async move {
            if let Ok(reason) = timeout(HANDSHAKE_TIMEOUT, quic.closed()).await {
                strangers.explain(address, &reason);
            }
        });
    }

    /// Returns the next authenticated inbound connection, or `None` after the close. Each goes to one waiting task.
    pub async fn accept(&self) -> Option<Connection> {
        self.0.accepted.lock().await.recv().await
    }

    /// Closes all connections, and waits up to `CLOSE_TIMEOUT` for the peers to be notified.
    pub async fn close(&self) {
        self.0.quic.close(close::DONE, b"shutting down");
        if timeout(CLOSE_TIMEOUT, self.0.quic.wait_idle()).await.is_err() {
            debug!("some peers did not confirm the close");
        }
    }
}

impl Dialling {
    fn new(certificates: &Certificates, roots: &Arc<RootCertStore>) -> Result<Self, BindError> {
        Ok(Self {
            raft: setup::client_config(certificates, roots, Alpn::Raft)?,
            link: setup::client_config(certificates, roots, Alpn::Link)?,
            authorities: roots
                .roots
                .iter()
                .map(|root| Authority(Sha256::digest(&*root.subject_public_key_info).into()))
                .collect(),
        })
    }
}

impl Strangers {
    /// Describes why a handshake failed, and logs a warning if the failure needs an operator.
    fn explain(&self, remote: SocketAddr, reason: &ConnectionError) -> String {
        let Some(alert) = Alert::of(reason) else { return reason.to_string() };
        let why = alert.words.as_str();
        let is_due = || self.is_due(remote.ip(), &alert);
        match alert.description {
            AlertDescription::NoApplicationProtocol => {
                if is_due() {
                    warn!(
                        %remote,
                        "another node has no protocol version in common with this node (version {}): upgrade \
                         the older node",
                        env!("CARGO_PKG_VERSION")
                    );
                }
                "the other node has no protocol version in common with this node".to_owned()
            }
            _ if !alert.is_about_certificates() => reason.to_string(),
            _ if alert.is_theirs => {
                if is_due() {
                    warn!(
                        %remote,
                        why,
                        "another node refuses the certificate of this node: check tls.cert on this node and \
                         tls.ca on the other, then send SIGHUP"
                    );
                }
                self.refused(remote, format!("the other node refuses the certificate of this node: {why}"))
            }
            _ => {
                if is_due() {
                    warn!(
                        %remote,
                        why,
                        "the certificate of another node is refused: check tls.cert on that node and tls.ca on \
                         this one, then send SIGHUP"
                    );
                }
                self.refused(remote, format!("{UNTRUSTED}: {why}"))
            }
        }
    }

    fn refused(&self, remote: SocketAddr, why: String) -> String {
        let told = format!(
            "the handshake with the node at {remote} failed: {}; check tls.cert and tls.ca on both nodes",
            why.replace(char::is_control, " ")
        );
        *self.refusal.lock() = Some((Instant::now(), told));
        why
    }

    fn is_due(&self, remote: IpAddr, alert: &Alert) -> bool {
        let told = (remote, alert.description.into(), alert.is_theirs);
        let mut told_at = self.told_at.lock();
        told_at.retain(|_, at| at.elapsed() < STRANGERS_TOLD_EVERY);
        let is_due = told_at.len() < STRANGERS_MAX && !told_at.contains_key(&told);
        if is_due {
            told_at.insert(told, Instant::now());
        }
        is_due
    }
}

impl Alert {
    /// Extracts the alert from a connection error, whichever end raised it.
    fn of(reason: &ConnectionError) -> Option<Self> {
        let (code, is_theirs, words) = match reason {
            ConnectionError::TransportError(error) => (error.code, false, error.reason.clone()),
            ConnectionError::ConnectionClosed(close) => {
                (close.error_code, true, String::from_utf8_lossy(&close.reason).into_owned())
            }
            _ => return None,
        };
        // The alert is the lowest byte of the error code [RFC 9001, 4.8].
        let alert = u64::from(code).to_be_bytes()[7];
        (code == TransportErrorCode::crypto(alert)).then(|| Self {
            description: alert.into(),
            is_theirs,
            words: crate::wording::plain(&words),
        })
    }

    fn is_about_certificates(&self) -> bool {
        matches!(
            self.description,
            AlertDescription::BadCertificate
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateUnknown
                | AlertDescription::UnknownCA
                | AlertDescription::AccessDenied
                // The certificate was signed by a CA with the same name but another key.
                | AlertDescription::DecryptError
                | AlertDescription::CertificateRequired
        )
    }
}

fn dialled(address: &str, quic: quinn::Connection) -> Result<Connection, ConnectError> {
    match spoken(&quic) {
        Ok((alpn, level, peer)) if peer.roles.control => Ok(Connection { alpn, level, peer, quic }),
        Ok((.., peer)) => {
            quic.close(close::REFUSED, b"not a control node");
            Err(ConnectError::NotControl { address: address.to_owned(), peer })
        }
        Err(source) => {
            quic.close(close::REFUSED, b"not a node");
            Err(ConnectError::Identity { address: address.to_owned(), source })
        }
    }
}

/// Runs until the endpoint closes. It never waits for a handshake, so a slow or hostile peer delays no other.
async fn accept_loop(
    endpoint: quinn::Endpoint,
    accepted: mpsc::Sender<Connection>,
    strangers: Arc<Strangers>,
    raft: Handle,
) {
    let permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    while let Some(incoming) = endpoint.accept().await {
        if endpoint.open_connections() >= CONNECTIONS_MAX {
            incoming.refuse();
            continue;
        }
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            incoming.refuse();
            continue;
        };
        // This many handshakes may be a flood from forged addresses, so require address validation with a Retry.
        if permits.available_permits() < HANDSHAKES_MAX / 2 && incoming.may_retry() {
            // Fails only where `may_retry` is false.
            let _ = incoming.retry();
            continue;
        }
        // Health: serves one inbound connection.
        tokio::spawn(handshake(incoming, permit, accepted.clone(), Arc::clone(&strangers), raft.clone()));
    }
}

async fn handshake(
    incoming: quinn::Incoming,
    permit: OwnedSemaphorePermit,
    accepted: mpsc::Sender<Connection>,
    strangers: Arc<Strangers>,
    raft: Handle,
) {
    let remote = incoming.remote_address();
    let (connecting, move_to) = drivers::movable(|| incoming.into_future());
    let quic = match timeout(HANDSHAKE_TIMEOUT, connecting).await {
        Ok(Ok(quic)) => quic,
        Ok(Err(reason)) => {
            // `explain` has side effects, and `debug!` evaluates its arguments only if its level is enabled.
            let reason = strangers.explain(remote, &reason);
            return debug!(%remote, reason, "QUIC handshake failed");
        }
        Err(_) => return debug!(%remote, "QUIC handshake timed out"),
    };
    match admitted(&quic) {
        Ok((alpn, level, peer)) => {
            if alpn == Alpn::Raft {
                // This fails only if the connection has ended.
                drop(move_to.send(raft));
            }
            // This fails only if the endpoint has been dropped.
            drop(accepted.send(Connection { alpn, level, peer, quic }).await);
        }
        Err(reason) => {
            warn!(%remote, %reason, "refused a QUIC connection");
            quic.close(close::REFUSED, reason.to_string().as_bytes());
        }
    }
    drop(permit);
}

fn admitted(quic: &quinn::Connection) -> Result<(Alpn, Level, Identity), PeerError> {
    let (alpn, level, peer) = spoken(quic)?;
    if !alpn.admits(peer.roles) {
        return Err(PeerError::Role { peer, alpn: alpn.name() });
    }
    Ok((alpn, level, peer))
}

/// Returns the negotiated protocol and level, and the peer's identity.
fn spoken(quic: &quinn::Connection) -> Result<(Alpn, Level, Identity), PeerError> {
    let data = quic.handshake_data().and_then(|data| data.downcast::<HandshakeData>().ok());
    let name = data.and_then(|data| data.protocol).ok_or(PeerError::Alpn)?;
    let (alpn, level) = Alpn::from_name(&name).ok_or(PeerError::Alpn)?;
    Ok((alpn, level, peer_of(quic)?))
}

fn peer_of(quic: &quinn::Connection) -> Result<Identity, PeerError> {
    let chain = quic.peer_identity().and_then(|any| any.downcast::<Vec<CertificateDer<'static>>>().ok());
    let Some(certificate) = chain.as_ref().and_then(|chain| chain.first()) else {
        return Err(IdentityError::NoName.into());
    };
    match Peer::from_certificate(certificate)? {
        Peer::Node(identity) => Ok(identity),
        Peer::Operator => Err(PeerError::Operator),
    }
}
