//! The context that each part of the world borrows: the scheduler, the profile, the trace and the oracle.

use std::{cell::Cell, hash::Hash};

use crate::{
    coverage::Branch,
    event::Event,
    oracle::Oracle,
    plan::profile::Profile,
    scheduler::{Clock, MS, Micros, SECOND, Scheduler},
    trace::Trace,
};

/// A longer delay counts as a fault, during which the cluster is not ready.
const DELAY_TOLERATED: Micros = 100 * MS;

#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) time: Scheduler<Event>,
    pub(crate) profile: Profile,
    pub(crate) trace: Trace,
    pub(crate) oracle: Oracle,
    /// The faults have stopped, and nothing stalls any more.
    pub(crate) is_calm: bool,
    /// When the last delay above [`DELAY_TOLERATED`] ends.
    pub(crate) stalled_until: Cell<Micros>,
}

impl Context {
    pub(crate) fn now(&self) -> Micros {
        self.time.now()
    }

    pub(crate) fn note(&mut self, text: impl FnOnce() -> String) {
        self.trace.note(self.time.now(), text);
    }

    pub(crate) fn reach(&mut self, branch: Branch) {
        self.oracle.coverage.reach(branch);
    }

    pub(crate) fn network_delay(&self, purpose: impl Hash) -> Micros {
        self.delay(self.profile.timing.network, purpose)
    }

    pub(crate) fn thread_delay(&self, purpose: impl Hash) -> Micros {
        self.delay(self.profile.timing.thread, purpose)
    }

    /// Returns a delay below `usual`, or now and then a stall.
    pub(crate) fn delay(&self, usual: Micros, purpose: impl Hash) -> Micros {
        let timing = &self.profile.timing;
        let (low, high) = {
            let random = self.time.below(u64::MAX, purpose);
            (random & u64::from(u32::MAX), random >> 32)
        };
        let stalls = !self.is_calm && high.checked_rem(timing.stall_every) == Some(0);
        let delay = 1 + low % if stalls { timing.stall_max } else { usual };
        if delay > DELAY_TOLERATED {
            self.stalled_until.update(|until| until.max(self.now() + delay));
        }
        delay
    }

    /// Returns the clock of a machine that starts now.
    pub(crate) fn clock(&self, machine: impl Hash + Copy) -> Clock {
        let drift = self.profile.timing.drift;
        let rate = SECOND - drift + self.time.below(2 * drift + 1, ("rate", machine));
        Clock { rate, offset_ms: 1 + self.time.below(1 << 30, ("offset", machine)) }
    }
}
