//! Carries the leader's requests to send wakes. They have connections of their own, so that they delay no log entry.

use std::time::Duration;

use cluster_proto::{
    Partition,
    codec::{decode_value, encode_value},
    raft_rpc::RaftCall,
    wake::{WakeReply, WakeRequest},
};
use net::Endpoint;
use raft_store::{
    ControlGroup, Member,
    transport::{Transport as _, TransportError},
};

use super::transport::QuicTransport;
use crate::wakes::{assignments::WAKE_CALL_TIMEOUT_MS, placement::CallFailure};

/// Calls the other control nodes, once the cluster has reached [`cluster_proto::Level::V0_4`].
#[derive(Debug)]
pub struct WakeCaller {
    transport: QuicTransport,
    group: ControlGroup,
}

impl WakeCaller {
    /// Creates a caller that dials through `endpoint` on its first call.
    pub fn new(endpoint: Endpoint, partition: Partition, group: ControlGroup) -> Self {
        Self { transport: QuicTransport::new(endpoint, partition), group }
    }

    /// Makes one call.
    pub async fn call(&self, to: &Member, request: &WakeRequest) -> Result<WakeReply, CallFailure> {
        self.transport.set_lineage(self.group.tables().lineage().ok_or(CallFailure::Refused)?);
        let body = encode_value(request).map_err(|_| CallFailure::Refused)?.into();
        let timeout = Duration::from_millis(WAKE_CALL_TIMEOUT_MS);
        let reply = self.transport.call(to.id, &to.addresses, RaftCall::Wakes, body, timeout).await.map_err(
            |error| {
                tracing::debug!(app = %request.app, %error, "a node takes no wakes");
                match error {
                    TransportError::Unreachable { .. } | TransportError::Refused { .. } => {
                        CallFailure::Refused
                    }
                    TransportError::Broken { .. } | TransportError::Timeout { .. } => CallFailure::Unknown,
                }
            },
        )?;
        decode_value(&reply).map_err(|_| CallFailure::Unknown)
    }
}
