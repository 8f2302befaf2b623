//! Logs a user out of a terminal, for `terminal logout` or when a login changes the terminal's alias.

use cluster_proto::{PushId, TerminalNo};

use crate::{
    Applied,
    push::log_out,
    session::exchanges,
    storage::{error::StoreError, txn::Txn},
};

/// Settles these pushes for the terminal, and ends their QoS 2 exchanges so that none is sent again. Each push comes with
/// whether it may be in flight.
pub(crate) fn apply(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    pushes: &[(PushId, bool)],
) -> Result<Applied, StoreError> {
    let taken = log_out::take(txn, no, pushes)?;
    exchanges::end_taken(txn, no, pushes)?;
    Ok(taken)
}
