//! Limits new connections before they cost anything: before the TLS handshake, and before any byte is read, except for
//! a PROXY header or a trusted proxy's request that gives the client's address.
//!
//! ```text
//!  accept ► listener's rate, handshakes ► [PROXY header] ► address's rate, connections ► TLS, WebSocket, MQTT
//!           begin_handshake: Handshake                     enter: LimiterEntry
//! ```
//! Refused connections are counted in a metric, and logged at a limited rate.
//!
//! All shards share this module's lock. An accepted connection takes it at most twice when it opens and once when it
//! closes, usually for one table lookup.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use cluster_proto::EdgeMs;
use fabric_core::token_bucket::{Rate, TokenBucket};
use metrics::counter;
use net::tls::{Cause, Failure};
use parking_lot::{Mutex, MutexGuard};

use crate::{
    listener::Kind,
    log_limiter::LogLimiter,
    metrics::{TLS_FAILURES, TURNED_AWAY},
};

/// The maximum number of tracked addresses. Further addresses share the rate limit of a single address.
const ADDRESSES_MAX: usize = 64 * 1024;
/// The minimum interval between sweeps of a full table for idle addresses.
const SWEEP_EVERY_MS: u64 = 1_000;
/// The limits on new connections. 0 means no limit, except in `handshakes_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// The maximum new connections per second and listener, which is also the burst size.
    pub connect_rate: u32,
    /// The maximum new connections per second and source address, which is also the burst size.
    pub connect_rate_per_address: u32,
    /// The maximum number of open connections per source address.
    pub connections_per_address: usize,
    /// The maximum number of connections per listener that are in their PROXY, TLS or WebSocket handshake. An HTTP
    /// connection to the inbox counts until it closes.
    pub handshakes_max: usize,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            connect_rate: 20_000,
            connect_rate_per_address: 2_000,
            connections_per_address: 0,
            handshakes_max: 4_096,
        }
    }
}

/// Why a connection was closed before its CONNECT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RejectReason {
    /// The listener's connection rate is exceeded.
    ConnectRate,
    /// The listener has too many handshakes in progress.
    Handshakes,
    /// The source address's connection rate is exceeded.
    AddressRate,
    /// The source address has too many open connections.
    AddressConnections,
    /// The edge has too many open connections, or is draining.
    Full,
    /// Reading the PROXY header failed.
    ProxyHeader,
    /// The TLS handshake failed.
    Tls,
    /// The WebSocket handshake failed.
    WebSocket,
    /// The handshakes timed out.
    TimedOut,
    /// The system lacks file descriptors or memory. A client that was not accepted yet waits in the backlog.
    Accept,
}

impl RejectReason {
    /// The label of the metric.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ConnectRate => "connect-rate",
            Self::Handshakes => "handshakes",
            Self::AddressRate => "address-rate",
            Self::AddressConnections => "address-connections",
            Self::Full => "full",
            Self::ProxyHeader => "proxy-header",
            Self::Tls => "tls",
            Self::WebSocket => "websocket",
            Self::TimedOut => "handshake-timeout",
            Self::Accept => "accept",
        }
    }

    /// Returns whether a limit is the cause, which merits a warning. Failed handshakes are normal on a public port.
    fn is_limit(self) -> bool {
        !matches!(self, Self::ProxyHeader | Self::Tls | Self::WebSocket | Self::TimedOut)
    }
}

/// Enforces [`ConnectionLimits`] for all listeners and shards of an edge.
#[derive(Debug)]
pub(crate) struct ConnectionLimiter {
    limits: ArcSwap<ConnectionLimits>,
    handshakes: [Arc<AtomicUsize>; Kind::COUNT],
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    listeners: [Option<TokenBucket>; Kind::COUNT],
    addresses: Addresses,
    notices: HashMap<(Kind, RejectReason), LogLimiter>,
    tls_notices: HashMap<(Kind, Cause), LogLimiter>,
}

/// Counts a connection as being in its handshakes, until dropped.
#[derive(Debug)]
pub(crate) struct Handshake(Arc<AtomicUsize>);

/// A connection's source address. It counts against the connection limit of that address until dropped.
#[derive(Debug)]
pub(crate) struct LimiterEntry {
    peer: SocketAddr,
    /// `None` if the connection is not counted.
    limiter: Option<Arc<ConnectionLimiter>>,
}

impl ConnectionLimiter {
    pub(crate) fn new(limits: ConnectionLimits) -> Arc<Self> {
        let limits = ArcSwap::from_pointee(limits);
        Arc::new(Self { limits, handshakes: Default::default(), state: Mutex::default() })
    }

    /// Connections that began while no limit per address applied stay uncounted.
    pub(crate) fn set_limits(&self, limits: ConnectionLimits) {
        self.limits.store(Arc::new(limits));
    }

    fn limits(&self) -> ConnectionLimits {
        **self.limits.load()
    }

    /// Checks a newly accepted connection against the limits of its listener.
    pub(crate) fn begin_handshake(&self, listener: Kind, now_ms: EdgeMs) -> Result<Handshake, RejectReason> {
        let (count, limits) = (&self.handshakes[listener as usize], self.limits());
        // Created first, so that its `Drop` undoes the increment on every error path.
        let handshake = Handshake(Arc::clone(count));
        if count.fetch_add(1, Ordering::Relaxed) >= limits.handshakes_max {
            return Err(RejectReason::Handshakes);
        }
        let bucket = &mut self.state().listeners[listener as usize];
        if take(bucket, rate(limits.connect_rate), now_ms) {
            Ok(handshake)
        } else {
            Err(RejectReason::ConnectRate)
        }
    }

    /// Returns the number of connections that are in their handshakes, on all listeners.
    pub(crate) fn handshakes(&self) -> usize {
        self.handshakes.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Returns the address under which `peer` is counted, unless no limit per address applies to it.
    pub(crate) fn source(&self, peer: SocketAddr) -> Option<IpAddr> {
        let limits = self.limits();
        let unlimited = limits.connect_rate_per_address == 0 && limits.connections_per_address == 0;
        // Local peers are exempt, because they are usually a proxy without PROXY headers, or a test.
        (!unlimited && !net::is_local_peer(peer)).then(|| network(peer.ip()))
    }

    /// Checks a new connection against the limits of its source address.
    pub(crate) fn enter(
        self: &Arc<Self>,
        peer: SocketAddr,
        now_ms: EdgeMs,
    ) -> Result<LimiterEntry, RejectReason> {
        let Some(source) = self.source(peer) else { return Ok(LimiterEntry::uncounted(peer)) };
        let is_counted = self.state().addresses.enter(source, &self.limits(), now_ms)?;
        Ok(LimiterEntry { peer, limiter: is_counted.then(|| Arc::clone(self)) })
    }

    /// Counts a rejected connection, and logs it at a limited rate. `peer` is `None` if the address is not known yet.
    pub(crate) fn record_rejection(
        &self,
        listener: Kind,
        why: RejectReason,
        peer: Option<IpAddr>,
        now_ms: EdgeMs,
    ) {
        counter!(TURNED_AWAY, "listener" => listener.name(), "reason" => why.name()).increment(1);
        let notice = self.state().notices.entry((listener, why)).or_default().take(now_ms);
        let Some(silent) = notice else { return };
        let listener = listener.name();
        let reason = why.name();
        let peer = peer.map(tracing::field::display);
        if why.is_limit() {
            tracing::warn!(
                listener,
                reason,
                peer,
                silent,
                "a new connection was not accepted because of a limit"
            );
        } else {
            tracing::info!(listener, reason, peer, silent, "a connection failed before CONNECT");
        }
    }

    /// Counts a failed TLS handshake. Logs are rate limited per cause, so that scanners do not drown out devices.
    pub(crate) fn tls_failed(&self, listener: Kind, failure: &Failure, peer: IpAddr, now_ms: EdgeMs) {
        let notice = self.state().tls_notices.entry((listener, failure.cause)).or_default().take(now_ms);
        let listener = listener.name();
        let reason = RejectReason::Tls.name();
        let cause = failure.cause.name();
        if let Some(silent) = notice {
            let why = failure.to_string();
            let offered = failure.hello.as_ref().map(ToString::to_string);
            tracing::info!(listener, reason, cause, %peer, silent, why, offered, "a connection failed \
                before CONNECT");
        }
        counter!(TURNED_AWAY, "listener" => listener, "reason" => reason).increment(1);
        counter!(TLS_FAILURES, "listener" => listener, "cause" => cause).increment(1);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl LimiterEntry {
    /// Returns a `LimiterEntry` that counts against no limit.
    pub(crate) fn uncounted(peer: SocketAddr) -> Self {
        Self { peer, limiter: None }
    }

    /// Returns the client's address, which a proxy may have supplied.
    pub(crate) fn peer(&self) -> SocketAddr {
        self.peer
    }
}

impl Drop for LimiterEntry {
    fn drop(&mut self) {
        if let Some(limiter) = &self.limiter {
            limiter.state().addresses.leave(network(self.peer.ip()));
        }
    }
}

/// Returns the key for limits per address: an IPv4 address, or the /64 of an IPv6 address, which has a single owner.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
    }
}

/// Returns a rate whose burst size is `per_s`, or `None` if `per_s` is 0, which means no limit.
fn rate(per_s: u32) -> Option<Rate> {
    Rate::new(per_s.into(), per_s.into())
}

/// Takes a token, and returns whether one was available. A bucket starts full.
fn take(bucket: &mut Option<TokenBucket>, rate: Option<Rate>, now_ms: EdgeMs) -> bool {
    let Some(rate) = rate else { return true };
    let bucket = bucket.get_or_insert(TokenBucket::full(rate, now_ms.0));
    let may = bucket.wait_ms(rate, now_ms.0) == 0;
    if may {
        bucket.take(rate, now_ms.0, 1);
    }
    may
}

/// The rate limits and connection counts of source addresses.
#[derive(Debug, Default)]
struct Addresses {
    known: HashMap<IpAddr, Known>,
    /// The bucket shared by the addresses that do not fit into `known`.
    others: Option<TokenBucket>,
    sweep_at_ms: EdgeMs,
}

#[derive(Debug, Default)]
struct Known {
    bucket: Option<TokenBucket>,
    connections: usize,
}

impl Addresses {
    /// Returns whether the connection was counted, in which case the caller must later call [`Addresses::leave`].
    fn enter(
        &mut self,
        network: IpAddr,
        limits: &ConnectionLimits,
        now_ms: EdgeMs,
    ) -> Result<bool, RejectReason> {
        let rate = rate(limits.connect_rate_per_address);
        if !self.known.contains_key(&network) && !self.has_room(rate, now_ms) {
            let may = take(&mut self.others, rate, now_ms);
            return if may { Ok(false) } else { Err(RejectReason::AddressRate) };
        }
        let known = self.known.entry(network).or_default();
        if !take(&mut known.bucket, rate, now_ms) {
            return Err(RejectReason::AddressRate);
        }
        if limits.connections_per_address > 0 && known.connections >= limits.connections_per_address {
            return Err(RejectReason::AddressConnections);
        }
        known.connections += 1;
        Ok(true)
    }

    fn leave(&mut self, network: IpAddr) {
        if let Some(known) = self.known.get_mut(&network) {
            known.connections = known.connections.saturating_sub(1);
        }
    }

    /// Returns whether a new address fits. A full table first evicts addresses with no connections and a full bucket.
    fn has_room(&mut self, rate: Option<Rate>, now_ms: EdgeMs) -> bool {
        if self.known.len() >= ADDRESSES_MAX && now_ms >= self.sweep_at_ms {
            self.sweep_at_ms = now_ms + SWEEP_EVERY_MS;
            let is_quiet = |bucket: TokenBucket| rate.is_none_or(|rate| bucket.is_full(rate, now_ms.0));
            self.known.retain(|_, known| known.connections > 0 || !known.bucket.is_none_or(is_quiet));
        }
        self.known.len() < ADDRESSES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ConnectionLimits = ConnectionLimits {
        connect_rate: 10,
        connect_rate_per_address: 2,
        connections_per_address: 3,
        handshakes_max: 4,
    };

    fn address(last: u8) -> SocketAddr {
        SocketAddr::from(([198, 51, 100, last], 1))
    }

    #[test]
    fn a_listener_takes_its_rate_after_a_burst_of_as_many() {
        let limiter = ConnectionLimiter::new(LIMITS);
        let taken = |now_ms| (0..20).filter(|_| limiter.begin_handshake(Kind::Tcp, now_ms).is_ok()).count();
        assert_eq!(taken(EdgeMs(0)), 10);
        assert_eq!(taken(EdgeMs(500)), 5);
        assert_eq!(taken(EdgeMs(10_000)), 10);
        assert!(
            limiter.begin_handshake(Kind::Tls, EdgeMs(10_000)).is_ok(),
            "another listener has its own rate"
        );
    }

    #[test]
    fn a_listener_has_so_many_handshakes_and_one_that_ends_makes_room() {
        let limiter = ConnectionLimiter::new(LIMITS);
        let mut under_way: Vec<_> =
            (0..4).map(|_| limiter.begin_handshake(Kind::Tls, EdgeMs(0)).expect("room")).collect();
        assert_eq!(limiter.begin_handshake(Kind::Tls, EdgeMs(0)).err(), Some(RejectReason::Handshakes));
        under_way.pop();
        assert_eq!(limiter.handshakes(), 3);
        assert!(limiter.begin_handshake(Kind::Tls, EdgeMs(0)).is_ok());
    }

    #[test]
    fn one_address_cannot_take_the_share_of_others() {
        let limiter = ConnectionLimiter::new(LIMITS);
        let mut places: Vec<_> =
            (0..2).map(|_| limiter.enter(address(1), EdgeMs(0)).expect("place")).collect();
        assert_eq!(limiter.enter(address(1), EdgeMs(0)).err(), Some(RejectReason::AddressRate));
        assert!(limiter.enter(address(2), EdgeMs(0)).is_ok());
        places.push(limiter.enter(address(1), EdgeMs(1_000)).expect("after a second"));
        assert_eq!(limiter.enter(address(1), EdgeMs(1_000)).err(), Some(RejectReason::AddressConnections));
        places.clear();
        assert!(limiter.enter(address(1), EdgeMs(2_000)).is_ok(), "places of closed connections are free");
    }

    #[test]
    fn a_lowered_limit_counts_the_connections_that_are_open() {
        let limiter = ConnectionLimiter::new(LIMITS);
        let _place = limiter.enter(address(1), EdgeMs(0)).expect("place");
        limiter.set_limits(ConnectionLimits { connections_per_address: 1, ..LIMITS });
        assert_eq!(limiter.enter(address(1), EdgeMs(0)).err(), Some(RejectReason::AddressConnections));
    }

    #[test]
    fn a_network_of_ipv6_counts_as_one_address_and_a_mapped_one_as_ipv4() {
        let ip = |text: &str| SocketAddr::new(text.parse().expect("address"), 1);
        let limiter = ConnectionLimiter::new(LIMITS);
        let places: Vec<_> = ["2001:db8::1", "2001:db8::2"]
            .iter()
            .map(|text| limiter.enter(ip(text), EdgeMs(0)).expect("place"))
            .collect();
        assert_eq!(limiter.enter(ip("2001:db8::ffff"), EdgeMs(0)).err(), Some(RejectReason::AddressRate));
        assert!(limiter.enter(ip("2001:db8:0:1::1"), EdgeMs(0)).is_ok());
        let mapped: Vec<_> =
            (0..2).map(|_| limiter.enter(ip("::ffff:198.51.100.9"), EdgeMs(0)).expect("place")).collect();
        assert_eq!(limiter.enter(address(9), EdgeMs(0)).err(), Some(RejectReason::AddressRate));
        drop((places, mapped));
    }

    #[test]
    fn this_machine_is_not_limited_by_address() {
        let limiter = ConnectionLimiter::new(LIMITS);
        let places: Vec<_> =
            (0..100).map(|_| limiter.enter(SocketAddr::from(([127, 0, 0, 1], 1)), EdgeMs(0))).collect();
        assert!(places.iter().all(Result::is_ok));
    }

    #[test]
    fn a_full_table_forgets_quiet_addresses_and_what_finds_no_place_shares_one_rate() {
        let limiter = ConnectionLimiter::new(LIMITS);
        let many = |i: u32| SocketAddr::from((std::net::Ipv4Addr::from(0x0a00_0000 + i), 1));
        for i in 0..ADDRESSES_MAX as u32 {
            drop(limiter.enter(many(i), EdgeMs(0)));
        }
        let strangers = |now_ms| (0..10).filter(|i| limiter.enter(address(*i), now_ms).is_ok()).count();
        assert_eq!(strangers(EdgeMs(1)), 2, "all remembered have connected just now");
        assert_eq!(strangers(EdgeMs(SWEEP_EVERY_MS + 1)), 10, "these are quiet, and forgotten");
        assert!(limiter.state().addresses.known.len() <= 10);
    }
}
