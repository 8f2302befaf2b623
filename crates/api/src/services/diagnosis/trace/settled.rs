//! Turns the receipts of a traced terminal or push into trace events. These include outcomes that no edge sees, such as
//! expiry.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::{AppId, TerminalNo};
use net::live_trace::Target;
use outbound::receipts::{BatchDelta, Reader};
use roaring::RoaringBitmap;

use super::Sink;
use crate::services::{Services, diagnosis::this_node::remark};

/// The tables are read at most this often.
const GATHER: Duration = Duration::from_millis(20);

/// From now on, until the caller leaves or the node goes down.
pub(super) fn follow(services: Services, app: AppId, target: Target, sink: Sink) -> impl Future<Output = ()> {
    let tables = services.tables.clone();
    let mut positions = services.group().positions();
    let node = services.group().own().0;
    let mut reader = Reader::new(tables.clone(), tables.receipts_end(app), false, Vec::new());
    async move {
        // A terminal that is deleted, or had a temporary number, has none by the time its last receipts are read.
        let mut no = None;
        loop {
            positions.borrow_and_update();
            if let Target::Terminal(terminal) = &target {
                no = tables.terminal_no(app, terminal).or(no.filter(|no: &TerminalNo| no.is_registered()));
            }
            let Ok(told) = reader.next().await else { return };
            let Some(told) = told else {
                if positions.changed().await.is_err() {
                    return;
                }
                tokio::time::sleep(GATHER).await;
                continue;
            };
            for event in told.deltas.iter().filter_map(|delta| event(node.0, &target, no, delta)) {
                if sink.send(event).await.is_err() {
                    return;
                }
            }
        }
    }
}

fn event(
    node: u64,
    target: &Target,
    no: Option<TerminalNo>,
    delta: &BatchDelta,
) -> Option<admin::TraceEvent> {
    let reason = if delta.reason.is_empty() { String::new() } else { format!(" ({})", delta.reason) };
    let (terminal, whom) = match target {
        Target::Push(push) if push.0 != delta.push || delta.state == "purged" => return None,
        Target::Push(_) if delta.terminals == 1 => (String::new(), ", for 1 terminal".to_owned()),
        Target::Push(_) => (String::new(), format!(", for {} terminals", delta.terminals)),
        Target::Terminal(terminal) => {
            let no = no?;
            RoaringBitmap::deserialize_from(&delta.set[..]).ok().filter(|set| set.contains(no.0))?;
            (terminal.to_string(), String::new())
        }
    };
    let recorded = remark(node, "recorded", format!("{}{reason}{whom}", delta.state));
    Some(admin::TraceEvent { terminal, push: delta.push, ..recorded })
}
