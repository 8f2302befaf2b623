//! What commands about a session are answered.

use cluster_proto::{TerminalNo, rows::SessionRow};

use super::exchanges;
use crate::{
    Applied,
    tables::{
        storage::{error::StoreError, txn::Txn},
        subscription,
    },
};

/// The answer to CONNECT where a session goes on, with all it goes on with.
pub(super) fn opened(txn: &Txn<'_>, no: TerminalNo, row: &SessionRow) -> Result<Applied, StoreError> {
    Ok(Applied::Session {
        no: Some(no),
        session: Some(row.session),
        present: row.present,
        expiry_s: row.expiry_s,
        subscriptions: subscription::list(txn, no)?,
        outbound: exchanges::outbound(txn, no)?,
        inbound: exchanges::inbound(txn, no)?,
        index: txn.head.commands,
        last_push: txn.push_id(txn.head.last_push),
    })
}

/// The answer to a change of subscriptions, and to CONNECT where a session begins.
pub(super) fn changed(txn: &Txn<'_>, no: TerminalNo, row: &SessionRow) -> Applied {
    Applied::Session {
        no: Some(no),
        session: Some(row.session),
        present: row.present,
        expiry_s: row.expiry_s,
        subscriptions: Vec::new(),
        outbound: Vec::new(),
        inbound: Vec::new(),
        index: txn.head.commands,
        last_push: txn.push_id(txn.head.last_push),
    }
}

/// The answer where there is no session. A number lent without one is of no use to anybody.
pub(super) fn no_session(txn: &Txn<'_>, no: Option<TerminalNo>) -> Applied {
    Applied::Session {
        no: no.filter(|no| no.is_registered()),
        session: None,
        present: false,
        expiry_s: 0,
        subscriptions: Vec::new(),
        outbound: Vec::new(),
        inbound: Vec::new(),
        index: txn.head.commands,
        last_push: txn.push_id(txn.head.last_push),
    }
}
