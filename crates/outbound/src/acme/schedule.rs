//! Computes when a certificate is renewed, and when a failed attempt is repeated. Times are in milliseconds.

use std::time::Duration;

use cluster_proto::acme::{AcmeAttempts, AcmeState};

const MINUTE_MS: u64 = 60_000;
/// The longest `Retry-After` that is respected. The rate limits of CAs last up to a week.
pub(super) const RETRY_AFTER_MAX: Duration = Duration::from_secs(7 * 86_400);

pub(super) fn is_due(state: &AcmeState, now_ms: u64) -> bool {
    // Only a leader whose clock was ahead can have set a longer delay.
    let is_wrong = state.attempts.not_before_ms > now_ms + 2 * RETRY_AFTER_MAX.as_millis() as u64;
    state.next_order_ms().is_some_and(|due_ms| due_ms <= now_ms || is_wrong)
}

/// Returns the time after two thirds of the lifetime. A backdated certificate is not renewed at once.
pub(super) fn renewal(from_ms: u64, until_ms: u64, now_ms: u64) -> u64 {
    let usual = until_ms - until_ms.saturating_sub(from_ms) / 3;
    usual.max(now_ms + until_ms.saturating_sub(now_ms) / 3)
}

/// Returns the earliest attempt after a validation. Let's Encrypt allows five failed ones, and then one every 12
/// minutes.
pub(super) fn after_validation(before: &AcmeAttempts, now_ms: u64) -> u64 {
    now_ms + doubled(MINUTE_MS, before.validations).min(360 * MINUTE_MS)
}

/// Returns the earliest attempt after a failure at any step, such as an unreachable CA.
pub(super) fn after_failure(before: &AcmeAttempts, retry_after: Option<Duration>, now_ms: u64) -> u64 {
    let own = doubled(2_000, before.failures).min(15 * MINUTE_MS);
    now_ms + own.max(retry_after.map_or(0, |pause| pause.as_millis() as u64))
}

fn doubled(first_ms: u64, times: u32) -> u64 {
    first_ms << times.min(20)
}

#[cfg(test)]
mod tests {
    use cluster_proto::acme::AcmeTarget;

    use super::*;

    #[test]
    fn a_certificate_is_renewed_after_two_thirds_but_never_at_once() {
        assert_eq!(renewal(0, 90, 0), 60);
        assert_eq!(renewal(0, 90, 81), 84);
    }

    #[test]
    fn failing_validations_stay_within_the_rate_limit_of_lets_encrypt() {
        let mut now_ms = 0;
        for validations in 0..1_000 {
            assert!(u64::from(validations) < 5 + now_ms / (12 * MINUTE_MS), "{validations} at {now_ms}");
            now_ms = after_validation(&AcmeAttempts { validations, ..AcmeAttempts::default() }, now_ms);
        }
    }

    #[test]
    fn a_retry_waits_at_most_a_quarter_hour_unless_the_ca_asks_for_more() {
        let many = AcmeAttempts { failures: u32::MAX, ..AcmeAttempts::default() };
        assert_eq!(after_failure(&AcmeAttempts::default(), None, 0), 2_000);
        assert_eq!(after_failure(&many, Some(Duration::from_secs(1)), 0), 15 * MINUTE_MS);
        assert_eq!(after_failure(&many, Some(Duration::from_secs(86_400)), 0), 86_400_000);
    }

    #[test]
    fn a_delay_from_a_wrong_clock_is_ignored() {
        let target = AcmeTarget { domains: vec!["a.test".to_owned()], ..AcmeTarget::default() };
        let mut state = AcmeState { target, ..AcmeState::default() };
        for (days, is_expected) in [(0, true), (7, false), (365, true)] {
            state.attempts.not_before_ms = days * 86_400_000;
            assert_eq!(is_due(&state, 0), is_expected, "{days}");
        }
    }
}
