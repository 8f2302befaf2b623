//! What becomes of terminals while an entry is applied. Pushes note it; the receipt streams get it when the entry ends.

use std::collections::{BTreeMap, btree_map::Entry};

use cluster_proto::{AppId, PushId, receipts::ReceiptKind};
use roaring::RoaringBitmap;

/// What an entry did to terminals.
#[derive(Debug, Default)]
pub(crate) struct Noted(BTreeMap<(AppId, PushId, u8), Note>);

impl Noted {
    /// All of it, by app, push and kind.
    pub(crate) fn take(&mut self) -> BTreeMap<(AppId, PushId, u8), Note> {
        std::mem::take(&mut self.0)
    }

    pub(crate) fn gained(&mut self, app: AppId, push: PushId, kind: u8, gained: RoaringBitmap) {
        if gained.is_empty() {
            return;
        }
        match self.0.entry((app, push, kind)) {
            Entry::Vacant(place) => drop(place.insert(Note::Gained(gained))),
            Entry::Occupied(mut place) => match place.get_mut() {
                Note::Gained(before) => *before |= gained,
                Note::Accepted(_) => debug_assert!(false, "nobody becomes pending again"),
            },
        }
    }

    pub(crate) fn accepted(&mut self, app: AppId, push: PushId, audience_len: u64) {
        self.0.insert((app, push, ReceiptKind::Accepted.code()), Note::Accepted(audience_len));
    }
}

#[derive(Debug)]
pub(crate) enum Note {
    Accepted(u64),
    Gained(RoaringBitmap),
}
