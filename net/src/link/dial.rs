//! How an edge opens a link.

use std::{fmt, sync::Arc};

use anyhow::Result;

use super::streams::{self, LinkStreams};
use crate::{Endpoint, alpn::Alpn};

/// How control nodes are reached.
#[derive(Clone)]
pub struct Dialler {
    endpoint: Endpoint,
    own: Option<Own>,
}

/// The control role in this process.
#[derive(Clone)]
struct Own {
    address: String,
    open: Arc<dyn Fn() -> LinkStreams + Send + Sync>,
}

impl Dialler {
    /// At `address`, which is this node's own, `open` is called instead: see [`super::local`].
    pub fn with_own(
        endpoint: Endpoint,
        address: String,
        open: impl Fn() -> LinkStreams + Send + Sync + 'static,
    ) -> Self {
        Self { endpoint, own: Some(Own { address, open: Arc::new(open) }) }
    }

    /// Dials and opens every stream.
    pub async fn open(&self, address: &str) -> Result<LinkStreams> {
        match &self.own {
            Some(own) if own.address == address => Ok((own.open)()),
            _ => streams::over(self.endpoint.connect(address, Alpn::Link).await?).await,
        }
    }
}

impl From<Endpoint> for Dialler {
    fn from(endpoint: Endpoint) -> Self {
        Self { endpoint, own: None }
    }
}

impl fmt::Debug for Dialler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = self.own.as_ref().map(|own| &own.address);
        f.debug_struct("Dialler").field("own", &own).finish_non_exhaustive()
    }
}
