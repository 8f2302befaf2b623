//! Checks the attempts to wake one terminal for one push.
//!
//! No wake is lost: a terminal that stays pending gets a mark, and every mark has a cause. A leader repeats a wake only
//! after a refusal or, at most twice, an unknown outcome. A new leader starts again, unless the result was recorded.

use cluster_proto::{
    State,
    wake::{Mark, Unwakeable},
};
use wake::Verdict;

use super::delivery::{Delivery, Judged, require};

/// The most attempts of one leader that may arrive.
const ARRIVALS_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) term: u64,
    /// The versions of the address and of the account.
    pub(super) versions: (u64, u64),
    pub(super) is_native: bool,
    pub(super) sent_at_ms: u64,
    pub(super) verdict: Verdict,
    pub(super) responded_at_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Wakes {
    /// The push is a notification, and its form is not `signal`.
    pub(super) suits_native: bool,
    pub(super) claims: usize,
    pub(super) attempts: Vec<Attempt>,
    /// Why the terminal could not be woken at some time since the push was accepted.
    obstacles: Vec<Unwakeable>,
    /// With the term that recorded it.
    mark: Option<(Mark, u64)>,
}

impl Wakes {
    pub(super) fn new(suits_native: bool) -> Self {
        Self { suits_native, ..Self::default() }
    }

    pub(super) fn note_obstacle(&mut self, obstacle: Option<Unwakeable>) {
        let new = obstacle.filter(|it| !self.obstacles.contains(it));
        self.obstacles.extend(new);
    }

    pub(super) fn attempt(&mut self, attempt: Attempt) -> Judged {
        require(self.attempts.len() < self.claims, "was sent without a claim")?;
        require(
            self.mark.is_none_or(|(_, term)| attempt.term < term),
            "was sent after its result was recorded",
        )?;
        let is_outdated = |last: &Attempt| last.verdict.blames_address() && last.versions != attempt.versions;
        if let Some(last) = self.attempts.iter().rfind(|it| it.term == attempt.term)
            && !is_outdated(last)
        {
            let (Verdict::RetryAddress(wait)
            | Verdict::RetryService(wait)
            | Verdict::RetryWake(wait)
            | Verdict::Unknown(wait)) = last.verdict
            else {
                return Err("was repeated after a final response".to_owned());
            };
            require(
                last.responded_at_ms + wait.as_millis() as u64 <= attempt.sent_at_ms,
                "was repeated too early",
            )?;
        }
        require(self.unknown_in(attempt.term) < ARRIVALS_MAX, "was repeated more than twice by one leader")?;
        self.attempts.push(attempt);
        Ok(())
    }

    pub(super) fn mark(&mut self, mark: Mark, term: u64) -> Judged {
        require(self.mark.replace((mark, term)).is_none(), "has two marks")?;
        let got = |verdict| self.attempts.iter().any(|it| it.verdict == verdict);
        let has_cause = match mark {
            Mark::Woken => got(Verdict::Accepted),
            Mark::Unwakeable(Unwakeable::NoResponse) => self.unknown_in(term) == ARRIVALS_MAX,
            Mark::Unwakeable(reason) => got(Verdict::Failed(reason)) || self.obstacles.contains(&reason),
        };
        require(has_cause, "has a mark without cause")
    }

    /// Exactly a recorded acceptance for a native address settles the push.
    pub(super) fn check_native(&self, delivery: &Delivery) -> Judged {
        let accepted = |is_native| {
            self.attempts.iter().any(|it| it.verdict == Verdict::Accepted && it.is_native == is_native)
        };
        if delivery.is_sent_natively {
            require(accepted(true), "counts as sent to a native address, but no service accepted that")?;
            return require(delivery.state != State::Pending, "is pending although it was sent natively");
        }
        let is_woken = matches!(self.mark, Some((Mark::Woken, _)));
        require(!is_woken || accepted(false), "was accepted for a native address, but is not settled")
    }

    pub(super) fn is_due(&self, delivery: &Delivery) -> bool {
        self.mark.is_none() && delivery.state == State::Pending && delivery.release.is_some()
    }

    fn unknown_in(&self, term: u64) -> usize {
        self.attempts.iter().filter(|it| it.term == term && matches!(it.verdict, Verdict::Unknown(_))).count()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const UNKNOWN: Verdict = Verdict::Unknown(Duration::ZERO);
    const ATTEMPT: Attempt = Attempt {
        term: 1,
        versions: (1, 1),
        is_native: false,
        sent_at_ms: 0,
        verdict: Verdict::Accepted,
        responded_at_ms: 0,
    };

    /// Takes the term and the verdict of each attempt.
    fn after(attempts: &[(u64, Verdict)]) -> Result<Wakes, String> {
        let mut wakes = Wakes { claims: usize::MAX, ..Wakes::default() };
        attempts
            .iter()
            .try_for_each(|&(term, verdict)| wakes.attempt(Attempt { term, verdict, ..ATTEMPT }))?;
        Ok(wakes)
    }

    #[test]
    fn a_third_repetition_by_one_leader_is_found_unless_the_service_refused() {
        assert!(after(&[[(1, UNKNOWN); 3], [(2, UNKNOWN); 3]].concat()).is_ok());
        assert!(after(&[(1, UNKNOWN); 4]).is_err());
        assert!(after(&[(1, Verdict::RetryService(Duration::ZERO)); 9]).is_ok());
    }

    #[test]
    fn only_a_new_leader_may_repeat_an_accepted_wake_and_only_until_it_is_recorded() {
        assert!(after(&[(1, Verdict::Accepted); 2]).is_err());
        let mut wakes = after(&[(1, Verdict::Accepted), (2, Verdict::Accepted)]).unwrap();
        wakes.mark(Mark::Woken, 2).unwrap();
        assert!(wakes.attempt(Attempt { term: 3, ..ATTEMPT }).is_err());
    }

    #[test]
    fn a_wake_without_a_claim_or_before_the_end_of_its_wait_is_found() {
        assert!(Wakes::default().attempt(ATTEMPT).is_err());
        let mut wakes = after(&[(1, Verdict::RetryAddress(Duration::from_secs(1)))]).unwrap();
        assert!(wakes.attempt(Attempt { sent_at_ms: 999, ..ATTEMPT }).is_err());
        assert!(wakes.attempt(Attempt { sent_at_ms: 1_000, ..ATTEMPT }).is_ok());
    }

    #[test]
    fn a_native_wake_that_settles_nothing_and_a_settlement_without_one_are_found() {
        let pending = Delivery::released();
        let sent = Delivery { state: State::Sent, is_sent_natively: true, ..pending };
        for is_native in [false, true] {
            let mut wakes = after(&[]).unwrap();
            wakes.attempt(Attempt { is_native, ..ATTEMPT }).unwrap();
            wakes.mark(Mark::Woken, 1).unwrap();
            assert_eq!([pending, sent].map(|it| wakes.check_native(&it).is_ok()), [!is_native, is_native]);
        }
    }

    #[test]
    fn a_lost_wake_stays_due_and_no_mark_can_hide_it() {
        for mark in Mark::all() {
            let mut wakes = after(&[(1, UNKNOWN); 2]).unwrap();
            assert!(wakes.is_due(&Delivery::released()) && wakes.mark(mark, 1).is_err(), "{mark:?}");
        }
    }
}
