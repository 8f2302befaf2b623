//! Keeps the Binds (CONNECT requests from edges) that wait for the end of the terminal's last connection.
//!
//! A Bind waits until that end is logged if the old connection:
//! - has a will, because only its edge knows whether a DISCONNECT has discarded the will;
//! - has a share's QoS 2 pushes and no persistent session, because only its edge knows which were written;
//! - subscribes to a share with QoS 2 and is at a live edge, because it may still begin an exchange.
//!
//! If the old edge is unreachable, the wait ends when it resumes or is declared dead. Below level 9, fewer Binds wait.
//!
//! A Bind also waits while the terminal's last edge is being [restored](super::resume), because that edge sends its
//! receipts and responds to a takeover only afterwards.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::link::RefuseReason;

use super::{
    bind_queue::{BindRequest, Key},
    context::Context,
    edges::Edge,
    output::Output,
    roster::Roster,
};

/// The most postponed Binds that are retried in one turn.
const RETRIED_TOGETHER_MAX: usize = 64;

/// The postponed Binds. There is at most one for each terminal, and the total is bounded by the requests that edges may
/// have outstanding.
#[derive(Debug, Default)]
pub(super) struct Postponed {
    binds: BTreeMap<Key, BindRequest>,
    due: VecDeque<Key>,
}

impl Postponed {
    /// Postpones a Bind while its terminal's last edge is being restored, and otherwise returns it.
    ///
    /// Refuses the terminal's postponed Bind, if any, as stale, unless `bind_request` need not wait and has already
    /// opened its session. Such a `bind_request` repeats a CONNECT that is older than the postponed one.
    pub(super) fn admit(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        key: &Key,
        bind_request: BindRequest,
    ) -> Option<BindRequest> {
        let must_wait = is_being_restored(cx, roster, key);
        if self.has(key) && (must_wait || !has_session(cx, roster, key, &bind_request)) {
            self.refuse_older(&mut cx.out, key);
        }
        if !must_wait {
            return Some(bind_request);
        }
        self.binds.insert(key.clone(), bind_request);
        None
    }

    /// Keeps a Bind until a tick or [`Self::retry`] makes it due. Refuses the terminal's older postponed Bind as stale.
    pub(super) fn insert(&mut self, out: &mut Output, key: &Key, bind_request: BindRequest) {
        self.refuse_older(out, key);
        self.binds.insert(key.clone(), bind_request);
    }

    /// Retries the terminal's postponed Bind, if any, ahead of the others. Called when the end of one of the terminal's
    /// connections is logged.
    pub(super) fn retry(&mut self, key: Key) {
        if self.has(&key) {
            self.due.push_front(key);
        }
    }

    pub(super) fn has(&self, key: &Key) -> bool {
        self.binds.contains_key(key)
    }

    fn refuse_older(&mut self, out: &mut Output, key: &Key) {
        if let Some(older) = self.binds.remove(key) {
            out.refuse(older.link, older.request, RefuseReason::Stale);
        }
    }

    pub(super) fn tick(&mut self) {
        if self.due.is_empty() {
            self.due.extend(self.binds.keys().cloned());
        }
    }

    pub(super) fn next_turn(&mut self) -> Vec<BindRequest> {
        let some = self.due.len().min(RETRIED_TOGETHER_MAX);
        self.due.drain(..some).filter_map(|key| self.binds.remove(&key)).collect()
    }

    pub(super) fn wants_turn(&self) -> bool {
        !self.due.is_empty()
    }
}

fn is_being_restored(cx: &Context, roster: &Roster, key: &Key) -> bool {
    if !roster.edges.is_any_restoring() {
        return false;
    }
    let Some(no) = cx.tables.terminal_no(key.0, &key.1) else { return false };
    // Ignore a restoring edge's report of the terminal if the terminal is bound at another edge.
    let is_reported = |(node, edge): (_, &Edge)| {
        edge.is_restoring_with(no) && roster.edge_of(no).is_none_or(|bound_at| bound_at == node)
    };
    roster.edges.iter().any(is_reported)
}

/// Whether the session was already opened for this Bind's connection.
fn has_session(cx: &Context, roster: &Roster, key: &Key, bind_request: &BindRequest) -> bool {
    let session = cx.tables.terminal_no(key.0, &key.1).and_then(|no| cx.tables.session(no));
    session.zip(roster.edges.get(bind_request.edge)).is_some_and(|(session, edge)| {
        (session.edge, session.incarnation, session.bind_no)
            == (bind_request.edge, edge.incarnation, bind_request.bind.bind_no)
    })
}
