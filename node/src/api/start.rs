//! Starts and stops the API of a node, from its config.

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::Context as _;
use cluster_proto::{NodeId, link::NodeAddresses};
use net::{
    Certificates,
    certs::CertificatePaths,
    level::ToldLevel,
    pem::Pair,
    tls::{Loaded, Reload, TlsSlot, Validity},
    tokens::Keyring,
};
use tokio::{
    net::TcpListener,
    sync::{oneshot, watch},
    task::JoinHandle,
};

use super::{
    Control, Gate,
    auth::{Clock as _, SystemClock},
    channels::Channels,
    cluster,
    door::Door,
    forward::{Remote, Target},
    listener,
    older::Older,
    server::{Bound, ServerTls, Services, follow},
};
use crate::{
    config::{self, Config},
    telemetry::Health,
};

/// How long calls in flight may take to finish when the node stops; streams that watch would never end.
const STOP_WITHIN: Duration = Duration::from_secs(3);
/// Between two tries to found a cluster.
const FOUND_PAUSE: Duration = Duration::from_millis(50);
const FOUND_WITHIN: Duration = Duration::from_secs(15);

/// What the listener demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// TLS.
    Cluster,
    /// In clear: `carillon dev`.
    Dev,
}

/// A running API.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    tls: Option<Arc<dyn Reload>>,
    stop: oneshot::Sender<()>,
    serving: JoinHandle<()>,
    following: Option<JoinHandle<()>>,
}

impl Server {
    /// Listens on `api.address` and serves. `control` is absent on a node without the control role, which passes
    /// every call on; `told` is what its edge hears.
    pub async fn start<C: Control>(
        config: &Config,
        mode: Mode,
        keyring: Keyring,
        health: Health,
        control: Option<(C, crate::webhook::WebhookStates)>,
        told: ToldLevel,
        connections_max: usize,
    ) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(config.api.address).await;
        let listener = listener.with_context(|| config::explain_bind("api.address", config.api.address))?;
        let (control, deliveries) = control.unzip();
        let address = listener.local_addr()?;
        let tls = match mode {
            Mode::Cluster => Some(Arc::new(Certified::new(CertificateFiles::of(config)?)?)),
            Mode::Dev => None,
        };
        let slot = tls.as_ref().map(|tls| Arc::clone(&tls.slot));
        let channels = tls.as_ref().map_or_else(|| Channels::new(None), |tls| tls.channels.clone());
        let (target, watched) = watch::channel(first_target(config, control.is_some()));
        let gate = Gate::new(keyring);
        let following = control.clone().map(|control| tokio::spawn(follow(control, target)));
        let older = match control.clone() {
            Some(control) => Older::new(move || Some(control.level())),
            None => Older::told(told),
        };
        let allow_http = config.webhook.allow_http;
        let services = control.zip(deliveries).map(|(control, deliveries)| Services {
            deliveries,
            ..Services::new(control, gate.clone(), config.push.ttl_max).allowing_http(allow_http)
        });
        let bound =
            Bound::new(Door::new(listener, connections_max), slot, channels, gate, watched, health, older);
        let (stop, stopped) = oneshot::channel::<()>();
        let serving = tokio::spawn(async move {
            let stopped = async {
                // A dropped sender means the same.
                let _ = stopped.await;
            };
            if let Err(error) = bound.serve(services, stopped).await {
                tracing::error!(%error, "the API stopped");
            }
        });
        Ok(Self { address, tls: tls.map(|tls| tls as Arc<dyn Reload>), stop, serving, following })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its certificates; none in `dev`.
    pub fn tls(&self) -> Option<Arc<dyn Reload>> {
        self.tls.clone()
    }

    /// Accepts nothing new and lets calls in flight finish for a while. Those that last longer end with the process, and hold
    /// up nobody until then.
    pub async fn stop(self) {
        let Self { stop, mut serving, following, .. } = self;
        // Nobody to tell: it has ended by itself.
        let _ = stop.send(());
        if tokio::time::timeout(STOP_WITHIN, &mut serving).await.is_err() {
            tracing::info!("calls in flight are not waited for any more");
            serving.abort();
        }
        if let Some(following) = following {
            following.abort();
        }
    }
}

/// For `carillon dev`: founds a cluster of this node unless it is founded. Answers a fresh admin token at every start,
/// so that a lost or expired one does not matter.
pub async fn found_alone<C: Control>(control: &C, addresses: NodeAddresses) -> anyhow::Result<String> {
    let own: (NodeId, NodeAddresses) = (control.own().0, addresses);
    let deadline = tokio::time::Instant::now() + FOUND_WITHIN;
    loop {
        let now_s = SystemClock.now_ms() / 1_000;
        if let Some(key) = control.signing_key() {
            return cluster::admin_token(&key, now_s).context("issue the admin token");
        }
        match cluster::found(control, vec![own.clone()], now_s).await {
            Ok(token) => return Ok(token),
            Err(status) if tokio::time::Instant::now() >= deadline => {
                anyhow::bail!("found the cluster: {}", status.message());
            }
            Err(status) => tracing::debug!(why = status.message(), "found the cluster: again"),
        }
        tokio::time::sleep(FOUND_PAUSE).await;
    }
}

/// Until the group tells: a control node knows no leader yet, another one never will by itself.
fn first_target(config: &Config, has_control: bool) -> Target {
    if has_control {
        return Target::Nowhere;
    }
    Target::Any(config.cluster.control_api.iter().map(|api| Remote { api: api.clone() }).collect())
}

/// What the API shows those who call it, and other nodes to which it passes calls on.
#[derive(Debug)]
struct Certified {
    files: Arc<CertificateFiles>,
    slot: Arc<TlsSlot>,
    channels: Channels,
}

impl Certified {
    fn new(files: CertificateFiles) -> anyhow::Result<Self> {
        let (tls, _) = files.read()?;
        let files = Arc::new(files);
        let read = Arc::clone(&files);
        let slot = TlsSlot::new("api", move || read.load())?;
        Ok(Self { files, slot, channels: Channels::new(Some(&tls)) })
    }
}

impl Reload for Certified {
    fn listener(&self) -> &'static str {
        self.slot.listener()
    }

    fn reload(&self) -> anyhow::Result<()> {
        let (tls, _) = self.files.read()?;
        self.slot.reload()?;
        self.channels.renew(&tls);
        Ok(())
    }
}

/// Where the certificates of the API lie.
#[derive(Debug)]
struct CertificateFiles {
    node: CertificatePaths,
    public: Option<(PathBuf, PathBuf)>,
}

impl CertificateFiles {
    fn of(config: &Config) -> anyhow::Result<Self> {
        let node = CertificatePaths {
            ca: config.tls.ca.clone().context("tls.ca is not set")?,
            cert: config.tls.cert.clone().context("tls.cert is not set")?,
            key: config.tls.key.clone().context("tls.key is not set")?,
        };
        Ok(Self { node, public: config.api.tls_cert.clone().zip(config.api.tls_key.clone()) })
    }

    fn read(&self) -> anyhow::Result<(ServerTls, Vec<Validity>)> {
        let node = Certificates::load(&self.node)?;
        let mut certificates = vec![Pair::read(&self.node.cert, &self.node.key)?.validity];
        let mut public = None;
        if let Some((cert, key)) = &self.public {
            let pair = Pair::read(cert, key)?;
            certificates.push(pair.validity);
            public = Some((pair.cert_text.into_bytes(), pair.key_text.into_bytes()));
        }
        let tls = ServerTls { ca: node.ca_pem, node_cert: node.cert_pem, node_key: node.key_pem, public };
        Ok((tls, certificates))
    }

    fn load(&self) -> anyhow::Result<Loaded> {
        let (tls, certificates) = self.read()?;
        Ok(Loaded { config: listener::config(&tls)?, certificates })
    }
}
