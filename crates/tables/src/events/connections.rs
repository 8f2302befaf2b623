//! Writes connect and disconnect events.
//!
//! While an app records them, a terminal's connects and disconnects must alternate in the stream, whichever edges
//! report them and however late. So a connection is remembered from its connect event to its disconnect event.

use cluster_proto::{
    AppId, Incarnation, NodeId, TerminalId,
    event::{End, LostUpto, OpenConnection, What, Witnessed},
    link::Origin,
};

use super::stream;
use crate::{
    Applied, Tables,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

impl Tables {
    /// Returns the terminal's connection that has a connect event, but no disconnect event yet.
    pub fn open_connection(&self, app: AppId, terminal: &TerminalId) -> Option<OpenConnection> {
        self.query(|view| match view.agreed.choices_changed {
            0 => Ok(None),
            _ => read(view, &keys::open_connection(app, terminal)),
        })
    }

    /// Returns whether a lost edge may still have connections that need a disconnect event.
    pub fn lost_connections_due(&self) -> bool {
        self.query(|view| view.any(&keys::lost_incarnations(), keys::prefix_end(&keys::lost_incarnations())))
    }
}

pub(crate) fn record(
    txn: &mut Txn<'_>,
    origin: &Origin,
    terminal: TerminalId,
    seen: Witnessed,
) -> Result<Applied, StoreError> {
    let Origin { edge, incarnation, .. } = *origin;
    match seen {
        Witnessed::Published(message) => {
            stream::append(txn, message.app, terminal, edge, What::Published(message))?;
        }
        Witnessed::Connected { app, epoch, arrival } => {
            match txn.read::<OpenConnection>(&keys::open_connection(app, &terminal))? {
                // This connection or a later one is already recorded.
                Some(open) if open.epoch >= epoch => return Ok(Applied::Done),
                Some(open) => {
                    let is_lost = txn.get(&keys::lost_incarnation(open.edge, open.incarnation))?.is_some();
                    close(txn, app, terminal.clone(), open, unwitnessed(is_lost))?;
                }
                None => {}
            }
            txn.put(keys::open_connection(app, &terminal), &OpenConnection { epoch, edge, incarnation });
            txn.put(keys::open_at(edge, incarnation, app, &terminal), &());
            stream::append(txn, app, terminal, edge, What::Connected(arrival))?;
        }
        Witnessed::Disconnected { app, epoch, end } => {
            match (txn.read::<OpenConnection>(&keys::open_connection(app, &terminal))?, epoch) {
                (Some(open), Some(epoch)) if open.epoch == epoch => close(txn, app, terminal, open, end)?,
                (None, None) => stream::append(txn, app, terminal, edge, What::Disconnected(end))?,
                // Write no event: this connection is already closed or forgotten, or another one is open.
                _ => {}
            }
        }
    }
    Ok(Applied::Done)
}

/// Forgets a terminal's connection, so that its end is not recorded.
pub(crate) fn forget(txn: &mut Txn<'_>, app: AppId, terminal: &TerminalId) -> Result<(), StoreError> {
    if let Some(open) = txn.read::<OpenConnection>(&keys::open_connection(app, terminal))? {
        txn.delete(keys::open_connection(app, terminal));
        txn.delete(keys::open_at(open.edge, open.incarnation, app, terminal));
    }
    Ok(())
}

/// Returns the reason for the end of a connection that its edge has not reported: a lost edge, or else a takeover.
fn unwitnessed(is_lost: bool) -> End {
    End { reason: if is_lost { "edge-lost" } else { "taken-over" }.to_owned(), code: 0 }
}

fn close(
    txn: &mut Txn<'_>,
    app: AppId,
    terminal: TerminalId,
    open: OpenConnection,
    end: End,
) -> Result<(), StoreError> {
    txn.delete(keys::open_connection(app, &terminal));
    txn.delete(keys::open_at(open.edge, open.incarnation, app, &terminal));
    stream::append(txn, app, terminal, open.edge, What::Disconnected(end))
}

/// Records that an incarnation of an edge is dead. It may have had a million connections, so [`end_lost`] writes their
/// disconnect events in steps.
pub(crate) fn lose(txn: &mut Txn<'_>, edge: NodeId, incarnation: Incarnation) -> Result<(), StoreError> {
    if !txn.keys(&keys::all_open_at(edge, incarnation), 1)?.is_empty() {
        txn.put(keys::lost_incarnation(edge, incarnation), &LostUpto::default());
    }
    Ok(())
}

/// Writes the disconnect events for at most `limit` connections of one lost edge.
pub(crate) fn end_lost(txn: &mut Txn<'_>, limit: u32) -> Result<Applied, StoreError> {
    let Some(key) = txn.keys(&keys::lost_incarnations(), 1)?.pop() else { return Ok(Applied::Done) };
    let (edge, incarnation) =
        keys::incarnation_of(&key).ok_or_else(|| StoreError::damaged("lost edge", &key))?;
    let all = keys::all_open_at(edge, incarnation);
    // Continue after the last connection that was closed, to skip the tombstones before it.
    let LostUpto(upto) = txn.read(&key)?.unwrap_or_default();
    let from = upto.map_or_else(|| all.clone(), |(app, id)| keys::open_at(edge, incarnation, app, &id));
    let mut lost = Vec::new();
    txn.scan(&from, keys::prefix_end(&all), &mut |key, _| {
        lost.push(keys::terminal_open_at(key).ok_or_else(|| StoreError::damaged("open connection", key))?);
        Ok(lost.len() < limit as usize)
    })?;
    match lost.last().filter(|_| lost.len() >= limit as usize) {
        Some(last) => txn.put(key, &LostUpto(Some(last.clone()))),
        None => txn.delete(key),
    }
    for (app, terminal) in lost {
        let key = keys::open_connection(app, &terminal);
        let open = txn.read(&key)?.ok_or_else(|| StoreError::damaged("open connection", &key))?;
        close(txn, app, terminal, open, unwitnessed(true))?;
    }
    Ok(Applied::Done)
}
