//! Checks that released configuration files and environment variables keep their meaning. `config.toml` has every
//! setting with its default, `changed.toml` has every setting with another value, and `dev.toml` has what differs in
//! `carillon dev`.

use std::path::Path;

use carillon::config::{Config, DevOptions, Purpose, print};
use recorded::kept::{self, Facts};
use toml::{Table, Value};

#[test]
fn every_released_setting_has_its_default() {
    let mut defaults = Config::default();
    defaults.node.id = 1;
    compare("config.toml", &defaults);
    kept::record("config.toml", &print(&defaults));

    let [dev, defaults] =
        [Config::dev(&DevOptions::default()), defaults].map(|config| settings(&print(&config)));
    kept::holds("dev.toml", &kept::lines("dev.toml"), &dev);
    kept::record_lines("dev.toml", dev.difference(&defaults));
}

#[test]
fn a_released_config_means_the_same_in_a_file_and_in_variables() {
    for file in ["config.toml", "changed.toml"] {
        compare(file, &load(Some(&kept::path(file)), Vec::new()));
        compare(file, &load(None, variables(&kept::read(file))));
    }
}

/// Of the settings of today, so that a new one is in both files when it is released. Without it, a setting that is read and ignored would pass for one that works.
#[test]
fn the_changed_config_has_another_value_for_every_setting() {
    let [defaults, changed] =
        [print(&Config::default()), kept::read("changed.toml")].map(|text| settings(&text));
    let keys = |settings: Facts| -> Facts { settings.iter().map(|line| key(line).to_owned()).collect() };
    let others = keys(changed.difference(&defaults).cloned().collect());
    let missing: Vec<_> = keys(defaults).difference(&others).cloned().collect();
    assert!(missing.is_empty(), "changed.toml needs a value that is not the default for each of {missing:?}");
}

/// Every setting of a kept file is as `config` has it.
fn compare(file: &str, config: &Config) {
    kept::holds(file, &settings(&kept::read(file)), &settings(&print(config)));
}

/// A line for each setting: `section.key = value`.
fn settings(config: &str) -> Facts {
    let mut section = "";
    let mut settings = Facts::new();
    for line in config.lines().filter(|line| !line.is_empty()) {
        match line.strip_prefix('[') {
            Some(name) => section = name.trim_end_matches(']'),
            None => settings.extend([format!("{section}.{line}")]),
        }
    }
    settings
}

fn key(setting: &str) -> &str {
    setting.split(" = ").next().unwrap_or_default()
}

fn load(file: Option<&Path>, variables: Vec<(String, String)>) -> Config {
    Config::load(file, variables.into_iter(), Purpose::Print)
        .unwrap_or_else(|error| panic!("a config in use is refused; keep its keys and values: {error}"))
}

/// The same settings as `CARILLON_SECTION__KEY`.
fn variables(config: &str) -> Vec<(String, String)> {
    let config: Table = config.parse().expect("a config");
    let sections = config.iter().map(|(section, keys)| (section, keys.as_table().expect("a section")));
    let variable = |section: &str, key: &str, value: &Value| {
        (format!("CARILLON_{section}__{key}").to_uppercase(), in_variable(value))
    };
    sections
        .flat_map(|(section, keys)| keys.iter().map(move |(key, value)| variable(section, key, value)))
        .collect()
}

fn in_variable(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(in_variable).collect::<Vec<_>>().join(","),
        word => word.to_string(),
    }
}
