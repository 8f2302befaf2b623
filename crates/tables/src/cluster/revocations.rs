//! Stores the revoked API tokens until they expire.
//!
//! The cluster and each app have their own bounded list (a *room*), so that one app cannot keep others from revoking by
//! filling a shared list.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId,
    access::{ALL_APP_REVOCATIONS_MAX, APP_REVOCATIONS_MAX, REVOCATIONS_MAX, Revocation, RevocationsRow},
};

use super::signing::CLOCKS_DIFFER_MS;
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

/// Revocations, each with the log time at which it is removed.
type RevocationList = Vec<(Revocation, u64)>;

impl Tables {
    /// Returns the revocations of API tokens, of the cluster and of all apps.
    pub fn revocations(&self) -> Vec<Revocation> {
        self.query(rooms).into_iter().flat_map(|(_, all)| all).map(|(revocation, _)| revocation).collect()
    }

    /// Returns a number that changes whenever [`Self::revocations`] does. Cheap to call.
    pub fn revocations_version(&self) -> u64 {
        self.query(|view| read(view, &keys::revocations_version())).unwrap_or(0)
    }
}

/// Adds a revocation to the cluster's list. The leader has checked that list's size limit.
pub(super) fn revoke(txn: &mut Txn<'_>, revocation: Revocation, expires_s: u64) -> Result<(), StoreError> {
    let all = with_added(txn, None, vec![(revocation, expires_s)])?;
    store(txn, None, all);
    Ok(())
}

pub(super) fn revoke_all(
    txn: &mut Txn<'_>,
    room: Option<AppId>,
    revocations: Vec<(Revocation, u64)>,
) -> Result<Applied, StoreError> {
    let max = match room {
        None => REVOCATIONS_MAX,
        Some(app) if app::exists(txn, app)? => capacity(txn, app)?,
        Some(_) => return Ok(Applied::Refused(Refusal::UnknownApp)),
    };
    let all = with_added(txn, room, revocations)?;
    if all.len() > max {
        return Ok(Applied::Refused(Refusal::RevocationsFull(max as u64)));
    }
    store(txn, room, all);
    Ok(Applied::Done)
}

/// Returns how many revocations an app may have now. Half of `ALL_APP_REVOCATIONS_MAX` is reserved, in equal parts for
/// each app. An app may exceed its part, up to `APP_REVOCATIONS_MAX`, while all apps together use at most half.
fn capacity(txn: &Txn<'_>, app: AppId) -> Result<usize, StoreError> {
    const HALF: usize = ALL_APP_REVOCATIONS_MAX / 2;
    let others = rooms(txn)?.into_iter().filter(|(room, _)| room.is_some_and(|other| other != app));
    let of_others: usize = others.map(|(_, all)| all.len()).sum();
    let reserved = HALF / app::all(txn)?.len().max(1);
    let wanted = reserved.max(HALF.saturating_sub(of_others)).min(APP_REVOCATIONS_MAX);
    Ok(wanted.min(ALL_APP_REVOCATIONS_MAX.saturating_sub(of_others)))
}

/// Returns the revocations of `room` (an app, or `None` for the cluster) with the new ones added, and without the
/// earlier ones that those cover.
fn with_added(
    txn: &Txn<'_>,
    room: Option<AppId>,
    new: Vec<(Revocation, u64)>,
) -> Result<RevocationList, StoreError> {
    let mut ids = BTreeSet::new();
    let mut names = Vec::new();
    for (revocation, _) in &new {
        match revocation {
            Revocation::Id(id) => drop(ids.insert(id)),
            Revocation::Name { .. } => names.push(revocation),
        }
    }
    let mut all = read_list(txn, room)?;
    all.retain(|(earlier, _)| match earlier {
        Revocation::Id(id) => !ids.contains(id),
        Revocation::Name { .. } => !names.iter().any(|name| name.includes(earlier)),
    });
    let until_ms = |expires_s| txn.future_log_ms(expires_s).saturating_add(CLOCKS_DIFFER_MS);
    all.extend(new.into_iter().map(|(revocation, expires_s)| (revocation, until_ms(expires_s))));
    Ok(all)
}

pub(super) fn has_expired(tables: &impl Read, now_ms: u64) -> Result<bool, StoreError> {
    Ok(rooms(tables)?.iter().flat_map(|(_, all)| all).any(|(_, until_ms)| *until_ms <= now_ms))
}

/// Forgets the revocations whose tokens have expired.
pub(super) fn expire(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    let now_ms = txn.now_ms();
    for (room, all) in rooms(txn)? {
        let (over, rest): (Vec<_>, _) = all.into_iter().partition(|(_, until_ms)| *until_ms <= now_ms);
        if !over.is_empty() {
            store(txn, room, rest);
        }
    }
    Ok(())
}

/// Removes the revocations of a deleted app, whose tokens are invalid anyway.
pub(crate) fn forget_app(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    if !read_list(txn, Some(app))?.is_empty() {
        store(txn, Some(app), Vec::new());
    }
    Ok(())
}

/// Returns the cluster's list of revocations, and those of the apps that have any.
fn rooms(tables: &impl Read) -> Result<Vec<(Option<AppId>, RevocationList)>, StoreError> {
    let mut rooms = vec![(None, read_list(tables, None)?)];
    tables.scan_prefix(&keys::revoked_tokens_of_apps(), &mut |key, bytes| {
        let app = keys::app_of(key).ok_or_else(|| StoreError::damaged("key of revocations", key))?;
        rooms.push((Some(app), RevocationsRow::decode(key, bytes)?.0));
        Ok(true)
    })?;
    Ok(rooms)
}

fn read_list(tables: &impl Read, room: Option<AppId>) -> Result<RevocationList, StoreError> {
    Ok(read::<RevocationsRow>(tables, &keys::revoked_tokens(room))?.unwrap_or_default().0)
}

fn store(txn: &mut Txn<'_>, room: Option<AppId>, all: RevocationList) {
    let version = txn.head.commands;
    if room.is_some() && all.is_empty() {
        txn.delete(keys::revoked_tokens(room));
    } else {
        txn.put(keys::revoked_tokens(room), &RevocationsRow(all));
    }
    txn.put(keys::revocations_version(), &version);
    txn.effects.push(Effect::KeysChanged);
}
