//! Lets webpki verify a certificate of X.509 version 1, which it does not read.
//!
//! Such a certificate differs from one of version 3 without extensions only in lacking the version field. webpki gets a
//! copy with that field, and makes all its usual checks. The issuer's signature is verified over the original bytes.

use rustls::{
    CertificateError, Error, OtherError, RootCertStore,
    pki_types::{
        AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
    },
};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::asn1_rs::{Any, FromDer as _};

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const VERSION_3: [u8; 5] = [0xA0, 3, INTEGER, 1, 2];

/// A certificate of version 1, written as version 3.
#[derive(Debug)]
pub(super) struct Version1<'a> {
    pub(super) copy: CertificateDer<'static>,
    /// The part that the issuer signed, in the copy and in the original.
    copy_signed: Vec<u8>,
    signed: &'a [u8],
}

impl<'a> Version1<'a> {
    /// Returns `None` unless the certificate lacks the version field.
    pub(super) fn of(certificate: &'a [u8]) -> Option<Self> {
        let (body, after) = split_sequence(certificate)?;
        let (fields, signature) = split_sequence(body)?;
        if !after.is_empty() || fields.first() != Some(&INTEGER) {
            return None;
        }
        let copy_signed = sequence(&VERSION_3, fields)?;
        let copy = sequence(&copy_signed, signature)?.into();
        Some(Self { copy, copy_signed, signed: &body[..body.len() - signature.len()] })
    }

    /// Makes the same checks as for any other client certificate.
    pub(super) fn verify(
        &self,
        roots: &RootCertStore,
        intermediates: &[CertificateDer<'_>],
        algorithms: &[&'static dyn SignatureVerificationAlgorithm],
        now: UnixTime,
    ) -> Result<(), Error> {
        let adapted: Vec<_> =
            algorithms.iter().map(|inner| OverOriginal { inner: *inner, of: self }).collect();
        let algorithms: Vec<_> =
            adapted.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let copy = EndEntityCert::try_from(&self.copy).map_err(to_rustls)?;
        copy.verify_for_usage(
            &algorithms,
            &roots.roots,
            intermediates,
            now,
            KeyUsage::client_auth(),
            None,
            None,
        )
        .map(drop)
        .map_err(to_rustls)
    }
}

#[derive(Debug)]
struct OverOriginal<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    of: &'a Version1<'a>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message = if message == self.of.copy_signed { self.of.signed } else { message };
        self.inner.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// Returns the contents of the SEQUENCE at the start of `der`, and the bytes after it.
pub(super) fn split_sequence(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, element) = Any::from_der(der).ok()?;
    (der.first() == Some(&SEQUENCE)).then_some((element.data, rest))
}

fn sequence(first: &[u8], second: &[u8]) -> Option<Vec<u8>> {
    let header = match u16::try_from(first.len() + second.len()).ok()?.to_be_bytes() {
        [0, low @ ..0x80] => vec![SEQUENCE, low],
        [0, low] => vec![SEQUENCE, 0x81, low],
        [high, low] => vec![SEQUENCE, 0x82, high, low],
    };
    Some([&header[..], first, second].concat())
}

/// Converts the error precisely, because it decides which alert the client gets.
fn to_rustls(error: webpki::Error) -> Error {
    Error::InvalidCertificate(match error {
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(std::sync::Arc::new(other))),
    })
}
