//! Deletes the owed rows of terminals that have settled in a [sparse block](super::broad).
//!
//! One expiry or recall may settle a thousand such terminals in every block. Their state changes at once, but if the
//! entry's budget is spent, their rows may be deleted [later](crate::deferred). Until then the rows are *stale*, and
//! readers skip them.

use cluster_proto::{
    AppId, PushId, TerminalNo, TerminalSet,
    rows::{QueueId, Work},
};

use crate::{
    deferred,
    storage::{
        db::Read,
        error::StoreError,
        keys,
        txn::{Agreed, Txn},
        value::decode_set,
    },
};

/// Up to this many rows are always deleted at once, without charging the budget. The fast path in `prefetch` does the
/// same, and a control node must get the same result whether or not it takes that path. Apply depends on this.
pub(super) const AT_ONCE_MAX: u64 = 32;

/// The owed rows of one push in one block: the terminals, grouped by the push or wave id in their rows' keys.
type Rows = [(PushId, TerminalSet)];

/// Deletes owed rows. If there are more than `AT_ONCE_MAX` and the budget is spent, marks them as stale and defers
/// their deletion instead.
pub(super) fn remove(
    txn: &mut Txn<'_>,
    app: AppId,
    (push, block): (PushId, u16),
    urgent: bool,
    rows: &Rows,
) -> Result<(), StoreError> {
    let len: u64 = rows.iter().map(|(_, terminals)| terminals.len()).sum();
    if len <= AT_ONCE_MAX {
        delete(txn, urgent, rows);
    } else if txn.budget.is_spent() {
        let stale = txn.set_mut(keys::stale_owed(push, block))?;
        rows.iter().for_each(|(_, terminals)| *stale |= &*terminals.bitmap());
        let work = Work::DeleteOwedRows { push, urgent, rows: rows.to_vec() };
        deferred::append(txn, QueueId::OwedRows(app), work)?;
    } else {
        txn.budget.charge(len as usize);
        delete(txn, urgent, rows);
    }
    Ok(())
}

/// Does the deferred work of [`remove`].
pub(crate) fn step(txn: &mut Txn<'_>, push: PushId, urgent: bool, rows: &Rows) -> Result<(), StoreError> {
    for (_, terminals) in rows {
        txn.budget.charge(terminals.len() as usize);
        if let Some(first) = terminals.iter().next() {
            *txn.set_mut(keys::stale_owed(push, first.block()))? -= &*terminals.bitmap();
        }
    }
    delete(txn, urgent, rows);
    Ok(())
}

fn delete(txn: &mut Txn<'_>, urgent: bool, rows: &Rows) {
    for (id, terminals) in rows {
        terminals.iter().for_each(|no| txn.delete(keys::owed_broad(urgent, no, *id)));
    }
}

pub(super) fn has_any(txn: &Txn<'_>, push: PushId, block: u16) -> Result<bool, StoreError> {
    Ok(txn.agreed.deferred.items > 0 && txn.with_value(&keys::stale_owed(push, block), |_| ())?.is_some())
}

pub(super) fn is_stale(
    tables: &impl Read,
    agreed: &Agreed,
    push: PushId,
    no: TerminalNo,
) -> Result<bool, StoreError> {
    if agreed.deferred.items == 0 {
        return Ok(false);
    }
    let key = keys::stale_owed(push, no.block());
    Ok(tables
        .with_value(&key, |bytes| decode_set(&key, bytes))?
        .transpose()?
        .is_some_and(|set| set.contains(no.0)))
}
