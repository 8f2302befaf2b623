//! **Invariant.** A push that was retried with its idempotency key exists once: all responses name one push id, different
//! pushes have different ids, and no terminal receives a push twice on one connection.
//!
//! Tolerance: delivery is at least once, so a later connection may receive the push again. One connection never does,
//! because its edge knows what it has sent. A bridge may bring a message in twice. Each Subscription Identifier
//! has a copy of its own.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use crate::evidence::{Evidence, Key, Origin};

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut owners: BTreeMap<u64, Key> = BTreeMap::new();
    for (key, push) in &evidence.pushes {
        if push.ids.len() > 1 {
            found.push(format!("{key:?} was accepted as {:?}", push.ids));
        }
        for id in &push.ids {
            if let Some(other) = owners.insert(*id, *key) {
                found.push(format!("{other:?} and {key:?} were both accepted as push {id}"));
            }
        }
    }
    let mut seen = BTreeSet::new();
    let is_bridged = |key| evidence.pushes.get(&key).is_some_and(|push| push.origin == Origin::Bridge);
    let again = evidence
        .receptions
        .iter()
        .filter(|r| !seen.insert((r.connection, r.key, r.copy)) && !is_bridged(r.key));
    found.extend(again.map(|r| {
        let ids = evidence.pushes.get(&r.key).map(|push| &push.ids);
        format!("{} received {:?} {ids:?} twice on connection {}", r.terminal, r.key, r.connection)
    }));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::made_up::{FIRST, ONE, clean, received};

    #[test]
    fn a_push_accepted_twice_is_found() {
        let mut evidence = clean();
        evidence.pushes.get_mut(&FIRST).unwrap().ids.insert(555);
        assert_eq!(violations(&evidence).len(), 1);
    }

    #[test]
    fn one_id_for_two_pushes_is_found() {
        let mut evidence = clean();
        evidence.pushes.get_mut(&FIRST).unwrap().ids = [101].into();
        assert_eq!(violations(&evidence).len(), 1);
    }

    #[test]
    fn a_second_reception_counts_on_the_same_connection_only() {
        let mut evidence = clean();
        let mut again = received(ONE, FIRST, 20);
        again.connection = 77;
        evidence.receptions.push(again);
        assert_eq!(violations(&evidence).len(), 0);
        evidence.receptions.push(again);
        assert_eq!(violations(&evidence).len(), 1);
    }
}
