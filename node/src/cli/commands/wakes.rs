//! `carillon wake`: sets, lists, tests and removes an app's push services, and sets the origins of its inboxes.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use clap::Subcommand;
use cluster_grpc::admin::{self, set_wake_service_request::Account};
use cluster_proto::{Feature, wake::Service};
use serde_json::{Value, json};

use crate::cli::{
    Failure,
    client::{Client, level, rpc},
    input::files,
    output::{Out, time},
};

#[derive(Debug, Subcommand)]
pub(super) enum WakeCommand {
    /// Set or replace the app's account at a push service; its keys are never shown again
    #[command(subcommand)]
    Set(SetCommand),
    /// List the app's push services with their health, and the public key for Web Push
    List,
    /// Remove an account and its keys
    ///
    /// Addresses are kept, but Web Push subscriptions work again only if you import the same key.
    Remove {
        /// The push service
        #[arg(value_parser = Service::ALL.map(Service::name))]
        service: String,
    },
    /// Send one real test notification, and print the service's response; exits with status 1 unless it is accepted
    Test {
        /// The id of a terminal that has a wake address
        id: String,
    },
    /// Mark terminals as delivered, because the vendor behind the app's webhook has confirmed their wakes
    Confirm {
        /// The keys that the webhook got, each as PUSH/TERMINAL
        #[arg(value_name = "KEY", required = true)]
        keys: Vec<String>,
    },
    /// Show or replace the web origins that may call the app's inboxes (CORS)
    Origins {
        /// The new origins, such as `https://app.example.com`
        #[arg(value_name = "ORIGIN")]
        origins: Vec<String>,
        /// Allow no origin
        #[arg(long, conflicts_with = "origins")]
        clear: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum SetCommand {
    /// Web Push, for browsers and UnifiedPush
    Webpush {
        /// A mailto: or https: URL at which the push services can contact you
        #[arg(long, value_name = "URL")]
        subject: String,
        /// Import this VAPID private key; another key invalidates all subscriptions [default: keep or generate one]
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// Firebase Cloud Messaging
    Fcm {
        /// The JSON key file of a service account, or a file for workload identity federation
        #[arg(long, value_name = "FILE")]
        service_account: PathBuf,
    },
    /// The Apple Push Notification service
    Apns {
        /// The .p8 key file
        #[arg(long, value_name = "FILE")]
        key_file: PathBuf,
        /// The id of that key
        #[arg(long, value_name = "ID")]
        key_id: String,
        /// The id of the developer team
        #[arg(long, value_name = "ID")]
        team_id: String,
        /// The application's bundle id
        #[arg(long, value_name = "BUNDLE")]
        topic: String,
        /// Another .p8 key file for the sandbox [default: --key-file serves both environments]
        #[arg(long, value_name = "FILE", requires = "sandbox_key_id")]
        sandbox_key_file: Option<PathBuf>,
        /// The id of that key
        #[arg(long, value_name = "ID", requires = "sandbox_key_file")]
        sandbox_key_id: Option<String>,
    },
    /// Your own receiver, which passes wakes on to vendors such as Huawei and Xiaomi
    Webhook {
        /// Where to post wakes
        #[arg(long, value_name = "URL")]
        url: String,
        /// A channel with the most wakes in a second, such as huawei=6000; may be repeated
        #[arg(long = "channel", value_name = "NAME=RATE", required = true)]
        channels: Vec<String>,
        /// A file with the secret that signs the requests: whsec_ and 24 to 64 bytes in base64 [default: keep it]
        #[arg(long, value_name = "FILE")]
        secret_file: Option<PathBuf>,
    },
}

pub(super) async fn run(command: WakeCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let app = client.app.clone();
    let text = if matches!(command, WakeCommand::Origins { .. }) { origins_text } else { services_text };
    let settings = match command {
        WakeCommand::Set(set) => {
            let is_webhook = matches!(set, SetCommand::Webhook { .. });
            let has_two_keys = matches!(set, SetCommand::Apns { sandbox_key_id: Some(_), .. });
            level::require(
                Feature::NativeWakes,
                &[("webhook", is_webhook), ("--sandbox-key-id", has_two_keys)],
                client,
            )
            .await?;
            let request = admin::SetWakeServiceRequest { app, account: Some(set.read()?) };
            client.call(request, rpc!(wakes.set_service)).await?
        }
        WakeCommand::Remove { service } => {
            client.call(admin::RemoveWakeServiceRequest { app, service }, rpc!(wakes.remove_service)).await?
        }
        WakeCommand::Origins { origins, clear } if clear || !origins.is_empty() => {
            client.call(admin::SetWakeOriginsRequest { app, origins }, rpc!(wakes.set_origins)).await?
        }
        WakeCommand::List | WakeCommand::Origins { .. } => {
            client.call(admin::ListWakeServicesRequest { app }, rpc!(wakes.list)).await?
        }
        WakeCommand::Test { id } => return test(id, client, out).await,
        WakeCommand::Confirm { keys } => {
            let len = keys.len();
            let known =
                client.call(admin::ConfirmWakesRequest { app, keys }, rpc!(wakes.confirm)).await?.known;
            return out
                .result(&json!({ "known": known }), || format!("{known} of {len} wakes are confirmed"));
        }
    };
    let services: Vec<_> = settings.services.iter().map(as_json).collect();
    out.result(
        &json!({ "services": services, "origins": settings.origins, "paused": settings.paused }),
        || text(&settings),
    )
}

impl SetCommand {
    fn read(self) -> Result<Account, Failure> {
        Ok(match self {
            Self::Webpush { subject, key_file } => {
                let private_key = key_file.as_deref().map(read_key).transpose()?.unwrap_or_default();
                Account::Webpush(admin::WebPushAccount { subject, private_key })
            }
            Self::Fcm { service_account } => {
                Account::Fcm(admin::FcmAccount { service_account: read_key(&service_account)? })
            }
            Self::Apns { key_file, key_id, team_id, topic, sandbox_key_file, sandbox_key_id } => {
                Account::Apns(admin::ApnsAccount {
                    private_key: read_key(&key_file)?,
                    key_id,
                    team_id,
                    topic,
                    sandbox_key_id: sandbox_key_id.unwrap_or_default(),
                    sandbox_private_key: sandbox_key_file
                        .as_deref()
                        .map(read_key)
                        .transpose()?
                        .unwrap_or_default(),
                })
            }
            Self::Webhook { url, channels, secret_file } => {
                let secret = secret_file.as_deref().map(read_key).transpose()?.unwrap_or_default();
                Account::Webhook(admin::WebhookAccount { url, secret, channels })
            }
        })
    }
}

/// Refuses an empty file, which the server would take as a request to generate a key.
fn read_key(path: &Path) -> Result<String, Failure> {
    let key = files::read_secret(path)?;
    if key.is_empty() {
        return Err(Failure::Refused(format!(
            "{} is empty: name the file that contains the key",
            path.display()
        )));
    }
    Ok(key)
}

async fn test(id: String, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = admin::GetTerminalRequest { app: client.app.clone(), id: id.clone(), after: String::new() };
    let admin::TestWakeResponse { service, result, words } = client.call(request, rpc!(wakes.test)).await?;
    let json = json!({ "terminal": id, "service": service, "result": result, "words": words });
    out.result(&json, || format!("{service}: {words}"))?;
    if result == "accepted" { Ok(()) } else { Err(Failure::Refused(format!("the test failed ({result})"))) }
}

fn as_json(service: &admin::WakeService) -> Value {
    let admin::WakeService { service, details, failures, last_error, encrypted, forbidden, pauses, .. } =
        service;
    let pauses: Vec<_> =
        pauses.iter().map(|it| json!({ "destination": it.destination, "until_ms": it.until_ms })).collect();
    json!({
        "service": service, "details": details, "failures": failures, "last_error": last_error,
        "encrypted": encrypted, "forbidden": forbidden, "pauses": pauses,
    })
}

fn services_text(settings: &admin::WakeSettings) -> String {
    if settings.services.is_empty() {
        return "the app has no push service: set one with `carillon wake set`".to_owned();
    }
    let mut lines = Vec::new();
    if settings.paused {
        lines.push("wakes are paused since a restore: see `carillon cluster status`".to_owned());
    }
    for admin::WakeService { service, details, failures, last_error, encrypted, forbidden, pauses, .. } in
        &settings.services
    {
        if *failures > 0 {
            lines.push(format!("{service}: failing ({failures} in a row): {last_error}"));
        }
        if *forbidden > 0 {
            lines.push(format!(
                "{service}: address-forbidden ({forbidden} recently): if the push server is yours, add it to \
                 wake.allow_networks"
            ));
        } else if *failures == 0 && pauses.is_empty() {
            lines.push(format!("{service}: no failures"));
        }
        lines.extend(pauses.iter().map(|admin::WakePause { destination, until_ms }| {
            format!(
                "{service}: {destination} is paused until {}; a successful `carillon wake test` ends that",
                time(*until_ms)
            )
        }));
        lines.extend(
            BTreeMap::from_iter(details).into_iter().map(|(name, value)| format!("  {name}: {value}")),
        );
        lines.extend(
            encrypted.map(|is| format!("  stored: {}", if is { "encrypted" } else { "unencrypted" })),
        );
    }
    lines.join("\n")
}

fn origins_text(settings: &admin::WakeSettings) -> String {
    if settings.origins.is_empty() {
        return "no web origin may call the app's inboxes".to_owned();
    }
    settings.origins.join("\n")
}
