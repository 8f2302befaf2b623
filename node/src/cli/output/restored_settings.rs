//! Says which settings a restored node takes from the backup, and which it lacks.

use cluster_proto::settings::SettingValues;
use serde::Serialize;

use crate::config::{Config, RETENTION, print_duration};

/// How a node's configuration compares with the settings in a backup.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct RestoredSettings {
    /// False for a backup of 0.3.0 or earlier.
    in_backup: bool,
    /// The settings that the operator must add.
    missing: Vec<String>,
    /// The keys whose value in the configuration overrides that in the backup.
    overriding: Vec<&'static str>,
    /// The node's own `push.retention`, unless the node is certain to use the old cluster's.
    retention: Option<String>,
}

impl RestoredSettings {
    pub(in crate::cli) fn new(config: &Config, stored: Option<&SettingValues>) -> Self {
        let missing =
            stored.iter().flat_map(|values| config.missing(values)).map(|it| it.to_string()).collect();
        let overriding = stored.map(|values| config.overriding(values)).unwrap_or_default();
        let is_stored = stored.is_some_and(|values| values.contains_key(RETENTION));
        let is_own = !is_stored || !config.cluster.share_settings || overriding.contains(&RETENTION);
        let retention = is_own.then(|| print_duration(config.push.retention));
        Self { in_backup: stored.is_some(), missing, overriding, retention }
    }

    /// Stops asking for the old nodes' files and addresses, which would lead a rehearsal to production.
    pub(in crate::cli) fn for_rehearsal(self) -> Self {
        Self { missing: Vec::new(), ..self }
    }

    /// Returns paragraphs, each after an empty line.
    pub(in crate::cli) fn words(&self) -> String {
        let mut words = String::new();
        if !self.in_backup {
            words += "\nThis backup is too old to contain the nodes' settings. Before you start the node, copy them from \
                      the old configuration; a rehearsal needs only push.retention.\n";
        }
        if !self.missing.is_empty() {
            let list = self.missing.join("\n  ");
            words += &format!(
                "\nBefore you start the node, add these settings of the old nodes, with their files:\n  {list}\n"
            );
        }
        if !self.overriding.is_empty() {
            let list = self.overriding.join(", ");
            words += &format!("\nThis node's configuration overrides the old cluster's values of: {list}.\n");
        }
        if let Some(retention) = &self.retention {
            words += &format!(
                "Once started, the node deletes all history older than {retention} (push.retention).\n"
            );
        }
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_operator_is_warned_whenever_the_old_retention_may_not_apply() {
        let stored = SettingValues::from([("push.retention".to_owned(), "90d".to_owned())]);
        let empty = SettingValues::new();
        let words =
            |file: &str, stored| RestoredSettings::new(&Config::from_text(file).unwrap(), stored).words();
        assert_eq!(words("", Some(&stored)), "");
        for stored in [None, Some(&empty)] {
            assert!(words("", stored).contains("deletes all history older than 7d"));
        }
        assert!(words("push.retention = '1d'", Some(&stored)).contains("deletes all history older than 1d"));
    }
}
