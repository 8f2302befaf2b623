//! The members' addresses, and helpers for the RPCs between members that are not part of Raft, such as probes and
//! reports.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use cluster_proto::{NodeId, codec::decode_value, link::NodeAddresses, raft_rpc::RaftCall};
use parking_lot::RwLock;
use serde::{Serialize, de::DeserializeOwned};

use crate::transport::{Transport, TransportError};

/// The timeout of an RPC that is not part of Raft. Two round-trip times are added to it. It must exceed
/// `JITTER_MS_MAX` in `clock/log_time.rs`.
const ASK_TIMEOUT: Duration = Duration::from_millis(800);

/// The members' addresses according to the latest membership. openraft keeps using clients that it created for an older
/// membership, so they look their address up here.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook(Arc<RwLock<BTreeMap<NodeId, Arc<NodeAddresses>>>>);

impl AddressBook {
    pub(crate) fn replace(&self, members: impl Iterator<Item = (NodeId, NodeAddresses)>) {
        let members = members.map(|(node, addresses)| (node, Arc::new(addresses))).collect();
        *self.0.write() = members;
    }

    pub(crate) fn of(&self, node: NodeId) -> Option<Arc<NodeAddresses>> {
        self.0.read().get(&node).cloned()
    }
}

/// Why an RPC returned no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("{0}")]
    Unreadable(String),
}

/// Sends an RPC that is not part of Raft. The caller must have checked that the node's level supports it.
pub(crate) async fn ask<A: DeserializeOwned>(
    transport: &dyn Transport,
    (node, addresses): (NodeId, &NodeAddresses),
    call: RaftCall,
    request: &impl Serialize,
) -> Result<A, CallError> {
    let body = postcard::to_vec(request).map_err(|e| CallError::Unreadable(e.to_string()))?;
    let limit = ASK_TIMEOUT + 2 * transport.round_trip(node).unwrap_or_default();
    let answer = transport.call(node, addresses, call, Bytes::from(body), limit).await?;
    decode_value(&answer).map_err(|e| CallError::Unreadable(e.to_string()))
}

pub(crate) fn request<T: DeserializeOwned>(body: &Bytes) -> Result<T, String> {
    decode_value(body).map_err(|e| format!("malformed request: {e}"))
}

pub(crate) fn reply<T: Serialize, E: std::fmt::Display>(result: Result<T, E>) -> Result<Bytes, String> {
    answer(&result.map_err(|e| e.to_string())?)
}

pub(crate) fn answer<T: Serialize>(answer: &T) -> Result<Bytes, String> {
    postcard::to_vec(answer).map(Bytes::from).map_err(|e| e.to_string())
}
