//! Describes the items that wait in an app's stream, for operators.

use cluster_proto::{PushId, TerminalNo, fallback::HandOverRow, receipts::StreamCursor};
use roaring::RoaringBitmap;

use super::{gate, selection::Selection, stream};
use crate::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
    },
};

/// The search for one item ends after this many batches of its push.
const SEARCHED_MAX: usize = 10_000;

/// Items that have yet to be posted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingItems {
    /// The position at which the count began.
    pub from: StreamCursor,
    /// The first batch that was not counted.
    pub end_batch: u64,
    /// The number of items. Omits the terminals that the push has reached since the hand-over, and the fallbacks that
    /// have ended, for example by a recall. Still counts the terminals that have opted out or logged out.
    pub items: u64,
    pub has_more: bool,
}

/// Why a handed-over terminal's item in the app's stream has not been posted to the fallback webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemPlace {
    Waiting,
    /// The item is still in the stream, but will be left out.
    Needless,
    /// The item is among those that were discarded last.
    Discarded,
}

impl Tables {
    /// Counts the items in up to `batches_max` batches from a position on.
    pub fn waiting_hand_overs(&self, from: StreamCursor, batches_max: usize) -> WaitingItems {
        let counted = self.query_snapshot(|tables| count(tables, from, batches_max).map(Some));
        counted.unwrap_or(WaitingItems { from, end_batch: from.index(), items: 0, has_more: false })
    }

    /// Returns why a terminal's item is not posted, if that is known. `posted` is the webhook's position in the stream.
    pub fn place_of_hand_over(
        &self,
        posted: StreamCursor,
        push: PushId,
        no: TerminalNo,
    ) -> Option<ItemPlace> {
        let mut next = self.fallback(push)?.last_batch;
        self.query_snapshot(|tables| {
            for _ in 0..SEARCHED_MAX {
                let Some(number) = next else { break };
                let Some(batch) = read::<HandOverRow>(tables, &keys::hand_over(posted.app(), number))? else {
                    break;
                };
                if batch.by_state.iter().any(|(_, set)| set.contains(no)) {
                    return place(tables, posted, (number, &batch), no);
                }
                next = batch.previous;
            }
            Ok(None)
        })
    }
}

fn count(tables: &impl Read, from: StreamCursor, batches_max: usize) -> Result<WaitingItems, StoreError> {
    let from = gate::of(tables, from.app())?.skip_discarded(from);
    let mut waiting = WaitingItems { from, end_batch: from.index(), items: 0, has_more: false };
    let mut next = stream::next_batch(tables, from)?;
    for _ in 0..batches_max {
        let Some((place, batch)) = &next else { break };
        if let Some((push, row)) = stream::open(tables, batch.push)? {
            let selection = Selection { push: &push, row, selected_at: batch.selected_at };
            let rest = stream::rest(batch, *place);
            waiting.items += rest.difference_len(&selection.reached_anywhere(tables, &rest)?);
        }
        waiting.end_batch = place.index() + 1;
        next = stream::next_batch(tables, StreamCursor::fallback(from.app(), waiting.end_batch))?;
    }
    Ok(WaitingItems { has_more: next.is_some(), ..waiting })
}

fn place(
    tables: &impl Read,
    posted: StreamCursor,
    (number, batch): (u64, &HandOverRow),
    no: TerminalNo,
) -> Result<Option<ItemPlace>, StoreError> {
    let (gate, rank) = (gate::of(tables, posted.app())?, (number, u64::from(no.0)));
    if gate.discarded.is_some_and(|(start, end)| (gate::rank(start)..gate::rank(end)).contains(&rank)) {
        return Ok(Some(ItemPlace::Discarded));
    }
    if rank < gate::rank(gate.skip_discarded(posted)) {
        return Ok(None);
    }
    let Some((push, row)) = stream::open(tables, batch.push)? else { return Ok(Some(ItemPlace::Needless)) };
    let selection = Selection { push: &push, row, selected_at: batch.selected_at };
    let is_wanted = !super::users::to_post(tables, &selection, &RoaringBitmap::from([no.0]))?.is_empty();
    Ok(Some(if is_wanted { ItemPlace::Waiting } else { ItemPlace::Needless }))
}
