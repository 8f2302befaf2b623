//! Checks at level 9 that an older value of a topic follows a newer one only when a resumed session repeats it, and
//! that a SUBSCRIBE brings a retained QoS 2 message at most once.
//!
//! Every message on such a topic is retained, so a retained message that follows a later message is an older value too.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::evidence::Origin;
use cluster_proto::Qos;
use harness::packet::Publish;

use super::{
    Oracle,
    violation::{Checked, ensure},
};
use crate::{
    event::Conn,
    message::{self, Key, STATES},
};

#[derive(Debug, Default)]
pub(super) struct Retained {
    /// The connections that found a session.
    resumed: BTreeSet<Conn>,
    /// The values that each terminal has received, live or as retained messages.
    received: BTreeSet<(usize, Key)>,
    /// By connection and topic.
    newest: BTreeMap<(Conn, String), Value>,
    /// By terminal: how often it has subscribed to the retained topics with QoS 2.
    subscribes: BTreeMap<usize, u32>,
    /// The terminals that have done so below level 9.
    exempt: BTreeSet<usize>,
    /// By terminal and value: how many deliveries as a retained QoS 2 message have certainly begun.
    begun: BTreeMap<(usize, Key), u32>,
}

/// A value of a topic, as a connection has received it.
#[derive(Clone, Copy, Debug)]
struct Value {
    key: Key,
    /// Its place in the log.
    position: usize,
    is_dup: bool,
    /// The terminal had received it before.
    is_known: bool,
}

impl Oracle {
    pub(super) fn note_subscribe(&mut self, terminal: usize, filter: &str, qos: Qos) {
        if filter != STATES || qos != Qos::ExactlyOnce {
            return;
        }
        *self.retained.subscribes.entry(terminal).or_default() += 1;
        let conn = self.clients.connections.iter().rposition(|it| it.terminal == terminal);
        if !conn.is_some_and(|conn| self.keeps_retained_order(conn)) {
            self.retained.exempt.insert(terminal);
        }
    }

    pub(super) fn check_retained(&mut self, conn: Conn, key: Key, publish: &Publish) -> Checked {
        let sent = self.ledger.messages.get(&key);
        let Some(sent) = sent.filter(|it| matches!(it.origin, Origin::Retain(_))) else { return Ok(()) };
        let terminal = self.clients.connections[conn].terminal;
        let is_known = !self.retained.received.insert((terminal, key));
        if publish.retain && publish.qos == 2 {
            self.retained.check_once(terminal, key, publish.dup)?;
        }
        // Only a message that the log has exactly once has a place among the values.
        let Some(logged) = sent.logged.as_ref().filter(|_| !sent.is_ambiguous()) else { return Ok(()) };
        if !self.keeps_retained_order(conn) || !sent.publisher.is_some_and(|it| self.keeps_retained_order(it))
        {
            return Ok(());
        }
        let value = Value { key, position: logged.position, is_dup: publish.dup, is_known };
        self.retained.check_order(conn, &sent.topic, value)
    }

    /// A run may rise to level 9 from below 8, where QoS 0 messages and pages have no place in the log.
    fn keeps_retained_order(&self, conn: Conn) -> bool {
        let opened_at = self.clients.connections[conn].opened_at;
        self.unsent.is_at_level_9(conn) && self.clients.level_8_since.is_some_and(|it| it.at <= opened_at)
    }
}

impl Retained {
    pub(super) fn session_resumed(&mut self, conn: Conn) {
        self.resumed.insert(conn);
    }

    /// Counts over the whole run, because the client cannot always know which session it has resumed.
    fn check_once(&mut self, terminal: usize, key: Key, is_dup: bool) -> Checked {
        let subscribes = self.subscribes.get(&terminal).copied().unwrap_or(0);
        let begun = self.begun.entry((terminal, key)).or_default();
        *begun += u32::from(!is_dup || *begun == 0);
        ensure(*begun <= subscribes || self.exempt.contains(&terminal), "once", || {
            let name = message::name(terminal);
            format!(
                "{name} received the retained {key:?} {begun} times with QoS 2, for {subscribes} SUBSCRIBE"
            )
        })
    }

    fn check_order(&mut self, conn: Conn, topic: &str, value: Value) -> Checked {
        let newest = self.newest.entry((conn, topic.to_owned())).or_insert(value);
        if newest.position < value.position {
            *newest = value;
        }
        // What a lost edge had written comes again without the DUP flag, perhaps unread, after the resumed deliveries.
        let may_be_repeat = self.resumed.contains(&conn) && (value.is_dup || value.is_known || newest.is_dup);
        ensure(newest.position == value.position || may_be_repeat, "retained", || {
            format!("connection {conn} received {:?} on {topic} after the newer {:?}", value.key, newest.key)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(position: usize) -> Value {
        Value { key: Key(position as u64), position, is_dup: false, is_known: false }
    }

    #[test]
    fn a_subscribe_begins_one_qos_2_delivery_of_a_value() {
        let mut retained = Retained::default();
        retained.subscribes.insert(0, 1);
        let mut allows = |key: u64, is_dup: bool| retained.check_once(0, Key(key), is_dup).is_ok();
        assert!(allows(1, false) && allows(1, true) && allows(2, true));
        assert!(!allows(1, false) && !allows(2, false));
    }

    #[test]
    fn an_older_value_follows_a_newer_one_only_as_the_repeat_of_a_resumed_session() {
        let mut retained = Retained::default();
        retained.session_resumed(1);
        for conn in [0, 1] {
            let mut allows = |topic: &str, value: Value| retained.check_order(conn, topic, value).is_ok();
            assert!(allows("a", value(2)) && allows("a", value(2)) && allows("b", value(0)));
            assert!(!allows("a", value(1)));
            assert_eq!(allows("a", Value { is_dup: true, ..value(1) }), conn == 1);
            assert_eq!(allows("a", Value { is_known: true, ..value(1) }), conn == 1);
        }
    }
}
