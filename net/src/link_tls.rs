//! The certificate that nodes show each other, read again while the node runs.

use std::fmt;

use anyhow::Context as _;

use crate::{
    Endpoint,
    certs::{CertificatePaths, Certificates},
    setup,
    tls::{Reload, Validity, tell},
    validity::now_s,
};

/// Its name in metrics and logs.
const LISTENER: &str = "link";

type IsOurs = dyn Fn(&Certificates) -> anyhow::Result<()> + Send + Sync;

/// See the module.
pub struct LinkTls {
    endpoint: Endpoint,
    paths: CertificatePaths,
    is_ours: Box<IsOurs>,
}

impl LinkTls {
    /// Of an endpoint that has begun with `certificates`, from these files; `is_ours` refuses those of another node. What
    /// others will refuse is shown all the same, with a warning: it may be their clocks that are wrong.
    pub fn new(
        endpoint: Endpoint,
        paths: CertificatePaths,
        certificates: &Certificates,
        is_ours: impl Fn(&Certificates) -> anyhow::Result<()> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let slot = Self { endpoint, paths, is_ours: Box::new(is_ours) };
        let validity = Validity::of(&slot.paths.cert, &certificates.chain)?;
        if let Err(error) = Self::check(&slot.paths, certificates) {
            tracing::warn!(listener = LISTENER, "other nodes will refuse this one: {error:#}");
        }
        tell(LISTENER, &[validity], now_s());
        Ok(slot)
    }

    /// Whether other nodes take them now.
    pub fn check(paths: &CertificatePaths, certificates: &Certificates) -> anyhow::Result<()> {
        let CertificatePaths { ca, cert, .. } = paths;
        Validity::of(cert, &certificates.chain)?.check_now()?;
        setup::verify(certificates)
            .with_context(|| format!("{} does not fit {}", cert.display(), ca.display()))
    }
}

impl Reload for LinkTls {
    fn listener(&self) -> &'static str {
        LISTENER
    }

    fn reload(&self) -> anyhow::Result<()> {
        let certificates = Certificates::load(&self.paths)?;
        (self.is_ours)(&certificates)?;
        let validity = Validity::of(&self.paths.cert, &certificates.chain)?;
        Self::check(&self.paths, &certificates)?;
        self.endpoint.renew(&certificates).with_context(|| format!("use {}", self.paths.cert.display()))?;
        tell(LISTENER, &[validity], now_s());
        Ok(())
    }
}

impl fmt::Debug for LinkTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LinkTls").field("paths", &self.paths).finish_non_exhaustive()
    }
}
