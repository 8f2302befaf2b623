//! Checks that every health finding ends once the faults have stopped.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_grpc::admin::{ExamineRequest, diagnosis_client::DiagnosisClient};
use cluster_proto::Level;
use harness::cluster::Node;
use tokio::time::sleep;

use crate::api::Api;

const LIMIT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(500);
/// Runs shift clocks by days and keep no backup schedule, and their push services fail on purpose. A bridge's loss is
/// reported for a day, the receiver of fallbacks stops before this check, and one backlog was full until just now.
const EXPECTED: &[&str] = &[
    "backlog-full",
    "bridge-loss",
    "backup-age",
    "token-expiry",
    "token-expired",
    "wake-service",
    "fallback-webhook",
    "issuer",
];

/// `spares` do not run. One that was in service until a restore or recovery is rightly reported as a lost edge.
pub(crate) async fn wait_until_clear(api: &Api, spares: &[Node]) -> Result<()> {
    if api.cluster_status().await?.level < Level::V0_3.number() {
        return Ok(());
    }
    let deadline = Instant::now() + LIMIT;
    loop {
        let examine = |channel| async move {
            DiagnosisClient::new(channel).examine(api.request(ExamineRequest {})).await
        };
        let nodes = api.repeat("examine", examine).await?.into_inner().nodes;
        let reports = nodes.into_iter().filter_map(|node| node.report);
        let mut failing: Vec<_> = reports
            .flat_map(|report| report.health.into_iter().map(move |check| (report.id, check)))
            .collect();
        failing.retain(|(_, check)| !EXPECTED.contains(&check.code.as_str()));
        let is_spare = |name: &str| spares.iter().any(|node| node.id.to_string() == name);
        failing.retain(|(_, check)| check.code != "edge-lost" || !is_spare(&check.name));
        if failing.is_empty() {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "nodes still report failures {LIMIT:?} after the last fault: {failing:?}"
        );
        sleep(POLL).await;
    }
}
