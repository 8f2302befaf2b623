//! Prints connection details: the last connection and the last refusal in `carillon terminal get`, and the list of
//! `carillon terminal unregistered`.

use cluster_grpc::admin;
use fabric_core::mqtt::Reason;
use serde::Serialize;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, rpc},
    output::{Out, note, table, time},
};

/// The largest page that the API returns.
const PAGE_LEN: usize = 1_000;

#[derive(Debug, Serialize)]
pub(super) struct LastConnection {
    address: String,
    listener: String,
    protocol: String,
    edge: u64,
    connected_at_ms: Option<u64>,
    ended_at_ms: Option<u64>,
    end_reason: Option<String>,
    end_code: u32,
}

impl From<admin::LastConnection> for LastConnection {
    fn from(last: admin::LastConnection) -> Self {
        Self {
            address: last.address,
            listener: last.listener,
            protocol: last.protocol,
            edge: last.edge,
            connected_at_ms: Some(last.connected_at_ms).filter(|at_ms| *at_ms > 0),
            ended_at_ms: Some(last.ended_at_ms).filter(|at_ms| *at_ms > 0),
            end_reason: Some(last.end_reason).filter(|reason| !reason.is_empty()),
            end_code: last.end_code,
        }
    }
}

#[derive(Debug, Serialize)]
pub(in crate::cli) struct LastRefusal {
    address: String,
    listener: String,
    protocol: String,
    edge: u64,
    at_ms: u64,
    reason: String,
    code: u32,
    proven: bool,
}

impl From<admin::LastRefusal> for LastRefusal {
    fn from(last: admin::LastRefusal) -> Self {
        let admin::LastRefusal { address, listener, protocol, edge, at_ms, reason, code, proven } = last;
        Self { address, listener, protocol, edge, at_ms, reason, code, proven }
    }
}

/// Returns the rows of `terminal get` for the recorded connection and refusal.
pub(super) fn rows(connection: Option<&LastConnection>, refusal: Option<&LastRefusal>) -> Vec<Vec<String>> {
    let when = |at_ms: Option<u64>| at_ms.map_or_else(|| "at an unknown time".to_owned(), time);
    let mut rows = Vec::new();
    if let Some(last @ LastConnection { address, listener, protocol, edge, .. }) = connection {
        let how = format!("from {address} to edge {edge}, MQTT {protocol} over {listener}");
        rows.push(vec!["connected".to_owned(), format!("{} {how}", when(last.connected_at_ms))]);
        let code = code_in_words(last.end_code);
        let left = |reason| vec!["left".to_owned(), format!("{}: {reason}{code}", when(last.ended_at_ms))];
        rows.extend(last.end_reason.as_ref().map(left));
    }
    if let Some(LastRefusal { address, listener, protocol, edge, at_ms, reason, code, proven }) = refusal {
        let how = format!("from {address} to edge {edge}, MQTT {protocol} over {listener}");
        let doubt = if *proven { "" } else { " (possibly another client that used this id)" };
        let code = code_in_words(*code);
        rows.push(vec!["refused".to_owned(), format!("{} {how}: {reason}{code}{doubt}", time(*at_ms))]);
    }
    rows
}

/// Returns the name and number of an MQTT 5 reason code, to follow a reason; nothing for 0.
fn code_in_words(code: u32) -> String {
    let code = u8::try_from(code).ok().filter(|code| *code != 0);
    code.map(|code| format!(" ({}, 0x{code:02X})", Reason(code).name())).unwrap_or_default()
}

/// `limit` 0 lists all.
pub(super) async fn unregistered(
    mut after: String,
    limit: u32,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let limit = if limit == 0 { usize::MAX } else { limit as usize };
    let mut clients = Vec::new();
    loop {
        let asked = (limit - clients.len()).min(PAGE_LEN) as u32;
        let request = admin::ListUnregisteredRequest { app: client.app.clone(), after, limit: asked };
        let page = client.call(request, rpc!(terminals.list_unregistered)).await?;
        clients.extend(page.clients);
        after = page.next;
        if after.is_empty() || clients.len() >= limit {
            break;
        }
    }
    if !after.is_empty() && out.is_for_people() {
        note(&format!("there may be more: continue with --after {after:?}"));
    }
    let listed: Vec<_> =
        clients.iter().map(|it| json!({ "id": it.id, "edge": it.edge, "session": it.session })).collect();
    out.result(&json!({ "clients": listed, "next": Some(after).filter(|next| !next.is_empty()) }), || {
        let row = |it: &admin::UnregisteredClient| {
            vec![it.id.clone(), it.edge.to_string(), if it.session { "yes" } else { "no" }.to_owned()]
        };
        table(&["CLIENT", "EDGE", "SESSION"], &clients.iter().map(row).collect::<Vec<_>>())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_connection_is_shown_with_the_name_of_its_reason_code() {
        let left = |end_reason: &str, end_code| {
            let last =
                admin::LastConnection { end_reason: end_reason.to_owned(), end_code, ..Default::default() };
            rows(Some(&LastConnection::from(last)), None).remove(1).remove(1)
        };
        assert_eq!(left("refused", 0x95), "at an unknown time: refused (packet too large, 0x95)");
        assert_eq!(left("disconnect", 0), "at an unknown time: disconnect");
    }
}
