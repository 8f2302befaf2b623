//! What becomes of terminals while an entry is applied. Pushes note it; the receipt streams get it when the entry ends.

use std::collections::BTreeMap;

use cluster_proto::{AppId, PushId, TerminalSet, receipts::ReceiptKind};

/// What an entry did to terminals.
#[derive(Debug, Default)]
pub(crate) struct Noted {
    entry: Vec<(About, Note)>,
    /// Of the entries before it in the slice.
    pub(super) tally: Tally,
}

/// App, push and kind.
pub(crate) type About = (AppId, PushId, u8);

/// How many pushes were accepted, and how many terminals gained a state, by app and kind. For metrics: it is in no row.
pub(super) type Tally = BTreeMap<(AppId, u8), u64>;

impl Noted {
    /// All of it in order, one note about each.
    pub(crate) fn take(&mut self) -> Vec<(About, Note)> {
        let mut notes = std::mem::take(&mut self.entry);
        // Stable, because that is quick where most are in order.
        notes.sort_by_key(|(about, _)| *about);
        notes.dedup_by(|(about, note), (first, kept)| about == first && kept.take_in(note));
        for ((app, _, kind), note) in &notes {
            *self.tally.entry((*app, *kind)).or_default() += match note {
                Note::Accepted(_) => 1,
                Note::Gained(terminals) => terminals.len(),
            };
        }
        notes
    }

    /// Who gained which kinds in this entry so far.
    pub(crate) fn gains(&self) -> impl Iterator<Item = (About, &TerminalSet)> {
        self.entry.iter().filter_map(|(about, note)| match note {
            Note::Gained(terminals) => Some((*about, terminals)),
            Note::Accepted(_) => None,
        })
    }

    pub(crate) fn gained(&mut self, app: AppId, push: PushId, kind: u8, gained: TerminalSet) {
        if !gained.is_empty() {
            self.entry.push(((app, push, kind), Note::Gained(gained)));
        }
    }

    pub(crate) fn accepted(&mut self, app: AppId, push: PushId, audience_len: u64) {
        self.entry.push(((app, push, ReceiptKind::Accepted.code()), Note::Accepted(audience_len)));
    }
}

#[derive(Debug)]
pub(crate) enum Note {
    Accepted(u64),
    Gained(TerminalSet),
}

impl Note {
    /// Says whether the two are one now.
    fn take_in(&mut self, other: &Self) -> bool {
        let (Self::Gained(ours), Self::Gained(theirs)) = (self, other) else { return false };
        *ours |= theirs;
        true
    }
}
