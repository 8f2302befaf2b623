//! Opens an edge's link to a control node: over QUIC, or through channels if the control role runs in the same process.

use std::{fmt, sync::Arc};

use anyhow::{Result, ensure};
use cluster_proto::Level;

use super::streams::{self, LinkStreams};
use crate::{Endpoint, alpn::Alpn};

/// Opens links to control nodes.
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
    reached: Arc<dyn Fn() -> Level + Send + Sync>,
    may_dial: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl Dialler {
    /// For `address`, the node's own, `open` is called instead of dialling (see [`super::local`]). `reached` returns
    /// the level of the node's tables, and `may_dial` whether another address can belong to its cluster.
    pub fn with_own(
        endpoint: Endpoint,
        address: String,
        open: impl Fn() -> LinkStreams + Send + Sync + 'static,
        reached: impl Fn() -> Level + Send + Sync + 'static,
        may_dial: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Self {
        let own =
            Own { address, open: Arc::new(open), reached: Arc::new(reached), may_dial: Arc::new(may_dial) };
        Self { endpoint, own: Some(own) }
    }

    /// Connects to `address` and opens the link's streams.
    pub async fn open(&self, address: &str) -> Result<LinkStreams> {
        if let Some(own) = self.own.as_ref().filter(|own| own.address == address) {
            return Ok((own.open)());
        }
        ensure!(
            self.own.as_ref().is_none_or(|own| (own.may_dial)(address)),
            "{address} is not a member of this node's cluster, which runs alongside the cluster that it was \
             restored from"
        );
        // Health: reported as `Kind::Link`.
        let connection = self.endpoint.connect(address, Alpn::Link).await?;
        // Such a node can lead only the cluster that this one was restored from: the first release cannot be fenced.
        ensure!(
            self.own.as_ref().is_none_or(|own| connection.level >= (own.reached)()),
            "{address} runs release {}, which is too old for the level of this node's cluster",
            connection.level.version()
        );
        streams::over(connection).await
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
