//! The directory in which a node keeps its keys and the certificates that it renews.

use std::{
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use super::{
    Holder, Issuer, LIFETIME_DEFAULT, Request, are_same_hosts, check_key, decode, holder, read_or_create_key,
    rejected, request, verifier::verify_chain,
};
use crate::{
    Identity,
    certs::{self, CertificatePaths, CertsError, write_public},
    pem,
};

/// A node's identity directory. Keys are written once, and every other file is replaced atomically, so each operation
/// can be repeated after a crash.
#[derive(Clone, Debug)]
pub struct IdentityDir(PathBuf);

impl IdentityDir {
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self(dir.into())
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The node's certificate.
    pub fn node(&self) -> CertificatePaths {
        CertificatePaths::in_dir(&self.0, "node")
    }

    /// The certificate for the command line on this machine, which exists if the node has an issuer.
    pub fn operator(&self) -> CertificatePaths {
        CertificatePaths::in_dir(&self.0, "operator")
    }

    /// Reads the node's issuer, if it has one.
    pub fn issuer(&self) -> Result<Option<Issuer>, CertsError> {
        let paths = self.issuer_paths();
        paths.cert.exists().then(|| Issuer::read(&paths)).transpose()
    }

    /// Reads the node's certificate without verifying it.
    pub fn holder(&self) -> Result<Holder, CertsError> {
        let paths = self.node();
        Holder::of(&pem::Pair::read(&paths.cert, &paths.key)?.certified.cert[0])
    }

    /// Checks that the node's certificate, which may have expired, can be renewed: it is from this directory's CA, and
    /// its issuers are still valid.
    pub fn check_renewable(&self) -> Result<(), CertsError> {
        let paths = self.node();
        let chain = decode(&pem::text(&paths.cert)?)?;
        verify_chain(&pem::text(&paths.ca)?, &chain, self.holder()?.until)?;
        if self.issuer()?.is_some() {
            return Ok(());
        }
        match holder::period(&chain[chain.len() - 1])? {
            (_, until) if until > SystemTime::now() => Ok(()),
            _ => Err(CertsError::Expired { path: paths.cert }),
        }
    }

    /// Returns a signing request for the node's key, which the first call generates.
    pub fn node_request(&self) -> Result<String, CertsError> {
        request::encode(&read_or_create_key(&self.node().key)?)
    }

    /// Returns a signing request for the issuer's key, and also stores it for `carillon certs issuer`.
    pub fn issuer_request(&self) -> Result<String, CertsError> {
        let request = request::encode(&read_or_create_key(&self.issuer_paths().key)?)?;
        write_public(&self.0.join("issuer.csr"), &request)?;
        Ok(request)
    }

    /// Creates all keys and certificates of a cluster's first node, with the root in `ca_dir`.
    pub fn found(
        &self,
        ca_dir: &Path,
        identity: Identity,
        hosts: &[String],
        lifetime: Duration,
    ) -> Result<(), CertsError> {
        let root = Issuer::root(ca_dir)?;
        let chain = root.sign_issuer(&Request::parse(&self.issuer_request()?)?)?;
        let chain = chain.ok_or_else(|| CertsError::Unusable {
            path: ca_dir.to_owned(),
            why: "this CA cannot sign issuers: move it away, or set the cluster up manually".to_owned(),
        })?;
        write_public(&self.node().ca, root.ca_pem())?;
        let issuer = self.install_issuer(&chain)?;
        let chain = issuer.sign_node(&Request::parse(&self.node_request()?)?, identity, hosts, lifetime)?;
        write_public(&self.node().cert, &chain)
    }

    /// Stores what a joining node has received. The node's certificate is written last.
    pub fn install(
        &self,
        ca_pem: &str,
        node_chain: &str,
        issuer_chain: Option<&str>,
    ) -> Result<(), CertsError> {
        self.verify(ca_pem, node_chain)?;
        write_public(&self.node().ca, ca_pem)?;
        if let Some(chain) = issuer_chain {
            self.install_issuer(chain)?;
        }
        write_public(&self.node().cert, node_chain)
    }

    /// Replaces the node's certificate, unless the new one is unusable or belongs to another node.
    pub fn replace(&self, chain: &str) -> Result<(), CertsError> {
        if self.verify(&pem::text(&self.node().ca)?, chain)?.identity != self.holder()?.identity {
            return Err(rejected("the renewed certificate has another node id or other roles"));
        }
        write_public(&self.node().cert, chain)
    }

    /// Renews the certificates that are due or come from another issuer. Returns whether the node's was renewed.
    ///
    /// With `hosts`, the node's certificate is also due if it has other hosts, and it gets these.
    pub fn renew_with(
        &self,
        issuer: &Issuer,
        lifetime: Duration,
        hosts: Option<&[String]>,
    ) -> Result<bool, CertsError> {
        if needs_renewal(&self.operator().cert, issuer, LIFETIME_DEFAULT) {
            self.write_operator(issuer)?;
        }
        let Holder { identity, hosts: current, .. } = self.holder()?;
        let hosts = hosts.unwrap_or(&current);
        if are_same_hosts(hosts, &current) && !needs_renewal(&self.node().cert, issuer, lifetime) {
            return Ok(false);
        }
        self.replace(&issuer.sign_node(
            &Request::parse(&self.node_request()?)?,
            identity,
            hosts,
            lifetime,
        )?)?;
        Ok(true)
    }

    fn issuer_paths(&self) -> CertificatePaths {
        CertificatePaths::in_dir(&self.0, "issuer")
    }

    fn install_issuer(&self, chain: &str) -> Result<Issuer, CertsError> {
        let paths = self.issuer_paths();
        check_key(&decode(chain)?[0], &certs::read_key(&paths.key)?)?;
        write_public(&paths.cert, chain)?;
        let issuer = Issuer::read(&paths)?;
        self.write_operator(&issuer)?;
        Ok(issuer)
    }

    fn write_operator(&self, issuer: &Issuer) -> Result<(), CertsError> {
        let paths = self.operator();
        write_public(&paths.cert, &issuer.sign_operator(&read_or_create_key(&paths.key)?)?)
    }

    fn verify(&self, ca_pem: &str, chain: &str) -> Result<Holder, CertsError> {
        let chain = decode(chain)?;
        check_key(&chain[0], &certs::read_key(&self.node().key)?)?;
        verify_chain(ca_pem, &chain, SystemTime::now())?;
        Holder::of(&chain[0])
    }
}

fn needs_renewal(path: &Path, issuer: &Issuer, lifetime: Duration) -> bool {
    let chain = pem::text(path).ok().filter(|chain| issuer.has_signed(chain));
    let period = chain.and_then(|chain| holder::period(&decode(&chain).ok()?[0]).ok());
    period.is_none_or(|period| holder::is_due(period, SystemTime::now(), lifetime))
}
