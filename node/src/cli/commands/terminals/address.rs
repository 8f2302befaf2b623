//! `carillon terminal address` and `find`: set, remove and look up wake addresses. Also formats one for `terminal get`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use cluster_grpc::admin::{self, set_wake_address_request::Address};
use cluster_proto::Feature;
use serde::Serialize;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, level, rpc},
    input::{devices::Sdk, files},
    output::{Out, time},
};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("address").required(true))]
pub(in crate::cli) struct AddressArgs {
    /// The id of a registered terminal
    id: String,
    /// A file with a Web Push or UnifiedPush subscription: JSON with endpoint and keys
    #[arg(long, value_name = "FILE", group = "address")]
    webpush: Option<PathBuf>,
    /// An FCM registration token
    #[arg(long, value_name = "TOKEN", group = "address")]
    fcm: Option<String>,
    /// A Firebase installation id
    #[arg(long, value_name = "ID", group = "address")]
    fcm_installation: Option<String>,
    /// An APNs device token, in hexadecimal
    #[arg(long, value_name = "TOKEN", group = "address")]
    apns: Option<String>,
    /// A channel of the app's wake webhook, and the vendor's token
    #[arg(long, value_name = "CHANNEL:TOKEN", group = "address")]
    webhook: Option<String>,
    /// The APNs token belongs to the development environment
    #[arg(long)]
    sandbox: bool,
    /// Except for Web Push: the terminal's P-256 public key (base64url); without it, sealed wakes contain no message
    #[arg(long, value_name = "KEY", requires = "auth")]
    p256dh: Option<String>,
    /// The terminal's authentication secret (base64url)
    #[arg(long, value_name = "SECRET", requires = "p256dh", allow_hyphen_values = true)]
    auth: Option<String>,
    /// The app has no Carillon library: send it the platform's own notification, which FCM and APNs can read. Write
    /// `--native=onesignal` for OneSignal's SDK
    #[arg(long, value_name = "SDK", num_args = 0..=1, require_equals = true, default_missing_value = "platform")]
    native: Option<Sdk>,
    /// Remove the address and the inbox secret
    #[arg(long, group = "address", conflicts_with_all = ["sandbox", "p256dh", "auth", "native"])]
    remove: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(in crate::cli) struct FindArgs {
    /// The endpoint of a Web Push subscription
    #[arg(long, value_name = "URL")]
    webpush: Option<String>,
    /// An FCM registration token or a Firebase installation id
    #[arg(long, value_name = "TOKEN")]
    fcm: Option<String>,
    /// An APNs device token, in hexadecimal
    #[arg(long, value_name = "TOKEN")]
    apns: Option<String>,
    /// A channel of the app's wake webhook, and the vendor's token
    #[arg(long, value_name = "CHANNEL:TOKEN")]
    webhook: Option<String>,
}

pub(super) async fn find(args: FindArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let given =
        [("webpush", args.webpush), ("fcm", args.fcm), ("apns", args.apns), ("webhook", args.webhook)];
    let (kind, token) = given.into_iter().find_map(|(kind, token)| Some((kind, token?))).unwrap_or_default();
    let request = admin::FindWakeAddressRequest { app: client.app.clone(), kind: kind.to_owned(), token };
    let found = client.call(request, rpc!(wakes.find_address)).await?;
    let alias = Some(found.alias).filter(|alias| !alias.is_empty());
    let json = json!({ "terminal": found.id, "alias": alias, "wake_address": found.wake_address.map(WakeAddress::from) });
    out.result(&json, || found.id.clone())
}

pub(super) async fn run(args: AddressArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let id = args.id;
    if args.remove {
        let request = super::one(id.clone(), client);
        client.call(request, rpc!(wakes.remove_address)).await?;
        return out.result(&json!({ "terminal": id }), || format!("terminal {id} has no wake address"));
    }
    level::require(
        Feature::NativeWakes,
        &[("--native", args.native.is_some()), ("--webhook", args.webhook.is_some())],
        client,
    )
    .await?;
    let subscription = args.webpush.as_deref().map(files::read_text).transpose()?;
    let request = admin::SetWakeAddressRequest {
        app: client.app.clone(),
        id: id.clone(),
        address: subscription
            .map(Address::Webpush)
            .or(args.fcm.map(Address::Fcm))
            .or(args.fcm_installation.map(Address::FcmInstallation))
            .or(args.apns.map(Address::Apns))
            .or(args.webhook.map(Address::Webhook)),
        sandbox: args.sandbox,
        p256dh: args.p256dh.unwrap_or_default(),
        auth: args.auth.unwrap_or_default(),
        native: Sdk::to_proto(args.native),
    };
    let secret = client.call(request, rpc!(wakes.set_address)).await?.inbox_secret;
    if args.native.is_some() {
        return out
            .result(&json!({ "terminal": id }), || format!("the native address of terminal {id} is set"));
    }
    out.result(&json!({ "terminal": id, "inbox_secret": secret }), || {
        format!("the address of terminal {id} is set; give it this inbox secret, which is shown only once:\n{secret}")
    })
}

#[derive(Debug, Serialize)]
pub(super) struct WakeAddress {
    service: String,
    state: String,
    has_keys: bool,
    sandbox: bool,
    set_at_ms: u64,
    native: Option<Sdk>,
    muted: bool,
}

impl From<admin::WakeAddress> for WakeAddress {
    fn from(address: admin::WakeAddress) -> Self {
        let admin::WakeAddress { service, state, has_keys, sandbox, set_at_ms, native, muted } = address;
        Self { service, state, has_keys, sandbox, set_at_ms, native: Sdk::of_proto(native), muted }
    }
}

impl WakeAddress {
    pub(super) fn row(&self) -> Vec<String> {
        let sandbox = if self.sandbox { " (sandbox)" } else { "" };
        let kind = match self.native {
            Some(Sdk::Platform) => ", native",
            Some(Sdk::Onesignal) => ", native (OneSignal)",
            None if self.muted => ", without permission to notify",
            None if self.has_keys => "",
            None => " without keys",
        };
        let text = format!("{}{sandbox}{kind}, {}, set {}", self.service, self.state, time(self.set_at_ms));
        vec!["wake address".to_owned(), text]
    }
}
