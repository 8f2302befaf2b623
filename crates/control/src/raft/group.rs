//! Implements the Raft server's handler for the control group.

use bytes::Bytes;
use cluster_proto::{
    Level, NodeId,
    raft_rpc::{ClusterId, Lineage, RaftCall},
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

    fn lineage(&self) -> Option<Lineage> {
        let tables = self.tables();
        // Read the index first, because a snapshot installed between the two reads brings both data and a lineage.
        let has_data = tables.applied().index > 0;
        tables.lineage().or(has_data.then_some(Lineage::founded(ClusterId::UNNAMED)))
    }

    fn superseded(&self) {
        self.fence();
    }

    fn fences(&self, from: NodeId, call: RaftCall) -> bool {
        Self::fences(self, from, call)
    }

    fn members(&self) -> Vec<NodeId> {
        Self::members(self).into_iter().map(|member| member.id).collect()
    }
}
