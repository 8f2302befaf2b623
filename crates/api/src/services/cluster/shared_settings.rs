//! Reads and changes the cluster settings that nodes apply to their configuration.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use cluster_grpc::admin;
use cluster_proto::settings::{CLIENT_CA, SHARED_LEN_MAX, SettingChanges, SharedChange, SharedSettings};
use control::ReportedSettings;
use raft_store::CommandBody;
use tonic::Status;

use crate::{
    auth::Caller,
    reason::Reason,
    services::{
        Services, audit,
        setting_rules::{CheckedSettings, SettingRules},
        validate,
    },
    status,
};

/// The action in the audit log.
pub(super) const ACTION: &str = "cluster.settings";

impl Services {
    pub(super) fn check_shared(&self, asked: &admin::ClusterSettings) -> Result<CheckedSettings, Status> {
        let rules = self.setting_rules().ok_or_else(status::going_down)?;
        let mut changes: SettingChanges = asked.reset.iter().map(|key| (key.clone(), None)).collect();
        for (key, value) in &asked.values {
            if changes.insert(key.clone(), Some(value.clone())).is_some() {
                return Err(validate::wrong(
                    Reason::FieldInvalid,
                    "reset",
                    "has a key that `values` also has",
                ));
            }
        }
        check_len(&asked.values)?;
        let current = self.tables.shared_settings();
        let ttl_default_ms = asked.ttl_default_ms.unwrap_or_else(|| self.tables.settings().ttl_default_ms);
        let checked = rules.check(
            &current,
            &self.tables.setting_reports(),
            &changes,
            Duration::from_millis(ttl_default_ms),
        );
        let checked = checked.map_err(|(key, why)| validate::invalid(Reason::FieldInvalid, &key, why))?;
        check_len(&SharedSettings::clone(&current).changed(&checked.change).set)?;
        Ok(checked)
    }

    pub(super) async fn commit_shared(&self, caller: &Caller, change: SharedChange) -> Result<(), Status> {
        let rules = self.setting_rules().ok_or_else(status::going_down)?;
        let each = change.set.iter().map(|(key, value)| match value {
            Some(value) => format!("{key}={}", rules.shown(value)),
            None => format!("{key} reset"),
        });
        let mut acts = in_records(each).into_iter().map(|what| caller.act(ACTION, "", what));
        let Some(first) = acts.next() else { return Ok(()) };
        self.commit_as(first, CommandBody::ChangeShared(Box::new(change))).await?;
        for act in acts {
            self.record(act).await.map_err(status::done_but)?;
        }
        Ok(())
    }

    /// Returns the values that were set or adopted, and the state of every setting.
    pub(super) fn described_shared(&self) -> (HashMap<String, String>, Vec<admin::SettingState>) {
        let Some(rules) = self.setting_rules() else { return Default::default() };
        let (shared, reports) = (self.tables.shared_settings(), self.tables.setting_reports());
        let defaults = rules.defaults();
        let values =
            defaults.iter().filter_map(|(key, _)| Some(((*key).to_owned(), shared.get(key)?.to_owned())));
        let state = |(key, default): &(&str, String)| {
            let value = rules.shown(shared.get(key).unwrap_or(default));
            let source = match shared.get(key) {
                Some(_) if shared.set.contains_key(*key) => "set",
                Some(_) => "adopted",
                None => "default",
            };
            let others = reports.values_of(key).into_iter().filter(|(own, _)| *own != value);
            let overrides = others
                .map(|(own, nodes)| admin::SettingOverride {
                    value: own.to_owned(),
                    nodes: nodes.into_iter().map(|node| node.0).collect(),
                })
                .collect();
            admin::SettingState { key: (*key).to_owned(), value, source: source.to_owned(), overrides }
        };
        (values.collect(), defaults.iter().map(state).collect())
    }

    /// Returns the keys that some nodes set, and of which the cluster has no value. An older edge may have a client CA.
    pub(super) fn disputed_settings(&self) -> Vec<String> {
        let (shared, reports) = (self.tables.shared_settings(), self.tables.setting_reports());
        let keys = reports.groups.iter().flat_map(|(report, _)| report.values.keys());
        let keys: BTreeSet<&str> =
            keys.map(|key| if key == ReportedSettings::UNKNOWN { CLIENT_CA } else { key }).collect();
        keys.into_iter().filter(|key| shared.get(key).is_none()).map(str::to_owned).collect()
    }

    pub(in crate::services) fn setting_rules(&self) -> Option<&(dyn SettingRules + Sync)> {
        self.listeners.as_ref()?.here.setting_rules()
    }
}

fn check_len<'a>(values: impl IntoIterator<Item = (&'a String, &'a String)>) -> Result<(), Status> {
    let len: usize = values.into_iter().map(|(key, value)| key.len() + value.len()).sum();
    if len > SHARED_LEN_MAX {
        return Err(validate::too_much("values", len, SHARED_LEN_MAX, "bytes"));
    }
    Ok(())
}

/// Joins descriptions into as few audit records as hold all of them.
fn in_records(descriptions: impl Iterator<Item = String>) -> Vec<String> {
    let mut records: Vec<String> = Vec::new();
    for description in descriptions {
        match records.last_mut() {
            Some(last) if last.len() + description.len() < audit::WHAT_LEN_MAX => {
                last.extend([" ", &description])
            }
            _ => records.push(description),
        }
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_change_is_cut_from_the_audit_log() {
        let descriptions: Vec<_> = (0..100).map(|number| format!("section.key_{number}=value")).collect();
        let records = in_records(descriptions.iter().cloned());
        assert!(records.iter().all(|record| record.len() <= audit::WHAT_LEN_MAX));
        assert_eq!(records.join(" "), descriptions.join(" "));
    }
}
