//! **Invariant (I12).** For each terminal and priority, pushes first arrive in the order of their push ids. The messages
//! that one terminal publishes first arrive in the order in which it published them.
//!
//! At level 9, a will follows the messages of its connection, and precedes those of the next one.
//!
//! Tolerance: redeliveries and messages from a bridge are not checked. The following may arrive late, and below level 9
//! they are not checked, nor are wills:
//!
//! - a PUBLISH without PUBACK, or the will of a CONNECT without CONNACK, which may have waited in an edge that was cut off
//!   while the terminal went on elsewhere. The PUBLISH may be late only if the leader was lost too, but the evidence has no
//!   elections;
//! - a push with a schedule, a pace or stages, which is ordered by its release.
//!
//! The order starts again after a restore or recovery, which may bring back a push that a lost push had replaced.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use crate::evidence::{Evidence, Key, Origin, Terminal};

/// What is ordered among itself at one terminal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Log { urgent: bool },
    Publisher(Terminal),
}

/// Where a message belongs in its lane.
enum Place {
    At(u64),
    NotBefore(u64),
}

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    let mut last: BTreeMap<(Terminal, Lane, usize), (u64, Key)> = BTreeMap::new();
    for reception in &evidence.receptions {
        let terminal = reception.terminal;
        let key = reception.key;
        if !seen.insert((terminal, key)) {
            continue;
        }
        let Some((lane, place)) = place(evidence, key) else { continue };
        let (place, may_be_late) = match place {
            Place::At(place) => (place, false),
            Place::NotBefore(place) if evidence.is_level_9 => (place, true),
            Place::NotBefore(_) => continue,
        };
        let rollbacks = evidence.rollbacks_before(reception.connection);
        let before = last.entry((terminal, lane, rollbacks)).or_insert((place, key));
        if place >= before.0 {
            *before = (place, key);
        } else if !may_be_late {
            found.push(format!("{terminal} received {key:?} ({place}) after {:?} ({})", before.1, before.0));
        }
    }
    found
}

fn place(evidence: &Evidence, key: Key) -> Option<(Lane, Place)> {
    let push = evidence.pushes.get(&key)?;
    match push.origin {
        Origin::Publish(by) if push.accepted => Some((Lane::Publisher(by), Place::At(key.0))),
        Origin::Will(by) if push.accepted && evidence.is_level_9 => {
            // Each CONNECT takes the key of its will, so the keys of a connection's messages end at the next will.
            let next = evidence.pushes.range(Key(key.0 + 1)..).find(|(_, next)| next.origin == push.origin);
            Some((Lane::Publisher(by), Place::At(next.map_or(u64::MAX, |(next, _)| next.0))))
        }
        Origin::Publish(by) | Origin::Will(by) => Some((Lane::Publisher(by), Place::NotBefore(key.0))),
        Origin::Retain(_) | Origin::Bridge => None,
        Origin::Identity | Origin::Online | Origin::Topic => {
            let id = *push.ids.first()?;
            let place = if push.released_from_ms.is_some() { Place::NotBefore(id) } else { Place::At(id) };
            Some((Lane::Log { urgent: key.is_urgent() }, place))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::made_up::{FIRST, ONE, SECOND, clean, push, received};

    #[test]
    fn a_newer_push_first_is_found() {
        let mut evidence = clean();
        evidence.receptions = vec![received(ONE, SECOND, 10), received(ONE, FIRST, 11)];
        assert_eq!(violations(&evidence).len(), 1);
    }

    #[test]
    fn an_urgent_push_may_come_before_an_older_ordinary_one() {
        let (mut evidence, urgent) = (clean(), Key(102));
        let newer = evidence.pushes[&SECOND].clone();
        evidence.pushes.insert(urgent, newer);
        evidence.receptions = vec![received(ONE, urgent, 10), received(ONE, FIRST, 11)];
        assert_eq!(violations(&evidence).len(), 0);
    }

    #[test]
    fn a_scheduled_push_may_be_late_but_overtakes_no_older_push() {
        for (scheduled, found) in [(FIRST, 0), (SECOND, 1)] {
            let mut evidence = Evidence { is_level_9: true, ..clean() };
            evidence.pushes.get_mut(&scheduled).unwrap().released_from_ms = Some(0);
            evidence.receptions = vec![received(ONE, SECOND, 10), received(ONE, FIRST, 11)];
            assert_eq!(violations(&evidence).len(), found, "{scheduled:?}");
        }
    }

    #[test]
    fn a_will_belongs_between_the_messages_of_two_connections() {
        let (will, message) = (Origin::Will(Terminal(8)), Origin::Publish(Terminal(8)));
        let made = [(Key(1), will), (Key(2), message), (Key(3), will), (Key(4), message)];
        for (order, found) in [([2, 1, 4, 3], 0), ([1, 2, 4, 3], 1), ([2, 4, 1, 3], 1)] {
            let evidence = Evidence {
                is_level_9: true,
                pushes: made.map(|(key, origin)| (key, push(origin, key, &[ONE]))).into(),
                receptions: order.map(|key| received(ONE, Key(key), 10)).into(),
                ..Evidence::default()
            };
            assert_eq!(violations(&evidence).len(), found, "{order:?}");
        }
    }

    #[test]
    fn a_repetition_is_not_out_of_order() {
        let mut evidence = clean();
        evidence.receptions.push(received(ONE, FIRST, 20));
        assert_eq!(violations(&evidence).len(), 0);
    }

    #[test]
    fn what_different_terminals_publish_is_not_ordered() {
        let mut evidence = clean();
        evidence.pushes.get_mut(&FIRST).unwrap().origin = Origin::Publish(Terminal(8));
        evidence.pushes.get_mut(&SECOND).unwrap().origin = Origin::Publish(Terminal(9));
        evidence.receptions = vec![received(ONE, SECOND, 10), received(ONE, FIRST, 11)];
        assert_eq!(violations(&evidence).len(), 0);
        evidence.pushes.get_mut(&SECOND).unwrap().origin = Origin::Publish(Terminal(8));
        assert_eq!(violations(&evidence).len(), 1);
    }
}
