//! Errors from creating or reading certificates, and from opening the QUIC endpoint.

use std::{io, net::SocketAddr, path::PathBuf};

use rustls::server::VerifierBuilderError;

use crate::identity::IdentityError;

/// Why certificates cannot be created or read.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// A file cannot be read or written.
    #[error("{path}: {source}", path = .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file is not PEM, or has no usable block of the expected kind.
    #[error("{path} contains no usable {what}", path = .path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// What was expected.
        what: &'static str,
    },
    /// The file's content cannot be used.
    #[error("{path}: {why}", path = .path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong, and what to do.
        why: String,
    },
    /// A new CA would invalidate every certificate of the existing one.
    #[error("{path} already exists: a cluster has one CA, so use that one or choose \
        another directory", path = .0.display())]
    AuthorityExists(PathBuf),
    /// A host is not valid as a subject alternative name.
    #[error("{0:?} is neither a host name nor an IP address")]
    BadHost(String),
    /// The certificate does not identify a node or an operator.
    #[error("{path}: {source}", path = .path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        source: IdentityError,
    },
    /// The certificate has expired.
    #[error("the certificate in {path} has expired: issue a new one", path = .path.display())]
    Expired {
        /// The file.
        path: PathBuf,
    },
    /// The certificate is not valid yet.
    #[error("the certificate in {path} is not valid yet: check this machine's clock", path = .path.display())]
    NotYetValid {
        /// The file.
        path: PathBuf,
    },
    /// A certificate or a signing request from another machine cannot be used.
    #[error("{0}")]
    Rejected(String),
    /// Generating a key or signing failed.
    #[error("cannot create a certificate: {0}")]
    Make(#[from] rcgen::Error),
}

/// Why an endpoint cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The UDP socket cannot be opened.
    #[error("cannot listen on UDP {address}: {source}")]
    Socket {
        /// The address to listen on.
        address: SocketAddr,
        /// The I/O error.
        source: io::Error,
    },
    /// The certificate is not a node certificate.
    #[error("the certificate is not a node certificate: set tls.cert to one that was issued for a node")]
    NotANode,
    /// The CA's certificate cannot verify clients.
    #[error("the CA certificate is not usable: {0}")]
    Authority(#[from] VerifierBuilderError),
    /// The key and the certificate do not match, or are of a kind that rustls does not support.
    #[error("the node certificate is not usable: {}", crate::wording::plain(&.0.to_string()))]
    Tls(#[from] rustls::Error),
}
