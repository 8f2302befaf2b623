//! `carillon audit`: prints the audit log page by page.

use std::time::Duration;

use clap::Args;
use cluster_grpc::admin;
use cluster_proto::Feature;
use raft_store::{MachineClock as _, SystemClock};
use serde_json::json;

use crate::{
    cli::{
        Failure,
        client::{Client, args::ClientArgs, level, rpc},
        output::{Out, Table, time},
    },
    config::parse_duration,
};

/// Show the audit log of administrative changes, oldest first
///
/// Each record says who made the change, when, and from which address. Covers every app unless --app is given on the
/// command line.
#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    /// Only records within this duration [default: all stored records]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    since: Option<Duration>,
    /// Only records after the one with this number
    #[arg(long, value_name = "NO", default_value_t = 0, hide_default_value = true)]
    after: u64,
    /// Only records that contain all of these words, ignoring case
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// The value of `--app`, if it was given on the command line.
    #[arg(skip)]
    pub only_app: String,
    #[command(flatten)]
    pub shared: ClientArgs,
}

/// With `--json`, prints one record per line.
pub(super) async fn run(args: AuditArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Feature::AppAudit, &[("--search", args.search.is_some())], client).await?;
    let search = args.search.unwrap_or_default();
    let back_ms = args.since.map_or(u64::MAX, |since| since.as_millis().try_into().unwrap_or(u64::MAX));
    let since_ms = SystemClock.read().wall_ms.saturating_sub(back_ms);
    let mut request =
        admin::AuditRequest { since_ms, after: args.after, app: args.only_app, search, ..Default::default() };
    let mut table = Table::new(&["NO", "WHEN", "WHO", "FROM", "ACTION", "APP", "WHAT"]);
    loop {
        let admin::AuditResponse { records, next } = client.call(request.clone(), rpc!(access.audit)).await?;
        if out.is_json() {
            records.iter().try_for_each(|record| out.json(&json(record)))?;
        } else {
            out.rows(&mut table, &records.iter().map(row).collect::<Vec<_>>());
        }
        if next == 0 {
            return Ok(());
        }
        request.after = next;
    }
}

fn json(record: &admin::AuditRecord) -> serde_json::Value {
    let admin::AuditRecord { no, at_ms, actor, token_id, certificate, from, via, action, app, what } = record;
    json!({
        "no": no, "at_ms": at_ms, "actor": actor, "token_id": token_id, "certificate": certificate,
        "from": from, "via": via, "action": action, "app": app, "what": what,
    })
}

fn row(record: &admin::AuditRecord) -> Vec<String> {
    let admin::AuditRecord { no, at_ms, actor, token_id, certificate, from, via, action, app, what } =
        record.clone();
    let who = match (token_id.as_str(), certificate.as_str()) {
        ("", "") => actor,
        ("", _) => format!("{actor} (certificate {certificate})"),
        _ => format!("{actor} (token {token_id})"),
    };
    let from = if via == 0 { from } else { format!("{from} via node {via}") };
    vec![
        no.to_string(),
        time(at_ms),
        who,
        from,
        action,
        if app.is_empty() { "-".to_owned() } else { app },
        what,
    ]
}
