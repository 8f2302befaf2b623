//! Applies SUBSCRIBE and UNSUBSCRIBE to a session. A connection that has no stored session gets one with its first
//! subscription.

use std::collections::BTreeSet;

use cluster_proto::{
    TerminalSet, command::Holder, limits::subscriptions_per_session_max, link::Subscription,
};

use super::{ExistingSession, answers, ending};
use crate::{
    Applied, Refusal,
    push::sets::written,
    session,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    subscription,
};

pub(crate) fn add(
    txn: &mut Txn<'_>,
    holder: &Holder,
    wanted: &[Subscription],
) -> Result<Applied, StoreError> {
    let found = match session::find(txn, holder)? {
        Ok(found) => found,
        Err(refusal) => return Ok(Applied::Refused(refusal)),
    };
    if belongs_to_other_connection(&found) {
        return Ok(Applied::Refused(Refusal::Stale));
    }
    let wanted: Vec<_> = wanted.iter().filter(|wanted| subscription::is_valid(&wanted.filter)).collect();
    if count_after(txn, &found, &wanted)? > subscriptions_per_session_max(txn.level()) {
        return Ok(Applied::Refused(Refusal::TooManySubscriptions));
    }
    let (no, mut row) = match found {
        ExistingSession { no: Some(no), row: Some(row), is_own: true } => (no, row),
        ExistingSession { no, row, .. } => {
            if let Some(no) = no.filter(|_| row.is_some()) {
                // Refuse if the other connection's session is too large to end in this entry. One of the two
                // connections is already gone, and the command that records its end removes its session in steps.
                if ending::needs_steps(txn, no)? {
                    return Ok(Applied::Refused(Refusal::Stale));
                }
                ending::end_at_once(txn, no, true)?;
            }
            session::create(txn, holder, 0)?
        }
    };
    let before = row.subscriptions;
    for subscription in wanted {
        row.subscriptions += u32::from(subscription::insert(txn, holder.app, no, subscription)?);
    }
    if row.subscriptions != before {
        txn.put(keys::session(no), &row);
    }
    Ok(answers::changed(txn, no, &row))
}

pub(crate) fn remove(txn: &mut Txn<'_>, holder: &Holder, filters: &[String]) -> Result<Applied, StoreError> {
    let found = match session::find(txn, holder)? {
        Ok(found) => found,
        Err(refusal) => return Ok(Applied::Refused(refusal)),
    };
    if belongs_to_other_connection(&found) {
        return Ok(Applied::Refused(Refusal::Stale));
    }
    let ExistingSession { no: Some(no), row: Some(mut row), is_own: true } = found else {
        return Ok(answers::no_session(txn, found.no));
    };
    // A member that leaves a share may still acknowledge the pushes in flight to it ([MQTT-3.10.4-3]), so
    // record that they may have been written.
    for (push, shares) in txn.handed.take().map(|handed| handed.pushes).unwrap_or_default() {
        written::record(txn, push, &shares)?;
    }
    let mut emptied = Vec::new();
    for filter in filters {
        let removed = subscription::remove(txn, holder.app, no, filter)?;
        row.subscriptions -= u32::from(removed.was_there);
        emptied.extend(removed.emptied.map(|share| (holder.app, share)));
    }
    txn.put(keys::session(no), &row);
    ending::retire(txn, &emptied, &TerminalSet::new())?;
    Ok(answers::changed(txn, no, &row))
}

/// Returns whether the terminal has a persistent session that another connection opened last.
fn belongs_to_other_connection(found: &ExistingSession) -> bool {
    !found.is_own && found.row.as_ref().is_some_and(|row| row.expiry_s > 0)
}

/// Returns how many subscriptions the session would have after adding `wanted`.
fn count_after(
    txn: &Txn<'_>,
    found: &ExistingSession,
    wanted: &[&Subscription],
) -> Result<usize, StoreError> {
    let filters: BTreeSet<_> = wanted.iter().map(|wanted| wanted.filter.as_str()).collect();
    let (Some(no), Some(row), true) = (found.no, &found.row, found.is_own) else { return Ok(filters.len()) };
    let mut count = row.subscriptions as usize;
    for filter in filters {
        count += usize::from(txn.get(&keys::subscription(no, filter))?.is_none());
    }
    Ok(count)
}
