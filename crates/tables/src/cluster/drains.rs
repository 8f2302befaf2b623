//! Stores which nodes are drained, and whether a rebalance of terminals between edges is in progress.

use cluster_proto::{
    NodeId,
    drain::{Order, Orders},
};

use crate::{
    Applied, Refusal, Tables,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns the drains and the rebalance that are in force.
    pub fn orders(&self) -> Orders {
        self.query(|view| read(view, &keys::orders())).unwrap_or_default()
    }

    pub fn is_drained(&self, node: NodeId) -> bool {
        self.orders().drains.contains_key(&node)
    }
}

/// Drains a node, or changes the rate of its drain. Refuses a new drain if all of `relies_on`, the nodes that could
/// take over its work, are drained. The check must be in apply: if A relies on B and B on A, two concurrent drains
/// would both pass a check made before they are proposed.
pub(crate) fn drain(
    txn: &mut Txn<'_>,
    node: NodeId,
    rate: u32,
    terminals: u64,
    relies_on: &[NodeId],
) -> Result<Applied, StoreError> {
    let mut orders = orders(txn)?;
    let is_alone = relies_on.iter().all(|other| orders.drains.contains_key(other));
    if is_alone && !orders.drains.contains_key(&node) {
        return Ok(Applied::Refused(Refusal::LastNode(node)));
    }
    let since_ms = txn.head.at_ms;
    orders.drains.entry(node).or_insert(Order { rate, terminals, since_ms }).rate = rate;
    store(txn, &orders)
}

pub(crate) fn undrain(txn: &mut Txn<'_>, node: NodeId) -> Result<Applied, StoreError> {
    let mut orders = orders(txn)?;
    orders.drains.remove(&node);
    store(txn, &orders)
}

pub(crate) fn rebalance(txn: &mut Txn<'_>, rate: u32, terminals: u64) -> Result<Applied, StoreError> {
    let mut orders = orders(txn)?;
    let since_ms = txn.head.at_ms;
    orders.rebalance.get_or_insert(Order { rate, terminals, since_ms }).rate = rate;
    store(txn, &orders)
}

pub(crate) fn end_rebalance(txn: &mut Txn<'_>, since_ms: Option<u64>) -> Result<Applied, StoreError> {
    let mut orders = orders(txn)?;
    orders.rebalance.take_if(|order| since_ms.is_none_or(|since_ms| since_ms == order.since_ms));
    store(txn, &orders)
}

fn orders(txn: &Txn<'_>) -> Result<Orders, StoreError> {
    Ok(txn.read(&keys::orders())?.unwrap_or_default())
}

fn store(txn: &mut Txn<'_>, orders: &Orders) -> Result<Applied, StoreError> {
    match *orders == Orders::default() {
        true => txn.delete(keys::orders()),
        false => txn.put(keys::orders(), orders),
    }
    Ok(Applied::Done)
}
