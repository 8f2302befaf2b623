//! Imports terminals, sessions and retained messages from another broker.
//!
//! Retained messages that already exist here, and sessions that have had a connection, count as newer and are not
//! overwritten.

use cluster_proto::{
    AppId, Message, TerminalId,
    command::{ImportedSession, NewTerminal},
};

use super::terminals;
use crate::{
    Applied, Tables, retained,
    session::imported,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
};

impl Tables {
    pub fn retains(&self, app: AppId, topic: &str) -> bool {
        self.query(|view| Ok(view.get(&keys::retained(app, topic))?.is_some()))
    }
}

pub(crate) fn import(
    txn: &mut Txn<'_>,
    app: AppId,
    all: Vec<(TerminalId, Option<ImportedSession>)>,
    messages: &[(Message, Option<u64>)],
) -> Result<Applied, StoreError> {
    let mut new = Vec::new();
    for (id, _) in &all {
        // Skip a client that has a session here. Registering would end a session under a temporary number.
        if imported::session_number(txn, app, id)?.is_none() {
            new.push(NewTerminal { id: id.clone(), tags: None, alias: None });
        }
    }
    if let refused @ Applied::Refused(_) = terminals::register(txn, app, &new)? {
        return Ok(refused);
    }
    let (mut changed, mut full) = (0, 0);
    for (id, session) in all {
        if let Some(session) = session {
            imported::put(txn, app, id, &session)?;
            changed += 1;
        }
    }
    for (message, ttl_ms) in messages {
        if txn.get(&keys::retained(app, &message.topic))?.is_none() {
            match retained::retain(txn, message, *ttl_ms)? {
                Applied::Refused(_) => full += 1,
                _ => changed += 1,
            }
        }
    }
    Ok(Applied::Changed { changed, full, next: None })
}
