//! Decides to which terminals a push at a local time is released next. One such advance is a *step*.
//!
//! A *survey* finds all terminals that are in no wave yet and in whose current zone the local time has come. So a
//! terminal that changes its zone is neither overlooked nor released twice. A survey reads the entire audience, so most
//! steps of a paced, broad push avoid it, and read only enough blocks to fill their waves. Such a push runs a survey
//! when a group of zones begins, when one ends with terminals still waiting, when a group's remaining blocks hold no
//! more than one wave, and an hour after the last survey.

use cluster_proto::{
    State, TerminalNo,
    command::{LocalTime, Pace, ZoneGroup},
    rows::{AudienceRow, GroupPace, ZonePaceRow},
};
use roaring::RoaringBitmap;

use super::{broad, local_time, members, sets::PushSets, spread, zone_groups::ZoneGroups};
use crate::{
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    terminal::users::column,
};

const SECOND_MS: u64 = 1_000;
/// How often a paced release rereads its whole audience, to find terminals that have changed zones.
/// Apply depends on this.
const SURVEY_EVERY_MS: u64 = 3_600 * SECOND_MS;

pub(super) struct Schedule<'a> {
    pub(super) local: &'a LocalTime,
    pub(super) ttl_ms: u64,
    pub(super) pace: &'a Pace,
    /// A lower limit on the size of paced waves, which bounds their number. `rows_max` can still cut a wave short.
    pub(super) size_min: u64,
    /// How many rows of the terminal-to-user index a wave may read. `None` if the push has neither variants
    /// nor frequency caps.
    pub(super) rows_max: Option<usize>,
}

/// One step of a release at a local time. Times are log times.
#[derive(Debug, Default)]
pub(super) struct Step {
    /// The terminals to release, and when the push expires for them.
    pub(super) due: Vec<(RoaringBitmap, u64)>,
    /// The terminals that get no wave, because their zone is skipped or its time to live has ended.
    pub(super) missed: RoaringBitmap,
    /// When the next step is due, or `None` if no terminal is left.
    pub(super) next_ms: Option<u64>,
}

struct Found {
    /// For each group of zones that has begun, the unreleased pending terminals that were found in it.
    by_group: Vec<RoaringBitmap>,
    /// Whether `by_group` is known to hold all unreleased pending terminals.
    is_everybody: bool,
}

impl Schedule<'_> {
    /// Computes the next step, and records the progress of its pace.
    pub(super) fn step(&self, txn: &mut Txn<'_>, push: &PushSets) -> Result<Step, StoreError> {
        let zones = ZoneGroups::load(txn, push.row.app, self.local)?;
        let mut row = txn.read::<ZonePaceRow>(&keys::zone_pace(push.id))?.unwrap_or_default();
        let Found { by_group, is_everybody } = match self.find_next_waves(txn, push, &zones, &row)? {
            Some(found) => found,
            None => self.survey(txn, push, &zones, &mut row)?,
        };
        let mut step = Step::default();
        let mut paced_ms = Vec::new();
        for ((group, pace), mut terminals) in self.local.groups.iter().zip(&mut row.groups).zip(by_group) {
            if self.is_over(txn, group) {
                step.missed |= terminals;
                pace.waiting = 0;
            } else if is_due(txn, pace) {
                let (size, interval_ms) = self.next_wave(pace);
                let beyond =
                    self.rows_max.and_then(|mut rows| column::first_beyond(&terminals, 0, &mut rows));
                let room = beyond.map_or(size, |no| terminals.range_cardinality(..no));
                let (size, interval_ms) = shortened((size, interval_ms), room);
                let surplus = terminals.len().saturating_sub(size);
                terminals.remove_biggest(surplus);
                let due_ms = txn.agreed.time.log_ms(group.at_ms).max(pace.due_ms);
                *pace = GroupPace {
                    due_ms: spread::next_due_ms(due_ms, interval_ms, txn.now_ms()),
                    block: terminals.max().map_or(0, |no| TerminalNo(no).block()),
                    passed: pace.passed + terminals.len(),
                    // `waiting` was counted at the last survey, and more terminals may have moved into these
                    // zones since.
                    waiting: pace.waiting.saturating_sub(size).max(surplus),
                };
                step.due.push((terminals, self.expires_at_ms(txn, group)));
            }
            match pace.waiting {
                0 => *pace = GroupPace::default(),
                _ => paced_ms.push(pace.due_ms.min(self.expires_at_ms(txn, group))),
            }
        }
        if paced_ms.is_empty() {
            txn.delete(keys::zone_pace(push.id));
        } else {
            txn.put(keys::zone_pace(push.id), &row);
        }
        if !is_everybody || !paced_ms.is_empty() {
            step.next_ms = paced_ms.into_iter().chain(local_time::next_group_ms(txn, self.local)).min();
        }
        Ok(step)
    }

    /// For each group that is due, reads blocks until it has found more terminals than the next wave needs. Returns
    /// `None` if the step needs `survey` instead.
    fn find_next_waves(
        &self,
        txn: &Txn<'_>,
        push: &PushSets,
        zones: &ZoneGroups,
        row: &ZonePaceRow,
    ) -> Result<Option<Found>, StoreError> {
        let has_ended =
            |(group, pace): (&ZoneGroup, &GroupPace)| pace.waiting > 0 && self.is_over(txn, group);
        if matches!(push.row.audience, AudienceRow::Small(_))
            || row.groups.len() != count_begun(txn, self.local)
            || row.surveyed_ms.saturating_add(SURVEY_EVERY_MS) <= txn.now_ms()
            || self.local.groups.iter().zip(&row.groups).any(has_ended)
        {
            return Ok(None);
        }
        let all_blocks = broad::blocks(txn, push.id)?;
        let mut by_group = vec![RoaringBitmap::new(); row.groups.len()];
        for (index, pace) in row.groups.iter().enumerate().filter(|(_, pace)| is_due(txn, pace)) {
            let (size, _) = self.next_wave(pace);
            let mut blocks = all_blocks.iter().copied().filter(|block| *block >= pace.block);
            while by_group[index].len() <= size {
                let Some(block) = blocks.next() else { return Ok(None) };
                let left = members::unreleased(txn, push.id, &txn.block(push.id, block)?.pending)?;
                by_group[index] |= zones.split(txn, left, index..index + 1)?.pop().unwrap_or_default();
            }
        }
        Ok(Some(Found { by_group, is_everybody: false }))
    }

    /// Finds and counts all terminals whose time has come.
    fn survey(
        &self,
        txn: &Txn<'_>,
        push: &PushSets,
        zones: &ZoneGroups,
        row: &mut ZonePaceRow,
    ) -> Result<Found, StoreError> {
        let left = members::unreleased(txn, push.id, &push.all_in_state(txn, State::Pending)?)?;
        let counted = match self.pace {
            // A release over a period needs each group's full size, including the terminals that are already released.
            Pace::Over(_) => push.audience(txn)?,
            _ => left.clone(),
        };
        let mut by_group = zones.split(txn, counted, 0..count_begun(txn, self.local))?;
        row.surveyed_ms = txn.now_ms();
        // If a correction of the clock has moved a group back into the future, this drops its progress.
        row.groups.resize(by_group.len(), GroupPace::default());
        for (pace, terminals) in row.groups.iter_mut().zip(&mut by_group) {
            let len = terminals.len();
            *terminals &= &left;
            pace.block = terminals.min().map_or(0, |no| TerminalNo(no).block());
            pace.waiting = terminals.len();
            pace.passed = len - pace.waiting;
        }
        let is_everybody = by_group.iter().map(RoaringBitmap::len).sum::<u64>() == left.len();
        Ok(Found { by_group, is_everybody })
    }

    fn expires_at_ms(&self, txn: &Txn<'_>, group: &ZoneGroup) -> u64 {
        txn.agreed.time.log_ms(group.at_ms).saturating_add(self.ttl_ms)
    }

    fn is_over(&self, txn: &Txn<'_>, group: &ZoneGroup) -> bool {
        group.is_skipped || self.expires_at_ms(txn, group) <= txn.now_ms()
    }

    /// Returns the size of a group's next wave, and the time until the one after it.
    fn next_wave(&self, &GroupPace { passed, waiting, .. }: &GroupPace) -> (u64, u64) {
        let wave = match *self.pace {
            Pace::PerSecond(per_second) => {
                let per_second = u64::from(per_second.max(1));
                let size = per_second.max(self.size_min);
                (size, size * SECOND_MS / per_second)
            }
            Pace::Over(period_ms) => {
                let len = passed + waiting;
                let waves_max = period_ms.div_ceil(SECOND_MS).min(len.div_ceil(self.size_min));
                let wave = spread::next_wave(len, passed, period_ms, waves_max);
                wave.map_or((waiting, 0), |wave| (wave.upto - passed, wave.interval_ms))
            }
            // The API refuses stages with a local time.
            Pace::AtOnce | Pace::Stages { .. } | Pace::StagesOfReached { .. } => (waiting, 0),
        };
        self.rows_max.map_or(wave, |rows| shortened(wave, (rows * column::CHUNK_LEN) as u64))
    }
}

/// Limits a wave to `size_max` terminals, and shortens the interval to the next wave in proportion.
fn shortened((size, interval_ms): (u64, u64), size_max: u64) -> (u64, u64) {
    if size <= size_max {
        (size, interval_ms)
    } else {
        (size_max, interval_ms.saturating_mul(size_max) / size)
    }
}

/// Returns the log time before which the push has no terminals to release: when its next paced wave is due, or its next
/// group of zones begins. Returns `None` if the push may have terminals to release now, or will never have any.
pub(super) fn nobody_due_until(
    txn: &Txn<'_>,
    push: &PushSets,
    local: &LocalTime,
) -> Result<Option<u64>, StoreError> {
    if push.awaits_audience(txn)? {
        return local_time::idle_until(txn, push.row.app, local);
    }
    let row = txn.read::<ZonePaceRow>(&keys::zone_pace(push.id))?.unwrap_or_default();
    let left = members::unreleased(txn, push.id, &push.all_in_state(txn, State::Pending)?)?;
    let by_group =
        ZoneGroups::load(txn, push.row.app, local)?.split(txn, left, 0..count_begun(txn, local))?;
    let waiting = by_group.iter().enumerate().filter(|(_, terminals)| !terminals.is_empty());
    let paced_ms = waiting.map(|(index, _)| row.groups.get(index).map_or(0, |pace| pace.due_ms));
    Ok(paced_ms.chain(local_time::next_group_ms(txn, local)).min().filter(|at_ms| *at_ms > txn.now_ms()))
}

fn is_due(txn: &Txn<'_>, pace: &GroupPace) -> bool {
    pace.waiting > 0 && pace.due_ms <= txn.now_ms()
}

fn count_begun(txn: &Txn<'_>, local: &LocalTime) -> usize {
    local.groups.iter().take_while(|group| txn.agreed.time.log_ms(group.at_ms) <= txn.now_ms()).count()
}
