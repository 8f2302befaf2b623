//! Delays a Bind (a CONNECT request from an edge) until the leader knows how the terminal's last connection ended.
//!
//! An edge without a link cannot report a DISCONNECT. If the terminal were bound elsewhere meanwhile, the will that it
//! had discarded would be published. The Bind therefore waits until that edge has had time to reconnect.
//!
//! A Bind also waits while the terminal's last edge is being [restored](super::resume), because that edge sends its
//! receipts and responds to a takeover only afterwards.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{TerminalNo, link::RefuseReason};

use super::{
    bind_queue::{Asked, Key},
    context::Context,
    edges::Edge,
    output::Output,
    roster::Roster,
};

/// Binds that are retried in one turn.
const RETRIED_TOGETHER_MAX: usize = 64;

/// At most one for each terminal, and no more than edges may have under way.
#[derive(Debug, Default)]
pub(super) struct Postponed {
    binds: BTreeMap<Key, Asked>,
    due: VecDeque<Key>,
}

impl Postponed {
    /// Returns the Bind if it need not wait. It replaces one that waits, unless it is an older one that is repeated and
    /// need not wait.
    pub(super) fn admit(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        key: &Key,
        asked: Asked,
    ) -> Option<Asked> {
        let must_wait = must_wait(cx, roster, key, &asked);
        if self.has(key) && (must_wait || !has_session(cx, roster, key, &asked)) {
            self.refuse_older(&mut cx.out, key);
        }
        if !must_wait {
            return Some(asked);
        }
        self.binds.insert(key.clone(), asked);
        None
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

    /// Some of the Binds that are to be retried.
    pub(super) fn next_turn(&mut self) -> Vec<Asked> {
        let some = self.due.len().min(RETRIED_TOGETHER_MAX);
        self.due.drain(..some).filter_map(|key| self.binds.remove(&key)).collect()
    }

    pub(super) fn wants_turn(&self) -> bool {
        !self.due.is_empty()
    }
}

fn must_wait(cx: &Context, roster: &Roster, key: &Key, asked: &Asked) -> bool {
    if cx.now.mono_ms >= roster.edges.reports_until_ms && !roster.edges.is_any_restoring() {
        return false;
    }
    let Some(no) = cx.tables.terminal_no(key.0, &key.1) else { return false };
    // Once the terminal has connected elsewhere, the report is outdated.
    let is_reported = |(node, edge): (_, &Edge)| {
        edge.is_restoring_with(no) && roster.edge_of(no).is_none_or(|bound_at| bound_at == node)
    };
    roster.edges.iter().any(is_reported) || may_have_disconnected(cx, roster, key, no, asked)
}

/// Whether the session was already opened for this Bind's connection.
fn has_session(cx: &Context, roster: &Roster, key: &Key, asked: &Asked) -> bool {
    let session = cx.tables.terminal_no(key.0, &key.1).and_then(|no| cx.tables.session(no));
    session.zip(roster.edges.get(asked.edge)).is_some_and(|(session, edge)| {
        (session.edge, session.incarnation, session.bind_no)
            == (asked.edge, edge.incarnation, asked.bind.bind_no)
    })
}

/// Whether another edge holds the terminal's will, and may not have reported the end of that connection yet.
fn may_have_disconnected(cx: &Context, roster: &Roster, key: &Key, no: TerminalNo, asked: &Asked) -> bool {
    let Some(session) = cx.tables.session(no) else { return false };
    let Some(edge) = roster.edges.get(session.edge) else { return false };
    session.has_will
        && session.edge != asked.edge
        && edge.incarnation == session.incarnation
        && (cx.now.mono_ms < edge.reports_until_ms || edge.is_restoring())
        && (!edge.is_live() || roster.binding_of(key.0, &key.1, Some(no)).is_none())
}
