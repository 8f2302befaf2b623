//! The certificate that the cluster obtains by ACME, as the listeners for terminals serve it.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, ensure};
use arc_swap::ArcSwapOption;
use metrics::gauge;
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};

use super::{EXPIRES, Validity, is_valid_for, plain};
use crate::provider;

/// Stands for the file of the public certificate in metrics and reports.
pub const PUBLIC_FILE: &str = "acme";

/// A public certificate with its key.
#[derive(Debug)]
pub struct PublicChain {
    /// The names for which the certificate is served.
    pub names: Vec<String>,
    /// The name in `names` that terminals are given instead of the edge's host.
    pub advertised: Option<String>,
    /// The certificate's validity period.
    pub validity: Validity,
    pub(super) certified: Arc<CertifiedKey>,
}

impl PublicChain {
    /// Reads a chain and a key in PEM, and checks that they belong together and are for all `names`.
    pub fn parse(chain: &str, key: &[u8], names: &[String]) -> anyhow::Result<Self> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain.as_bytes()).collect();
        let chain = chain.ok().filter(|chain| !chain.is_empty()).context("the chain is not in PEM format")?;
        let key = PrivateKeyDer::from_pem_slice(key).ok().context("the key is not in PEM format")?;
        let validity = Validity::of(Path::new(PUBLIC_FILE), &chain)?;
        for name in names {
            ensure!(is_valid_for(&chain, name), "the certificate lacks the name {name}");
        }
        let certified = CertifiedKey::from_der(chain, key, &provider())
            .map_err(|error| anyhow::Error::msg(plain(&error.to_string())))?;
        Ok(Self { names: names.to_vec(), advertised: None, validity, certified: Arc::new(certified) })
    }
}

/// Holds the public certificate across reloads of the listeners' files. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct PublicSlot {
    current: Arc<ArcSwapOption<PublicChain>>,
    /// Whether the public certificate also serves the names that the default certificate has.
    pub(super) precedes_default: bool,
}

impl PublicSlot {
    /// `precedes_default` is true if the default certificate is the node's, and not one that the operator chose.
    pub fn new(precedes_default: bool) -> Self {
        Self { precedes_default, ..Self::default() }
    }

    /// Replaces the certificate for new connections.
    pub fn set(&self, chain: Option<PublicChain>) {
        // A metric cannot be removed, so the expiry of a certificate that is no longer served is set to infinity.
        let until_s = chain.as_ref().map_or(f64::INFINITY, |chain| chain.validity.until_s as f64);
        if self.current.swap(chain.map(Arc::new)).is_some() || until_s.is_finite() {
            gauge!(EXPIRES, "listener" => "mqtt", "file" => PUBLIC_FILE).set(until_s);
        }
    }

    /// Returns the certificate that is served.
    pub fn get(&self) -> Option<Arc<PublicChain>> {
        self.current.load_full()
    }

    /// Returns the certificate if it is served for `name`, which must be in lower case.
    pub(super) fn find(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        let current = self.current.load();
        let chain = current.as_ref().filter(|chain| chain.names.iter().any(|own| own == name))?;
        Some(Arc::clone(&chain.certified))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::TerminalTls;

    /// Returns a chain and a key.
    fn issue(names: &[&str]) -> (String, String) {
        let issued = rcgen::generate_simple_self_signed(owned(names)).unwrap();
        (issued.cert.pem(), issued.signing_key.serialize_pem())
    }

    fn owned(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn a_chain_for_another_key_or_other_names_is_refused() {
        let ((chain, key), (_, other_key)) = (issue(&["a.test"]), issue(&["a.test"]));
        let is_accepted =
            |chain: &str, key: &str, name| PublicChain::parse(chain, key.as_bytes(), &owned(&[name])).is_ok();
        assert!(is_accepted(&chain, &key, "a.test"));
        assert!(!is_accepted(&chain, &key, "b.test") && !is_accepted(&chain, &other_key, "a.test"));
        assert!(!is_accepted("<html>", &key, "a.test") && !is_accepted(&chain, "", "a.test"));
    }

    #[test]
    fn the_public_certificate_precedes_the_nodes_but_not_the_operators() {
        let dir = tempfile::tempdir().unwrap();
        let files = |file: &str, names: &[&str]| {
            let ((chain, key), path) = (issue(names), dir.path().join(file));
            std::fs::write(&path, chain + &key).unwrap();
            (path.clone(), path)
        };
        let tls = TerminalTls {
            default: files("default", &["own.test", "both.test"]),
            by_name: vec![files("named", &["named.test"])],
            clients: None,
        };
        let names = ["public.test", "both.test", "named.test"];
        let (chain, key) = issue(&names);
        for precedes_default in [true, false] {
            let slot = PublicSlot::new(precedes_default);
            let terminals = tls.load_with(&slot).unwrap().terminals.unwrap();
            assert!(!terminals.is_valid_for("public.test"));
            slot.set(Some(PublicChain::parse(&chain, key.as_bytes(), &owned(&names)).unwrap()));
            let is_public = |name| Arc::ptr_eq(&terminals.names.find(name), &slot.get().unwrap().certified);
            let asked = [Some("Public.test"), Some("both.test"), Some("named.test"), Some("own.test"), None];
            assert_eq!(asked.map(is_public), [true, precedes_default, false, false, false]);
            assert!(terminals.is_valid_for("public.test") && !terminals.is_valid_for("192.0.2.1"));
        }
    }
}
