//! Reports a drained node as not ready in `/readyz`.

use std::time::Duration;

use cluster_proto::NodeId;
use tables::Tables;
use telemetry::{Condition, Health};

const POLL_EVERY: Duration = Duration::from_millis(250);

pub(super) fn show(health: &Health, node: NodeId, is_drained: bool) {
    match is_drained {
        true => health.unmet(Condition::Drain, format!("drained until `carillon cluster undrain {node}`")),
        false => health.met(Condition::Drain),
    }
}

/// Polls the tables on a node without the edge role. An edge learns of its drain from the leader instead.
pub(super) async fn watch_tables(tables: Tables, node: NodeId, health: Health) {
    loop {
        show(&health, node, tables.is_drained(node));
        tokio::time::sleep(POLL_EVERY).await;
    }
}
