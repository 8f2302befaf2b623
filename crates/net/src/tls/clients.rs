//! Verifies a terminal's client certificate. The TLS handshake, login steps and `carillon login test` share this check.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, UnixTime},
    server::{
        VerifierBuilderError, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use x509_parser::{
    prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate, X509Version},
    public_key::PublicKey,
};

use super::{
    failure::{Cause, Failure},
    version1::{Version1, split_sequence},
};
use crate::provider;

/// The supported RSA modulus lengths in bytes: ring verifies 2048 to 8192 bits.
const RSA_MODULUS_LEN: std::ops::RangeInclusive<usize> = 256..=1024;
/// The first byte of a point that is not compressed.
const UNCOMPRESSED: u8 = 4;

/// Verifies client certificates against a set of CAs.
#[derive(Debug)]
pub struct ClientCheck {
    pub(super) roots: Arc<RootCertStore>,
    inner: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
    required: bool,
    allow_v1: bool,
}

impl ClientCheck {
    /// If `required` is true, a handshake without a certificate fails.
    pub fn new(roots: RootCertStore, required: bool, allow_v1: bool) -> Result<Self, VerifierBuilderError> {
        let roots = Arc::new(roots);
        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let inner = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider).build()?;
        Ok(Self { roots, inner, algorithms, required, allow_v1 })
    }

    /// Makes all checks of a handshake, except that the client has the key. `chain` starts with the leaf certificate.
    pub fn check(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Failure> {
        let (own, intermediates) = chain.split_first().ok_or(Cause::NoCertificate)?;
        self.verify_client_cert(own, intermediates, now).map(drop).map_err(|error| Failure::of(&error, None))
    }

    /// Makes the checks that need no CAs, with the default settings.
    pub fn check_without_authorities(certificate: &CertificateDer<'_>) -> Result<(), Failure> {
        Ok(check_form(certificate, false, &provider().signature_verification_algorithms)?)
    }
}

impl ClientCertVerifier for ClientCheck {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        check_form(certificate, self.allow_v1, &self.algorithms)
            .map_err(|cause| CertificateError::Other(OtherError(Arc::new(cause))))?;
        match Version1::of(certificate).filter(|_| self.allow_v1) {
            Some(old) => old
                .verify(&self.roots, intermediates, self.algorithms.all, now)
                .map(|()| ClientCertVerified::assertion()),
            None => self.inner.verify_client_cert(certificate, intermediates, now),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let old = Version1::of(certificate);
        self.inner.verify_tls12_signature(
            message,
            old.as_ref().map_or(certificate, |old| &old.copy),
            signature,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let old = Version1::of(certificate);
        self.inner.verify_tls13_signature(
            message,
            old.as_ref().map_or(certificate, |old| &old.copy),
            signature,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

/// Rejects certificates that would fail later with a less precise error, or only when the client proves its key.
fn check_form(der: &[u8], allow_v1: bool, algorithms: &WebPkiSupportedAlgorithms) -> Result<(), Cause> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| Cause::CertificateInvalid)?;
    match certificate.version() {
        X509Version::V3 => {}
        X509Version::V1 if allow_v1 => {}
        X509Version::V1 => return Err(Cause::CertificateVersion),
        _ => return Err(Cause::CertificateInvalid),
    }
    let usage = certificate.extended_key_usage().ok().flatten();
    if certificate.is_ca() || usage.is_some_and(|usage| !usage.value.client_auth) {
        return Err(Cause::CertificateUsage);
    }
    if !is_supported_key(certificate.public_key(), algorithms) {
        return Err(Cause::CertificateKey);
    }
    let signed_with = || Some(split_sequence(split_sequence(split_sequence(der)?.0)?.1)?.0);
    let is_known = |id: &[u8]| algorithms.all.iter().any(|known| *known.signature_alg_id() == *id);
    if signed_with().is_some_and(is_known) { Ok(()) } else { Err(Cause::CertificateAlgorithm) }
}

fn is_supported_key(key: &SubjectPublicKeyInfo<'_>, algorithms: &WebPkiSupportedAlgorithms) -> bool {
    let Some((id, _)) = split_sequence(key.raw).and_then(|(fields, _)| split_sequence(fields)) else {
        return false;
    };
    algorithms.all.iter().any(|known| *known.public_key_alg_id() == *id)
        && match key.parsed() {
            Ok(PublicKey::RSA(rsa)) => {
                RSA_MODULUS_LEN.contains(&rsa.modulus.iter().skip_while(|byte| **byte == 0).count())
            }
            Ok(PublicKey::EC(point)) => point.data().first() == Some(&UNCOMPRESSED),
            other => other.is_ok(),
        }
}
