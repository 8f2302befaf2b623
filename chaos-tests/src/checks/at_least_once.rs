//! **Invariant.** At the end of the run, every accepted push has been received by every terminal that had to be in its
//! audience, unless the push expired. Its status agrees: no terminal is pending, and an identity push without an expiry
//! is delivered to all.
//!
//! Tolerance: `dropped` and `sent` are allowed for a topic push to a terminal whose session may have ended. `expired` and `sent`
//! are allowed for a push with a short time to live. `collapsed` and `sent` are allowed if a push with the same
//! collapse key may have been released to the terminal later. Any final state is allowed for a terminal that the push
//! has excused.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use crate::evidence::{Evidence, Key, Push, State, Terminal};

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let series = Series::of(evidence);
    let ended = evidence.finals.keys().filter_map(|key| Some((*key, evidence.pushes.get(key)?)));
    let mut found: Vec<Violation> = missing(evidence)
        .map(|(key, push, terminal)| format!("{key:?} {:?} was never received by {terminal}", push.ids))
        .collect();
    found.extend(
        ended.filter(|(_, push)| push.accepted).flat_map(|(key, push)| wrong(evidence, &series, key, push)),
    );
    found
}

/// Whether everything accepted has come to everyone it had to come to. What nobody knows the id of cannot be asked for.
pub(super) fn is_complete(evidence: &Evidence) -> bool {
    missing(evidence).next().is_none()
}

fn missing(evidence: &Evidence) -> impl Iterator<Item = (Key, &Push, Terminal)> {
    let series = Series::of(evidence);
    let seen: BTreeSet<(Key, Terminal)> = evidence.receptions.iter().map(|r| (r.key, r.terminal)).collect();
    let lasting = evidence.pushes.iter().filter(|(_, push)| push.accepted && push.expires_at_ms.is_none());
    let promised = lasting.flat_map(|(key, push)| {
        push.promised.difference(&push.excused).map(move |terminal| (*key, push, *terminal))
    });
    promised.filter(move |(key, push, terminal)| {
        !seen.contains(&(*key, *terminal)) && !series.replaced(push, *terminal)
    })
}

/// The pushes of each collapse key for each terminal.
struct Series<'a>(BTreeMap<(u32, Terminal), Vec<&'a Push>>);

impl<'a> Series<'a> {
    fn of(evidence: &'a Evidence) -> Self {
        let mut series = BTreeMap::<_, Vec<_>>::new();
        for push in evidence.pushes.values().filter(|push| !push.ids.is_empty()) {
            let Some(collapse_key) = push.collapse_key else { continue };
            for terminal in &push.promised {
                series.entry((collapse_key, *terminal)).or_default().push(push);
            }
        }
        Self(series)
    }

    fn replaced(&self, push: &Push, terminal: Terminal) -> bool {
        let series = push.collapse_key.and_then(|collapse_key| self.0.get(&(collapse_key, terminal)));
        series.is_some_and(|series| series.iter().rev().any(|other| may_be_released_after(other, push)))
    }
}

/// The ids of waves are not in the evidence, so a push with a plan may be released at any time from its start on.
fn may_be_released_after(push: &Push, other: &Push) -> bool {
    if push.released_from_ms.is_some() {
        return push.ids != other.ids;
    }
    let is_in_time = |from_ms: u64| !push.accepted || push.confirmed_at_ms >= from_ms;
    push.ids.last() > other.ids.first() && other.released_from_ms.is_none_or(is_in_time)
}

fn wrong(evidence: &Evidence, series: &Series<'_>, key: Key, push: &Push) -> Vec<Violation> {
    let Some(status) = evidence.finals.get(&key) else { return Vec::new() };
    let mut found = Vec::new();
    for (state, terminals) in &status.terminals {
        for terminal in terminals {
            let allowed = match state {
                State::Delivered => true,
                State::Pending => false,
                _ if push.excused.contains(terminal) => true,
                State::Cancelled => false,
                State::Collapsed => series.replaced(push, *terminal),
                State::Expired => push.expires_at_ms.is_some(),
                State::Sent => {
                    push.expires_at_ms.is_some()
                        || series.replaced(push, *terminal)
                        || !push.promised.contains(terminal)
                }
                State::Dropped => !push.promised.contains(terminal),
            };
            if !allowed {
                found.push(format!("{key:?} {:?} ended as {state:?} for {terminal}", push.ids));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::made_up::{FIRST, ONE, SECOND, TWO, clean, status};

    #[test]
    fn a_lost_push_is_found() {
        let mut evidence = clean();
        evidence.receptions.retain(|r| r.terminal != TWO);
        assert_eq!(violations(&evidence).len(), 1);
    }

    #[test]
    fn a_push_left_pending_is_found() {
        let mut evidence = clean();
        evidence.finals.insert(FIRST, status(&[(State::Delivered, &[ONE]), (State::Pending, &[TWO])]));
        assert_eq!(violations(&evidence).len(), 1);
    }

    #[test]
    fn an_expired_push_may_be_missing_and_a_lasting_one_may_not_expire() {
        let mut evidence = clean();
        evidence.receptions.retain(|r| r.terminal != TWO);
        evidence.finals.insert(FIRST, status(&[(State::Delivered, &[ONE]), (State::Expired, &[TWO])]));
        assert_eq!(violations(&evidence).len(), 2);
        evidence.pushes.get_mut(&FIRST).unwrap().expires_at_ms = Some(20);
        assert_eq!(violations(&evidence).len(), 0);
    }

    #[test]
    fn only_a_newer_push_with_the_same_collapse_key_replaces_one() {
        let mut evidence = clean();
        evidence.receptions.retain(|r| (r.key, r.terminal) != (FIRST, ONE));
        evidence.finals.insert(FIRST, status(&[(State::Collapsed, &[ONE]), (State::Delivered, &[TWO])]));
        evidence.pushes.get_mut(&FIRST).unwrap().collapse_key = Some(7);
        assert_eq!(violations(&evidence).len(), 2, "no other push has the key");
        evidence.pushes.get_mut(&SECOND).unwrap().collapse_key = Some(7);
        assert_eq!(violations(&evidence).len(), 0);
        evidence.pushes.get_mut(&SECOND).unwrap().ids = [1].into();
        assert_eq!(violations(&evidence).len(), 2, "the other one is older");
        evidence.pushes.get_mut(&SECOND).unwrap().released_from_ms = Some(0);
        assert_eq!(violations(&evidence).len(), 0, "its wave may be newer");
    }

    #[test]
    fn a_topic_push_may_drop_who_was_not_promised_only() {
        let mut evidence = clean();
        evidence.finals.insert(SECOND, status(&[(State::Delivered, &[ONE]), (State::Dropped, &[TWO])]));
        assert_eq!(violations(&evidence).len(), 0);
        evidence.finals.insert(SECOND, status(&[(State::Dropped, &[ONE])]));
        assert_eq!(violations(&evidence).len(), 1);
    }

    #[test]
    fn an_excused_terminal_may_lack_the_push_but_may_not_stay_pending() {
        let mut evidence = clean();
        evidence.receptions.retain(|r| r.terminal != TWO);
        evidence.pushes.get_mut(&FIRST).unwrap().excused = [TWO].into();
        for (state, found) in [(State::Cancelled, 0), (State::Pending, 1)] {
            evidence.finals.insert(FIRST, status(&[(State::Delivered, &[ONE]), (state, &[TWO])]));
            assert_eq!(violations(&evidence).len(), found, "{state:?}");
        }
    }

    #[test]
    fn a_push_of_unknown_outcome_owes_nothing() {
        let mut evidence = clean();
        evidence.pushes.get_mut(&FIRST).unwrap().accepted = false;
        evidence.receptions.clear();
        evidence.finals.clear();
        assert_eq!(violations(&evidence).len(), 1, "SECOND is missing still");
    }
}
