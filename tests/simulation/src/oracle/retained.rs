//! Checks at level 9 that an older value of a topic follows a newer one only when a resumed session repeats it.
//!
//! Every message on such a topic is retained, so a retained message that follows a later message is an older value too.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::evidence::Origin;
use harness::packet::Publish;

use super::{
    Oracle,
    violation::{Checked, ensure},
};
use crate::{event::Conn, message::Key};

#[derive(Debug, Default)]
pub(super) struct Retained {
    /// The connections that found a session.
    resumed: BTreeSet<Conn>,
    /// The values that each terminal has received, live or as retained messages.
    received: BTreeSet<(usize, Key)>,
    /// By connection and topic.
    newest: BTreeMap<(Conn, String), Value>,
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
    pub(super) fn check_retained(&mut self, conn: Conn, key: Key, publish: &Publish) -> Checked {
        let sent = self.ledger.messages.get(&key);
        let Some(sent) = sent.filter(|it| matches!(it.origin, Origin::Retain(_))) else { return Ok(()) };
        let terminal = self.clients.connections[conn].terminal;
        let is_known = !self.retained.received.insert((terminal, key));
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
