//! Keeps the recent past of a few metrics in memory, for the console's charts.
//!
//! Every node samples its own counters at the same wall-clock instants, so the samples of different nodes can be added
//! up. Every control node collects them in its [`Archive`], where they outlive the node that took them.

pub mod archive;
mod counters;
pub mod figures;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use cluster_grpc::admin::CountedStep;
use parking_lot::{Mutex, MutexGuard};
use raft_store::{MachineClock as _, SystemClock};

use self::archive::Archive;
pub(super) use self::counters::Counters;
use super::{process, stages::Stages};

pub const STEP_MS: u64 = 5_000;
pub const HOUR_MS: u64 = 3_600_000;
/// After this long, a node's own sample keeps only the figures that 0.2.0 has too.
const DETAILED_MS: u64 = HOUR_MS;
/// How long a node keeps its own samples, and how far back a request reaches unless it is `extended`.
pub const RECENT_MS: u64 = 6 * HOUR_MS;

/// The recent samples of this node, and those that it has collected. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct History(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    counters: Counters,
    /// Oldest first.
    steps: Mutex<VecDeque<CountedStep>>,
    archive: Mutex<Archive>,
}

impl History {
    pub(super) fn counters(&self) -> &Counters {
        &self.0.counters
    }

    pub fn archive(&self) -> MutexGuard<'_, Archive> {
        self.0.archive.lock()
    }

    /// Takes a sample at every step until the future is dropped.
    pub(super) async fn keep_counting(&self, stages: &Stages) {
        let (mut acknowledged_before, mut cpu_before) = (stages.acknowledged(), process::cpu_time());
        loop {
            tokio::time::sleep(Duration::from_millis(STEP_MS - SystemClock.read().wall_ms % STEP_MS)).await;
            let (acknowledged, cpu) = (stages.acknowledged(), process::cpu_time());
            let mut step = self.0.counters.take(cpu.saturating_sub(cpu_before), process::resident_bytes());
            step.at_ms = (SystemClock.read().wall_ms + STEP_MS / 2) / STEP_MS * STEP_MS;
            if acknowledged != acknowledged_before {
                step.acknowledged =
                    acknowledged.iter().zip(&acknowledged_before).map(|(now, before)| now - before).collect();
            }
            self.add(step);
            (acknowledged_before, cpu_before) = (acknowledged, cpu);
        }
    }

    fn add(&self, step: CountedStep) {
        let mut steps = self.0.steps.lock();
        // Drops the samples that were taken while the clock was ahead.
        while steps.pop_back_if(|last| last.at_ms > step.at_ms).is_some() {}
        if steps.len() as u64 >= RECENT_MS / STEP_MS {
            steps.pop_front();
        }
        steps.push_back(step);
        if let Some(old) = steps.iter_mut().nth_back((DETAILED_MS / STEP_MS) as usize) {
            (old.figures, old.apps) = (None, Vec::new());
        }
    }

    /// Returns the samples merged into steps of `step_ms` that end after `since_ms` and no later than `until_ms`.
    pub fn between(&self, since_ms: u64, until_ms: u64, step_ms: u64) -> Vec<CountedStep> {
        let step_ms = step_ms.clamp(STEP_MS, RECENT_MS);
        let mut joined = Vec::<CountedStep>::new();
        for step in self.0.steps.lock().iter() {
            let at_ms = step.at_ms.next_multiple_of(step_ms);
            if at_ms <= since_ms || at_ms > until_ms {
                continue;
            }
            let mut step = CountedStep { at_ms, ..step.clone() };
            if let Some(earlier) = joined.pop_if(|last| last.at_ms == at_ms) {
                add_earlier(&mut step, &earlier);
            }
            joined.push(step);
        }
        joined
    }
}

fn add_earlier(step: &mut CountedStep, earlier: &CountedStep) {
    step.pushes += earlier.pushes;
    step.deliveries += earlier.deliveries;
    figures::add_buckets(&mut step.acknowledged, &earlier.acknowledged);
    figures::add_each(&mut step.apps, &earlier.apps, figures::APPS_MAX);
    if let (Some(sum), Some(more)) = (&mut step.figures, &earlier.figures) {
        figures::add_counts(sum, more);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(n: u64) -> CountedStep {
        let (at_ms, apps) = (n * STEP_MS, vec![Default::default()]);
        CountedStep {
            at_ms,
            online: n,
            pushes: 1,
            deliveries: 2,
            acknowledged: vec![0, 3],
            figures: None,
            apps,
        }
    }

    #[test]
    fn a_longer_step_sums_what_was_counted_and_has_who_was_online_at_its_end() {
        let history = History::default();
        (1..=10).for_each(|n| history.add(step(n)));
        let joined = history.between(15_000, 50_000, 15_000);
        let sums = |n| CountedStep { pushes: 3, deliveries: 6, acknowledged: vec![0, 9], ..step(n) };
        assert_eq!(joined, [sums(6), sums(9)]);
    }

    #[test]
    fn the_ring_holds_six_hours_and_forgets_a_future_that_the_clock_took_back() {
        let history = History::default();
        (1..=5_000).chain([9_000_000, 5_001]).for_each(|n| history.add(step(n)));
        let all = history.between(0, u64::MAX, 0);
        assert_eq!((all.len(), all.last()), (4_320, Some(&step(5_001))));
        assert_eq!(all.iter().filter(|step| !step.apps.is_empty()).count(), 720);
    }
}
