//! Checks that a status which says that a terminal did not get a push is true.

use std::collections::BTreeMap;

use cluster_proto::{Level, State};

use super::{
    ledger::Ledger,
    violation::{Checked, ensure},
};
use crate::{
    event::Conn,
    message::{self, JOBS, Key},
};

#[derive(Debug, Default)]
pub(super) struct Unsent {
    /// The highest term that any leader has had.
    pub(super) term: u64,
    /// The connections that were opened at level 9.
    connections: BTreeMap<Conn, Connection>,
}

#[derive(Debug)]
struct Connection {
    terminal: usize,
    edge: usize,
    /// When it was opened.
    term: u64,
    has_edge_ended: bool,
    /// The messages that it has received with QoS 1 or 2.
    received: Vec<Key>,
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

    pub(super) fn received(&mut self, conn: Conn, key: Key) {
        self.connections.entry(conn).and_modify(|connection| connection.received.push(key));
    }

    pub(super) fn edge_ended(&mut self, edge: usize) {
        self.connections
            .values_mut()
            .for_each(|connection| connection.has_edge_ended |= connection.edge == edge);
    }

    pub(super) fn check(&self, ledger: &Ledger) -> Checked {
        // A new leader does not know the connections of an edge that never resumes.
        let known = self.connections.iter().filter(|(_, it)| !it.has_edge_ended || it.term == self.term);
        for (conn, Connection { terminal, received, .. }) in known {
            for key in received {
                let sent = &ledger.messages[key];
                let logged = sent.logged.as_ref().filter(|_| sent.topic != JOBS && !sent.is_ambiguous());
                let Some(member) = logged.and_then(|logged| logged.member(*terminal)) else { continue };
                ensure(
                    matches!(member.state, State::Pending | State::Sent | State::Delivered),
                    "status",
                    || {
                        let name = message::name(*terminal);
                        format!(
                            "{key:?} is {:?}, but {name} has received it on connection {conn}",
                            member.state
                        )
                    },
                )?;
            }
        }
        Ok(())
    }
}
