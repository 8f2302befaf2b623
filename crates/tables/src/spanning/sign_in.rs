//! Changes who is signed in on a terminal.
//!
//! A change is one command. So a push for the previous user either selects the terminal before the change and is
//! settled by it, or does not select the terminal at all.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, TerminalId, TerminalNo,
    command::NewTerminal,
    limits::TAGS_MAX,
    owner::Owner,
    rows::{Attributes, TerminalRow},
    sign_in::{SignIn, SignInChange, SignInRow, SignOut},
};

use super::{
    sign_out::{end_access, end_deliveries},
    terminals,
};
use crate::{
    Applied, Refusal,
    app::{self, alias_change},
    audience,
    push::release,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    terminal::{numbers, overlay, owners, profile, registry, revocations::credential_date, sign_ins},
};

/// The time of a request is capped at this far ahead of the entry's time. Otherwise one caller with a fast
/// clock could make the later calls of others count as outdated for a long time. Apply depends on this.
const CLOCK_AHEAD_MAX_MS: u64 = 10_000;

pub(crate) fn change(txn: &mut Txn<'_>, change: SignInChange) -> Result<Applied, StoreError> {
    match change {
        SignInChange::In(request) => sign_in(txn, &request),
        SignInChange::Out(request) => sign_out(txn, &request),
        SignInChange::Renew { app, terminal, user } => renew(txn, app, &terminal, &user),
        SignInChange::SetAliasChange { app, logs_out } => alias_change::set(txn, app, logs_out),
    }
}

/// Called after each command. Signs the previous user out of each terminal whose alias changed, if the app asks for
/// that. Also tries to release the pushes that waited for a user who now has a device.
#[inline]
pub(crate) fn finish_command(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    // All terminals in `users_left` have the same app, because a command changes the terminals of only one.
    if let Some(&(app, _)) = txn.users_left.first() {
        let nos: Vec<_> = txn.users_left.drain(..).rev().map(|(_, no)| no).collect();
        end_deliveries(txn, app, &nos, true)?;
        nos.into_iter().try_for_each(|no| end_access(txn, no))?;
    }
    if txn.users_found.is_empty() {
        return Ok(());
    }
    let in_order: BTreeSet<_> = txn.users_found.drain(..).collect();
    in_order.into_iter().try_for_each(|push| release::advance_waiting(txn, push, audience::late))
}

fn sign_in(txn: &mut Txn<'_>, request: &SignIn) -> Result<Applied, StoreError> {
    let SignIn { app, ref terminal, ref user, .. } = *request;
    let known = registered(txn, app, terminal)?;
    let tags = match check(txn, request, known.as_ref())? {
        Ok(tags) => tags,
        Err(refusal) => return Ok(Applied::Refused(refusal)),
    };
    let new = NewTerminal { id: terminal.clone(), tags: Some(tags), alias: Some(user.clone()) };
    let no = match terminals::register(txn, app, std::slice::from_ref(&new))? {
        Applied::Registered { nos, .. } if nos.len() == 1 => nos[0],
        refused => return Ok(refused),
    };
    let (previous, taken) = match known.filter(|(_, before)| before.alias.as_ref() != Some(user)) {
        Some((_, before)) => (before.alias, start_afresh(txn, app, no)?),
        None => (None, 0),
    };
    profile::change(txn, app, no, &request.profile)?;
    owners::add(txn, app, vec![(terminal.clone(), Owner::Proven)])?;

    let mut row = sign_ins::row(txn, no)?;
    let is_personal = |key: &String| row.tag_keys.contains(key) || has_key(&request.tags, key);
    row.tag_keys = new.tags.into_iter().flatten().map(|(key, _)| key).filter(is_personal).collect();
    row.tag_keys.dedup();
    let issued_at = credential_date(txn, app, terminal, &row)?;
    record(txn, no, SignInRow { issued_at: Some(issued_at), ..row }, request.requested_at_ms);
    Ok(Applied::SignedIn { no, issued_at, previous, taken })
}

type Tags = Vec<(String, String)>;

/// Checks that a sign-in is allowed, and returns the tags that the terminal will have after it.
fn check(
    txn: &Txn<'_>,
    request: &SignIn,
    known: Option<&(TerminalNo, Attributes)>,
) -> Result<Result<Tags, Refusal>, StoreError> {
    let mut tags: BTreeSet<_> = request.tags.iter().cloned().collect();
    if let Some((no, before)) = known {
        let is_same_user = before.alias.as_ref() == Some(&request.user);
        if !is_same_user && is_outdated(&sign_ins::row(txn, *no)?, request.requested_at_ms) {
            return Ok(Err(Refusal::SignInOutdated));
        }
        let inherited = sign_ins::inherited(txn, *no, before, Some(&request.user))?.tags;
        tags.extend(inherited.into_iter().filter(|(key, _)| !has_key(&request.tags, key)));
    }
    if tags.len() > TAGS_MAX {
        return Ok(Err(Refusal::TooManyTags));
    }
    Ok(profile::check(txn, request.app, [&request.profile])?.map(|()| tags.into_iter().collect()))
}

fn sign_out(txn: &mut Txn<'_>, request: &SignOut) -> Result<Applied, StoreError> {
    let Some((no, before)) = registered(txn, request.app, &request.terminal)? else {
        return Ok(Applied::Done);
    };
    if request.user.is_some() && before.alias.is_some() && request.user != before.alias {
        return Ok(Applied::Done);
    }
    let row = sign_ins::row(txn, no)?;
    if request.user.is_some() && row.is_signed_out {
        // Nobody is signed in, but record the time anyway. This sign-out may have overtaken the sign-in that
        // it ends, and that sign-in must then be refused as outdated.
        record(txn, no, row, request.requested_at_ms);
        return Ok(Applied::Done);
    }
    if is_outdated(&row, request.requested_at_ms) {
        return Ok(Applied::Refused(Refusal::SignInOutdated));
    }
    record(txn, no, row, request.requested_at_ms);
    registry::clear_alias(txn, request.app, no, None)?;
    Ok(Applied::SignedOut { taken: start_afresh(txn, request.app, no)? })
}

fn renew(txn: &mut Txn<'_>, app: AppId, id: &TerminalId, user: &str) -> Result<Applied, StoreError> {
    let Some((no, _)) = registered(txn, app, id)?.filter(|(_, it)| it.alias.as_deref() == Some(user)) else {
        return Ok(Applied::Refused(Refusal::NotSignedIn));
    };
    let row = sign_ins::row(txn, no)?;
    // A stolen device that was revoked must not regain access by renewing its credential.
    let revoked_until = txn.read::<u64>(&keys::revoked(app, id))?;
    if row.device_revoked_until.is_none() && revoked_until.is_some() && row.issued_at <= revoked_until {
        return Ok(Applied::Refused(Refusal::NotSignedIn));
    }
    let issued_at = credential_date(txn, app, id, &row)?;
    record(txn, no, SignInRow { issued_at: Some(issued_at), ..row }, None);
    Ok(Applied::SignedIn { no, issued_at, previous: None, taken: 0 })
}

/// Ends the deliveries and the access of a terminal after a sign-in or sign-out, and returns how many pushes were
/// settled at once. A terminal that has had no earlier user and no sign-out keeps its quiet hours and its pushes by tag
/// or id, because a first sign-in is taken to come from the person who already used it.
fn start_afresh(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<u64, StoreError> {
    // Keep `finish_command` from signing the terminal out again, which would revoke the new credential.
    txn.users_left.clear();
    let had_user = txn.get(&keys::logged_out_at(no))?.is_some();
    if had_user {
        sign_ins::forget_quiet_hours(txn, app, no)?;
    }
    let taken = end_deliveries(txn, app, &[no], had_user)?;
    end_access(txn, no)?;
    Ok(taken)
}

fn registered(
    txn: &Txn<'_>,
    app: AppId,
    id: &TerminalId,
) -> Result<Option<(TerminalNo, Attributes)>, StoreError> {
    match numbers::find(txn, app, id)? {
        Some(no) if no.is_registered() && app::exists(txn, app)? => {
            let row = txn.read::<TerminalRow>(&keys::terminal(no))?;
            row.map(|row| Ok((no, overlay::own(txn, no, &row.attributes)?))).transpose()
        }
        _ => Ok(None),
    }
}

fn is_outdated(row: &SignInRow, requested_at_ms: Option<u64>) -> bool {
    requested_at_ms.is_some() && requested_at_ms < row.requested_at_ms
}

fn record(txn: &mut Txn<'_>, no: TerminalNo, row: SignInRow, requested_at_ms: Option<u64>) {
    let latest_ms = txn.true_ms().saturating_add(CLOCK_AHEAD_MAX_MS);
    let requested_at_ms = requested_at_ms.map(|at_ms| at_ms.min(latest_ms)).max(row.requested_at_ms);
    txn.put(keys::sign_in(no), &SignInRow { requested_at_ms, ..row });
}

fn has_key(tags: &[(String, String)], key: &str) -> bool {
    tags.iter().any(|(given, _)| given == key)
}
