//! The cluster settings that nodes apply to their configuration. All types need [`Level::V0_4`](crate::Level::V0_4).
//!
//! Keys and values are text, which only the node's configuration interprets. So a new setting needs no new format.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{NodeId, ids::ClusterId};

/// The maximum total length of the keys and values in one [`SettingValues`].
pub const SHARED_LEN_MAX: usize = 384 * 1024;

/// The key of the CAs that verify the certificates of terminals.
pub const CLIENT_CA: &str = "mqtt.tls_client_ca";
/// The key that says whether terminals must present such a certificate.
pub const CLIENT_AUTH: &str = "mqtt.tls_client_auth";
/// The prefix of these keys, and of all others about client certificates.
pub const CLIENT_RULES: &str = "mqtt.tls_client_";

/// Values by key, such as `90d` for `push.retention`. A value is written as in an environment variable, except that a
/// file of CA certificates is given by its content.
pub type SettingValues = BTreeMap<String, String>;

/// New values by key. `None` removes a value.
pub type SettingChanges = BTreeMap<String, Option<String>>;

/// The cluster's values of settings. A node uses them for the keys that its own configuration does not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSettings {
    /// The values that an operator has set through the API.
    pub set: SettingValues,
    /// The values that were adopted from the nodes' configurations. Those in `set` take precedence.
    pub adopted: SettingValues,
}

impl SharedSettings {
    /// Returns the cluster's value of a setting.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.set.get(key).or_else(|| self.adopted.get(key)).map(String::as_str)
    }

    /// Returns the cluster's value of every setting that has one.
    pub fn values(&self) -> SettingValues {
        self.adopted.clone().into_iter().chain(self.set.clone()).collect()
    }

    /// Returns whether terminals must present a certificate.
    pub fn requires_certificates(&self) -> bool {
        self.get(CLIENT_CA).is_some_and(|ca| !ca.is_empty()) && self.get(CLIENT_AUTH) != Some("optional")
    }

    /// Returns whether an operator's command has required certificates, so that no node may make an exception.
    pub fn enforces_certificates(&self) -> bool {
        self.requires_certificates() && [CLIENT_CA, CLIENT_AUTH].iter().any(|key| self.set.contains_key(*key))
    }

    /// Returns these settings with the change applied.
    #[must_use]
    pub fn changed(mut self, change: &SharedChange) -> Self {
        for (values, changes) in [(&mut self.set, &change.set), (&mut self.adopted, &change.adopted)] {
            for (key, value) in changes {
                match value {
                    Some(value) => values.insert(key.clone(), value.clone()),
                    None => values.remove(key),
                };
            }
        }
        self
    }
}

/// The settings in a node's own file and environment that concern other nodes. They contain no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeSettings {
    /// Whether the report covers the settings of control nodes.
    pub is_control: bool,
    /// Whether the report covers the settings of edges.
    pub is_edge: bool,
    /// The values.
    pub values: SettingValues,
}

/// The request of a [`crate::raft_rpc::RaftCall::Settings`]. The response is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsReport {
    /// The term in which the called node leads. Otherwise that node refuses the report.
    pub term: u64,
    /// The settings in the caller's own configuration.
    pub settings: NodeSettings,
}

/// The last report of each node, which shows the leader when a configuration was edited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingReports {
    /// The cluster in which the nodes reported. After a restore, their ids may belong to other machines.
    pub cluster: Option<ClusterId>,
    /// Each distinct report, with fingerprints instead of certificates, and the nodes that made it.
    pub groups: Vec<(NodeSettings, Vec<NodeId>)>,
    /// The reporting edges that are not running, each with the log time at which the leader noticed that.
    pub absent: BTreeMap<NodeId, u64>,
}

impl SettingReports {
    /// Returns each value that nodes give a key in their own configuration, with those nodes.
    pub fn values_of(&self, key: &str) -> BTreeMap<&str, Vec<NodeId>> {
        let mut values: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for (report, nodes) in &self.groups {
            if let Some(value) = report.values.get(key) {
                values
                    .entry(value)
                    .or_default()
                    .extend(nodes.iter().filter(|node| !self.absent.contains_key(node)));
            }
        }
        values.values_mut().for_each(|nodes| nodes.sort_unstable());
        values.retain(|_, nodes| !nodes.is_empty());
        values
    }
}

/// A change to the [`SharedSettings`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedChange {
    /// The changes to [`SharedSettings::set`].
    pub set: SettingChanges,
    /// The changes to [`SharedSettings::adopted`].
    pub adopted: SettingChanges,
    /// If given, replaces the stored reports.
    pub reports: Option<SettingReports>,
}
