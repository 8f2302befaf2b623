//! `carillon login test`: has the leader run the login steps on a simulated CONNECT, and prints each step's decision.

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf};

use clap::Args;
use cluster_grpc::admin;
use serde_json::json;

use super::read_line;
use crate::cli::{
    Failure,
    client::{Client, Repeat, rpc},
    input::files,
    output::{Out, table},
};

#[derive(Debug, Args)]
pub(in crate::cli) struct TestArgs {
    /// The client id of the CONNECT
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// The user name of the CONNECT
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The password or token of the CONNECT
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    password: Option<String>,
    /// Read the password from a file, which hides it from other users of this machine
    #[arg(long, value_name = "FILE", conflicts_with = "password")]
    password_file: Option<PathBuf>,
    /// The client certificate, followed by any intermediates (PEM); the edges verify it as in a handshake
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// The listener that the client connects to [default: tls with --certificate, otherwise tcp]
    #[arg(long, value_name = "KIND", value_parser = ["tcp", "tls", "ws", "wss"])]
    listener: Option<String>,
    /// The client's IP address, as sent to a hook
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    address: IpAddr,
}

pub(super) async fn run(args: TestArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let password = args.password.or(args.password_file.as_deref().map(read_line).transpose()?);
    let has_password = password.is_some();
    let request = admin::TestLoginRequest {
        client_id: args.client_id,
        user: args.user,
        password: password.map(String::into_bytes),
        certificate: args.certificate.as_deref().map(files::read_pem).transpose()?.unwrap_or_default(),
        listener: args.listener.unwrap_or_default(),
        address: args.address.to_string(),
    };
    let answer = client.call(request, rpc!(logins.test).with_repeat(Repeat::Slow)).await?;
    let admin::TestLoginResponse {
        steps,
        outcome,
        why,
        app,
        terminal,
        registers,
        alias,
        tags,
        has_rules,
        rules,
    } = &answer;
    let steps: Vec<_> =
        steps.iter().map(|it| json!({ "name": it.name, "outcome": it.outcome, "why": it.why })).collect();
    if out.is_json() || !steps.is_empty() || outcome == "allow" {
        let json = json!({
            "steps": steps, "outcome": outcome, "why": why, "app": app, "terminal": terminal, "registers": registers,
            "alias": alias, "tags": tags, "has_rules": has_rules, "rules": rules,
        });
        out.result(&json, || text(&answer))?;
    }
    Err(Failure::Refused(match outcome.as_str() {
        "allow" => return Ok(()),
        "pass" if steps.is_empty() => "there are no login steps: `carillon login add` adds one".to_owned(),
        "pass" if has_password => why.clone(),
        "pass" => format!(
            "{why}; without a password, mqtt.anonymous or mqtt.tls_client_identity may still admit the client"
        ),
        "deny" => format!("the login is refused: {why}"),
        _ => format!("the client would be told to retry later: {why}"),
    }))
}

fn text(answer: &admin::TestLoginResponse) -> String {
    let rows: Vec<_> =
        answer.steps.iter().map(|it| vec![it.name.clone(), it.outcome.clone(), it.why.clone()]).collect();
    let steps = if rows.is_empty() { answer.why.clone() } else { table(&["STEP", "SAYS", "WHY"], &rows) };
    let mut lines = vec![steps.trim_end().to_owned()];
    if answer.outcome != "allow" {
        return lines.concat();
    }
    let registers = if answer.registers { ", and registered" } else { "" };
    lines.push(format!(
        "the client would be admitted as terminal {:?} of app {}{registers}",
        answer.terminal, answer.app
    ));
    lines.extend((!answer.alias.is_empty()).then(|| format!("alias {:?}", answer.alias)));
    let tags: BTreeMap<_, _> = answer.tags.iter().collect();
    lines.extend(tags.into_iter().map(|(key, value)| format!("tag {key}={value:?}")));
    if answer.has_rules {
        lines.extend(answer.rules.iter().cloned().chain(["everything else is denied".to_owned()]));
    } else if !rows.is_empty() {
        lines.push(
            "no ACL rules apply: the terminal may publish and subscribe anywhere in its app".to_owned(),
        );
    }
    lines.join("\n")
}
