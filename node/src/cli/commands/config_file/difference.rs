//! Compares the tables of two configurations, and shows the differences.

use std::collections::{HashMap, HashSet};

use api::NEW_SECRET;
use serde_json::{Value, json};

use super::{
    path::KeyPath,
    write::{Entry, Table},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Add,
    Change,
    Remove,
}

/// How one table differs.
#[derive(Debug)]
pub(super) struct Difference {
    pub table: KeyPath,
    pub action: Action,
    /// The old and the new form of each entry that differs.
    pub entries: Vec<(Option<Entry>, Option<Entry>)>,
    /// Consequences that the entries do not show.
    pub warnings: Vec<String>,
}

/// The values at `hidden` are not shown.
pub(super) fn between(old: &[Table], new: &[Table], hidden: &HashSet<KeyPath>) -> Vec<Difference> {
    let old_by_path: HashMap<_, _> = old.iter().map(|table| (&table.path, &table.entries[..])).collect();
    let new_paths: HashSet<_> = new.iter().map(|table| &table.path).collect();
    let mut differences = Vec::new();
    let mut push = |table: &KeyPath, action: Action, entries: Vec<_>| {
        if action != Action::Change || !entries.is_empty() {
            differences.push(Difference { table: table.clone(), action, entries, warnings: Vec::new() });
        }
    };
    for Table { path, entries } in new {
        let before = old_by_path.get(path).copied();
        let mut pairs = differing(before.unwrap_or_default(), entries);
        for (old, new) in &mut pairs {
            hide(path, old, hidden, "(hidden)");
            hide(path, new, hidden, NEW_SECRET);
        }
        push(path, if before.is_some() { Action::Change } else { Action::Add }, pairs);
    }
    push(&KeyPath::of(&["logins"]), Action::Change, order(old, new).into_iter().collect());
    for Table { path, entries } in old.iter().filter(|table| !new_paths.contains(&table.path)) {
        // The file no longer says whether a URL contains a secret.
        let mut pairs = differing(entries, &[]);
        pairs.retain(|(old, _)| !old.as_ref().is_some_and(|old| old.key.to_string().ends_with("url")));
        push(path, Action::Remove, pairs);
    }
    differences
}

fn differing(old: &[Entry], new: &[Entry]) -> Vec<(Option<Entry>, Option<Entry>)> {
    let find = |among: &[Entry], key: &KeyPath| among.iter().find(|entry| entry.key == *key).cloned();
    let changed = new.iter().map(|entry| (find(old, &entry.key), Some(entry.clone())));
    let removed = old.iter().filter(|entry| find(new, &entry.key).is_none());
    changed.filter(|(old, new)| old != new).chain(removed.map(|entry| (Some(entry.clone()), None))).collect()
}

fn hide(table: &KeyPath, entry: &mut Option<Entry>, hidden: &HashSet<KeyPath>, mark: &str) {
    if let Some(entry) = entry.as_mut().filter(|entry| hidden.contains(&table.then(&entry.key))) {
        (entry.value, entry.is_secret) = (json!(mark), true);
    }
}

/// Returns the old and the new order of the login steps, unless steps are only removed or appended.
fn order(old: &[Table], new: &[Table]) -> Option<(Option<Entry>, Option<Entry>)> {
    let names = |tables: &[Table]| -> Vec<String> {
        let steps = tables.iter().filter(|table| table.path.0[0] == "logins");
        steps.map(|table| table.path.0[1].clone()).collect()
    };
    let (old, new) = (names(old), names(new));
    let kept: Vec<_> = old.iter().filter(|name| new.contains(name)).cloned().collect();
    let entry = |names: &[String]| {
        Some(Entry { key: KeyPath::of(&["order"]), value: json!(names), is_secret: false })
    };
    (!new.starts_with(&kept)).then(|| (entry(&old), entry(&new)))
}

impl Difference {
    pub(super) fn json(&self) -> Value {
        let action = match self.action {
            Action::Add => "add",
            Action::Change => "change",
            Action::Remove => "remove",
        };
        let keys = self.entries.iter().map(|(old, new)| {
            let key = old.as_ref().or(new.as_ref()).map(|entry| entry.key.to_string());
            let [old, new] = [old, new].map(|entry| entry.as_ref().map(|entry| &entry.value));
            json!({ "key": key, "old": old, "new": new })
        });
        let keys: Vec<_> = keys.collect();
        json!({ "table": self.table.to_string(), "action": action, "keys": keys, "warnings": self.warnings })
    }

    pub(super) fn text(&self) -> String {
        let sign = match self.action {
            Action::Add => '+',
            Action::Change => '~',
            Action::Remove => '-',
        };
        let mut lines = vec![format!("{sign} {}", self.table)];
        for (old, new) in &self.entries {
            let [old, new] = [old, new].map(|entry| entry.as_ref().map(Entry::text).unwrap_or_default());
            lines.extend(changed_lines(&old, &new));
        }
        lines.extend(self.warnings.iter().map(|warning| format!("  ! {warning}")));
        lines.join("\n")
    }

    /// Returns the old and the new entry of a key, if they differ.
    pub(super) fn entry(&self, key: &str) -> Option<&(Option<Entry>, Option<Entry>)> {
        self.entries.iter().find(|(old, new)| old.iter().chain(new).any(|entry| entry.key.to_string() == key))
    }
}

/// Marks the lines between the equal beginning and the equal end of two texts.
fn changed_lines(old: &str, new: &str) -> Vec<String> {
    let (old, new): (Vec<_>, Vec<_>) = (old.lines().collect(), new.lines().collect());
    let head = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let tail =
        old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(old, new)| old == new).count();
    let (old_end, new_end) = (old.len() - tail, new.len() - tail);
    let parts =
        [(' ', &old[..head]), ('-', &old[head..old_end]), ('+', &new[head..new_end]), (' ', &old[old_end..])];
    parts
        .into_iter()
        .flat_map(|(sign, lines)| lines.iter().map(move |line| format!("  {sign} {line}")))
        .collect()
}

/// Counts the differences in words.
pub(super) fn summary(differences: &[Difference]) -> String {
    let count = |action| differences.iter().filter(|difference| difference.action == action).count();
    format!(
        "{} to add, {} to change, {} to remove",
        count(Action::Add),
        count(Action::Change),
        count(Action::Remove)
    )
}
