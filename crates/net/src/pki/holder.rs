//! Reads from a node's certificate what a renewal must preserve, and when the renewal is due.

use std::{
    net::IpAddr,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use x509_parser::prelude::GeneralName;

use super::{parse, rejected};
use crate::{
    certs::{CLOCK_SKEW, CertsError},
    identity::{Identity, Peer},
};

/// The contents of a node's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    pub identity: Identity,
    /// All DNS names and IP addresses, including those that every node has.
    pub hosts: Vec<String>,
    pub issued: SystemTime,
    pub until: SystemTime,
}

impl Holder {
    /// Reads a certificate without verifying it.
    pub fn of(der: &[u8]) -> Result<Self, CertsError> {
        let Ok(Peer::Node(identity)) = Peer::from_certificate(der) else {
            return Err(rejected("the certificate is not a node certificate"));
        };
        let certificate = parse(der)?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let hosts = names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect();
        let (issued, until) = period(der)?;
        Ok(Self { identity, hosts, issued, until })
    }

    /// Whether the certificate should be renewed, given the configured `lifetime`.
    pub fn is_due(&self, now: SystemTime, lifetime: Duration) -> bool {
        is_due((self.issued, self.until), now, lifetime)
    }
}

/// Returns when a certificate was issued, and when it expires.
pub(super) fn period(der: &[u8]) -> Result<(SystemTime, SystemTime), CertsError> {
    let certificate = parse(der)?;
    let [from, until] = [certificate.validity().not_before, certificate.validity().not_after]
        .map(|time| UNIX_EPOCH + Duration::from_secs(u64::try_from(time.timestamp()).unwrap_or(0)));
    // Certificates are backdated by half their lifetime, which is a third of their validity, up to `CLOCK_SKEW`.
    Ok((from + CLOCK_SKEW.min(until.duration_since(from).unwrap_or_default() / 3), until))
}

/// Renewal is due after a third of the lifetime, and for a certificate that was issued while the clock was far ahead.
pub(super) fn is_due((issued, until): (SystemTime, SystemTime), now: SystemTime, lifetime: Duration) -> bool {
    let actual = until.duration_since(issued).unwrap_or_default();
    now >= issued + lifetime.min(actual) / 3 || now + CLOCK_SKEW.min(actual / 2) < issued
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|ip| ip.to_string())
        }
        _ => None,
    }
}
