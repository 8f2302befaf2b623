//! Reads the CPU time, including kernel time, and the memory of processes from `/proc`. The processes must be on this
//! machine.

use std::{collections::BTreeMap, fs};

use anyhow::{Result, ensure};
use rustix::param::clock_ticks_per_second;

use crate::outcome::ProcessTime;

/// The total CPU time and current resident memory of a set of processes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) cpu_s: f64,
    pub(crate) resident_kib: u64,
}

#[derive(Debug)]
pub(crate) struct Processes(Vec<Process>);

#[derive(Debug)]
struct Process {
    pid: u32,
    /// The last CPU time that was read, which still counts after the process is killed.
    cpu_s: f64,
}

/// The total CPU time of a process and of each of its threads.
#[derive(Clone, Debug)]
pub(crate) struct Threads {
    pid: u32,
    cpu_s: f64,
    /// The name and CPU-seconds of each thread.
    each: BTreeMap<ThreadId, (String, f64)>,
}

/// A thread's start time and id. The id alone does not order threads by age, because ids wrap around.
type ThreadId = (u64, u32);

impl Threads {
    fn read(process: &Process) -> Self {
        let pid = process.pid;
        let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let each = tasks.filter_map(|task| thread(&fs::read_to_string(task.path().join("stat")).ok()?));
        Self { pid, cpu_s: cpu_s(pid).unwrap_or(process.cpu_s), each: each.collect() }
    }

    pub(crate) fn since(&self, then: &Self) -> ProcessTime {
        let mut threads = BTreeMap::<_, Vec<_>>::new();
        for (id, (name, cpu_s)) in &self.each {
            let before_s = then.each.get(id).map_or(0.0, |(_, cpu_s)| *cpu_s);
            threads.entry(name.clone()).or_default().push(cpu_s - before_s);
        }
        ProcessTime { pid: self.pid, cpu_s: self.cpu_s - then.cpu_s, threads }
    }
}

impl Processes {
    pub(crate) fn new(pids: impl IntoIterator<Item = u32>) -> Result<Self> {
        let processes: Vec<_> = pids.into_iter().map(|pid| Process { pid, cpu_s: 0.0 }).collect();
        for Process { pid, .. } in &processes {
            ensure!(
                cpu_s(*pid).is_some(),
                "process {pid} does not exist; pass the process ids of the running server with --server-pid"
            );
        }
        Ok(Self(processes))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn read(&mut self) -> Usage {
        let mut sum = Usage::default();
        for process in &mut self.0 {
            process.cpu_s = cpu_s(process.pid).unwrap_or(process.cpu_s);
            sum.cpu_s += process.cpu_s;
            sum.resident_kib += resident_kib(process.pid);
        }
        sum
    }

    pub(crate) fn threads(&self) -> Vec<Threads> {
        self.0.iter().map(Threads::read).collect()
    }
}

fn cpu_s(pid: u32) -> Option<f64> {
    seconds(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Parses a thread's id, name and CPU time from its `stat` file.
fn thread(stat: &str) -> Option<(ThreadId, (String, f64))> {
    let (id, rest) = stat.split_once(" (")?;
    let (name, fields) = rest.rsplit_once(')')?;
    // `starttime` of proc(5).
    let began = fields.split_whitespace().nth(19)?.parse().ok()?;
    Some(((began, id.parse().ok()?), (name.to_owned(), seconds(stat)?)))
}

fn seconds(stat: &str) -> Option<f64> {
    Some(ticks(stat)? as f64 / clock_ticks_per_second() as f64)
}

/// Returns the sum of `utime` and `stime` of proc(5).
fn ticks(stat: &str) -> Option<u64> {
    // The name may contain any character, so fields are counted from the last parenthesis.
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_whitespace().skip(11).map_while(|field| field.parse::<u64>().ok());
    Some(times.next()? + times.next()?)
}

fn resident_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    super::machine::kib(&status, "VmRSS:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_may_look_like_fields() {
        let stat = "12 (a) 1 2 (b) S 1 12 12 0 -1 4194560 900 0 3 0 150 25 7 7 20 0 1 0 100 1 1 1";
        assert_eq!(ticks(stat), Some(175));
        assert_eq!(ticks("12 (a) S 1"), None);
        assert_eq!(thread(stat).map(|(id, (name, _))| (id, name)), Some(((100, 12), "a) 1 2 (b".to_owned())));
    }

    #[test]
    fn threads_of_one_name_are_told_by_age_and_one_that_ended_counts_in_the_process_only() {
        let threads = |cpu_s, each: &[(ThreadId, f64)]| Threads {
            pid: 1,
            cpu_s,
            each: each.iter().map(|(id, cpu_s)| (*id, ("network".to_owned(), *cpu_s))).collect(),
        };
        let before = threads(10.0, &[((1, 900), 1.0), ((2, 901), 9.0)]);
        let taken = threads(14.0, &[((1, 900), 3.0), ((3, 7), 1.0)]).since(&before);
        assert_eq!((taken.cpu_s, &taken.threads["network"][..]), (4.0, &[2.0, 1.0][..]));
    }

    #[test]
    fn this_process_takes_memory_and_one_that_is_not_there_is_refused() {
        let mut this = Processes::new([std::process::id()]).expect("it runs");
        assert!(this.read().resident_kib > 0);
        assert!(Processes::new([u32::MAX]).is_err());
    }
}
