//! Numbers an app's aliases, counts their devices, and lists them.

use cluster_proto::{AppId, Feature, rows::AliasRow};

use super::column::NO_USER;
use crate::{
    Refusal, Tables,
    app::rules,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

/// The most alias rows that one page reads. It may list fewer, because users without devices may have rows too.
const EXAMINED_MAX: usize = 100_000;

/// One page of an app's users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AliasPage {
    /// Each alias, and how many terminals have it.
    pub aliases: Vec<(String, u32)>,
    /// The alias after which the next page begins. `None` on the last page.
    pub next: Option<String>,
}

impl Tables {
    /// Returns how many terminals have this alias, or `None` if that is unknown because the index of users is
    /// incomplete. The count may reflect log entries that are still being applied.
    pub fn device_count(&self, app: AppId, alias: &str) -> Option<u32> {
        self.query(|view| {
            if let Some(terminals) = view.devices.read().get(app, alias) {
                return Ok(Some(terminals.len() as u32));
            }
            // An incomplete index may have counted only some of the alias's terminals.
            let is_complete =
                view.agreed.level.has(Feature::UserIndex) && view.get(&keys::first_unindexed())?.is_none();
            let row = is_complete.then(|| read::<AliasRow>(view, &keys::alias(app, alias)));
            Ok(row.transpose()?.map(|row| row.map_or(0, |row| row.devices)))
        })
    }

    /// Lists up to `limit` aliases that begin with `prefix`, sort after `after`, and have a device. If `with_records`
    /// is set, also lists those that have only a record.
    pub fn aliases(
        &self,
        app: AppId,
        (prefix, with_records): (&str, bool),
        after: &str,
        limit: usize,
    ) -> Result<AliasPage, Refusal> {
        let (all, prefix) = (keys::alias(app, ""), keys::alias(app, prefix));
        let end = keys::prefix_end(&prefix);
        let from = keys::after(keys::alias(app, after)).clamp(prefix, end.clone());
        let page = self.query_snapshot(|tables| {
            if !super::is_complete(tables)? {
                return Ok(None);
            }
            let (mut page, mut last, mut examined) = (AliasPage::default(), None, 0);
            tables.scan(&from, end, &mut |key, bytes| {
                if page.aliases.len() == limit || examined == EXAMINED_MAX {
                    page.next = last.take();
                    return Ok(false);
                }
                let alias = key.get(all.len()..).and_then(|alias| str::from_utf8(alias).ok());
                let alias = alias.ok_or_else(|| StoreError::damaged("alias", key))?;
                let devices = AliasRow::decode(key, bytes)?.devices;
                if devices > 0 || (with_records && tables.get(&keys::record(app, alias))?.is_some()) {
                    page.aliases.push((alias.to_owned(), devices));
                }
                last = Some(alias.to_owned());
                examined += 1;
                Ok(true)
            })?;
            Ok(Some(page))
        });
        page.ok_or(Refusal::UsersNotIndexed)
    }
}

/// Returns a user's number, or [`NO_USER`].
pub(crate) fn number(tables: &impl Read, app: AppId, alias: &str) -> Result<u32, StoreError> {
    Ok(read::<AliasRow>(tables, &keys::alias(app, alias))?.map_or(NO_USER, |row| row.user))
}

/// Adds `devices` to an alias's count of devices, and returns the user's number. A new alias gets the next number, or
/// `NO_USER` if none is left.
pub(in crate::terminal) fn add(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &str,
    devices: u32,
) -> Result<u32, StoreError> {
    let key = keys::alias(app, alias);
    let row = match txn.read::<AliasRow>(&key)? {
        Some(row) => AliasRow { devices: row.devices + devices, ..row },
        None => {
            let last = txn.read::<u32>(&keys::last_user_no(app))?.unwrap_or(NO_USER);
            // Wrapping around would give one user the pushes of another.
            let Some(user) = last.checked_add(1) else { return Ok(NO_USER) };
            txn.put(keys::last_user_no(app), &user);
            AliasRow { user, devices, departures: 0 }
        }
    };
    txn.put(key, &row);
    Ok(row.user)
}

/// Changes the counts of an alias. If that leaves the alias unused, removes it, unless the app has frequency caps.
pub(in crate::terminal) fn update(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &str,
    change: impl FnOnce(&mut AliasRow),
) -> Result<(), StoreError> {
    let key = keys::alias(app, alias);
    let Some(mut row) = txn.read::<AliasRow>(&key)? else { return Ok(()) };
    change(&mut row);
    if is_unused(txn, app, alias, &row)? && !keep_for_caps(txn, app, alias)? {
        txn.delete(key);
    } else {
        txn.put(key, &row);
    }
    Ok(())
}

fn is_unused(txn: &Txn<'_>, app: AppId, alias: &str, row: &AliasRow) -> Result<bool, StoreError> {
    Ok(row.devices == 0
        && row.departures == 0
        && !(txn.agreed.has_records && txn.get(&keys::record(app, alias))?.is_some()))
}

/// Keeps an unused alias for the longest period of its app's frequency caps, which count pushes by user number. Returns
/// `false` if the app has no caps.
fn keep_for_caps(txn: &mut Txn<'_>, app: AppId, alias: &str) -> Result<bool, StoreError> {
    let caps = rules::of(txn, app)?.map(|rules| rules.caps).unwrap_or_default();
    let Some(until_ms) = caps.iter().map(|cap| cap.free_at_ms(txn.now_ms())).max() else { return Ok(false) };
    stop_keeping(txn, app, alias)?;
    let key = keys::counted_user(app, alias);
    txn.set_mut(keys::cap_expiry(app, until_ms, &key))?.insert(NO_USER);
    txn.put(key, &until_ms);
    Ok(true)
}

/// Undoes [`keep_for_caps`], and removes the alias unless something else refers to it.
pub(crate) fn release(txn: &mut Txn<'_>, app: AppId, alias: &str) -> Result<(), StoreError> {
    stop_keeping(txn, app, alias)?;
    let key = keys::alias(app, alias);
    if txn.read(&key)?.map_or(Ok(false), |row| is_unused(txn, app, alias, &row))? {
        txn.delete(key);
    }
    Ok(())
}

fn stop_keeping(txn: &mut Txn<'_>, app: AppId, alias: &str) -> Result<(), StoreError> {
    let key = keys::counted_user(app, alias);
    if let Some(until_ms) = txn.read(&key)? {
        txn.delete(keys::cap_expiry(app, until_ms, &key));
        txn.delete(key);
    }
    Ok(())
}
