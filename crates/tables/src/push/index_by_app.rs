//! Indexes the owed rows of blocks by app, for the pushes that were accepted below level 9.

use cluster_proto::rows::{QueueId, Work};

use super::sets::PushSets;
use crate::{
    deferred::{self, Rest},
    storage::{
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

/// The cost of indexing one owed row: reading it and its push, and writing the index row.
const ROWS_EACH: usize = 3;

/// Starts building the index, and defers what exceeds the entry's budget. Called on the raise to level 9.
pub(crate) fn begin(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    if step(txn, &Key::new())?.is_some() {
        deferred::append(txn, QueueId::Cluster, Work::IndexByApp)?;
        deferred::update(txn, |all| all.is_indexing = true);
    }
    Ok(())
}

pub(crate) fn step(txn: &mut Txn<'_>, cursor: &Key) -> Result<Rest, StoreError> {
    let rest = blocks(txn, cursor)?;
    if rest.is_none() && txn.agreed.deferred.is_indexing {
        deferred::update(txn, |all| all.is_indexing = false);
    }
    Ok(rest)
}

fn blocks(txn: &mut Txn<'_>, cursor: &Key) -> Result<Rest, StoreError> {
    let (page, rest) = deferred::page(txn, &keys::all_block_owed(), cursor, txn.budget.items(ROWS_EACH))?;
    txn.budget.charge(page.len() * ROWS_EACH);
    for key in page {
        let block = keys::owing_block_of(&key).ok_or_else(|| StoreError::damaged("owed key", &key))?;
        if let Some(push) = PushSets::open_by_own_id(txn, keys::push_in(&key)?)? {
            txn.put(push.index().by_app(block), &());
        }
    }
    Ok(rest)
}
