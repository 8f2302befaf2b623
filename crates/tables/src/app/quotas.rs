//! Stores the quotas of apps, counts their terminals and stored bytes, and refuses commands that would exceed a quota.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId,
    command::{QuotaChange, Quotas},
    rows::{AppCount, AppRow, RetainedCount},
};

use crate::{
    Applied, Effect, Refusal, Tables, app,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

/// An app's quotas and its current usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppRecord {
    pub quotas: Quotas,
    /// The maximum number of subscriptions per session, or 0 if the app sets none.
    pub subscriptions_max: u32,
    /// The number of registered terminals.
    pub terminals: u64,
    /// The size in bytes of the stored pushes and retained messages.
    pub stored_bytes: u64,
}

impl Tables {
    pub fn app_record(&self, app: AppId) -> Option<AppRecord> {
        self.query(|view| {
            let Some(row) = view.app(app) else { return Ok(None) };
            let count = count(view, app)?;
            let retained = retained_count(view, app)?;
            let stored_bytes = count.bytes + retained.bytes;
            let subscriptions_max = read(view, &keys::subscription_quota(app))?.unwrap_or(0);
            Ok(Some(AppRecord {
                quotas: row.quotas,
                subscriptions_max,
                terminals: count.terminals,
                stored_bytes,
            }))
        })
    }

    pub fn quotas_of(&self, app: AppId) -> Quotas {
        self.view().app(app).map(|row| row.quotas).unwrap_or_default()
    }

    /// Returns the `Quotas` of every app that has any. Limits on subscriptions are stored separately.
    pub fn quotas(&self) -> BTreeMap<AppId, Quotas> {
        let view = self.view();
        let quotas = view.apps.iter().map(|(app, row)| (*app, row.quotas));
        quotas.filter(|(_, quotas)| *quotas != Quotas::default()).collect()
    }

    /// Returns the maximum number of subscriptions per session, for each app that sets one.
    pub fn subscription_quotas(&self) -> Vec<(AppId, u32)> {
        self.query(|view| {
            let mut quotas = Vec::new();
            view.scan_prefix(&keys::subscription_quotas(), &mut |key, bytes| {
                let app = keys::app_of(key).ok_or_else(|| StoreError::damaged("quota key", key))?;
                quotas.push((app, u32::decode(key, bytes)?));
                Ok(true)
            })?;
            Ok(quotas)
        })
    }
}

pub(crate) fn set(txn: &mut Txn<'_>, app: AppId, change: &QuotaChange) -> Result<Applied, StoreError> {
    let Some(mut row) = app::find(txn, app)? else { return Ok(Applied::Refused(Refusal::UnknownApp)) };
    row.quotas = row.quotas.changed(change);
    txn.put(keys::app(app), &row);
    txn.effects.push(Effect::AppsChanged);
    Ok(Applied::Done)
}

pub(crate) fn set_subscriptions(txn: &mut Txn<'_>, app: AppId, most: u32) -> Result<Applied, StoreError> {
    if app::find(txn, app)?.is_none() {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    match most {
        0 => txn.delete(keys::subscription_quota(app)),
        _ => txn.put(keys::subscription_quota(app), &most),
    }
    txn.effects.push(Effect::AppsChanged);
    Ok(Applied::Done)
}

/// Returns an app's counts of registered terminals and of bytes in stored pushes.
pub(crate) fn count(tables: &impl Read, app: AppId) -> Result<AppCount, StoreError> {
    Ok(read(tables, &keys::app_count(app))?.unwrap_or_default())
}

pub(crate) fn count_terminals(txn: &mut Txn<'_>, app: AppId, by: i64) -> Result<(), StoreError> {
    change(txn, app, |count| count.terminals = count.terminals.saturating_add_signed(by), by)
}

/// Adds `by` to an app's count of bytes in stored pushes.
pub(crate) fn count_bytes(txn: &mut Txn<'_>, app: AppId, by: i64) -> Result<(), StoreError> {
    change(txn, app, |count| count.bytes = count.bytes.saturating_add_signed(by), by)
}

fn change(
    txn: &mut Txn<'_>,
    app: AppId,
    change: impl FnOnce(&mut AppCount),
    by: i64,
) -> Result<(), StoreError> {
    if by == 0 {
        return Ok(());
    }
    let mut count = count(txn, app)?;
    change(&mut count);
    let key = keys::app_count(app);
    // An empty count has no row, so that a removed app leaves none behind.
    if count == AppCount::default() {
        txn.delete(key);
    } else {
        txn.put(key, &count);
    }
    Ok(())
}

/// Refuses `new` more terminals if they would exceed the app's quota.
pub(crate) fn check_terminals(
    tables: &impl Read,
    app: AppId,
    row: &AppRow,
    new: u64,
) -> Result<Result<(), Refusal>, StoreError> {
    let most = row.quotas.terminals;
    if most == 0 || new == 0 || count(tables, app)?.terminals.saturating_add(new) <= most {
        return Ok(Ok(()));
    }
    Ok(Err(Refusal::TerminalQuota(most)))
}

/// Refuses `of_push` more bytes if they would exceed the app's storage quota. `retained` is the new size of the app's
/// retained messages, or `None` if that does not change.
pub(crate) fn check_stored(
    tables: &impl Read,
    app: AppId,
    row: &AppRow,
    of_push: u64,
    retained: Option<u64>,
) -> Result<Result<(), Refusal>, StoreError> {
    let most = row.quotas.stored_bytes;
    if most == 0 {
        return Ok(Ok(()));
    }
    let retained = match retained {
        Some(bytes) => bytes,
        None => retained_count(tables, app)?.bytes,
    };
    let all = count(tables, app)?.bytes.saturating_add(of_push).saturating_add(retained);
    Ok(if all <= most { Ok(()) } else { Err(Refusal::StoredQuota(most)) })
}

pub(crate) fn retained_count(tables: &impl Read, app: AppId) -> Result<RetainedCount, StoreError> {
    Ok(read(tables, &keys::retained_count(app))?.unwrap_or_default())
}

pub(crate) fn put_retained_count(txn: &mut Txn<'_>, app: AppId, count: &RetainedCount) {
    // An empty count has no row, so that a removed app leaves none behind.
    if *count == RetainedCount::default() {
        txn.delete(keys::retained_count(app));
    } else {
        txn.put(keys::retained_count(app), count);
    }
}
