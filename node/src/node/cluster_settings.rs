//! Handles the cluster settings that also have a key in each node's configuration. The first leader's values initialise
//! the cluster's. After that the keys have no effect, and a node warns if they differ.

use cluster_proto::Feature;
use raft_store::{ClusterSettings, ControlGroup, Positions};

use super::millis;
use crate::config::Config;

/// Returns the values in this node's configuration.
pub(super) fn of(config: &Config) -> ClusterSettings {
    ClusterSettings {
        owed_per_terminal_max: config.push.owed_per_terminal_max as u64,
        ttl_default_ms: millis(config.push.ttl_default),
        retained_max: config.mqtt.retained_max,
        retained_bytes_max: config.mqtt.retained_bytes_max.0,
    }
}

/// Waits until this node has caught up and the cluster stores its own settings. Then warns about every key that
/// differs.
pub(super) async fn warn_of_ignored(group: ControlGroup, config: Config) {
    let tables = group.tables();
    let mut positions = group.positions();
    let mut leadership = group.leadership();
    // The task must not keep the group alive.
    drop(group);
    // The commit index is unknown until a leader has been heard.
    if leadership.wait_for(|now| now.leader.is_some()).await.is_err() {
        return;
    }
    let is_level = |at: &Positions| at.applied >= at.committed && tables.has(Feature::ClusterSettings);
    if positions.wait_for(is_level).await.is_err() {
        return;
    }
    for (key, origin) in ignored(&config, &tables.settings()) {
        tracing::warn!(
            "`{key}` at {origin} differs from the cluster setting, and is ignored: use `carillon cluster settings` \
             to show and change the value for all nodes"
        );
    }
}

/// Keys that were set and differ, with their places.
pub(super) fn ignored<'a>(config: &'a Config, cluster: &ClusterSettings) -> Vec<(&'static str, &'a str)> {
    let own = of(config);
    let keys = [
        ("push.owed_per_terminal_max", own.owed_per_terminal_max != cluster.owed_per_terminal_max),
        ("push.ttl_default", own.ttl_default_ms != cluster.ttl_default_ms),
        ("mqtt.retained_max", own.retained_max != cluster.retained_max),
        ("mqtt.retained_bytes_max", own.retained_bytes_max != cluster.retained_bytes_max),
    ];
    let differs = keys.into_iter().filter(|(_, differs)| *differs);
    differs.filter_map(|(key, _)| Some((key, config.origin_of(key)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Purpose;

    #[test]
    fn a_key_that_says_otherwise_is_told_with_its_place_and_a_default_is_not() {
        let set = [("CARILLON_PUSH__TTL_DEFAULT".to_owned(), "2h".to_owned())];
        let config = Config::load(None, set.into_iter(), Purpose::Print).expect("config");
        let same = of(&config);
        assert_eq!(ignored(&config, &same), []);
        let other = ClusterSettings { ttl_default_ms: 1, retained_max: 1, ..same };
        assert_eq!(ignored(&config, &other), [("push.ttl_default", "CARILLON_PUSH__TTL_DEFAULT")]);
    }
}
