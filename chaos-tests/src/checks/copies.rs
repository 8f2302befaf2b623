//! **Invariant.** A topic push is delivered to a terminal with overlapping subscriptions only when the terminal has
//! acknowledged one copy for each Subscription Identifier.

use std::collections::BTreeSet;

use super::Violation;
use crate::evidence::{COPIES, Evidence, Origin, State};

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let acknowledged = evidence.receptions.iter().filter(|r| r.acknowledged);
    let acknowledged: BTreeSet<_> = acknowledged.filter_map(|r| Some((r.key, r.terminal, r.copy?))).collect();
    let mut found = Vec::new();
    for (key, push) in evidence.pushes.iter().filter(|(_, push)| push.origin == Origin::Topic) {
        let delivered = evidence.finals.get(key).and_then(|status| status.terminals.get(&State::Delivered));
        for terminal in delivered.into_iter().flat_map(|all| all.intersection(&evidence.overlapping)) {
            let lacking = COPIES.into_iter().filter(|copy| !acknowledged.contains(&(*key, *terminal, *copy)));
            found.extend(lacking.map(|copy| {
                format!("{key:?} {:?} is delivered to {terminal} without copy {copy}", push.ids)
            }));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checks::{
            self,
            made_up::{ONE, SECOND, clean, received},
        },
        evidence::Reception,
    };

    #[test]
    fn a_missing_copy_and_a_repeated_one_are_found() {
        for (copies, found) in [(vec![2, 1], 0), (vec![2], 1), (vec![2, 1, 1], 1)] {
            let mut evidence = Evidence { overlapping: [ONE].into(), ..clean() };
            evidence.receptions.retain(|r| r.key != SECOND);
            let copy = |copy: &usize| Reception { copy: Some(*copy), ..received(ONE, SECOND, 12) };
            evidence.receptions.extend(copies.iter().map(copy));
            assert_eq!(checks::violations(&evidence, 10).len(), found, "{copies:?}");
        }
    }
}
