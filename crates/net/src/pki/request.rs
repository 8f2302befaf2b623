//! Certificate signing requests (PKCS #10).

use rcgen::{CertificateParams, KeyPair, PublicKeyData as _, SubjectPublicKeyInfo};
use rustls::pki_types::{CertificateSigningRequestDer, pem::PemObject as _};
use sha2::{Digest as _, Sha256};
use x509_parser::{certification_request::X509CertificationRequest, prelude::FromDer as _};

use super::{PEM_LEN_MAX, rejected};
use crate::certs::CertsError;

/// A public key whose owner has signed a request. The names and extensions in the request are ignored.
#[derive(Clone, Debug)]
pub struct Request {
    pub(super) key: SubjectPublicKeyInfo,
}

impl Request {
    /// Reads a request in PEM format, and checks its signature.
    pub fn parse(pem: &str) -> Result<Self, CertsError> {
        if pem.len() > PEM_LEN_MAX {
            return Err(rejected("the certificate signing request is too long"));
        }
        verified_key(pem)
            .map(|key| Self { key })
            .ok_or_else(|| rejected("expected a correctly signed certificate signing request in PEM format"))
    }

    /// The SHA-256 of the public key, which is the same for all requests of one node.
    pub fn key_id(&self) -> [u8; 32] {
        Sha256::digest(self.key.der_bytes()).into()
    }
}

pub(super) fn encode(key: &KeyPair) -> Result<String, CertsError> {
    Ok(CertificateParams::default().serialize_request(key)?.pem()?)
}

/// rcgen's own parser infers the curve from the signature's hash, and refuses extensions that it does not know.
fn verified_key(pem: &str) -> Option<SubjectPublicKeyInfo> {
    let der = CertificateSigningRequestDer::from_pem_slice(pem.as_bytes()).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&der[..]).ok()?;
    request.verify_signature().ok()?;
    SubjectPublicKeyInfo::from_der(request.certification_request_info.subject_pki.raw).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From `openssl req`: a P-384 key, a signature with SHA-256, and a subject key identifier.
    const FROM_OPENSSL: &str = "-----BEGIN CERTIFICATE REQUEST-----
MIIBMzCBuwIBADAMMQowCAYDVQQDDAFhMHYwEAYHKoZIzj0CAQYFK4EEACIDYgAE
XNEONJULZ4y1vmQXYb9+ZI6PmAhFUjUzmM9/SPZV6b2Jm5f9PAFIS3BrOwy1vR0d
BRDKrgVXRT/+nyD00pEKJhPO563fbZC8X8IiLfWrNFCpX81VySWg5bvltEzMplkf
oDAwLgYJKoZIhvcNAQkOMSEwHzAdBgNVHQ4EFgQUWFNqul2AFD8t2Rt9xHSp1PZI
ZqYwCgYIKoZIzj0EAwIDZwAwZAIwRyYwtjJ28h5fCZ4zXxowftQRnf6HNbEY6qah
XVYMLUyLBd6VhV2exqSuG0Rrr8mnAjA+mM28BWBbJRC9JxYz7oYaMk2cjecBC4uG
kKSjEHK+Qtr5k2Wt4hTaJJhCnxqbc+8=
-----END CERTIFICATE REQUEST-----
";

    #[test]
    fn a_request_keeps_its_curve_whatever_its_hash_and_extensions() {
        let request = Request::parse(FROM_OPENSSL).unwrap();
        assert_eq!(request.key.algorithm(), &rcgen::PKCS_ECDSA_P384_SHA384);
    }

    #[test]
    fn a_request_with_a_wrong_signature_is_refused() {
        assert!(Request::parse(&FROM_OPENSSL.replace("7oYaMk2c", "AAAAAAAA")).is_err());
    }
}
