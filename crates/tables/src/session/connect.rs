//! Opens or resumes a session when a terminal connects, and detaches or ends it when the connection closes.
//!
//! A CONNECT may be proposed twice around a leader change, so opening a session must be idempotent. From level 9, a
//! CONNECT does not replace a connection that has a will until the end of that connection, or of its edge, is logged.

use cluster_proto::{
    Feature, TerminalNo,
    command::{Holder, OpenSession},
    link::{Unacknowledged, WillFate},
    login::OwnRules,
    rows::SessionRow,
};

use super::{ExistingSession, answers, ending, exchanges, imported, will_rules, wills};
use crate::{
    Applied, deferred, session,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
};

/// How many subscriptions and exchanges the fixed weight of a CONNECT pays for. Further ones are charged to
/// the budget. Apply depends on this.
const ROWS_IN_WEIGHT: usize = 32;

pub(crate) fn open(txn: &mut Txn<'_>, open: &OpenSession) -> Result<Applied, StoreError> {
    let found = match session::find(txn, &open.holder)? {
        Ok(found) => found,
        Err(refusal) => return Ok(Applied::Refused(refusal)),
    };
    match found {
        ExistingSession { row: Some(row), .. }
            if txn.has(Feature::OrderedSessionEnd)
                && session::holds_earlier_will(txn, &row, &open.holder)? =>
        {
            Ok(Applied::Unfinished)
        }
        ExistingSession { no: Some(no), row: Some(row), is_own }
            if (if is_own { row.present } else { resumes(txn, open, &row) }) && must_wait(txn, no, &row)? =>
        {
            Ok(Applied::Unfinished)
        }
        // The same CONNECT again: a proposal may be repeated around a leader change.
        ExistingSession { no: Some(no), row: Some(row), is_own: true } => attach(txn, no, row, open, true),
        ExistingSession { no: Some(no), row: Some(mut row), .. } if resumes(txn, open, &row) => {
            row.present = !imported::take_resubscribe(txn, no, &row)?;
            let will = wills::replaced(txn, no, &mut row)?;
            let answer = attach(txn, no, row, open, false)?;
            wills::publish(txn, will)?;
            Ok(answer)
        }
        ExistingSession { no, row, .. } => {
            // The old session is not resumed: the start is clean, or the session has expired or is not persistent.
            if let Some(no) = no.filter(|_| row.is_some()) {
                ending::end(txn, &[no])?;
                if txn.get(&keys::session(no))?.is_some() {
                    return Ok(Applied::Unfinished);
                }
            }
            if open.expiry_s == 0 && open.will.is_none() {
                return Ok(answers::no_session(txn, no));
            }
            let (no, mut row) = session::create(txn, &open.holder, open.expiry_s)?;
            wills::set(txn, no, &mut row, open.will.as_ref())?;
            txn.put(keys::session(no), &row);
            Ok(answers::changed(txn, no, &row))
        }
    }
}

/// Returns whether a CONNECT resumes the session of an earlier connection. From level 9 it checks the expiry itself,
/// because the leader removes an expired session only at its next tick or later.
fn resumes(txn: &Txn<'_>, open: &OpenSession, row: &SessionRow) -> bool {
    let has_expired =
        txn.has(Feature::OrderedSessionEnd) && row.ends_at_ms().is_some_and(|at_ms| at_ms <= txn.now_ms());
    !open.clean_start && row.expiry_s > 0 && !has_expired
}

/// Returns whether resuming a session must wait for a later entry. A large session waits if the budget is
/// spent. Any session waits for a deferred cut-off of its terminal, because it could otherwise resend pushes
/// of the previous user.
fn must_wait(txn: &Txn<'_>, no: TerminalNo, row: &SessionRow) -> Result<bool, StoreError> {
    let is_large = row.subscriptions as usize > ROWS_IN_WEIGHT;
    Ok((is_large && txn.budget.is_spent()) || deferred::is_cut_off(txn, &txn.agreed, no)?)
}

pub(crate) fn open_with_rules(
    txn: &mut Txn<'_>,
    request: &OpenSession,
    own_rules: &OwnRules,
) -> Result<Applied, StoreError> {
    let applied = open(txn, request)?;
    if let (Applied::Session { no: Some(no), .. }, Some(_)) = (&applied, &request.will) {
        will_rules::set(txn, *no, own_rules);
    }
    Ok(applied)
}

/// Attaches the connection to an existing session. `is_own` means that this CONNECT was applied before.
fn attach(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    mut row: SessionRow,
    open: &OpenSession,
    is_own: bool,
) -> Result<Applied, StoreError> {
    wills::set(txn, no, &mut row, open.will.as_ref())?;
    session::resume(txn, no, &mut row, &open.holder, open.expiry_s)?;
    if let Some(unacknowledged) = open.unacknowledged.as_deref().filter(|_| row.present) {
        exchanges::replace_unacknowledged(txn, no, unacknowledged, is_own)?;
    }
    let mut opened = answers::opened(txn, no, &row)?;
    if let Applied::Session { subscriptions, outbound, inbound, .. } = &mut opened
        && txn.has(Feature::BoundedSessionEnd)
    {
        if !is_own && txn.has(Feature::RetainedRedelivery) {
            exchanges::resume_retained(txn, no, outbound)?;
        }
        txn.budget
            .charge((subscriptions.len() + outbound.len() + inbound.len()).saturating_sub(ROWS_IN_WEIGHT));
        exchanges::end_recalled(txn, no, outbound)?;
    }
    Ok(opened)
}

pub(crate) fn detach(
    txn: &mut Txn<'_>,
    holder: &Holder,
    expiry_s: u32,
    will: WillFate,
    unacknowledged: Option<Vec<Unacknowledged>>,
) -> Result<Applied, StoreError> {
    // A newer connection may hold the session by now, and then the end of the older one is ignored.
    let Ok(ExistingSession { no: Some(no), row: Some(mut row), is_own: true }) = session::find(txn, holder)?
    else {
        return Ok(Applied::Done);
    };
    if row.detached_at_ms.is_none() && will == WillFate::Discard {
        wills::discard(txn, no, &mut row)?;
        txn.put(keys::session(no), &row);
    }
    if expiry_s == 0 {
        ending::end(txn, &[no])?;
    } else if row.detached_at_ms.is_none() {
        let will = wills::lost(txn, no, &mut row, (txn.now_ms(), expiry_s), true)?;
        if let Some(unacknowledged) = unacknowledged {
            exchanges::replace_unacknowledged(txn, no, &unacknowledged, false)?;
        }
        session::detach(txn, no, &mut row, expiry_s)?;
        wills::publish(txn, will)?;
    }
    Ok(Applied::Done)
}
