//! The interface through which the node's configuration checks and describes the cluster settings.

use std::time::Duration;

use cluster_proto::settings::{SettingChanges, SettingReports, SharedChange, SharedSettings};

/// What only the node's configuration knows about the cluster settings.
pub trait SettingRules {
    /// Returns the key and the default value of each setting that can be set.
    fn defaults(&self) -> Vec<(&'static str, String)>;

    /// Returns a value as it is shown: a long one by its fingerprint.
    fn shown(&self, value: &str) -> String;

    /// Returns `webhook.allow_http` and `webhook.allow_hosts` on this node, if the cluster had these settings.
    fn webhook_limits(&self, shared: &SharedSettings) -> (bool, Vec<String>);

    /// Checks new values together with the others. `ttl_default` is the value of that setting after the change. The
    /// error has a key, and a message that names the key.
    fn check(
        &self,
        current: &SharedSettings,
        reports: &SettingReports,
        changes: &SettingChanges,
        ttl_default: Duration,
    ) -> Result<CheckedSettings, (String, String)>;
}

/// A change that has passed [`SettingRules::check`].
#[derive(Debug)]
pub struct CheckedSettings {
    /// The change, with its values in their usual spelling.
    pub change: SharedChange,
    /// `push.ttl_max` on this node after the change.
    pub ttl_max: Duration,
}
