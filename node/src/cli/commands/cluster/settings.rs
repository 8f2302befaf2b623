//! `carillon cluster settings`: shows and changes the settings that are stored in the cluster instead of in each node's
//! configuration.

use std::time::Duration;

use clap::Args;
use cluster_grpc::admin;
use cluster_proto::{
    Feature,
    settings::{CLIENT_AUTH, CLIENT_CA, SharedSettings},
};
use serde_json::{Map, Value, json};

use super::setting_options::{self, SharedArgs};
use crate::{
    cli::{
        Failure,
        client::{Client, level, rpc},
        output::{Out, note, table},
    },
    config::{parse_duration, parse_size, print_duration, print_size},
};

/// The options below that have a field of their own in the API, which cannot be unset.
const ALWAYS_SET: [&str; 6] = [
    "owed-per-terminal-max",
    "ttl-default",
    "publish-ttl",
    "retained-max",
    "retained-bytes-max",
    "strict-apps",
];

#[derive(Debug, Args)]
pub(in crate::cli) struct SettingsArgs {
    /// Maximum number of pushes queued for one terminal; further pushes are dropped as over-quota
    #[arg(long, value_name = "N")]
    pub owed_per_terminal_max: Option<u64>,
    /// The time to live of a push that does not specify one
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub ttl_default: Option<Duration>,
    /// The time to live of a PUBLISH or will without an expiry; `session` keeps it as long as the recipient's session
    #[arg(long, value_name = "DURATION|session", value_parser = parse_publish_ttl)]
    pub publish_ttl: Option<Duration>,
    /// Maximum number of retained messages per app; 0 allows none
    #[arg(long, value_name = "N")]
    pub retained_max: Option<u64>,
    /// Maximum total size of the retained messages of one app
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub retained_bytes_max: Option<u64>,
    /// Whether new apps start with `--alias-change logout` and `--unknown-ids refuse`
    #[arg(long, value_name = "BOOL")]
    pub strict_apps: Option<bool>,
    /// Forget the value of a setting that a node can override, given by its option's name or its key; repeatable
    ///
    /// If the nodes' own configurations still set the key, the cluster adopts their value again.
    #[arg(long, value_name = "SETTING")]
    pub reset: Vec<String>,
    #[command(flatten)]
    shared: SharedArgs,
}

/// Zero stands for `session`, as in the API.
pub(in crate::cli) fn parse_publish_ttl(text: &str) -> Result<Duration, String> {
    if text == "session" {
        return Ok(Duration::ZERO);
    }
    match parse_duration(text) {
        Ok(Duration::ZERO) => Err("must be longer than 0s, or `session`".to_owned()),
        parsed => parsed.map_err(|why| format!("{why}; or session")),
    }
}

/// Changes the settings that are given, and then prints all of them.
pub(super) async fn run(args: SettingsArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Feature::PublishTtl, &[("--publish-ttl", args.publish_ttl.is_some())], client).await?;
    level::require(Feature::StrictApps, &[("--strict-apps", args.strict_apps.is_some())], client).await?;
    let change = args.into_proto()?;
    let is_shared = !(change.values.is_empty() && change.reset.is_empty());
    level::require(Feature::SharedSettings, &[("this setting", is_shared)], client).await?;
    let changed: Vec<String> = change.values.keys().chain(&change.reset).cloned().collect();
    let reset = change.reset.clone();
    let settings = if change == admin::ClusterSettings::default() {
        let request = admin::GetSettingsRequest {};
        client.call(request, rpc!(cluster.get_settings)).await?
    } else {
        client.call(change, rpc!(cluster.update_settings)).await?
    };
    for state in &settings.settings {
        if let Some(own) = weakening(state).filter(|_| enforces_certificates(&settings)) {
            let nodes: Vec<_> = own.nodes.iter().map(u64::to_string).collect();
            note(&format!(
                "warning: TLS is not served on node {}, because the cluster requires client certificates and {} is {} \
                 there: remove the key or its variable, and restart the node",
                nodes.join(", "),
                state.key,
                or_none(&own.value)
            ));
        } else if changed.contains(&state.key) && !state.overrides.is_empty() {
            note(&format!(
                "warning: the change has no effect on some nodes, because their own configuration sets {} ({}): remove \
                 the key or its variable there, and restart them",
                state.key,
                overrides(state)
            ));
        } else if reset.contains(&state.key) && state.source == "adopted" {
            note(&format!(
                "warning: {} stays adopted, because a node's own configuration sets it",
                state.key
            ));
        }
    }
    show(&settings, out)
}

/// Returns the nodes' own value that admits terminals without a certificate, if the setting has one.
fn weakening(state: &admin::SettingState) -> Option<&admin::SettingOverride> {
    let is_weak =
        |value: &str| matches!((state.key.as_str(), value), (CLIENT_CA, "") | (CLIENT_AUTH, "optional"));
    state.overrides.iter().find(|own| is_weak(&own.value))
}

fn enforces_certificates(settings: &admin::ClusterSettings) -> bool {
    let of = |source: &str| {
        let states = settings.settings.iter().filter(|state| state.source == source);
        states.map(|state| (state.key.clone(), state.value.clone())).collect()
    };
    SharedSettings { set: of("set"), adopted: of("adopted") }.enforces_certificates()
}

impl SettingsArgs {
    fn into_proto(self) -> Result<admin::ClusterSettings, Failure> {
        let mut reset = self.reset.iter().map(|name| setting_options::name_of(name));
        if let Some(name) = reset.find(|name| ALWAYS_SET.contains(&name.as_str())) {
            return Err(Failure::Refused(format!(
                "{name} cannot be reset, because the cluster always stores a value for it: set one with --{name}"
            )));
        }
        let ms = |ttl: Duration| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        Ok(admin::ClusterSettings {
            owed_per_terminal_max: self.owed_per_terminal_max,
            ttl_default_ms: self.ttl_default.map(ms),
            publish_ttl_ms: self.publish_ttl.map(ms),
            retained_max: self.retained_max,
            retained_bytes_max: self.retained_bytes_max,
            strict_apps: self.strict_apps,
            values: self.shared.values()?,
            reset: self.reset.iter().map(|name| setting_options::key_of(name).to_owned()).collect(),
            ..Default::default()
        })
    }
}

fn show(settings: &admin::ClusterSettings, out: &mut Out) -> Result<(), Failure> {
    // A node older than 0.3.0 has one setting for both.
    let publish_ttl_ms = settings.publish_ttl_ms.unwrap_or(settings.ttl_default_ms());
    let json = json!({
        "owed_per_terminal_max": settings.owed_per_terminal_max(),
        "ttl_default_ms": settings.ttl_default_ms(),
        "publish_ttl_ms": publish_ttl_ms,
        "retained_max": settings.retained_max(),
        "retained_bytes_max": settings.retained_bytes_max(),
        "strict_apps": settings.strict_apps(),
        "settings": settings.settings.iter().map(|state| (state.key.clone(), state_json(state))).collect::<Map<_, _>>(),
    });
    out.result(&json, || {
        let row = |name: &str, value: String| vec![name.to_owned(), value, String::new()];
        let publish_ttl = match publish_ttl_ms {
            0 => "session".to_owned(),
            ms => print_duration(Duration::from_millis(ms)),
        };
        let mut rows = vec![
            row("owed-per-terminal-max", settings.owed_per_terminal_max().to_string()),
            row("ttl-default", print_duration(Duration::from_millis(settings.ttl_default_ms()))),
            row("publish-ttl", publish_ttl),
            row("retained-max", settings.retained_max().to_string()),
            row("retained-bytes-max", print_size(settings.retained_bytes_max())),
            row("strict-apps", settings.strict_apps().to_string()),
        ];
        rows.extend(settings.settings.iter().map(state_row));
        table(&["SETTING", "VALUE", "SOURCE"], &rows)
    })
}

fn state_json(state: &admin::SettingState) -> Value {
    let overrides: Vec<_> =
        state.overrides.iter().map(|own| json!({ "value": own.value, "nodes": own.nodes })).collect();
    json!({ "value": state.value, "source": state.source, "overrides": overrides })
}

fn state_row(state: &admin::SettingState) -> Vec<String> {
    let source = match state.overrides.is_empty() {
        true => state.source.clone(),
        false => format!("{}; overridden by {}", state.source, overrides(state)),
    };
    vec![setting_options::name_of(&state.key), or_none(&state.value).to_owned(), source]
}

pub(in crate::cli) fn overrides(state: &admin::SettingState) -> String {
    let each = state.overrides.iter().map(|own| {
        let nodes: Vec<_> = own.nodes.iter().map(u64::to_string).collect();
        format!("{} on node {}", or_none(&own.value), nodes.join(", "))
    });
    each.collect::<Vec<_>>().join(" and ")
}

fn or_none(value: &str) -> &str {
    if value.is_empty() { "(none)" } else { value }
}
