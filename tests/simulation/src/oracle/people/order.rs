//! Orders the releases of one entry among its changes of user. The tables show only the end of the entry, but its hints
//! are in the order of the commands.

use cluster_proto::{PushId, TerminalId, TerminalNo};
use tables::Effect;

pub(super) struct EntryOrder<'a> {
    hints: &'a [Effect],
    /// The terminal of each change of user that has been followed.
    changed: Vec<TerminalId>,
}

impl<'a> EntryOrder<'a> {
    pub(super) fn new(hints: &'a [Effect]) -> Self {
        Self { hints, changed: Vec::new() }
    }

    /// Follows a terminal's next change of user, and returns the pushes that the entry has released to it before.
    pub(super) fn next_change(&mut self, id: &TerminalId, no: TerminalNo) -> Vec<PushId> {
        let earlier = self.changed.iter().filter(|it| *it == id).count();
        self.changed.push(id.clone());
        let (mut changes, mut released) = (0, Vec::new());
        for hint in self.hints {
            match hint {
                Effect::SignedOut(terminals) => changes += terminals.iter().filter(|it| it.1 == *id).count(),
                Effect::Accepted(wave) if changes <= earlier && wave.pending.contains(no) => {
                    released.push(wave.of)
                }
                _ => {}
            }
        }
        released
    }
}
