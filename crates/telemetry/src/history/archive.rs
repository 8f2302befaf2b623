//! The samples that a control node has collected from all nodes. They are merged into longer steps as they age, so that a
//! week takes about 5,200 steps.

use std::collections::BTreeMap;

use cluster_grpc::admin::{CollectedStep, CountedFigures, CountedStep};

use super::{
    HOUR_MS, RECENT_MS, STEP_MS,
    figures::{self, APPS_MAX, NODES_MAX},
};

const KEPT_MS: u64 = 7 * 24 * HOUR_MS;
/// Older steps are merged. The API promises full resolution for six hours, and the rest is a margin for callers' clocks.
const MERGED_AFTER_MS: u64 = RECENT_MS + 5 * 60_000;
const MERGED_STEP_MS: u64 = 15 * 60_000;
/// The nodes and apps in all steps of a page. This keeps it well below the size limit of a response.
const PAGE_FIGURES_MAX: usize = 25_000;

#[derive(Debug, Default)]
pub struct Archive {
    /// By their ends.
    steps: BTreeMap<u64, CollectedStep>,
    /// The end of the last collected step.
    until_ms: u64,
    /// The nodes that did not respond in the last round.
    silent: Vec<u64>,
}

impl Archive {
    pub fn silent(&self) -> &[u64] {
        &self.silent
    }

    pub fn oldest_ms(&self) -> Option<u64> {
        self.steps.keys().next().copied()
    }

    /// Returns the end of a node's latest sample, unless the node no longer has that sample itself.
    pub fn latest_ms(&self, node: u64) -> Option<u64> {
        let mut recent = self.steps.range(self.until_ms.saturating_sub(RECENT_MS)..);
        recent.rfind(|(_, step)| figures::find(&step.nodes, node).is_some()).map(|(at_ms, _)| *at_ms)
    }

    /// Returns the length of the longest step after `since_ms`.
    pub fn resolution_ms(&self, since_ms: u64) -> u64 {
        let age_ms = self.until_ms.saturating_sub(since_ms.max(self.oldest_ms().unwrap_or(u64::MAX)));
        if age_ms >= MERGED_AFTER_MS { MERGED_STEP_MS } else { STEP_MS }
    }

    /// Stores a round of collection: each known node with its samples, or with `None` if it did not respond.
    pub fn record(&mut self, until_ms: u64, round: &[(u64, Option<Vec<CountedStep>>)]) {
        for (node, samples) in round {
            for sample in samples.iter().flatten().filter(|sample| sample.at_ms.is_multiple_of(STEP_MS)) {
                let step = self.steps.entry(sample.at_ms).or_insert_with(|| CollectedStep {
                    at_ms: sample.at_ms,
                    covered_ms: STEP_MS,
                    missing_nodes: round.iter().map(|(node, _)| *node).collect(),
                    ..Default::default()
                });
                add_sample(step, *node, sample);
            }
        }
        self.silent = round.iter().filter(|(_, samples)| samples.is_none()).map(|(node, _)| *node).collect();
        self.until_ms = until_ms;
        self.compact();
    }

    /// Returns the next steps for another control node's [`Self::adopt`].
    pub fn page(&self, after_ms: u64) -> Vec<CollectedStep> {
        let mut figures = 0;
        let page = self.steps.range(after_ms.saturating_add(1)..).take_while(|(_, step)| {
            figures += step.nodes.len() + step.missing_nodes.len() + step.apps.len();
            figures <= PAGE_FIGURES_MAX
        });
        page.map(|(_, step)| step.clone()).collect()
    }

    /// Takes over the steps of which another control node knows more.
    pub fn adopt(&mut self, page: Vec<CollectedStep>) {
        let extent = |step: &CollectedStep| {
            (step.covered_ms, step.nodes.len(), step.nodes.iter().filter(|node| !node.pushes_only).count())
        };
        for step in page {
            // A step that has been merged into a longer one here would count twice.
            let fits = step.at_ms.is_multiple_of(self.resolution_ms(step.at_ms));
            if fits && self.steps.get(&step.at_ms).is_none_or(|own| extent(own) < extent(&step)) {
                self.steps.insert(step.at_ms, step);
            }
        }
    }

    /// Returns the completed steps of `step_ms` that end after `since_ms`, oldest first.
    pub fn since(&self, since_ms: u64, step_ms: u64) -> Vec<CollectedStep> {
        let mut joined = Vec::<CollectedStep>::new();
        for (end_ms, step) in self.steps.range(..=self.until_ms / step_ms * step_ms).rev() {
            let at_ms = end_ms.next_multiple_of(step_ms);
            match joined.last_mut() {
                _ if at_ms <= since_ms => break,
                Some(later) if later.at_ms == at_ms => add_earlier(later, step),
                _ => joined.push(CollectedStep { at_ms, ..step.clone() }),
            }
        }
        joined.reverse();
        joined
    }

    fn compact(&mut self) {
        // The upper bound drops what was collected while the clock was ahead.
        let kept = self.until_ms.saturating_sub(KEPT_MS)..=self.until_ms;
        self.steps.retain(|at_ms, _| kept.contains(at_ms));
        let aged = self
            .steps
            .range(..self.until_ms.saturating_sub(MERGED_AFTER_MS) / MERGED_STEP_MS * MERGED_STEP_MS);
        let short: Vec<_> =
            aged.map(|(at_ms, _)| *at_ms).filter(|at_ms| !at_ms.is_multiple_of(MERGED_STEP_MS)).collect();
        for end_ms in short.into_iter().rev() {
            let Some(step) = self.steps.remove(&end_ms) else { continue };
            let at_ms = end_ms.next_multiple_of(MERGED_STEP_MS);
            let longer = self.steps.entry(at_ms).and_modify(|later| add_earlier(later, &step));
            longer.or_insert(CollectedStep { at_ms, ..step });
        }
    }
}

/// Adds a node's sample, unless the step has it already.
fn add_sample(step: &mut CollectedStep, node: u64, sample: &CountedStep) {
    if step.nodes.len() >= NODES_MAX || figures::find(&step.nodes, node).is_some() {
        return;
    }
    if let Some(own) = figures::entry(&mut step.nodes, node, NODES_MAX) {
        let rest = sample.figures.unwrap_or(CountedFigures { pushes_only: true, ..Default::default() });
        *own = CountedFigures { id: node, online: Some(sample.online), pushes: sample.pushes, ..rest };
    }
    step.missing_nodes.retain(|missing| *missing != node);
    step.deliveries = step.deliveries.saturating_add(sample.deliveries);
    figures::add_buckets(&mut step.acknowledged, &sample.acknowledged);
    for app in &sample.apps {
        let Some(sum) = figures::entry(&mut step.apps, app.id, APPS_MAX) else { continue };
        figures::add_counts(sum, app);
        // Around a failover, two leaders may report the same levels.
        sum.online = sum.online.max(app.online);
        sum.backlog = sum.backlog.max(app.backlog);
    }
}

/// Extends a step backwards. Its levels stay those at its end, so a terminal that changed nodes counts once.
fn add_earlier(step: &mut CollectedStep, earlier: &CollectedStep) {
    step.covered_ms = step.covered_ms.saturating_add(earlier.covered_ms);
    step.deliveries = step.deliveries.saturating_add(earlier.deliveries);
    figures::add_buckets(&mut step.acknowledged, &earlier.acknowledged);
    figures::add_each(&mut step.nodes, &earlier.nodes, NODES_MAX);
    figures::add_each(&mut step.apps, &earlier.apps, APPS_MAX);
    step.missing_nodes.extend(&earlier.missing_nodes);
    step.missing_nodes.sort_unstable();
    step.missing_nodes.dedup();
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One push in each of these steps.
    fn samples(steps: std::ops::RangeInclusive<u64>, online: u64) -> Option<Vec<CountedStep>> {
        Some(
            steps
                .map(|n| CountedStep { at_ms: n * STEP_MS, online, pushes: 1, ..Default::default() })
                .collect(),
        )
    }

    fn online(archive: &Archive, step_ms: u64) -> Vec<(u64, Vec<u64>)> {
        let sum = |step: CollectedStep| {
            (step.nodes.iter().filter_map(|node| node.online).sum(), step.missing_nodes)
        };
        archive.since(0, step_ms).into_iter().map(sum).collect()
    }

    fn after_the_loss_of_node_2() -> Archive {
        let mut archive = Archive::default();
        archive.record(STEP_MS, &[(1, samples(1..=1, 336)), (2, samples(1..=1, 167))]);
        archive.record(2 * STEP_MS, &[(1, samples(1..=2, 336)), (2, None)]);
        archive
    }

    #[test]
    fn the_past_of_a_dead_node_stays_and_only_later_steps_miss_it() {
        let archive = after_the_loss_of_node_2();
        assert_eq!(online(&archive, STEP_MS), [(503, vec![]), (336, vec![2])]);
        assert_eq!(online(&archive, 2 * STEP_MS), [(336, vec![2])]);
        assert_eq!(archive.silent(), [2]);
    }

    #[test]
    fn a_node_that_was_only_unreachable_fills_its_gap() {
        let mut archive = after_the_loss_of_node_2();
        assert_eq!(archive.latest_ms(2), Some(STEP_MS));
        archive.record(2 * STEP_MS, &[(2, samples(2..=2, 167))]);
        assert_eq!(online(&archive, STEP_MS), [(503, vec![]), (503, vec![])]);
    }

    #[test]
    fn a_restarted_node_gets_its_own_past_back_and_takes_nothing_from_the_others() {
        let (mut survivor, mut restarted) = (after_the_loss_of_node_2(), Archive::default());
        restarted.record(2 * STEP_MS, &[(1, samples(1..=2, 336)), (2, Some(Vec::new()))]);
        survivor.adopt(restarted.page(0));
        restarted.adopt(survivor.page(0));
        assert_eq!(online(&restarted, STEP_MS), [(503, vec![]), (336, vec![2])]);
    }

    #[test]
    fn a_step_with_all_figures_replaces_one_that_was_collected_too_late_for_them() {
        let (mut early, mut late) = (Archive::default(), Archive::default());
        let sample = CountedStep { at_ms: STEP_MS, figures: Some(Default::default()), ..Default::default() };
        early.record(STEP_MS, &[(1, Some(vec![sample]))]);
        late.record(STEP_MS, &[(1, samples(1..=1, 0))]);
        late.adopt(early.page(0));
        assert!(!late.page(0)[0].nodes[0].pushes_only);
    }

    #[test]
    fn a_week_takes_a_bounded_number_of_steps_and_loses_no_count() {
        let mut archive = Archive::default();
        for hour in 0..8 * 24 {
            archive.record((hour + 1) * HOUR_MS, &[(1, samples(hour * 720 + 1..=(hour + 1) * 720, 7))]);
        }
        assert!(archive.steps.len() < 5_300, "{}", archive.steps.len());
        let hours = archive.since(24 * HOUR_MS, HOUR_MS);
        assert_eq!(hours.len(), 7 * 24);
        assert!(hours.iter().all(|hour| (hour.covered_ms, hour.nodes[0].pushes) == (HOUR_MS, 720)));
        let resolutions = [1, 6, 24].map(|hours| archive.resolution_ms(archive.until_ms - hours * HOUR_MS));
        assert_eq!(resolutions, [5_000, 5_000, 900_000]);
        let recent = archive.since(archive.until_ms - RECENT_MS, STEP_MS);
        assert_eq!(recent.len(), 6 * 720);
    }

    #[test]
    fn a_thousand_nodes_all_count_and_are_copied_in_bounded_pages() {
        let mut archive = Archive::default();
        let round: Vec<_> = (1..=1_000).map(|node| (node, samples(1..=30, 2))).collect();
        archive.record(30 * STEP_MS, &round);
        assert_eq!(online(&archive, 30 * STEP_MS), [(2_000, vec![])]);
        assert_eq!(archive.latest_ms(1_000), Some(30 * STEP_MS));
        assert_eq!([0, 25 * STEP_MS].map(|after_ms| archive.page(after_ms).len()), [25, 5]);
    }

    #[test]
    fn a_step_keeps_the_oldest_of_too_many_active_apps() {
        let apps = (0..1_000).rev().map(|id| CountedFigures { id, ..Default::default() }).collect();
        let mut step = CollectedStep::default();
        add_sample(&mut step, 1, &CountedStep { apps, ..Default::default() });
        assert!(step.apps.iter().map(|app| app.id).eq(0..100));
    }
}
