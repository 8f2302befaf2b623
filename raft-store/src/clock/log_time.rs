//! Log time: the clock that log entries and expiry use. It starts at the first leader's wall-clock time, and then
//! advances with elapsed time, even if wall clocks jump. This module performs no I/O, and takes the time as an
//! argument.
//!
//! - The leader advances the log time with its boot clock, from the last value that it knew.
//! - Followers receive the log time once a second, and continue from it if they become leader. One update may have
//!   waited in a buffer for any length of time, so it is only a lower bound until the next update agrees with it.
//! - A leader may advance the log time to the voters' clocks by a second in total, to make up for transit times.
//! - After a restart of all members, the downtime is unknown. The wall clocks of a majority determine it before
//!   anything is written.
//!
//! The true time is the log time minus an offset that is stored in the log. The offset changes once a majority's clocks
//! have disagreed with it for a while. Times to live are unaffected by that, whereas schedules move.

/// A new leader that cannot establish the log time within this period continues as if there had been no downtime.
const ASKS_FOR_MS: u64 = 5_000;
/// The true time according to the log may differ from the majority's clocks by this much without a correction.
const TOLERATED_MS: u64 = 500;
/// A larger difference must last this long before it is corrected, because clocks are set in steps after a boot.
const SETTLED_AFTER_MS: u64 = 10_000;
/// The longest assumed transit time of the leader's log time. A member keeps its own estimate if that is ahead by no
/// more.
const TRANSIT_MS_MAX: u64 = 1_000;
/// Consecutive updates agree if their transit times differ by at most this much. The leader waits longer for a response
/// (`peers::ASK_TIMEOUT`) before its next update, so updates that waited in a buffer together do not agree.
const JITTER_MS_MAX: u64 = 500;
/// Subtracted from a member's own estimate at each update, so that a slightly fast clock does not drift ahead.
const DRIFT_MS: u64 = 1;

/// A member's estimate of the log time.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogTime {
    /// A lower bound of the log time at `boot_ms`.
    at_ms: u64,
    /// The boot clock's reading that corresponds to `at_ms`.
    boot_ms: u64,
    /// False after a start, when the member knows the time of its last entry but not how long ago that was, and after
    /// an update that set the estimate back.
    is_known: bool,
    /// The last update from a leader, minus the boot clock's reading when it arrived.
    last_update_ms: Option<i128>,
}

impl LogTime {
    /// The estimate at start. `at_ms` is the time of the last applied entry.
    pub(super) fn new(boot_ms: u64, at_ms: u64) -> Self {
        Self { at_ms, boot_ms, is_known: false, last_update_ms: None }
    }

    pub(super) fn is_known(&self) -> bool {
        self.is_known
    }

    pub(super) fn now_ms(&self, boot_ms: u64) -> u64 {
        self.at_ms.saturating_add(boot_ms.saturating_sub(self.boot_ms))
    }

    /// Advances the estimate to a time that the log has reached, such as an entry's, if that is later.
    pub(super) fn written(&mut self, boot_ms: u64, at_ms: u64) {
        if at_ms > self.now_ms(boot_ms) {
            (self.at_ms, self.boot_ms) = (at_ms, boot_ms);
        }
    }

    /// Updates the estimate with the log time that the leader sent.
    pub(super) fn update_from_leader(&mut self, boot_ms: u64, at_ms: u64) {
        let update_ms = i128::from(at_ms) - i128::from(boot_ms);
        let previous_ms = self.last_update_ms.replace(update_ms);
        let agrees =
            previous_ms.is_some_and(|previous_ms| previous_ms.abs_diff(update_ms) <= JITTER_MS_MAX.into());
        let own_ms = self.now_ms(boot_ms).saturating_sub(DRIFT_MS);
        // An update that is far behind was either delayed, or this member's estimate is wrong. Assume the latter, so
        // that no push expires early.
        let is_far_behind = own_ms.saturating_sub(at_ms) > TRANSIT_MS_MAX;
        self.at_ms = if is_far_behind { at_ms } else { own_ms.max(at_ms) };
        self.boot_ms = boot_ms;
        self.is_known = agrees || (self.is_known && !is_far_behind);
    }

    fn settle(&mut self, boot_ms: u64, at_ms: u64) {
        (self.at_ms, self.boot_ms, self.is_known) = (at_ms, boot_ms, true);
    }
}

/// The leader's inputs after a comparison of clocks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    pub(super) boot_ms: u64,
    /// The leader's own wall clock.
    pub(super) wall_ms: u64,
    /// The time on which a majority of the voters agrees, if any.
    pub(super) true_ms: Option<u64>,
    /// A time that the clocks of all voters have reached, if all of them responded.
    pub(super) earliest_ms: Option<u64>,
    /// The log time according to the members that still know it.
    pub(super) others_ms: Option<u64>,
    /// The offset stored in the log: how far the log time is ahead of the true time.
    pub(super) ahead_ms: i64,
    /// Whether no entry has a time yet.
    pub(super) is_first: bool,
}

/// The leader's state for establishing the log time and correcting the offset. Each leadership starts with a new one.
#[derive(Debug, Default)]
pub(crate) struct TimeKeeper {
    asks_since_ms: Option<u64>,
    differs_since_ms: Option<u64>,
    /// How far this leader has advanced the log time to the clocks; at most [`TRANSIT_MS_MAX`].
    caught_up_ms: u64,
}

impl TimeKeeper {
    /// Establishes the log time if this leader does not know it, and makes up for transit times. Returns the new offset
    /// if the one in the log must be changed.
    pub(super) fn look(&mut self, log: &mut LogTime, seen: &Seen) -> Option<i64> {
        if !log.is_known() {
            let own_ms = log.now_ms(seen.boot_ms);
            let by_clocks_ms = seen.true_ms.map(|true_ms| true_ms.saturating_add_signed(seen.ahead_ms));
            // After an update, the clocks only correct its transit time, because they may have been changed.
            let nearby_ms = by_clocks_ms.filter(|at_ms| at_ms.saturating_sub(own_ms) <= TRANSIT_MS_MAX);
            let by_update_ms = log.last_update_ms.map(|_| nearby_ms.unwrap_or(own_ms));
            let asks_since_ms = *self.asks_since_ms.get_or_insert(seen.boot_ms);
            let gives_up = (seen.boot_ms - asks_since_ms >= ASKS_FOR_MS).then_some(own_ms);
            let first_ms = seen.is_first.then_some(seen.wall_ms.max(1));
            let at_ms = seen.others_ms.or(by_update_ms).or(by_clocks_ms).or(first_ms).or(gives_up)?;
            log.settle(seen.boot_ms, at_ms.max(own_ms));
        }
        // Each change of leader loses a transit time; a larger lag means that the clocks were changed. Only the
        // earliest clock counts, because following each leader's own would add up their skew.
        if let Some(earliest_ms) = seen.earliest_ms.map(|at_ms| at_ms.saturating_add_signed(seen.ahead_ms))
            && let lag_ms = earliest_ms.saturating_sub(log.now_ms(seen.boot_ms))
            && lag_ms <= TRANSIT_MS_MAX - self.caught_up_ms
        {
            self.caught_up_ms += lag_ms;
            log.written(seen.boot_ms, earliest_ms);
        }
        let now_ms = log.now_ms(seen.boot_ms);
        let taken_ms = now_ms.saturating_add_signed(seen.ahead_ms.saturating_neg());
        let Some(true_ms) = seen.true_ms.filter(|true_ms| true_ms.abs_diff(taken_ms) > TOLERATED_MS) else {
            self.differs_since_ms = None;
            return None;
        };
        let differs_since_ms = *self.differs_since_ms.get_or_insert(seen.boot_ms);
        (seen.boot_ms - differs_since_ms >= SETTLED_AFTER_MS).then(|| now_ms as i64 - true_ms as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;
    const YEAR: u64 = 365 * 24 * HOUR;

    /// A member that started ten seconds after boot, whose last entry has the time `T`.
    fn restarted() -> LogTime {
        LogTime::new(10_000, T)
    }

    fn known() -> LogTime {
        let mut log = restarted();
        log.update_from_leader(10_000, T);
        log.update_from_leader(10_000, T);
        log
    }

    fn seen(boot_ms: u64, true_ms: u64) -> Seen {
        Seen {
            boot_ms,
            wall_ms: true_ms,
            true_ms: Some(true_ms),
            earliest_ms: Some(true_ms),
            ..Seen::default()
        }
    }

    #[test]
    fn a_member_goes_on_from_what_it_was_told() {
        let mut log = known();
        assert_eq!(log.now_ms(15_000), T + 5_000);
        // This update was 300 ms in transit, and the next one none.
        log.update_from_leader(16_000, T + 5_700);
        assert_eq!(log.now_ms(16_000), T + 5_999);
        log.update_from_leader(17_000, T + 7_000);
        assert_eq!(log.now_ms(17_000), T + 7_000);
        log.written(17_000, T + 6_000);
        assert_eq!(log.now_ms(17_000), T + 7_000);
        log.written(17_000, T + 9_000);
        assert_eq!(log.now_ms(17_001), T + 9_001);
    }

    #[test]
    fn a_leader_that_nobody_followed_leaves_nothing_behind() {
        let mut log = known();
        log.update_from_leader(11_000, T - YEAR);
        assert_eq!(log.now_ms(11_000), T - YEAR);
    }

    #[test]
    fn clocks_that_jump_move_nothing_at_once_and_later_only_what_is_taken_for_the_true_time() {
        for jumped in [T + 400 * 24 * HOUR, T - 3 * HOUR] {
            let (mut log, mut keeper) = (known(), TimeKeeper::default());
            assert_eq!(keeper.look(&mut log, &seen(11_000, T + 1_000)), None);
            for second in 2..12 {
                let look = seen(10_000 + second * 1_000, jumped + second * 1_000);
                assert_eq!(keeper.look(&mut log, &look), None, "{second}");
            }
            let ahead_ms = keeper.look(&mut log, &seen(22_000, jumped + 12_000));
            assert_eq!(ahead_ms, Some(T as i64 - jumped as i64));
            assert_eq!(log.now_ms(22_000), T + 12_000, "it passed as fast as ever");
            let corrected = Seen { ahead_ms: ahead_ms.expect("above"), ..seen(23_000, jumped + 13_000) };
            assert_eq!(keeper.look(&mut log, &corrected), None);
        }
    }

    #[test]
    fn clocks_that_are_set_right_again_soon_change_nothing() {
        let (mut log, mut keeper) = (known(), TimeKeeper::default());
        for second in 1..60 {
            let wrong = if second % 9 == 0 { 0 } else { HOUR };
            assert_eq!(
                keeper.look(&mut log, &seen(10_000 + second * 1_000, T + second * 1_000 + wrong)),
                None
            );
        }
    }

    #[test]
    fn after_a_restart_of_all_the_clocks_of_a_majority_say_how_long_it_took() {
        let (mut log, mut keeper) = (restarted(), TimeKeeper::default());
        assert!(!log.is_known());
        assert_eq!(keeper.look(&mut log, &seen(11_000, T + HOUR)), None);
        assert!(log.is_known());
        assert_eq!(log.now_ms(11_000), T + HOUR);
        // The same in a log that is a year ahead of the true time.
        let (mut log, mut keeper) = (restarted(), TimeKeeper::default());
        keeper.look(&mut log, &Seen { ahead_ms: YEAR as i64, ..seen(11_000, T - YEAR + HOUR) });
        assert_eq!(log.now_ms(11_000), T + HOUR);
    }

    #[test]
    fn a_leader_that_was_restarted_believes_a_member_that_was_not_rather_than_clocks() {
        let (mut log, mut keeper) = (restarted(), TimeKeeper::default());
        let others_ms = Some(T + 4_000);
        assert_eq!(keeper.look(&mut log, &Seen { others_ms, ..seen(11_000, T + YEAR) }), None);
        assert_eq!(log.now_ms(11_000), T + 4_000);
    }

    #[test]
    fn a_member_knows_the_log_time_after_two_updates_that_agree() {
        let mut log = restarted();
        log.update_from_leader(10_800, T);
        log.update_from_leader(11_000, T + 1_000);
        assert!(!log.is_known());
        log.update_from_leader(12_030, T + 2_000);
        assert_eq!((log.is_known(), log.now_ms(12_030)), (true, T + 2_029));
    }

    #[test]
    fn a_new_leader_whose_updates_were_late_takes_the_time_from_the_other_members() {
        for sent in [&[1_000][..], &[1_000, 2_000, 3_000], &[3_000, 2_000, 1_000]] {
            for mut log in [restarted(), known()] {
                // The member was paused, and reads all updates at once.
                sent.iter().for_each(|sent_ms| log.update_from_leader(16_000, T + sent_ms));
                let look = Seen { others_ms: Some(T + 6_000), ..seen(16_000, T + 6_000) };
                TimeKeeper::default().look(&mut log, &look);
                assert_eq!(log.now_ms(16_000), T + 6_000, "{sent:?}");
            }
        }
    }

    #[test]
    fn a_new_leader_with_one_update_does_not_wait_for_clocks_and_follows_them_only_slightly() {
        for (true_ms, log_ms) in
            [(None, T + 4_000), (Some(T + HOUR), T + 4_000), (Some(T + 4_800), T + 4_800)]
        {
            let mut log = restarted();
            log.update_from_leader(11_000, T + 4_000);
            TimeKeeper::default().look(&mut log, &Seen { true_ms, boot_ms: 11_000, ..Seen::default() });
            assert_eq!((log.is_known(), log.now_ms(11_000)), (true, log_ms));
        }
    }

    #[test]
    fn a_leader_follows_small_steps_of_the_clocks_by_at_most_a_second_in_total() {
        let (mut log, mut keeper) = (known(), TimeKeeper::default());
        for step in 1..=10 {
            keeper.look(&mut log, &seen(10_000, T + step * 400));
        }
        assert_eq!(log.now_ms(10_000), T + 800);
    }

    /// Returns the error of the log time after 20 changes of leader, and whether the offset was changed. Updates are
    /// 200 ms in transit, and every second leader's clock is `skew_ms` ahead.
    fn after_changes_of_leader(skew_ms: u64) -> (i64, bool) {
        let (mut leader, mut elapsed_ms, mut ahead_ms, mut is_changed) = (known(), 0, 0, false);
        for term in 0..20 {
            let (mut next, mut keeper) = (restarted(), TimeKeeper::default());
            for _ in 0..2 {
                elapsed_ms += 1_000;
                next.update_from_leader(10_200 + elapsed_ms, leader.now_ms(10_000 + elapsed_ms));
            }
            for _ in 0..15 {
                elapsed_ms += 1_000;
                let true_ms = Some(T + elapsed_ms + term % 2 * skew_ms);
                let look = Seen { true_ms, ahead_ms, ..seen(10_000 + elapsed_ms, T + elapsed_ms) };
                if let Some(offset_ms) = keeper.look(&mut next, &look) {
                    (ahead_ms, is_changed) = (offset_ms, true);
                }
            }
            leader = next;
        }
        (leader.now_ms(10_000 + elapsed_ms) as i64 - (T + elapsed_ms) as i64, is_changed)
    }

    #[test]
    fn transit_times_do_not_add_up_over_changes_of_leader() {
        assert_eq!(after_changes_of_leader(0), (0, false));
    }

    #[test]
    fn skew_between_leaders_never_advances_the_log_time() {
        assert!([400, 900, 1_900].into_iter().all(|skew_ms| after_changes_of_leader(skew_ms).0 <= 0));
    }

    #[test]
    fn without_a_majority_a_leader_waits_a_moment_and_takes_no_clock_for_right() {
        let (mut log, mut keeper) = (restarted(), TimeKeeper::default());
        let wrong = |boot_ms| Seen { true_ms: None, ..seen(boot_ms, T + YEAR) };
        assert_eq!(keeper.look(&mut log, &wrong(11_000)), None);
        assert!(!log.is_known());
        assert_eq!(keeper.look(&mut log, &wrong(10_999 + ASKS_FOR_MS)), None);
        assert!(!log.is_known());
        keeper.look(&mut log, &wrong(11_000 + ASKS_FOR_MS));
        assert!(log.is_known());
        assert_eq!(log.now_ms(17_000), T + 7_000);
        // Once a majority agrees again, the log time does not jump, so pushes accepted meanwhile keep their time to
        // live.
        for boot_ms in (17_000..40_000).step_by(1_000) {
            keeper.look(&mut log, &seen(boot_ms, T + HOUR + boot_ms));
        }
        assert_eq!(log.now_ms(40_000), T + 30_000);
    }

    #[test]
    fn the_time_never_goes_back_when_all_clocks_do_after_a_restart() {
        let (mut log, mut keeper) = (restarted(), TimeKeeper::default());
        keeper.look(&mut log, &seen(11_000, T - YEAR));
        assert_eq!(log.now_ms(11_000), T + 1_000);
    }

    #[test]
    fn a_group_founded_in_1970_goes_on_as_if_nothing_was_when_the_clocks_are_set() {
        let (mut log, mut keeper) = (LogTime::new(39_000, 0), TimeKeeper::default());
        let first = Seen { true_ms: None, is_first: true, ..seen(40_000, 35_000) };
        assert_eq!(keeper.look(&mut log, &first), None);
        assert_eq!((log.is_known(), log.now_ms(40_000)), (true, 35_000));
        keeper.look(&mut log, &seen(50_000, T));
        assert_eq!(keeper.look(&mut log, &seen(60_000, T + 10_000)), Some(55_000 - (T as i64 + 10_000)));
        assert_eq!(log.now_ms(60_000), 55_000);
    }
}
