//! Ends the session that a client has under a temporary number when the client is registered. A session cannot change
//! its number, because the stored pushes name it.
//!
//! From level 9, the leader closes the session's connection, and the will is kept until the end of that connection is
//! logged.

use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo, Will,
    command::Holder,
    login::OwnRules,
    rows::{SessionRow, WillState},
};

use super::{ending, will_rules, wills};
use crate::{
    session,
    storage::{error::StoreError, keys, txn::Txn},
    terminal::numbers,
};

/// What remains of a session under a temporary number after registration has ended it: the number and the will.
#[derive(Default)]
pub(crate) struct Ended {
    /// The temporary number, if it had a session.
    pub(crate) former: Option<TerminalNo>,
    will: Option<(Holder, Will, Option<OwnRules>)>,
}

/// Ends the session that a client has under its temporary number, if any. Must be called before the id gets its
/// permanent number.
pub(crate) fn end(txn: &mut Txn<'_>, app: AppId, id: &TerminalId) -> Result<Ended, StoreError> {
    let Some(no) = numbers::find(txn, app, id)? else { return Ok(Ended::default()) };
    let Some(row) = txn.read::<SessionRow>(&keys::session(no))? else { return Ok(Ended::default()) };
    if !txn.has(Feature::LiveRegistration) || row.detached_at_ms.is_some() {
        return ending::end(txn, &[no]).map(|()| Ended { former: Some(no), will: None });
    }
    let mut ended = Ended { former: Some(no), will: None };
    if row.will == WillState::Held {
        let SessionRow { edge, incarnation, bind_no, .. } = row;
        let holder = Holder { app, terminal: id.clone(), edge, incarnation, bind_no };
        let rules = txn.read(&keys::will_rules(no))?;
        ended.will = txn.read(&keys::will(no))?.map(|will| (holder, will, rules));
    }
    ending::end_discarding_wills(txn, &[no])?;
    Ok(ended)
}

impl Ended {
    /// Stores the will, if any, under the new number, in a session that ends with the connection.
    pub(crate) fn keep_will(self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        let Some((holder, will, rules)) = self.will else { return Ok(()) };
        let (no, mut row) = session::create(txn, &holder, 0)?;
        wills::set(txn, no, &mut row, Some(&will))?;
        txn.put(keys::session(no), &row);
        if let Some(rules) = rules {
            will_rules::set(txn, no, &rules);
        }
        // If the edge is dead, end the new session now. The deferred work that ends the edge's sessions knows only the
        // old number.
        if crate::cluster::edges::is_dead(txn, holder.edge, holder.incarnation)? {
            ending::end(txn, &[no])?;
        }
        Ok(())
    }
}
