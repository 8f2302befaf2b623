//! Reads the log filters of nodes, and changes them for a limited time.

use cluster_grpc::admin;
use futures_util::future::join_all;
use tonic::Status;

use super::{
    Diagnosis, audit,
    nodes::{Known, why},
};
use crate::{auth::Caller, reason::Reason, services::validate};

const FOR_DEFAULT_MS: u64 = 10 * 60_000;
/// What is to last longer belongs into the config.
pub const FOR_MAX_MS: u64 = 24 * 3_600_000;

impl Diagnosis {
    pub(super) async fn change_log_level(
        &self,
        caller: &Caller,
        mut change: admin::SetLogLevelRequest,
    ) -> Result<admin::LogLevels, Status> {
        let longer = " (one day; for a longer time, set log.level)";
        change.for_ms = validate::lifetime("for_ms", change.for_ms, FOR_DEFAULT_MS, FOR_MAX_MS, longer)?;
        if !change.filter.is_empty() {
            let checked = self.nodes.here.machine.check_log(&change.filter);
            checked.map_err(|why| validate::wrong(Reason::FieldInvalid, "filter", why))?;
        }
        let nodes = self.chosen(change.node).await?;
        let whom = if change.node == 0 { "all nodes".to_owned() } else { format!("node {}", change.node) };
        let what = match change.filter.as_str() {
            "" => format!("{whom}: as configured"),
            filter => format!("{whom}: {filter} for {} s", change.for_ms.div_ceil(1_000)),
        };
        audit::record(&self.nodes, caller.act("log.level", "", what)).await?;
        Ok(self.log_levels(&nodes, Some(change)).await)
    }

    /// One node, or with 0 all.
    pub(super) async fn chosen(&self, id: u64) -> Result<Vec<Known>, Status> {
        let known = self.nodes.known().await;
        if id != 0 && known.iter().all(|node| node.id != id) {
            let ids: Vec<_> = known.iter().map(|node| node.id.to_string()).collect();
            return Err(
                Reason::NodeNotFound.status(format!("no node {id} is known: name one of {}", ids.join(", ")))
            );
        }
        Ok(known.into_iter().filter(|node| id == 0 || node.id == id).collect())
    }

    pub(super) async fn log_levels(
        &self,
        nodes: &[Known],
        change: Option<admin::SetLogLevelRequest>,
    ) -> admin::LogLevels {
        let ask = async |node: &Known| {
            let failed =
                |status| admin::NodeLogLevel { node: node.id, error: why(&status), ..Default::default() };
            self.nodes.log(node, change.clone()).await.unwrap_or_else(failed)
        };
        let mut asked = Vec::new();
        for node in nodes {
            asked.push(ask(node));
        }
        admin::LogLevels { nodes: join_all(asked).await }
    }
}
