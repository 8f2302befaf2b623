//! **Invariant.** A label lists exactly the pushes that were accepted with it.

use std::collections::BTreeSet;

use super::Violation;
use crate::evidence::Evidence;

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let expected: BTreeSet<(String, u64)> =
        evidence.pushes.values().filter_map(|push| Some((push.label.clone()?, *push.ids.first()?))).collect();
    let listed = &evidence.features.labelled;
    let missing = expected.difference(listed).map(|(label, id)| format!("{label} does not list push {id}"));
    let wrong = listed.difference(&expected).map(|(label, id)| format!("{label} wrongly lists push {id}"));
    missing.chain(wrong).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::made_up::{FIRST, SECOND, clean};

    #[test]
    fn a_push_that_is_missing_or_under_another_label_is_found() {
        let mut evidence = clean();
        evidence.pushes.get_mut(&FIRST).unwrap().label = Some("a=1".to_owned());
        assert_eq!(violations(&evidence), ["a=1 does not list push 100"]);
        evidence.features.labelled.insert(("a=1".to_owned(), FIRST.0));
        assert_eq!(violations(&evidence).len(), 0);
        evidence.features.labelled.insert(("a=1".to_owned(), SECOND.0));
        assert_eq!(violations(&evidence), ["a=1 wrongly lists push 101"]);
    }
}
