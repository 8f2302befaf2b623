//! What becomes of terminals while an entry is applied. Pushes note it; the receipt streams get it when the entry ends.

use std::collections::{BTreeMap, btree_map::Entry};

use cluster_proto::{AppId, PushId, receipts::ReceiptKind};
use roaring::RoaringBitmap;

/// What an entry did to terminals.
#[derive(Debug, Default)]
pub(crate) struct Noted {
    entry: BTreeMap<(AppId, PushId, u8), Note>,
    /// Of the entries before it in the slice.
    pub(super) tally: Tally,
}

/// How many pushes were accepted, and how many terminals gained a state, by app and kind. For metrics: it is in no row.
pub(super) type Tally = BTreeMap<(AppId, u8), u64>;

impl Noted {
    /// All of it, by app, push and kind.
    pub(crate) fn take(&mut self) -> BTreeMap<(AppId, PushId, u8), Note> {
        for ((app, _, kind), note) in &self.entry {
            *self.tally.entry((*app, *kind)).or_default() += match note {
                Note::Accepted(_) => 1,
                Note::Gained(terminals) => terminals.len(),
            };
        }
        std::mem::take(&mut self.entry)
    }

    pub(crate) fn gained(&mut self, app: AppId, push: PushId, kind: u8, gained: RoaringBitmap) {
        if gained.is_empty() {
            return;
        }
        match self.entry.entry((app, push, kind)) {
            Entry::Vacant(place) => drop(place.insert(Note::Gained(gained))),
            Entry::Occupied(mut place) => match place.get_mut() {
                Note::Gained(before) => *before |= gained,
                Note::Accepted(_) => debug_assert!(false, "nobody becomes pending again"),
            },
        }
    }

    pub(crate) fn accepted(&mut self, app: AppId, push: PushId, audience_len: u64) {
        self.entry.insert((app, push, ReceiptKind::Accepted.code()), Note::Accepted(audience_len));
    }
}

#[derive(Debug)]
pub(crate) enum Note {
    Accepted(u64),
    Gained(RoaringBitmap),
}
