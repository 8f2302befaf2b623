//! Prevents the ids that lost log entries had assigned from being assigned again.
//!
//! Back-ends, edges and tokens may still hold such ids, and would mistake a new push, app or terminal for the lost one.

use cluster_proto::{Feature, TerminalNo, restoration::Gap, rows::Head};
use fabric_core::era::Era;

use crate::{
    cluster::{joins, restoration},
    fallback::held,
    storage::{error::StoreError, position::EntryPosition, txn::Txn},
};

/// Counters skip at least this much if the clock cannot be trusted, or is not clearly ahead of them.
const SKIPPED_MIN: u64 = 1 << 32;
/// A clock that reads less than this, a day in 2020, has not been set.
const PLAUSIBLE_FROM_MS: u64 = 1_600_000_000_000;
/// The margin for comparing a counter with the clock. The start of an era may stand in for the clock, and [`Era::next`]
/// starts an era at least one second after the previous one, even if the real clock is behind.
const ERA_STEP_US: u64 = 1_000_000;
const APPS_SKIPPED_MIN: u32 = 1 << 16;
/// Terminal numbers are too scarce to be derived from the clock. Instead, 1/`TERMINALS_SKIPPED_OF` of the
/// unused numbers are skipped.
const TERMINALS_SKIPPED_OF: u32 = 32;

/// The period whose entries may be lost, in milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct LostPeriod {
    /// The time of the last entry that was kept.
    pub from_ms: u64,
    pub wall_ms: u64,
}

/// Called before each entry, but acts only in the first one after `cluster accept-loss`. It advances the
/// counters, holds fallbacks, restarts their deadlines, and records the gap for the readers of events and
/// receipts.
pub(crate) fn begin_entry(txn: &mut Txn<'_>, position: EntryPosition) -> Result<(), StoreError> {
    let era = Era::of(position.term);
    if era <= Era::of(txn.head.term) || !txn.has(Feature::Restoration) {
        return Ok(());
    }
    let from_ms = txn.true_ms();
    skip_numbers(&mut txn.head, LostPeriod { from_ms, wall_ms: era.began_ms() });
    joins::skip_lost(txn, era.began_ms())?;
    restoration::request_deadline_restart(txn);
    held::begin(txn)?;
    let event = txn.head.commands - 1;
    restoration::add_gap(
        txn,
        Gap { from_ms, until_ms: era.began_ms().max(from_ms), index: position.index, event },
    )
}

pub(super) fn skip_numbers(head: &mut Head, lost: LostPeriod) {
    let last_push = beyond(head.last_push, lost);
    if head.oldest_push > head.last_push {
        head.oldest_push = last_push + 1;
    }
    head.last_push = last_push;
    head.last_retained = beyond(head.last_retained, lost);
    head.last_session = beyond(head.last_session, lost);
    head.commands = beyond(head.commands, lost);
    head.last_app = beyond_app(head.last_app, lost.wall_ms);
    head.last_registered += (TerminalNo::UNREGISTERED_FIRST.0 - head.last_registered) / TERMINALS_SKIPPED_OF;
}

/// Returns a new value for `counter` that no lost entry can have reached: the microseconds since 1970. A multiple of
/// [`SKIPPED_MIN`] is added if the clock cannot be trusted, or is not clearly ahead of the counter.
///
/// No counter advances as fast as once per microsecond. So neither the old cluster nor an earlier successor has reached
/// that value, unless its counter started ahead of the clock. The value stays below 2⁵³, so that every JSON parser
/// reads it exactly.
pub(super) fn beyond(counter: u64, LostPeriod { from_ms, wall_ms }: LostPeriod) -> u64 {
    let wall_us = wall_ms * 1_000;
    let is_clock_plausible = wall_ms >= PLAUSIBLE_FROM_MS.max(from_ms);
    let was_ahead_of_clock = counter > from_ms * 1_000 + ERA_STEP_US;
    if is_clock_plausible && !was_ahead_of_clock && wall_us > counter + ERA_STEP_US {
        return wall_us;
    }
    wall_us + (counter + SKIPPED_MIN).saturating_sub(wall_us).next_multiple_of(SKIPPED_MIN)
}

/// Like [`beyond`], for the 32-bit numbers by which tokens and credentials name their app.
///
/// App numbers jump to the seconds since 1970. A burst of new apps can outrun that, so at least
/// `APPS_SKIPPED_MIN` numbers are always skipped. The result is the clock plus a whole multiple of that constant,
/// so that two successors of the same data that start at different times still begin at different numbers.
fn beyond_app(last_app: u32, wall_ms: u64) -> u32 {
    let wall_s = u32::try_from(wall_ms / 1_000).unwrap_or_default();
    let shortfall = last_app.saturating_add(APPS_SKIPPED_MIN).saturating_sub(wall_s);
    wall_s.saturating_add(shortfall.checked_next_multiple_of(APPS_SKIPPED_MIN).unwrap_or(shortfall))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn skipped(mut head: Head, wall_ms: u64) -> Head {
        let from_ms = head.at_ms;
        skip_numbers(&mut head, LostPeriod { from_ms, wall_ms });
        Head { at_ms: from_ms.max(wall_ms), ..head }
    }

    #[test]
    fn a_second_restore_of_a_backup_skips_all_ids_that_the_first_can_have_assigned() {
        let backup = Head { last_push: 70, oldest_push: 3, last_app: 2, ..Head::default() };
        let (first, second) = (skipped(backup.clone(), NOW_MS), skipped(backup, NOW_MS + 60_000));
        assert_eq!(second.last_push - first.last_push, 60_000_000);
        assert_eq!(second.last_app - first.last_app, 60);
        assert_eq!(second.oldest_push, 3);
        assert!(second.last_push < 1 << 53);
    }

    #[test]
    fn two_successors_of_a_recently_restored_cluster_begin_at_different_numbers() {
        let mut data = Head::default();
        for generation in 0..5 {
            let restored_ms = NOW_MS + generation * 600_000;
            data = skipped(data, restored_ms);
            let [first, second] = [60_000, 120_000].map(|ms| skipped(data.clone(), restored_ms + ms));
            assert_eq!(second.last_push - first.last_push, 60_000_000);
            assert_eq!(second.commands - first.commands, 60_000_000);
            assert_eq!(second.last_app - first.last_app, 60);
            assert!(first.last_app >= data.last_app + APPS_SKIPPED_MIN);
        }
    }

    #[test]
    fn an_era_that_began_with_a_slow_clock_skips_the_minimum() {
        let era = Era::of(7).next(NOW_MS);
        let data = skipped(Head::default(), era.began_ms());
        let successor = skipped(data.clone(), era.next(NOW_MS - 60_000).began_ms());
        assert!(successor.last_push >= data.last_push + SKIPPED_MIN);
    }

    #[test]
    fn a_clock_that_is_behind_the_data_skips_the_minimum() {
        let data = Head { last_push: NOW_MS * 1_000, at_ms: NOW_MS + 3_600_000, ..Head::default() };
        assert!(skipped(data.clone(), NOW_MS + 2_000).last_push >= data.last_push + SKIPPED_MIN);
    }

    #[test]
    fn a_counter_that_was_ahead_of_the_clock_skips_the_minimum_and_keeps_successors_apart() {
        let data = Head { last_push: NOW_MS * 1_000, at_ms: NOW_MS - 3_600_000, ..Head::default() };
        for wall_ms in [NOW_MS - 600_000, NOW_MS + 2_000] {
            let [first, second] = [0, 60_000].map(|ms| skipped(data.clone(), wall_ms + ms).last_push);
            assert!(first >= data.last_push + SKIPPED_MIN);
            assert_eq!(second - first, 60_000_000);
        }
    }

    #[test]
    fn numbers_are_skipped_even_if_the_clock_says_1970() {
        let head = skipped(Head { last_push: 70, oldest_push: 71, last_app: 2, ..Head::default() }, 0);
        assert_eq!((head.last_push, head.oldest_push), (2 * SKIPPED_MIN, 2 * SKIPPED_MIN + 1));
        assert_eq!((head.last_app, head.last_registered), (2 * APPS_SKIPPED_MIN, 1 << 26));
    }

    #[test]
    fn twenty_restores_in_a_row_leave_a_billion_terminal_numbers() {
        let head = (0..20).fold(Head::default(), |head, _| skipped(head, NOW_MS));
        assert!(TerminalNo::UNREGISTERED_FIRST.0 - head.last_registered > 1_000_000_000);
    }
}
