//! The certificates of a cluster that was created by `carillon setup`.
//!
//! ```text
//! root ─► issuer of node 1 ─┬► node 1, its operator, edges
//!                           └► issuer of node 2 ─► node 2, its operator, edges, further issuers
//! ```
//!
//! Only the root is trusted, and no node reads its key. Every other key is generated where it is used; only signing
//! requests and certificates travel. A node keeps its key, so a renewal replaces a single file.

mod directory;
mod holder;
mod issuer;
mod request;
#[cfg(test)]
mod tests;
mod verifier;

use std::{fs, os::unix::fs::DirBuilderExt as _, path::Path, time::Duration};

use rcgen::{KeyPair, PublicKeyData};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};

pub use self::{
    directory::IdentityDir,
    holder::Holder,
    issuer::Issuer,
    request::Request,
    verifier::{any_server, control_node},
};
use crate::certs::{self, AUTHORITY_FILE, AUTHORITY_KEY_FILE, CertsError};

/// The default lifetime of node certificates, and the lifetime of a machine's operator certificate.
pub const LIFETIME_DEFAULT: Duration = Duration::from_secs(90 * 86_400);
/// The most issuers between the root and a node. webpki accepts six.
pub const ISSUERS_MAX: u8 = 5;
/// The size limit of a PEM input, several times the size of the longest chain.
const PEM_LEN_MAX: usize = 32 * 1024;

/// Creates a root CA that may sign issuers in `dir`. Keeps an existing root, and completes an interrupted call.
pub fn write_root(dir: &Path) -> Result<(), CertsError> {
    let path = dir.join(AUTHORITY_FILE);
    if path.exists() {
        return Ok(());
    }
    let key = read_or_create_key(&dir.join(AUTHORITY_KEY_FILE))?;
    let params = certs::authority_params(&authority_name("root", &key), ISSUERS_MAX);
    certs::write_public(&path, &params.self_signed(&key)?.pem())
}

/// Returns the SHA-256 of a root certificate. A second certificate is refused, because the pin would not cover it.
pub fn pin(ca_pem: &str) -> Result<[u8; 32], CertsError> {
    match &decode(ca_pem)?[..] {
        [root] => Ok(Sha256::digest(root).into()),
        _ => Err(rejected("expected exactly one CA certificate")),
    }
}

/// Checks that a certificate can contain `host`.
pub fn check_host(host: &str) -> Result<(), CertsError> {
    certs::alt_name(host).map(drop)
}

/// Returns whether node certificates for two lists of hosts have the same names.
pub fn are_same_hosts(one: &[String], other: &[String]) -> bool {
    let has_all = |list: &[String], wanted: &[String]| {
        wanted.iter().all(|host| list.contains(host) || certs::COMMON_HOSTS.contains(&host.as_str()))
    };
    has_all(one, other) && has_all(other, one)
}

/// Verifiers build chains by name, so every CA is named after its key.
fn authority_name(kind: &str, key: &impl PublicKeyData) -> String {
    let id = Sha256::digest(key.der_bytes()).first_chunk().copied().map_or(0, u64::from_be_bytes);
    format!("Carillon {kind} {id:016x}")
}

fn read_or_create_key(path: &Path) -> Result<KeyPair, CertsError> {
    if path.try_exists().map_err(|source| CertsError::File { path: path.to_owned(), source })? {
        return certs::read_key(path);
    }
    if let Some(dir) = path.parent() {
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
        created.map_err(|source| CertsError::File { path: dir.to_owned(), source })?;
    }
    let key = certs::generate_key()?;
    certs::write_private(path, &key.serialize_pem())?;
    Ok(key)
}

/// Decodes a PEM chain, which must have at least one certificate.
fn decode(pem: &str) -> Result<Vec<CertificateDer<'static>>, CertsError> {
    if pem.len() > PEM_LEN_MAX {
        return Err(rejected("the certificate chain is too long"));
    }
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    chain
        .ok()
        .filter(|chain| !chain.is_empty())
        .ok_or_else(|| rejected("expected certificates in PEM format"))
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertsError> {
    Ok(X509Certificate::from_der(der).map_err(|_| rejected("the certificate is not valid X.509"))?.1)
}

fn check_key(certificate: &[u8], key: &impl PublicKeyData) -> Result<(), CertsError> {
    match *parse(certificate)?.public_key().subject_public_key.data == *key.der_bytes() {
        true => Ok(()),
        false => Err(rejected("the certificate was issued for another key")),
    }
}

fn rejected(why: impl Into<String>) -> CertsError {
    CertsError::Rejected(why.into())
}
