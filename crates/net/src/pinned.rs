//! Verifies a server either by a pinned certificate or by a chain. Bridges need pinning, because many brokers have
//! hand-made certificates that fail the usual checks.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::verify_tls13_signature_with_raw_key,
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use x509_parser::{
    prelude::{FromDer as _, X509Certificate, X509Version},
    time::ASN1Time,
};

use crate::provider;

/// Accepts a pinned certificate under any name while it is valid. Any other certificate needs a trusted chain.
#[derive(Debug)]
pub(crate) struct PinnedOrChained {
    pub(crate) pinned: Vec<CertificateDer<'static>>,
    pub(crate) chained: Arc<WebPkiServerVerifier>,
}

/// Why a certificate cannot be verified by a chain.
#[derive(Debug, thiserror::Error)]
#[error(
    "the server's certificate {0}: add that certificate itself to the trusted certificates, or issue a new one"
)]
struct Unfit(&'static str);

impl ServerCertVerifier for PinnedOrChained {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = parse(certificate)?;
        if !self.pinned.contains(certificate) {
            let verified = self.chained.verify_server_cert(certificate, intermediates, name, ocsp, now);
            return verified
                .map_err(|error| flaw(&parsed).map_or(error, |flaw| OtherError(Arc::new(flaw)).into()));
        }
        let now = i64::try_from(now.as_secs()).ok().and_then(|now| ASN1Time::from_timestamp(now).ok());
        match now {
            Some(now) if now < parsed.validity().not_before => Err(CertificateError::NotValidYet.into()),
            Some(now) if now <= parsed.validity().not_after => Ok(ServerCertVerified::assertion()),
            _ => Err(CertificateError::Expired.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chained.verify_tls12_signature(message, certificate, signature)
    }

    /// Verifies with the raw public key, because webpki cannot parse X.509 version 1.
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = parse(certificate)?.tbs_certificate.subject_pki.raw.into();
        verify_tls13_signature_with_raw_key(
            message,
            &key,
            signature,
            &provider().signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chained.supported_verify_schemes()
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    Ok(X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?.1)
}

fn flaw(certificate: &X509Certificate<'_>) -> Option<Unfit> {
    Some(Unfit(if certificate.version() != X509Version::V3 {
        "is not X.509 version 3"
    } else if certificate.is_ca() {
        "is a CA certificate"
    } else if !certificate.subject_alternative_name().is_ok_and(|names| names.is_some()) {
        "has no subject alternative name"
    } else {
        return None;
    }))
}
