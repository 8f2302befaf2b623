//! `carillon terminal address`: sets or removes a terminal's wake address. Also formats it for `terminal get`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use cluster_grpc::admin::{self, set_wake_address_request::Address};
use serde::Serialize;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, rpc},
    input::files,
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
    /// The APNs token belongs to the development environment
    #[arg(long)]
    sandbox: bool,
    /// For FCM and APNs: the terminal's P-256 public key (base64url); without it, sealed wakes contain no message
    #[arg(long, value_name = "KEY", requires = "auth")]
    p256dh: Option<String>,
    /// The terminal's authentication secret (base64url)
    #[arg(long, value_name = "SECRET", requires = "p256dh", allow_hyphen_values = true)]
    auth: Option<String>,
    /// Remove the address and the inbox secret
    #[arg(long, group = "address", conflicts_with_all = ["sandbox", "p256dh", "auth"])]
    remove: bool,
}

pub(super) async fn run(args: AddressArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let id = args.id;
    if args.remove {
        let request = super::one(id.clone(), client);
        client.call(request, rpc!(wakes.remove_address)).await?;
        return out.result(&json!({ "terminal": id }), || format!("terminal {id} has no wake address"));
    }
    let subscription = args.webpush.as_deref().map(files::read_text).transpose()?;
    let request = admin::SetWakeAddressRequest {
        app: client.app.clone(),
        id: id.clone(),
        address: subscription
            .map(Address::Webpush)
            .or(args.fcm.map(Address::Fcm))
            .or(args.fcm_installation.map(Address::FcmInstallation))
            .or(args.apns.map(Address::Apns)),
        sandbox: args.sandbox,
        p256dh: args.p256dh.unwrap_or_default(),
        auth: args.auth.unwrap_or_default(),
    };
    let secret = client.call(request, rpc!(wakes.set_address)).await?.inbox_secret;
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
}

impl From<admin::WakeAddress> for WakeAddress {
    fn from(admin::WakeAddress { service, state, has_keys, sandbox, set_at_ms }: admin::WakeAddress) -> Self {
        Self { service, state, has_keys, sandbox, set_at_ms }
    }
}

impl WakeAddress {
    pub(super) fn row(&self) -> Vec<String> {
        let sandbox = if self.sandbox { " (sandbox)" } else { "" };
        let keys = if self.has_keys { "" } else { " without keys" };
        let text = format!("{}{sandbox}{keys}, {}, set {}", self.service, self.state, time(self.set_at_ms));
        vec!["wake address".to_owned(), text]
    }
}
