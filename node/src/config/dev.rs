//! The configuration of `carillon dev`, from its flags and the environment.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use super::{
    API_PORT, Config, ConfigError, DATA_DIR, HTTP_PORT, LINK_PORT, MQTT_PORT, Problem, Purpose, WS_PORT, env,
    file, validate,
};

/// The flags of `carillon dev`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DevOptions {
    /// Instead of `./carillon-data`.
    pub data_dir: Option<PathBuf>,
    /// MQTT listener.
    pub mqtt: Option<SocketAddr>,
    /// MQTT over WebSocket.
    pub ws: Option<SocketAddr>,
    /// gRPC listener.
    pub api: Option<SocketAddr>,
    /// HTTP listener.
    pub http: Option<SocketAddr>,
    /// Link listener.
    pub link: Option<SocketAddr>,
    /// Let MQTT clients in without credentials.
    pub anonymous: bool,
}

impl Config {
    /// The config of `carillon dev`: node 1 with both roles, reachable from this machine only unless told otherwise.
    pub fn dev(options: &DevOptions) -> Self {
        let here = |port| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port);
        let mut config = Self::default();
        config.node.id = 1;
        config.health.backup_age_max = std::time::Duration::ZERO;
        config.node.data_dir = options.data_dir.clone().unwrap_or_else(|| DATA_DIR.into());
        config.mqtt.address = Some(options.mqtt.unwrap_or(here(MQTT_PORT)));
        // A second `carillon dev` on this machine is given another MQTT port, and must not fail on the WebSocket port.
        config.mqtt.ws_address = options.ws.or(options.mqtt.is_none().then_some(here(WS_PORT)));
        config.mqtt.anonymous = options.anonymous;
        config.api.address = options.api.unwrap_or(here(API_PORT));
        config.http.address = options.http.unwrap_or(here(HTTP_PORT));
        config.link.address = options.link.unwrap_or(here(LINK_PORT));
        config
    }

    /// Like [`Self::dev`], with these environment variables applied. A variable that cannot be applied is an error.
    pub fn dev_with(
        options: &DevOptions,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let found = env::settings(variables);
        let config = Self::dev(options).with(&found)?;
        let mut problems = validate::problems(&config, Purpose::Print);
        let plain = Self::dev(options);
        for file::RawSetting { key, origin, .. } in &found {
            let overrules = match key.as_str() {
                "node.id"
                | "node.roles"
                | "cluster.seeds"
                | "cluster.control_api"
                | "api.tls_cert"
                | "api.tls_key"
                | "tls.ca"
                | "tls.cert"
                | "tls.renew"
                | "tls.key" => {
                    problems.push(Problem(format!(
                        "`carillon dev` runs a single node with its own certificates, and cannot apply {origin}: \
                         unset it, or run `carillon node`"
                    )));
                    continue;
                }
                "node.data_dir" => options.data_dir.is_some() && config.node.data_dir != plain.node.data_dir,
                "mqtt.address" => options.mqtt.is_some() && config.mqtt.address != plain.mqtt.address,
                "mqtt.ws_address" => options.ws.is_some() && config.mqtt.ws_address != plain.mqtt.ws_address,
                "mqtt.anonymous" => options.anonymous && !config.mqtt.anonymous,
                "api.address" => options.api.is_some_and(|typed| typed != config.api.address),
                "http.address" => options.http.is_some_and(|typed| typed != config.http.address),
                "link.address" => options.link.is_some_and(|typed| typed != config.link.address),
                _ => false,
            };
            problems.extend(
                overrules.then(|| {
                    Problem(format!("{origin} contradicts a command line option: remove one of them"))
                }),
            );
        }
        if problems.is_empty() { Ok(config) } else { Err(ConfigError(problems)) }
    }
}
