//! Certificate signing requests (PKCS #10).

use rcgen::{CertificateParams, CertificateSigningRequestParams, KeyPair, PublicKey, PublicKeyData as _};
use sha2::{Digest as _, Sha256};

use super::{PEM_LEN_MAX, rejected};
use crate::certs::CertsError;

/// A public key whose owner has signed a request. The names and extensions in the request are ignored.
#[derive(Clone, Debug)]
pub struct Request {
    pub(super) key: PublicKey,
}

impl Request {
    /// Reads a request in PEM format, and checks its signature.
    pub fn parse(pem: &str) -> Result<Self, CertsError> {
        if pem.len() > PEM_LEN_MAX {
            return Err(rejected("the certificate signing request is too long"));
        }
        let request = CertificateSigningRequestParams::from_pem(pem)
            .map_err(|_| rejected("expected a correctly signed certificate signing request in PEM format"))?;
        Ok(Self { key: request.public_key })
    }

    /// The SHA-256 of the public key, which is the same for all requests of one node.
    pub fn key_id(&self) -> [u8; 32] {
        Sha256::digest(self.key.der_bytes()).into()
    }
}

pub(super) fn encode(key: &KeyPair) -> Result<String, CertsError> {
    Ok(CertificateParams::default().serialize_request(key)?.pem()?)
}
