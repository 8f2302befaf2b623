//! Copies the settings of the cluster's nodes into a new node's configuration, and names those that cannot be copied.

use cluster_grpc::admin::JoinResponse;
use cluster_proto::settings::{CLIENT_CA, SettingValues};
use serde::Serialize;

use crate::config::{Config, Missing, Scope, scope_of};

/// These let anybody in, and a new machine may be more exposed than the others.
const NEVER_COPIED: [&str; 2] = ["mqtt.anonymous", "mqtt.anonymous_sys"];

/// What `join` has done about the settings of the other nodes.
#[derive(Debug, Default, Serialize)]
pub(super) struct TakeOver {
    /// The settings that were written into the new configuration.
    copied: Vec<String>,
    /// The settings that the operator must add.
    missing: Vec<String>,
    /// The keys on which the other nodes disagree, and for which this node uses the default.
    disputed: Vec<String>,
    /// Whether the cluster could not say what its nodes set.
    unknown: bool,
    /// What must reach this machine if the cluster has a public certificate.
    #[serde(skip)]
    pub acme_advice: String,
}

impl TakeOver {
    /// Adds what can be copied to `text`, a configuration that loads as `own`.
    pub(super) fn apply(text: &mut String, own: &Config, joined: &JoinResponse) -> Self {
        let values: SettingValues = joined.settings.clone().into_iter().collect();
        let mut this = Self { unknown: !joined.has_settings, ..Self::default() };
        for setting in own.missing(&values) {
            match &setting {
                Missing { key, value: Some(value) } if !NEVER_COPIED.contains(key) => {
                    insert(text, key, value);
                    this.copied.push(setting.to_string());
                }
                _ => this.missing.push(setting.to_string()),
            }
        }
        let roles = own.node.roles;
        let concerns = |key: &&String| {
            own.origin_of(key).is_none()
                && scope_of(key)
                    .and_then(Scope::users)
                    .is_some_and(|users| users.include(roles.control, roles.edge))
        };
        this.disputed = joined.disputed_settings.iter().filter(concerns).cloned().collect();
        this
    }

    /// Returns whether other edges may require client certificates that this node would not.
    pub(super) fn may_lack_guard(&self) -> bool {
        self.unknown || self.disputed.iter().any(|key| key == CLIENT_CA)
    }

    /// Returns a paragraph for each list that is not empty.
    pub(super) fn words(&self) -> String {
        let paragraphs = [
            ("These settings were copied from the other nodes:", &self.copied),
            (
                "Add these settings of the other nodes, with their files, and restart this node if it runs:",
                &self.missing,
            ),
            ("The other nodes disagree on these settings, so this node has their defaults:", &self.disputed),
        ];
        let given = paragraphs.into_iter().filter(|(_, settings)| !settings.is_empty());
        let lists = given.map(|(heading, settings)| format!("{heading}\n\n  {}\n\n", settings.join("\n  ")));
        let unknown = "The cluster is below level 9, so no settings were taken over. Copy them from another node's \
                       configuration,\nabove all mqtt.tls_client_ca and push.retention.\n\n";
        lists.chain(self.unknown.then(|| unknown.to_owned())).chain([self.acme_advice.clone()]).collect()
    }
}

/// Adds a setting to its section, or to a new section at the end.
fn insert(text: &mut String, key: &str, value: &str) {
    let (section, name) = key.split_once('.').unwrap_or((key, ""));
    let header = format!("\n[{section}]\n");
    if !text.contains(&header) {
        text.push_str(&header);
    }
    *text = text.replacen(&header, &format!("{header}{name} = {value}\n"), 1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn harmless_values_are_copied_and_the_rest_is_named() {
        let settings = [
            ("cluster.name", "shop \"eu\""),
            ("raft.heartbeat", "20ms"),
            ("raft.compress_batches", "false"),
            ("mqtt.anonymous", "true"),
            ("wake.key_file", "(set)"),
            ("push.retention", "90d"),
        ];
        let joined = JoinResponse {
            settings: settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            disputed_settings: vec!["mqtt.tls_client_ca".to_owned(), "later.key".to_owned()],
            ..Default::default()
        };
        let mut text = "# head\n\n[cluster]\nseeds = [\"a:1\"]\n".to_owned();
        let own = Config::from_text(&text).unwrap();
        let done = TakeOver::apply(&mut text, &own, &joined);

        let config = Config::from_text(&text).unwrap();
        assert_eq!((config.cluster.name.as_str(), config.raft.heartbeat.as_millis()), ("shop \"eu\"", 20));
        assert!(!config.raft.compress_batches && !config.mqtt.anonymous);
        assert_eq!(
            config.origin_of("push.retention"),
            None,
            "a copy would override the cluster's later values"
        );
        assert_eq!(done.missing, ["mqtt.anonymous = true", "wake.key_file"]);
        assert_eq!(done.disputed, ["mqtt.tls_client_ca"]);
    }

    #[test]
    fn a_guard_may_be_lacking_if_the_client_ca_is_disputed_or_unknown() {
        for (has_settings, disputed, lacks) in
            [(true, "mqtt.receive_max", false), (true, CLIENT_CA, true), (false, "", true)]
        {
            let joined = JoinResponse {
                has_settings,
                disputed_settings: vec![disputed.to_owned()],
                ..Default::default()
            };
            let done = TakeOver::apply(&mut String::new(), &Config::default(), &joined);
            assert_eq!(
                (done.may_lack_guard(), done.words().contains("below level 9")),
                (lacks, !has_settings)
            );
        }
    }
}
