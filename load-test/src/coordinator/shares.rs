//! Divides the clients, and the rates that they share, among the worker processes.

use std::ops::Range;

use anyhow::{Result, bail, ensure};

use crate::{
    args::PROCESSES_MAX,
    step::{Group, GroupName, Pace, Step},
};

/// Many machines limit a process to 20,000 open files.
const CLIENTS_PER_PROCESS: u32 = 19_000;
/// The rate of a worker that has no clients in the group. It is above zero to avoid a division by zero.
const RATE_MIN: f64 = 1e-3;

/// Returns the number of worker processes for `clients`. `one_because` is the reason why only one is allowed.
pub(super) fn processes(clients: u32, asked: Option<u32>, one_because: Option<&str>) -> Result<u32> {
    let needed = clients.div_ceil(CLIENTS_PER_PROCESS).max(1);
    let processes = asked.unwrap_or(needed);
    ensure!(
        i64::from(processes) <= PROCESSES_MAX,
        "{clients} clients exceed the capacity of {PROCESSES_MAX} worker processes; divide them among several runs"
    );
    ensure!(
        processes >= needed,
        "{clients} clients need --processes of at least {needed}, because one process holds at most {CLIENTS_PER_PROCESS}"
    );
    match one_because {
        Some(reason) if asked.is_some_and(|asked| asked > 1) => {
            bail!("--processes must be 1 for this scenario: {reason}")
        }
        Some(reason) if needed > 1 => {
            bail!("this scenario allows at most {CLIENTS_PER_PROCESS} clients, in one process: {reason}")
        }
        _ => Ok(processes),
    }
}

/// Returns one worker's part of each group. The numbers are consecutive, so that pairs stay together.
pub(super) fn groups(all: &[Group], worker: usize, workers: usize) -> Vec<Group> {
    let part = |group: &Group| Group { numbers: part(&group.numbers, worker, workers), ..group.clone() };
    all.iter().map(part).collect()
}

fn part(numbers: &Range<u32>, worker: usize, workers: usize) -> Range<u32> {
    let border = |worker: usize| numbers.start + (numbers.len() * worker / workers) as u32;
    border(worker)..border(worker + 1)
}

/// Returns one worker's part of a step, with rates and concurrency in proportion to its clients.
pub(super) fn step(step: &Step, all: &[Group], worker: usize, workers: usize) -> Step {
    let share = |name: GroupName| {
        let group = all.iter().find(|group| group.name == name);
        let numbers = group.map_or(0..0, |group| group.numbers.clone());
        part(&numbers, worker, workers).len() as f64 / numbers.len().max(1) as f64
    };
    let rate = |rate: f64, name| (rate * share(name)).max(RATE_MIN);
    let at_once = |at_once: u32, name| ((f64::from(at_once) * share(name)).round() as u32).max(1);
    let mut step = step.clone();
    match &mut step {
        Step::Connect(connect) => {
            connect.at_once = at_once(connect.at_once, connect.group);
            connect.per_second = connect.per_second.map(|per_second| rate(per_second, connect.group));
        }
        Step::Churn { group, at_once: places, per_second, .. } => {
            *places = at_once(*places, *group);
            *per_second = per_second.map(|per_second| rate(per_second, *group));
        }
        Step::Publish(publish) => {
            if let Pace::PerSecond(per_second) = &mut publish.pace {
                *per_second = rate(*per_second, GroupName::Publishers);
            }
        }
        Step::Aim(_) | Step::Drain { .. } | Step::Hold { .. } | Step::Disconnect { .. } => {}
    }
    step
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::{Hears, Publish};

    fn publishers(count: u32) -> Vec<Group> {
        vec![Group {
            name: GroupName::Publishers,
            numbers: 0..count,
            id: "load-{n}".into(),
            first_credential: 0,
            filter: None,
            hears: Hears::Nothing,
            topic: None,
        }]
    }

    #[test]
    fn every_client_is_in_exactly_one_worker() {
        let all = publishers(10);
        let parts: Vec<_> = (0..3).flat_map(|worker| groups(&all, worker, 3)).collect();
        let numbers: Vec<u32> = parts.into_iter().flat_map(|group| group.numbers).collect();
        assert!((0..10).eq(numbers));
    }

    #[test]
    fn the_rate_of_all_is_shared_by_those_who_publish() {
        let publish = Publish { seconds: 1.0, messages_each: None, pace: Pace::PerSecond(100.0) };
        let rate = |publishers_count, worker| {
            let all = publishers(publishers_count);
            let Step::Publish(publish) = step(&Step::Publish(publish.clone()), &all, worker, 2) else {
                unreachable!("the kind of a step stays")
            };
            publish.pace
        };
        assert_eq!(rate(4, 0), Pace::PerSecond(50.0));
        assert_eq!([rate(1, 0), rate(1, 1)], [Pace::PerSecond(RATE_MIN), Pace::PerSecond(100.0)]);
    }

    #[test]
    fn a_closed_loop_stays_in_one_process() {
        assert_eq!(processes(40_000, None, None).expect("enough"), 3);
        assert!(processes(40_000, Some(2), None).is_err());
        assert!(processes(10, Some(2), Some("why")).is_err());
        assert!(processes(40_000, None, Some("why")).is_err());
        assert_eq!(processes(10, None, Some("why")).expect("one"), 1);
    }
}
