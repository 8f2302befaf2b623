//! Stores the last connection and the last refused connection attempt of each registered terminal.

use cluster_proto::{
    TerminalNo,
    last_connection::{LastConnection, Merge as _},
    rows::TerminalRow,
};

use crate::{
    Applied, Tables,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns a terminal's last connection and last refused attempt. The result is empty if nothing is recorded.
    pub fn last_connection(&self, no: TerminalNo) -> LastConnection {
        self.query(|view| read::<LastConnection>(view, &keys::last_connection(no))).unwrap_or_default()
    }
}

pub(crate) fn record(
    txn: &mut Txn<'_>,
    all: Vec<(TerminalNo, LastConnection)>,
) -> Result<Applied, StoreError> {
    for (no, news) in all.into_iter().filter(|(no, _)| no.is_registered()) {
        let key = keys::last_connection(no);
        // Deleting a terminal removes this row, so the terminal's existence needs checking only if the row is missing.
        let mut row = match txn.read::<LastConnection>(&key)? {
            Some(row) => row,
            None if txn.read::<TerminalRow>(&keys::terminal(no))?.is_some() => LastConnection::default(),
            None => continue,
        };
        row.merge(news);
        txn.put(key, &row);
    }
    Ok(Applied::Done)
}
