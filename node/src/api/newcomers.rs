//! Calls are passed on to the leader at its API address. A wrong one would show only when that node leads.

use std::time::Duration;

use cluster_proto::{NodeId, link::NodeAddresses};
use raft_store::{ControlGroup, MembershipError};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Whether something listens there; it may be given a moment to start.
pub(super) async fn check_api(
    group: &ControlGroup,
    node: NodeId,
    addresses: &NodeAddresses,
) -> Result<(), MembershipError> {
    let (own, advertised) = group.own();
    if node == own && addresses.api == advertised.api {
        return Ok(());
    }
    let mut why = "no answer".to_owned();
    let connected = timeout(group.answer_within(), async {
        while let Err(error) = TcpStream::connect(&addresses.api).await {
            why = error.to_string();
            sleep(ASK_AGAIN_AFTER).await;
        }
    });
    connected
        .await
        .map_err(|_| MembershipError::Silent { node, reason: format!("api={}: {why}", addresses.api) })
}
