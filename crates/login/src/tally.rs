//! Counts one login against the [`LoginThrottle`] of each app whose steps are run.
//!
//! A wrong password counts against the step's app even if another app admits the device: otherwise the administrator of
//! that other app could try passwords without limit. A step that does not know the device counts only if no step admits
//! the device.

use cluster_proto::login::{LoginMethod, LoginStep};

use crate::{
    Attempt, LoginThrottle, Verdict,
    account::{Account, account},
};

/// Collects the verdicts of one login's steps, and charges wrong passwords to the rate limit of each step's app.
#[derive(Debug)]
pub struct Tally<'a> {
    throttle: &'a LoginThrottle,
    attempt: &'a Attempt,
    now_ms: fn() -> u64,
    /// The accounts whose steps did not know the device, and whether one of those looked it up by client id.
    passed: Vec<(Account, bool)>,
    has_asked_claim_step: bool,
    was_wrong: bool,
    was_slowed: bool,
}

impl<'a> Tally<'a> {
    /// `now_ms` reads the clock of `throttle`.
    pub fn new(throttle: &'a LoginThrottle, attempt: &'a Attempt, now_ms: fn() -> u64) -> Self {
        let passed = Vec::new();
        Self {
            throttle,
            attempt,
            now_ms,
            passed,
            has_asked_claim_step: false,
            was_wrong: false,
            was_slowed: false,
        }
    }

    /// Whether any step was left out because its app had too many wrong passwords.
    pub fn was_slowed(&self) -> bool {
        self.was_slowed
    }

    pub(crate) fn is_slowed(&mut self, step: &LoginStep) -> bool {
        let is_slowed = self.throttle.is_slowed(account(step), self.attempt, (self.now_ms)());
        self.was_slowed |= is_slowed;
        is_slowed
    }

    /// Notes the answer of one step.
    pub(crate) fn note<T>(&mut self, step: &LoginStep, verdict: &Verdict<T>) {
        let account = account(step);
        let by_client_id = step.method == LoginMethod::Passwd { by_client_id: true };
        self.has_asked_claim_step |= account.is_none();
        match verdict {
            Verdict::Wrong(_) => {
                self.was_wrong = true;
                self.passed.retain(|(other, _)| *other != account);
                self.throttle.refused(account, self.attempt, by_client_id, (self.now_ms)());
            }
            Verdict::Pass(_) => match self.passed.iter_mut().find(|(other, _)| *other == account) {
                Some((_, earlier)) => *earlier |= by_client_id,
                None => self.passed.push((account, by_client_id)),
            },
            _ => {}
        }
    }

    /// Notes the answer of the whole chain.
    pub(crate) fn finish(&self, verdict: &Verdict) {
        if let Verdict::Allow(who) = verdict {
            let by_password = who.login.user.is_some() || who.login.serial.is_some();
            self.throttle.admitted(Some(who.app), self.attempt, by_password);
            // A slowed claim step ends the login for every app.
            if self.has_asked_claim_step {
                self.throttle.admitted(None, self.attempt, by_password);
            }
        } else if self.was_wrong || self.was_slowed || matches!(verdict, Verdict::Pass(_)) {
            let now_ms = (self.now_ms)();
            for &(account, by_client_id) in &self.passed {
                // Many logins at once must not run up a debt.
                if !self.throttle.is_slowed(account, self.attempt, now_ms) {
                    self.throttle.refused(account, self.attempt, by_client_id, now_ms);
                }
            }
        }
    }
}
