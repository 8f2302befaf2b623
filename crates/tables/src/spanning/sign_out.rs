//! Removes what a user leaves behind on a terminal: pending pushes, the session and access.

use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo, TerminalSet,
    rows::{Cause, TerminalRow},
    sign_in::SignInRow,
};

use crate::{
    Effect,
    push::{cut_off, log_out},
    session::ending,
    storage::{error::StoreError, keys, txn::Txn},
    terminal::{connected, departures, revocations::credential_date, sign_ins, wake_address},
};

/// Stops these terminals' pending pushes, selected as in `cut_off_pushes`, and returns how many of those were settled
/// at once. Then ends their sessions without publishing the wills.
pub(super) fn end_deliveries(
    txn: &mut Txn<'_>,
    app: AppId,
    nos: &[TerminalNo],
    everything: bool,
) -> Result<u64, StoreError> {
    // Stop the pushes first, because ending a session deletes its record of which pushes were handed out.
    if txn.has(Feature::DeferredWork) {
        let taken = cut_off_pushes(txn, app, nos, everything)?;
        ending::end_discarding_wills(txn, nos)?;
        return Ok(taken);
    }
    let mut taken = 0;
    for no in nos {
        taken += log_out::take_pending(txn, *no, everything)?;
        ending::end_discarding_wills(txn, &[*no])?;
    }
    Ok(taken)
}

/// Stops these terminals' pending pushes, except unreleased ones to `all`. Without `everything`, stops only those that
/// select them by alias or through `users`. Returns how many were settled at once, and defers the rest. Needs level 9.
pub(super) fn cut_off_pushes(
    txn: &mut Txn<'_>,
    app: AppId,
    nos: &[TerminalNo],
    everything: bool,
) -> Result<u64, StoreError> {
    let terminals: TerminalSet = nos.iter().copied().collect();
    departures::record(txn, app, &terminals, everything)?;
    let open = connected::among(txn, &terminals)?;
    cut_off::record(txn, app, terminals, open, Cause::SignedOut { everything })
}

/// Revokes a terminal's credentials and has its connection closed. Also removes its wake address and inbox secret,
/// unless the address is native.
pub(super) fn end_access(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    let Some(TerminalRow { app, id, attributes, .. }) = txn.read(&keys::terminal(no))? else { return Ok(()) };
    let row = sign_ins::row(txn, no)?;
    let issued_until = credential_date(txn, app, &id, &row)?;
    let before = txn.read::<u64>(&keys::revoked(app, &id))?.unwrap_or(0);
    let device_revoked_until = row.device_revoked_until.or(Some(before));
    txn.put(keys::revoked(app, &id), &issued_until);
    txn.put(keys::has_sign_outs(app), &());
    let is_signed_out = attributes.alias.is_none();
    txn.put(keys::sign_in(no), &SignInRow { issued_at: None, is_signed_out, device_revoked_until, ..row });
    wake_address::forget_user(txn, app, no)?;
    close_connection(txn.effects, (app, id));
    Ok(())
}

/// Adds the hint that closes a terminal's connection. It is inserted before any `AttributesChanged` hints at
/// the end of `effects`. If those came first, the old connection would get the next user's topics.
fn close_connection(effects: &mut Vec<Effect>, terminal: (AppId, TerminalId)) {
    let at =
        effects.iter().rposition(|it| !matches!(it, Effect::AttributesChanged(_))).map_or(0, |at| at + 1);
    match effects[..at].last_mut() {
        Some(Effect::SignedOut(terminals)) => terminals.push(terminal),
        _ => effects.insert(at, Effect::SignedOut(vec![terminal])),
    }
}
