//! Reloads the certificate and the CAs that nodes use among each other, while the node runs.

use std::{fmt, slice, sync::Arc};

use anyhow::Context as _;
use arc_swap::ArcSwap;

use crate::{
    Endpoint,
    certs::{CertificatePaths, Certificates},
    setup,
    tls::{Reload, Validity, tell},
    validity::now_s,
};

/// The listener's name in metrics and logs.
const LISTENER: &str = "link";

type IsOurs = dyn Fn(&Certificates) -> anyhow::Result<()> + Send + Sync;

/// The node's certificate for QUIC. A reload validates the files, and then applies them to new connections.
pub struct LinkTls {
    endpoint: Endpoint,
    paths: CertificatePaths,
    is_ours: Box<IsOurs>,
    in_use: ArcSwap<InUse>,
}

struct InUse {
    own: Validity,
    authorities: Vec<Validity>,
}

impl InUse {
    fn of(paths: &CertificatePaths, certificates: &Certificates) -> anyhow::Result<Self> {
        let authority = |one| Validity::of(&paths.ca, slice::from_ref(one)).ok();
        let authorities = certificates.ca.iter().filter_map(authority).collect();
        Ok(Self { own: Validity::of(&paths.cert, &certificates.chain)?, authorities })
    }
}

impl LinkTls {
    /// `endpoint` was bound with `certificates`, read from `paths`. On a reload, `is_ours` refuses those of another
    /// node. A certificate that fails verification here causes only a warning, because a clock may be wrong.
    pub fn new(
        endpoint: Endpoint,
        paths: CertificatePaths,
        certificates: &Certificates,
        is_ours: impl Fn(&Certificates) -> anyhow::Result<()> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let in_use = ArcSwap::from_pointee(InUse::of(&paths, certificates)?);
        let slot = Self { endpoint, paths, is_ours: Box::new(is_ours), in_use };
        if let Err(error) = Self::check(&slot.paths, certificates) {
            tracing::warn!(listener = LISTENER, "other nodes will refuse this node's certificate: {error:#}");
        }
        tell(LISTENER, &slot.in_use(), now_s());
        Ok(slot)
    }

    /// Checks that nodes with the same CAs would accept these certificates now.
    pub fn check(paths: &CertificatePaths, certificates: &Certificates) -> anyhow::Result<()> {
        let CertificatePaths { ca, cert, .. } = paths;
        Validity::of(cert, &certificates.chain)?.check_now()?;
        setup::verify(certificates).with_context(|| {
            format!(
                "the certificate in {} cannot be verified with the CA in {}",
                cert.display(),
                ca.display()
            )
        })
    }
}

impl Reload for LinkTls {
    fn listener(&self) -> &'static str {
        LISTENER
    }

    fn reload(&self) -> anyhow::Result<()> {
        let certificates = Certificates::load(&self.paths)?;
        (self.is_ours)(&certificates)?;
        let in_use = InUse::of(&self.paths, &certificates)?;
        Self::check(&self.paths, &certificates)?;
        self.endpoint
            .renew(&certificates)
            .with_context(|| format!("cannot use the certificate in {}", self.paths.cert.display()))?;
        self.in_use.store(Arc::new(in_use));
        tell(LISTENER, &self.in_use(), now_s());
        Ok(())
    }

    fn in_use(&self) -> Vec<Validity> {
        vec![self.in_use.load().own.clone()]
    }

    fn authorities(&self) -> Vec<Validity> {
        self.in_use.load().authorities.clone()
    }
}

impl fmt::Debug for LinkTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LinkTls").field("paths", &self.paths).finish_non_exhaustive()
    }
}
