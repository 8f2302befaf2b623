//! **Invariant.** A new subscriber receives the last retained message of every topic.
//!
//! Tolerance: a PUBLISH without PUBACK may have been stored after a later one, because it may have waited in a paused
//! edge. At level 9 that also takes a lost leader, but the evidence has no elections.

use super::Violation;
use crate::evidence::{Evidence, Key, Look, Terminal};

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    evidence.looks.iter().flat_map(|look| lost(evidence, look)).collect()
}

fn lost(evidence: &Evidence, look: &Look) -> Vec<Violation> {
    let lost = look.kept.iter().filter(|(terminal, key)| !is_told(evidence, look, **terminal, **key));
    lost.map(|(terminal, key)| format!("the retained message {key:?} of {terminal} is missing")).collect()
}

fn is_told(evidence: &Evidence, look: &Look, terminal: Terminal, kept: Key) -> bool {
    look.found.iter().any(|key| {
        evidence.retained_by(*key) == Some(terminal) && (*key >= kept || !evidence.pushes[key].accepted)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checks::made_up::{FIRST, ONE, SECOND, clean},
        evidence::Origin,
    };

    #[test]
    fn an_older_message_than_the_last_one_is_found_unless_nobody_knew_its_outcome() {
        let mut evidence = clean();
        for key in [FIRST, SECOND] {
            evidence.pushes.get_mut(&key).unwrap().origin = Origin::Retain(ONE);
        }
        let look =
            |found: &[Key]| Look { kept: [(ONE, SECOND)].into(), found: found.iter().copied().collect() };
        evidence.looks = vec![look(&[SECOND])];
        assert_eq!(violations(&evidence).len(), 0);
        evidence.looks = vec![look(&[]), look(&[FIRST])];
        assert_eq!(violations(&evidence).len(), 2);
        evidence.pushes.get_mut(&FIRST).unwrap().accepted = false;
        assert_eq!(violations(&evidence).len(), 1);
    }
}
