//! Removes what a user leaves behind on a terminal, in the command that ends their alias.

use cluster_proto::{
    AppId, Level, TerminalId, TerminalNo, TerminalSet,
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

/// Takes the pending pushes of an app's terminals, all or those to an alias, and ends their sessions without the wills.
/// Returns how many pushes were taken at once.
pub(super) fn end_deliveries(
    txn: &mut Txn<'_>,
    app: AppId,
    nos: &[TerminalNo],
    everything: bool,
) -> Result<u64, StoreError> {
    // The pushes come first, because a session records which of them were handed out.
    if txn.level() >= Level::V0_4 {
        let taken = cut_off_pushes(txn, app, nos, everything)?;
        ending::end_in_silence(txn, nos)?;
        return Ok(taken);
    }
    let mut taken = 0;
    for no in nos {
        taken += log_out::take_pending(txn, *no, everything)?;
        ending::end_in_silence(txn, &[*no])?;
    }
    Ok(taken)
}

/// Cuts off the pushes of users who have left, from level 9 on.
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

/// Revokes the credentials and the inbox secret, removes a wake address that is not native, and has the connection closed.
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

/// The hint goes before those of the changed attributes, which would give the old connection the next user's topics.
fn close_connection(effects: &mut Vec<Effect>, terminal: (AppId, TerminalId)) {
    let at =
        effects.iter().rposition(|it| !matches!(it, Effect::AttributesChanged(_))).map_or(0, |at| at + 1);
    match effects[..at].last_mut() {
        Some(Effect::SignedOut(terminals)) => terminals.push(terminal),
        _ => effects.insert(at, Effect::SignedOut(vec![terminal])),
    }
}
