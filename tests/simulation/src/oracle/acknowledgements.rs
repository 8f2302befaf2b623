//! Checks at level 9 that an acknowledgement which a surviving edge has read gives `delivered`.
//!
//! A PINGRESP proves the reading, because a PINGREQ never overtakes an acknowledgement. A message with Subscription
//! Identifiers is acknowledged once one connection has acknowledged every copy that it may have with QoS 1 or 2.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_proto::State;
use tables::Tables;

use super::{
    Oracle,
    violation::{Checked, ensure},
};
use crate::{
    event::Conn,
    message::{JOBS, Key},
};

#[derive(Debug, Default)]
pub(super) struct Acknowledgements {
    connections: BTreeMap<Conn, Connection>,
}

#[derive(Debug, Default)]
struct Connection {
    /// The messages whose live copies it has acknowledged, in order.
    keys: Vec<Key>,
    /// How many of them precede each unanswered PINGREQ.
    pings: VecDeque<usize>,
    /// How many of them the edge has certainly read.
    read: usize,
    /// The copies that it has acknowledged, by message and identifier.
    copies: BTreeSet<(Key, u32)>,
}

impl Oracle {
    /// A terminal acknowledges a message that did not come as a retained one.
    pub(crate) fn acknowledged_live(&mut self, conn: Conn, key: Key, identifier: Option<u32>) {
        let connection = self.acknowledgements.connections.entry(conn).or_default();
        if let Some(identifier) = identifier {
            connection.copies.insert((key, identifier));
            let client = &self.clients.terminals[self.clients.connections[conn].terminal];
            let sent = &self.ledger.messages[&key];
            let copies = client.acknowledged_identifiers(&sent.topic, sent.nth);
            if copies.iter().any(|copy| !connection.copies.contains(&(key, *copy))) {
                return;
            }
        }
        connection.keys.push(key);
    }

    pub(crate) fn pinging(&mut self, conn: Conn) {
        let connection = self.acknowledgements.connections.entry(conn).or_default();
        connection.pings.push_back(connection.keys.len());
    }

    pub(crate) fn ping_answered(&mut self, conn: Conn) {
        let connection = self.acknowledgements.connections.entry(conn).or_default();
        connection.read = connection.pings.pop_front().unwrap_or(connection.read);
    }

    /// The run must have settled.
    pub(super) fn check_acknowledgements(&self, tables: &Tables) -> Checked {
        let connections = self.acknowledgements.connections.iter();
        for (conn, connection) in connections.filter(|(conn, _)| self.unsent.has_edge_survived(**conn)) {
            let terminal = self.clients.connections[*conn].terminal;
            for key in &connection.keys[..connection.read] {
                let states = self.states_of(tables, *key, terminal).unwrap_or_default();
                ensure(states.is_empty() || states.contains(&State::Delivered), "status", || {
                    format!(
                        "{key:?} is {states:?}, although the edge has read its acknowledgement on connection {conn}"
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Returns a message's state for each number that the terminal has had, or for the share. `None` if the message is
    /// purged, which may have preceded the acknowledgement, or may exist twice.
    fn states_of(&self, tables: &Tables, key: Key, terminal: usize) -> Option<Vec<State>> {
        let (id, states) = match self.ledger.messages.get(&key) {
            Some(sent) => {
                let logged = sent.logged.as_ref().filter(|_| !sent.is_ambiguous())?;
                let own =
                    logged.members.values().filter(|it| sent.topic == JOBS || it.terminal == Some(terminal));
                (logged.id?, own.map(|it| it.state).collect())
            }
            None => self.people.state_of(key, terminal).map(|(id, state)| (id, vec![state]))?,
        };
        tables.counts(id).map(|_| states)
    }
}
