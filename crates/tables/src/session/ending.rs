//! Ends sessions: settles their pending topic pushes, publishes their wills, and frees their temporary numbers. It also
//! bounds how much of this work one entry does.
//!
//! # Limit
//! A session that ends with its own connection, or by Clean Start, settles its whole backlog at once, and one entry may
//! have many of them. So does a share that loses its last member.
//! Below level 8, the sessions that end with their edge are bounded only by their number.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, DropReason, Incarnation, Level, NodeId, State, TerminalId, TerminalNo,
    rows::{SessionRow, TerminalRow},
};
use roaring::RoaringBitmap;

use super::{exchanges, imported, wills};
use crate::{
    Applied, Tables,
    backlog::ROWS_PER_STEP_MAX,
    push::abandon,
    session,
    storage::{
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    subscription,
    terminal::numbers,
};

/// The maximum number of sessions that end, and of wills that are published, in the entry that declares their edge
/// dead. The others become due at once, and are handled in steps ([`cluster_proto::command::CommandBody::ExpireSessions`],
/// [`cluster_proto::command::CommandBody::PublishWills`]).
const ENDED_AT_ONCE_MAX: usize = 1_000;

/// Sessions that expire before the rows of their wills are counted.
const EXPIRED_TOGETHER: usize = 256;

/// Rows that one entry may touch for terminals that are removed, about.
const REMOVED_ROWS_MAX: usize = 10_000;

impl Tables {
    /// Whether a detached session has to end at `now_ms`.
    pub fn sessions_due(&self, now_ms: u64) -> bool {
        let end = keys::session_expiry(now_ms.saturating_add(1), TerminalNo(0));
        self.ask(|view| view.any(&keys::session_expiries(), end))
    }
}

pub(crate) fn expire(txn: &mut Txn<'_>, limit: u32) -> Result<Applied, StoreError> {
    let mut due = Vec::new();
    if limit > 0 {
        let end = keys::session_expiry(txn.now_ms().saturating_add(1), TerminalNo(0));
        txn.scan(&keys::session_expiries(), end, &mut |key, _| {
            due.extend(keys::no_of(key));
            Ok(due.len() < limit as usize)
        })?;
    }
    if txn.level() >= Level::V0_2 {
        due.truncate(endable(txn, &due)?);
    }
    if txn.level() < Level::V0_3 {
        return end(txn, &due).map(|()| Applied::Done);
    }
    let mut rows = 0;
    for part in due.chunks(EXPIRED_TOGETHER) {
        let wills = end_without_wills(txn, part)?;
        rows += wills::publish(txn, wills)?;
        if rows >= ROWS_PER_STEP_MAX {
            break;
        }
    }
    Ok(Applied::Done)
}

/// Handles the end of an edge's incarnations up to `upto`: persistent sessions are detached, and the others end.
pub(crate) fn end_of_edge(txn: &mut Txn<'_>, edge: NodeId, upto: Incarnation) -> Result<(), StoreError> {
    let mut ending = Vec::new();
    let mut wills = Vec::new();
    for key in txn.keys(&keys::edge_sessions(edge), usize::MAX)? {
        let Some(no) = keys::no_of(&key) else { continue };
        match txn.read::<SessionRow>(&keys::session(no))? {
            Some(row) if row.incarnation > upto => {}
            Some(row) if row.expiry_s == 0 && ending.len() < ENDED_AT_ONCE_MAX => ending.push(no),
            Some(mut row) => {
                let expiry_s = row.expiry_s;
                if expiry_s > 0 {
                    let may_publish = wills.len() < ENDED_AT_ONCE_MAX;
                    wills.extend(wills::lost(txn, no, &mut row, expiry_s, may_publish)?);
                }
                session::detach(txn, no, &mut row, expiry_s);
            }
            None => txn.delete(key),
        }
    }
    if txn.level() >= Level::V0_3 {
        for no in ending.split_off(endable(txn, &ending)?) {
            if let Some(mut row) = txn.read::<SessionRow>(&keys::session(no))? {
                session::detach(txn, no, &mut row, 0);
            }
        }
    }
    end(txn, &ending)?;
    wills::publish(txn, wills).map(drop)
}

/// Ends sessions, settles the topic pushes they were owed, and publishes their wills, for which the end of the session
/// is the end of any delay.
pub(super) fn end(txn: &mut Txn<'_>, nos: &[TerminalNo]) -> Result<(), StoreError> {
    let wills = end_without_wills(txn, nos)?;
    wills::publish(txn, wills).map(drop)
}

/// Ends sessions whose terminals are removed: their wills are not published.
pub(crate) fn end_in_silence(txn: &mut Txn<'_>, nos: &[TerminalNo]) -> Result<(), StoreError> {
    end_without_wills(txn, nos).map(drop)
}

fn end_without_wills(
    txn: &mut Txn<'_>,
    nos: &[TerminalNo],
) -> Result<Vec<super::will_rules::DueWill>, StoreError> {
    let mut ended = Vec::new();
    let mut wills = Vec::new();
    for no in nos {
        let Some(mut row) = txn.read::<SessionRow>(&keys::session(*no))? else { continue };
        let Some(terminal) = txn.read::<TerminalRow>(&keys::terminal(*no))? else { continue };
        for key in txn.keys(&keys::subscriptions(*no), usize::MAX)? {
            let filter = keys::text_of(&key).ok_or_else(|| StoreError::damaged("subscription key", &key))?;
            ended.extend(subscription::remove(txn, terminal.app, *no, filter)?.emptied);
        }
        exchanges::clear(txn, *no)?;
        session::retained_left::clear(txn, *no)?;
        imported::take_resubscribe(txn, *no, &row)?;
        wills.extend(wills::take(txn, *no, &mut row)?);
        session::unindex(txn, *no, &row);
        txn.delete(keys::session(*no));
        txn.head.sessions -= 1;
        ended.push(*no);
    }
    retire(txn, &ended)?;
    Ok(wills)
}

/// Settles the topic pushes that sessions or shares without any subscription left are owed, and frees their numbers.
pub(super) fn retire(txn: &mut Txn<'_>, nos: &[TerminalNo]) -> Result<(), StoreError> {
    let ended: RoaringBitmap = nos.iter().map(|no| no.0).collect();
    abandon::topics(txn, &ended, State::Dropped(DropReason::SessionGone))?;
    for no in &ended {
        numbers::free(txn, TerminalNo(no))?;
    }
    Ok(())
}

/// Ends the session of an id that is being registered, if it has a temporary number. A session cannot change its
/// number.
pub(crate) fn end_of_temporary(txn: &mut Txn<'_>, app: AppId, id: &TerminalId) -> Result<(), StoreError> {
    match numbers::find(txn, app, id)? {
        Some(no) if !no.is_registered() => end(txn, &[no]),
        _ => Ok(()),
    }
}

/// How many of these terminals, from the first on, one entry has room to remove with all that is theirs. At least the
/// first: a terminal goes as a whole.
pub(crate) fn removable(txn: &Txn<'_>, nos: &[TerminalNo]) -> Result<usize, StoreError> {
    // What many in a block are owed is looked at once for all of them, so the first one's costs nothing more.
    let mut blocks: BTreeSet<u16> = nos.first().map(|no| no.block()).into_iter().collect();
    with_room(txn, nos, |no| {
        let mut rows = vec![keys::subscriptions(no), keys::outbounds(no), keys::inbounds(no)];
        rows.push(keys::owed_all(no));
        if blocks.insert(no.block()) {
            rows.push(keys::block_owed_all(no.block()));
        }
        (rows, txn.young_owed(no).len())
    })
}

/// Like [`removable`], for sessions that end. From level 8 their backlogs and exchanges count too, because settling one
/// push may rewrite a whole bundle.
fn endable(txn: &Txn<'_>, nos: &[TerminalNo]) -> Result<usize, StoreError> {
    if txn.level() < Level::V0_3 {
        return with_room(txn, nos, |no| ([keys::subscriptions(no)], 0));
    }
    with_room(txn, nos, |no| {
        ([keys::subscriptions(no), keys::owed_all(no), keys::outbounds(no)], txn.young_owed(no).len())
    })
}

/// How many of `nos` have fewer than [`REMOVED_ROWS_MAX`] rows together; at least the first.
/// `rows_of` returns the prefixes of a terminal's rows, and how many more count as rows.
fn with_room<P: IntoIterator<Item = Key>>(
    txn: &Txn<'_>,
    nos: &[TerminalNo],
    mut rows_of: impl FnMut(TerminalNo) -> (P, usize),
) -> Result<usize, StoreError> {
    let mut left = REMOVED_ROWS_MAX;
    for (n, no) in nos.iter().enumerate() {
        let (prefixes, more) = rows_of(*no);
        left = left.saturating_sub(more);
        for prefix in prefixes {
            left -= txn.keys(&prefix, left)?.len();
        }
        if left == 0 {
            return Ok(n.max(1));
        }
    }
    Ok(nos.len())
}

pub(super) fn end_found(
    txn: &mut Txn<'_>,
    no: Option<TerminalNo>,
    row: Option<&SessionRow>,
) -> Result<(), StoreError> {
    match (no, row) {
        (Some(no), Some(_)) => end(txn, &[no]),
        _ => Ok(()),
    }
}
