//! Builds the `Applied::Session` results of commands that open or change a session.

use cluster_proto::{Feature, TerminalNo, limits::SUBSCRIPTIONS_PER_PAGE, rows::SessionRow};

use super::exchanges;
use crate::{
    Applied,
    storage::{error::StoreError, txn::Txn},
    subscription,
};

/// The result of a CONNECT that attaches to an existing session, with the session's state.
pub(super) fn opened(txn: &Txn<'_>, no: TerminalNo, row: &SessionRow) -> Result<Applied, StoreError> {
    let listed_max = if txn.has(Feature::DeferredWork) { SUBSCRIPTIONS_PER_PAGE } else { usize::MAX };
    Ok(Applied::Session {
        no: Some(no),
        session: Some(row.session),
        present: row.present,
        expiry_s: row.expiry_s,
        subscriptions: subscription::list(txn, no, None, listed_max)?,
        outbound: exchanges::outbound(txn, no)?,
        inbound: exchanges::inbound(txn, no)?,
        index: txn.head.commands,
        last_push: txn.push_id(txn.head.last_push),
    })
}

/// The result of a change of subscriptions, and of a CONNECT that starts a new session.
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

/// The result if there is no session. A temporary number is left out, because it is useless without a session.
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
