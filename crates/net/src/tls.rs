//! TLS over TCP towards clients: selects certificates by server name (SNI), verifies client certificates, and reloads
//! both while the node runs. TLS between nodes is configured separately, in `setup`.

mod accept;
mod client_rules;
mod clients;
mod failure;
mod hello;
mod hidden_name;
mod public;
mod version1;

use std::{
    collections::HashMap,
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use metrics::gauge;
use parking_lot::Mutex;
use rustls::{
    ServerConfig,
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{ClientHello, ParsedCertificate, ResolvesServerCert},
    sign::CertifiedKey,
};
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use self::client_rules::{ClientRules, server_config};
pub use self::{
    accept::Terminals,
    clients::ClientCheck,
    failure::{Cause, Failure},
    hello::{Hello, HelloReader, NoHello},
    public::{PUBLIC_FILE, PublicChain, PublicSlot},
};
use crate::{
    certs::CertsError,
    pem::{CaSource, Pair},
    validity::now_s,
};
pub use crate::{validity::Validity, wording::plain};

/// When a certificate expires, Unix seconds. Labels: `listener` (`mqtt`, `api`, `link`, `http`), `file`.
const EXPIRES: &str = "carillon_certificate_expires_timestamp";
/// Loading a certificate that expires within this time logs a warning.
const EXPIRES_SOON: Duration = Duration::from_secs(14 * 86_400);

/// Certificates that can be reloaded while the node runs.
pub trait Reload: fmt::Debug + Send + Sync {
    /// Returns the listener's name in metrics and logs.
    fn listener(&self) -> &'static str;

    /// Reloads all files. After an error, which names the file and the cause, the old certificates stay in use.
    fn reload(&self) -> anyhow::Result<()>;

    /// Returns the validity of the certificates that are being served, which may differ from those in the files.
    fn in_use(&self) -> Vec<Validity> {
        Vec::new()
    }

    /// Returns the validity of the cluster's trusted CAs, if this listener loads them.
    fn authorities(&self) -> Vec<Validity> {
        Vec::new()
    }

    /// Returns the TLS configuration for terminals, if this listener serves them.
    fn for_terminals(&self) -> Option<Arc<Terminals>> {
        None
    }

    /// Checks a terminal's chain as a handshake would. Returns `None` if this listener requests no client certificates.
    fn check_terminal(&self, _chain: &[CertificateDer<'_>]) -> Option<Result<(), Failure>> {
        None
    }
}

/// A listener's TLS configuration, as loaded from its files.
#[derive(Debug)]
pub struct Loaded {
    /// The configuration for new connections.
    pub config: ServerConfig,
    /// The validity of each certificate in `config`.
    pub certificates: Vec<Validity>,
    /// The configuration for terminals, if the listener serves them.
    pub terminals: Option<Arc<Terminals>>,
}

type Load = dyn Fn() -> anyhow::Result<Loaded> + Send + Sync;

/// Holds a listener's TLS configuration, which can be replaced while it listens. New connections use the current one.
pub struct TlsSlot {
    listener: &'static str,
    current: ArcSwap<ServerConfig>,
    in_use: ArcSwap<Vec<Validity>>,
    terminals: ArcSwapOption<Terminals>,
    /// `terminals` is written under this lock.
    client_rules: Mutex<ClientRules>,
    load: Box<Load>,
}

impl TlsSlot {
    /// Loads the initial configuration. `listener` is the name in metrics and logs. An expired certificate is served
    /// with a warning, because it is for the clients to refuse it.
    pub fn new(
        listener: &'static str,
        load: impl Fn() -> anyhow::Result<Loaded> + Send + Sync + 'static,
    ) -> anyhow::Result<Arc<Self>> {
        let loaded = load()?;
        let now_s = now_s();
        for validity in &loaded.certificates {
            if let Err(error) = validity.check(now_s) {
                tracing::warn!(listener, "{error}");
            }
        }
        tell(listener, &loaded.certificates, now_s);
        let current = ArcSwap::from_pointee(loaded.config);
        let in_use = ArcSwap::from_pointee(loaded.certificates);
        let client_rules = Mutex::new(ClientRules::new(loaded.terminals.clone()));
        let terminals = ArcSwapOption::new(loaded.terminals);
        Ok(Arc::new(Self { listener, current, in_use, terminals, client_rules, load: Box::new(load) }))
    }

    /// Returns the configuration for a new connection.
    pub fn current(&self) -> Arc<ServerConfig> {
        self.current.load_full()
    }

    /// Returns the configuration for a terminal's new connection, or `None` after [`Self::refuse_terminals`].
    pub fn terminals(&self) -> Option<Arc<Terminals>> {
        self.terminals.load_full()
    }

    /// Reloads all files. After an error, which names the file and the cause, the old configuration stays in use.
    pub fn reload(&self) -> anyhow::Result<()> {
        let loaded = (self.load)()?;
        let now_s = now_s();
        loaded.certificates.iter().try_for_each(|validity| validity.check(now_s))?;
        tell(self.listener, &loaded.certificates, now_s);
        self.set_loaded(loaded.terminals)?;
        self.current.store(Arc::new(loaded.config));
        self.in_use.store(Arc::new(loaded.certificates));
        Ok(())
    }
}

impl Reload for TlsSlot {
    fn listener(&self) -> &'static str {
        self.listener
    }

    fn reload(&self) -> anyhow::Result<()> {
        Self::reload(self)
    }

    fn in_use(&self) -> Vec<Validity> {
        let public = self.terminals().and_then(|terminals| terminals.public());
        self.in_use.load().iter().chain(public.as_ref().map(|public| &public.validity)).cloned().collect()
    }

    fn for_terminals(&self) -> Option<Arc<Terminals>> {
        self.terminals()
    }

    fn check_terminal(&self, chain: &[CertificateDer<'_>]) -> Option<Result<(), Failure>> {
        if self.refuses_terminals() {
            return Some(Err(Cause::NotServed.into()));
        }
        Some(self.terminals()?.clients.as_ref()?.check(chain, UnixTime::now()))
    }
}

impl fmt::Debug for TlsSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsSlot").field("listener", &self.listener).finish_non_exhaustive()
    }
}

pub(crate) fn tell(listener: &'static str, certificates: &[Validity], now_s: i64) {
    for Validity { file, until_s, .. } in certificates {
        let file = file.display().to_string();
        let left_s = until_s - now_s;
        if (0..EXPIRES_SOON.as_secs() as i64).contains(&left_s) {
            tracing::warn!(listener, file, days = left_s / 86_400, "a certificate expires soon");
        }
        gauge!(EXPIRES, "listener" => listener, "file" => file).set(*until_s as f64);
    }
}

// ------------------------------------------------------------ terminals

/// The certificate files of the listeners for terminals.
#[derive(Clone, Debug)]
pub struct TerminalTls {
    /// The chain and key for clients that send no server name, or one that no other certificate has.
    pub default: (PathBuf, PathBuf),
    /// The chains and keys that are selected by server name (SNI).
    pub by_name: Vec<(PathBuf, PathBuf)>,
    /// The rules for client certificates, or `None` if none are requested.
    pub clients: Option<Clients>,
}

/// The rules for the client certificates of terminals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clients {
    /// The trusted CAs.
    pub ca: CaSource,
    /// Whether a handshake without a client certificate fails.
    pub required: bool,
    /// Whether X.509 version 1 certificates are accepted too.
    pub allow_v1: bool,
}

impl TerminalTls {
    /// Reads all files.
    pub fn load(&self) -> anyhow::Result<Loaded> {
        self.load_with(&PublicSlot::default())
    }

    /// Reads all files. The result also serves whatever certificate `public` holds at the time of a handshake.
    pub fn load_with(&self, public: &PublicSlot) -> anyhow::Result<Loaded> {
        let mut certificates = Vec::new();
        let mut certified = |(cert, key): &(PathBuf, PathBuf)| -> Result<_, CertsError> {
            let Pair { certified, validity, .. } = Pair::read_any_version(cert, key)?;
            certificates.push(validity);
            Ok(certified)
        };
        let default = certified(&self.default)?;
        let mut resolver =
            ByName { default: Arc::clone(&default), names: HashMap::new(), public: public.clone() };
        // The default certificate is added first, so it keeps its names. It may have none, only an IP address.
        resolver.add(names(&self.default.0, &default.cert).unwrap_or_default(), &default);
        for pair in &self.by_name {
            let certified = certified(pair)?;
            resolver.add(names(&pair.0, &certified.cert)?, &certified);
        }
        let clients = self.clients.as_ref().map(verifier).transpose()?;
        let by_name = Arc::new(resolver);
        let config = server_config(Arc::<ByName>::clone(&by_name), clients.clone())?;
        let terminals = Terminals { config: Arc::new(config.clone()), names: by_name, clients, rules_no: 0 };
        Ok(Loaded { config, certificates, terminals: Some(Arc::new(terminals)) })
    }
}

fn verifier(clients: &Clients) -> anyhow::Result<Arc<ClientCheck>> {
    let roots = clients.ca.read()?.roots;
    Ok(Arc::new(ClientCheck::new(roots, clients.required, clients.allow_v1)?))
}

/// Selects a certificate by the server name (SNI) that the client sends.
#[derive(Debug)]
struct ByName {
    default: Arc<CertifiedKey>,
    /// The certificates by lower-case name. The `*` in `*.example.org` matches exactly one label.
    names: HashMap<String, Arc<CertifiedKey>>,
    public: PublicSlot,
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.find(hello.server_name()))
    }
}

impl ByName {
    /// Registers a certificate for `names`. If several certificates have a name, the first one keeps it.
    fn add(&mut self, names: Vec<String>, certified: &Arc<CertifiedKey>) {
        for name in names {
            self.names.entry(name).or_insert_with(|| Arc::clone(certified));
        }
    }

    fn find(&self, name: Option<&str>) -> Arc<CertifiedKey> {
        let named = || {
            let name = name?.to_ascii_lowercase();
            let wildcard = || Some(format!("*.{}", name.split_once('.')?.1));
            let own = self.names.get(&name).or_else(|| self.names.get(&wildcard()?));
            let own = own.filter(|own| !(self.public.precedes_default && Arc::ptr_eq(own, &self.default)));
            own.cloned().or_else(|| self.public.find(&name))
        };
        named().unwrap_or_else(|| Arc::clone(&self.default))
    }
}

/// Returns whether a client that dials `host`, a DNS name or an IP address, finds it in the first certificate.
pub fn is_valid_for(chain: &[CertificateDer<'_>], host: &str) -> bool {
    let parsed = chain.first().and_then(|first| ParsedCertificate::try_from(first).ok());
    parsed
        .zip(ServerName::try_from(host).ok())
        .is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
}

/// Returns the DNS names of the first certificate, in lower case. Fails if it has none.
fn names(file: &Path, chain: &[CertificateDer<'_>]) -> Result<Vec<String>, CertsError> {
    let unusable = || CertsError::Pem { path: file.to_owned(), what: "certificate with DNS names" };
    let (_, certificate) =
        X509Certificate::from_der(chain.first().ok_or_else(unusable)?).map_err(|_| unusable())?;
    let alternative = certificate.subject_alternative_name().map_err(|_| unusable())?.ok_or_else(unusable)?;
    let names: Vec<String> = alternative
        .value
        .general_names
        .iter()
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        })
        .collect();
    if names.is_empty() { Err(unusable()) } else { Ok(names) }
}

/// The relevant fields of a client certificate that the handshake has verified.
#[derive(Clone, Debug)]
pub struct ClientCertificate {
    pub common_name: Option<Box<str>>,
    /// The start of the validity period, in Unix seconds.
    pub from_s: u64,
    pub until_s: u64,
    /// The revocation marks of the certificate and of the CA certificates that were presented with it.
    pub marks: Box<[u64]>,
}

impl ClientCertificate {
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let name = certificate.subject().iter_common_name().next();
        let validity = certificate.validity();
        let [from_s, until_s] = [validity.not_before, validity.not_after]
            .map(|time| u64::try_from(time.timestamp()).unwrap_or(0));
        let common_name = name.and_then(attribute_text).map(Into::into);
        let mark = revocation_mark(&certificate.issuer().to_string(), certificate.raw_serial());
        Some(Self { common_name, from_s, until_s, marks: [mark].into() })
    }

    /// Reads the first certificate of `chain`, and adds the revocation marks of the others.
    pub fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let own = Self::of(chain.first()?)?;
        let above = chain[1..].iter().filter_map(Self::of).flat_map(|shown| shown.marks);
        Some(Self { marks: own.marks.iter().copied().chain(above).collect(), ..own })
    }
}

/// Decodes a distinguished name's attribute. Old tools write T61String, which OpenSSL reads as Latin-1, or BMPString.
pub fn attribute_text(attribute: &x509_parser::x509::AttributeTypeAndValue<'_>) -> Option<String> {
    use x509_parser::asn1_rs::Tag;

    let value = attribute.attr_value();
    match (value.tag(), value.data.as_chunks()) {
        (Tag::T61String, _) => Some(value.data.iter().copied().map(char::from).collect()),
        (Tag::BmpString, (units, [])) => {
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
        }
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// Computes a mark of [`cluster_proto::login::RevocationList::marks`]. Marks are stored, so this must not change.
pub fn revocation_mark(issuer: &str, serial: &[u8]) -> u64 {
    let digest = Sha256::new().chain_update(issuer).chain_update([0]).chain_update(serial).finalize();
    digest.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// Wraps a TLS error in an I/O error.
pub fn io_error(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_good_between_its_dates() {
        let validity = Validity { file: "a.pem".into(), from_s: 10, until_s: 20 };
        assert!(matches!(validity.check(9), Err(CertsError::NotYetValid { .. })));
        assert!(validity.check(10).is_ok() && validity.check(19).is_ok());
        let error = validity.check(20).expect_err("expired").to_string();
        assert!(error.contains("a.pem"), "{error}");
    }
}
