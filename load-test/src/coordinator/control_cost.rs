//! Measures what each part of a run costs the control nodes: CPU time by process and thread, and the leader's memory.

use anyhow::Result;

use super::{
    server::{Processes, Threads},
    site::Node,
};
use crate::{figures::Findings, outcome::ProcessTime};

/// Threads of the leader with a smaller share of its CPU time get no figure.
const THREAD_SHARE_MIN: f64 = 0.02;

#[derive(Debug)]
pub(crate) struct ControlCost {
    nodes: Vec<Measured>,
    own: Measured,
}

#[derive(Debug)]
struct Measured {
    node: u64,
    process: Processes,
    at_start: Vec<Threads>,
    before: Vec<Threads>,
    resident_before_kib: u64,
}

impl Measured {
    fn new(node: u64, pid: u32) -> Result<Self> {
        let process = Processes::new([pid])?;
        let at_start = process.threads();
        Ok(Self { node, process, before: at_start.clone(), at_start, resident_before_kib: 0 })
    }

    fn since(&self, then: &[Threads]) -> impl Iterator<Item = ProcessTime> {
        self.process.threads().into_iter().zip(then).map(|(now, then)| now.since(then))
    }
}

impl ControlCost {
    pub(crate) fn new(nodes: &[Node]) -> Result<Self> {
        let control = nodes.iter().filter(|node| node.is_control());
        let nodes = control.map(|node| Measured::new(node.id, node.pid)).collect::<Result<_>>()?;
        Ok(Self { nodes, own: Measured::new(0, std::process::id())? })
    }

    pub(crate) fn begin(&mut self) {
        for it in self.nodes.iter_mut().chain([&mut self.own]) {
            it.resident_before_kib = it.process.read().resident_kib;
            it.before = it.process.threads();
        }
    }

    /// Adds the cost since [`Self::begin`], for each of `count` items. `leader` is the node that leads now.
    pub(crate) fn end(&mut self, part: &str, leader: u64, (count, item): (u32, &str), found: &mut Findings) {
        let each = |total: f64| total / f64::from(count);
        let mut add_cpu = |whose: &str, seconds: f64| {
            found.add(&format!("{part}: CPU per {item}, {whose}"), each(seconds * 1e6), "µs");
        };
        let (mut leader_kib, mut followers) = (None, Vec::new());
        for it in &mut self.nodes {
            let resident_kib = it.process.read().resident_kib;
            // A node that was killed has no memory.
            let Some(time) = it.since(&it.before).next().filter(|_| resident_kib > 0) else { continue };
            if it.node != leader {
                followers.push((time.cpu_s, resident_kib as f64));
                continue;
            }
            leader_kib = Some((it.resident_before_kib as f64, resident_kib as f64));
            add_cpu("leader", time.cpu_s);
            for (name, each) in &time.threads {
                let seconds: f64 = each.iter().sum();
                if seconds > THREAD_SHARE_MIN * time.cpu_s {
                    add_cpu(&format!("leader's threads `{name}`"), seconds);
                }
            }
        }
        let mean =
            |of: fn(&(f64, f64)) -> f64| followers.iter().map(of).sum::<f64>() / followers.len() as f64;
        add_cpu("each follower", mean(|(cpu_s, _)| *cpu_s));
        self.own.since(&self.own.before).for_each(|time| add_cpu("this process", time.cpu_s));
        if let Some((before_kib, now_kib)) = leader_kib.filter(|_| item == "terminal") {
            let name = |what: &str| format!("{part}: leader's memory per terminal, {what}");
            found.add(&name("growth"), each((now_kib - before_kib) * 1024.0), "B");
            found.add(&name("beyond a follower's"), each((now_kib - mean(|(_, kib)| *kib)) * 1024.0), "B");
        }
    }

    /// Returns the CPU time of each control node and of this process since the start.
    pub(crate) fn of_run(&self) -> Vec<ProcessTime> {
        self.nodes.iter().chain([&self.own]).flat_map(|it| it.since(&it.at_start)).collect()
    }
}
