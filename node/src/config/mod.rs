//! The configuration of a node: a TOML file, overridden by environment variables and validated once at start. The
//! module `shared` adds the cluster's settings while the node runs.
//!
//! ```text
//!  defaults ──► carillon.toml ──► CARILLON_SECTION__KEY ──► validate ──► Config
//! ```
//! [`Config::default`] holds all defaults, and the module `options` lists all settings. `make reference` generates
//! `docs/carillon.example.toml` and `docs/reference/configuration.md` from both.

mod acme;
mod advertised;
mod backup;
mod dev;
mod egress;
mod env;
mod file;
mod mqtt;
mod options;
mod print;
mod rules;
mod scope;
mod sections;
mod shared;
mod suggest;
mod validate;
mod value;

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
};

use cluster_proto::{NodeId, link::NodeAddresses};

pub use self::{
    acme::Acme,
    backup::Backup,
    dev::DevOptions,
    egress::Egress,
    env::variables,
    mqtt::Mqtt,
    options::{SettingInfo, settings},
    print::{changed_without_texts, example, print, value_of},
    rules::normalised,
    scope::{Scope, Users},
    sections::{
        Api, Cluster, Console, Drain, Health, Http, Link, Log, Node, Push, Raft, Receipts, Storage, Tls,
        Traces, Wake, Webhook,
    },
    shared::{HISTORY_KEYS, Missing, RETENTION, history_kept, is_fingerprint, scope_of, shown},
    validate::{Purpose, explain_bind},
    value::{
        ByteSize, CertificatePair, ClientAuth, ClientIdentity, ProxyProtocol, parse_duration, parse_size,
        print_duration, print_size,
    },
};

/// Where `carillon dev` and `carillon node` keep the admin token that they make, inside the data directory.
pub const ADMIN_TOKEN_FILE: &str = "admin.token";
/// Default data directory.
pub const DATA_DIR: &str = "carillon-data";
/// Default MQTT port.
pub const MQTT_PORT: u16 = 1883;
/// Default port of MQTT over WebSocket.
pub const WS_PORT: u16 = 8083;
/// Default gRPC port.
pub const API_PORT: u16 = 7400;
/// Default link port (UDP).
pub const LINK_PORT: u16 = 7401;
/// Default HTTP port.
pub const HTTP_PORT: u16 = 7480;

/// The configuration of a node. The module `options` describes each setting.
#[derive(Clone, Debug, PartialEq, Default)]
#[allow(missing_docs)]
pub struct Config {
    pub node: Node,
    pub cluster: Cluster,
    pub link: Link,
    pub api: Api,
    pub console: Console,
    pub mqtt: Mqtt,
    pub drain: Drain,
    pub http: Http,
    pub health: Health,
    pub traces: Traces,
    pub tls: Tls,
    pub acme: Acme,
    pub raft: Raft,
    pub push: Push,
    pub receipts: Receipts,
    pub webhook: Webhook,
    pub wake: Wake,
    pub egress: Egress,
    pub storage: Storage,
    pub backup: Backup,
    pub log: Log,
    origins: Origins,
}

/// Where each setting that is not a default was found: `carillon.toml:7`, or the name of a variable.
#[derive(Clone, Debug, Default)]
struct Origins(BTreeMap<&'static str, String>);

impl PartialEq for Origins {
    /// Origins do not count when configurations are compared.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// What a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Roles {
    pub control: bool,
    pub edge: bool,
}

/// A level or filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLevel(pub String);

/// How log lines look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One object per line.
    Json,
}

/// All problems of a configuration.
#[derive(Debug, thiserror::Error)]
pub struct ConfigError(Vec<Problem>);

/// One thing that is wrong, and what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem(String);

impl Config {
    /// Reads, overrides and checks the config for `purpose`; `path` absent: defaults and environment only.
    pub fn load(
        path: Option<&Path>,
        variables: impl Iterator<Item = (String, String)>,
        purpose: Purpose,
    ) -> Result<Self, ConfigError> {
        let text = match path {
            Some(path) => Some((path, carillon_text::read(path).map_err(|e| cannot_read(path, &e))?)),
            None => None,
        };
        let mut found = match &text {
            Some((path, text)) => file::settings(path, text).map_err(|problem| ConfigError(vec![problem]))?,
            None => Vec::new(),
        };
        found.extend(env::settings(variables));
        let config = Self::default().with(&found)?;
        let problems = validate::problems(&config, purpose);
        if problems.is_empty() { Ok(config) } else { Err(ConfigError(problems)) }
    }

    /// Parses the text of a configuration file, without variables and without checking the whole.
    pub fn from_text(text: &str) -> Result<Self, ConfigError> {
        let found =
            file::settings(Path::new("carillon.toml"), text).map_err(|problem| ConfigError(vec![problem]))?;
        Self::default().with(&found)
    }

    /// The node's id. An edge that is given none takes it from its address.
    pub fn node_id(&self) -> NodeId {
        match self.node.id {
            0 => net::Identity::id_at(&self.advertised().link),
            id => NodeId(id),
        }
    }

    /// Where others reach this node: what is advertised, or else the listeners.
    pub fn advertised(&self) -> NodeAddresses {
        let or = |advertised: &Option<String>, listener: SocketAddr| {
            advertised.clone().unwrap_or_else(|| reachable(listener).to_string())
        };
        let mqtt = self.mqtt_listener();
        NodeAddresses {
            link: or(&self.cluster.advertise_link, self.link.address),
            api: or(&self.cluster.advertise_api, self.api.address),
            mqtt: mqtt.map(|(_, address)| or(&self.cluster.advertise_mqtt, address)).unwrap_or_default(),
        }
    }

    /// Returns the listener that is advertised to terminals: the first enabled one, in the order of the settings.
    fn mqtt_listener(&self) -> Option<(&'static str, SocketAddr)> {
        self.mqtt.listeners().next().filter(|_| self.node.roles.edge)
    }

    /// Where a setting was found; `None`: nobody set it.
    pub fn origin_of(&self, key: &str) -> Option<&str> {
        self.origins.0.get(key).map(String::as_str)
    }

    fn with(self, found: &[file::RawSetting]) -> Result<Self, ConfigError> {
        let mut config = self;
        let mut problems = Vec::new();
        for setting in found {
            match options::find(&setting.key) {
                None => problems.push(unknown(setting)),
                Some(option) => {
                    config.origins.0.insert(option.key, setting.origin.clone());
                    if let Err(expected) = (option.set)(&mut config, &setting.raw) {
                        problems.push(Problem(format!("`{}` at {} {expected}", setting.key, setting.origin)));
                    }
                }
            }
        }
        if problems.is_empty() { Ok(config) } else { Err(ConfigError(problems)) }
    }
}

impl Problem {
    fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

impl ConfigError {
    /// What is wrong, one by one.
    pub fn problems(&self) -> &[Problem] {
        &self.0
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, problem) in self.0.iter().enumerate() {
            if i > 0 {
                writeln!(f)?;
            }
            f.write_str(&problem.0)?;
        }
        Ok(())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn everywhere(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)
}

/// "Every address" is none that anybody can connect to; on one machine, this one is.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    address
}

fn cannot_read(path: &Path, error: &std::io::Error) -> ConfigError {
    ConfigError(vec![Problem(format!(
        "cannot read the config file {}: {error}; `carillon config example` prints one to start from",
        path.display()
    ))])
}

fn unknown(setting: &file::RawSetting) -> Problem {
    let from_env = env::variable(&setting.key) == setting.origin;
    let name =
        if from_env { setting.origin.clone() } else { format!("`{}` at {}", setting.key, setting.origin) };
    let hint = match suggest::nearest(&setting.key) {
        Some(known) if from_env => format!("; did you mean {}?", env::variable(known)),
        Some(known) => format!("; did you mean `{known}`?"),
        None => "; `carillon config example` prints all keys".to_owned(),
    };
    let kind = if from_env { "unknown variable" } else { "unknown key" };
    Problem(format!("{kind} {name}{hint}"))
}

#[cfg(test)]
mod tests;
