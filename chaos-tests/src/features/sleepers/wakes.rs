//! **Invariant.** Every push wakes every phone. Each leader sends a wake once, or up to three times if responses are lost.
//!
//! Tolerance: every term between the push and the phone's report counts as a leader.

use std::collections::{BTreeMap, BTreeSet};

/// The wakes that one phone must get, by push.
#[derive(Debug, Default)]
pub(super) struct Wakes(BTreeMap<u64, Expected>);

#[derive(Debug)]
struct Expected {
    first_term: u64,
    /// Set once the phone has reported the push.
    last_term: Option<u64>,
    may_lose_responses: bool,
}

impl Wakes {
    /// `may_lose_responses` describes the next fault, which also affects earlier pushes that are not reported.
    pub(super) fn expect(&mut self, push: u64, term: u64, may_lose_responses: bool) {
        self.0.insert(push, Expected { first_term: term, last_term: None, may_lose_responses });
        for open in self.0.values_mut().filter(|it| it.last_term.is_none()) {
            open.may_lose_responses |= may_lose_responses;
        }
    }

    pub(super) fn note_reported(&mut self, push: u64, term: u64) {
        self.0.entry(push).and_modify(|it| it.last_term = Some(term));
    }

    pub(super) fn reported(&self) -> BTreeSet<u64> {
        self.0.iter().filter(|(_, it)| it.last_term.is_some()).map(|(push, _)| *push).collect()
    }

    pub(super) fn missing(&self, phone: &str, received: &[u64]) -> Vec<String> {
        let missing = self.0.keys().filter(|push| !received.contains(push));
        missing.map(|push| format!("push {push} has not woken {phone}")).collect()
    }

    pub(super) fn violations(&self, phone: &str, received: &[u64]) -> Vec<String> {
        let excess = |push: &u64| {
            let count = received.iter().filter(|other| *other == push).count() as u64;
            let allowed = self.0.get(push).map_or(0, Expected::copies_max);
            (count > allowed).then(|| format!("push {push} woke {phone} {count} times, of at most {allowed}"))
        };
        BTreeSet::from_iter(received).into_iter().filter_map(excess).collect()
    }
}

impl Expected {
    fn copies_max(&self) -> u64 {
        let leaders = 1 + self.last_term.map_or(0, |last| last.saturating_sub(self.first_term));
        leaders * if self.may_lose_responses { 3 } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_copy_beyond_the_bound_is_found() {
        for (last_term, may_lose_responses, allowed) in
            [(4, false, 1), (5, false, 2), (4, true, 3), (5, true, 6)]
        {
            let mut wakes = Wakes::default();
            wakes.expect(7, 4, may_lose_responses);
            wakes.note_reported(7, last_term);
            wakes.expect(8, last_term, true);
            let found =
                [allowed, allowed + 1].map(|copies| wakes.violations("phone", &vec![7; copies]).len());
            assert_eq!(found, [0, 1]);
        }
    }

    #[test]
    fn a_lost_wake_and_one_for_another_push_are_found() {
        let mut wakes = Wakes::default();
        wakes.expect(7, 1, false);
        assert_eq!(wakes.missing("phone", &[8]), ["push 7 has not woken phone"]);
        assert_eq!(wakes.violations("phone", &[7, 8]).len(), 1);
    }
}
