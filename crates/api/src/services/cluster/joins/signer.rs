//! Gives calls access to this node's issuer, and bounds the work that unauthenticated callers can cause.

use std::{sync::Arc, time::Duration};

use cluster_proto::join::Digest;
use net::{
    certs::CertsError,
    pem::Authorities,
    pki::{self, IdentityDir, Issuer},
};
use tokio::{sync::Semaphore, task::spawn_blocking, time::timeout};
use tonic::Status;

use crate::{forward::channels::Channels, reason::Reason, services::Services, status};

const WAIT_MAX: Duration = Duration::from_secs(5);
/// The most joins with a token that this node does not know that are passed to the leader at a time.
const UNVERIFIED_MAX: usize = 4;

/// What a node needs to serve joins and renewals.
#[derive(Debug)]
pub(crate) struct Signer {
    directory: IdentityDir,
    /// All parsing, verifying and signing shares one thread.
    thread: Arc<Semaphore>,
    /// The lifetime of node certificates.
    pub(super) lifetime: Duration,
    pub(super) channels: Channels,
    pub(super) unverified: Semaphore,
}

impl Services {
    /// Lets the services sign certificates of the given lifetime with the issuer in a directory.
    pub(crate) fn with_issuer(self, issuer: Option<(IdentityDir, Duration)>, channels: Channels) -> Self {
        let signer = issuer.map(|(directory, lifetime)| {
            let (thread, unverified) = (Arc::new(Semaphore::new(1)), Semaphore::new(UNVERIFIED_MAX));
            Arc::new(Signer { directory, thread, lifetime, channels, unverified })
        });
        Self { signer, ..self }
    }

    pub(super) fn signer(&self) -> Result<&Signer, Status> {
        if self.group().was_removed() {
            return Err(removed(self.group().own().0));
        }
        self.signer.as_deref().ok_or_else(|| {
            Reason::NoIssuer.status(format!(
                "node {} was not created by `carillon setup` or `carillon join`, and cannot issue certificates: \
                 join through a node that was, or add nodes with `carillon certs node` and `carillon cluster add`",
                self.group().own().0
            ))
        })
    }

    /// Returns the pin for a new token. A manually added node may lead a cluster whose other nodes serve joins.
    pub(super) async fn token_pin(&self) -> Result<Digest, Status> {
        match &self.listeners {
            Some(listeners) if self.signer.is_none() && self.tables.joins().is_some() => {
                pki::pin(&listeners.channels.ca_pem()).map_err(|_| {
                    Reason::NoIssuer.status(
                        "the leader has no issuer and trusts several CAs: finish the rotation of the CA, or transfer \
                         the leadership to a node that has joined",
                    )
                })
            }
            _ => self.signer()?.pin().await,
        }
    }
}

impl Signer {
    /// Runs `work` with the issuer, which is read each time because an operator may replace it.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Issuer) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let Ok(Ok(turn)) = timeout(WAIT_MAX, Arc::clone(&self.thread).acquire_owned()).await else {
            return Err(busy());
        };
        let directory = self.directory.clone();
        let done = spawn_blocking(move || {
            let _turn = turn;
            let issuer = directory.issuer().map_err(unusable)?.ok_or_else(|| {
                Reason::NoIssuer.status(
                    "this node has no issuer to sign certificates with: use the address of another control node, \
                     or create an issuer with `carillon certs issuer`",
                )
            })?;
            work(&issuer)
        });
        done.await.map_err(|_| status::going_down())?
    }

    /// Returns the pin for a new token. A leader needs no issuer for that.
    async fn pin(&self) -> Result<Digest, Status> {
        let directory = self.directory.clone();
        let pin = spawn_blocking(move || match directory.issuer() {
            Ok(Some(issuer)) => pki::pin(issuer.ca_pem()),
            _ => pki::pin(&Authorities::read(&directory.node().ca)?.text),
        });
        pin.await.map_err(|_| status::going_down())?.map_err(unusable)
    }
}

pub(super) fn removed(node: cluster_proto::NodeId) -> Status {
    Reason::NoIssuer.status(format!(
        "node {node} was removed from the cluster, and issues no certificates: use the address of another control node"
    ))
}

pub(super) fn busy() -> Status {
    Reason::TooManyCalls.status("this node is serving too many joins and renewals: try again")
}

/// The error names files, so an unauthenticated caller does not get it.
pub(super) fn unusable(error: CertsError) -> Status {
    tracing::debug!(%error, "failed to use this node's issuer");
    Reason::NoIssuer.status(
        "this node cannot use its issuer: run `carillon doctor`, or use the address of another control node",
    )
}
