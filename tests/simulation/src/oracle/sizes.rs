//! Checks that a push is dropped for its size only if it exceeds a terminal's Maximum Packet Size.

use std::collections::BTreeSet;

use cluster_proto::{DropReason, State};

use super::{
    Oracle,
    violation::{Checked, ensure},
};
use crate::{
    coverage::Branch,
    message::{JOBS, Key, PACKET_LEN_MAX},
};

impl Oracle {
    /// A terminal publishes a message with this much padding.
    pub(crate) fn padded(&mut self, key: Key, padding: usize) {
        self.too_large.extend((padding > PACKET_LEN_MAX).then_some(key));
    }

    /// Also excuses the terminals with a limit from the messages that exceed it, and their share.
    pub(super) fn check_sizes(&mut self) -> Checked {
        let terminals = &self.clients.terminals;
        let limited: BTreeSet<usize> =
            (0..terminals.len()).filter(|index| terminals[*index].kind.has_packet_limit).collect();
        for (key, sent) in &mut self.ledger.messages {
            let is_large = !limited.is_empty()
                && (self.too_large.contains(key) || sent.push.is_some_and(|it| it.padding > PACKET_LEN_MAX));
            let Some(logged) = &mut sent.logged else { continue };
            for member in
                logged.members.values().filter(|it| it.state == State::Dropped(DropReason::TooLarge))
            {
                self.coverage.reach(Branch::TooLarge);
                ensure(is_large && member.terminal.is_none_or(|it| limited.contains(&it)), "status", || {
                    format!("{key:?} ended without cause: {member:?}")
                })?;
            }
            if is_large {
                logged.excused.extend(if sent.topic == JOBS { &logged.promised } else { &limited });
            }
        }
        Ok(())
    }
}
