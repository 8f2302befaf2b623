//! Turns a `Configuration` into the tables of the file, and those into text. Equal configurations give equal text.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use cluster_grpc::admin;
use serde_json::{Value, json};

use super::{
    path::{KeyPath, escape, quote},
    schema::{Fields, Settings, Slot, Unit},
};
use crate::config::{SettingInfo, print_duration, print_size};

const INTRODUCTION: &str = "\
# The configuration of a Carillon cluster, for `carillon config diff` and `carillon config apply`.
# A secret is { file = \"PATH\" } or { env = \"NAME\" }. With or_stored = true, the cluster keeps its
# secret while that file or variable is missing. Keep those files out of version control.
";
/// A longer list gets a line for each item.
const LIST_LEN_MAX: usize = 60;

#[derive(Debug, PartialEq)]
pub(super) struct Table {
    pub path: KeyPath,
    pub entries: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    /// The key within its table.
    pub key: KeyPath,
    /// For a secret, the mark that the server has given it.
    pub value: Value,
    pub is_secret: bool,
}

/// Returns the tables of a configuration as the server describes it.
pub(super) fn tables(configuration: &admin::Configuration) -> Vec<Table> {
    let admin::Configuration { settings, apps, logins, bridges } = configuration.clone();
    let mut tables = Vec::new();
    add(&mut tables, KeyPath::of(&["settings"]), &mut Settings::from(settings.unwrap_or_default()));
    for mut app in apps {
        add(&mut tables, KeyPath::of(&["apps", &app.name]), &mut app);
    }
    for mut login in logins {
        add(&mut tables, KeyPath::of(&["logins", &login.name]), &mut login);
    }
    for mut bridge in bridges {
        add(&mut tables, KeyPath::of(&["bridges", &bridge.name]), &mut bridge);
    }
    tables
}

fn add(tables: &mut Vec<Table>, path: KeyPath, fields: &mut dyn Fields) {
    let (mut entries, mut inner) = (Vec::new(), Vec::new());
    for (name, slot) in fields.slots() {
        let key = KeyPath::default().dotted(name);
        let is_secret = matches!(slot, Slot::Secret(..) | Slot::BinarySecret(_) | Slot::Secrets(_));
        let text = |text: &str| (!text.is_empty()).then(|| json!(text));
        let value = match slot {
            Slot::Fixed(word) => text(word),
            Slot::Text(field) | Slot::Url(field) | Slot::Pem(field) | Slot::Secret(field, _) => text(field),
            Slot::BinarySecret(field) => text(&String::from_utf8_lossy(field)),
            Slot::OptionalText(field) => field.as_ref().map(|text| json!(text)),
            Slot::Flag(field) => field.then_some(Value::Bool(true)),
            Slot::OptionalFlag(field) => field.map(Value::Bool),
            Slot::Number(field, unit) => field.get().map(|number| with_unit(number, unit)),
            Slot::Word(field, words) => {
                words.iter().find(|(_, number)| *number == *field).map(|(word, _)| json!(word))
            }
            Slot::List(field) => (!field.is_empty()).then(|| json!(field)),
            Slot::Setting(setting, field) => field.as_deref().map(|stored| typed(setting, stored)),
            Slot::Map(field) | Slot::Secrets(field) => {
                entries.extend(map_entries(&key, field, is_secret));
                None
            }
            Slot::Table(field) => {
                if let Some(fields) = field.present() {
                    add(&mut inner, path.dotted(name), fields);
                }
                None
            }
        };
        entries.extend(value.map(|value| Entry { key, value, is_secret }));
    }
    tables.push(Table { path, entries });
    tables.extend(inner);
}

fn map_entries(key: &KeyPath, map: &HashMap<String, String>, is_secret: bool) -> Vec<Entry> {
    let sorted = BTreeMap::from_iter(map).into_iter();
    sorted.map(|(name, text)| Entry { key: key.child(name), value: json!(text), is_secret }).collect()
}

fn with_unit(number: u64, unit: Unit) -> Value {
    match unit {
        Unit::Count => json!(number),
        Unit::Bytes => json!(print_size(number)),
        Unit::PublishTtl if number == 0 => json!("session"),
        Unit::Milliseconds | Unit::PublishTtl => json!(print_duration(Duration::from_millis(number))),
    }
}

/// Gives the text that the cluster stores the type that a node's configuration uses.
fn typed(setting: &SettingInfo, stored: &str) -> Value {
    match setting.default.chars().next() {
        Some('[') => stored.split(',').filter(|item| !item.is_empty()).collect(),
        Some('"') => json!(stored),
        _ => serde_json::from_str(stored).unwrap_or_else(|_| json!(stored)),
    }
}

impl Table {
    pub(super) fn header(&self) -> String {
        match self.path.names()[..] {
            ["logins", _] => "[[logins]]".to_owned(),
            _ => format!("[{}]", self.path),
        }
    }

    /// Returns the file that an export names for a secret.
    fn secret_file(&self, entry: &Entry) -> String {
        format!("secrets/{}", self.path.then(&entry.key).0.join("."))
    }
}

impl Entry {
    pub(super) fn text(&self) -> String {
        match self.value.as_str() {
            Some(mark) if self.is_secret => format!("{} = {mark}", self.key),
            _ => format!("{} = {}", self.key, spelled(&self.value)),
        }
    }
}

fn spelled(value: &Value) -> String {
    match value {
        Value::String(text) if text.contains('\n') => {
            format!("\"\"\"\n{}\"\"\"", text.split('\n').map(escape).collect::<Vec<_>>().join("\n"))
        }
        Value::String(text) => quote(text),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(spelled).collect();
            let line = items.join(", ");
            // Rules have spaces, and are easier to review one below the other.
            if line.len() > LIST_LEN_MAX || items.iter().any(|item| item.contains(' ')) {
                format!("[\n  {},\n]", items.join(",\n  "))
            } else {
                format!("[{line}]")
            }
        }
        other => other.to_string(),
    }
}

/// Returns the text of the file.
pub(super) fn text(tables: &[Table]) -> String {
    let mut lines = vec![INTRODUCTION.trim_end().to_owned()];
    for table in tables {
        lines.push(format!("\n{}", table.header()));
        lines.extend(table.entries.iter().map(|entry| match entry.is_secret {
            true => {
                format!("{} = {{ file = {}, or_stored = true }}", entry.key, quote(&table.secret_file(entry)))
            }
            false => entry.text(),
        }));
    }
    lines.join("\n") + "\n"
}

/// Returns the files that [`text`] names for the secrets.
pub(super) fn secret_files(tables: &[Table]) -> Vec<String> {
    let of_table = |table: &Table| {
        table
            .entries
            .iter()
            .filter(|entry| entry.is_secret)
            .map(|entry| table.secret_file(entry))
            .collect::<Vec<_>>()
    };
    tables.iter().flat_map(of_table).collect()
}
