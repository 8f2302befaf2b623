//! Builds small, artificial evidence for the unit tests of the checks.

use crate::evidence::{
    Counts, Evidence, FinalStatus, Key, Observation, Origin, Push, Reception, State, Terminal,
};

pub(crate) const ONE: Terminal = Terminal(1);
pub(crate) const TWO: Terminal = Terminal(2);
pub(crate) const FIRST: Key = Key(100);
pub(crate) const SECOND: Key = Key(101);

/// An accepted push with push id = key that must reach `promised`.
pub(crate) fn push(origin: Origin, key: Key, promised: &[Terminal]) -> Push {
    let promised = promised.iter().copied().collect();
    Push { ids: [key.0].into(), accepted: true, ..Push::new(origin, promised) }
}

pub(crate) fn received(terminal: Terminal, key: Key, at_ms: u64) -> Reception {
    Reception { terminal, connection: u64::from(terminal.0), key, copy: None, at_ms, acknowledged: true }
}

pub(crate) fn status(states: &[(State, &[Terminal])]) -> FinalStatus {
    let mut result = FinalStatus::default();
    for (state, terminals) in states {
        result.terminals.insert(*state, terminals.iter().copied().collect());
        result.counts.by_state.insert(*state, terminals.len() as u64);
        result.counts.audience += terminals.len() as u64;
    }
    result
}

pub(crate) fn counts(audience: u64, by_state: &[(State, u64)]) -> Counts {
    Counts { audience, by_state: by_state.iter().copied().collect() }
}

/// Two identity pushes to one terminal each, all as it should be.
pub(crate) fn clean() -> Evidence {
    Evidence {
        pushes: [
            (FIRST, push(Origin::Identity, FIRST, &[ONE, TWO])),
            (SECOND, push(Origin::Topic, SECOND, &[ONE])),
        ]
        .into(),
        receptions: vec![received(ONE, FIRST, 10), received(TWO, FIRST, 11), received(ONE, SECOND, 12)],
        finals: [
            (FIRST, status(&[(State::Delivered, &[ONE, TWO])])),
            (SECOND, status(&[(State::Delivered, &[ONE])])),
        ]
        .into(),
        ..Evidence::default()
    }
}

#[test]
fn clean_evidence_passes_every_check() {
    assert_eq!(super::violations(&clean(), 10), Vec::<String>::new());
}

/// A check that is quadratic takes hours over it.
#[test]
fn the_evidence_of_a_long_run_is_judged() {
    let mut evidence = Evidence::default();
    for key in (0..50_000).map(Key) {
        let ended = status(&[(State::Delivered, &[ONE])]);
        evidence.pushes.insert(key, push(Origin::Identity, key, &[ONE]));
        evidence.receptions.push(received(ONE, key, key.0));
        let counts = ended.counts.clone();
        let receptions = evidence.receptions.len();
        evidence.observations.push(Observation {
            key,
            counts,
            delivered: [ONE].into(),
            receptions,
            asked_at_ms: 0,
            answered_at_ms: 0,
        });
        evidence.finals.insert(key, ended);
    }
    assert_eq!(super::violations(&evidence, 10), Vec::<String>::new());
}
