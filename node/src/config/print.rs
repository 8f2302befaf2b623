//! Prints the effective configuration and the example file, both from the list of settings.

use std::{fmt::Write as _, time::Duration};

use super::{
    Config,
    options::{SETTINGS, split},
    value::{ByteSize, Value},
};

const EXAMPLE_HEAD: &str = "\
# The configuration of a Carillon node, for `carillon node --config FILE`. It shows every setting with its default.
# An environment variable CARILLON_SECTION__KEY overrides a setting, for example CARILLON_MQTT__ADDRESS=0.0.0.0:1884.
# Durations: 250ms, 30s, 5m, 24h, 7d. Sizes: 64KB, 64MB, 2GB (powers of 1024).
# `carillon config check --config FILE` validates the file, and `carillon config print` shows the effective values.
";

/// The effective values, as a config file.
pub fn print(config: &Config) -> String {
    let mut out = String::new();
    sections(&mut out, |out, setting, name| {
        // Writing to a String does not fail.
        let _ = writeln!(out, "{name} = {}", (setting.get)(config));
    });
    out
}

/// The effective value of one key, as a config file has it.
pub fn value_of(config: &Config, key: &str) -> Option<String> {
    super::options::find(key).map(|setting| (setting.get)(config))
}

/// Returns the settings that differ from their defaults. A value that could hold a secret is replaced by `(set)`.
pub fn changed_without_texts(config: &Config) -> impl Iterator<Item = (String, String)> {
    let defaults = Config::default();
    let harmless = [
        <bool as Value>::KIND,
        <u64 as Value>::KIND,
        <Duration as Value>::KIND,
        <f64 as Value>::KIND,
        <ByteSize as Value>::KIND,
    ];
    SETTINGS.iter().filter_map(move |setting| {
        let value = Some((setting.get)(config)).filter(|value| *value != (setting.get)(&defaults))?;
        let is_harmless = harmless.contains(&(setting.kind)());
        Some((setting.key.to_owned(), if is_harmless { value } else { "(set)".to_owned() }))
    })
}

/// A commented config file with every default.
pub fn example() -> String {
    let mut config = Config::default();
    config.node.id = 1;
    let mut out = EXAMPLE_HEAD.to_owned();
    sections(&mut out, |out, setting, name| {
        let mark = if setting.key == "node.id" { "" } else { "#" };
        let _ = writeln!(out, "{}\n{mark}{name} = {}", comment(setting.doc), (setting.get)(&config));
    });
    out
}

/// Wraps text into TOML comment lines.
fn comment(text: &str) -> String {
    const WIDTH: usize = 120;
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= WIDTH => line.extend([" ", word]),
            _ => lines.push(format!("# {word}")),
        }
    }
    lines.join("\n")
}

fn sections(out: &mut String, mut line: impl FnMut(&mut String, &super::options::Setting, &str)) {
    let mut current = "";
    for setting in SETTINGS {
        let (section, name) = split(setting.key);
        if section != current {
            let gap = if out.is_empty() { "" } else { "\n" };
            let _ = writeln!(out, "{gap}[{section}]");
            current = section;
        }
        line(out, setting, name);
    }
}
