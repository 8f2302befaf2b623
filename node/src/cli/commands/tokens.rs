//! `carillon token`: issues, lists and revokes API tokens.
//!
//! `carillon token NAME` has no subcommand, so [`issues`] decides before parsing whether `list` or `revoke` is a
//! token's name.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde_json::json;

use crate::{
    cli::{
        Failure,
        client::{Client, level, rpc},
        input::files,
        output::{Out, note, table, time},
    },
    config::parse_duration,
};

#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub(super) struct TokenArgs {
    #[command(flatten)]
    issue: IssueArgs,
    #[command(subcommand)]
    command: Option<TokenCommand>,
    /// The value of `--app`, if it was given on the command line.
    #[arg(skip)]
    pub only_app: String,
}

#[derive(Debug, Args)]
struct IssueArgs {
    /// The name of the token's holder, shown in `token list` and in the audit log
    #[arg(required = true)]
    name: Option<String>,
    /// A scope of the token; may be repeated. `send` can push and read status, and `push` can also read stored payloads
    #[arg(long = "scope", value_name = "SCOPE", required = true, value_parser = ["admin", "push", "send", "terminals", "read", "backup"])]
    scopes: Vec<String>,
    /// Make the token valid for all apps instead of only --app
    #[arg(long)]
    all_apps: bool,
    /// How long the token is valid
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = parse_duration)]
    ttl: Duration,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// List the tokens that have not expired, with their last use
    ///
    /// Covers every app unless --app is given on the command line. The last use is written every 30 seconds and at
    /// `cluster transfer-leader`, so a leader failure loses at most 30 seconds of it.
    List {
        /// Only the tokens that the token with this id issued directly. Those issued through other tokens are counted
        #[arg(long, value_name = "ID")]
        issued_by: Option<String>,
    },
    /// Revoke a token, or all tokens with a name, on every node
    ///
    /// Covers every app unless --app is given on the command line. A revoked token is listed until it expires, and its
    /// name can be reused at once.
    Revoke {
        #[command(flatten)]
        which: Which,
        /// Also revoke the tokens that these tokens issued, directly or through other tokens
        ///
        /// This works even if a token in between has expired. Each token counts towards the limit on revocations; if
        /// they do not all fit, nothing is revoked. Without this option, the command reports how many such tokens
        /// remain valid.
        #[arg(long)]
        with_issued: bool,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Which {
    /// The id of a token, or the name of the tokens to revoke
    #[arg(value_name = "ID|NAME")]
    which: Option<String>,
    /// The name of the tokens to revoke, even if it looks like an id
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// A file that contains the token to revoke
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

/// Returns whether a command line issues a token. Only issuing takes `--scope`, so a token may be named `list` or
/// `revoke`.
pub(super) fn issues(line: &[OsString]) -> bool {
    let is_scope = |word: &OsString| word == "--scope" || word.as_encoded_bytes().starts_with(b"--scope=");
    line.get(1).is_some_and(|command| command == "token") && line.iter().any(is_scope)
}

/// Returns `carillon token` without its subcommands and without the client options.
pub(super) fn issuing() -> clap::Command {
    IssueArgs::augment_args(clap::Command::new("token"))
}

pub(super) async fn run(args: TokenArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    match args.command {
        None if args.issue.all_apps && !args.only_app.is_empty() => {
            Err(Failure::Usage("--app and --all-apps exclude each other: give only one".to_owned()))
        }
        None => issue(args.issue, client, out).await,
        Some(TokenCommand::List { issued_by: Some(issuer) })
            if !issuer.is_empty() && !is_token_id(&issuer) =>
        {
            Err(Failure::Usage(
                "--issued-by takes a token's id of 16 hexadecimal digits, which `carillon token list` shows"
                    .to_owned(),
            ))
        }
        Some(TokenCommand::List { issued_by }) => {
            level::require(Feature::TokenIssuers, &[("--issued-by", issued_by.is_some())], client).await?;
            let issued_by = issued_by.unwrap_or_default().to_lowercase();
            list(
                admin::ListTokensRequest { app: args.only_app, issued_by, ..Default::default() },
                client,
                out,
            )
            .await
        }
        Some(TokenCommand::Revoke { which, with_issued }) => {
            level::require(Feature::TokenIssuers, &[("--with-issued", with_issued)], client).await?;
            let request = admin::RevokeTokenRequest { with_issued, ..which.asked(args.only_app)? };
            if with_issued {
                check_issuer_records(client).await?;
            }
            revoke(request, client, out).await
        }
    }
}

/// Returns whether the cluster's level keeps the record of an issuer for all its descendants, and warns if it does not.
async fn check_issuer_records(client: &mut Client) -> Result<bool, Failure> {
    let is_complete = level::has(Feature::TokenAncestry, client).await?;
    if !is_complete {
        note(
            "below level 9, the cluster may have forgotten tokens that were issued through an expired token; if this token has leaked, also rotate and retire its signing key",
        );
    }
    Ok(is_complete)
}

async fn issue(args: IssueArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = admin::IssueTokenRequest {
        name: args.name.unwrap_or_default(),
        scopes: args.scopes,
        app: if args.all_apps { String::new() } else { client.app.clone() },
        ttl_s: args.ttl.as_secs().max(1),
    };
    let admin::IssueTokenResponse { token, expires, id, outlives_issuer } =
        client.call(request, rpc!(apps.issue_token)).await?;
    out.result(&json!({ "token": token, "expires": expires, "id": id }), || token.clone())?;
    if !out.is_json() {
        // A leader of 0.1.0 returns no id.
        let id = if id.is_empty() { id } else { format!("; its id is {id}") };
        note(&format!("valid until {}{id}", seconds(expires)));
    }
    if outlives_issuer {
        note(
            "the new token outlives the token that issued it; `carillon token revoke --with-issued` revokes an issuer together with its tokens",
        );
    }
    Ok(())
}

async fn list(
    mut request: admin::ListTokensRequest,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let (mut tokens, mut expired) = (Vec::new(), Vec::new());
    let mut issued_still_valid = 0;
    loop {
        let page = client.call(request.clone(), rpc!(access.list_tokens)).await?;
        issued_still_valid += page.issued_still_valid;
        expired.extend(page.expired);
        tokens.extend(page.tokens);
        if page.next.is_empty() {
            break;
        }
        request.after = page.next;
    }
    tokens.sort_by(|one, other| (&one.name, one.issued).cmp(&(&other.name, other.issued)));
    let all = |tokens: &[admin::Token]| tokens.iter().map(json).collect::<Vec<_>>();
    let mut json = json!({ "tokens": all(&tokens), "expired": all(&expired) });
    if !request.issued_by.is_empty() {
        // A leader of 0.3.0 does not count them.
        if check_issuer_records(client).await? || issued_still_valid > 0 {
            json["issued_still_valid"] = issued_still_valid.into();
        }
        let listed = tokens.iter().filter(|token| !token.revoked).count() as u64;
        if issued_still_valid > listed {
            note(&format!(
                "valid tokens that this token issued through others, and that are not listed: {}; `carillon token revoke {} --with-issued` revokes them too, in all apps unless --app is given",
                issued_still_valid - listed,
                request.issued_by
            ));
        }
    }
    out.result(&json, || match expired.is_empty() {
        true => shown(&tokens),
        false => {
            format!("{}\n\nexpired, but presented within the last day:\n{}", shown(&tokens), shown(&expired))
        }
    })
}

async fn revoke(
    request: admin::RevokeTokenRequest,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let name = request.name.clone();
    let admin::RevokeTokenResponse { revoked, tokens, issued_still_valid } =
        client.call(request, rpc!(access.revoke_token)).await?;
    if issued_still_valid > 0 {
        note(&format!(
            "tokens that the revoked ones issued and that are still valid: {issued_still_valid}; repeat the command with --with-issued to revoke them"
        ));
    }
    let json = json!({ "revoked": revoked, "issued_still_valid": issued_still_valid, "tokens": tokens.iter().map(json).collect::<Vec<_>>() });
    out.result(&json, || match revoked - tokens.len() as u64 {
        _ if revoked == 0 && name.is_empty() => {
            "the token has expired, and no token that it issued is valid".to_owned()
        }
        _ if revoked == 0 => format!(
            "no token named {name:?} is listed as valid; any token with exactly this name that has expired, was issued \
             before the upgrade, or was lost in a restore, is revoked"
        ),
        0 => shown(&tokens),
        more => format!("{}\nand {more} more", shown(&tokens)),
    })
}

impl Which {
    fn asked(self, app: String) -> Result<admin::RevokeTokenRequest, Failure> {
        let mut asked =
            admin::RevokeTokenRequest { app, name: self.name.unwrap_or_default(), ..Default::default() };
        if let Some(file) = self.file {
            asked.token = files::read_secret(&file)?;
            if asked.token.is_empty() {
                return Err(Failure::Refused(format!(
                    "{} is empty: it must contain the token to revoke",
                    file.display()
                )));
            }
        }
        match self.which {
            Some(id) if is_token_id(&id) => asked.id = id.to_lowercase(),
            // The argument is a token. Sent as a name, it would revoke nothing and be written to the audit log.
            Some(token) if token.starts_with("eyJ") && token.matches('.').count() == 2 => asked.token = token,
            Some(name) => asked.name = name,
            None => {}
        }
        Ok(asked)
    }
}

fn is_token_id(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn json(token: &admin::Token) -> serde_json::Value {
    let admin::Token { id, name, app, scopes, key, issued, expires, last_used, revoked, issued_by } = token;
    json!({
        "id": id, "name": name, "app": app, "scopes": scopes, "key": key,
        "issued": issued, "expires": expires, "last_used": last_used, "revoked": revoked, "issued_by": issued_by,
    })
}

fn shown(tokens: &[admin::Token]) -> String {
    let row = |token: &admin::Token| {
        vec![
            token.id.clone(),
            token.name.clone(),
            if token.app.is_empty() { "(all)".to_owned() } else { token.app.clone() },
            token.scopes.join(","),
            token.key.clone(),
            if token.revoked { "revoked".to_owned() } else { seconds(token.expires) },
            if token.last_used == 0 { "-".to_owned() } else { seconds(token.last_used) },
            if token.issued_by.is_empty() { "-".to_owned() } else { token.issued_by.clone() },
        ]
    };
    table(
        &["ID", "NAME", "APP", "SCOPES", "KEY", "VALID UNTIL", "LAST USE", "ISSUED BY"],
        &tokens.iter().map(row).collect::<Vec<_>>(),
    )
}

fn seconds(since_epoch: u64) -> String {
    time(since_epoch.saturating_mul(1_000))
}
