//! The commands with which machines join, while leaders fail and responses are lost.

use cluster_proto::{
    NodeId,
    join::{JoinChange, JoinTokenRow, Redemption},
    link::NodeAddresses,
};
use raft_store::CommandBody;

/// How many machines each token admits.
pub(crate) const USES: u32 = 2;

/// Each token meets more machines than it admits, and machines return with later tokens.
pub(crate) fn command(turn: usize, now_ms: u64) -> CommandBody {
    let (hash, machine) = ([(turn / 9) as u8; 32], (turn % 11) as u8);
    CommandBody::join(match turn % 9 {
        0 => JoinChange::Create(JoinTokenRow {
            hash,
            admits_control: true,
            expires_ms: now_ms + 5_000,
            uses: USES,
            used: 0,
            is_revoked: false,
            creator: None,
        }),
        3 => JoinChange::Admitted(NodeId(machine.into())),
        5 => JoinChange::Removed(NodeId(machine.into())),
        7 => JoinChange::Revoke(hash),
        _ => JoinChange::Redeem(Redemption {
            token: hash,
            key: [machine; 32],
            control: machine.is_multiple_of(2).then(NodeAddresses::default),
            members: Vec::new(),
        }),
    })
}
