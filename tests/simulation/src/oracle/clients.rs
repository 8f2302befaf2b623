//! What is known about the terminals: their connections, credentials and subscriptions, and the rules that apply.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{AppId, Level, Qos, TerminalNo, command::TerminalChange, login::LoginChange};
use fabric_core::subscriptions::filter;
use raft_store::CommandBody;
use tables::{Applied, Tables};

use super::violation::{Checked, ensure};
use crate::{
    event::Conn,
    message::{self, JOBS, SHARE},
    plan::profile::{Profile, TerminalKind},
    scheduler::{Micros, SECOND, wall_ms},
};

const RAISED_WITHIN: Micros = 5 * SECOND;
/// The 400 ms of the guarantees, on the slowest clock.
const LEASE_ENDS_WITHIN: Micros = 410_000;

#[derive(Debug)]
pub(super) struct Clients {
    pub(super) terminals: Vec<Client>,
    pub(super) connections: Vec<Connection>,
    /// Set while the rules deny the secret topic.
    pub(super) denied_since: Option<Since>,
    /// Whether they ever did, which ends subscriptions.
    pub(super) was_denied: bool,
    pub(super) may_refuse: bool,
    /// By edge: the lowest level of its links.
    pub(super) link_levels: Vec<Level>,
    /// Set once the cluster is at level 8, unless a link is older.
    pub(super) level_8_since: Option<Since>,
    /// Each edge that has resumed with a current leader, and when that leader received its report.
    pub(super) resumes: Vec<(usize, Micros)>,
}

/// A change applies to the messages that are accepted after this entry, and not before this time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Since {
    pub(super) entry: u64,
    pub(super) at: Micros,
}

impl Since {
    pub(super) fn applies_to(self, (entry, at): (u64, Micros)) -> bool {
        self.entry < entry && self.at <= at
    }
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) kind: TerminalKind,
    /// Set once it is registered.
    pub(super) no: Option<TerminalNo>,
    pub(super) has_alias: bool,
    /// How many messages had been sent when it was last registered.
    pub(super) registered_at: usize,
    has_session: bool,
    /// How often the log has answered one of its CONNECTs with a new session. A repeated command counts again.
    fresh_starts: u32,
    /// When the session that the log last showed expires, at level 9.
    session_ends_at_ms: Option<u64>,
    /// Every filter that it has ever sent.
    requested: BTreeMap<&'static str, Requested>,
    /// The filters that a durable terminal certainly holds with QoS 1 or 2.
    pub(super) held: BTreeSet<&'static str>,
    pub(super) revoked_until: u64,
    /// The values of `revoked_until`.
    revocations: Vec<(u64, Since)>,
}

#[derive(Debug)]
struct Requested {
    qos_min: Qos,
    qos_max: Qos,
    /// How many messages had been sent when the subscription had certainly ended.
    ended_at: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) terminal: usize,
    pub(super) edge: usize,
    pub(super) opened_at: Micros,
    /// The last session of its terminal had expired by then.
    is_after_expiry: bool,
    /// The `fresh_starts` of its terminal when it was opened, plus its own.
    fresh_starts: u32,
    pub(super) issued_at: Option<u64>,
    /// Its CONNECT asked for a session that outlives it.
    pub(super) is_persistent: bool,
    /// Its credential was revoked before it was opened.
    pub(super) must_be_refused: bool,
    pub(super) is_accepted: bool,
    /// How many messages had been sent when it was accepted.
    pub(super) accepted_after: usize,
    /// Credentials of its terminal, its own or older ones, were revoked after it was opened. That discards its will.
    pub(super) is_of_revoked_terminal: bool,
    /// That happened at level 6, where a revocation leaves the will to the edge.
    pub(super) was_revoked_at_level_6: bool,
    /// After it was opened, a deletion ended its terminal's session without removing the terminal yet.
    pub(super) precedes_partial_deletion: bool,
    /// Set when the terminal has left it: whether with a DISCONNECT.
    pub(super) disconnected: Option<bool>,
}

impl Clients {
    pub(super) fn new(profile: &Profile) -> Self {
        let new = |kind: &TerminalKind| Client {
            kind: *kind,
            no: None,
            has_alias: false,
            registered_at: 0,
            has_session: false,
            fresh_starts: 0,
            session_ends_at_ms: None,
            requested: BTreeMap::new(),
            held: BTreeSet::new(),
            revoked_until: 0,
            revocations: Vec::new(),
        };
        Self {
            terminals: profile.terminals.iter().map(new).collect(),
            connections: Vec::new(),
            denied_since: None,
            was_denied: false,
            may_refuse: profile.limits.pushes_per_s > 0 || profile.waits_when_full,
            link_levels: (0..profile.edges).map(|edge| profile.oldest_link(edge)).collect(),
            level_8_since: None,
            resumes: Vec::new(),
        }
    }

    /// Returns the index of a registered terminal.
    pub(super) fn terminal_of(&self, no: TerminalNo) -> Option<usize> {
        self.terminals.iter().position(|client| client.no == Some(no))
    }

    /// Reads when the sessions without a connection expire.
    pub(super) fn follow_sessions(&mut self, tables: &Tables) {
        for (index, client) in self.terminals.iter_mut().enumerate().filter(|(_, it)| !it.kind.is_durable) {
            let no = client.no.or_else(|| tables.terminal_no(AppId::DEFAULT, &message::id(index)));
            if let Some(session) = no.and_then(|no| tables.session(no)) {
                client.session_ends_at_ms =
                    session.detached_at_ms.map(|at_ms| at_ms + u64::from(session.expiry_s) * 1_000);
            }
        }
    }

    /// Follows a command.
    pub(super) fn applied(&mut self, since: Since, level: Level, body: &CommandBody, result: &Applied) {
        match (body, result) {
            (CommandBody::RegisterTerminals { terminals, .. }, Applied::Registered { nos, .. }) => {
                for (index, no) in terminals.iter().filter_map(|it| message::index_of(&it.id)).zip(nos) {
                    (self.terminals[index].no, self.terminals[index].has_alias) = (Some(*no), true);
                }
            }
            (
                CommandBody::OpenSession(open) | CommandBody::OpenSessionWithRules(open, _),
                Applied::Session { present: false, .. },
            ) => {
                let Some(terminal) = message::index_of(&open.holder.terminal) else { return };
                self.terminals[terminal].fresh_starts += 1;
            }
            (CommandBody::Terminal(TerminalChange::ClearAlias { no, .. }), _) => {
                self.terminals.iter_mut().filter(|it| it.no == Some(*no)).for_each(|it| it.has_alias = false);
            }
            (CommandBody::Revoke { terminal: Some(id), issued_until, .. }, _) => {
                let Some(terminal) = message::index_of(id) else { return };
                for connection in self.connections.iter_mut().filter(|it| it.terminal == terminal) {
                    connection.is_of_revoked_terminal = true;
                    connection.was_revoked_at_level_6 |= level < Level::V0_2;
                }
                let client = &mut self.terminals[terminal];
                if *issued_until > client.revoked_until {
                    client.revoked_until = *issued_until;
                    client.revocations.push((*issued_until, since));
                }
            }
            (CommandBody::Login(LoginChange::SetRules(_, rules)), _) => {
                self.denied_since = if rules[0].allows { None } else { self.denied_since.or(Some(since)) };
                self.was_denied |= !rules[0].allows;
            }
            (CommandBody::Raise { level, .. }, _)
                if self.link_levels.iter().chain([level]).all(|it| *it >= Level::V0_3) =>
            {
                // Requests that are under way when the level is raised finish as they began.
                let at = if since.at == 0 { 0 } else { since.at + RAISED_WITHIN };
                self.level_8_since.get_or_insert(Since { at, ..since });
            }
            _ => {}
        }
    }

    pub(super) fn connecting(
        &mut self,
        opened_at: Micros,
        terminal: usize,
        edge: usize,
        issued_at: Option<u64>,
        is_persistent: bool,
    ) {
        let must_be_refused = issued_at.is_some_and(|at| at <= self.terminals[terminal].revoked_until);
        self.connections.push(Connection {
            terminal,
            edge,
            opened_at,
            is_after_expiry: self.terminals[terminal]
                .session_ends_at_ms
                .is_some_and(|at_ms| at_ms < wall_ms(opened_at)),
            fresh_starts: self.terminals[terminal].fresh_starts,
            issued_at,
            is_persistent,
            must_be_refused,
            is_accepted: false,
            accepted_after: 0,
            is_of_revoked_terminal: false,
            was_revoked_at_level_6: false,
            precedes_partial_deletion: false,
            disconnected: None,
        });
    }

    pub(super) fn connected(&mut self, conn: Conn, is_clean: bool, is_present: bool) -> Checked {
        ensure(!is_present || self.may_find_session(conn), "sessions", || {
            format!("connection {conn} found a session that had ended with its connection, or expired")
        })?;
        let connection = &mut self.connections[conn];
        let client = &mut self.terminals[connection.terminal];
        connection.is_accepted = true;
        connection.fresh_starts += u32::from(connection.is_persistent && !is_present);
        client.session_ends_at_ms = None;
        let had_session = std::mem::replace(&mut client.has_session, client.kind.is_durable);
        ensure(!connection.must_be_refused, "revocation", || {
            format!("connection {conn} was accepted with a revoked credential")
        })?;
        ensure(!(is_clean && is_present), "sessions", || {
            format!("the clean start of connection {conn} found a session")
        })?;
        ensure(is_present || !had_session, "sessions", || {
            format!("connection {conn} did not find its persistent session")
        })
    }

    /// Returns whether the terminal's last accepted connection may have left a session, or any that was not accepted: such
    /// an attempt may have been bound at any time.
    fn may_find_session(&self, conn: Conn) -> bool {
        let earlier =
            self.connections[..conn].iter().filter(|it| it.terminal == self.connections[conn].terminal);
        let last_accepted =
            earlier.clone().rfind(|it| it.is_accepted).filter(|_| !self.connections[conn].is_after_expiry);
        earlier.filter(|it| !it.is_accepted).chain(last_accepted).any(|it| it.is_persistent)
    }

    /// Returns whether an attempt without a CONNACK may have begun another session than that of an accepted connection. Even
    /// an older attempt may be bound late, but only the log can replace a persistent session.
    pub(super) fn may_have_unseen_session(&self, conn: Conn) -> bool {
        let own = &self.connections[conn];
        let is_over = !own.is_persistent || own.fresh_starts < self.terminals[own.terminal].fresh_starts;
        is_over && self.connections.iter().any(|it| it.terminal == own.terminal && !it.is_accepted)
    }

    pub(super) fn refused(&self, conn: Conn) -> Checked {
        ensure(self.is_revoked(conn), "revocation", || {
            format!("the valid credential of connection {conn} was refused")
        })
    }

    /// Returns whether a terminal's present connection may have lost its binding or session: to a late attempt, a
    /// revocation, a deletion or a registration.
    pub(super) fn may_be_stale(&self, conn: Conn) -> bool {
        let own = &self.connections[conn];
        own.is_of_revoked_terminal
            || own.precedes_partial_deletion
            || self.terminals[own.terminal].registered_at > 0
            || self.connections.iter().any(|it| it.terminal == own.terminal && !it.is_accepted)
    }

    fn is_revoked(&self, conn: Conn) -> bool {
        let Connection { terminal, issued_at, .. } = self.connections[conn];
        // The revocation of a deleted terminal also covers anonymous clients with its id.
        let revoked_until = self.terminals[terminal].revoked_until;
        revoked_until > 0 && issued_at.unwrap_or(0) <= revoked_until
    }

    /// Returns whether a connection's credential was revoked before a message was accepted.
    pub(super) fn was_revoked_before(&self, conn: Conn, accepted: (u64, Micros)) -> bool {
        let Connection { terminal, issued_at, .. } = self.connections[conn];
        let mut revocations = self.terminals[terminal].revocations.iter();
        issued_at
            .is_some_and(|at| revocations.any(|(until, since)| at <= *until && since.applies_to(accepted)))
    }
}

impl Client {
    pub(super) fn note_requested(&mut self, filter: &'static str, qos: Qos) {
        let before = self.requested.get(filter).map_or((qos, qos), |it| (it.qos_min, it.qos_max));
        let requested = Requested { qos_min: before.0.min(qos), qos_max: before.1.max(qos), ended_at: None };
        self.requested.insert(filter, requested);
    }

    /// Returns the lowest QoS with which the terminal has ever subscribed to a filter.
    pub(super) fn lowest_qos(&self, filter: &str) -> Option<Qos> {
        self.requested.get(filter).map(|it| it.qos_min)
    }

    /// Notes that a subscription may end. Its queued QoS 2 messages then come with QoS 1.
    pub(super) fn note_ending(&mut self, filter: &str) {
        if let Some(requested) = self.requested.get_mut(filter) {
            requested.qos_min = requested.qos_min.min(Qos::AtLeastOnce);
        }
    }

    /// Notes that a subscription has ended, or all have, after `sent` messages.
    pub(super) fn note_ended(&mut self, filter: Option<&str>, sent: usize) {
        for (_, requested) in
            self.requested.iter_mut().filter(|(it, _)| filter.is_none_or(|filter| filter == **it))
        {
            requested.ended_at.get_or_insert(sent);
        }
    }

    /// Returns the lowest and highest QoS with which it may subscribe to the topic of the `nth` message of the run.
    pub(super) fn subscribed_qos(&self, topic: &str, nth: usize) -> Option<(Qos, Qos)> {
        let ranges = self.matching(topic, nth).map(|(_, it)| (it.qos_min, it.qos_max));
        ranges.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// Returns the identifiers for which the `nth` message of the run may have a copy that needs an acknowledgement.
    pub(super) fn acknowledged_identifiers(&self, topic: &str, nth: usize) -> Vec<u32> {
        let acknowledged = self.matching(topic, nth).filter(|(_, it)| it.qos_max != Qos::AtMostOnce);
        acknowledged.filter_map(|(filter, _)| message::identifier(filter)).collect()
    }

    /// Returns the subscriptions to a topic that it may have had since the `nth` message of the run was sent.
    fn matching(&self, topic: &str, nth: usize) -> impl Iterator<Item = (&'static str, &Requested)> {
        let all = self.requested.iter().map(|(filter, it)| (*filter, it));
        all.filter(move |(filter, it)| matches(topic, filter) && it.ended_at.is_none_or(|sent| nth < sent))
    }

    /// Returns whether a leader that has missed the last revocation may still have its lease.
    pub(super) fn is_revoked_within_lease(&self, now: Micros) -> bool {
        self.revocations.last().is_some_and(|(_, since)| now <= since.at + LEASE_ENDS_WITHIN)
    }

    pub(super) fn certainly_subscribes_to(&self, topic: &str) -> bool {
        self.held.iter().any(|filter| matches(topic, filter))
    }
}

pub(super) fn matches(topic: &str, filter: &str) -> bool {
    filter::matches(topic, if filter == SHARE { JOBS } else { filter })
}
