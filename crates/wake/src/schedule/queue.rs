//! A queue of wakes: urgent jobs first, then in the order of release.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    ops::Bound::{Included, Unbounded},
};

use cluster_proto::{PushId, TerminalNo};
use roaring::{RoaringBitmap, RoaringTreemap};

/// Names a push or wave, and sorts in sending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobKey {
    urgent: Reverse<bool>,
    /// The id of the push or wave.
    pub id: PushId,
}

impl JobKey {
    /// Returns the key of a push or wave.
    pub fn new(id: PushId, urgent: bool) -> Self {
        Self { urgent: Reverse(urgent), id }
    }

    /// Returns whether the push is urgent.
    pub fn is_urgent(self) -> bool {
        self.urgent.0
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue(BTreeMap<JobKey, RoaringBitmap>);

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn jobs(&self) -> usize {
        self.0.len()
    }

    /// Removes those jobs after the first `kept` for which `may_leave` holds, and returns them.
    pub(super) fn take_surplus(
        &mut self,
        kept: usize,
        may_leave: impl Fn(&JobKey, u64) -> bool,
    ) -> Vec<JobKey> {
        let surplus = self.0.iter().rev().take(self.0.len().saturating_sub(kept));
        let leaving: Vec<_> =
            surplus.filter(|(job, terminals)| may_leave(job, terminals.len())).map(|(job, _)| *job).collect();
        for job in &leaving {
            self.0.remove(job);
        }
        leaving
    }

    pub(super) fn insert(&mut self, job: JobKey, no: TerminalNo) {
        self.0.entry(job).or_default().insert(no.0);
    }

    pub(super) fn add(&mut self, job: JobKey, terminals: RoaringBitmap) {
        if !terminals.is_empty() {
            *self.0.entry(job).or_default() |= terminals;
        }
    }

    /// Removes and returns the first `limit` wakes.
    pub(super) fn take(&mut self, mut limit: u64) -> Vec<(JobKey, RoaringBitmap)> {
        let mut taken = Vec::new();
        while let Some(mut first) = self.0.first_entry().filter(|_| limit > 0) {
            if first.get().len() > limit {
                taken.push((*first.key(), first.get().iter().take(limit as usize).collect()));
                first.get_mut().remove_smallest(limit);
                break;
            }
            limit -= first.get().len();
            taken.push(first.remove_entry());
        }
        taken
    }

    /// Removes and returns the first `limit` wakes after the one for a job and terminal number.
    pub(super) fn take_after(
        &mut self,
        after: Option<(JobKey, u32)>,
        mut limit: u64,
    ) -> Vec<(JobKey, RoaringBitmap)> {
        let mut taken = Vec::new();
        for (job, queued) in self.0.range_mut((after.map_or(Unbounded, |(job, _)| Included(job)), Unbounded))
        {
            if limit == 0 {
                break;
            }
            let passed = after.filter(|(of, _)| of == job).map(|(_, no)| no);
            let rest = queued.range(passed.unwrap_or(0)..).filter(|no| Some(*no) != passed);
            let terminals: RoaringBitmap = rest.take(limit as usize).collect();
            if !terminals.is_empty() {
                limit -= terminals.len();
                *queued -= &terminals;
                taken.push((*job, terminals));
            }
        }
        self.0.retain(|_, queued| !queued.is_empty());
        taken
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&JobKey) -> bool) {
        self.0.retain(|job, _| keep(job));
    }
}

/// Counts the wakes that were taken from a queue.
pub(super) fn count(taken: &[(JobKey, RoaringBitmap)]) -> u64 {
    taken.iter().map(|(_, terminals)| terminals.len()).sum()
}

/// Jobs of which only the ids are in memory: the urgent ones, and then the others.
#[derive(Debug, Default)]
pub(super) struct Evicted([RoaringTreemap; 2]);

impl Evicted {
    pub(super) fn len(&self) -> u64 {
        self.0.iter().map(RoaringTreemap::len).sum()
    }

    pub(super) fn insert(&mut self, job: JobKey) {
        self.0[usize::from(!job.urgent.0)].insert(job.id.0);
    }

    pub(super) fn contains(&self, job: JobKey) -> bool {
        self.0[usize::from(!job.urgent.0)].contains(job.id.0)
    }

    pub(super) fn pop(&mut self) -> Option<JobKey> {
        self.0.iter_mut().zip([true, false]).find_map(|(ids, urgent)| {
            let id = ids.min()?;
            ids.remove(id);
            Some(JobKey::new(PushId(id), urgent))
        })
    }
}
