//! Compares a file with the cluster, without changing anything: finds the faults, the differences and the calls.

use std::{collections::HashSet, path::Path};

use api::{NEW_SECRET, needs_new_bridge, reason};
use cluster_grpc::admin::{self, Configuration};
use tonic::{Code, Response};

use super::{
    call::{Call, fetch, find_bridge},
    difference::{self, Action, Difference},
    fault::{Fault, Lines},
    order::Change,
    path::KeyPath,
    read::{Contents, Document},
    reference::Surroundings,
    schema::Settings,
    settings, write,
};
use crate::cli::{
    Failure,
    client::{self, Client, Repeat, rpc},
    commands::cluster::settings::overrides,
    input::files,
};

/// The app that cannot be deleted.
const DEFAULT_APP: &str = "default";

/// What it takes to make the cluster match a file that has no faults.
pub(super) struct Plan {
    /// The cluster's configuration at the time of the comparison.
    pub current: Configuration,
    pub differences: Vec<Difference>,
    pub calls: Vec<Call>,
    /// The tables and keys that are kept although the file lacks them.
    pub unmentioned: Vec<KeyPath>,
    /// The settings of the file that the cluster has only adopted, and that the calls store.
    pub adopted: Vec<String>,
    /// Those that stay adopted.
    pub left_adopted: Vec<String>,
    /// The secrets that stay as they are, because their file or variable is missing.
    pub not_compared: Vec<KeyPath>,
    /// The bridges that must be removed and added again.
    replaced: Vec<String>,
    lines: Lines,
}

pub(super) async fn make(
    file: &Path,
    prune: bool,
    client: &mut Client,
) -> Result<Result<Plan, Vec<Fault>>, Failure> {
    let text = files::read_text(file)?;
    let document = match Document::parse(&text) {
        Ok(document) => document,
        Err(faults) => return Ok(Err(faults)),
    };
    let (current, _) = fetch(client, "").await?;
    let base = if prune { without_optional(&current) } else { current.clone() };
    let around = Surroundings::Directory(file.parent().unwrap_or(Path::new("")));
    let Contents { mut wanted, lines, hidden, not_compared, mut faults } = document.read(base, around);
    if prune {
        wanted.apps.retain(|app| app.name == DEFAULT_APP || lines.has(&KeyPath::of(&["apps", &app.name])));
        let default = KeyPath::of(&["apps", DEFAULT_APP]);
        if !lines.has(&default) {
            faults.push(lines.fault(
                default,
                "--prune needs a complete file, and this app cannot be deleted: add its table",
            ));
        }
    }

    let checked = client.call(wanted.clone(), rpc!(configurations.check)).await?;
    // A table that could not be read would fail the server's checks for the same reason.
    let unread: HashSet<_> = faults.iter().flat_map(|fault| complete_tables(&fault.key)).collect();
    let found = checked.faults.into_iter().filter(|fault| !unread.contains(&KeyPath(fault.table.clone())));
    faults.extend(found.map(|fault| lines.of_server(fault)));
    let new = checked.configuration.unwrap_or_default();
    let [old_settings, new_settings] = [&current, &new].map(|it| it.settings.clone().unwrap_or_default());
    faults.extend(settings_faults(settings::change(&old_settings, &new_settings), &lines, client).await?);
    if !faults.is_empty() {
        return Ok(Err(faults));
    }

    let Some(mut calls) = (Change { old: &current, new: &new, wanted: &wanted }).calls() else {
        let why = "this change admits some terminals and locks out others, so no order is safe together with a change of \
                   login steps or ACL rules: apply the two changes one after the other";
        return Ok(Err(vec![lines.fault(KeyPath::of(&["settings"]).dotted(settings::CLIENT_CA), why)]));
    };
    // The state between two calls must be valid too.
    let mut of_settings =
        calls.iter().filter_map(|call| if let Call::Settings(it) = call { Some(it) } else { None });
    if let (Some(first), Some(_)) = (of_settings.next(), of_settings.next()) {
        let faults = settings_faults(first.clone(), &lines, client).await?;
        if !faults.is_empty() {
            return Ok(Err(faults));
        }
    }
    let is_named = |key: &str| lines.has(&KeyPath::of(&["settings"]).dotted(key));
    let (adopted, left_adopted) = settings::only_adopted(&old_settings, &new_settings, is_named);
    if !adopted.is_empty() {
        let mut values = new_settings.values.clone();
        values.retain(|key, _| adopted.contains(key));
        calls.push(Call::Settings(admin::ClusterSettings { values, ..Default::default() }));
    }
    let mut differences = difference::between(&write::tables(&current), &write::tables(&new), &hidden);
    let is_replaced =
        |old: &&admin::Bridge| find_bridge(&new, &old.name).is_some_and(|new| needs_new_bridge(old, new));
    let replaced: Vec<_> = current.bridges.iter().filter(is_replaced).map(|old| old.name.clone()).collect();
    for difference in &mut differences {
        difference.warnings = warnings(difference, &old_settings, &replaced);
        if difference.table.names() == ["settings"] {
            difference.warnings.extend(settings::losses(&old_settings, &new_settings));
        }
    }
    let unmentioned = if prune { Vec::new() } else { unmentioned(&current, &lines) };
    Ok(Ok(Plan {
        current,
        differences,
        calls,
        unmentioned,
        adopted,
        left_adopted,
        not_compared,
        replaced,
        lines,
    }))
}

/// Returns the tables around a key that describe their subject completely, and the key itself.
fn complete_tables(key: &KeyPath) -> Vec<KeyPath> {
    let around = (2..=key.0.len()).map(|len| KeyPath(key.0[..len].to_vec()));
    around.filter(|table| !table.has_separate_keys()).collect()
}

/// Returns what `--prune` keeps of a configuration: the values that have no fixed default, and the settings that belong
/// to the nodes' own files or that this version does not know. Its apps stay only if the file has them.
pub(super) fn without_optional(current: &Configuration) -> Configuration {
    let mut settings = current.settings.clone().unwrap_or_default();
    let unknown = Settings::from(settings.clone()).rest.values;
    let is_adopted =
        |key: &str| settings.settings.iter().any(|state| state.key == key && state.source == "adopted");
    settings.values.retain(|key, _| unknown.contains_key(key) || is_adopted(key));
    let apps = current.apps.iter().map(|app| {
        let admin::UpdateAppRequest { unknown_ids, alias_change, .. } =
            app.settings.clone().unwrap_or_default();
        let settings = Some(admin::UpdateAppRequest { unknown_ids, alias_change, ..Default::default() });
        admin::AppConfiguration { name: app.name.clone(), settings, ..Default::default() }
    });
    Configuration { settings: Some(settings), apps: apps.collect(), ..Default::default() }
}

/// Returns what `--prune` would remove or reset.
pub(super) fn unmentioned(current: &Configuration, lines: &Lines) -> Vec<KeyPath> {
    let bare = write::tables(&without_optional(current));
    let stays: HashSet<_> =
        bare.iter().flat_map(|it| it.entries.iter().map(|entry| it.path.then(&entry.key))).collect();
    let mut unmentioned = Vec::new();
    for table in write::tables(current) {
        match table.path.names()[..] {
            ["apps", app, _, ..] if !lines.has(&KeyPath::of(&["apps", app])) => {}
            ["apps", DEFAULT_APP] | ["settings"] => {
                unmentioned.extend(table.entries.iter().map(|entry| table.path.then(&entry.key)));
            }
            _ if !lines.has(&table.path) => unmentioned.push(table.path.clone()),
            ["apps", _] => unmentioned.extend(table.entries.iter().map(|entry| table.path.then(&entry.key))),
            _ => {}
        }
    }
    unmentioned.retain(|key| !lines.has(key) && !stays.contains(key));
    unmentioned
}

/// Has the server check a change of the cluster settings. It names one fault at a time.
async fn settings_faults(
    change: admin::ClusterSettings,
    lines: &Lines,
    client: &mut Client,
) -> Result<Vec<Fault>, Failure> {
    let mut faults = Vec::new();
    let mut rest = change;
    while rest != admin::ClusterSettings::default() {
        let ask = |channel, request| async move {
            match client::cluster(channel).update_settings(request).await {
                Err(status) if status.code() == Code::InvalidArgument => Ok(Response::new(Some(status))),
                result => result.map(|response| response.map(|_| None)),
            }
        };
        let request = admin::ClusterSettings { validate_only: true, ..rest.clone() };
        let Some(refusal) =
            client.call(request, rpc!(cluster.update_settings, ask).with_repeat(Repeat::Read)).await?
        else {
            break;
        };
        let field = reason::info(&refusal)
            .metadata
            .remove("field")
            .filter(|field| field != "values")
            .unwrap_or_default();
        let message = refusal.message().trim_start_matches(&format!("{field}: ")).to_owned();
        let was_named = match field.as_str() {
            "owed_per_terminal_max" => rest.owed_per_terminal_max.take().is_some(),
            "ttl_default_ms" => rest.ttl_default_ms.take().is_some(),
            "publish_ttl_ms" => rest.publish_ttl_ms.take().is_some(),
            key => rest.values.remove(key).is_some(),
        };
        faults.push(lines.of_server(admin::ConfigurationFault {
            table: vec!["settings".to_owned()],
            field,
            message,
        }));
        if !was_named {
            break;
        }
    }
    Ok(faults)
}

fn warnings(difference: &Difference, settings: &admin::ClusterSettings, replaced: &[String]) -> Vec<String> {
    let has_new_key = || {
        difference.entry("private_key").is_some_and(|(_, new)| new.iter().any(|it| it.value == NEW_SECRET))
    };
    let warning = match (difference.action, &difference.table.names()[..]) {
        (_, ["settings"]) => {
            let changed = settings.settings.iter().filter(|state| difference.entry(&state.key).is_some());
            let overridden = changed.filter(|state| state.source == "adopted" || !state.overrides.is_empty());
            let warning = |state: &admin::SettingState| match overrides(state) {
                nodes if nodes.is_empty() => {
                    format!("nodes whose own configuration sets {} keep their value", state.key)
                }
                nodes => format!("{} stays {nodes}, whose own configuration sets it", state.key),
            };
            return overridden.map(warning).collect();
        }
        (Action::Remove, ["apps", _]) => "deletes the app with all its terminals, sessions and pushes",
        (Action::Change, ["apps", _]) if difference.entry("rules").is_some_and(|(_, new)| new.is_none()) => {
            "without ACL rules, terminals may use every topic except $SYS"
        }
        (Action::Remove, ["apps", _, "webhooks", "fallback"]) => {
            "discards the fallbacks that have not been posted"
        }
        (Action::Remove, ["apps", _, "wake", "webpush"]) => "subscriptions work again only with the same key",
        (Action::Change, ["apps", _, "wake", "webpush"]) if has_new_key() => {
            "another key invalidates all subscriptions"
        }
        (Action::Remove, ["logins", _]) => "disconnects the terminals that the step has admitted",
        (Action::Remove, ["bridges", _]) => "discards the messages that the bridge has not forwarded",
        (Action::Change, ["bridges", name]) if replaced.iter().any(|other| other == name) => {
            "needs --prune: the bridge is created anew, which discards the messages that it has not forwarded"
        }
        _ => return Vec::new(),
    };
    vec![warning.to_owned()]
}

impl Plan {
    /// Returns a fault for each loss of data that the options do not allow.
    pub(super) fn unasked_deletions(&self, prune: bool, delete_apps: &[String]) -> Vec<Fault> {
        let mut faults = Vec::new();
        for name in self.replaced.iter().filter(|_| !prune) {
            let why = "a change of the app, topics, protocol or client id creates the bridge anew, and discards the \
                       messages that it has not forwarded: allow that with --prune";
            faults.push(self.lines.fault(KeyPath::of(&["bridges", name]), why));
        }
        for name in delete_apps {
            let app = KeyPath::of(&["apps", name]);
            if self.lines.has(&app) {
                faults.push(
                    self.lines
                        .fault(app, "--delete-app names an app that the file has: remove one of the two"),
                );
            }
        }
        for difference in self.differences.iter().filter(|it| it.action == Action::Remove) {
            if let ["apps", name] = difference.table.names()[..]
                && !delete_apps.iter().any(|asked| asked == name)
            {
                let why = format!(
                    "the file lacks this app: add its table, or delete the app and all its data with --delete-app {name}"
                );
                faults.push(self.lines.fault(difference.table.clone(), why));
            }
        }
        faults
    }
}
