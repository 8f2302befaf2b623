//! The capacity of one control group: rates measured on this machine, and rates estimated from the leader's CPU time.
//!
//! The estimate has two bounds: all of the leader's work must fit into its cores, and the work of a single thread into
//! one core.

use bench_report::{markdown, number::rounded};

use super::{contestants::Subject, document::cell, row_results::RowResults, rows::Row};
use crate::{
    figures::{CONNECTIONS, CPU_PER_CONNECTIONS, CPU_PER_DELIVERIES, CPU_PER_PUSHES, DELIVERIES, PUSHES},
    outcome::{Figure, Outcome},
};

const CORES: [usize; 4] = [2, 4, 8, 16];

/// The name and number of a control node's threads whose number does not grow with the cores.
const FIXED_THREADS: [(&str, usize); 5] =
    [("apply", 1), ("hub", 1), ("raft", 1), ("log-writer", 1), ("network", 2)];

/// The name of the figure for the CPU time of all the leader's threads, in microseconds per operation.
const LEADER: &str = "CPU time of the leader for each";

/// A kind of operation that passes through the leader, and the row that performs it at the highest rate.
#[derive(Debug)]
pub(super) struct Work {
    about: &'static str,
    row: &'static str,
    /// The name of the figure for operations per second.
    rate: &'static str,
    /// The name of the figure for the CPU-seconds of all processes, and the number of operations that it covers.
    cost: (&'static str, f64),
}

const WORKS: [Work; 4] = [
    Work {
        about: "standard pushes in batches, with their receipts",
        row: "push-online",
        rate: PUSHES,
        cost: (CPU_PER_PUSHES, 1e6),
    },
    Work {
        about: "standard pushes in single calls to followers, with their receipts",
        row: "push-followers",
        rate: PUSHES,
        cost: (CPU_PER_PUSHES, 1e6),
    },
    Work {
        about: "receipts of pushes to all",
        row: "edges-1",
        rate: DELIVERIES,
        cost: (CPU_PER_DELIVERIES, 1e6),
    },
    Work { about: "connects", row: "churn-edge", rate: CONNECTIONS, cost: (CPU_PER_CONNECTIONS, 1e3) },
];

pub(super) fn work_of(row: &Row) -> Option<&'static Work> {
    WORKS.iter().find(|work| work.row == row.name)
}

/// Returns the core counts on which to measure this row's rate.
pub(super) fn cores_to_try(row: &Row) -> &'static [usize] {
    if work_of(row).is_some() { &CORES } else { &[] }
}

impl Work {
    /// Adds the CPU time per operation of the process `leader` and of its fixed threads, by dividing the cost of all
    /// processes in proportion to their CPU time.
    pub(super) fn add_costs(&self, outcome: &mut Outcome, leader: u32) {
        let all_s: f64 = outcome.processes.iter().map(|process| process.cpu_s).sum();
        let leader = outcome.processes.iter().find(|process| process.pid == leader);
        let (Some(leader), Some(cost_s)) = (leader, outcome.figure(self.cost.0)) else { return };
        let each_us = cost_s / self.cost.1 * 1e6;
        // Newer threads of the same name belong to the pool for blocking work, which grows as needed.
        let oldest = |name: &str, count| Some(leader.threads.get(name)?.iter().take(count).sum());
        let threads =
            FIXED_THREADS.iter().filter_map(|&(name, count)| Some((of_thread(name), oldest(name, count)?)));
        let costs = [(LEADER.to_owned(), leader.cpu_s)].into_iter().chain(threads);
        let costs =
            costs
                .map(|(name, cpu_s)| Figure { name, value: each_us * cpu_s / all_s, unit: "µs".to_owned() });
        outcome.figures.extend(costs.filter(|figure| figure.value.is_finite()));
    }
}

fn of_thread(name: &str) -> String {
    format!("CPU time of the leader's {name} for each")
}

/// Formats the rates and CPU times of the measured rows. `machine` is this machine's number of cores.
pub(super) fn tables(all: &[RowResults], machine: usize) -> String {
    let mut rates = Vec::new();
    let mut costs = Vec::new();
    for work in &WORKS {
        let Some(found) = all.iter().find(|found| found.row.name == work.row) else { continue };
        let title = format!("{} (`{}`)", work.about, work.row);
        let on = |cores| if cores == machine { Subject::Carillon } else { Subject::OnCores(cores) };
        let seen = CORES.map(|cores| cell(found.value(on(cores), work.rate).map(|rate| rounded(rate, ""))));
        let estimated = CORES.map(|cores| {
            cell(estimate(found, cores).map(|(rate, by)| format!("{} ({by})", rounded(rate, ""))))
        });
        rates.push([&[title, "measured".to_owned()][..], &seen].concat());
        rates.push([&[String::new(), "estimated".to_owned()][..], &estimated].concat());

        let figures = [LEADER.to_owned()].into_iter().chain(FIXED_THREADS.map(|(name, _)| of_thread(name)));
        let times =
            figures.map(|figure| cell(found.value(Subject::Carillon, &figure).map(|us| rounded(us, ""))));
        costs.push([work.about.to_owned()].into_iter().chain(times).collect());
    }
    let cores = CORES.map(|cores| format!("{cores} cores"));
    let rate_columns = [&["per second", ""][..], &cores.each_ref().map(String::as_str)].concat();
    let cost_columns =
        [&["leader's CPU time per operation, µs", "all threads"][..], &FIXED_THREADS.map(|(name, _)| name)]
            .concat();
    markdown::table(&rate_columns, &rates) + &markdown::table(&cost_columns, &costs)
}

/// Estimates the operations per second of a leader with `cores` cores, and names the bottleneck.
fn estimate(found: &RowResults, cores: usize) -> Option<(f64, &'static str)> {
    let rate =
        |figure: &str, threads: usize| Some(threads as f64 * 1e6 / found.value(Subject::Carillon, figure)?);
    let mut bounds = vec![(rate(LEADER, cores)?, "cores")];
    for (name, threads) in FIXED_THREADS {
        // A missing thread gives no estimate, because ignoring its bound could overstate the rate.
        bounds.push((rate(&of_thread(name), threads)?, name));
    }
    bounds.into_iter().min_by(|a, b| a.0.total_cmp(&b.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        bench::{row_results::tests::found, rows::ROWS},
        outcome::ProcessTime,
    };

    /// Returns results in which a push costs three nodes 100 µs, half of it on the leader.
    fn pushes(threads: &[(&str, &[f64])]) -> RowResults {
        let mut found = found("push-online", &[(Subject::Carillon, &[16e3]), (Subject::OnCores(2), &[9e3])]);
        let outcome = &mut found.outcomes.get_mut(&Subject::Carillon).expect("a subject")[0];
        outcome.figures.push(Figure { name: CPU_PER_PUSHES.into(), value: 100.0, unit: "s".into() });
        let threads = threads.iter().map(|(name, cpu_s)| ((*name).to_owned(), cpu_s.to_vec())).collect();
        let follower =
            |pid| ProcessTime { pid, cpu_s: 5.0, threads: [("apply".to_owned(), vec![4.0])].into() };
        outcome.processes = vec![follower(1), ProcessTime { pid: 2, cpu_s: 10.0, threads }, follower(3)];
        WORKS[0].add_costs(outcome, 2);
        found
    }

    const THREADS: [(&str, &[f64]); 5] = [
        ("apply", &[2.0]),
        ("hub", &[1.0]),
        ("raft", &[1.0, 3.0]),
        ("log-writer", &[0.0]),
        ("network", &[2.0, 1.0]),
    ];

    #[test]
    fn more_cores_help_until_one_thread_is_full() {
        let text = tables(&[pushes(&THREADS)], 4);
        let wanted = "| estimated | 40 k (cores) | 80 k (cores) | 100 k (apply) | 100 k (apply) |";
        assert!(text.contains(wanted), "{text}");
        assert!(text.contains("with their receipts | 50 | 10 | 5 | 5 | 0 | 15 |"), "{text}");
    }

    #[test]
    fn nothing_is_called_measured_beyond_the_cores_of_the_machine() {
        let text = tables(&[pushes(&THREADS)], 4);
        assert!(text.contains("| measured | 9000 | 16 k | – | – |"), "{text}");
    }

    #[test]
    fn nothing_is_estimated_when_a_thread_is_not_found() {
        assert_eq!(estimate(&pushes(&THREADS[1..]), 16), None);
    }

    #[test]
    fn every_work_has_its_row() {
        assert_eq!(ROWS.iter().filter_map(work_of).count(), WORKS.len());
    }
}
