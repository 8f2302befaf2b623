//! An in-process transport for the Raft RPCs between members. A test can keep log entries from reaching the other
//! members.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use cluster_proto::{
    Level, NodeId,
    link::NodeAddresses,
    raft_rpc::{Lineage, RaftCall},
};
use raft_store::{
    ControlGroup,
    transport::{BoxFuture, SnapshotStream, Transport, TransportError},
};
use tokio::sync::{Notify, watch};

use super::in_time;

#[derive(Debug, Default)]
pub(super) struct Wires {
    pub(super) members: Mutex<BTreeMap<NodeId, ControlGroup>>,
    held_word: watch::Sender<Option<&'static str>>,
    caught: Notify,
}

impl Wires {
    /// From now on an entry with this word in it waits on its way, and all behind it. Heartbeats pass.
    pub(super) fn hold(&self, word: &'static str) {
        self.held_word.send_replace(Some(word));
    }

    /// Until such an entry waits.
    pub(super) async fn caught(&self) {
        in_time(self.caught.notified()).await;
    }

    pub(super) fn let_go(&self) {
        self.held_word.send_replace(None);
    }

    async fn pass(&self, entries: &[u8]) {
        let word = *self.held_word.borrow();
        if word.is_some_and(|word| String::from_utf8_lossy(entries).contains(word)) {
            self.caught.notify_one();
            self.held_word.subscribe().wait_for(Option::is_none).await.expect("the sender is here");
        }
    }
}

/// The end of one member.
#[derive(Debug)]
pub(super) struct Wire(pub(super) NodeId, pub(super) Arc<Wires>);

impl Transport for Wire {
    fn set_lineage(&self, _: Lineage) {}

    fn level(&self, _: NodeId) -> Option<Level> {
        Some(Level::NEWEST)
    }

    fn round_trip(&self, _: NodeId) -> Option<Duration> {
        None
    }

    fn ask_level<'a>(
        &'a self,
        _: NodeId,
        _: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<Level, TransportError>> {
        Box::pin(async { Ok(Level::NEWEST) })
    }

    fn call<'a>(
        &'a self,
        target: NodeId,
        _: &'a NodeAddresses,
        call: RaftCall,
        body: Bytes,
        _: Duration,
    ) -> BoxFuture<'a, Result<Bytes, TransportError>> {
        let Self(own, wires) = self;
        Box::pin(async move {
            if matches!(call, RaftCall::AppendEntries) {
                wires.pass(&body).await;
            }
            let member = wires.members.lock().expect("members").get(&target).cloned();
            let member = member.ok_or(TransportError::Timeout { target })?;
            let answer = member.handle_call(*own, Level::NEWEST, call, body).await;
            answer.map_err(|reason| TransportError::Refused { target, reason, superseded: false })
        })
    }

    fn open_snapshot<'a>(
        &'a self,
        _: NodeId,
        _: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<SnapshotStream, TransportError>> {
        panic!("no log of these tests is long enough for a snapshot")
    }
}
