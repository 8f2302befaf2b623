//! Collects the accepted pushes, the changes of delivery state and all other receipts while an entry is applied. When
//! the entry ends, they are written to the receipt streams.

use std::collections::BTreeMap;

use cluster_proto::{AppId, PushId, TerminalSet, receipts::ReceiptKind};

use super::full_backlogs::Found;

/// What the current log entry adds to the receipt streams, and the counts for metrics.
#[derive(Debug, Default)]
pub(crate) struct ReceiptChanges {
    entry: Vec<(About, Note)>,
    /// For each push, how many terminals this entry has moved from sent to delivered.
    late: BTreeMap<PushId, u64>,
    /// The transaction's counts for metrics and reports. [`Self::take`] adds each entry's notes to them.
    pub(super) tally: Tally,
}

/// The app, the push and the receipt kind (`ReceiptKind::code`) of a [`Note`].
pub(crate) type About = (AppId, PushId, u8);

/// What is counted for metrics and reports, and not stored.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) states: StateCounts,
    pub(super) full_backlogs: Found,
}

/// By app and receipt kind, the number of terminals that got such a receipt. For the kind `Accepted`, the number of
/// pushes.
pub(super) type StateCounts = BTreeMap<(AppId, u8), u64>;

impl ReceiptChanges {
    pub(crate) fn full_backlogs(&mut self) -> &mut Found {
        &mut self.tally.full_backlogs
    }

    /// Takes the entry's notes, sorted and merged into one per app, push and kind, and adds them to the tally.
    pub(crate) fn take(&mut self) -> Vec<(About, Note)> {
        let mut notes = std::mem::take(&mut self.entry);
        // The stable sort is fast on input that is mostly sorted.
        notes.sort_by_key(|(about, _)| *about);
        notes.dedup_by(|(about, note), (first, kept)| about == first && kept.merge_from(note));
        for alike in notes.chunk_by(|((app, _, kind), _), (other, _)| (*app, *kind) == (other.0, other.2)) {
            let ((app, _, kind), _) = alike[0];
            *self.tally.states.entry((app, kind)).or_default() +=
                alike.iter().map(|(_, note)| note.count()).sum::<u64>();
        }
        notes
    }

    /// Returns the sets of terminals that this entry has noted so far, each with its app, push and receipt kind.
    pub(crate) fn gains(&self) -> impl Iterator<Item = (About, &TerminalSet)> {
        self.entry.iter().filter_map(|(about, note)| match note {
            Note::Gained(terminals) => Some((*about, terminals)),
            Note::Accepted(_) => None,
        })
    }

    pub(crate) fn reserve(&mut self, notes: usize) {
        self.entry.reserve(notes);
    }

    pub(crate) fn gained(&mut self, app: AppId, push: PushId, kind: u8, gained: TerminalSet) {
        if !gained.is_empty() {
            self.entry.push(((app, push, kind), Note::Gained(gained)));
        }
    }

    pub(crate) fn add_late(&mut self, push: PushId, terminals: u64) {
        if terminals > 0 {
            *self.late.entry(push).or_default() += terminals;
        }
    }

    pub(crate) fn take_late(&mut self, push: PushId) -> u64 {
        self.late.remove(&push).unwrap_or(0)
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
    fn count(&self) -> u64 {
        match self {
            Self::Accepted(_) => 1,
            Self::Gained(terminals) => terminals.len(),
        }
    }

    /// Merges `other` into this note if both hold terminals, and returns whether it did.
    fn merge_from(&mut self, other: &Self) -> bool {
        let (Self::Gained(ours), Self::Gained(theirs)) = (self, other) else { return false };
        *ours |= theirs;
        true
    }
}
