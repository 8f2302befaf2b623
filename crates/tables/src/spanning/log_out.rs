//! Logs a user out of a terminal, for `terminal logout` or when a login changes the terminal's alias.

use cluster_proto::{AppId, PushId, TerminalNo};
use roaring::RoaringBitmap;

use super::sign_out;
use crate::{
    Applied,
    push::{
        log_out,
        sets::{PushSets, sign_outs},
    },
    session::exchanges,
    storage::{error::StoreError, txn::Txn},
};

/// Settles these pushes for the terminal, and moves their QoS 2 exchanges on to PUBREL so that no PUBLISH is resent.
/// The flag beside each push says whether it may be in flight.
pub(crate) fn apply(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    pushes: &[(PushId, bool)],
) -> Result<Applied, StoreError> {
    let taken = log_out::take(txn, no, pushes)?;
    exchanges::end_settled(txn, no, pushes)?;
    Ok(taken)
}

/// Stops the delivery of the pending pushes that name the terminal by an alias. The terminal's session continues.
pub(super) fn personal(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    let terminal = RoaringBitmap::from([no.0]);
    let mut begun = Vec::new();
    for id in exchanges::handed_out_to(txn, no)? {
        if let Some(push) = PushSets::open(txn, id)?
            && push.is_pending(txn, no)?
        {
            begun.push(push.id);
        }
    }
    sign_out::cut_off_pushes(txn, app, &[no], false)?;
    // `cut_off_pushes` may have deferred the pushes in `begun`, and deferred work does not change QoS 2 exchanges.
    // So settle those that the logout covers now, and move their exchanges on to PUBREL.
    let mut taken = Vec::new();
    for id in begun {
        let Some(mut push) = PushSets::open(txn, id)? else { continue };
        sign_outs::settle(txn, &mut push, &terminal)?;
        taken.extend((!push.is_pending(txn, no)?).then_some((id, true)));
        push.close(txn)?;
    }
    exchanges::end_settled(txn, no, &taken)
}
