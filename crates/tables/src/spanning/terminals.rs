//! Registers, revokes and deletes terminals, and updates their sessions and pending pushes accordingly.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, DropReason, Feature, State, TerminalId, TerminalNo, TerminalSet, command::NewTerminal, rows::Cause,
};
use roaring::RoaringBitmap;

use crate::{
    Applied, Effect, Refusal, app,
    effect::NewlyRegistered,
    push::{abandon, cut_off, sets::sign_outs},
    session::{ending, room, temporary, wills},
    storage::{error::StoreError, keys, txn::Txn},
    terminal::{connected, numbers, registry, sign_ins, wake_address},
};

pub(crate) fn register(
    txn: &mut Txn<'_>,
    app: AppId,
    terminals: &[NewTerminal],
) -> Result<Applied, StoreError> {
    let Some(row) = app::find(txn, app)? else { return Ok(Applied::Refused(Refusal::UnknownApp)) };
    if let Err(refusal) = registry::check_quota(txn, app, &row, terminals)? {
        return Ok(Applied::Refused(refusal));
    }
    let mut nos = Vec::with_capacity(terminals.len());
    let mut new = BTreeMap::<u16, RoaringBitmap>::new();
    let mut registered = Vec::new();
    for terminal in terminals {
        let known = numbers::find(txn, app, &terminal.id)?.filter(|no| no.is_registered());
        let no = match known {
            Some(no) => registry::update(txn, no, terminal)?,
            None => {
                let ended = temporary::end(txn, app, &terminal.id)?;
                if let Some(former) = ended.former.filter(|_| txn.has(Feature::LiveRegistration)) {
                    // Do not reuse the temporary number yet. The leader needs it to find the connection that
                    // it must close.
                    numbers::delay_reuse(txn, app, &terminal.id, former)?;
                }
                let no = registry::add(txn, app, terminal)?;
                registered.push(NewlyRegistered { id: terminal.id.clone(), no, former: ended.former });
                ended.keep_will(txn)?;
                new.entry(no.block()).or_default().insert(no.0);
                no
            }
        };
        nos.push(no);
    }
    if !registered.is_empty() && txn.has(Feature::LiveRegistration) {
        txn.effects.push(Effect::Registered(app, registered));
    }
    Ok(Applied::Registered { nos, new: registry::admit(txn, app, new)? })
}

/// Registers a terminal if it is new. A registered terminal keeps its attributes.
pub(crate) fn register_new(
    txn: &mut Txn<'_>,
    app: AppId,
    terminal: NewTerminal,
) -> Result<Applied, StoreError> {
    match numbers::find(txn, app, &terminal.id)? {
        Some(no) if no.is_registered() => Ok(Applied::Registered { nos: vec![no], new: 0 }),
        _ => register(txn, app, &[terminal]),
    }
}

/// Deletes as many of the terminals as one entry has room for, with all their state. Revokes their credentials, so
/// that an old credential is not valid for a terminal that registers the same id again.
pub(crate) fn delete(txn: &mut Txn<'_>, app: AppId, terminals: &TerminalSet) -> Result<Applied, StoreError> {
    let Some(row) = app::find(txn, app)? else { return Ok(Applied::Refused(Refusal::UnknownApp)) };
    let nos = registry::registered_of(txn, app, terminals)?;
    let (now, later) = nos.split_at(clear(txn, app, &nos)?);
    let deleted = registry::remove(txn, app, now)?;
    // Find the latest issue time that any of these credentials can have. That may be in the future, because a
    // credential that is issued in the same second as a revocation is dated one second after it.
    let mut issued_until = (txn.true_ms() / 1_000).max(row.revoked_until.saturating_add(1));
    for (_, id) in &deleted {
        let before = txn.read::<u64>(&keys::revoked(app, id))?.unwrap_or(0);
        issued_until = issued_until.max(before.saturating_add(1));
    }
    for (no, id) in &deleted {
        txn.put(keys::revoked(app, id), &issued_until);
        if txn.has(Feature::FormerNumbers) {
            txn.put(keys::former_no(app, id), no);
        }
    }
    let changed = deleted.len() as u64;
    if changed > 0 {
        txn.effects.push(Effect::Deleted { app, terminals: deleted, issued_until });
    }
    Ok(Applied::Changed { changed, full: 0, next: later.first().copied() })
}

/// Ends the sessions of registered terminals that are about to be removed, and settles their pending pushes, in steps
/// if need be. Handles as many terminals as this entry has room for, from the start of `nos`, and returns that number.
pub(super) fn clear(txn: &mut Txn<'_>, app: AppId, nos: &[TerminalNo]) -> Result<usize, StoreError> {
    if !txn.has(Feature::DeferredWork) {
        let now = &nos[..room::removable(txn, nos)?];
        return clear_at_once(txn, now).map(|()| now.len());
    }
    let len = ending::end_of_deleted(txn, nos)?;
    let deleted: TerminalSet = nos[..len].iter().copied().collect();
    let open = connected::among(txn, &deleted)?;
    cut_off::record(txn, app, deleted, open, Cause::Deleted)?;
    nos[..len].iter().try_for_each(|no| sign_outs::start_count(txn, *no, None))?;
    Ok(len)
}

/// The form of [`clear`] below level 9. Handles all of `nos`.
pub(super) fn clear_at_once(txn: &mut Txn<'_>, nos: &[TerminalNo]) -> Result<(), StoreError> {
    let set: RoaringBitmap = nos.iter().map(|no| no.0).collect();
    // Settle first, because ending the sessions would drop the pending pushes with another reason.
    abandon::all(txn, &set, State::Dropped(DropReason::TerminalDeleted))?;
    ending::end_discarding_wills(txn, nos)
}

pub(crate) fn revoke(
    txn: &mut Txn<'_>,
    app: AppId,
    terminal: Option<TerminalId>,
    issued_until: u64,
) -> Result<Applied, StoreError> {
    let Some(mut row) = app::find(txn, app)? else { return Ok(Applied::Refused(Refusal::UnknownApp)) };
    match &terminal {
        Some(id) => {
            let key = keys::revoked(app, id);
            let until = txn.read::<u64>(&key)?.unwrap_or(0).max(issued_until);
            txn.put(key, &until);
            if let Some(no) = numbers::find(txn, app, id)? {
                wake_address::forget(txn, app, no)?;
                sign_ins::revoked(txn, no)?;
            }
            if txn.has(Feature::WillOwners) {
                wills::discard_of_revoked(txn, app, id)?;
            }
        }
        None => {
            row.revoked_until = row.revoked_until.max(issued_until);
            txn.put(keys::app(app), &row);
        }
    }
    txn.effects.push(Effect::Revoked { app, terminal, issued_until });
    Ok(Applied::Done)
}
