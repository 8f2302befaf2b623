//! Reads certificates and private keys from PEM files. Errors name the file and the exact cause.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::{error::CertsError, provider, validity::Validity, wording::plain};

/// The size limit of a file, far above that of a system's CA bundle.
const LEN_MAX: usize = 16 * 1024 * 1024;

/// The CA certificates of a file. One unusable certificate makes the whole file unusable.
#[derive(Debug)]
pub struct Authorities {
    /// The file's text, normalized so that every PEM library reads it.
    pub text: String,
    /// The certificates; never empty.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The certificates as trust anchors.
    pub roots: RootCertStore,
}

/// Where a setting's CA certificates come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaSource {
    /// A file on this machine, which may change.
    File(PathBuf),
    /// PEM text that is stored in the cluster.
    Cluster(Arc<str>),
}

impl CaSource {
    /// Reads and parses the certificates.
    pub fn read(&self) -> Result<Authorities, CertsError> {
        match self {
            Self::File(path) => Authorities::read(path),
            Self::Cluster(text) => Authorities::parse(Path::new("the cluster's setting"), text.to_string()),
        }
    }

    /// Returns the path, if the source is a file.
    pub fn file(&self) -> Option<&PathBuf> {
        match self {
            Self::File(path) => Some(path),
            Self::Cluster(_) => None,
        }
    }
}

impl From<PathBuf> for CaSource {
    fn from(path: PathBuf) -> Self {
        Self::File(path)
    }
}

/// A certificate chain, and the key of its first certificate.
pub struct Pair {
    /// The text of the chain's file, normalized so that every PEM library reads it.
    pub cert_text: String,
    /// The text of the key's file, normalized likewise.
    pub key_text: String,
    /// The private key.
    pub key: PrivateKeyDer<'static>,
    /// The chain and the key, as rustls presents them.
    pub certified: Arc<CertifiedKey>,
    /// The validity period of the first certificate.
    pub validity: Validity,
}

impl Authorities {
    /// Reads the CA certificates in `path`.
    pub fn read(path: &Path) -> Result<Self, CertsError> {
        Self::parse(path, text(path)?)
    }

    /// Returns the certificates as PEM, without anything else that their file contains, such as a key.
    pub fn to_pem(&self) -> String {
        self.certificates.iter().map(|certificate| encode_certificate(certificate)).collect()
    }

    /// `path` is used only in errors.
    fn parse(path: &Path, text: String) -> Result<Self, CertsError> {
        let certificates = certificates(path, &text)?;
        let mut roots = RootCertStore::empty();
        for (number, certificate) in (1..).zip(&certificates) {
            let no_authority = |error| {
                unusable(path, plain(&format!("certificate {number} cannot be used as a CA: {error}")))
            };
            roots.add(certificate.clone()).map_err(no_authority)?;
        }
        Ok(Self { text, certificates, roots })
    }
}

impl Pair {
    /// Reads a chain and its key. Both paths may name the same file.
    pub fn read(cert: &Path, key: &Path) -> Result<Self, CertsError> {
        let pair = Self::read_any_version(cert, key)?;
        pair.certified.keys_match().map_err(|error| {
            unusable(cert, plain(&format!("the first certificate in the file is not accepted: {error}")))
        })?;
        Ok(pair)
    }

    /// Like [`Self::read`], but also accepts X.509 version 1, which devices accept and rustls clients do not.
    pub fn read_any_version(cert: &Path, key: &Path) -> Result<Self, CertsError> {
        let cert_text = text(cert)?;
        let key_text = text(key)?;
        let chain = certificates(cert, &cert_text)?;
        let private = private_key(key, &key_text)?;
        let signs = provider().key_provider.load_private_key(private.clone_key()).map_err(|_| {
            let known = "use ECDSA on P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits";
            unusable(key, format!("the curve, type or length of the key is not supported: {known}"))
        })?;
        let is_of_key = |certificate: &CertificateDer<'_>| {
            let public = X509Certificate::from_der(certificate)
                .ok()
                .map(|(_, read)| read.tbs_certificate.subject_pki.raw);
            signs.public_key().is_none_or(|own| Some(&own[..]) == public)
        };
        match chain.iter().position(is_of_key) {
            Some(0) => {}
            Some(place) => {
                let why = format!(
                    "the chain is in the wrong order: the key belongs to certificate {}; put that \
                     certificate first",
                    place + 1
                );
                return Err(unusable(cert, why));
            }
            None => {
                return Err(unusable(
                    key,
                    format!("the key does not match any certificate in {}", cert.display()),
                ));
            }
        }
        let validity = Validity::of(cert, &chain)?;
        let certified = CertifiedKey::new(chain, signs);
        Ok(Self { cert_text, key_text, key: private, certified: Arc::new(certified), validity })
    }
}

impl fmt::Debug for Pair {
    /// Omits the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pair").field("validity", &self.validity).finish_non_exhaustive()
    }
}

/// Reads a PEM file, and moves every block to the start of a line, because libraries silently skip other blocks.
pub fn text(path: &Path) -> Result<String, CertsError> {
    let bytes = fs::read(path).map_err(|source| CertsError::File { path: path.to_owned(), source })?;
    let text = match carillon_text::decode(&bytes, LEN_MAX) {
        Ok(text) => text,
        // The text between blocks may be in any code page.
        Err(_) if !bytes.contains(&0) && bytes.windows(5).any(|some| some == b"BEGIN") => {
            String::from_utf8_lossy(&bytes)
        }
        Err(_) if bytes.first() == Some(&0x30) => {
            return Err(unusable(
                path,
                "the file is DER or PKCS #12, not PEM: convert it with `openssl x509`, `pkey` or `pkcs12`",
            ));
        }
        Err(error) => return Err(unusable(path, error.to_string())),
    };
    let text = text.replace('\u{feff}', "").replace("----------BEGIN", "-----\n-----BEGIN");
    Ok(text.lines().map(str::trim).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect())
}

/// Encodes one certificate as a PEM block.
pub(crate) fn encode_certificate(der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

fn certificates(path: &Path, text: &str) -> Result<Vec<CertificateDer<'static>>, CertsError> {
    let is_whole = |read: &CertificateDer<'_>| X509Certificate::from_der(read).is_ok();
    let read: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes())
        .map_while(|read| read.ok().filter(is_whole))
        .collect();
    let count =
        |border: &str| text.lines().filter(|line| line.contains(border) && !line.starts_with('#')).count();
    match count("BEGIN CERTIFICATE-").max(count("END CERTIFICATE-")) {
        0 => Err(unusable(path, format!("the file contains no certificate; found {}", holds(text)))),
        begun if read.len() < begun => Err(unusable(
            path,
            format!(
                "only {} of the file's {begun} certificates can be read: one is damaged or truncated",
                read.len()
            ),
        )),
        _ => Ok(read),
    }
}

pub(crate) fn private_key(path: &Path, text: &str) -> Result<PrivateKeyDer<'static>, CertsError> {
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(unusable(
            path,
            "the key has a passphrase: remove it with `openssl pkey -in FILE -out NEW`",
        ));
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        match text.contains("PRIVATE KEY") && !text.contains("OPENSSH") {
            true => unusable(path, "the key is damaged or truncated"),
            false => {
                unusable(path, format!("the file contains no private key for TLS; found {}", holds(text)))
            }
        }
    })
}

/// Describes a file by the label of its first block, for error messages.
fn holds(text: &str) -> String {
    let label = text.split_once("-----BEGIN ").and_then(|(_, rest)| rest.lines().next()?.split_once('-'));
    label.map_or_else(|| "text without -----BEGIN".to_owned(), |(label, _)| format!("a block {label:?}"))
}

fn unusable(path: &Path, why: impl Into<String>) -> CertsError {
    CertsError::Unusable { path: path.to_owned(), why: why.into() }
}
