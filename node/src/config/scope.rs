//! Whether a setting is the cluster's or the node's. The list of settings does not compile without a scope for each.

/// Who owns a setting, and what other nodes learn about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The cluster's. Running nodes follow the cluster's value, unless their own configuration sets the key.
    Cluster(Users),
    /// The cluster's, and apply depends on it. The first leader's configuration only gives the initial value.
    Initial,
    /// The node's, but it should be equal on all nodes. `carillon join` copies it, and `carillon doctor` compares it.
    Alike(Users),
    /// The node's, because it names a file or may hold a secret. Other nodes learn only whether it is set, so that
    /// `carillon join`, `carillon restore` and `carillon doctor` can name it where it is missing.
    Private(Users),
    /// The node's, and it may differ from node to node.
    Node,
}

/// The nodes on which a setting has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Users {
    /// Nodes with the control role.
    Control,
    /// Nodes with the edge role.
    Edges,
    /// Nodes with any role.
    All,
}

impl Scope {
    /// Returns the nodes that report the setting to the leader, if any do.
    pub fn users(self) -> Option<Users> {
        match self {
            Self::Cluster(users) | Self::Alike(users) | Self::Private(users) => Some(users),
            Self::Initial | Self::Node => None,
        }
    }
}

impl Users {
    /// Returns whether a node with these roles is one of the users.
    pub fn include(self, is_control: bool, is_edge: bool) -> bool {
        match self {
            Self::Control => is_control,
            Self::Edges => is_edge,
            Self::All => is_control || is_edge,
        }
    }
}
