//! Handles the sessions of an edge that is dead: persistent sessions are detached, and the others end.
//!
//! This work can be deferred safely: apply already refuses the commands of a dead incarnation, and a new
//! connection can take a session over whether or not it is detached. The sessions are first divided into one
//! queue per app, so that the wills of one app do not delay those of another.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Feature, Incarnation, NodeId, TerminalSet,
    rows::{DeadEdge, QueueId, SessionRow, TerminalRow, Work},
};

use super::{
    ending::{self, ROWS_PER_SESSION},
    room, wills,
};
use crate::{
    deferred::{self, Rest},
    session,
    storage::{
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

/// Below level 9, the entry that declares an edge dead ends at most this many sessions, and publishes at most this many
/// wills of persistent sessions. The remaining ones are queued as due immediately.
const ENDED_AT_ONCE_MAX: usize = 1_000;

/// The maximum number of sessions between two checks of the budget. It is small because their wills may have large
/// audiences.
const PAGE_LEN: usize = 32;
/// The cost in rows of detaching a session.
const ROWS_PER_DETACHED: usize = 6;
/// The cost in rows of finding the app of a session.
const ROWS_PER_DIVIDED: usize = 2;

/// Detaches or ends the sessions of an edge's dead incarnations up to `upto`. Defers what exceeds the
/// entry's budget.
pub(crate) fn begin(txn: &mut Txn<'_>, edge: NodeId, upto: Incarnation) -> Result<(), StoreError> {
    if !txn.has(Feature::DeferredWork) {
        return at_once(txn, edge, upto);
    }
    let dead = DeadEdge { edge, upto, at_ms: txn.now_ms() };
    let limit = txn.budget.items(ROWS_PER_SESSION);
    let (page, None) = deferred::page(txn, &keys::edge_sessions(edge), &Key::new(), limit)? else {
        return deferred::append(txn, QueueId::Cluster, Work::EndEdge(dead));
    };
    for (app, terminals) in by_app(txn, &page)? {
        if end_sessions(txn, dead, &terminals, &Key::new())?.is_some() {
            deferred::append(txn, QueueId::LostSessions(app), Work::EndLostSessions(dead, terminals))?;
        }
    }
    Ok(())
}

/// Continues [`Work::EndEdge`] at `cursor`: divides a page of the dead edge's sessions by app, and queues them.
pub(crate) fn divide(txn: &mut Txn<'_>, dead: DeadEdge, cursor: &Key) -> Result<Rest, StoreError> {
    let limit = txn.budget.items(ROWS_PER_DIVIDED);
    let (page, rest) = deferred::page(txn, &keys::edge_sessions(dead.edge), cursor, limit)?;
    for (app, terminals) in by_app(txn, &page)? {
        let work = Work::EndLostSessions(dead, terminals);
        txn.charged(|txn| deferred::append(txn, QueueId::LostSessions(app), work))?;
    }
    Ok(rest)
}

fn by_app(txn: &mut Txn<'_>, page: &[Key]) -> Result<BTreeMap<AppId, TerminalSet>, StoreError> {
    txn.budget.charge(page.len() * ROWS_PER_DIVIDED);
    let mut by_app = BTreeMap::<AppId, TerminalSet>::new();
    for key in page {
        let Some(no) = keys::no_of(key) else { continue };
        match txn.read::<TerminalRow>(&keys::terminal(no))? {
            Some(row) => _ = by_app.entry(row.app).or_default().insert(no),
            None => txn.delete(key.clone()),
        }
    }
    Ok(by_app)
}

/// Continues [`Work::EndLostSessions`] at `cursor`: detaches or ends these terminals' sessions, as far as the budget
/// allows.
pub(crate) fn end_sessions(
    txn: &mut Txn<'_>,
    DeadEdge { edge, upto, at_ms }: DeadEdge,
    terminals: &TerminalSet,
    cursor: &Key,
) -> Result<Rest, StoreError> {
    let first = keys::no_of(cursor).map_or(0, |no| no.0);
    let mut left = terminals.iter().skip_while(|no| no.0 < first).peekable();
    while left.peek().is_some() && !txn.budget.is_spent() {
        let (mut ending, mut wills) = (Vec::new(), Vec::new());
        for no in left.by_ref().take(txn.budget.items(ROWS_PER_SESSION).min(PAGE_LEN)) {
            txn.budget.charge(ROWS_PER_DETACHED);
            let key = keys::edge_session(edge, no);
            if txn.get(&key)?.is_none() {
                continue;
            }
            match txn.read::<SessionRow>(&keys::session(no))? {
                Some(row) if row.incarnation > upto => {}
                Some(row) if row.expiry_s == 0 => ending.push(no),
                Some(mut row) => {
                    let expiry_s = row.expiry_s;
                    wills.extend(wills::lost(txn, no, &mut row, (at_ms, expiry_s), true)?);
                    session::detach_at(txn, no, &mut row, expiry_s, at_ms)?;
                }
                None => txn.delete(key),
            }
        }
        txn.budget.charge(ending.len() * ROWS_PER_SESSION);
        ending::end(txn, &ending)?;
        wills::publish(txn, wills)?;
    }
    Ok(left.next().map(|no| keys::edge_session(edge, no)))
}

fn at_once(txn: &mut Txn<'_>, edge: NodeId, upto: Incarnation) -> Result<(), StoreError> {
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
                    wills.extend(wills::lost(txn, no, &mut row, (txn.now_ms(), expiry_s), may_publish)?);
                }
                session::detach(txn, no, &mut row, expiry_s)?;
            }
            None => txn.delete(key),
        }
    }
    if txn.has(Feature::BoundedSessionEnd) {
        for no in ending.split_off(room::endable(txn, &ending)?) {
            if let Some(mut row) = txn.read::<SessionRow>(&keys::session(no))? {
                session::detach(txn, no, &mut row, 0)?;
            }
        }
    }
    ending::end(txn, &ending)?;
    wills::publish(txn, wills).map(drop)
}
