//! Generates the commands for join tokens and joined nodes.

use cluster_proto::{
    NodeId,
    command::CommandBody,
    join::{JoinChange, JoinTokenRow, Redemption},
    link::NodeAddresses,
};

/// Returns a join token that admits two control nodes.
pub fn token(number: u8) -> JoinTokenRow {
    let hash = [number; 32];
    JoinTokenRow {
        hash,
        admits_control: true,
        expires_ms: u64::MAX,
        uses: 2,
        used: 0,
        is_revoked: false,
        creator: None,
    }
}

/// Returns a control node's request to join a cluster whose members are the nodes 1 and 4.
pub fn redemption(token: u8, key: u8) -> Redemption {
    let control = Some(NodeAddresses { link: format!("host-{key}:7401"), ..NodeAddresses::default() });
    Redemption { token: [token; 32], key: [key; 32], control, members: vec![NodeId(1), NodeId(4)] }
}

pub fn changes(turn: u64) -> [CommandBody; 5] {
    let number = turn as u8;
    [
        JoinChange::Create(token(number / 3)),
        JoinChange::Redeem(redemption(number / 3, number % 7)),
        JoinChange::Admitted(NodeId(turn % 9)),
        JoinChange::Removed(NodeId(turn / 4)),
        JoinChange::Revoke([number / 5; 32]),
    ]
    .map(CommandBody::join)
}
