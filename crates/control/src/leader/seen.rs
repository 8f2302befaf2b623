//! Collects the registered terminals that were connected or used their inbox today. About once a minute, those not
//! recorded yet are written to the log.

use cluster_proto::{TerminalNo, TerminalSet};
use raft_store::{Command, CommandBody};

use super::{context::Context, event::ProposalResult, output::Waiting};

/// The most blocks of 65,536 terminals in one command, which limits it to 1 MiB.
const BLOCKS_AT_ONCE_MAX: u32 = 128;

/// The terminals seen on one day. If the leader is lost, the next one collects those that are still connected.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The day, counted from the Unix epoch in UTC.
    day: u32,
    recorded: TerminalSet,
    /// The terminals that have yet to be proposed.
    fresh: TerminalSet,
}

impl Seen {
    pub(super) fn new(day: u32) -> Self {
        Self { day, ..Self::default() }
    }

    /// Notes that a terminal is connected, or has used its inbox.
    pub(super) fn note(&mut self, no: TerminalNo) {
        if no.is_registered() && !self.recorded.contains(no) {
            self.fresh.insert(no);
        }
    }

    /// Starts a new day if the date has changed. The terminals that are connected count as seen on it.
    pub(super) fn follow_day<'a>(
        &mut self,
        cx: &mut Context,
        connected: impl Iterator<Item = &'a TerminalSet>,
    ) {
        let day = cx.tables.day(cx.now.log_ms);
        if day == self.day {
            return;
        }
        // Propose one last command for the previous day. If it fails or is full, the remaining terminals are not
        // recorded for that day.
        let terminals = self.take();
        if !terminals.is_empty() {
            let body = CommandBody::RecordSeen { day: self.day, terminals };
            cx.out.propose(Command::own(body), Waiting::Nothing);
        }
        let mut registered = connected.fold(TerminalSet::new(), |all, part| all | part).into_bitmap();
        registered.remove_range(TerminalNo::UNREGISTERED_FIRST.0..);
        *self = Self { fresh: registered.into(), ..Self::new(day) };
    }

    /// Returns the command to propose, if there are terminals to record or an old day to purge.
    pub(super) fn record(&mut self, cx: &Context) -> Option<(CommandBody, Waiting)> {
        if self.fresh.is_empty() && !cx.tables.seen_old(cx.now.log_ms) {
            return None;
        }
        let day = self.day;
        let terminals = self.take();
        Some((CommandBody::RecordSeen { day, terminals: terminals.clone() }, Waiting::Seen(day, terminals)))
    }

    /// Returns a progress marker while terminals wait to be recorded. It changes whenever some have been recorded.
    pub(super) fn unrecorded(&self) -> Option<u64> {
        (!self.fresh.is_empty()).then(|| self.recorded.len())
    }

    /// Handles the result of a `RecordSeen`, and returns whether to record more without the usual pause.
    pub(super) fn recorded(&mut self, day: u32, terminals: TerminalSet, result: &ProposalResult) -> bool {
        if day == self.day {
            let into = if result.is_ok() { &mut self.recorded } else { &mut self.fresh };
            *into |= &terminals;
        }
        result.is_ok() && !self.fresh.is_empty()
    }

    /// Takes as many unrecorded terminals as fit in one command.
    fn take(&mut self) -> TerminalSet {
        let mut part = self.fresh.clone().into_bitmap();
        let Some(first) = part.min() else { return TerminalSet::new() };
        let last = (first | 0xffff).saturating_add((BLOCKS_AT_ONCE_MAX - 1) << 16);
        if let Some(after) = last.checked_add(1) {
            part.remove_range(after..);
        }
        let part = part.into();
        self.fresh -= &part;
        part
    }
}
