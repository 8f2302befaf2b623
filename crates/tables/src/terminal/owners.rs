//! Stores which login identity owns each terminal id.
//!
//! Devices may log in with a new id each time, which would grow the table without bound. So a login that gives an
//! unregistered id its first owner queues a later check, which removes the owner if the id is no longer used. Logins
//! with unregistered ids perform the checks that are due, a few at a time.

use cluster_proto::{
    AppId, TerminalId,
    owner::{Claimant, Owner, OwnerRow, UNUSED_OWNER_KEPT_MS},
};

use super::{numbers, wake_address};
use crate::{
    Applied, Tables,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
};

/// The most owners that one login checks for removal. A login adds at most one owner to the queue, so the checks keep
/// up even if most of them find a session and must be repeated later.
const CHECKS_PER_LOGIN: usize = 16;

impl Tables {
    pub fn owner(&self, app: AppId, id: &TerminalId) -> Option<OwnerRow> {
        self.query(|view| read(view, &keys::owner(app, id)))
    }
}

/// The owner that a terminal would have after a login, or `None` if the login is refused.
pub(crate) fn after_login(
    txn: &Txn<'_>,
    app: AppId,
    id: &TerminalId,
    claimant: &Claimant,
) -> Result<Option<Owner>, StoreError> {
    let row = txn.read::<OwnerRow>(&keys::owner(app, id))?;
    Ok(claimant.take(row.as_ref().map(|row| &row.owner)))
}

pub(crate) fn record(txn: &mut Txn<'_>, app: AppId, id: &TerminalId, owner: Owner) -> Result<(), StoreError> {
    let before = txn.read::<OwnerRow>(&keys::owner(app, id))?;
    if is_registered(txn, app, id)? || before.as_ref().is_some_and(|row| row.unused_at_ms.is_none()) {
        txn.put(keys::owner(app, id), &OwnerRow { owner, unused_at_ms: None });
        return Ok(());
    }
    let at_ms = txn.now_ms().saturating_add(UNUSED_OWNER_KEPT_MS);
    txn.put(keys::owner(app, id), &OwnerRow { owner, unused_at_ms: Some(at_ms) });
    if before.is_none() {
        txn.put(keys::owner_check(app, at_ms, id.as_str()), id);
    }
    remove_unused(txn, app)
}

fn remove_unused(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    let now_ms = txn.now_ms();
    let mut due = Vec::new();
    txn.scan(&keys::owner_checks(app), keys::owner_check(app, now_ms, ""), &mut |key, bytes| {
        due.push((Key::from(key), TerminalId::decode(key, bytes)?));
        Ok(due.len() < CHECKS_PER_LOGIN)
    })?;
    for (key, id) in due {
        txn.delete(key);
        let Some(OwnerRow { owner, unused_at_ms: Some(at_ms) }) = txn.read(&keys::owner(app, &id))? else {
            continue;
        };
        let no = numbers::find(txn, app, &id)?;
        let has_session = no.map(|no| txn.get(&keys::session(no))).transpose()?.flatten().is_some();
        if no.is_some_and(|no| no.is_registered()) {
            txn.put(keys::owner(app, &id), &OwnerRow { owner, unused_at_ms: None });
        } else if has_session || at_ms >= now_ms {
            txn.put(keys::owner_check(app, now_ms.saturating_add(UNUSED_OWNER_KEPT_MS), id.as_str()), &id);
        } else {
            txn.delete(keys::owner(app, &id));
        }
    }
    Ok(())
}

pub(crate) fn add(
    txn: &mut Txn<'_>,
    app: AppId,
    owners: Vec<(TerminalId, Owner)>,
) -> Result<Applied, StoreError> {
    for (id, owner) in owners {
        if txn.get(&keys::owner(app, &id))?.is_none() {
            set(txn, app, &id, Some(owner));
        }
    }
    Ok(Applied::Done)
}

pub(crate) fn prove(txn: &mut Txn<'_>, app: AppId, ids: &[TerminalId]) -> Result<Applied, StoreError> {
    for id in ids {
        // The terminal may have been deleted since it connected.
        if is_registered(txn, app, id)? {
            let owner = after_login(txn, app, id, &Claimant::Proven)?;
            set(txn, app, id, owner);
        }
    }
    Ok(Applied::Done)
}

/// Replaces or removes a terminal's owner at an operator's request. Unless the owner stays the same or the id becomes
/// shared, also removes the wake address and the inbox secret, so that the previous device can neither be woken nor
/// read the inbox. Two users with the same name count as the same owner, even if their realms differ.
pub(crate) fn replace(
    txn: &mut Txn<'_>,
    app: AppId,
    id: &TerminalId,
    owner: Option<Owner>,
) -> Result<Applied, StoreError> {
    let before = txn.read::<OwnerRow>(&keys::owner(app, id))?.map(|row| row.owner);
    let keeps_access = match (&before, &owner) {
        (_, Some(Owner::Shared)) => true,
        (Some(Owner::User { name: old, .. }), Some(Owner::User { name: new, .. })) => old == new,
        _ => before == owner,
    };
    if !keeps_access && let Some(no) = numbers::find(txn, app, id)? {
        wake_address::forget(txn, app, no)?;
    }
    Ok(set(txn, app, id, owner))
}

pub(crate) fn set(txn: &mut Txn<'_>, app: AppId, id: &TerminalId, owner: Option<Owner>) -> Applied {
    match owner {
        Some(owner) => txn.put(keys::owner(app, id), &OwnerRow { owner, unused_at_ms: None }),
        None => txn.delete(keys::owner(app, id)),
    }
    Applied::Done
}

fn is_registered(txn: &Txn<'_>, app: AppId, id: &TerminalId) -> Result<bool, StoreError> {
    Ok(numbers::find(txn, app, id)?.is_some_and(|no| no.is_registered()))
}
