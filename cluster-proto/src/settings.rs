//! The cluster settings that apply depends on. They are stored in the log, so that all members apply with the same
//! values. The cluster's other settings are [`SharedSettings`].

mod shared;

use serde::{Deserialize, Serialize};

pub use self::shared::{
    CLIENT_AUTH, CLIENT_CA, CLIENT_RULES, NodeSettings, SHARED_LEN_MAX, SettingChanges, SettingReports,
    SettingValues, SettingsReport, SharedChange, SharedSettings,
};
use crate::limits::{OWED_PER_TERMINAL_MAX, PUSH_TTL_DEFAULT, PUSH_TTL_MAX, SESSION_MESSAGE_TTL};

/// The cluster settings. Below [`crate::Level::V0_2`], each member takes them from its own configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// The maximum number of small pushes owed to one terminal. Further pushes are dropped as `over-quota`.
    pub owed_per_terminal_max: u64,
    /// The time to live of pushes that do not set one, in milliseconds.
    pub ttl_default_ms: u64,
    /// The maximum number of retained messages per app. Further messages are refused.
    pub retained_max: u64,
    /// The maximum size of an app's retained messages, in bytes. Further messages are refused.
    pub retained_bytes_max: u64,
}

/// A change to the [`ClusterSettings`]. `None` leaves a setting unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChange {
    /// The new [`ClusterSettings::owed_per_terminal_max`].
    pub owed_per_terminal_max: Option<u64>,
    /// The new [`ClusterSettings::ttl_default_ms`].
    pub ttl_default_ms: Option<u64>,
    /// The new [`ClusterSettings::retained_max`].
    pub retained_max: Option<u64>,
    /// The new [`ClusterSettings::retained_bytes_max`].
    pub retained_bytes_max: Option<u64>,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            owed_per_terminal_max: OWED_PER_TERMINAL_MAX as u64,
            ttl_default_ms: PUSH_TTL_DEFAULT.as_millis() as u64,
            retained_max: 1_000_000,
            retained_bytes_max: 1024 * 1024 * 1024,
        }
    }
}

impl ClusterSettings {
    /// Returns these settings with the change applied.
    pub fn changed(self, change: &SettingsChange) -> Self {
        Self {
            owed_per_terminal_max: change.owed_per_terminal_max.unwrap_or(self.owed_per_terminal_max),
            ttl_default_ms: change.ttl_default_ms.unwrap_or(self.ttl_default_ms),
            retained_max: change.retained_max.unwrap_or(self.retained_max),
            retained_bytes_max: change.retained_bytes_max.unwrap_or(self.retained_bytes_max),
        }
    }
}

/// Returns the time to live of a PUBLISH or will without an expiry, given the setting `publish-ttl` and the node's
/// `push.ttl_max`. If `publish-ttl` is 0, messages live as long as their session, and `push.ttl_max` limits them only
/// if the operator has lowered it.
pub fn publish_lifetime_ms(publish_ttl_ms: u64, ttl_max_ms: u64) -> u64 {
    match publish_ttl_ms {
        0 if u128::from(ttl_max_ms) >= PUSH_TTL_MAX.as_millis() => SESSION_MESSAGE_TTL.as_millis() as u64,
        0 => ttl_max_ms,
        limit_ms => limit_ms.min(ttl_max_ms),
    }
}

/// How an app's pushes treat a list of several ids in which some are not registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnknownIds {
    /// The push goes to the registered terminals.
    Skip,
    /// The push is refused.
    Refuse,
}
