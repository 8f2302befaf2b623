//! Assigns terminal numbers, which represent terminals in bitmaps.
//!
//! Registered terminals get dense, permanent numbers from 1. An unregistered client gets a temporary number with its
//! session, and so does a share. A temporary number can be reused once its session or share has ended and every push
//! that was accepted before then is purged, because then no set can contain it.
//!
//! # Limits
//! A message that waits for an absent session delays the reuse of all numbers that were given up after it was accepted.

use cluster_proto::{
    AppId, PushId, TerminalId, TerminalNo,
    rows::{Attributes, TerminalRow},
};

use crate::{
    Tables,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value,
        view::View,
    },
};

impl Tables {
    /// Returns the number of a terminal, registered or temporary.
    pub fn terminal_no(&self, app: AppId, id: &TerminalId) -> Option<TerminalNo> {
        self.query(|view| read::<TerminalNo>(view, &keys::terminal_id(app, id)))
    }

    /// Returns the app and id for each of these numbers, which must be ascending. Nearby rows are read in one pass.
    pub fn apps_and_ids(&self, nos: &[TerminalNo]) -> Vec<Option<(AppId, TerminalId)>> {
        self.query(|view| apps_and_ids(view, nos))
    }

    /// Like `apps_and_ids`, but returns only the ids.
    pub fn terminal_ids(&self, nos: &[TerminalNo]) -> Vec<Option<TerminalId>> {
        self.apps_and_ids(nos).into_iter().map(|holder| holder.map(|(_, id)| id)).collect()
    }

    /// Returns the number that a terminal had when it was deleted.
    pub fn former_no(&self, app: AppId, id: &TerminalId) -> Option<TerminalNo> {
        self.query(|view| read(view, &keys::former_no(app, id)))
    }
}

/// Returns the number of a terminal, registered or temporary.
pub(crate) fn find(txn: &Txn<'_>, app: AppId, id: &TerminalId) -> Result<Option<TerminalNo>, StoreError> {
    txn.read(&keys::terminal_id(app, id))
}

/// Assigns the next permanent number, for a terminal that is being registered.
pub(super) fn take_registered(txn: &mut Txn<'_>) -> TerminalNo {
    txn.head.last_registered += 1;
    let no = TerminalNo(txn.head.last_registered);
    debug_assert!(no.is_registered(), "more than 2^31 terminals");
    no
}

/// Returns a client's number, and assigns a temporary one if it has none.
pub(crate) fn find_or_assign_temporary(
    txn: &mut Txn<'_>,
    app: AppId,
    id: &TerminalId,
) -> Result<TerminalNo, StoreError> {
    if let Some(no) = find(txn, app, id)? {
        cancel_free(txn, no)?;
        return Ok(no);
    }
    let no = assign_temporary(txn)?;
    insert(txn, app, id, no, Attributes::default());
    Ok(no)
}

/// Returns an unused temporary number.
pub(crate) fn assign_temporary(txn: &mut Txn<'_>) -> Result<TerminalNo, StoreError> {
    let returned = txn.keys(&keys::temporary_free_all(), 1)?.first().and_then(|key| keys::no_of(key));
    Ok(match returned {
        Some(no) => {
            txn.delete(keys::temporary_free(no));
            no
        }
        None => {
            let no = TerminalNo(TerminalNo::UNREGISTERED_FIRST.0 + txn.head.temporary);
            txn.head.temporary += 1;
            no
        }
    })
}

/// Stores a terminal row for a share's number. `shown` is for display only: a lookup by that id finds nothing.
pub(crate) fn insert_unnamed(txn: &mut Txn<'_>, app: AppId, shown: &TerminalId, no: TerminalNo) {
    put_row(txn, app, shown, no, Attributes::default());
}

/// Gives up a temporary number whose session or share has ended. The number can be reused once the pushes that may
/// contain it are purged.
pub(crate) fn free(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    if no.is_registered() {
        return Ok(());
    }
    if txn.head.oldest_push > txn.head.last_push {
        return give_back(txn, no);
    }
    wait_for_purge(txn, no)
}

/// If [`free`] has just made a temporary number reusable, makes it wait for the next purge instead. `id` is the client
/// that had the number.
pub(crate) fn delay_reuse(
    txn: &mut Txn<'_>,
    app: AppId,
    id: &TerminalId,
    no: TerminalNo,
) -> Result<(), StoreError> {
    if txn.get(&keys::temporary_free(no))?.is_none() {
        return Ok(());
    }
    txn.delete(keys::temporary_free(no));
    put_row(txn, app, id, no, Attributes::default());
    wait_for_purge(txn, no)
}

fn wait_for_purge(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    if let Some(mut row) = txn.read::<TerminalRow>(&keys::terminal(no))? {
        let upto = txn.push_id(txn.head.last_push);
        row.waits_for = Some(upto);
        txn.put(keys::terminal(no), &row);
        txn.put(keys::temporary_waiting(upto, no), &());
    }
    Ok(())
}

/// Allows the reuse of at most `limit` waiting temporary numbers, once all pushes that may contain them are purged.
pub(crate) fn give_back_purged(txn: &mut Txn<'_>, limit: usize) -> Result<(), StoreError> {
    let oldest = txn.push_id(txn.head.oldest_push);
    let mut purged = Vec::new();
    txn.scan(
        &keys::temporary_waiting_all(),
        keys::temporary_waiting(oldest, TerminalNo(0)),
        &mut |key, _| {
            purged.push(Key::from(key));
            Ok(purged.len() < limit)
        },
    )?;
    for key in purged {
        if let Some(no) = keys::no_of(&key) {
            give_back(txn, no)?;
        }
        txn.delete(key);
    }
    Ok(())
}

/// Allows the early reuse of a waiting temporary number. Only for an app whose pushes have all been removed.
pub(crate) fn give_back_waiting(txn: &mut Txn<'_>, upto: PushId, no: TerminalNo) -> Result<(), StoreError> {
    txn.delete(keys::temporary_waiting(upto, no));
    give_back(txn, no)
}

pub(super) fn insert(txn: &mut Txn<'_>, app: AppId, id: &TerminalId, no: TerminalNo, attributes: Attributes) {
    txn.put(keys::terminal_id(app, id), &no);
    put_row(txn, app, id, no, attributes);
}

fn put_row(txn: &mut Txn<'_>, app: AppId, id: &TerminalId, no: TerminalNo, attributes: Attributes) {
    let registered_at_ms = txn.now_ms();
    let row = TerminalRow { app, id: id.clone(), attributes, registered_at_ms, waits_for: None };
    txn.put(keys::terminal(no), &row);
}

/// Removes a temporary number from the queue of numbers to free, because its client is using it again.
fn cancel_free(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    let Some(mut row) = txn.read::<TerminalRow>(&keys::terminal(no))? else { return Ok(()) };
    if let Some(upto) = row.waits_for.take() {
        txn.delete(keys::temporary_waiting(upto, no));
        txn.put(keys::terminal(no), &row);
    }
    Ok(())
}

fn give_back(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    if let Some(row) = txn.read::<TerminalRow>(&keys::terminal(no))? {
        // Delete the mapping from the id only if it leads to this number. A client that was registered
        // meanwhile has another number, and a share has no mapping.
        if find(txn, row.app, &row.id)? == Some(no) {
            txn.delete(keys::terminal_id(row.app, &row.id));
        }
        txn.delete(keys::terminal(no));
        txn.put(keys::temporary_free(no), &());
    }
    Ok(())
}

fn apps_and_ids(view: &View, nos: &[TerminalNo]) -> Result<Vec<Option<(AppId, TerminalId)>>, StoreError> {
    let (Some(first), Some(last)) = (nos.first(), nos.last()) else { return Ok(Vec::new()) };
    let mut rows = view.db.steps(&keys::terminal(*first), keys::after(keys::terminal(*last)))?;
    let holder_of = |no: &TerminalNo| {
        let key = keys::terminal(*no);
        rows.get(&key)?.map(|bytes| value::decode_holder(&key, bytes)).transpose()
    };
    nos.iter().map(holder_of).collect()
}
