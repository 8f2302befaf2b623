//! Signs certificates with a control node's intermediate CA, or with the root.

use std::{
    fmt,
    path::Path,
    time::{Duration, SystemTime},
};

use rcgen::{CertificateParams, KeyPair, PublicKeyData};

use super::{
    Holder, ISSUERS_MAX, LIFETIME_DEFAULT, Request, authority_name, check_key, decode, holder::period, parse,
    rejected, verifier::verify_chain,
};
use crate::pem::encode_certificate;
use crate::{
    Identity,
    certs::{self, CertificatePaths, CertsError},
    pem::{Authorities, Pair},
};

/// A CA with its key. The certificates that it signs never outlive it.
pub struct Issuer {
    signer: rcgen::Issuer<'static, KeyPair>,
    /// This CA's certificate and those above it, without the root.
    chain: String,
    root: String,
    /// All trusted roots. There are several while the root is being replaced.
    trusted: String,
    /// How many more CAs may follow below this one.
    depth: u8,
    until: SystemTime,
}

impl Issuer {
    /// Reads the root CA in `dir`.
    pub fn root(dir: &Path) -> Result<Self, CertsError> {
        Ok(Self { chain: String::new(), ..Self::read(&CertificatePaths::in_dir(dir, "ca"))? })
    }

    pub(super) fn read(paths: &CertificatePaths) -> Result<Self, CertsError> {
        let unusable = |why: String| CertsError::Unusable { path: paths.cert.clone(), why };
        let pair = Pair::read(&paths.cert, &paths.key)?;
        pair.validity.check_now()?;
        let chain = &pair.certified.cert;
        let (own, top) = (parse(&chain[0])?, parse(&chain[chain.len() - 1])?);
        let constraints = own.basic_constraints().ok().flatten().filter(|found| found.value.ca);
        let constraints = constraints.ok_or_else(|| unusable("not a CA certificate".to_owned()))?;
        let depth = constraints.value.path_len_constraint.and_then(|depth| u8::try_from(depth).ok());
        let trusted = Authorities::read(&paths.ca)?;
        let root = trusted
            .certificates
            .iter()
            .find(|root| parse(root).is_ok_and(|root| root.subject().as_raw() == top.issuer().as_raw()))
            .ok_or_else(|| unusable(format!("not signed by a CA in {}", paths.ca.display())))?;
        Ok(Self {
            signer: rcgen::Issuer::from_ca_cert_der(&chain[0], certs::read_key(&paths.key)?)?,
            chain: chain.iter().map(|certificate| encode_certificate(certificate)).collect(),
            root: encode_certificate(root),
            trusted: trusted.text,
            depth: depth.unwrap_or(ISSUERS_MAX).min(ISSUERS_MAX),
            until: period(&chain[0])?.1,
        })
    }

    /// The root certificate above this issuer.
    pub fn ca_pem(&self) -> &str {
        &self.root
    }

    /// Returns the chain of a new node certificate.
    pub fn sign_node(
        &self,
        request: &Request,
        identity: Identity,
        hosts: &[String],
        lifetime: Duration,
    ) -> Result<String, CertsError> {
        let now = SystemTime::now();
        let mut params = certs::node_params(identity, hosts, now + lifetime.min(certs::VALIDITY_LONG))?;
        // Backdated by a whole day, a short-lived certificate would look nearly expired from the start.
        params.not_before = (now - certs::CLOCK_SKEW.min(lifetime / 2)).into();
        self.sign(params, &request.key)
    }

    /// Returns the chain of a new issuer, or `None` if the chain would be too long.
    pub fn sign_issuer(&self, request: &Request) -> Result<Option<String>, CertsError> {
        let Some(depth) = self.depth.checked_sub(1) else { return Ok(None) };
        let params = certs::authority_params(&authority_name("issuer", &request.key), depth);
        self.sign(params, &request.key).map(Some)
    }

    /// Authenticates a renewal: `chain` is a node's chain from this cluster, and `request` was signed with its key. The
    /// certificate may have expired, so the caller must check that the node still belongs to the cluster.
    pub fn holder(&self, chain: &str, request: &Request) -> Result<Holder, CertsError> {
        let chain = decode(chain)?;
        check_key(&chain[0], &request.key)?;
        let holder = Holder::of(&chain[0])?;
        // `carillon certs` signs with the root, and the expiry of such a certificate is final.
        if verify_chain(&self.trusted, &chain[..1], holder.until).is_ok() {
            return Err(rejected("a certificate from `carillon certs` is not renewed automatically"));
        }
        verify_chain(&self.trusted, &chain, holder.until)?;
        Ok(holder)
    }

    /// Whether `chain` leads to this issuer's own root at the given time, rather than to another trusted one.
    pub fn shares_root_with(&self, chain: &str, at: SystemTime) -> bool {
        decode(chain).is_ok_and(|chain| verify_chain(&self.root, &chain, at).is_ok())
    }

    pub(super) fn sign_operator(&self, key: &KeyPair) -> Result<String, CertsError> {
        self.sign(certs::operator_params(SystemTime::now() + LIFETIME_DEFAULT)?, key)
    }

    /// Whether `chain` is a certificate followed by this issuer's current chain.
    pub(super) fn has_signed(&self, chain: &str) -> bool {
        decode(chain).is_ok_and(|chain| decode(&self.chain).is_ok_and(|own| chain[1..] == own[..]))
    }

    pub(super) fn sign(
        &self,
        mut params: CertificateParams,
        key: &impl PublicKeyData,
    ) -> Result<String, CertsError> {
        // rcgen derives the default from the key, and browsers refuse two certificates with one serial number.
        params.serial_number = Some(rand::random::<[u8; 16]>().to_vec().into());
        params.not_after = params.not_after.min(self.until.into());
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.signer)?.pem() + self.chain.as_str())
    }
}

impl fmt::Debug for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issuer").field("depth", &self.depth).finish_non_exhaustive()
    }
}
