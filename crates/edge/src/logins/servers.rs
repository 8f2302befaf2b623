//! Reports the health of the servers that login steps call.

use std::{sync::Weak, time::Duration};

use health::Checks;

use super::Logins;

const EVERY: Duration = Duration::from_secs(10);

/// Reports the servers' health periodically, until `logins` is dropped.
pub(super) async fn watch(logins: Weak<Logins>, probes: bool) {
    let mut checks = Checks::default();
    while let Some(policy) = logins.upgrade().map(|logins| logins.policy.load_full()) {
        policy.chain.report_health(&mut checks, probes).await;
        tokio::time::sleep(EVERY).await;
    }
}
