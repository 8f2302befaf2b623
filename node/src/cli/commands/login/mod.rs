//! `carillon login`: manages the login steps that authenticate devices, and certificate revocation lists. Users, ACL
//! rules and `login test` are in the submodules.

pub(super) mod add;
pub(super) mod passwd;
mod rules;
mod test_login;

use std::path::{Path, PathBuf};

use clap::Subcommand;
use cluster_grpc::admin::{self, login::Method};
use cluster_proto::Feature;
use rustls::pki_types::{CertificateRevocationListDer, pem::PemObject as _};
use serde_json::{Value, json};

use crate::cli::{
    Failure,
    client::{Client, Repeat, level, rpc},
    input::files,
    output::{Out, table, time},
};

#[derive(Debug, Subcommand)]
pub(super) enum LoginCommand {
    /// Add a login step, which is one method of authenticating terminals
    Add {
        #[command(subcommand)]
        method: Box<add::AddCommand>,
    },
    /// List the login steps of all apps, in the order in which they run
    List,
    /// Remove a login step, and disconnect the terminals that it admitted
    Remove {
        /// The name of the step
        name: String,
    },
    /// Show how each step decides on a CONNECT; exits with status 1 unless the login is allowed
    ///
    /// The steps run on the leader, so a hook is called from there and not from an edge.
    Test(test_login::TestArgs),
    /// Manage the users and passwords of an app
    #[command(visible_alias = "users")]
    Passwd {
        #[command(subcommand)]
        command: passwd::PasswdCommand,
    },
    /// Manage the ACL rules that say where an app's terminals may publish and subscribe
    #[command(visible_alias = "acl")]
    Rules {
        #[command(subcommand)]
        command: rules::RulesCommand,
    },
    /// Upload certificate revocation lists (CRLs), and disconnect the terminals whose certificates they revoke
    ///
    /// A list replaces an older one with the same issuer, key and distribution point. Delta lists are not accepted.
    Crl {
        /// A file with the lists, as PEM or DER
        file: PathBuf,
    },
}

pub(super) async fn run(command: LoginCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let answer = match command {
        LoginCommand::Test(args) => return test_login::run(args, client, out).await,
        LoginCommand::Passwd { command } => return passwd::run(command, client, out).await,
        LoginCommand::Rules { command } => return rules::run(command, client, out).await,
        LoginCommand::Add { method } => {
            let request = method.request(&client.app)?;
            level::require(
                Feature::LoginOptions,
                &request.login.as_ref().map(newer_options).unwrap_or_default(),
                client,
            )
            .await?;
            // Adding a step twice fails, but replacing one twice is harmless.
            let repeat = if request.replace { Repeat::Same } else { Repeat::Never };
            client.call(request, rpc!(logins.add).with_repeat(repeat)).await?
        }
        LoginCommand::List => client.call(admin::ListLoginsRequest {}, rpc!(logins.list)).await?,
        LoginCommand::Remove { name } => {
            client.call(admin::RemoveLoginRequest { name }, rpc!(logins.remove)).await?
        }
        LoginCommand::Crl { file } => revoke(&file, client).await?,
    };
    let revoked = answer
        .revoked
        .iter()
        .map(|list| json!({ "issuer": list.issuer, "issued_at_ms": list.issued_at_ms, "count": list.count }));
    let logins: Vec<_> = answer.logins.iter().map(as_json).collect();
    out.result(&json!({ "logins": logins, "revoked": revoked.collect::<Vec<_>>() }), || text(&answer))
}

fn newer_options(login: &admin::Login) -> [(&'static str, bool); 5] {
    [
        ("--require", !login.require.is_empty()),
        ("--user-prefix", !login.user_prefix.is_empty()),
        ("--user-claim", login.user_claim.is_some()),
        ("--share-ids", !login.share_ids.is_empty()),
        ("--relabel", login.relabel),
    ]
}

async fn revoke(file: &Path, client: &mut Client) -> Result<admin::LoginsResponse, Failure> {
    const DER_BEGINS: u8 = 0x30;
    let lists = match files::read(file)? {
        bytes if bytes.first() == Some(&DER_BEGINS) => vec![bytes],
        _ => CertificateRevocationListDer::pem_slice_iter(files::read_pem(file)?.as_bytes())
            .map(|list| list.map(|der| der.to_vec()))
            .collect::<Result<_, _>>()
            .map_err(|error| Failure::Refused(format!("{}: invalid PEM: {error}", file.display())))?,
    };
    let mut last = None;
    for list in lists {
        let answer =
            client.call(admin::SetRevocationListRequest { list }, rpc!(logins.set_revocation_list)).await?;
        last = Some(answer);
    }
    last.ok_or_else(|| {
        Failure::Refused(format!("{}: the file contains no X509 CRL, as PEM or DER", file.display()))
    })
}

fn as_json(login: &admin::Login) -> Value {
    let (method, details) = match &login.method {
        Some(Method::Passwd(passwd)) => ("passwd", json!({ "by_client_id": passwd.by_client_id })),
        Some(Method::Jwt(admin::JwtLogin { jwks_url, public_keys, issuer, audiences, .. })) => (
            "jwt",
            json!({ "jwks_url": jwks_url, "public_keys": public_keys, "issuer": issuer, "audiences": audiences }),
        ),
        Some(Method::Hook(admin::HookLogin { url, headers, timeout_ms, calls_max, cache_ms, .. })) => {
            let headers: std::collections::BTreeSet<_> = headers.keys().collect();
            let details = json!({
                "url": url, "headers": headers, "timeout_ms": timeout_ms, "calls_max": calls_max, "cache_ms": cache_ms,
            });
            ("hook", details)
        }
        Some(Method::Certificate(_)) => ("certificate", json!({})),
        None => ("unknown", json!({})),
    };
    let admin::Login {
        name,
        app,
        app_claim,
        listeners,
        client_id_prefix,
        trust,
        terminal,
        register,
        alias,
        tags,
        ..
    } = login;
    json!({
        "name": name, "method": method, method: details, "app": app, "app_claim": app_claim, "listeners": listeners,
        "client_id_prefix": client_id_prefix, "trust": trust, "terminal": terminal,
        "register": register, "alias": alias, "tags": tags, "relabel": login.relabel, "require": login.require,
        "user_claim": login.user_claim, "user_prefix": login.user_prefix, "share_ids": login.share_ids,
    })
}

fn text(answer: &admin::LoginsResponse) -> String {
    let rows: Vec<_> = answer.logins.iter().map(row).collect();
    let mut text = match rows.is_empty() {
        true => "there are no login steps: `carillon login add` adds one".to_owned(),
        false => table(&["NAME", "APP", "FOR", "TERMINAL", "REGISTERS", "CHECKS"], &rows),
    };
    for admin::RevokedCertificates { issuer, issued_at_ms, count } in &answer.revoked {
        text = format!("{}\nrevoked by {issuer:?} as of {}: {count}", text.trim_end(), time(*issued_at_ms));
    }
    text
}

fn row(login: &admin::Login) -> Vec<String> {
    let checks = match &login.method {
        Some(Method::Passwd(admin::PasswdLogin { by_client_id: false })) => {
            "passwords by user name".to_owned()
        }
        Some(Method::Passwd(_)) => "passwords by client id".to_owned(),
        Some(Method::Jwt(jwt)) if !jwt.jwks_url.is_empty() => format!("tokens by {}", jwt.jwks_url),
        Some(Method::Jwt(jwt)) if !jwt.public_keys.is_empty() => "tokens by public keys".to_owned(),
        Some(Method::Jwt(_)) => "tokens by a secret".to_owned(),
        Some(Method::Hook(hook)) => format!("by asking {}", hook.url),
        Some(Method::Certificate(_)) => "certificates".to_owned(),
        None => "a method of a later release".to_owned(),
    };
    let app = if login.app.is_empty() { format!("claim {}", login.app_claim) } else { login.app.clone() };
    let mut whom = if login.listeners.is_empty() { "all".to_owned() } else { login.listeners.join(",") };
    if !login.client_id_prefix.is_empty() {
        whom += &format!(" {}*", login.client_id_prefix);
    }
    if !login.user_prefix.is_empty() {
        whom += &format!(" users {}*", login.user_prefix);
    }
    let required: std::collections::BTreeMap<_, _> = login.require.iter().collect();
    let mut checks = required.iter().fold(checks, |all, (claim, value)| format!("{all}, {claim}={value}"));
    if !login.share_ids.is_empty() {
        checks += &format!(", ids shared in the {}", login.share_ids);
    }
    let registers = if login.register { "yes" } else { "no" };
    vec![login.name.clone(), app, whom, login.terminal.clone(), registers.to_owned(), checks]
}

/// Reads a secret from a file with one line. Only the line ending is removed, because spaces may belong to the secret.
pub(super) fn read_line(path: &Path) -> Result<String, Failure> {
    match files::read_text(path)?.lines().filter(|line| !line.trim().is_empty()).collect::<Vec<_>>()[..] {
        [line] => Ok(line.to_owned()),
        _ => Err(Failure::Refused(format!(
            "{}: the file must have exactly one line that is not empty",
            path.display()
        ))),
    }
}
