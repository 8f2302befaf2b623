//! What happens between a backup and the loss of the cluster, so that the restore forgets it: a phone reports a push, and
//! another push hands the absent terminal over. The back-end retries that push after the restore.

use anyhow::{Context as _, Result};
use harness::cluster::Cluster;
use serde_json::json;
use tokio::sync::watch;

use super::{ABSENT, command, hand_overs::HandOvers, handed_over, wait_for_none};
use crate::features::inbox;

#[derive(Clone, Debug)]
pub(crate) struct LostPeriod {
    /// The push that the phone reports only once.
    pub(super) reported: u64,
    pub(super) inbox_secret: String,
    pub(super) hand_overs: watch::Sender<HandOvers>,
}

impl LostPeriod {
    /// Must be called after the backup.
    pub(crate) async fn play(&self, cluster: &Cluster) -> Result<()> {
        let node = cluster.nodes.first().context("the cluster has no node")?;
        let report = json!({ "delivered": [self.reported.to_string()] }).to_string();
        inbox::call(node.at(node.ports.ws), &self.inbox_secret, "POST /inbox:report", &report).await?;
        if handed_over(&command(cluster, &format!("status {}", self.reported)).await?)? == 0 {
            self.hand_overs.send_modify(|it| it.expect(self.reported, [], true));
        }
        let push = self.push(cluster).await?;
        wait_for_none(|| self.hand_overs.borrow().missing_one(push, ABSENT).into_iter().collect()).await
    }

    /// Sends or retries the push that the restore loses.
    pub(super) async fn push(&self, cluster: &Cluster) -> Result<u64> {
        let key = format!("retried-{}", self.reported);
        let push =
            format!("push --to terminal:{ABSENT} --title {key} --idempotency-key {key} --fallback-after 1s");
        let push = command(cluster, &push).await?["push"].as_u64().context("the push has no id")?;
        self.hand_overs.send_modify(|it| it.expect(push, [ABSENT], true));
        Ok(push)
    }
}
