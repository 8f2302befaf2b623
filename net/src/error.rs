//! Why certificates or a socket are of no use.

use std::{io, net::SocketAddr, path::PathBuf};

use rustls::server::VerifierBuilderError;

use crate::identity::IdentityError;

/// Why certificates cannot be made or read.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// A file cannot be read or written.
    #[error("{path}: {source}", path = .path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Not PEM, or not of the kind that belongs there.
    #[error("{path} holds no usable {what}", path = .path.display())]
    Pem {
        /// Which.
        path: PathBuf,
        /// What was expected.
        what: &'static str,
    },
    /// What it holds cannot be used.
    #[error("{path}: {why}", path = .path.display())]
    Unusable {
        /// Which.
        path: PathBuf,
        /// And what to do.
        why: String,
    },
    /// A second authority would make every certificate of the first worthless.
    #[error("{path} exists: a cluster has one authority", path = .0.display())]
    AuthorityExists(PathBuf),
    /// A host that cannot stand in a certificate.
    #[error("{0:?} is neither a host name nor an address")]
    BadHost(String),
    /// The certificate of a node says nothing about a node.
    #[error("{path}: {source}", path = .path.display())]
    Identity {
        /// Which.
        path: PathBuf,
        /// What is wrong.
        source: IdentityError,
    },
    /// Good no more.
    #[error("the certificate of {path} has expired", path = .path.display())]
    Expired {
        /// Which.
        path: PathBuf,
    },
    /// Not good yet.
    #[error("the certificate of {path} is not valid yet", path = .path.display())]
    NotYetValid {
        /// Which.
        path: PathBuf,
    },
    /// The cryptography refused.
    #[error("make a certificate: {0}")]
    Make(#[from] rcgen::Error),
}

/// Why an endpoint cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The socket.
    #[error("listen on UDP {address}: {source}")]
    Socket {
        /// Where.
        address: SocketAddr,
        /// Why not.
        source: io::Error,
    },
    /// The certificate is an operator's.
    #[error("the certificate is not a node's")]
    NotANode,
    /// The authority's certificate cannot verify clients.
    #[error("the authority certificate is not usable: {0}")]
    Authority(#[from] VerifierBuilderError),
    /// Key and certificate do not belong together, or are of a kind TLS does not know.
    #[error("the node certificate is not usable: {}", crate::wording::plain(&.0.to_string()))]
    Tls(#[from] rustls::Error),
}
