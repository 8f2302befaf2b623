//! `carillon receipts`: prints the stream of delivery receipts of an app.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use cluster_grpc::admin;
use serde::Serialize;
use serde_json::{Value, json};

use crate::cli::{
    Failure,
    client::{Client, args::ClientArgs, is_broken, refused, rpc},
    output::{Out, note, restored, time},
};

#[derive(Debug, Args)]
pub(super) struct ReceiptsArgs {
    /// Continue after this cursor [default: the oldest stored receipt]
    #[arg(long, value_name = "CURSOR")]
    pub from: Option<String>,
    /// With --follow, skip the stored receipts and print only new ones
    #[arg(long, conflicts_with = "from", requires = "follow")]
    pub from_now: bool,
    /// Print terminal ids; otherwise only counts are printed, or with --json sets of terminal numbers
    #[arg(long)]
    pub expand: bool,
    /// Keep waiting for new receipts, also across leader changes
    #[arg(long)]
    pub follow: bool,
    #[command(flatten)]
    pub shared: ClientArgs,
}

/// Prints one line per push and state, or with `--json` one object per message. If the stream breaks, for example at a
/// leader change, it is resumed after the last message.
pub(super) async fn run(args: ReceiptsArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut request = admin::ReceiptsRequest {
        app: client.app.clone(),
        cursor: args.from.unwrap_or_default(),
        from_now: args.from_now,
        expand: args.expand,
        until_now: !args.follow,
    };
    let mut is_first = true;
    loop {
        let mut stream = client.call(request.clone(), rpc!(pushes.receipts)).await?;
        loop {
            match stream.message().await {
                // A keep-alive message.
                Ok(Some(message))
                    if !is_first
                        && message.deltas.is_empty()
                        && message.lost.is_none()
                        && message.cursor == request.cursor => {}
                Ok(Some(message)) => {
                    (request.cursor, request.from_now) = (message.cursor.clone(), false);
                    show(message, is_first, out)?;
                    is_first = false;
                }
                Ok(None) if !args.follow => {
                    if out.is_for_people() {
                        note(&format!("continue with --from {}", request.cursor));
                    }
                    return Ok(());
                }
                Ok(None) => break,
                Err(status) if is_broken(status.code()) => break,
                Err(status) => return Err(refused(&status)),
            }
        }
        client.broken();
    }
}

#[derive(Serialize)]
struct Message {
    cursor: String,
    log_index: u64,
    at_ms: u64,
    coalesced: bool,
    began_at: u64,
    deltas: Vec<Delta>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<Value>,
}

#[derive(Serialize)]
struct Delta {
    push: u64,
    state: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
    terminals: u64,
    /// Base64.
    #[serde(skip_serializing_if = "String::is_empty")]
    set: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ids: Vec<String>,
}

fn show(message: admin::ReceiptsResponse, is_first: bool, out: &mut Out) -> Result<(), Failure> {
    if !out.is_for_people() {
        let deltas = message.deltas.into_iter().map(|delta| Delta {
            push: delta.push,
            state: delta.state,
            reason: delta.reason,
            terminals: delta.terminals,
            set: STANDARD.encode(&delta.set),
            ids: delta.ids,
        });
        return out.json(&Message {
            cursor: message.cursor,
            log_index: message.log_index,
            at_ms: message.at_ms,
            coalesced: message.coalesced,
            began_at: message.began_at,
            deltas: deltas.collect(),
            lost: message.lost.map(restored::gap_json),
        });
    }
    if let Some(gap) = message.lost {
        note(&restored::gap_words("pushes and receipts", gap));
    }
    if message.deltas.is_empty() && is_first && message.began_at > 0 {
        note(&format!("receipts older than log index {} are no longer stored", message.began_at));
    }
    let at = time(message.at_ms);
    let how = if message.coalesced { " (coalesced)" } else { "" };
    for delta in message.deltas {
        if delta.state == "purged" {
            let upto = delta.push;
            note(&format!(
                "receipts were missed: pushes up to {upto} that are not listed here are no longer stored"
            ));
            continue;
        }
        if out.is_csv() {
            out.json(&csv_rows(&delta, message.at_ms, message.coalesced))?;
            continue;
        }
        let reason = if delta.reason.is_empty() { String::new() } else { format!(" ({})", delta.reason) };
        let ids = if delta.ids.is_empty() { String::new() } else { format!(": {}", delta.ids.join(" ")) };
        let push = delta.push;
        let state = delta.state;
        let terminals = delta.terminals;
        out.text(&format!("{at}  push {push}  {state}{reason} {terminals}{ids}{how}"));
    }
    Ok(())
}

/// Returns one row for each terminal that a delta names, or else one with their number.
fn csv_rows(delta: &admin::ReceiptDelta, at_ms: u64, coalesced: bool) -> Vec<Value> {
    let row = |terminals: u64, terminal: &str| {
        json!({
            "at_ms": at_ms, "push": delta.push, "state": delta.state, "reason": delta.reason,
            "terminals": terminals, "terminal": terminal, "coalesced": coalesced,
        })
    };
    if delta.ids.is_empty() {
        vec![row(delta.terminals, "")]
    } else {
        delta.ids.iter().map(|id| row(1, id)).collect()
    }
}
