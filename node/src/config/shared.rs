//! Combines a node's configuration with the cluster's settings, and reports what the node itself sets.
//!
//! ```text
//!  defaults ──► adopted from other nodes ──► `carillon cluster settings` ──► this node's file and variables
//! ```

use std::fmt;

use cluster_proto::settings::{
    CLIENT_CA, CLIENT_RULES, NodeSettings, SHARED_LEN_MAX, SettingValues, SharedSettings,
};
use sha2::{Digest as _, Sha256};

use super::{
    Config, Problem, Scope,
    options::{self, SETTINGS, Setting},
};

/// Stands for the value of a [`Scope::Private`] setting.
const IS_SET: &str = "(set)";
/// Begins a [`fingerprint`].
const FINGERPRINT: &str = "sha256:";
/// Longer values are shown and compared by their fingerprint.
const SHOWN_LEN_MAX: usize = 256;
/// A node reports only the fingerprint of a longer value, so the cluster cannot adopt that value.
const REPORTED_LEN_MAX: usize = SHARED_LEN_MAX / 4;

/// A setting of the node that its configuration lacks.
#[derive(Debug, PartialEq, Eq)]
pub struct Missing {
    /// `section.key`.
    pub key: &'static str,
    /// The other nodes' value as TOML, unless it is private.
    pub value: Option<String>,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "{} = {value}", self.key),
            None => f.write_str(self.key),
        }
    }
}

impl Config {
    /// Returns this configuration with the cluster's values for the keys that it does not set itself. Also returns the
    /// keys whose values this version cannot use, with the reasons.
    pub fn with_shared(&self, shared: &SharedSettings) -> (Self, Vec<(&'static str, Problem)>) {
        let mut config = self.clone();
        let mut problems = Vec::new();
        for setting in SETTINGS.iter().filter(|setting| matches!(setting.scope, Scope::Cluster(_))) {
            let key = setting.key;
            let Some(value) = self.inherited(key, shared) else { continue };
            if let Err(why) = (setting.set_shared)(&mut config, value) {
                problems.push((key, Problem(format!("the cluster's `{key}` {why}"))));
            }
        }
        (config, problems)
    }

    /// Returns the cluster's value of a setting, if this node uses it.
    pub fn inherited<'a>(&self, key: &str, shared: &'a SharedSettings) -> Option<&'a str> {
        if self.origin_of(key).is_some() {
            return None;
        }
        // What another node allows the clients of its CA could admit strangers under this node's CA.
        let is_for_other_ca = key.starts_with(CLIENT_RULES) && self.origin_of(CLIENT_CA).is_some();
        let adopted = || shared.adopted.get(key).filter(|_| self.cluster.share_settings && !is_for_other_ca);
        shared.set.get(key).or_else(adopted).map(String::as_str)
    }

    /// Returns what this node's file and variables set, for the leader. Reads the files of CA certificates.
    pub fn report(&self) -> Result<NodeSettings, String> {
        if !self.cluster.share_settings {
            return Ok(NodeSettings::default());
        }
        let mut values = SettingValues::new();
        for setting in self.compared().filter(|setting| self.origin_of(setting.key).is_some()) {
            let value = self.public_value(setting)?;
            let value = if value.len() > REPORTED_LEN_MAX { fingerprint(&value) } else { value };
            values.insert(setting.key.to_owned(), value);
        }
        Ok(NodeSettings { is_control: self.node.roles.control, is_edge: self.node.roles.edge, values })
    }

    /// Returns the settings that should be equal on all nodes with this node's roles. The values are TOML, as in the
    /// reports of older versions, except for private values and certificates.
    pub fn compared_values(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.compared().map(|setting| {
            let is_hidden = (setting.is_pem)() || matches!(setting.scope, Scope::Private(_));
            let value = match is_hidden.then(|| self.public_value(setting)) {
                None => (setting.get)(self),
                Some(Ok(value)) if value.is_empty() => "(not set)".to_owned(),
                Some(Ok(value)) => shown(&value),
                Some(Err(_)) => "(unreadable)".to_owned(),
            };
            (setting.key, value)
        })
    }

    /// Returns the keys whose value in this configuration overrides another value in `values`.
    pub fn overriding(&self, values: &SettingValues) -> Vec<&'static str> {
        let of_cluster = self.compared().filter(|setting| matches!(setting.scope, Scope::Cluster(_)));
        let own = of_cluster.filter(|setting| self.origin_of(setting.key).is_some());
        own.filter(|setting| self.differs(setting, values)).map(|setting| setting.key).collect()
    }

    /// Returns the node's settings that this configuration does not mention, although they have another value than
    /// the default in `values`.
    pub fn missing(&self, values: &SettingValues) -> Vec<Missing> {
        let of_node = self.compared().filter(|setting| !matches!(setting.scope, Scope::Cluster(_)));
        let silent =
            of_node.filter(|setting| self.cluster.share_settings && self.origin_of(setting.key).is_none());
        let missing = silent.filter(|setting| self.differs(setting, values)).map(|setting| {
            let mut other = Self::default();
            let value = values.get(setting.key).filter(|_| matches!(setting.scope, Scope::Alike(_)));
            let parsed = value.and_then(|value| (setting.set_shared)(&mut other, value).ok());
            Missing { key: setting.key, value: parsed.map(|()| (setting.get)(&other)) }
        });
        missing.collect()
    }

    fn differs(&self, setting: &Setting, values: &SettingValues) -> bool {
        values.get(setting.key).is_some_and(|value| self.public_value(setting).as_ref() != Ok(value))
    }

    fn compared(&self) -> impl Iterator<Item = &'static Setting> + use<> {
        let roles = self.node.roles;
        SETTINGS.iter().filter(move |setting| {
            setting.scope.users().is_some_and(|users| users.include(roles.control, roles.edge))
        })
    }

    fn public_value(&self, setting: &Setting) -> Result<String, String> {
        let value = (setting.get_shared)(self)?;
        let is_hidden = matches!(setting.scope, Scope::Private(_)) && !value.is_empty();
        Ok(if is_hidden { IS_SET.to_owned() } else { value })
    }
}

/// Returns the scope of a setting, unless this version does not know the key.
pub fn scope_of(key: &str) -> Option<Scope> {
    options::find(key).map(|setting| setting.scope)
}

/// The key of the setting that limits the history of pushes.
pub const RETENTION: &str = "push.retention";
/// The settings that limit how much history the leader keeps.
pub const HISTORY_KEYS: [&str; 4] =
    ["push.retention", "push.publish_retention", "receipts.retention", "receipts.bytes_max"];

/// Returns the milliseconds or bytes that one of the [`HISTORY_KEYS`] keeps with this value, or by default. Returns
/// `None` if the value is invalid or defers to another setting.
pub fn history_kept(key: &str, value: Option<&str>) -> Option<u64> {
    let mut config = Config::default();
    if let Some(value) = value {
        (options::find(key)?.set_shared)(&mut config, value).ok()?;
    }
    let time = match key {
        "push.retention" => config.push.retention,
        "push.publish_retention" => config.push.publish_retention?,
        "receipts.retention" => config.receipts.retention,
        "receipts.bytes_max" => return Some(config.receipts.bytes_max.0),
        _ => return None,
    };
    time.as_millis().try_into().ok()
}

/// Returns a value as it is shown and compared: a long value, such as a certificate, by its fingerprint.
pub fn shown(value: &str) -> String {
    if value.len() > SHOWN_LEN_MAX { fingerprint(value) } else { value.to_owned() }
}

/// Returns whether a value only stands for a longer one.
pub fn is_fingerprint(value: &str) -> bool {
    value.starts_with(FINGERPRINT)
}

fn fingerprint(value: &str) -> String {
    let digits: String = Sha256::digest(value)[..16].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{FINGERPRINT}{digits}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::{ClientAuth, ClientIdentity, Purpose};

    fn config(variables: &[(&str, &str)]) -> Config {
        let variables =
            variables.iter().map(|(key, value)| (crate::config::env::variable(key), (*value).to_owned()));
        Config::load(None, variables, Purpose::Print).unwrap()
    }

    fn values(pairs: &[(&str, &str)]) -> SettingValues {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_nodes_own_value_wins_over_a_set_one_and_that_over_an_adopted_one() {
        let shared = SharedSettings {
            set: values(&[("push.retention", "2s"), ("receipts.retention", "2s")]),
            adopted: values(&[
                ("push.retention", "3s"),
                ("receipts.retention", "3s"),
                ("webhook.timeout", "3s"),
            ]),
        };
        let (config, problems) = config(&[("push.retention", "1s")]).with_shared(&shared);
        assert_eq!(problems, []);
        assert_eq!(
            [config.push.retention, config.receipts.retention, config.webhook.timeout],
            [1, 2, 3].map(Duration::from_secs)
        );
    }

    #[test]
    fn the_cluster_changes_no_setting_of_the_node() {
        let pairs = values(&[
            ("mqtt.anonymous", "true"),
            ("wake.key_file", IS_SET),
            ("node.id", "9"),
            ("new.key", "1"),
        ]);
        let shared = SharedSettings { set: pairs.clone(), adopted: pairs };
        assert_eq!(config(&[]).with_shared(&shared), (Config::default(), Vec::new()));
    }

    #[test]
    fn a_node_with_its_own_client_ca_adopts_no_rule_that_was_meant_for_another() {
        let adopted =
            values(&[("mqtt.tls_client_auth", "optional"), ("mqtt.tls_client_identity", "common-name")]);
        let shared = SharedSettings { adopted, ..Default::default() };
        let own = config(&[(CLIENT_CA, "own.pem")]).with_shared(&shared).0.mqtt;
        assert_eq!(
            (own.tls_client_auth, own.tls_client_identity),
            (ClientAuth::Required, ClientIdentity::None)
        );
        assert_eq!(config(&[]).with_shared(&shared).0.mqtt.tls_client_auth, ClientAuth::Optional);
    }

    #[test]
    fn a_node_that_does_not_share_reports_nothing_and_uses_only_what_was_set() {
        let shared = SharedSettings {
            set: values(&[("push.retention", "2s")]),
            adopted: values(&[("webhook.timeout", "3s")]),
        };
        let alone = config(&[("cluster.share_settings", "false"), ("receipts.retention", "1s")]);
        assert_eq!(alone.report(), Ok(NodeSettings::default()));
        assert_eq!(
            [alone.inherited("push.retention", &shared), alone.inherited("webhook.timeout", &shared)],
            [Some("2s"), None]
        );
    }

    #[test]
    fn a_report_has_certificates_without_their_key_and_no_private_value() {
        let dir = tempfile::tempdir().unwrap();
        net::Certificates::ephemeral(dir.path(), cluster_proto::NodeId(1)).unwrap();
        let pem_files =
            std::fs::read_dir(dir.path()).unwrap().map(|file| std::fs::read_to_string(file.unwrap().path()));
        let text: String = pem_files.flatten().collect();
        assert!(text.contains("PRIVATE KEY"));
        let file = dir.path().join("all");
        std::fs::write(&file, text).unwrap();
        let own = [
            ("webhook.ca", file.to_str().unwrap()),
            ("traces.endpoint", "https://otel.example/secret"),
            ("node.id", "3"),
        ];

        let mut reported = config(&own).report().unwrap().values;
        let ca = reported.remove("webhook.ca").unwrap();
        assert!(ca.starts_with("-----BEGIN CERTIFICATE-----") && !ca.contains("KEY-"), "{ca}");
        assert_eq!(reported, values(&[("traces.endpoint", IS_SET)]));
    }

    #[test]
    fn only_keys_that_a_node_does_not_mention_are_missing() {
        let others = values(&[
            ("raft.heartbeat", "20ms"),
            ("raft.log_keep", "100000"),
            ("wake.key_file", IS_SET),
            ("traces.endpoint", IS_SET),
            ("push.retention", "1d"),
            ("webhook.timeout", "3s"),
        ]);
        let own = config(&[("traces.endpoint", ""), ("webhook.timeout", "4s")]);
        let missing: Vec<_> = own.missing(&others).iter().map(ToString::to_string).collect();
        assert_eq!(missing, [r#"raft.heartbeat = "20ms""#, "wake.key_file"]);
        assert_eq!(own.overriding(&others), ["webhook.timeout"]);
    }

    #[test]
    fn every_default_survives_being_stored() {
        let mut config = Config::default();
        for setting in SETTINGS {
            let stored = (setting.get_shared)(&config).unwrap();
            assert_eq!((setting.set_shared)(&mut config, &stored), Ok(()), "{}", setting.key);
        }
        assert_eq!(config, Config::default());
    }
}
