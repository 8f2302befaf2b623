//! Checks that a status which says that a terminal did not get a push is true, and that `sent` has a cause.

use std::collections::BTreeMap;

use cluster_proto::{Level, PushId, State};

use super::{
    Oracle,
    ledger::Ledger,
    violation::{Checked, ensure},
};
use crate::{
    event::Conn,
    message::{self, JOBS, Key},
    scheduler::{Micros, SECOND},
};

/// The log learns of the end of a connection within this time, unless the leader fails or has no quorum.
const END_LOGGED_WITHIN: Micros = 10 * SECOND;
/// A new leader has heard from an edge within this time, or has declared it dead.
const EDGES_KNOWN_WITHIN: Micros = 25 * SECOND;
/// With a quorum, a push that is accepted this long after the end of a connection cannot count for it.
const END_KNOWN_WITHIN: Micros = 3 * SECOND;

#[derive(Debug, Default)]
pub(super) struct Unsent {
    /// The highest term that any leader has had.
    term: u64,
    /// When a leader was last seen running.
    led_at: Micros,
    /// The connections that were opened at level 9.
    connections: BTreeMap<Conn, Connection>,
    /// By terminal: the times in which the cluster may have taken it for connected, in order.
    bound: BTreeMap<usize, Vec<(Micros, Micros)>>,
    /// The times in which a leader could log nothing, in order.
    without_quorum: Vec<(Micros, Micros)>,
    /// The first entry at level 9.
    pub(super) level_9_since: Option<u64>,
}

#[derive(Debug)]
struct Connection {
    terminal: usize,
    edge: usize,
    /// When it was opened.
    term: u64,
    has_edge_ended: bool,
    /// The messages that it has received, except as retained messages.
    received: Vec<Key>,
}

impl Oracle {
    pub(crate) fn quorum_lost(&mut self, from: Micros, until: Micros) {
        self.unsent.without_quorum.push((from, until));
    }
}

impl Unsent {
    pub(super) fn connecting(&mut self, level: Level, conn: Conn, terminal: usize, edge: usize) {
        if level >= Level::V0_4 {
            let term = self.term;
            self.connections.insert(
                conn,
                Connection { terminal, edge, term, has_edge_ended: false, received: Vec::new() },
            );
        }
    }

    /// Returns whether a connection was opened at level 9.
    pub(super) fn is_at_level_9(&self, conn: Conn) -> bool {
        self.connections.contains_key(&conn)
    }

    /// Returns whether a connection was opened at level 9, and its edge's incarnation still lives.
    pub(super) fn has_edge_survived(&self, conn: Conn) -> bool {
        self.connections.get(&conn).is_some_and(|it| !it.has_edge_ended)
    }

    pub(super) fn received(&mut self, conn: Conn, key: Key) {
        self.connections.entry(conn).and_modify(|connection| connection.received.push(key));
    }

    pub(super) fn edge_ended(&mut self, edge: usize) {
        self.connections
            .values_mut()
            .for_each(|connection| connection.has_edge_ended |= connection.edge == edge);
    }

    /// Notes that a leader of `term` is running, and has a binding for the `bound` terminals.
    pub(super) fn follow_leader(&mut self, now: Micros, term: u64, bound: impl Iterator<Item = usize>) {
        if term > self.term {
            self.term = term;
            for (_, until) in self.bound.values_mut().filter_map(|times| times.last_mut()) {
                if self.led_at <= *until + END_LOGGED_WITHIN {
                    *until = now + EDGES_KNOWN_WITHIN;
                }
            }
        }
        self.led_at = now;
        for terminal in bound {
            let times = self.bound.entry(terminal).or_default();
            match times.last_mut().filter(|(_, until)| now <= *until + SECOND) {
                Some((_, until)) => *until = now.max(*until),
                None => times.push((now, now)),
            }
        }
    }

    /// Returns whether the cluster must know what was written to a connection. Nothing records that for a QoS 2 message
    /// of a share without a persistent session, if the edge and the leader are both lost.
    pub(super) fn is_accounted_for(&self, conn: Conn) -> bool {
        self.connections.get(&conn).is_some_and(|it| !it.has_edge_ended || it.term == self.term)
    }

    /// Returns when the log has the end of a connection at the latest. That end waits for a quorum, behind the pushes and
    /// deletions that were proposed before it.
    fn end_known_at(&self, ended_at: Micros) -> Micros {
        self.without_quorum.iter().fold(ended_at + END_KNOWN_WITHIN, |at, &(from, until)| {
            if from <= at { at.max(until + END_KNOWN_WITHIN) } else { at }
        })
    }

    /// Checks a push that an entry accepted at a time, and that counts as sent since `since`.
    pub(super) fn check_sent(
        &self,
        push: PushId,
        (entry, at): (u64, Micros),
        terminal: usize,
        since: Micros,
    ) -> Checked {
        let mut times = self.bound.get(&terminal).into_iter().flatten();
        let was_bound = times.any(|(from, until)| *from <= since && at <= self.end_known_at(*until));
        ensure(was_bound || self.level_9_since.is_none_or(|first| entry <= first), "status", || {
            format!("push {push} counts as sent, but {} was not connected", message::name(terminal))
        })
    }

    /// `has_wakes`: a push may also have left in a wake or through an inbox.
    pub(super) fn check(&self, ledger: &Ledger, has_wakes: bool) -> Checked {
        for (conn, Connection { terminal, received, .. }) in &self.connections {
            for key in received {
                let sent = &ledger.messages[key];
                let Some(logged) = sent.logged.as_ref().filter(|_| !sent.is_ambiguous()) else { continue };
                let member = if sent.topic == JOBS {
                    logged.members.values().next()
                } else {
                    logged.member(*terminal)
                };
                let Some(state) = member.map(|member| member.state) else { continue };
                ensure(matches!(state, State::Pending | State::Sent | State::Delivered), "status", || {
                    let name = message::name(*terminal);
                    format!("{key:?} is {state:?}, but {name} has received it on connection {conn}")
                })?;
            }
        }
        for logged in ledger.messages.values().filter_map(|sent| sent.logged.as_ref()).filter(|_| !has_wakes)
        {
            for member in logged.members.values().filter(|member| member.state == State::Sent) {
                let Some((push, terminal)) = logged.id.zip(member.terminal) else { continue };
                self.check_sent(push, logged.accepted(), terminal, member.since)?;
            }
        }
        Ok(())
    }
}
