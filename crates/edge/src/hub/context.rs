//! The context that each part of the hub borrows: the time, the state shared with the shards, and the outputs.

use std::sync::Arc;

use cluster_proto::EdgeMs;
use metrics::counter;
use net::level::ReportedLevel;

use super::{delays::Delays, event::Action, ports::Ports};
use crate::{
    Limits,
    log_limiter::Notices,
    messages::{ConnId, ToShard},
    metrics as names,
    shared::EdgeShared,
};

#[derive(Debug)]
pub(super) struct Context {
    pub(super) now_ms: EdgeMs,
    pub(super) shared: Arc<EdgeShared>,
    pub(super) limits: Arc<Limits>,
    /// The cluster's level as last learned from a leader, shared with the rest of the node.
    pub(super) level: ReportedLevel,
    pub(super) ports: Ports,
    pub(super) delays: Delays,
    pub(super) actions: Vec<Action>,
    pub(super) notices: Notices,
    /// The number of QoS 0 messages that the hub has dropped.
    pub(super) dropped: u64,
}

impl Context {
    pub(super) fn respond(&mut self, conn: ConnId, message: ToShard) {
        self.ports.push(conn.shard, message);
    }

    /// Queues a QoS 0 message for a shard, or drops it if that shard is too far behind.
    pub(super) fn send_untracked(&mut self, shard: u16, message: ToShard) {
        if !self.ports.push_if_room(shard, message) {
            self.count_dropped("shard-full");
        }
    }

    pub(super) fn count_dropped(&mut self, reason: &'static str) {
        counter!(names::TRANSIENT_DROPPED, "reason" => reason).increment(1);
        self.dropped += 1;
    }
}
