//! `carillon app`: creates, updates, deletes and lists apps, which are the tenants of a cluster.

use clap::{Args, Subcommand, ValueEnum};
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde_json::json;

use super::sending::{SendingArgs, SendingInfo};
use crate::cli::{
    Failure,
    client::{Client, level, rpc},
    output::{Out, table},
};

/// The quotas of an app.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct QuotaArgs {
    /// Maximum number of registered terminals; 0 means no limit
    #[arg(long, value_name = "N")]
    pub terminals: Option<u64>,
    /// Maximum number of connections in the whole cluster; 0 means no limit
    #[arg(long, value_name = "N")]
    pub connections: Option<u64>,
    /// Rate limit on pushes per second, including PUBLISH with QoS 1 and 2; 0 means no limit
    #[arg(long, value_name = "N")]
    pub pushes_per_s: Option<u64>,
    /// Number of pushes allowed in a burst before the rate limit applies; 0 means the same as --pushes-per-s
    #[arg(long, value_name = "N")]
    pub pushes_burst: Option<u64>,
    /// Maximum bytes of retained messages and of pushes that are not purged yet; 0 means no limit
    #[arg(long, value_name = "N")]
    pub stored_bytes: Option<u64>,
    /// Maximum number of subscriptions per session, up to 100000; 0 means mqtt.subscriptions_per_session
    #[arg(long, value_name = "N")]
    pub subscriptions: Option<u32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum UnknownIds {
    /// Push to the registered terminals, and report the others
    Skip,
    /// Refuse the push
    Refuse,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum DeniedPublish {
    /// Close the connection, unless MQTT 5 can refuse the message with a reason code
    Disconnect,
    /// Drop the message and keep the connection, as mosquitto does
    Drop,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum WhenFull {
    /// Acknowledge further messages, and drop them for that subscriber
    Drop,
    /// Slow the publishers, and finally refuse their messages
    Wait,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum AliasChange {
    /// The terminal keeps its pending pushes, credentials and session
    Keep,
    /// Sign the previous user out, like `terminal sign-out`
    Logout,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum DefaultWake {
    /// Only a push with --wake wakes
    Off,
    /// Every notification that can wake does, unless it has --no-wake
    On,
}

#[derive(Debug, Args)]
pub(super) struct SettingsArgs {
    #[command(flatten)]
    quotas: QuotaArgs,
    /// What to do with a push to a list of ids if some of them are not registered
    #[arg(long, value_name = "skip|refuse")]
    unknown_ids: Option<UnknownIds>,
    /// What to do when a terminal publishes to a topic that its permissions deny
    #[arg(long, value_name = "disconnect|drop")]
    denied_publish: Option<DeniedPublish>,
    /// What to do with a topic's messages when a subscriber's backlog is full
    #[arg(long, value_name = "drop|wait")]
    when_full: Option<WhenFull>,
    /// Whether notifications wake locked phones and closed browsers if the push does not say
    #[arg(long, value_name = "on|off")]
    default_wake: Option<DefaultWake>,
    /// What to do when a terminal's alias is replaced or removed
    #[arg(long, value_name = "keep|logout")]
    alias_change: Option<AliasChange>,
    /// The time zone of terminals that have none, such as Europe/Berlin; a new app has UTC
    #[arg(long = "time-zone", alias = "timezone", value_name = "ZONE")]
    default_time_zone: Option<String>,
    /// The quiet hours of terminals that have none of their own, such as 22:00-07:00, or off
    #[arg(long, value_name = "FROM-TO")]
    quiet_hours: Option<String>,
    #[command(flatten)]
    sending: SendingArgs,
}

impl SettingsArgs {
    /// Fails if the cluster is too old, and would ignore an option.
    async fn into_request(
        self,
        name: String,
        client: &mut Client,
    ) -> Result<admin::UpdateAppRequest, Failure> {
        let options = [
            ("--time-zone", self.default_time_zone.is_some()),
            ("--quiet-hours", self.quiet_hours.is_some()),
        ];
        level::require(Feature::Profiles, &options, client).await?;
        Ok(admin::UpdateAppRequest {
            name,
            quotas: Some(self.quotas.into()),
            unknown_ids: to_proto(self.unknown_ids),
            denied_publish: checked(self.denied_publish, client).await?,
            when_full: checked_when_full(self.when_full, client).await?,
            default_wake: checked_default_wake(self.default_wake, client).await?,
            alias_change: checked_alias_change(self.alias_change, client).await?,
            default_time_zone: self.default_time_zone,
            quiet_hours: self.quiet_hours,
            sending: self.sending.into_request(client).await?,
        })
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum AppCommand {
    /// Create an app
    Create {
        /// The name of the app, made of a-z, 0-9, '-', '_' and '.'
        name: String,
        #[command(flatten)]
        settings: SettingsArgs,
    },
    /// Show an app's usage, quotas and settings
    Get {
        /// The name of the app
        name: String,
    },
    /// Change an app's quotas and settings; omitted options keep their values
    Update {
        /// The name of the app
        name: String,
        #[command(flatten)]
        settings: SettingsArgs,
    },
    /// Delete an app and all its data
    Delete {
        /// The name of the app
        name: String,
        /// Repeat the name of the app to confirm
        #[arg(long, value_name = "NAME")]
        confirm: String,
    },
    /// List all apps
    List,
}

pub(super) async fn run(command: AppCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    match command {
        AppCommand::Create { name, settings } => {
            let given = settings.into_request(name, client).await?;
            let unknown_ids = given.unknown_ids;
            let request = admin::CreateAppRequest {
                name: given.name,
                quotas: given.quotas,
                unknown_ids,
                denied_publish: given.denied_publish,
                when_full: given.when_full,
                default_wake: given.default_wake,
                alias_change: given.alias_change,
                default_time_zone: given.default_time_zone,
                quiet_hours: given.quiet_hours,
                sending: given.sending,
                rules: Vec::new(),
            };
            let app = client.call(request, rpc!(apps.create)).await?;
            let app = confirm_setting(app, unknown_ids)?;
            out.result(&json(&app), || {
                format!(
                    "app {} is ready; if it existed before, its quotas are unchanged (see `app update`)",
                    app.name
                )
            })
        }
        AppCommand::Get { name } => {
            let request = admin::GetAppRequest { name };
            let app = client.call(request, rpc!(apps.get)).await?;
            show(&app, out)
        }
        AppCommand::Update { name, settings } => {
            let request = settings.into_request(name, client).await?;
            let unknown_ids = request.unknown_ids;
            let app = client.call(request, rpc!(apps.update)).await?;
            show(&confirm_setting(app, unknown_ids)?, out)
        }
        AppCommand::Delete { name, confirm } => {
            let request = admin::DeleteAppRequest { name: name.clone(), confirm };
            client.call(request, rpc!(apps.delete)).await?;
            out.result(&json!({ "deleted": name }), || {
                format!("app {name} is deleted; its name can be reused once all its data is removed")
            })
        }
        AppCommand::List => list(client, out).await,
    }
}

async fn list(client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = admin::ListAppsRequest::default();
    let apps = client.call(request, rpc!(apps.list)).await?.apps;
    let json: Vec<_> = apps.iter().map(json).collect();
    out.result(&json!({ "apps": json }), || {
        let rows: Vec<_> = apps.iter().map(row).collect();
        table(&["ID", "NAME", "TERMINALS", "CONNECTED", "STORED BYTES"], &rows)
    })
}

impl From<QuotaArgs> for admin::Quotas {
    fn from(given: QuotaArgs) -> Self {
        let QuotaArgs { terminals, connections, pushes_per_s, pushes_burst, stored_bytes, subscriptions } =
            given;
        Self { terminals, connections, pushes_per_s, pushes_burst, stored_bytes, subscriptions }
    }
}

fn to_proto(setting: Option<UnknownIds>) -> i32 {
    let setting = match setting {
        None => admin::UnknownIds::Unspecified,
        Some(UnknownIds::Skip) => admin::UnknownIds::Skip,
        Some(UnknownIds::Refuse) => admin::UnknownIds::Refuse,
    };
    setting.into()
}

/// Converts the setting for a request. Fails if the cluster is too old and would ignore it.
async fn checked(setting: Option<DeniedPublish>, client: &mut Client) -> Result<i32, Failure> {
    level::require(Feature::DeniedPublish, &[("--denied-publish", setting.is_some())], client).await?;
    let setting = match setting {
        None => admin::DeniedPublish::Unspecified,
        Some(DeniedPublish::Disconnect) => admin::DeniedPublish::Disconnect,
        Some(DeniedPublish::Drop) => admin::DeniedPublish::Drop,
    };
    Ok(setting.into())
}

async fn checked_alias_change(setting: Option<AliasChange>, client: &mut Client) -> Result<i32, Failure> {
    level::require(Feature::SignIns, &[("--alias-change", setting.is_some())], client).await?;
    let setting = match setting {
        None => admin::AliasChange::Unspecified,
        Some(AliasChange::Keep) => admin::AliasChange::Keep,
        Some(AliasChange::Logout) => admin::AliasChange::Logout,
    };
    Ok(setting.into())
}

async fn checked_when_full(setting: Option<WhenFull>, client: &mut Client) -> Result<i32, Failure> {
    level::require(Feature::WhenFull, &[("--when-full", setting.is_some())], client).await?;
    let setting = match setting {
        None => admin::WhenFull::Unspecified,
        Some(WhenFull::Drop) => admin::WhenFull::Drop,
        Some(WhenFull::Wait) => admin::WhenFull::Wait,
    };
    Ok(setting.into())
}

async fn checked_default_wake(setting: Option<DefaultWake>, client: &mut Client) -> Result<i32, Failure> {
    level::require(Feature::WakeOptions, &[("--default-wake", setting.is_some())], client).await?;
    let setting = match setting {
        None => admin::DefaultWake::Unspecified,
        Some(DefaultWake::Off) => admin::DefaultWake::Off,
        Some(DefaultWake::On) => admin::DefaultWake::On,
    };
    Ok(setting.into())
}

fn default_wake(app: &admin::App) -> &'static str {
    if app.default_wake() == admin::DefaultWake::On { "on" } else { "off" }
}

fn when_full(app: &admin::App) -> &'static str {
    if app.when_full() == admin::WhenFull::Wait { "wait" } else { "drop" }
}

fn alias_change(app: &admin::App) -> &'static str {
    if app.alias_change() == admin::AliasChange::Logout { "logout" } else { "keep" }
}

fn denied_publish(app: &admin::App) -> &'static str {
    if app.denied_publish() == admin::DeniedPublish::Drop { "drop" } else { "disconnect" }
}

/// A node older than 0.3.0 ignores the setting, and returns the app without it.
fn confirm_setting(app: admin::App, requested: i32) -> Result<admin::App, Failure> {
    if requested == to_proto(None) || unknown_ids(&app).is_some() {
        return Ok(app);
    }
    Err(Failure::Refused(format!(
        "--unknown-ids of app {} was not set, because it needs 0.3.0 on every control node; the rest of the command \
         was applied",
        app.name
    )))
}

fn unknown_ids(app: &admin::App) -> Option<&'static str> {
    match app.unknown_ids() {
        admin::UnknownIds::Unspecified => None,
        admin::UnknownIds::Skip => Some("skip"),
        admin::UnknownIds::Refuse => Some("refuse"),
    }
}

fn json(app: &admin::App) -> serde_json::Value {
    let quotas = app.quotas.unwrap_or_default();
    json!({
        "id": app.id,
        "name": app.name,
        "terminals": app.terminals,
        "connections": app.connections,
        "stored_bytes": app.stored_bytes,
        "unknown_ids": unknown_ids(app),
        "denied_publish": denied_publish(app),
        "when_full": when_full(app),
        "default_wake": default_wake(app),
        "alias_change": alias_change(app),
        "default_time_zone": app.default_time_zone,
        "quiet_hours": Some(&app.quiet_hours).filter(|hours| !hours.is_empty()),
        "sending": app.sending.as_ref().map(SendingInfo::of),
        "quotas": {
            "terminals": quotas.terminals(),
            "connections": quotas.connections(),
            "pushes_per_s": quotas.pushes_per_s(),
            "pushes_burst": quotas.pushes_burst(),
            "stored_bytes": quotas.stored_bytes(),
            "subscriptions": quotas.subscriptions(),
        },
    })
}

fn defaults(app: &admin::App) -> String {
    let all = [("time zone", &app.default_time_zone), ("quiet hours", &app.quiet_hours)];
    all.iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("\n{name}: {value}"))
        .collect()
}

fn row(app: &admin::App) -> Vec<String> {
    let counts = [app.terminals, app.connections, app.stored_bytes].map(|count| count.to_string());
    [app.id.to_string(), app.name.clone()].into_iter().chain(counts).collect()
}

fn show(app: &admin::App, out: &mut Out) -> Result<(), Failure> {
    let quotas = app.quotas.unwrap_or_default();
    let most = |quota: u64| if quota == 0 { "-".to_owned() } else { quota.to_string() };
    out.result(&json(app), || {
        let of = |what: &str, has: String, quota: u64| vec![what.to_owned(), has, most(quota)];
        let rows = [
            of("terminals", app.terminals.to_string(), quotas.terminals()),
            of("connections", app.connections.to_string(), quotas.connections()),
            of("stored bytes", app.stored_bytes.to_string(), quotas.stored_bytes()),
            of("pushes a second", String::new(), quotas.pushes_per_s()),
            of("pushes at once", String::new(), quotas.pushes_burst()),
            of("subscriptions a session", String::new(), quotas.subscriptions().into()),
        ];
        let setting = unknown_ids(app).map(|setting| format!("\nunknown ids: {setting}")).unwrap_or_default();
        table(&[&app.name.to_uppercase(), "HAS", "MAY HAVE"], &rows)
            + &setting
            + "\ndenied publish: "
            + denied_publish(app)
            + "\nalias change: "
            + alias_change(app)
            + "\nwhen full: "
            + when_full(app)
            + "\ndefault wake: "
            + default_wake(app)
            + &defaults(app)
            + &app.sending.as_ref().map(|rules| SendingInfo::of(rules).text()).unwrap_or_default()
    })
}
