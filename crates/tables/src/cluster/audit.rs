//! Writes the audit log.
//!
//! Records are stored on *shelves*: separate bounded lists, so that routine calls cannot displace the records of
//! administration. Each shelf keeps its newest records under consecutive ordinals. The cluster has shelves, and from
//! [`Feature::AppAudit`] on each app has its own, keyed by the app's number.

use cluster_proto::{
    AppId, Feature,
    audit::{Act, AuditRow, DELETED_APPS_MAX, DeletedApps, RECORDS_MAX, Shelf},
};

use super::revisions;
use crate::{
    erased::Erased,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

pub(crate) fn record(txn: &mut Txn<'_>, act: Act) -> Result<(), StoreError> {
    revisions::note(txn, &act);
    let (app, shelf) = place(txn, &act)?;
    let count: u64 = txn.read(&keys::audit_count(app, shelf))?.unwrap_or(0);
    let row = AuditRow { no: txn.head.commands, at_ms: txn.true_ms(), act };
    txn.insert(keys::audit(app, shelf, count), &row);
    txn.put(keys::audit_count(app, shelf), &(count + 1));
    if let Some(oldest) = count.checked_sub(RECORDS_MAX) {
        txn.delete(keys::audit(app, shelf, oldest));
    }
    Ok(())
}

/// Returns the audit list (shelf) that a record goes to, and the app that owns the list, or `None` for the cluster.
fn place(txn: &Txn<'_>, act: &Act) -> Result<(Option<AppId>, Shelf), StoreError> {
    if act.shelf == Shelf::Administration {
        return Ok((None, act.shelf));
    }
    let app = if txn.has(Feature::AppAudit) { txn.read(&keys::app_name(&act.app))? } else { None };
    Ok((app, if app.is_some() { act.shelf } else { Shelf::Routine }))
}

/// Returns the app of a routine audit record, or `None` if the record is not routine or its app is unknown. `owner` is
/// the app whose list (shelf) holds the record, or `None` for the cluster's.
pub(super) fn routine_app(
    tables: &impl Read,
    owner: Option<AppId>,
    row: &AuditRow,
) -> Result<Option<AppId>, StoreError> {
    match owner {
        _ if row.act.shelf != Shelf::Routine => Ok(None),
        Some(app) => Ok(Some(app)),
        None => read(tables, &keys::app_name(&row.act.app)),
    }
}

/// Redacts an app's erased users in the routine audit records of `owner` (an app, or `None` for the cluster), from the
/// ordinal `from` on and as far as the budget allows. Returns the ordinal at which to continue, or `None` when done.
pub(crate) fn redact(
    txn: &mut Txn<'_>,
    (app, erased): (AppId, Erased),
    owner: Option<AppId>,
    from: u64,
) -> Result<Option<u64>, StoreError> {
    let count: u64 = txn.read(&keys::audit_count(owner, Shelf::Routine))?.unwrap_or(0);
    for ordinal in from.max(count.saturating_sub(RECORDS_MAX))..count {
        if txn.budget.is_spent() {
            return Ok(Some(ordinal));
        }
        txn.budget.charge(2);
        let key = keys::audit(owner, Shelf::Routine, ordinal);
        if let Some(mut row) = txn.read::<AuditRow>(&key)?
            && routine_app(txn, owner, &row)? == Some(app)
        {
            let (is_changed, reads) = erased.redact_record(txn, &mut row)?;
            txn.budget.charge(reads);
            if is_changed {
                txn.put(key, &row);
            }
        }
    }
    Ok(None)
}

/// If an app that is being removed has its own audit records, adds the app to the list of deleted apps whose records
/// are kept. If that list is full, first deletes up to `limit` records of the list's oldest app. Returns `false` if the
/// oldest app may have more records; the caller must then call this again.
pub(crate) fn keep_deleted(txn: &mut Txn<'_>, app: AppId, limit: usize) -> Result<bool, StoreError> {
    if !txn.has(Feature::AppAudit) || txn.keys(&keys::audit_of(app), 1)?.is_empty() {
        return Ok(true);
    }
    let DeletedApps(mut kept) = txn.read(&keys::audited_deleted_apps())?.unwrap_or_default();
    if kept.len() >= DELETED_APPS_MAX {
        let first = kept.remove(0);
        // Delete the counts first. Readers find records through the counts, so they never see a partly
        // deleted list.
        Shelf::OF_APP.into_iter().for_each(|shelf| txn.delete(keys::audit_count(Some(first), shelf)));
        let records = txn.keys(&keys::audit_of(first), limit)?;
        let is_last = records.len() < limit;
        records.into_iter().for_each(|key| txn.delete(key));
        if !is_last {
            return Ok(false);
        }
    }
    kept.push(app);
    txn.put(keys::audited_deleted_apps(), &DeletedApps(kept));
    Ok(true)
}
