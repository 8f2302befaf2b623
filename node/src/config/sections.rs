//! The sections of the configuration with their defaults, except `[mqtt]`.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use cluster_proto::limits;
use net::{
    pem::CaSource,
    pki::{self, IdentityDir},
};

use super::{API_PORT, ByteSize, DATA_DIR, HTTP_PORT, LINK_PORT, LogFormat, LogLevel, Roles, everywhere};

/// `[node]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Node {
    pub id: u64,
    pub roles: Roles,
    pub data_dir: PathBuf,
}

impl Default for Node {
    fn default() -> Self {
        Self { id: 0, roles: Roles { control: true, edge: true }, data_dir: DATA_DIR.into() }
    }
}

/// `[cluster]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Cluster {
    pub name: String,
    pub seeds: Vec<String>,
    pub control_api: Vec<String>,
    pub advertise_link: Option<String>,
    pub advertise_api: Option<String>,
    pub advertise_mqtt: Option<String>,
    pub advertise_tls: Option<String>,
    pub advertise_ws: Option<String>,
    pub advertise_wss: Option<String>,
    pub share_settings: bool,
    pub hold_level: bool,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            name: "carillon".to_owned(),
            seeds: Vec::new(),
            control_api: Vec::new(),
            advertise_link: None,
            advertise_api: None,
            advertise_mqtt: None,
            advertise_tls: None,
            advertise_ws: None,
            advertise_wss: None,
            share_settings: true,
            hold_level: false,
        }
    }
}

/// `[link]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Link {
    pub address: SocketAddr,
}

impl Default for Link {
    fn default() -> Self {
        Self { address: everywhere(LINK_PORT) }
    }
}

/// `[api]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Api {
    pub address: SocketAddr,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    pub unavailable_until_added: bool,
    pub merge_pushes: bool,
}

impl Default for Api {
    fn default() -> Self {
        Self {
            address: everywhere(API_PORT),
            tls_cert: None,
            tls_key: None,
            unavailable_until_added: true,
            merge_pushes: true,
        }
    }
}

/// `[console]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Console {
    pub enabled: bool,
    pub address: Option<SocketAddr>,
}

impl Default for Console {
    fn default() -> Self {
        Self { enabled: true, address: None }
    }
}

/// `[drain]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Drain {
    pub notice: Duration,
    pub stop_within: Duration,
}

impl Default for Drain {
    fn default() -> Self {
        Self { notice: Duration::from_secs(5), stop_within: Duration::from_secs(60) }
    }
}

/// `[http]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Http {
    pub address: SocketAddr,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    pub token_file: Option<PathBuf>,
}

impl Default for Http {
    fn default() -> Self {
        Self { address: everywhere(HTTP_PORT), tls_cert: None, tls_key: None, token_file: None }
    }
}

/// `[health]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Health {
    pub backup_age_max: Duration,
    pub token_notice: Duration,
    pub lost_edge_retention: Duration,
    pub probes: bool,
}

impl Default for Health {
    fn default() -> Self {
        let day = Duration::from_secs(24 * 3_600);
        Self { backup_age_max: 2 * day, token_notice: 7 * day, lost_edge_retention: day, probes: true }
    }
}

/// `[traces]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Traces {
    pub endpoint: Option<String>,
    pub ca: Option<PathBuf>,
    pub sample: f64,
}

impl Default for Traces {
    fn default() -> Self {
        Self { endpoint: None, ca: None, sample: 0.01 }
    }
}

/// `[tls]`: the identity of the node. Paths.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Tls {
    pub ca: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub watch: bool,
    pub renew: bool,
    pub lifetime: Duration,
}

impl Default for Tls {
    fn default() -> Self {
        Self { ca: None, cert: None, key: None, watch: false, renew: false, lifetime: pki::LIFETIME_DEFAULT }
    }
}

impl Tls {
    /// The directory of the node's certificates, if the node renews them.
    pub fn identity_dir(&self) -> Option<IdentityDir> {
        self.cert.as_ref().filter(|_| self.renew)?.parent().map(IdentityDir::new)
    }
}

/// `[raft]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Raft {
    pub heartbeat: Duration,
    pub election_timeout_min: Duration,
    pub election_timeout_max: Duration,
    pub snapshot_every: u64,
    pub log_keep: u64,
    pub compress_batches: bool,
}

impl Default for Raft {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(50),
            election_timeout_min: Duration::from_millis(300),
            election_timeout_max: Duration::from_millis(400),
            snapshot_every: 500_000,
            log_keep: 100_000,
            compress_batches: true,
        }
    }
}

/// `[push]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Push {
    pub ttl_default: Duration,
    pub ttl_max: Duration,
    pub owed_per_terminal_max: usize,
    pub retention: Duration,
    pub publish_retention: Option<Duration>,
}

impl Default for Push {
    fn default() -> Self {
        Self {
            ttl_default: limits::PUSH_TTL_DEFAULT,
            ttl_max: limits::PUSH_TTL_MAX,
            owed_per_terminal_max: limits::OWED_PER_TERMINAL_MAX,
            retention: Duration::from_secs(7 * 86_400),
            publish_retention: None,
        }
    }
}

/// `[receipts]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Receipts {
    pub retention: Duration,
    pub bytes_max: ByteSize,
}

impl Default for Receipts {
    fn default() -> Self {
        Self { retention: Duration::from_secs(72 * 3_600), bytes_max: ByteSize::mib(1_024) }
    }
}

/// `[webhook]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Webhook {
    pub ca: Option<CaSource>,
    pub allow_http: bool,
    pub allow_hosts: Vec<String>,
    pub timeout: Duration,
    pub retry_min: Duration,
    pub retry_max: Duration,
    pub split_failing: bool,
}

impl Default for Webhook {
    fn default() -> Self {
        Self {
            ca: None,
            allow_http: false,
            allow_hosts: Vec::new(),
            timeout: Duration::from_secs(10),
            retry_min: Duration::from_secs(1),
            retry_max: Duration::from_secs(300),
            split_failing: true,
        }
    }
}

/// `[wake]`.
#[derive(Clone, Debug, PartialEq, Default)]
#[allow(missing_docs)]
pub struct Wake {
    pub allow_networks: Vec<String>,
    pub ca: Option<CaSource>,
    pub key_file: Option<PathBuf>,
    pub leader_only: bool,
    pub collapse_visible: bool,
    pub fcm_url: Option<String>,
    pub apns_url: Option<String>,
}

impl Wake {
    /// Returns the options for calling push services, or an error if a network is malformed.
    pub fn options(&self) -> anyhow::Result<wake::Options> {
        let Self { allow_networks, ca, key_file, collapse_visible, fcm_url, apns_url, .. } = self.clone();
        let network = |text: &String| {
            text.parse::<wake::Network>()
                .map_err(|why| anyhow::anyhow!("`wake.allow_networks` has {text:?}: {why}"))
        };
        let allow_networks = allow_networks.iter().map(network).collect::<Result<_, _>>()?;
        Ok(wake::Options { allow_networks, ca, key_file, collapse_visible, fcm_url, apns_url })
    }
}

/// `[storage]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Storage {
    pub disk_reserve: ByteSize,
    pub cache: ByteSize,
}

impl Default for Storage {
    fn default() -> Self {
        Self { disk_reserve: ByteSize::mib(512), cache: ByteSize::mib(64) }
    }
}

/// `[log]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Log {
    pub level: LogLevel,
    pub format: LogFormat,
}

impl Default for Log {
    fn default() -> Self {
        Self { level: LogLevel("info".to_owned()), format: LogFormat::Text }
    }
}
