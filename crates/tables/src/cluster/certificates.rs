//! Stores the public certificate with the state of its ACME orders, and the host names that operators have set for
//! nodes' certificates.

use cluster_proto::{
    NodeId,
    acme::{AcmeChange, AcmeState},
    join::NodeHosts,
};

use crate::{
    Applied, Effect, Tables,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns the state of ACME, if any is stored.
    pub fn acme(&self) -> Option<AcmeState> {
        self.query(|view| read(view, &keys::acme()))
    }

    /// Returns the hosts that the node's certificate must have, if an operator has set them. Hosts that were set before
    /// a restore or recovery do not count.
    pub fn node_hosts(&self, node: NodeId) -> Option<Vec<String>> {
        let row = self.query(|view| read::<NodeHosts>(view, &keys::node_hosts(node)))?;
        (row.cluster == self.cluster_id()).then_some(row.hosts)
    }
}

pub(crate) fn change_acme(txn: &mut Txn<'_>, change: AcmeChange) -> Result<Applied, StoreError> {
    let mut state = txn.read::<AcmeState>(&keys::acme())?.unwrap_or_default();
    state.change(change);
    txn.put(keys::acme(), &state);
    txn.effects.push(Effect::AgreementChanged);
    Ok(Applied::Done)
}

pub(crate) fn set_hosts(txn: &mut Txn<'_>, node: NodeId, hosts: Vec<String>) -> Result<Applied, StoreError> {
    let row = NodeHosts { cluster: txn.agreed.id, hosts };
    txn.put(keys::node_hosts(node), &row);
    Ok(Applied::Done)
}
