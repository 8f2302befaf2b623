//! Generates `docs/reference/configuration.md` and `docs/carillon.example.toml` from the list of settings.

use std::{env, fmt::Write as _, fs};

use carillon::config::{self, Scope, SettingInfo};

use super::{assert_current, inline, table};

const INTRODUCTION: &str = "\
# Configuration reference

Every setting of a node's TOML file, by section. An environment variable overrides the file; separate list items in a variable with commas.
[Configuration](../operate/configuration.md) explains how to use them.

- A duration is written like `250ms`, `30s`, `5m`, `24h` or `7d`.
- A size is written like `512B`, `64KB`, `64MB` or `2GB`, in powers of 1024.
- An address is `IP:PORT`, `localhost:PORT`, or `:PORT` for every IPv4 address.
- An empty string means that the setting is not set.

Each setting has an [owner](../operate/configuration.md#who-owns-a-setting): the cluster or the node.
A change of the file takes effect when the node restarts.
For a setting that reloads, a running node reads the named file again on SIGHUP, or when the file changes if `tls.watch` is on.
";

const CLUSTER_SETTINGS: &str = "
## Cluster settings

These settings are the cluster's too, and no node's configuration overrides them.
[`carillon cluster settings`](cli.md#carillon-cluster-settings) shows them, and changes them without a restart.

";

/// The flags of `carillon cluster settings`, each with the key that gives its initial value.
const INITIAL_VALUES: [(&str, &str); 4] = [
    ("owed-per-terminal-max", "push.owed_per_terminal_max"),
    ("ttl-default", "push.ttl_default"),
    ("retained-max", "mqtt.retained_max"),
    ("retained-bytes-max", "mqtt.retained_bytes_max"),
];

#[test]
fn the_configuration_reference_is_current() {
    let settings = config::settings();
    let mut page = INTRODUCTION.to_owned();
    for in_section in settings.chunk_by(|one, next| section(one) == section(next)) {
        let rows: String = in_section.iter().map(entry).collect();
        write!(page, "\n## `[{}]`\n\n{}\n", section(&in_section[0]), rows.trim_end()).unwrap();
    }
    page += CLUSTER_SETTINGS;
    page += &cluster_settings();
    assert_current("configuration", "node/src/config/options.rs", &page);
}

#[test]
fn the_example_file_is_current() {
    let path = "../docs/carillon.example.toml";
    if env::var_os("UPDATE_REFERENCE").is_some() {
        fs::write(path, config::example()).unwrap();
    }
    let is_current = fs::read_to_string(path).is_ok_and(|committed| committed == config::example());
    assert!(is_current, "docs/carillon.example.toml is stale: run `make reference`");
}

fn section(setting: &SettingInfo) -> &str {
    setting.key.split_once('.').unwrap().0
}

/// A heading for each setting, so that search finds it and links can point to it.
fn entry(setting: &SettingInfo) -> String {
    let SettingInfo { key, variable, kind, default, .. } = setting;
    let description = inline(setting.description);
    let reloads = if setting.reloads { "yes" } else { "no" };
    let owner = match setting.scope {
        Scope::Cluster(_) | Scope::Initial => "the cluster",
        Scope::Alike(_) => "the node; should be equal on all",
        Scope::Private(_) => "the node; all or none should have it",
        Scope::Node => "the node",
    };
    format!(
        "### `{key}`\n\n{description}\n\nOwner: {owner}. Type: {kind}. Default: `{default}`. Reloads: {reloads}. Variable: `{variable}`.\n\n"
    )
}

fn cluster_settings() -> String {
    let root = carillon::cli::command();
    let command = root.find_subcommand("cluster").unwrap().find_subcommand("settings").unwrap();
    let own =
        command.get_arguments().filter(|arg| arg.get_help_heading().is_none() && arg.get_id() != "reset");
    let rows = own.map(|arg| {
        let name = arg.get_long().unwrap();
        let initial = match INITIAL_VALUES.iter().find(|(flag, _)| *flag == name) {
            Some((_, key)) => format!("the leader's `{key}`"),
            None if name == "publish-ttl" => "`session`, unless `ttl-default` was changed".to_owned(),
            None if name == "strict-apps" => "`true` after `carillon setup`, otherwise `false`".to_owned(),
            None => panic!("add {name} to INITIAL_VALUES"),
        };
        [format!("`{name}`"), initial, format!("{}.", arg.get_help().unwrap())]
    });
    table(["Setting", "Initial value", "Description"], rows)
}
