//! Tracks the loss commands, which log [unreported](super::unreported) deliveries and outages, and holds back the
//! commands that must follow them.
//!
//! The order of proposals is not enough, because an earlier one may fail while a later one succeeds.

use std::collections::{BTreeSet, VecDeque};

use cluster_proto::TerminalSet;
use raft_store::{Command, CommandBody};

use super::output::{LossNo, Output, Waiting};

/// The most blocks of 65,536 terminals in one `ConnectionsLost` or `EdgeLost` command.
pub(super) const BLOCKS_PER_COMMAND: u32 = 32;

#[derive(Debug, Default)]
pub(super) struct Losses {
    last: LossNo,
    under_way: BTreeSet<LossNo>,
    /// The commands that are held back, each with the number of the last loss command that it must follow. There are at
    /// most a few for each edge.
    following: VecDeque<(LossNo, Command, Waiting)>,
}

impl Losses {
    pub(super) fn propose(&mut self, out: &mut Output, body: CommandBody) {
        self.last += 1;
        self.under_way.insert(self.last);
        out.propose_until_applied(Command::own(body), Waiting::Loss(self.last));
    }

    /// Proposes a command once all loss commands so far are applied, and retries it until it is applied itself.
    pub(super) fn propose_after(&mut self, out: &mut Output, body: CommandBody, waiting: Waiting) {
        self.following.push_back((self.last, Command::own(body), waiting));
        self.release(out);
    }

    pub(super) fn applied(&mut self, out: &mut Output, loss: LossNo) {
        self.under_way.remove(&loss);
        self.release(out);
    }

    fn release(&mut self, out: &mut Output) {
        let upto = self.applied_upto();
        while let Some((_, command, waiting)) = self.following.pop_front_if(|(after, ..)| *after <= upto) {
            out.propose_until_applied(command, waiting);
        }
    }

    pub(super) fn last(&self) -> LossNo {
        self.last
    }

    pub(super) fn applied_upto(&self) -> LossNo {
        self.under_way.first().map_or(self.last, |first| first - 1)
    }

    pub(super) fn are_applied(&self) -> bool {
        self.under_way.is_empty()
    }
}

/// Splits a set into parts that each span at most `blocks` blocks of terminal numbers. No part is empty.
pub(super) fn split(terminals: TerminalSet, blocks: u32) -> impl Iterator<Item = TerminalSet> {
    let mut left = terminals.into_bitmap();
    std::iter::from_fn(move || {
        let last = (left.min()? | 0xffff).saturating_add((blocks - 1) << 16);
        let mut part = left.clone();
        left.remove_range(..=last);
        part -= &left;
        Some(TerminalSet::from(part))
    })
}
