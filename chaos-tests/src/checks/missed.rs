//! **Invariant.** At level 9, a push that a terminal has received never ends as expired, cancelled, collapsed or dropped for
//! that terminal, and no terminal leaves one of these states.
//!
//! Tolerance: a restore or recovery cannot know what the old cluster wrote after its data was taken. No terminal of a run
//! refuses a push.

use super::Violation;
use crate::evidence::{Counts, Evidence, Reception, State};

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    if evidence.is_level_9 { [denied(evidence), revised(evidence)].concat() } else { Vec::new() }
}

fn denied(evidence: &Evidence) -> Vec<Violation> {
    let denial = |reception: &Reception| {
        let Reception { key, terminal, at_ms, .. } = *reception;
        let lists = &evidence.finals.get(&key)?.terminals;
        let state = State::MISSED
            .into_iter()
            .find(|state| lists.get(state).is_some_and(|list| list.contains(&terminal)))?;
        let ids = &evidence.pushes.get(&key)?.ids;
        Some(format!("{terminal} received {key:?} {ids:?} at {at_ms}, and it ended as {state:?}"))
    };
    evidence
        .receptions
        .iter()
        .filter(|reception| !may_be_forgotten(evidence, reception))
        .filter_map(denial)
        .collect()
}

/// An edge of the old cluster may outlive its control nodes, so the connection decides which cluster has delivered.
fn may_be_forgotten(evidence: &Evidence, reception: &Reception) -> bool {
    let later = &evidence.rollbacks[evidence.rollbacks_before(reception.connection)..];
    later.iter().any(|rollback| reception.at_ms >= rollback.complete_at_ms)
}

fn revised(evidence: &Evidence) -> Vec<Violation> {
    let mut found = Vec::new();
    for observation in &evidence.observations {
        let key = observation.key;
        let Some(status) = evidence.finals.get(&key) else { continue };
        for state in State::MISSED {
            let count = |counts: &Counts| counts.by_state.get(&state).copied().unwrap_or(0);
            let (before, after) = (count(&observation.counts), count(&status.counts));
            if after < before {
                found.push(format!("{key:?} had {before} {state:?}, and ended with {after}"));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checks::made_up::{FIRST, ONE, TWO, clean, counts, status},
        evidence::{Observation, Rollback},
    };

    /// `TWO` has received the push at 11.
    fn ended_as(state: State) -> Evidence {
        let mut evidence = Evidence { is_level_9: true, ..clean() };
        evidence.finals.insert(FIRST, status(&[(State::Delivered, &[ONE]), (state, &[TWO])]));
        evidence
    }

    #[test]
    fn a_state_that_denies_a_reception_is_found_at_level_9() {
        assert_eq!(violations(&ended_as(State::Sent)).len(), 0);
        for state in State::MISSED {
            assert_eq!(violations(&ended_as(state)).len(), 1, "{state:?}");
            assert_eq!(violations(&Evidence { is_level_9: false, ..ended_as(state) }).len(), 0);
        }
    }

    #[test]
    fn a_restore_may_deny_only_what_the_old_cluster_wrote_after_the_backup() {
        for (complete_at_ms, first_connection, found) in [(11, 9, 0), (12, 9, 1), (5, 0, 1)] {
            let mut evidence = ended_as(State::Expired);
            evidence.rollbacks.push(Rollback {
                complete_at_ms,
                ended_at_ms: complete_at_ms,
                last_push: 200,
                last_issued: 200,
                first_connection,
                held_until_ms: None,
            });
            assert_eq!(violations(&evidence).len(), found, "{complete_at_ms}");
        }
    }

    #[test]
    fn a_final_state_that_changes_is_found() {
        let mut evidence = ended_as(State::Sent);
        evidence.observations.push(Observation {
            key: FIRST,
            counts: counts(2, &[(State::Pending, 1), (State::Cancelled, 1)]),
            delivered: [].into(),
            receptions: 0,
            asked_at_ms: 0,
            answered_at_ms: 0,
        });
        assert_eq!(violations(&evidence), ["Key(100) had 1 Cancelled, and ended with 0"]);
    }
}
