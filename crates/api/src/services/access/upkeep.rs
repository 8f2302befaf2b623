//! The leader's periodic task for tokens: writes their last uses to the log, and removes expired records.

use std::time::Duration;

use cluster_proto::{Feature, access::AccessChange};
use raft_store::CommandBody;
use tonic::Status;

use crate::services::Services;

/// A leader that is lost takes the uses of at most so long with it.
const EVERY: Duration = control::ACCESS_UPKEEP_EVERY;
/// Tokens in one command.
const AT_ONCE: usize = 1_000;

impl Services {
    /// Never ends.
    pub(crate) async fn keep_tokens(self) {
        let check = health::Check::new(health::Kind::Maintenance, "token_usage");
        loop {
            tokio::time::sleep(EVERY).await;
            self.authorizer.token_usage().forget_expired(self.authorizer.now_ms() / 1_000);
            if self.control.leadership().borrow().is_leader
                && let Err(why) = self.write_token_usage().await.and(self.forget_expired().await)
            {
                tracing::debug!(
                    why = why.message(),
                    "failed to record token usage or remove expired tokens; \
                     retrying later"
                );
                check.failed(why.message());
            } else {
                check.ok();
            }
        }
    }

    pub(crate) async fn write_token_usage(&self) -> Result<(), Status> {
        let mut after = String::new();
        while self.tables.has(Feature::AccessRecords) {
            let used = self.authorizer.token_usage().page(&after, AT_ONCE);
            let Some(last) = used.last() else { break };
            after.clone_from(&last.id);
            self.commit(CommandBody::Access(AccessChange::NoteTokens(used.clone()))).await?;
            self.authorizer.token_usage().written(&used);
        }
        Ok(())
    }

    async fn forget_expired(&self) -> Result<(), Status> {
        // What expires meanwhile waits for the next turn.
        let now_ms = self.group().now_ms();
        while self.group().knows_time() && self.tables.access_due(now_ms) {
            self.commit(CommandBody::Access(AccessChange::Expire { limit: AT_ONCE as u32 })).await?;
        }
        Ok(())
    }
}
