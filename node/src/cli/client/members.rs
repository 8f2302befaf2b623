//! Keeps the member addresses of a context up to date, so that the context outlives the nodes that it was created with.

use std::time::Duration;

use cluster_grpc::admin;
use tokio::time::timeout;

use super::{Client, rpc};
use crate::cli::contexts::{Contexts, now_ms};

const REFRESH_EVERY_MS: u64 = 60_000;
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);

impl Client {
    /// Returns the API addresses of the control nodes, if the caller may see them and the cluster has a leader.
    pub(in crate::cli) async fn members(&mut self) -> Option<Vec<String>> {
        // Only TLS proves that an address belongs to the cluster before the credentials are sent there.
        self.tls.as_ref()?;
        let status = self.call(admin::ClusterStatusRequest {}, rpc!(cluster.status));
        let status =
            timeout(RESPONSE_WITHIN, status).await.ok()?.ok().filter(|status| status.leader.is_some())?;
        let members = status.nodes.into_iter().filter(|node| node.member != "none");
        Some(
            members
                .filter_map(|member| Some(member.node?.api))
                .filter(|api| super::node(api, None).is_ok())
                .collect(),
        )
    }

    /// Stores the current members in the context that this client was made from.
    pub(in crate::cli) async fn refresh_context(&mut self) {
        let Some((name, known)) = self.stored.take().filter(|_| self.is_responding) else { return };
        if now_ms().abs_diff(known.refreshed_at_ms) < REFRESH_EVERY_MS {
            return;
        }
        let members = self.members().await.unwrap_or(known.members);
        // The command has succeeded, and a read-only file must not change that.
        let _ = Contexts::update(|contexts| {
            if let Some(entry) =
                contexts.entries.get_mut(&name).filter(|entry| entry.context.api == known.context.api)
            {
                entry.refreshed_at_ms = now_ms();
                entry.members = members;
            }
            Ok(())
        });
    }
}
