//! Runs many seeds on several threads, and sums up what they reached and found.

use std::{
    sync::{
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use crate::{coverage::Coverage, oracle::Violation, plan::Plan, world::run};

/// The result of a search.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of seeds that were run.
    pub runs: u64,
    /// The simulated time of all runs.
    pub duration: Duration,
    /// The events of all runs.
    pub events: u64,
    /// The rare branches that all runs reached.
    pub coverage: Coverage,
    /// The seeds that failed.
    pub failures: Vec<(u64, Violation)>,
}

/// Runs the seeds from `first` on. `continues` is called after every run, and ends the search by returning `false`.
pub fn search(first: u64, threads: usize, mut continues: impl FnMut(&Summary) -> bool) -> Summary {
    let (next, is_over) = (AtomicU64::new(first), AtomicBool::new(false));
    let mut summary = Summary::default();
    thread::scope(|scope| {
        let (reports, finished) = mpsc::sync_channel(threads);
        for reports in vec![reports; threads] {
            let (next, is_over) = (&next, &is_over);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    reports
                        .send((seed, run(&Plan::draw(seed), false)))
                        .expect("the search reads every report");
                }
            });
        }
        for (seed, report) in finished {
            summary.runs += 1;
            summary.duration += report.duration;
            summary.events += report.events;
            summary.coverage += &report.coverage;
            summary.failures.extend(report.violation.map(|violation| (seed, violation)));
            is_over.fetch_or(!continues(&summary), Ordering::Relaxed);
        }
    });
    summary.failures.sort_by_key(|(seed, _)| *seed);
    summary
}
