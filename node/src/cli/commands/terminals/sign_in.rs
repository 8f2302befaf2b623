//! `carillon terminal sign-in`, `sign-out` and `renew`.

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use cluster_grpc::admin;
use serde_json::json;

use super::{
    Permissions,
    credentials::{credential_json, filters},
    profile::ProfileArgs,
};
use crate::{
    cli::{
        Failure,
        client::{Client, rpc},
        input::{
            key_value,
            terminal_list::{single_values, tag_lists},
        },
        output::{Out, warn},
    },
    config::parse_duration,
};

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct UserCredentialArgs {
    /// The terminal id
    id: String,
    /// The user, who is the terminal's alias
    #[arg(long, value_name = "NAME")]
    user: String,
    /// How long the credential is valid
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration)]
    ttl: Duration,
    #[command(flatten)]
    may: Permissions,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct SignInArgs {
    #[command(flatten)]
    credential: UserCredentialArgs,
    /// A tag of the user, which is removed when they leave; other tags stay; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = key_value)]
    tags: Vec<(String, String)>,
    /// One value of such a tag that has several; repeat it with the same key for each value
    #[arg(long = "list-tag", value_name = "KEY=VALUE", value_parser = key_value)]
    list_tags: Vec<(String, String)>,
    #[command(flatten)]
    profile: ProfileArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct SignOutArgs {
    /// The terminal id
    id: String,
    /// Do nothing if the terminal has another user than this
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
}

pub(super) async fn sign_in(args: SignInArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let UserCredentialArgs { id, user, ttl, may } = args.credential;
    let request = admin::SignInRequest {
        app: client.app.clone(),
        id,
        user,
        ttl_s: ttl.as_secs().max(1),
        publish: filters(&may.publish),
        subscribe: filters(&may.subscribe),
        tags: single_values(args.tags).map_err(Failure::Usage)?,
        tag_lists: tag_lists(args.list_tags),
        requested_at_ms: now_ms(),
        language: args.profile.language,
        time_zone: args.profile.time_zone,
        quiet_hours: args.profile.quiet_hours,
    };
    let answer = client.call(request, rpc!(terminals.sign_in)).await?;
    warn(&answer.warnings);
    let credential =
        answer.credential.ok_or_else(|| Failure::Refused("the node returned no credential".to_owned()))?;
    let mut json = credential_json(&credential);
    json["previous_user"] = Some(answer.previous_user).filter(|user| !user.is_empty()).into();
    json["taken"] = answer.taken.into();
    out.json(&json)
}

pub(super) async fn sign_out(args: SignOutArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let SignOutArgs { id, user } = args;
    let request = admin::SignOutRequest {
        app: client.app.clone(),
        id: id.clone(),
        user: user.unwrap_or_default(),
        requested_at_ms: now_ms(),
    };
    let admin::SignOutResponse { signed_out, taken } = client.call(request, rpc!(terminals.sign_out)).await?;
    out.result(&json!({ "terminal": id, "signed_out": signed_out, "taken": taken }), || match signed_out {
        true => format!("the user of terminal {id} is signed out; pending pushes taken back: {taken}"),
        false => format!("the user is not signed in on terminal {id}; nothing was changed"),
    })
}

pub(super) async fn renew(
    args: UserCredentialArgs,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let UserCredentialArgs { id, user, ttl, may } = args;
    let request = admin::RenewCredentialRequest {
        app: client.app.clone(),
        id,
        user,
        ttl_s: ttl.as_secs().max(1),
        publish: filters(&may.publish),
        subscribe: filters(&may.subscribe),
    };
    out.json(&credential_json(&client.call(request, rpc!(terminals.renew_credential)).await?))
}

fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().try_into().unwrap_or(0)
}
