//! Bridges: an edge is a client of another broker, and of its own cluster, and passes messages between the two.

use serde::{Deserialize, Serialize};

use crate::{AppId, NodeId, TerminalId, login::Secret};

/// Of a cluster.
pub const BRIDGES_MAX: usize = 32;
/// Of one bridge in one direction.
pub const FILTERS_MAX: usize = 64;
/// For so long both brokers are asked to keep what a bridge has not fetched.
pub const SESSION_EXPIRY_S: u32 = 7 * 24 * 3_600;
/// Of every [`Bridge::terminal`].
pub const TERMINAL_PREFIX: &str = "bridge-";

/// As it was added; it never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    /// What operators know it by.
    pub name: String,
    /// Whose topics it passes.
    pub app: AppId,
    /// Who it is here. No other bridge ever has it, and no device may use it.
    pub terminal: TerminalId,
    /// Goes with all that leaves this app of this cluster: what comes back with it is passed no further.
    pub mark: String,
    /// The other broker.
    pub remote: Remote,
    /// Subscribed to there, and published here. No two overlap.
    pub inward: Vec<String>,
    /// Subscribed to here, and published there. No two overlap.
    pub outward: Vec<String>,
}

/// How the other broker is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    /// A name or an address, without brackets.
    pub host: String,
    /// Of MQTT 5.
    pub port: u16,
    /// Absent: in clear.
    pub tls: Option<RemoteTls>,
    /// Who the bridge is there.
    pub client_id: String,
    /// Empty: none.
    pub user: String,
    /// Text; empty: none.
    pub password: Secret,
}

/// All in PEM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteTls {
    /// The only authorities that it trusts; empty: those of the system.
    pub trust: String,
    /// Its own certificates and their key; empty: it shows none.
    pub identity: Secret,
}

/// A bridge, and the edge that is to run it; absent: none takes terminals.
pub type Placed = (Bridge, Option<NodeId>);

/// What an edge tells of a bridge that it runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeState {
    /// [`Bridge::terminal`].
    pub terminal: TerminalId,
    /// Why it passes nothing; absent: it is subscribed on both sides.
    pub trouble: Option<String>,
    /// Messages since this edge began to run it, as the following.
    pub inward: u64,
    /// To the other broker.
    pub outward: u64,
    /// That one side would never take.
    pub refused: u64,
}

/// All bridges of a cluster, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridges(pub Vec<Bridge>);
