//! What all connections of a mock share.

use std::{
    collections::HashMap,
    net::Ipv4Addr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::UNIX_EPOCH,
};

use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Notify;

use crate::{Device, Kind, crypto, ramp::Ramp};

/// How a mock is started.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Loopback, or an address inside the test's own network namespace. Web Push endpoints always name `localhost`.
    pub ip: Ipv4Addr,
    /// SETTINGS_MAX_CONCURRENT_STREAMS.
    pub stream_limit: u32,
    /// Ignores the times of JWTs and access tokens, for senders whose clocks jump.
    pub ignores_times: bool,
    /// Accepts any Web Push or APNs request over HTTP/2, and only counts it. For benchmarks.
    pub only_counts: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self { ip: Ipv4Addr::LOCALHOST, stream_limit: 100, ignores_times: false, only_counts: false }
    }
}

/// Totals over all services.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// TCP connections accepted.
    pub connections: u64,
    /// Wakes accepted.
    pub accepted: u64,
    /// Requests for an OAuth token.
    pub logins: u64,
    /// Distinct valid JWTs of VAPID and APNs.
    pub tokens: u64,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) apns_key: Vec<u8>,
    pub(crate) google: Mutex<Google>,
    pub(crate) devices: Mutex<HashMap<String, Device>>,
    pub(crate) counts: Mutex<Counts>,
    pub(crate) violations: Mutex<Vec<String>>,
    pub(crate) clock_ahead_ms: AtomicU64,
    pub(crate) go_away: Notify,
    /// By key and JWT. Verifying every request would cost more than sending it.
    verified: Mutex<HashMap<Vec<u8>, (Value, Value)>>,
}

#[derive(Debug, Default)]
pub(crate) struct Google {
    pub(crate) public_key: Vec<u8>,
    pub(crate) expiry_by_token: HashMap<String, u64>,
    pub(crate) requests_by_minute: HashMap<u64, u64>,
    pub(crate) ramp: Ramp,
}

impl State {
    pub(crate) fn new(apns_key: Vec<u8>, settings: Settings) -> Self {
        Self { apns_key, settings, ..Self::default() }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64 + self.clock_ahead_ms.load(Relaxed)
    }

    /// Returns whether a rule about a token's time holds or is ignored.
    pub(crate) fn is_timely(&self, holds: bool) -> bool {
        holds || self.settings.ignores_times
    }

    pub(crate) fn device(&self, token: &str, kind: Kind) -> Option<Device> {
        self.devices.lock().get(token).filter(|device| device.kind() == kind).cloned()
    }

    pub(crate) fn verify_es256(&self, jwt: &str, key: &[u8]) -> Option<(Value, Value)> {
        let (mut verified, name) = (self.verified.lock(), [key, jwt.as_bytes()].concat());
        if !verified.contains_key(&name) {
            verified.insert(name.clone(), crypto::verify_jwt(jwt, "ES256", key)?);
            self.counts.lock().tokens += 1;
        }
        verified.get(&name).cloned()
    }
}
