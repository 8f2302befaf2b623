//! Reports a control node whose disk is full as not ready in `/readyz`.

use std::time::Duration;

use raft_store::ControlGroup;
use telemetry::{Condition, Health};

const POLL_EVERY: Duration = Duration::from_millis(250);
const FULL: &str = "less than storage.disk_reserve is free";

/// A leader that no voter can replace stays ready. Otherwise a load balancer might have no node left, and terminals could not
/// fetch what was accepted, nor operators delete anything.
pub(super) async fn watch(group: ControlGroup, health: Health) {
    loop {
        if !group.own_disk_full() {
            health.met(Condition::Disk);
            group.wait_until_own_disk_full().await;
            continue;
        } else if group.leadership().borrow().is_leader && !group.has_successor() {
            let remark = format!(
                "{FULL}, and no voter with free space can take over as leader: new pushes are refused"
            );
            health.met_but(Condition::Disk, remark);
        } else {
            health.unmet(Condition::Disk, FULL);
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}
