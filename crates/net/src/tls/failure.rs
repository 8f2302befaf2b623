//! Classifies a terminal's failed TLS handshake: a cause for metrics, and a message that says what to change.

use std::{fmt, io};

use rustls::{CertificateError, Error, PeerIncompatible, PeerMisbehaved};

use super::hello::{Hello, NoHello};
use crate::{provider, wording::plain};

const TLS_1_2: u16 = 0x0303;
const TLS_1_3: u16 = 0x0304;

/// The kinds of failure. The text of each is part of logs and of `carillon login test`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Cause {
    #[error("the client does not speak TLS: turn TLS on in the client, or use the port without TLS")]
    NotTls,
    #[error(
        "the client offers neither TLS 1.2 nor TLS 1.3: update the client, or use a TLS proxy \
         (docs/security/tls.md#tls-10-cbc-and-rsa-key-exchange)"
    )]
    Version,
    #[error(
        "the client offers no cipher suite with ECDHE and AES-GCM or ChaCha20 that matches the server's key: \
         enable one, or use a TLS proxy (docs/security/tls.md#tls-10-cbc-and-rsa-key-exchange)"
    )]
    CipherSuite,
    #[error("the client offers none of the groups X25519, P-256 and P-384: enable one")]
    Group,
    #[error(
        "the client offers no signature algorithm or cipher suite for the server's key: \
         serve a certificate with another kind of key, such as RSA"
    )]
    SignatureAlgorithm,
    #[error("the client's server name (SNI) is not a host name or an IP address: correct it, or send none")]
    ServerName,
    #[error("the client presented no certificate: give it one, or set mqtt.tls_client_auth = \"optional\"")]
    NoCertificate,
    #[error(
        "the client's certificate is X.509 version 1: issue a version 3 certificate, \
         or set mqtt.tls_client_allow_v1 = true"
    )]
    CertificateVersion,
    #[error(
        "the key of the client's certificate is too weak or not supported: \
         use RSA with 2048 to 8192 bits, ECDSA on P-256 or P-384, or Ed25519"
    )]
    CertificateKey,
    #[error(
        "the client's certificate or its chain is signed with an algorithm that is not supported, such as SHA-1: \
         sign it with SHA-256"
    )]
    CertificateAlgorithm,
    #[error(
        "the client's certificate is for servers only, or is a CA certificate: \
         issue one with the usage clientAuth and CA:FALSE"
    )]
    CertificateUsage,
    #[error("the client's certificate or its chain has expired or is not valid yet: issue a new one")]
    CertificateDates,
    #[error(
        "no trusted CA has issued the client's certificate: trust its CA, or let the client send the \
         intermediate certificates"
    )]
    CertificateIssuer,
    #[error(
        "a signature is wrong: the client lacks the key of its certificate, another CA with the same name issued \
         the certificate, or the CA's RSA key has fewer than 2048 bits"
    )]
    CertificateSignature,
    #[error("the client's certificate or its chain is damaged or breaks a constraint: issue a new one")]
    CertificateInvalid,
    #[error(
        "the client aborted the handshake: check that it trusts the server's certificate for the host name that \
         it connects to"
    )]
    ClientAlert,
    #[error(
        "the client closed the connection during the handshake: it may not trust the server's certificate"
    )]
    Closed,
    #[error("the client closed the connection without sending anything, as health checks do")]
    Silent,
    #[error("the client's handshake does not follow the TLS protocol")]
    Protocol,
    #[error("this node does not serve its TLS listeners: `carillon doctor` gives the reason")]
    NotServed,
}

impl Cause {
    /// The label in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::NotTls => "not-tls",
            Self::Version => "version",
            Self::CipherSuite => "cipher-suite",
            Self::Group => "group",
            Self::SignatureAlgorithm => "signature-algorithm",
            Self::ServerName => "server-name",
            Self::NoCertificate => "no-certificate",
            Self::CertificateVersion => "certificate-version",
            Self::CertificateKey => "certificate-key",
            Self::CertificateAlgorithm => "certificate-algorithm",
            Self::CertificateUsage => "certificate-usage",
            Self::CertificateDates => "certificate-dates",
            Self::CertificateIssuer => "certificate-issuer",
            Self::CertificateSignature => "certificate-signature",
            Self::CertificateInvalid => "certificate-invalid",
            Self::ClientAlert => "client-alert",
            Self::Closed => "closed",
            Self::Silent => "silent",
            Self::Protocol => "protocol",
            Self::NotServed => "not-served",
        }
    }

    fn of(error: &Error, hello: Option<&Hello>) -> Self {
        match error {
            // rustls reports only the first missing feature, which for an old client is some extension.
            Error::PeerIncompatible(why) => hello.and_then(Self::of_offer).unwrap_or(match why {
                PeerIncompatible::NoCipherSuitesInCommon => Self::CipherSuite,
                PeerIncompatible::NoKxGroupsInCommon | PeerIncompatible::NamedGroupsExtensionRequired => {
                    Self::Group
                }
                PeerIncompatible::NoSignatureSchemesInCommon
                | PeerIncompatible::SignatureAlgorithmsExtensionRequired => Self::SignatureAlgorithm,
                _ => Self::Protocol,
            }),
            Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName) => Self::ServerName,
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::InvalidCertificate(error) => Self::of_certificate(error),
            Error::AlertReceived(_) => Self::ClientAlert,
            _ => Self::Protocol,
        }
    }

    fn of_offer(hello: &Hello) -> Option<Self> {
        if !hello.versions.iter().any(|version| (TLS_1_2..=TLS_1_3).contains(version)) {
            return Some(Self::Version);
        }
        let is_shared = provider().cipher_suites.iter().any(|suite| {
            hello.versions.contains(&suite.version().version.into())
                && hello.suites.contains(&suite.suite().into())
        });
        (!is_shared).then_some(Self::CipherSuite)
    }

    fn of_certificate(error: &CertificateError) -> Self {
        use CertificateError as E;
        match error {
            E::Expired | E::ExpiredContext { .. } | E::NotValidYet | E::NotValidYetContext { .. } => {
                Self::CertificateDates
            }
            E::UnknownIssuer => Self::CertificateIssuer,
            E::BadSignature => Self::CertificateSignature,
            E::InvalidPurpose | E::InvalidPurposeContext { .. } => Self::CertificateUsage,
            E::UnsupportedSignatureAlgorithmContext { .. }
            | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => Self::CertificateAlgorithm,
            E::Other(other) => other.0.downcast_ref::<Self>().copied().unwrap_or(Self::CertificateInvalid),
            _ => Self::CertificateInvalid,
        }
    }
}

/// A failed handshake, or a refused certificate.
#[derive(Debug)]
pub struct Failure {
    pub cause: Cause,
    /// The ClientHello, if one was received.
    pub hello: Option<Box<Hello>>,
    /// The rustls error message, for causes that cover many errors.
    detail: Option<String>,
}

impl Failure {
    /// Classifies a rustls error.
    pub fn of(error: &Error, hello: Option<Hello>) -> Self {
        let cause = Cause::of(error, hello.as_ref());
        let is_broad = matches!(cause, Cause::Protocol | Cause::ClientAlert | Cause::CertificateInvalid);
        Self { cause, hello: hello.map(Box::new), detail: is_broad.then(|| plain(&error.to_string())) }
    }

    /// Classifies a socket error, or a rustls error that [`super::io_error`] has wrapped.
    pub fn of_io(error: &io::Error, hello: Option<Hello>) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            Some(error) => Self::of(error, hello),
            None => Self { cause: Cause::Closed, hello: hello.map(Box::new), detail: None },
        }
    }
}

impl From<Cause> for Failure {
    fn from(cause: Cause) -> Self {
        Self { cause, hello: None, detail: None }
    }
}

impl From<NoHello> for Failure {
    fn from(error: NoHello) -> Self {
        Self::from(match error {
            NoHello::NotTls => Cause::NotTls,
            NoHello::Ssl2 => Cause::Version,
            NoHello::Malformed => Cause::Protocol,
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cause)?;
        self.detail.as_ref().map_or(Ok(()), |detail| write!(f, " ({detail})"))
    }
}
