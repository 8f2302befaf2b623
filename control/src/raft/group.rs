//! The control group answers the calls.

use bytes::Bytes;
use cluster_proto::{
    Level, NodeId,
    raft_rpc::{ClusterId, RaftCall},
};
use raft_store::{
    ControlGroup,
    transport::{BoxFuture, SnapshotStream},
};

use super::server::RaftHandler;

impl RaftHandler for ControlGroup {
    fn call(
        &self,
        from: NodeId,
        level: Level,
        call: RaftCall,
        body: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(self.handle_call(from, level, call, body))
    }

    fn snapshot(&self, stream: SnapshotStream) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.receive_snapshot(stream))
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        self.tables().cluster_id()
    }

    fn members(&self) -> Vec<NodeId> {
        Self::members(self).into_iter().map(|member| member.id).collect()
    }
}
