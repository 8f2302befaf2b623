//! Holds what nodes have reported about their own configurations, until the leader's task for settings takes it.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{
    NodeId,
    settings::{NodeSettings, SHARED_LEN_MAX},
};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The latest report of each node that has not been taken yet. It is cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct ReportedSettings(Arc<(Mutex<BTreeMap<NodeId, NodeSettings>>, Notify)>);

impl ReportedSettings {
    /// The only key in the report that stands for an edge of an older version, whose settings are unknown.
    pub const UNKNOWN: &str = "unknown";

    /// Records a report of an authenticated node. An oversized report is logged and ignored.
    pub fn record(&self, node: NodeId, report: NodeSettings) {
        let len: usize = report.values.iter().map(|(key, value)| key.len() + value.len()).sum();
        if len > SHARED_LEN_MAX {
            tracing::warn!(node = node.0, len, "ignoring a node's settings, because they are too long");
            return;
        }
        let (reports, arrived) = &*self.0;
        reports.lock().insert(node, report);
        arrived.notify_one();
    }

    /// Returns when a report has been recorded since the last call. Only one task may wait.
    pub async fn arrived(&self) {
        self.0.1.notified().await;
    }

    /// Removes and returns the reports.
    pub fn take(&self) -> BTreeMap<NodeId, NodeSettings> {
        std::mem::take(&mut *self.0.0.lock())
    }
}
