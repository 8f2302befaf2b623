//! Configures the QUIC endpoint: TLS for both sides, transport limits and the UDP socket.
//!
//! The stateless reset key is derived from the node's private key, so peers notice a restart within one round trip.
//! After the first restart with a new private key, peers wait for the idle timeout instead: 3 s for Raft, 10 s for
//! links.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use quinn::{
    VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use rand::{RngExt, rngs::StdRng};
use rustls::{
    RootCertStore,
    pki_types::UnixTime,
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};
use tracing::debug;

use crate::{alpn::Alpn, certs::Certificates, error::BindError, provider};

/// The most connection attempts that quinn queues for the accept loop, which never blocks.
const INCOMING_MAX: usize = 512;
/// This size gave 25 % more throughput on loopback, and no loss. The kernel may grant less.
const SOCKET_BUFFER_LEN: usize = 4 * 1024 * 1024;
/// The limit per stream type. A link has six bidirectional streams, and Raft has two plus its snapshots.
const STREAMS_MAX: u32 = 32;
/// The idle timeouts. quinn sends no keep-alives by default, so they are enabled at a quarter of the timeout. Raft's
/// timeout is shorter than the link's, because its calls time out one by one until it dials again.
const RAFT_IDLE_MAX: Duration = Duration::from_secs(3);
const LINK_IDLE_MAX: Duration = Duration::from_secs(10);
/// The RTT estimate before the first sample. quinn assumes 333 ms and resends a lost first packet after three times
/// that, which is too slow for a restarting member that was dialled while it was down.
const INITIAL_RTT: Duration = Duration::from_millis(50);
/// The largest UDP payload that path MTU discovery tries, for networks with jumbo frames. quinn passes ten datagrams to
/// the kernel at once, which refuses more than 65,507 bytes.
pub(crate) const DATAGRAM_LEN_MAX: u16 = 6_500;
/// The limit of RFC 9002, 7.2. quinn's default window fits only one large datagram, whose ACK the peer would delay.
const INITIAL_WINDOW: u64 = 14_720;

pub(crate) fn roots(certificates: &Certificates) -> Result<RootCertStore, rustls::Error> {
    let mut roots = RootCertStore::empty();
    for ca in &certificates.ca {
        roots.add(ca.clone())?;
    }
    Ok(roots)
}

fn verifier(roots: &Arc<RootCertStore>) -> Result<Arc<dyn ClientCertVerifier>, BindError> {
    Ok(WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider()).build()?)
}

/// Checks that a node that trusts the same CAs would accept these certificates now.
pub(crate) fn verify(certificates: &Certificates) -> Result<(), BindError> {
    let verifier = verifier(&Arc::new(roots(certificates)?))?;
    let (own, chain) = certificates.chain.split_first().ok_or(BindError::NotANode)?;
    verifier.verify_client_cert(own, chain, UnixTime::now())?;
    Ok(())
}

/// Returns `None` if `alpns` is empty, so that the endpoint accepts no connections.
pub(crate) fn server_config(
    certificates: &Certificates,
    roots: &Arc<RootCertStore>,
    alpns: &[Alpn],
) -> Result<Option<quinn::ServerConfig>, BindError> {
    if alpns.is_empty() {
        return Ok(None);
    }
    let verifier = verifier(roots)?;
    let mut tls = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates.chain.clone(), certificates.key.clone_key())?;
    tls.alpn_protocols = alpns.iter().flat_map(|alpn| alpn.names()).collect();
    // No session tickets: every connection verifies the certificate, so an expired one cannot be resumed. This also
    // rules out 0-RTT data, which can be replayed.
    tls.send_tls13_tickets = 0;
    let crypto = QuicServerConfig::try_from(tls).map_err(|e| rustls::Error::General(e.to_string()))?;
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    // QUIC uses the shorter of both ends' idle timeouts, so the client's setting decides.
    config.transport_config(Arc::new(transport_config(LINK_IDLE_MAX))).max_incoming(INCOMING_MAX);
    Ok(Some(config))
}

pub(crate) fn client_config(
    certificates: &Certificates,
    roots: &Arc<RootCertStore>,
    alpn: Alpn,
) -> Result<quinn::ClientConfig, BindError> {
    let mut tls = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(Arc::clone(roots))
        .with_client_auth_cert(certificates.chain.clone(), certificates.key.clone_key())?;
    tls.alpn_protocols = alpn.names();
    tls.resumption = rustls::client::Resumption::disabled();
    let crypto = QuicClientConfig::try_from(tls).map_err(|e| rustls::Error::General(e.to_string()))?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    let idle_max = match alpn {
        Alpn::Raft => RAFT_IDLE_MAX,
        Alpn::Link => LINK_IDLE_MAX,
    };
    config.transport_config(Arc::new(transport_config(idle_max)));
    Ok(config)
}

/// Flow control windows stay at quinn's defaults, because larger ones measured slower. Segmentation offload is on by
/// default, and improves throughput by a factor of 2.6.
fn transport_config(idle_max: Duration) -> quinn::TransportConfig {
    let mut discovery = quinn::MtuDiscoveryConfig::default();
    discovery.upper_bound(DATAGRAM_LEN_MAX);
    let mut congestion = quinn::congestion::CubicConfig::default();
    congestion.initial_window(INITIAL_WINDOW);
    let mut config = quinn::TransportConfig::default();
    config
        .congestion_controller_factory(Arc::new(congestion))
        .mtu_discovery_config(Some(discovery))
        .initial_rtt(INITIAL_RTT)
        .max_concurrent_bidi_streams(VarInt::from_u32(STREAMS_MAX))
        .max_concurrent_uni_streams(VarInt::from_u32(STREAMS_MAX))
        .datagram_receive_buffer_size(None)
        .keep_alive_interval(Some(idle_max / 4))
        // Cannot fail: the limit is 2^62 ms.
        .max_idle_timeout(idle_max.try_into().ok());
    config
}

/// Derives the stateless reset key from the private key, so that peers notice a restart within one round trip.
pub(crate) fn endpoint_config(certificates: &Certificates) -> quinn::EndpointConfig {
    let seed = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, certificates.key.secret_der());
    let secret = ring::hmac::sign(&seed, b"carillon stateless reset");
    let reset_key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, secret.as_ref());
    let mut config = quinn::EndpointConfig::new(Arc::new(reset_key));
    config.cid_generator(|| Box::new(RandomConnectionIds(rand::make_rng::<StdRng>())));
    config.max_udp_payload_size(DATAGRAM_LEN_MAX).expect("the size is within QUIC's limits");
    config
}

/// Generates random connection ids. quinn's default generator authenticates its ids with a per-process key and silently
/// drops unknown ones, so peers would get no stateless reset after a restart.
#[derive(Debug)]
struct RandomConnectionIds(StdRng);

impl quinn::ConnectionIdGenerator for RandomConnectionIds {
    fn generate_cid(&mut self) -> quinn::ConnectionId {
        quinn::ConnectionId::new(&self.0.random::<[u8; 8]>())
    }

    fn cid_len(&self) -> usize {
        8
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

pub(crate) fn udp_socket(address: SocketAddr) -> io::Result<UdpSocket> {
    let domain = socket2::Domain::for_address(address);
    let socket = socket2::Socket::new(domain, socket2::Type::DGRAM, Some(socket2::Protocol::UDP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // The kernel silently caps these (`net.core.rmem_max`, `wmem_max`). Smaller buffers only cost throughput.
    socket.set_recv_buffer_size(SOCKET_BUFFER_LEN)?;
    socket.set_send_buffer_size(SOCKET_BUFFER_LEN)?;
    if let Ok(len) = socket.recv_buffer_size()
        && len < SOCKET_BUFFER_LEN
    {
        debug!(
            len,
            wanted = SOCKET_BUFFER_LEN,
            "the kernel granted smaller UDP buffers than requested (net.core.rmem_max)"
        );
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}
