//! Creates sessions that have never had a connection, for imports from other brokers and for bridges.

use cluster_proto::{
    AppId, Incarnation, NodeId, TerminalId, TerminalNo,
    command::{Holder, ImportedSession},
    limits::subscriptions_per_session_max,
    rows::SessionRow,
};

use crate::{
    Applied,
    session::{self, ExistingSession},
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    subscription,
    terminal::numbers,
};

/// Returns the number of a terminal, if it has a session.
pub(crate) fn session_number(
    txn: &Txn<'_>,
    app: AppId,
    terminal: &TerminalId,
) -> Result<Option<TerminalNo>, StoreError> {
    let Some(no) = numbers::find(txn, app, terminal)? else { return Ok(None) };
    Ok(txn.get(&keys::session(no))?.map(|_| no))
}

/// The `edge` of a session that has never had a connection. No node has this id.
pub(super) const NOWHERE: NodeId = NodeId(0);

impl session::SessionRecord {
    /// Returns whether the session was created for an import or a bridge, and has never had a connection.
    pub fn is_imported(&self) -> bool {
        self.edge == NOWHERE
    }
}

/// Stores a detached session with the imported subscriptions. A session that a connection has held is left unchanged.
pub(crate) fn put(
    txn: &mut Txn<'_>,
    app: AppId,
    terminal: TerminalId,
    imported: &ImportedSession,
) -> Result<(), StoreError> {
    let nobody = Holder { app, terminal, edge: NOWHERE, incarnation: Incarnation(0), bind_no: 0 };
    let (no, mut row) = match session::find(txn, &nobody)? {
        Ok(ExistingSession { no: Some(no), row: Some(row), is_own: true }) => (no, row),
        Ok(ExistingSession { row: None, .. }) => session::create(txn, &nobody, imported.expiry_s)?,
        _ => return Ok(()),
    };
    // The session may be the partly removed remnant of an earlier import. It is reused, so its removal stops.
    if txn.get(&keys::remnant_cursor(no))?.is_some() {
        txn.delete(keys::remnant_cursor(no));
    }
    for wanted in imported.subscriptions.iter().filter(|wanted| subscription::is_valid(&wanted.filter)) {
        if (row.subscriptions as usize) < subscriptions_per_session_max(txn.level()) {
            row.subscriptions += u32::from(subscription::insert(txn, app, no, wanted)?);
        }
    }
    session::detach(txn, no, &mut row, imported.expiry_s)
}

pub(crate) fn resubscribe(
    txn: &mut Txn<'_>,
    app: AppId,
    terminals: &[TerminalId],
) -> Result<Applied, StoreError> {
    for terminal in terminals {
        if let Some(no) = numbers::find(txn, app, terminal)?
            && txn.read::<SessionRow>(&keys::session(no))?.is_some_and(|row| row.edge == NOWHERE)
        {
            txn.put(keys::resubscribe(no), &());
        }
    }
    Ok(Applied::Done)
}

/// Removes the flag with which [`resubscribe`] requests Session Present 0, and returns whether the session had it.
pub(super) fn take_resubscribe(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    row: &SessionRow,
) -> Result<bool, StoreError> {
    let is_marked = row.edge == NOWHERE && txn.get(&keys::resubscribe(no))?.is_some();
    if is_marked {
        txn.delete(keys::resubscribe(no));
    }
    Ok(is_marked)
}
