//! Reads the holder's identity from a certificate. The cluster's CA signs only certificates that `carillon certs`
//! creates, so the name in a verified certificate can be trusted.
//!
//! A node's certificate has the URI `carillon://node/<id>?roles=control,edge`, and an operator's has
//! `carillon://operator`. Edges that are started and stopped automatically share `carillon://edges`.

use std::{fmt, ops::Range, str::FromStr};

use cluster_proto::NodeId;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

const SCHEME: &str = "carillon://";
const OPERATOR: &str = "carillon://operator";
const NODE: &str = "carillon://node/";
const EDGES: &str = "carillon://edges";

/// The ids of edges that share a certificate: those with ten digits.
const SHARED_IDS: Range<u64> = 1_000_000_000..10_000_000_000;

/// A node's id and roles, as its certificate states them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node's id. It is 0, which no node has, in [`Self::EDGES`].
    pub node: NodeId,
    /// The roles that the node may take.
    pub roles: Roles,
}

/// The roles a certificate allows; at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    /// The node may take part in Raft and accept connections from other nodes.
    pub control: bool,
    /// The node may open a link and serve terminals.
    pub edge: bool,
}

/// The holder of a verified certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// A node of the cluster.
    Node(Identity),
    /// A person or tool that may use the API as administrator, and nothing else.
    Operator,
}

/// Why no identity can be read from a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The certificate is not valid X.509.
    #[error("certificate is not valid X.509: {0}")]
    Malformed(String),
    /// The certificate has no `carillon://` name, so `carillon certs` did not issue it.
    #[error("certificate has no {SCHEME} name: issue it with `carillon certs`")]
    NoName,
    /// The certificate has more than one `carillon://` name.
    #[error("certificate has two carillon names, {0} and {1}; expected exactly one")]
    TwoNames(String, String),
    /// The `carillon://` name cannot be parsed.
    #[error("certificate name {0:?} is invalid; expected {NODE}<id>?roles=<roles>, {EDGES} or {OPERATOR}")]
    BadName(String),
    /// The name has an unknown role, or no role.
    #[error(transparent)]
    BadRoles(#[from] RolesError),
}

/// Why a text is not a list of roles.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RolesError {
    /// A role is neither `control` nor `edge`.
    #[error("unknown role {0:?}, expected control or edge")]
    Unknown(String),
    /// The list is empty.
    #[error("no role given, expected control, edge or both")]
    Empty,
}

impl Roles {
    /// Both roles.
    pub const BOTH: Self = Self { control: true, edge: true };
    /// A control node without terminals.
    pub const CONTROL: Self = Self { control: true, edge: false };
    /// An edge without the control role.
    pub const EDGE: Self = Self { control: false, edge: true };
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.control, self.edge) {
            (true, true) => "control,edge",
            (true, false) => "control",
            (false, true) => "edge",
            (false, false) => "",
        })
    }
}

impl FromStr for Roles {
    type Err = RolesError;

    fn from_str(list: &str) -> Result<Self, RolesError> {
        let mut roles = Self { control: false, edge: false };
        for role in list.split(',').filter(|role| !role.is_empty()) {
            match role {
                "control" => roles.control = true,
                "edge" => roles.edge = true,
                _ => return Err(RolesError::Unknown(role.to_owned())),
            }
        }
        if !roles.control && !roles.edge { Err(RolesError::Empty) } else { Ok(roles) }
    }
}

impl Identity {
    /// Any of the edges that share a certificate.
    pub const EDGES: Self = Self { node: NodeId(0), roles: Roles::EDGE };

    /// Returns whether the certificate's holder may run with the id `node`.
    pub fn may_be(self, node: NodeId) -> bool {
        if self == Self::EDGES { SHARED_IDS.contains(&node.0) } else { self.node == node }
    }

    /// Derives the id of one of [`Self::EDGES`] from its link address, which no two running edges share. Each id leaves
    /// a row in the tables, so a reused address gets the same id again.
    pub fn id_at(link_address: &str) -> NodeId {
        let digest = ring::digest::digest(&ring::digest::SHA256, link_address.as_bytes());
        let number = digest.as_ref()[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        NodeId(SHARED_IDS.start + number % (SHARED_IDS.end - SHARED_IDS.start))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::EDGES => f.write_str("one of the edges that share a certificate"),
            Self { node, roles } => write!(f, "node {node} ({roles})"),
        }
    }
}

impl Peer {
    /// Reads the name out of a certificate. The caller has verified that the cluster's CA signed it.
    pub fn from_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, certificate) =
            X509Certificate::from_der(der).map_err(|e| IdentityError::Malformed(e.to_string()))?;
        let names = certificate.subject_alternative_name();
        let names =
            names.map_err(|e| IdentityError::Malformed(e.to_string()))?.ok_or(IdentityError::NoName)?;
        let mut ours = names.value.general_names.iter().filter_map(|name| match name {
            GeneralName::URI(uri) if uri.starts_with(SCHEME) => Some(*uri),
            _ => None,
        });
        let name = ours.next().ok_or(IdentityError::NoName)?;
        match ours.next() {
            Some(second) => Err(IdentityError::TwoNames(name.to_owned(), second.to_owned())),
            None => Self::from_name(name),
        }
    }

    /// Returns `false` if the certificate cannot be an operator's. This is much cheaper than parsing it.
    pub fn may_be_operator(der: &[u8]) -> bool {
        der.windows(OPERATOR.len()).any(|bytes| bytes == OPERATOR.as_bytes())
    }

    /// Reads a name such as `carillon://node/7?roles=edge`.
    pub fn from_name(name: &str) -> Result<Self, IdentityError> {
        match name {
            OPERATOR => return Ok(Self::Operator),
            EDGES => return Ok(Self::Node(Identity::EDGES)),
            _ => {}
        }
        let bad = || IdentityError::BadName(name.to_owned());
        let (id, roles) =
            name.strip_prefix(NODE).and_then(|rest| rest.split_once("?roles=")).ok_or_else(bad)?;
        // `u64::from_str` accepts a sign and leading zeros, but each id must have only one spelling.
        let node = id.parse().ok().filter(|node: &u64| node.to_string() == id).ok_or_else(bad)?;
        Ok(Self::Node(Identity { node: NodeId(node), roles: roles.parse()? }))
    }
}

impl fmt::Display for Peer {
    /// Formats the name as it appears in the certificate.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(Identity::EDGES) => f.write_str(EDGES),
            Self::Node(identity) => write!(f, "{NODE}{}?roles={}", identity.node, identity.roles),
            Self::Operator => f.write_str(OPERATOR),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_survive_the_round_trip() {
        for roles in [Roles::BOTH, Roles::CONTROL, Roles::EDGE] {
            let peer = Peer::Node(Identity { node: NodeId(7), roles });
            assert_eq!(Peer::from_name(&peer.to_string()), Ok(peer));
        }
        assert_eq!(Peer::from_name("carillon://operator"), Ok(Peer::Operator));
    }

    #[test]
    fn edges_that_share_a_certificate_have_ids_of_their_own_and_cannot_pose_as_other_nodes() {
        assert_eq!(Peer::from_name("carillon://edges"), Ok(Peer::Node(Identity::EDGES)));
        let ids: std::collections::BTreeSet<_> =
            (0..1_024).map(|n| Identity::id_at(&format!("10.0.{}.{}:7401", n / 256, n % 256))).collect();
        assert_eq!(ids.len(), 1_024);
        assert!(ids.iter().all(|id| Identity::EDGES.may_be(*id)));
        assert!([0, 1, 999_999_999].iter().all(|id| !Identity::EDGES.may_be(NodeId(*id))));
        let own = Identity { node: NodeId(7), roles: Roles::EDGE };
        assert!(own.may_be(NodeId(7)) && !ids.iter().any(|id| own.may_be(*id)));
    }

    #[test]
    fn a_name_that_is_not_exactly_ours_is_refused() {
        for name in
            ["carillon://node/7", "carillon://node/+7?roles=edge", "carillon://node/07?roles=edge", "x"]
        {
            assert_eq!(Peer::from_name(name), Err(IdentityError::BadName(name.to_owned())), "{name}");
        }
        let unknown = RolesError::Unknown("root".to_owned());
        assert_eq!(Peer::from_name("carillon://node/7?roles=root"), Err(unknown.into()));
        assert_eq!(Peer::from_name("carillon://node/7?roles="), Err(RolesError::Empty.into()));
    }

    #[test]
    fn bytes_that_are_no_certificate_are_an_error() {
        assert!(matches!(Peer::from_certificate(b"junk"), Err(IdentityError::Malformed(_))));
    }
}
