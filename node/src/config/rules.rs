//! Checks a change of the cluster settings with the rules that a configuration file must follow.

use std::time::Duration;

use api::{CheckedSettings, SettingRules};
use cluster_proto::settings::{SettingChanges, SettingReports, SharedChange, SharedSettings};

use super::{
    Config, Problem, Purpose, Scope,
    options::{self, SETTINGS},
    shared, suggest, validate,
};

/// Longer than any key, and short enough to be quoted in an error.
const KEY_LEN_MAX: usize = 64;

impl SettingRules for Config {
    fn defaults(&self) -> Vec<(&'static str, String)> {
        let defaults = Self::default();
        let of_cluster = SETTINGS.iter().filter(|setting| matches!(setting.scope, Scope::Cluster(_)));
        of_cluster.map(|setting| (setting.key, (setting.get_shared)(&defaults).unwrap_or_default())).collect()
    }

    fn shown(&self, value: &str) -> String {
        shared::shown(value)
    }

    fn webhook_limits(&self, shared: &SharedSettings) -> (bool, Vec<String>) {
        let webhook = self.with_shared(shared).0.webhook;
        (webhook.allow_http, webhook.allow_hosts)
    }

    fn check(
        &self,
        current: &SharedSettings,
        reports: &SettingReports,
        changes: &SettingChanges,
        ttl_default: Duration,
    ) -> Result<CheckedSettings, (String, String)> {
        let mut change = SharedChange::default();
        for (key, value) in changes {
            let refused = |why: String| (key.chars().take(KEY_LEN_MAX).collect(), why);
            let value = value.as_deref().map(|value| normalised(key, value)).transpose().map_err(refused)?;
            if value.is_none() {
                // The cluster also remembers which settings of nodes a new machine needs.
                if current.get(key).is_none() && shared::scope_of(key).and_then(Scope::users).is_none() {
                    return Err(refused(not_settable(key)));
                }
                // Otherwise the default would apply until the value is adopted again.
                let is_in_a_file =
                    |value: &String| reports.values_of(key).contains_key(&*shared::shown(value));
                if !current.adopted.get(key).is_some_and(is_in_a_file) {
                    change.adopted.insert(key.clone(), None);
                }
            }
            change.set.insert(key.clone(), value);
        }
        let next = current.clone().changed(&change);
        // A new machine has nothing but the cluster's values. Old problems must not prevent other changes.
        let known = problems(current, ttl_default);
        if let Some(Problem(why)) = problems(&next, ttl_default).into_iter().find(|it| !known.contains(it)) {
            let named = changes.keys().find(|key| why.contains(&format!("`{key}`")));
            return Err((named.cloned().unwrap_or_else(|| "values".to_owned()), why));
        }
        Ok(CheckedSettings { change, ttl_max: self.with_shared(&next).0.push.ttl_max })
    }
}

/// Parses a value, and returns it in its usual spelling.
pub fn normalised(key: &str, value: &str) -> Result<String, String> {
    let setting = options::find(key).filter(|setting| matches!(setting.scope, Scope::Cluster(_)));
    let setting = setting.ok_or_else(|| not_settable(key))?;
    let mut config = Config::default();
    (setting.set_shared)(&mut config, value)
        .and_then(|()| (setting.get_shared)(&config))
        .map_err(|why| format!("`{key}` {why}"))
}

fn not_settable(key: &str) -> String {
    if key.len() > KEY_LEN_MAX {
        return "a key is too long to be that of a setting".to_owned();
    }
    match (shared::scope_of(key), suggest::nearest(key)) {
        (Some(Scope::Initial), _) => {
            format!("`{key}` has a field of its own in the cluster settings: use that")
        }
        (Some(_), _) => {
            format!("`{key}` is a setting of each node: put it into the nodes' configuration files")
        }
        (None, Some(known)) => format!("unknown setting {key:?}; did you mean `{known}`?"),
        (None, None) => format!("unknown setting {key:?}; `carillon cluster settings` lists all"),
    }
}

fn problems(shared: &SharedSettings, ttl_default: Duration) -> Vec<Problem> {
    let (mut config, _) = Config::default().with_shared(shared);
    config.push.ttl_default = ttl_default;
    validate::problems(&config, Purpose::Print)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(
        current: &SharedSettings,
        pairs: &[(&str, Option<&str>)],
    ) -> Result<SharedSettings, (String, String)> {
        let changes =
            pairs.iter().map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned))).collect();
        let checked = Config::default().check(
            current,
            &SettingReports::default(),
            &changes,
            Duration::from_secs(3_600),
        )?;
        Ok(current.clone().changed(&checked.change))
    }

    #[test]
    fn values_are_stored_in_one_spelling() {
        let pairs =
            [("push.retention", Some("48h")), ("webhook.allow_hosts", Some(" a.example, b.example,"))];
        let shared = check(&SharedSettings::default(), &pairs).unwrap();
        assert_eq!(pairs.map(|(key, _)| shared.get(key)), [Some("2d"), Some("a.example,b.example")]);
    }

    #[test]
    fn what_a_file_may_not_say_is_refused_with_its_key_and_a_remedy() {
        for (key, value, says) in [
            ("push.retention", Some("90"), "with a unit"),
            ("push.retention", Some("0s"), "at least 1s"),
            ("push.retension", Some("1d"), "did you mean `push.retention`"),
            ("push.retension", None, "did you mean `push.retention`"),
            ("push.ttl_max", Some("1m"), "longer than `push.ttl_max`"),
            ("push.ttl_default", Some("1m"), "a field of its own"),
            ("node.data_dir", Some("/"), "each node"),
            ("mqtt.anonymous", Some("true"), "each node"),
            ("webhook.ca", Some("/etc/passwd"), "not the name of a file"),
            ("wake.allow_networks", Some("everything"), "everything"),
            ("mqtt.tls_client_identity", Some("common-name"), "needs `mqtt.tls_client_ca`"),
        ] {
            let (field, why) = check(&SharedSettings::default(), &[(key, value)]).unwrap_err();
            assert!(field == key && why.contains(says), "{key}: {field}: {why}");
        }
    }

    #[test]
    fn a_reset_removes_the_set_and_the_adopted_value_unless_another_setting_needs_it() {
        let pairs = [("webhook.retry_min", Some("1h")), ("webhook.retry_max", Some("2h"))];
        let mut shared = check(&SharedSettings::default(), &pairs).unwrap();
        shared.adopted.insert("webhook.retry_min".to_owned(), "2s".to_owned());
        assert!(check(&shared, &[("webhook.retry_max", None)]).is_err());
        assert_eq!(check(&shared, &pairs.map(|(key, _)| (key, None))), Ok(SharedSettings::default()));
    }

    #[test]
    fn a_reset_returns_to_an_adopted_value_that_a_running_node_still_sets() {
        let value = |value: &str| [("push.retention".to_owned(), value.to_owned())].into();
        let shared = SharedSettings { set: value("120d"), adopted: value("90d") };
        let report = cluster_proto::settings::NodeSettings { values: value("90d"), ..Default::default() };
        let reports =
            SettingReports { groups: vec![(report, vec![cluster_proto::NodeId(1)])], ..Default::default() };
        let reset = [("push.retention".to_owned(), None)].into();
        let checked = Config::default().check(&shared, &reports, &reset, Duration::from_secs(1)).unwrap();
        assert_eq!(shared.changed(&checked.change).get("push.retention"), Some("90d"));
    }
}
