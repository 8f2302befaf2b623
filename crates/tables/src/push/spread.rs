//! Divides a release over a period into evenly spaced waves.
//!
//! Wave `k` of `w` is due after `k / w` of the period, and ends at `(k + 1) / w` of the audience. Both values are
//! computed from `k` and rounded once, so rounding errors do not add up.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wave {
    /// How many terminals of the audience lie in this wave and in those before it.
    pub(super) upto: u64,
    pub(super) interval_ms: u64,
}

/// Returns the wave that follows the first `passed` of `len` terminals, or `None` if none is left.
pub(super) fn next_wave(len: u64, passed: u64, period_ms: u64, waves_max: u64) -> Option<Wave> {
    if passed >= len {
        return None;
    }
    let waves = waves_max.clamp(1, len);
    let share =
        |whole: u64, waves_done: u64| (u128::from(whole) * u128::from(waves_done) / u128::from(waves)) as u64;
    let ends = ((passed + 1) * waves).div_ceil(len);
    Some(Wave { upto: share(len, ends), interval_ms: share(period_ms, ends) - share(period_ms, ends - 1) })
}

/// Returns when the next wave is due: `interval_ms` after the previous wave's `due_ms`. If that sum is in the past,
/// returns `interval_ms` from now instead. Lost time is not made up for.
pub(super) fn next_due_ms(due_ms: u64, interval_ms: u64, now_ms: u64) -> u64 {
    let planned_ms = due_ms.saturating_add(interval_ms);
    if planned_ms < now_ms { now_ms + interval_ms } else { planned_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waves_differ_by_at_most_one_terminal_and_fill_the_period_exactly() {
        for len in (1..200).chain([335, 3_599, 3_601, 4_004, 10_000_019, u64::from(u32::MAX)]) {
            for (period_ms, waves_max) in [(1_000, 1), (7_001, 8), (3_600_000, 3_600), (u64::MAX, 4_096)] {
                let (mut passed, mut at_ms, mut waves) = (0, 0, 0);
                let expected = len.min(waves_max);
                while let Some(Wave { upto, interval_ms }) = next_wave(len, passed, period_ms, waves_max) {
                    assert!((len / expected..=len.div_ceil(expected)).contains(&(upto - passed)), "{len}");
                    assert!(interval_ms.abs_diff(period_ms / expected) <= 1, "{len}");
                    (passed, at_ms, waves) = (upto, at_ms + interval_ms, waves + 1);
                }
                assert_eq!((passed, at_ms, waves), (len, period_ms, expected));
            }
        }
    }
}
