//! Reads the file into the API's `Configuration`, and finds all faults that need no cluster.

use std::collections::{BTreeMap, HashMap, HashSet};

use api::STORED_SECRET;
use cluster_grpc::admin;
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{
    fault::{Fault, Lines},
    path::{KeyPath, is_bare},
    reference::Surroundings,
    schema::{self, Fields, Reading, Settings, Slot},
    value,
};
use crate::{
    cli::output::is_hidden,
    config::{Scope, scope_of},
};

type Item<'a> = Spanned<DeValue<'a>>;

const SECTIONS: [&str; 4] = ["settings", "apps", "logins", "bridges"];

/// A file that is valid TOML.
pub(super) struct Document<'a> {
    root: DeTable<'a>,
    line_starts: Vec<usize>,
}

/// What a file says.
#[derive(Default)]
pub(super) struct Contents {
    /// The configuration that the file asks for, with its secrets.
    pub wanted: admin::Configuration,
    pub lines: Lines,
    /// The URLs that references have provided, which are treated as secrets.
    pub hidden: HashSet<KeyPath>,
    /// The secrets whose file or variable is missing, so that the stored ones stay.
    pub not_compared: Vec<KeyPath>,
    pub faults: Vec<Fault>,
}

impl<'a> Document<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, Vec<Fault>> {
        let line_starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
        let (root, errors) = DeTable::parse_recoverable(text);
        let document = Self { root: root.into_inner(), line_starts };
        let mut by_line = BTreeMap::new();
        for error in &errors {
            by_line
                .entry(document.line(error.span().map_or(0, |span| span.start)))
                .or_insert(error.message());
        }
        let fault = |(line, why): (usize, &str)| {
            let text = text[document.line_starts[line - 1]..].lines().next().unwrap_or_default();
            Fault { line, key: key_in(text), message: format!("{}: {}", why.trim(), remedy(why, text)) }
        };
        let mut faults: Vec<_> = by_line.into_iter().map(fault).collect();
        if faults.is_empty() && document.root.is_empty() {
            let message = "the file is empty: create it with `carillon config export`".to_owned();
            faults.push(Fault { line: 1, key: KeyPath::default(), message });
        }
        if faults.is_empty() { Ok(document) } else { Err(faults) }
    }

    fn line(&self, offset: usize) -> usize {
        self.line_starts.partition_point(|start| *start <= offset)
    }

    /// Reads the file on top of `base`, which provides whatever the file does not mention.
    pub(super) fn read(&self, base: admin::Configuration, around: Surroundings<'_>) -> Contents {
        let mut reader = Reader { document: self, around, found: Contents::default() };
        let mut settings = Settings::from(base.settings.unwrap_or_default());
        let mut apps: BTreeMap<_, _> = base.apps.into_iter().map(|app| (app.name.clone(), app)).collect();
        let mut bridges: BTreeMap<_, _> = base.bridges.into_iter().map(|it| (it.name.clone(), it)).collect();
        let mut logins = Vec::new();
        for (name, path, item) in reader.entries(&KeyPath::default(), &self.root) {
            match name {
                "settings" => reader.table(&path, item, &mut settings),
                "apps" => {
                    for (name, path, item) in reader.entries_of(&path, item) {
                        let new = || admin::AppConfiguration { name: name.to_owned(), ..Default::default() };
                        reader.table(&path, item, apps.entry(name.to_owned()).or_insert_with(new));
                    }
                }
                "bridges" => {
                    for (name, path, item) in reader.entries_of(&path, item) {
                        let mut bridge = admin::Bridge { name: name.to_owned(), ..Default::default() };
                        reader.table(&path, item, &mut bridge);
                        bridges.insert(name.to_owned(), bridge);
                    }
                }
                "logins" => logins = reader.logins(&path, item),
                _ => reader.fault(path, unknown(name, &SECTIONS)),
            }
        }
        let wanted = admin::Configuration {
            settings: Some(settings.into()),
            apps: apps.into_values().collect(),
            logins: with_unmentioned(logins, base.logins),
            bridges: bridges.into_values().collect(),
        };
        Contents { wanted, ..reader.found }
    }
}

/// Says what to do about a syntax error in `line`.
fn remedy(error: &str, line: &str) -> String {
    let is_lookalike =
        |c: &char| !c.is_ascii() && (c.is_whitespace() || is_hidden(*c) || "“”„‘’".contains(*c));
    match line.chars().find(is_lookalike) {
        _ if error.contains("duplicate") => "keep only one".to_owned(),
        Some(found) => {
            format!("replace the character U+{:04X} with a plain space or quote", u32::from(found))
        }
        None => "correct the TOML syntax".to_owned(),
    }
}

/// Returns the key or table that a line with a syntax error begins with, but never a value.
fn key_in(line: &str) -> KeyPath {
    let line = line.trim();
    let header = line.strip_prefix('[').map(|header| header.trim_matches(['[', ']']));
    let key = header.or_else(|| Some(line.split_once(" =")?.0.trim()));
    key.filter(|key| key.split('.').all(is_bare))
        .map(|key| KeyPath::default().dotted(key))
        .unwrap_or_default()
}

/// Inserts each stored step that the file lacks after the step that precedes it now.
fn with_unmentioned(mut steps: Vec<admin::Login>, stored: Vec<admin::Login>) -> Vec<admin::Login> {
    let mut next = 0;
    for step in stored {
        match steps.iter().position(|other| other.name == step.name) {
            Some(at) => next = at + 1,
            None => {
                steps.insert(next, step);
                next += 1;
            }
        }
    }
    steps
}

struct Reader<'a> {
    document: &'a Document<'a>,
    around: Surroundings<'a>,
    found: Contents,
}

impl<'a> Reader<'a> {
    fn fault(&mut self, key: KeyPath, message: impl Into<String>) {
        self.found.faults.push(self.found.lines.fault(key, message));
    }

    fn note_line(&mut self, path: KeyPath, offset: usize) {
        self.found.lines.0.insert(path, self.document.line(offset));
    }

    /// Returns the entries of a table with their paths, and notes their lines.
    fn entries(&mut self, path: &KeyPath, table: &'a DeTable<'a>) -> Vec<(&'a str, KeyPath, &'a Item<'a>)> {
        let mut entries = Vec::new();
        for (name, item) in table {
            let text: &str = name.get_ref();
            self.note_line(path.child(text), name.span().start);
            entries.push((text, path.child(text), item));
        }
        entries
    }

    fn entries_of(&mut self, path: &KeyPath, item: &'a Item<'a>) -> Vec<(&'a str, KeyPath, &'a Item<'a>)> {
        match item.get_ref() {
            DeValue::Table(table) => return self.entries(path, table),
            DeValue::Array(_) => {
                self.fault(path.clone(), "must be a table: write its header with single brackets")
            }
            _ => {
                self.fault(path.clone(), "must be a table: write it as { KEY = VALUE }, or under a [header]")
            }
        }
        Vec::new()
    }

    fn logins(&mut self, path: &KeyPath, item: &'a Item<'a>) -> Vec<admin::Login> {
        let Some(items) = item.get_ref().as_array() else {
            self.fault(
                path.clone(),
                "must be a list, because the order matters: begin each step with [[logins]]",
            );
            return Vec::new();
        };
        let mut logins = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let text = |key: &str| item.get_ref().get(key).and_then(|value| value.get_ref().as_str());
            let name = text("name").filter(|name| !name.is_empty());
            let named = name.map(|name| path.child(name)).filter(|named| !self.found.lines.has(named));
            let here = named.clone().unwrap_or_else(|| path.item(index));
            self.note_line(here.clone(), item.span().start);
            if named.is_none() {
                self.fault(here.clone(), r#"each step needs a name of its own: write name = "NAME""#);
            }
            let Some(method) = text("method").and_then(schema::method_named) else {
                self.entries_of(&here, item);
                self.fault(here.child("method"), r#"must be "passwd", "jwt", "hook" or "certificate""#);
                continue;
            };
            let mut login = admin::Login { method: Some(method), ..Default::default() };
            self.table(&here, item, &mut login);
            logins.extend(named.map(|_| login));
        }
        logins
    }

    fn table(&mut self, path: &KeyPath, item: &'a Item<'a>, fields: &mut dyn Fields) {
        self.keys(path, item, "", &mut fields.slots());
    }

    /// Reads the keys of `slots` that begin with `prefix`.
    fn keys(
        &mut self,
        path: &KeyPath,
        item: &'a Item<'a>,
        prefix: &str,
        slots: &mut [(&'static str, Slot<'_>)],
    ) {
        let is_setting = path.0.first().is_some_and(|section| section == "settings");
        for (name, path, item) in self.entries_of(path, item) {
            let key = format!("{prefix}{name}");
            let inner = format!("{key}.");
            let has_keys = slots.iter().any(|(known, _)| known.starts_with(&inner));
            if name.contains('.') {
                self.fault(path, "quotes make the dots a part of the name: remove the quotes");
            } else if let Some((_, slot)) = slots.iter_mut().find(|(known, _)| *known == key) {
                if let Err(why) = self.slot(&path, item, slot) {
                    self.fault(path, why);
                }
            } else if has_keys || (is_setting && prefix.is_empty() && item.get_ref().is_table()) {
                self.keys(&path, item, &inner, slots);
            } else if is_setting && scope_of(&key).is_some_and(|scope| scope != Scope::Initial) {
                self.fault(path, "is a setting of each node: move it to the nodes' configuration files");
            } else {
                let known: Vec<_> = slots.iter().map(|(known, _)| *known).collect();
                let may_be_name =
                    path.0.len() == 3 && item.get_ref().is_table() && nearest(&key, &known).is_none();
                let hint =
                    if may_be_name { r#"; a name with dots needs quotes, like [apps."a.b"]"# } else { "" };
                self.fault(path, unknown(&key, &known) + hint);
            }
        }
    }

    fn slot(&mut self, path: &KeyPath, item: &'a Item<'a>, slot: &mut Slot<'_>) -> Result<(), String> {
        let (given, around) = (item.get_ref(), self.around);
        match slot {
            Slot::Fixed(_) => {}
            Slot::Text(field) => **field = value::text(given)?,
            Slot::OptionalText(field) => **field = Some(value::text(given)?),
            Slot::Url(field) => {
                self.found.hidden.extend(given.is_table().then(|| path.clone()));
                **field = value::url(given, around)?;
            }
            Slot::Pem(field) => **field = value::pem(given, around)?,
            Slot::Flag(field) => **field = value::flag(given)?,
            Slot::OptionalFlag(field) => **field = Some(value::flag(given)?),
            Slot::Number(field, unit) => field.set(value::number(given, *unit)?)?,
            Slot::Word(field, words) => **field = value::word(given, words)?,
            Slot::List(field) => {
                **field = value::list(given)?;
                for (index, item) in given.as_array().into_iter().flat_map(|items| items.iter()).enumerate() {
                    self.note_line(path.item(index), item.span().start);
                }
            }
            Slot::Map(field) => **field = self.map(path, item, map_value),
            Slot::Secret(field, reading) => **field = value::secret(given, around, *reading)?,
            Slot::BinarySecret(field) => **field = value::binary_secret(given, around)?,
            Slot::Secrets(field) => {
                **field = self.map(path, item, |given| value::secret(given, around, Reading::Line));
            }
            Slot::Setting(setting, field) => **field = Some(value::setting(given, setting, around)?),
            Slot::Table(field) => self.table(path, item, field.renew()),
        }
        let not_compared = &mut self.found.not_compared;
        match slot {
            Slot::Secret(field, _) if field.as_str() == STORED_SECRET => not_compared.push(path.clone()),
            Slot::BinarySecret(field) if field.as_slice() == STORED_SECRET.as_bytes() => {
                not_compared.push(path.clone())
            }
            Slot::Secrets(field) => {
                let stored = field.iter().filter(|(_, secret)| secret.as_str() == STORED_SECRET);
                not_compared.extend(stored.map(|(name, _)| path.child(name)));
            }
            _ => {}
        }
        Ok(())
    }

    fn map(
        &mut self,
        path: &KeyPath,
        item: &'a Item<'a>,
        read: impl Fn(&DeValue<'_>) -> Result<String, String>,
    ) -> HashMap<String, String> {
        let mut map = HashMap::new();
        for (name, path, item) in self.entries_of(path, item) {
            match read(item.get_ref()) {
                Ok(text) => map.extend([(name.to_owned(), text)]),
                Err(why) => self.fault(path, why),
            }
        }
        map
    }
}

fn map_value(given: &DeValue<'_>) -> Result<String, String> {
    if given.is_table() {
        return Err(r#"a name with dots needs quotes, like "device.model""#.to_owned());
    }
    value::text(given)
}

fn unknown(key: &str, known: &[&str]) -> String {
    match nearest(key, known) {
        Some(meant) => format!("unknown key; did you mean `{meant}`?"),
        None if known.len() > 32 => {
            "unknown key: remove it; `carillon cluster settings` lists all settings".to_owned()
        }
        None => format!("unknown key: remove it, or use one of {}", known.join(", ")),
    }
}

/// Returns the known key, or the table of known keys, that `key` most likely means.
fn nearest<'k>(key: &str, known: &[&'k str]) -> Option<&'k str> {
    let key = key.to_ascii_lowercase().replace('-', "_");
    let tables = known.iter().filter_map(|known| Some(known.rsplit_once('.')?.0));
    let distances =
        known.iter().copied().chain(tables).map(|known| (strsim::osa_distance(&key, known), known));
    let closest = distances.filter(|(distance, _)| *distance <= (key.len() / 4).clamp(1, 3)).min();
    let name = key.rsplit('.').next().unwrap_or_default();
    let has_name = |known: &&str| known.rsplit('.').next() == Some(name);
    let is_alike = |known: &&str| name.len() > 3 && (known.contains(name) || name.contains(*known));
    let by_name = || known.iter().copied().find(has_name).or_else(|| known.iter().copied().find(is_alike));
    closest.map(|(_, known)| known).or_else(by_name)
}
