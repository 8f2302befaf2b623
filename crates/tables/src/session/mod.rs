//! Stores MQTT sessions, and which connection holds each of them.
//!
//! A session is usually created by [`connect`] or [`subscribe`], or is [`imported`]. It carries [`wills`] and
//! [`exchanges`], and [`ending`] removes it with all its state.

mod answers;
pub(super) mod connect;
pub(super) mod ending;
pub(super) mod exchanges;
pub(super) mod imported;
pub(super) mod lost_edge;
pub(super) mod retained_left;
pub(super) mod room;
pub(super) mod subscribe;
pub(super) mod temporary;
mod will_rules;
pub(super) mod wills;

use cluster_proto::{
    Incarnation, NodeId, SessionId, TerminalNo, TerminalSet,
    command::Holder,
    link::Origin,
    rows::{QueueId, SessionRow, WillState},
};

use super::{
    Tables, app,
    cluster::edges,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
    terminal::numbers,
};
use crate::{Refusal, deferred, timers};

/// The [`SessionRow::bind_no`] of a [remnant](ending), a session that has ended and is being removed in steps. Imported
/// sessions have it too. Edges number their connections from 1.
const NO_CONNECTION: u64 = 0;

fn is_remnant(row: &SessionRow) -> bool {
    row.bind_no == NO_CONNECTION && row.expiry_s == 0
}

/// Returns whether a terminal has no session, or only one that has ended and is being removed in steps.
fn has_ended(txn: &Txn<'_>, no: TerminalNo) -> Result<bool, StoreError> {
    Ok(txn.read::<SessionRow>(&keys::session(no))?.is_none_or(|row| is_remnant(&row)))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionRecord {
    pub session: SessionId,
    /// The edge that holds its connection, or held it last.
    pub edge: NodeId,
    pub incarnation: Incarnation,
    /// The number that the edge gave to the connection, or 0 if the session is imported or has ended.
    pub bind_no: u64,
    pub expiry_s: u32,
    /// When the session was detached, in log time, or `None` while a connection holds it.
    pub detached_at_ms: Option<u64>,
    /// Whether its connection has a will.
    pub has_will: bool,
}

impl SessionRecord {
    /// Returns whether the session has ended, and is being removed in steps.
    pub fn is_remnant(&self) -> bool {
        self.bind_no == NO_CONNECTION && self.expiry_s == 0
    }
}

impl From<SessionRow> for SessionRecord {
    fn from(row: SessionRow) -> Self {
        Self {
            session: row.session,
            edge: row.edge,
            incarnation: row.incarnation,
            bind_no: row.bind_no,
            expiry_s: row.expiry_s,
            detached_at_ms: row.detached_at_ms,
            has_will: row.will == WillState::Held,
        }
    }
}

impl Tables {
    pub fn session(&self, no: TerminalNo) -> Option<SessionRecord> {
        self.query(|view| Ok(read::<SessionRow>(view, &keys::session(no))?.map(SessionRecord::from)))
    }

    /// If a connection before `next` has a will, and neither its end nor its edge's is logged yet, returns that edge.
    /// The caller must wait for one of these ends, because only the end decides whether the will is published.
    pub fn will_held_at(&self, no: TerminalNo, next: &Holder) -> Option<NodeId> {
        self.query(|view| {
            let Some(row) = read::<SessionRow>(view, &keys::session(no))? else { return Ok(None) };
            Ok(holds_earlier_will(view, &row, next)?.then_some(row.edge))
        })
    }

    /// Returns those of `nos`, which must be ascending, whose session was last connected at another edge or in another
    /// incarnation. Nearby rows are read in one pass.
    pub fn connected_elsewhere(
        &self,
        nos: &[TerminalNo],
        edge: NodeId,
        incarnation: Incarnation,
    ) -> TerminalSet {
        let (Some(first), Some(last)) = (nos.first(), nos.last()) else { return TerminalSet::new() };
        self.query(|view| {
            let mut rows = view.db.steps(&keys::session(*first), keys::after(keys::session(*last)))?;
            // Check the index of sessions by edge first, because one edge's entries are adjacent there and
            // its session rows are not. The index has no incarnations, so it cannot be used while deferred
            // work has yet to remove the sessions of a dead incarnation.
            let is_index_current = view.agreed.deferred.items == 0
                || !deferred::any_queue(view, |id| {
                    matches!(id, QueueId::Cluster | QueueId::LostSessions(_))
                })?;
            let [from, upto] = [first, last].map(|no| keys::edge_session(edge, *no));
            let mut index = view.db.steps(&from, keys::after(upto))?;
            let mut elsewhere = TerminalSet::new();
            for no in nos {
                if is_index_current && index.get(&keys::edge_session(edge, *no))?.is_some() {
                    continue;
                }
                let key = keys::session(*no);
                let Some(row) = rows.get(&key)?.map(|bytes| SessionRow::decode(&key, bytes)).transpose()?
                else {
                    continue;
                };
                if (row.edge, row.incarnation) != (edge, incarnation) && row.edge != imported::NOWHERE {
                    elsewhere.insert(*no);
                }
            }
            Ok(elsewhere)
        })
    }

    /// Returns the number of sessions, with or without a connection.
    pub fn sessions_len(&self) -> u64 {
        self.view().head.sessions
    }
}

/// The session that a connection's terminal has before a command is applied.
#[derive(Debug)]
pub(crate) struct ExistingSession {
    pub(crate) no: Option<TerminalNo>,
    pub(crate) row: Option<SessionRow>,
    /// Whether the command's own connection holds the session, or held it last.
    pub(crate) is_own: bool,
}

/// Finds the session of the terminal that the connection `holder` belongs to. Refuses an unknown app, a dead
/// incarnation, and a connection that a later one of the same incarnation has replaced.
pub(super) fn find(txn: &Txn<'_>, holder: &Holder) -> Result<Result<ExistingSession, Refusal>, StoreError> {
    if app::find(txn, holder.app)?.is_none() {
        return Ok(Err(Refusal::UnknownApp));
    }
    let no = numbers::find(txn, holder.app, &holder.terminal)?;
    let row = no.map(|no| txn.read::<SessionRow>(&keys::session(no))).transpose()?.flatten();
    let same_incarnation =
        row.as_ref().filter(|row| (row.edge, row.incarnation) == (holder.edge, holder.incarnation));
    let is_older = same_incarnation.is_some_and(|row| row.bind_no > holder.bind_no);
    if is_older || edges::is_dead(txn, holder.edge, holder.incarnation)? {
        return Ok(Err(Refusal::Stale));
    }
    let is_own = same_incarnation.is_some_and(|row| row.bind_no == holder.bind_no);
    Ok(Ok(ExistingSession { no, row, is_own }))
}

/// See [`Tables::will_held_at`].
fn holds_earlier_will(tables: &impl Read, row: &SessionRow, next: &Holder) -> Result<bool, StoreError> {
    let is_earlier =
        (row.edge, row.incarnation) != (next.edge, next.incarnation) || row.bind_no < next.bind_no;
    Ok(row.will == WillState::Held && is_earlier && !edges::is_dead(tables, row.edge, row.incarnation)?)
}

/// Returns the session of `no` if the connection `bind_no` of `origin` holds it, or held it last.
pub(super) fn held(
    txn: &Txn<'_>,
    no: TerminalNo,
    origin: &Origin,
    bind_no: u64,
) -> Result<Option<SessionRow>, StoreError> {
    let row = txn.read::<SessionRow>(&keys::session(no))?;
    let holder = (origin.edge, origin.incarnation, bind_no);
    Ok(row.filter(|row| (row.edge, row.incarnation, row.bind_no) == holder))
}

/// Creates a session for a terminal that has none.
fn create(txn: &mut Txn<'_>, holder: &Holder, expiry_s: u32) -> Result<(TerminalNo, SessionRow), StoreError> {
    let no = numbers::find_or_assign_temporary(txn, holder.app, &holder.terminal)?;
    txn.head.last_session += 1;
    txn.head.sessions += 1;
    let row = SessionRow {
        session: SessionId(txn.head.last_session),
        edge: holder.edge,
        incarnation: holder.incarnation,
        bind_no: holder.bind_no,
        expiry_s,
        detached_at_ms: None,
        present: false,
        subscriptions: 0,
        will: WillState::None,
    };
    txn.put(keys::session(no), &row);
    txn.put(keys::edge_session(holder.edge, no), &());
    Ok((no, row))
}

/// Transfers an existing session to a connection.
fn resume(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    row: &mut SessionRow,
    holder: &Holder,
    expiry_s: u32,
) -> Result<(), StoreError> {
    unindex(txn, no, row)?;
    (row.edge, row.incarnation, row.bind_no) = (holder.edge, holder.incarnation, holder.bind_no);
    row.expiry_s = expiry_s;
    row.detached_at_ms = None;
    txn.put(keys::session(no), row);
    txn.put(keys::edge_session(holder.edge, no), &());
    Ok(())
}

/// Marks a session as having no connection, and schedules its expiry.
fn detach(txn: &mut Txn<'_>, no: TerminalNo, row: &mut SessionRow, expiry_s: u32) -> Result<(), StoreError> {
    detach_at(txn, no, row, expiry_s, txn.now_ms())
}

fn detach_at(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    row: &mut SessionRow,
    expiry_s: u32,
    at_ms: u64,
) -> Result<(), StoreError> {
    unindex(txn, no, row)?;
    row.expiry_s = expiry_s;
    row.detached_at_ms = Some(at_ms);
    if let Some(ends_at_ms) = row.ends_at_ms() {
        timers::put_of_terminal(txn, no, keys::session_expiry(ends_at_ms, no))?;
    }
    txn.put(keys::session(no), row);
    Ok(())
}

/// Removes a session from the expiry queue if it has an expiry time, and otherwise from its edge's index.
fn unindex(txn: &mut Txn<'_>, no: TerminalNo, row: &SessionRow) -> Result<(), StoreError> {
    match row.ends_at_ms() {
        Some(ends_at_ms) => timers::delete_of_terminal(txn, no, keys::session_expiry(ends_at_ms, no))?,
        None => txn.delete(keys::edge_session(row.edge, no)),
    }
    Ok(())
}
