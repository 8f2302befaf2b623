//! Checks that a will is published once when its connection is lost, and never after a DISCONNECT that a surviving edge has
//! read.
//!
//! Below level 9, only a prompt takeover is checked for that: one on the same edge, or just after the leader has received
//! the DISCONNECT. The time of a delayed will is not checked.

use std::collections::BTreeMap;

use cluster_proto::{
    Level, NodeId,
    command::OpenSession,
    link::{Bind, Unbind, WillFate},
};

use super::{
    clients::Clients,
    ledger::Ledger,
    violation::{Checked, ensure},
};
use crate::{
    event::Conn,
    message::{self, Key},
    plan::operation::Will,
    scheduler::{MS, Micros},
};

/// A takeover that is committed within this time has not timed out.
const PROMPT: Micros = 1_900 * MS;

#[derive(Debug, Default)]
pub(super) struct Wills {
    wills: BTreeMap<Key, Fate>,
    /// By edge and `Bind::bind_no`: the will, and when the leader last received the Bind.
    binds: BTreeMap<(usize, u64), (Option<Key>, Micros)>,
    /// By terminal: the will of the last connection that the log has given its session.
    latest: BTreeMap<usize, Option<Key>>,
}

#[derive(Debug)]
struct Fate {
    conn: Conn,
    is_delayed: bool,
    /// Its edge has asked the leader to discard it.
    is_discarded: bool,
    /// When the leader last received that.
    discard_received_at: Option<Micros>,
    /// It was published while its edge could still have reported a DISCONNECT.
    is_published_early: bool,
    is_stored: bool,
    /// A deletion has ended its session.
    is_deleted: bool,
    /// Its connection was opened at level 9.
    is_exact: bool,
}

impl Wills {
    pub(super) fn add(&mut self, conn: Conn, will: Will, is_persistent: bool, level: Level) {
        let fate = Fate {
            conn,
            // The end of the session ends the delay.
            is_delayed: will.delay_s > 0 && is_persistent,
            is_discarded: false,
            discard_received_at: None,
            is_published_early: false,
            is_stored: false,
            is_deleted: false,
            is_exact: level >= Level::V0_4,
        };
        self.wills.insert(message::will_key(conn), fate);
    }

    /// An incarnation has ended. Its uncommitted DISCONNECTs are lost, and the next one numbers its Binds anew.
    pub(super) fn edge_ended(&mut self, edge: NodeId) {
        self.binds.retain(|(other, _), _| message::edge_id(*other) != edge);
    }

    pub(super) fn bind_received(&mut self, now: Micros, edge: usize, bind: &Bind) {
        let will = bind.will.as_ref().and_then(|will| message::key_of(&will.message.payload));
        self.binds.insert((edge, bind.bind_no), (will, now));
    }

    fn fate_of(&mut self, edge: usize, unbind: &Unbind) -> Option<&mut Fate> {
        self.wills.get_mut(&self.binds.get(&(edge, unbind.bind_no))?.0?)
    }

    pub(super) fn unbind_sent(&mut self, clients: &Clients, edge: usize, unbind: &Unbind) -> Checked {
        let Some(fate) = self.fate_of(edge, unbind) else { return Ok(()) };
        fate.is_discarded |= unbind.will == WillFate::Discard;
        fate.check(clients)
    }

    pub(super) fn unbind_received(&mut self, now: Micros, edge: usize, unbind: &Unbind) {
        if let Some(fate) = self.fate_of(edge, unbind).filter(|_| unbind.will == WillFate::Discard) {
            fate.discard_received_at = Some(now);
        }
    }

    pub(super) fn session_opened(&mut self, open: &OpenSession) {
        let Some(terminal) = message::index_of(&open.holder.terminal) else { return };
        let will = open.will.as_ref().and_then(|will| message::key_of(&will.message.payload));
        self.latest.insert(terminal, will);
    }

    /// The first step of a deletion discards the will of the session, and no other.
    pub(super) fn session_deleted(&mut self, terminal: usize) {
        if let Some(key) = self.latest.remove(&terminal).flatten()
            && let Some(fate) = self.wills.get_mut(&key)
        {
            fate.is_deleted = true;
        }
    }

    /// Notes that an entry has stored a will. Returns its key if an earlier entry had too, for a repeated Bind.
    pub(super) fn stored(&mut self, open: &OpenSession) -> Option<Key> {
        let key = message::key_of(&open.will.as_ref()?.message.payload)?;
        let fate = self.wills.get_mut(&key).filter(|fate| !fate.is_exact)?;
        // A will that was published before is that of the first attempt, which another connection has taken over.
        fate.is_published_early = false;
        std::mem::replace(&mut fate.is_stored, true).then_some(key)
    }

    /// `opened`: the sessions that the same entry has opened.
    pub(super) fn published(
        &mut self,
        clients: &Clients,
        now: Micros,
        key: Key,
        opened: &[&OpenSession],
    ) -> Checked {
        let Some(fate) = self.wills.get_mut(&key) else { return Ok(()) };
        let connection = &clients.connections[fate.conn];
        let has_bind = self.binds.values().any(|(will, _)| *will == Some(key));
        let is_prompt = |open: &&OpenSession| {
            let bind = self.binds.iter().find(|((edge, bind_no), _)| {
                (message::edge_id(*edge), *bind_no) == (open.holder.edge, open.holder.bind_no)
            });
            let Some((&(edge, _), &(_, bind_at))) = bind else { return false };
            let since = match edge == connection.edge {
                true => Some(bind_at),
                false => fate.discard_received_at.filter(|at| *at <= bind_at),
            };
            since.is_some_and(|at| now < at + PROMPT)
        };
        let first = opened.iter().find(|open| open.holder.terminal == message::id(connection.terminal));
        fate.is_published_early = has_bind && (fate.is_exact || first.is_some_and(is_prompt));
        fate.check(clients)
    }

    /// Returns the connection of a will that was set at level 9, and whether the will is delayed.
    fn exact(&self, key: Key) -> Option<(Conn, bool)> {
        self.wills.get(&key).filter(|fate| fate.is_exact).map(|fate| (fate.conn, fate.is_delayed))
    }

    /// Checks that the log has each will behind its connection's messages, and before those of the client's later
    /// connections. The order within one entry is not known.
    pub(super) fn check_order(&self, clients: &Clients, ledger: &Ledger) -> Checked {
        for (will, sent) in &ledger.messages {
            let (Some((conn, is_delayed)), Some(published)) = (self.exact(*will), &sent.logged) else {
                continue;
            };
            let own = &clients.connections[conn];
            for (key, other) in ledger.messages.iter().filter(|(_, it)| !it.is_resent) {
                let (Some(from), Some(logged)) = (other.publisher, &other.logged) else { continue };
                // An attempt without a CONNACK may have been bound after a later connection.
                let is_next =
                    own.is_accepted && conn < from && clients.connections[from].terminal == own.terminal;
                let is_late = from == conn && published.entry < logged.entry;
                let is_early = is_next && !is_delayed && logged.entry < published.entry;
                ensure(!is_late && !is_early, "wills", || {
                    format!(
                        "{key:?} of connection {from} is on the wrong side of the will of connection {conn}"
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Returns a will that is due and not published, if there is one.
    pub(super) fn overdue(&self, clients: &Clients, ledger: &Ledger) -> Option<String> {
        let (key, fate) = self.wills.iter().find(|(key, fate)| {
            let connection = &clients.connections[fate.conn];
            let is_due = connection.is_accepted && connection.disconnected == Some(false) && !fate.is_delayed;
            let is_void = connection.is_of_revoked_terminal || fate.is_deleted;
            is_due && !is_void && ledger.messages[key].logged.is_none()
        })?;
        Some(format!("the will {key:?} of connection {} is not published", fate.conn))
    }
}

impl Fate {
    fn check(&self, clients: &Clients) -> Checked {
        let connection = &clients.connections[self.conn];
        // At level 6, the next connection does not wait for the edge of a revoked one.
        let has_disconnected = connection.disconnected == Some(true) && !connection.was_revoked_at_level_6;
        let is_wrong = (has_disconnected || self.is_exact) && self.is_discarded && self.is_published_early;
        ensure(!is_wrong, "wills", || {
            format!("the will of connection {} was published despite its DISCONNECT", self.conn)
        })
    }
}
