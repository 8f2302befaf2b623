//! Creates the cluster's certificate authority (CA), and issues and loads the certificates that it signs.
//!
//! One node certificate serves all listeners of the node: QUIC, the gRPC API over TLS, and MQTT over TLS unless another
//! certificate is configured. Nodes verify each other against the fixed DNS name [`SERVER_NAME`], never against an
//! address, so a certificate stays valid when addresses change.

use std::{
    fmt, fs,
    io::{self, Write},
    net::IpAddr,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use cluster_proto::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, string::Ia5String,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub use crate::error::CertsError;
use crate::{
    identity::{Identity, Peer, Roles},
    pem::{self, Authorities, Pair},
};

/// The DNS name every node certificate carries and every dialling node verifies.
pub const SERVER_NAME: &str = "carillon";
/// The hosts that every node certificate contains.
pub(crate) const COMMON_HOSTS: [&str; 4] = [SERVER_NAME, "localhost", "127.0.0.1", "::1"];
/// The CA's certificate, inside its directory.
pub const AUTHORITY_FILE: &str = "ca.pem";
/// The CA's private key: needed to sign, never on a node.
pub const AUTHORITY_KEY_FILE: &str = "ca.key";

/// The validity of the node and operator certificates that `carillon certs` writes.
pub const VALIDITY_DEFAULT: Duration = Duration::from_secs(2 * 365 * 86_400);
/// The validity of a CA, and of development certificates, which are never renewed.
pub const VALIDITY_LONG: Duration = Duration::from_secs(10 * 365 * 86_400);
/// 2026-01-01 in Unix seconds, before this program was written.
pub const EARLIEST_TIME_S: u32 = 1_767_225_600;
/// Certificates are backdated by this much, because the clocks of machines differ.
pub(crate) const CLOCK_SKEW: Duration = Duration::from_secs(86_400);

/// The paths of a certificate, its key and its CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificatePaths {
    /// The CA's certificate.
    pub ca: PathBuf,
    /// The certificate chain, leaf first.
    pub cert: PathBuf,
    /// The private key of the leaf certificate.
    pub key: PathBuf,
}

/// A node's own certificate, its key, and the CA it trusts. PEM as read, for gRPC; DER for rustls.
pub struct Certificates {
    /// The CA, PEM.
    pub ca_pem: Vec<u8>,
    /// The chain, PEM.
    pub cert_pem: Vec<u8>,
    /// The key, PEM.
    pub key_pem: Vec<u8>,
    pub(crate) ca: Vec<CertificateDer<'static>>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    peer: Peer,
}

/// Generates a key on P-256, which every TLS client supports. rcgen's default is P-384, whose handshakes cost more.
pub(crate) fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

/// Returns a new private key as PEM, and a signing request for it and these names as DER.
pub fn signing_request(names: Vec<String>) -> Result<(String, Vec<u8>), CertsError> {
    let (key, mut params) = (generate_key()?, CertificateParams::new(names)?);
    params.distinguished_name = rcgen::DistinguishedName::new();
    Ok((key.serialize_pem(), params.serialize_request(&key)?.der().to_vec()))
}

/// Creates the cluster's CA in `dir`: [`AUTHORITY_FILE`] and [`AUTHORITY_KEY_FILE`]. Refuses to replace a CA.
pub fn write_authority(dir: &Path) -> Result<(), CertsError> {
    let path = dir.join(AUTHORITY_KEY_FILE);
    if path.exists() {
        return Err(CertsError::AuthorityExists(path));
    }
    let key = generate_key()?;
    let certificate = authority_params("Carillon cluster authority", 0).self_signed(&key)?;
    write_private(&path, &key.serialize_pem())?;
    write_public(&dir.join(AUTHORITY_FILE), &certificate.pem())
}

/// Signs a node certificate with the CA in `dir`, and writes `node-<id>.pem` and `node-<id>.key` there, replacing any
/// older certificate and key. `hosts` are the names and addresses at which API clients and terminals reach the node.
pub fn write_node(
    dir: &Path,
    id: NodeId,
    roles: Roles,
    hosts: &[String],
) -> Result<CertificatePaths, CertsError> {
    sign_node(dir, id, roles, hosts, SystemTime::now() + VALIDITY_DEFAULT)
}

/// Signs a client certificate for an operator with the CA in `dir`: `operator.pem` and `operator.key`.
pub fn write_operator(dir: &Path) -> Result<CertificatePaths, CertsError> {
    sign(dir, "operator", operator_params(SystemTime::now() + VALIDITY_DEFAULT)?)
}

pub(crate) fn operator_params(until: SystemTime) -> Result<CertificateParams, CertsError> {
    let mut params = params("Carillon operator", until);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.subject_alt_names = vec![SanType::URI(ia5(&Peer::Operator.to_string())?)];
    Ok(params)
}

impl Certificates {
    /// Reads a certificate with its key and CA, and checks that it names a node or an operator.
    pub fn load(paths: &CertificatePaths) -> Result<Self, CertsError> {
        let authorities = Authorities::read(&paths.ca)?;
        let pair = Pair::read(&paths.cert, &paths.key)?;
        let chain = pair.certified.cert.clone();
        let peer = Peer::from_certificate(&chain[0])
            .map_err(|source| CertsError::Identity { path: paths.cert.clone(), source })?;
        Ok(Self {
            ca: authorities.certificates,
            key: pair.key,
            ca_pem: authorities.text.into_bytes(),
            cert_pem: pair.cert_text.into_bytes(),
            key_pem: pair.key_text.into_bytes(),
            chain,
            peer,
        })
    }

    /// Loads a development certificate with both roles from `dir`. Creates it and its CA if they are missing.
    pub fn ephemeral(dir: &Path, id: NodeId) -> Result<Self, CertsError> {
        fs::create_dir_all(dir).map_err(|source| CertsError::File { path: dir.to_owned(), source })?;
        if !dir.join(AUTHORITY_KEY_FILE).exists() {
            write_authority(dir)?;
        }
        let mut paths = CertificatePaths::in_dir(dir, &node_name(id));
        if !paths.cert.exists() {
            paths = sign_node(dir, id, Roles::BOTH, &[], SystemTime::now() + VALIDITY_LONG)?;
        }
        Self::load(&paths)
    }

    /// Returns the certificate's node, or `None` for an operator's certificate, which no endpoint can use.
    pub fn identity(&self) -> Option<Identity> {
        match self.peer {
            Peer::Node(identity) => Some(identity),
            Peer::Operator => None,
        }
    }
}

impl fmt::Debug for Certificates {
    /// Omits the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl CertificatePaths {
    /// Returns the paths `<name>.pem`, `<name>.key` and `ca.pem` in `dir`.
    pub fn in_dir(dir: &Path, name: &str) -> Self {
        Self {
            ca: dir.join(AUTHORITY_FILE),
            cert: dir.join(format!("{name}.pem")),
            key: dir.join(format!("{name}.key")),
        }
    }
}

fn node_name(id: NodeId) -> String {
    format!("node-{id}")
}

pub fn sign_node(
    dir: &Path,
    id: NodeId,
    roles: Roles,
    hosts: &[String],
    until: SystemTime,
) -> Result<CertificatePaths, CertsError> {
    sign(dir, &node_name(id), node_params(Identity { node: id, roles }, hosts, until)?)
}

pub(crate) fn node_params(
    identity: Identity,
    hosts: &[String],
    until: SystemTime,
) -> Result<CertificateParams, CertsError> {
    let id = identity.node;
    let holder = if identity == Identity::EDGES { "edges".to_owned() } else { format!("node {id}") };
    let mut params = params(&format!("Carillon {holder}"), until);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let name = Peer::Node(identity).to_string();
    params.subject_alt_names = vec![SanType::URI(ia5(&name)?)];
    for host in COMMON_HOSTS.into_iter().chain(hosts.iter().map(String::as_str)) {
        let name = alt_name(host)?;
        if !params.subject_alt_names.contains(&name) {
            params.subject_alt_names.push(name);
        }
    }
    Ok(params)
}

fn sign(dir: &Path, name: &str, mut params: CertificateParams) -> Result<CertificatePaths, CertsError> {
    let paths = CertificatePaths::in_dir(dir, name);
    let ca_key = read_key(&dir.join(AUTHORITY_KEY_FILE))?;
    let issuer = Issuer::from_ca_cert_pem(&Authorities::read(&paths.ca)?.text, ca_key)
        .map_err(|_| CertsError::Pem { path: paths.ca.clone(), what: "CA certificate" })?;
    params.use_authority_key_identifier_extension = true;
    let key = generate_key()?;
    let certificate = params.signed_by(&key, &issuer)?;
    write_private(&paths.key, &key.serialize_pem())?;
    write_public(&paths.cert, &certificate.pem())?;
    Ok(paths)
}

pub(crate) fn read_key(path: &Path) -> Result<KeyPair, CertsError> {
    KeyPair::try_from(&pem::private_key(path, &pem::text(path)?)?)
        .map_err(|_| CertsError::Pem { path: path.to_owned(), what: "private key" })
}

/// Returns the parameters of a CA below which at most `depth` further CAs may follow.
pub(crate) fn authority_params(common_name: &str, depth: u8) -> CertificateParams {
    let mut params = params(common_name, SystemTime::now() + VALIDITY_LONG);
    // Nothing renews a CA, so it must stay valid when a clock that was ahead is corrected.
    let earliest = SystemTime::UNIX_EPOCH + Duration::from_secs(EARLIEST_TIME_S.into());
    params.not_before = params.not_before.min(earliest.into());
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(depth));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn params(common_name: &str, until: SystemTime) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = (SystemTime::now() - CLOCK_SKEW).into();
    params.not_after = until.into();
    params
}

pub(crate) fn alt_name(host: &str) -> Result<SanType, CertsError> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '*');
    if host.is_empty() || !host.chars().all(allowed) {
        return Err(CertsError::BadHost(host.to_owned()));
    }
    Ok(SanType::DnsName(ia5(host)?))
}

fn ia5(text: &str) -> Result<Ia5String, CertsError> {
    Ia5String::try_from(text).map_err(|_| CertsError::BadHost(text.to_owned()))
}

pub(crate) fn write_private(path: &Path, text: &str) -> Result<(), CertsError> {
    write_file(path, text, 0o600)
}

/// Replaces a file that holds no secret, atomically and durably.
pub fn write_public(path: &Path, text: &str) -> Result<(), CertsError> {
    write_file(path, text, 0o644)
}

/// Writes a new file and renames it, so that readers see the old or the new content, and a key never has a wider mode.
fn write_file(path: &Path, text: &str, mode: u32) -> Result<(), CertsError> {
    use std::os::unix::fs::OpenOptionsExt;
    let fail = |source| CertsError::File { path: path.to_owned(), source };
    let mut beside = path.as_os_str().to_owned();
    beside.push(".new");
    let beside = PathBuf::from(beside);
    // A crash may have left the temporary file behind, possibly with another mode.
    match fs::remove_file(&beside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(fail(error)),
        _ => {}
    }
    let mut file =
        fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&beside).map_err(fail)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(fail)?;
    fs::rename(&beside, path).map_err(fail)?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(fail)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn generated_keys_are_on_p256() {
        let dir = tempfile::tempdir().expect("directory");
        write_authority(dir.path()).expect("authority");
        let of_authority = fs::read_to_string(dir.path().join(AUTHORITY_KEY_FILE)).expect("key");
        let (of_request, _) = signing_request(vec!["push.example".to_owned()]).expect("request");
        for pem in [of_authority, of_request] {
            assert_eq!(KeyPair::from_pem(&pem).expect("key").algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
        }
    }

    #[test]
    fn a_node_certificate_reads_back_as_that_node_with_those_roles() {
        let dir = tempfile::tempdir().expect("directory");
        write_authority(dir.path()).expect("authority");
        let hosts = ["edge-7.example.com".to_owned(), "10.0.0.7".to_owned()];
        let paths = write_node(dir.path(), NodeId(7), Roles::EDGE, &hosts).expect("node");
        let certificates = Certificates::load(&paths).expect("load");
        assert_eq!(certificates.identity(), Some(Identity { node: NodeId(7), roles: Roles::EDGE }));
    }

    #[test]
    fn an_operator_certificate_is_nobodys_node() {
        let dir = tempfile::tempdir().expect("directory");
        write_authority(dir.path()).expect("authority");
        let paths = write_operator(dir.path()).expect("operator");
        assert_eq!(Certificates::load(&paths).expect("load").identity(), None);
    }

    #[test]
    fn private_keys_are_readable_by_their_owner_only() {
        let dir = tempfile::tempdir().expect("directory");
        write_authority(dir.path()).expect("authority");
        let paths = write_node(dir.path(), NodeId(1), Roles::BOTH, &[]).expect("node");
        for key in [paths.key, dir.path().join(AUTHORITY_KEY_FILE)] {
            assert_eq!(fs::metadata(&key).expect("metadata").permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn an_authority_is_never_replaced() {
        let dir = tempfile::tempdir().expect("directory");
        write_authority(dir.path()).expect("authority");
        assert!(matches!(write_authority(dir.path()), Err(CertsError::AuthorityExists(_))));
    }

    #[test]
    fn a_development_certificate_is_made_once_and_reused() {
        let dir = tempfile::tempdir().expect("directory");
        let first = Certificates::ephemeral(dir.path(), NodeId(1)).expect("first");
        let second = Certificates::ephemeral(dir.path(), NodeId(1)).expect("second");
        assert_eq!(first.cert_pem, second.cert_pem);
        assert_eq!(first.identity(), Some(Identity { node: NodeId(1), roles: Roles::BOTH }));
    }

    #[test]
    fn a_host_that_cannot_stand_in_a_certificate_is_named_in_the_error() {
        let dir = tempfile::tempdir().expect("directory");
        write_authority(dir.path()).expect("authority");
        let error = write_node(dir.path(), NodeId(1), Roles::BOTH, &["a b".to_owned()]).expect_err("refused");
        assert!(error.to_string().contains("a b"), "{error}");
    }
}
