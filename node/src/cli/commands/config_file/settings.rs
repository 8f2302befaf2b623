//! Plans the change of the cluster settings. Those that decide which terminals may connect are tightened before the login
//! steps and ACL rules change, and loosened afterwards.

use std::collections::BTreeSet;

use cluster_grpc::admin::{self, ClusterSettings, login::Method};
use cluster_proto::settings::CLIENT_RULES;

use crate::config::{HISTORY_KEYS, RETENTION, history_kept};

pub(super) const CLIENT_CA: &str = "mqtt.tls_client_ca";
const CLIENT_AUTH: &str = "mqtt.tls_client_auth";
/// Settings with the value that admits more terminals.
const PERMISSIONS: [(&str, &str); 2] =
    [("mqtt.tls_client_identity", "common-name"), ("mqtt.tls_client_allow_v1", "true")];

/// Returns the request that turns `old` into `new`. It names only what differs.
pub(super) fn change(old: &ClusterSettings, new: &ClusterSettings) -> ClusterSettings {
    let changed = |old: Option<u64>, new: Option<u64>| new.filter(|_| old != new);
    let ttl_default_ms = changed(old.ttl_default_ms, new.ttl_default_ms);
    let mut values = new.values.clone();
    values.retain(|key, value| old.values.get(key) != Some(&*value));
    let mut reset: Vec<_> = old.values.keys().filter(|key| !new.values.contains_key(*key)).cloned().collect();
    reset.sort();
    ClusterSettings {
        owed_per_terminal_max: changed(old.owed_per_terminal_max, new.owed_per_terminal_max),
        ttl_default_ms,
        // Until this setting is set, it follows a changed `ttl_default`.
        publish_ttl_ms: ttl_default_ms
            .and(new.publish_ttl_ms)
            .or(changed(old.publish_ttl_ms, new.publish_ttl_ms)),
        retained_max: changed(old.retained_max, new.retained_max),
        retained_bytes_max: changed(old.retained_bytes_max, new.retained_bytes_max),
        strict_apps: new.strict_apps.filter(|_| old.strict_apps != new.strict_apps),
        values,
        reset,
        ..Default::default()
    }
}

/// Returns the keys that the file names with their adopted value. The cluster loses such a value with its removal from
/// the nodes' files, unless it is stored.
///
/// The second list has the rules for certificates. Those are not stored unasked, because a stored rule also binds the
/// edges to which an adopted one does not apply.
pub(super) fn only_adopted(
    old: &ClusterSettings,
    new: &ClusterSettings,
    is_named: impl Fn(&str) -> bool,
) -> (Vec<String>, Vec<String>) {
    let adopted =
        old.settings.iter().filter(|state| state.source == "adopted").map(|state| state.key.clone());
    let unchanged = adopted.filter(|key| is_named(key) && old.values.get(key) == new.values.get(key));
    unchanged.partition(|key| !key.starts_with(CLIENT_RULES))
}

/// Returns a warning for each setting whose change deletes history or admits more terminals.
pub(super) fn losses(old: &ClusterSettings, new: &ClusterSettings) -> Vec<String> {
    let own = |of: &ClusterSettings, key: &str| history_kept(key, of.values.get(key).map(String::as_str));
    let kept = |of: &ClusterSettings, key: &str| own(of, key).or_else(|| own(of, RETENTION));
    let shrinks = |key: &&str| kept(old, key).zip(kept(new, key)).is_some_and(|(old, new)| new < old);
    let mut warnings: Vec<_> = HISTORY_KEYS
        .into_iter()
        .filter(shrinks)
        .map(|key| format!("deletes the history that exceeds the new {key}"))
        .collect();
    let has_ca = |of: &ClusterSettings| of.values.get(CLIENT_CA).is_some_and(|ca| !ca.is_empty());
    warnings.extend(
        (has_ca(old) && !has_ca(new)).then(|| "admits terminals without a client certificate".to_owned()),
    );
    warnings
}

/// What the TLS listeners of a configuration ask of terminals.
struct Handshake<'a> {
    authorities: BTreeSet<&'a str>,
    requires_certificate: bool,
    has_certificate_step: bool,
}

impl<'a> Handshake<'a> {
    fn of(configuration: &'a admin::Configuration) -> Self {
        let value = |key: &str| configuration.settings.as_ref()?.values.get(key).map(String::as_str);
        let blocks = value(CLIENT_CA).unwrap_or_default().split("-----BEGIN").map(str::trim);
        let authorities: BTreeSet<_> = blocks.filter(|block| !block.is_empty()).collect();
        let is_certificate_step = |step: &admin::Login| matches!(step.method, Some(Method::Certificate(_)));
        Self {
            requires_certificate: !authorities.is_empty() && value(CLIENT_AUTH) != Some("optional"),
            has_certificate_step: configuration.logins.iter().any(is_certificate_step),
            authorities,
        }
    }

    /// Returns whether this handshake, with the steps of `other`, admits a terminal that `other` does not.
    fn admits_more_than(&self, other: &Self) -> bool {
        let has_further_ca = !self.authorities.is_subset(&other.authorities);
        // Where no certificate was requested, requiring one gives its holder nothing, unless a step reads it.
        let only_restricts =
            other.authorities.is_empty() && self.requires_certificate && !other.has_certificate_step;
        (other.requires_certificate && !self.requires_certificate) || (has_further_ca && !only_restricts)
    }
}

/// Returns the settings under which the login steps and ACL rules are changed: each as strict as it is before and after.
/// Returns `None` if there are no such settings, because some terminals gain access and others lose it.
pub(super) fn in_between(old: &admin::Configuration, new: &admin::Configuration) -> Option<ClusterSettings> {
    let (before, after) = (Handshake::of(old), Handshake::of(new));
    let mut between = new.settings.clone().unwrap_or_default();
    let is_permitted = |(key, value): &(&str, &str)| between.values.get(*key).is_some_and(|new| new == value);
    let mut postponed: Vec<_> = PERMISSIONS.into_iter().filter(is_permitted).map(|(key, _)| key).collect();
    if after.admits_more_than(&before) {
        if before.admits_more_than(&after) {
            return None;
        }
        postponed.extend([CLIENT_CA, CLIENT_AUTH]);
    }
    for key in postponed {
        match old.settings.as_ref().and_then(|old| old.values.get(key)) {
            Some(value) => between.values.insert(key.to_owned(), value.clone()),
            None => between.values.remove(key),
        };
    }
    Some(between)
}
