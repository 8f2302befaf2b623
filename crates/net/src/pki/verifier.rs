//! Verifies chains, and the server that a joining or renewing node calls.

use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use rustls::{
    DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use super::{decode, rejected};
use crate::{certs::CertsError, identity::Peer, provider, wording::plain};

/// Accepts every server. Use it only to fetch the root, which is then compared with its [`pin`](super::pin).
pub fn any_server() -> Arc<dyn ServerCertVerifier> {
    Arc::new(Expected::Anyone)
}

/// Accepts only control nodes below the root `ca_pem`, so that an edge cannot collect join tokens.
pub fn control_node(ca_pem: &str) -> Result<Arc<dyn ServerCertVerifier>, CertsError> {
    Ok(Arc::new(Expected::ControlNode(roots(ca_pem)?)))
}

/// Verifies a node's chain as of the time `at`.
pub(super) fn verify_chain(
    ca_pem: &str,
    chain: &[CertificateDer<'_>],
    at: SystemTime,
) -> Result<(), CertsError> {
    let (own, issuers) = chain.split_first().ok_or_else(|| rejected("the certificate chain is empty"))?;
    let at = UnixTime::since_unix_epoch(at.duration_since(UNIX_EPOCH).unwrap_or_default());
    verify(&roots(ca_pem)?, own, issuers, at).map_err(|error| {
        rejected(plain(&format!("the certificate cannot be verified with this cluster's CA: {error}")))
    })
}

#[derive(Debug)]
enum Expected {
    Anyone,
    ControlNode(RootCertStore),
}

impl ServerCertVerifier for Expected {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Self::ControlNode(roots) = self {
            verify(roots, certificate, issuers, now)?;
            if !matches!(Peer::from_certificate(certificate), Ok(Peer::Node(node)) if node.roles.control) {
                return Err(Error::General("the server is not a control node".to_owned()));
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

fn verify(
    roots: &RootCertStore,
    certificate: &CertificateDer<'_>,
    issuers: &[CertificateDer<'_>],
    at: UnixTime,
) -> Result<(), Error> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    verify_server_cert_signed_by_trust_anchor(&parsed, roots, issuers, at, algorithms().all)
}

fn roots(ca_pem: &str) -> Result<RootCertStore, CertsError> {
    let mut roots = RootCertStore::empty();
    for root in decode(ca_pem)? {
        roots.add(root).map_err(|_| rejected("the CA certificate is not valid X.509"))?;
    }
    Ok(roots)
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}
