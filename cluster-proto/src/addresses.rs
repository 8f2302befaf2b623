//! Where a node can be reached.

use serde::{Deserialize, Serialize};

/// The addresses of a node. They are stored in the Raft membership, and returned together with credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddresses {
    /// The QUIC `host:port` for the link and Raft.
    pub link: String,
    /// The gRPC `host:port`.
    pub api: String,
    /// The MQTT `host:port` as terminals reach it; empty if the node has no edge role.
    pub mqtt: String,
}
