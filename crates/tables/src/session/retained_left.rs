//! Stores which retained messages a persistent session has not been sent yet, so that its next connection continues
//! with them.

use cluster_proto::{
    Feature, TerminalNo,
    link::{Origin, RetainedLeft, RetainedRest},
};

use crate::{
    Applied, Tables, session,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

impl Tables {
    /// Returns, by filter, the retained messages that a terminal's session has not been sent yet.
    pub fn retained_left(&self, no: TerminalNo) -> Vec<RetainedRest> {
        self.query(|view| Ok(read(view, &keys::retained_left(no))?.unwrap_or_default()))
    }
}

/// Stores which retained messages a session has not been sent yet. Does nothing unless the session is persistent and
/// the reporting connection holds it, or held it last.
pub(crate) fn record(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    left: &RetainedLeft,
) -> Result<Applied, StoreError> {
    let Some(origin) = origin else { return Ok(Applied::Done) };
    if session::held(txn, left.no, origin, left.bind_no)?.is_some_and(|row| row.expiry_s > 0) {
        match left.rest.is_empty() {
            true => clear(txn, left.no)?,
            false => txn.put(keys::retained_left(left.no), &left.rest),
        }
    }
    Ok(Applied::Done)
}

pub(super) fn clear(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    if txn.has(Feature::RetainedResume) && txn.get(&keys::retained_left(no))?.is_some() {
        txn.delete(keys::retained_left(no));
    }
    Ok(())
}
