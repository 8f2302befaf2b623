//! The decoded delivery states of one block (65,536 terminal numbers) of a broad push.
//!
//! The database stores one bitmap per state, and stored bitmaps only grow. Loading a block derives disjoint sets from
//! them: a terminal that is stored as both sent and delivered counts as delivered, and a terminal in no state is
//! pending.

use std::collections::BTreeMap;

use cluster_proto::{
    AppReceipt, State,
    rows::{KIND_AUDIENCE, KIND_MARKED},
};
use roaring::RoaringBitmap;
use rocksdb::DBRawIterator;

use super::{error::StoreError, keys, value};

/// The terminals of one block by delivery state. `pending` and the `settled` sets are disjoint, and their union is the
/// audience (I5).
#[derive(Clone, Debug, Default)]
pub(crate) struct BlockSets {
    pub(crate) audience: RoaringBitmap,
    pub(crate) marked: RoaringBitmap,
    /// The audience minus all settled terminals. Derived, not stored.
    pub(crate) pending: RoaringBitmap,
    /// The settled terminals, by state code.
    pub(crate) settled: BTreeMap<u8, RoaringBitmap>,
    /// The terminals with application receipts, in the order of [`AppReceipt::ALL`]. A terminal can be in both
    /// sets, whatever its delivery state.
    reported: [RoaringBitmap; 2],
    /// The terminals that went from *sent* to *delivered*. The stored set of *sent* still contains them.
    late: RoaringBitmap,
}

#[derive(Debug, Default)]
pub(crate) struct Reported {
    /// How many of the reporting terminals are in the audience.
    pub(crate) known: u64,
    /// The reporting terminals in the audience that had not sent this receipt before.
    pub(crate) gained: RoaringBitmap,
}

/// The terminals that were moved to a new state, by their previous state.
#[derive(Debug, Default)]
pub(crate) struct Settled {
    pub(crate) from_pending: RoaringBitmap,
    pub(crate) from_sent: RoaringBitmap,
}

impl BlockSets {
    pub(crate) fn new(audience: RoaringBitmap, marked: RoaringBitmap) -> Self {
        Self { pending: audience.clone(), audience, marked, ..Self::default() }
    }

    /// Loads the committed sets of a block from an iterator over the prefix [`keys::set_block`].
    pub(crate) fn load(mut rows: DBRawIterator<'_>) -> Result<Self, StoreError> {
        let mut sets = Self::default();
        while let Some((key, bytes)) = rows.item() {
            let set = value::decode_set(key, bytes)?;
            match keys::block_and_kind_of(key) {
                Some((_, KIND_AUDIENCE)) => sets.audience = set,
                Some((_, KIND_MARKED)) => sets.marked = set,
                Some((_, kind)) if let Some(what) = app_receipt(kind) => sets.reported[what as usize] = set,
                Some((_, state)) => drop(sets.settled.insert(state, set)),
                None => return Err(StoreError::damaged("set", key)),
            }
            rows.next();
        }
        rows.status()?;
        sets.derive();
        Ok(sets)
    }

    /// Moves those of `terminals` to `state` whose current state allows the transition (I4).
    pub(crate) fn settle(&mut self, terminals: &RoaringBitmap, state: State) -> Settled {
        let from_pending = &self.pending & terminals;
        self.pending -= &from_pending;
        let mut from_sent = RoaringBitmap::new();
        if State::Sent.may_become(state)
            && let Some(sent) = self.settled.get_mut(&State::Sent.code())
        {
            from_sent = &*sent & terminals;
            *sent -= &from_sent;
            self.late |= &from_sent;
        }
        if !from_pending.is_empty() || !from_sent.is_empty() {
            let settled = self.settled.entry(state.code()).or_default();
            *settled |= &from_pending;
            *settled |= &from_sent;
        }
        debug_assert!(self.is_conserved(), "the states of a block do not add up to its audience");
        Settled { from_pending, from_sent }
    }

    /// Records the application receipt `what` for those of `terminals` that are in the audience.
    pub(crate) fn report(&mut self, terminals: &RoaringBitmap, what: AppReceipt) -> Reported {
        let known = &self.audience & terminals;
        let gained = &known - &self.reported[what as usize];
        self.reported[what as usize] |= &gained;
        Reported { known: known.len(), gained }
    }

    pub(crate) fn reported(&self, what: AppReceipt) -> &RoaringBitmap {
        &self.reported[what as usize]
    }

    pub(crate) fn in_state(&self, state: State) -> RoaringBitmap {
        match state {
            State::Pending => self.pending.clone(),
            state => self.settled.get(&state.code()).cloned().unwrap_or_default(),
        }
    }

    /// Returns the set of a state or an application receipt as it is stored. The stored set of a state contains
    /// every terminal that ever reached the state.
    pub(super) fn stored(&self, code: u8) -> Option<RoaringBitmap> {
        if let Some(what) = app_receipt(code) {
            return Some(self.reported(what).clone());
        }
        let set = self.settled.get(&code)?;
        Some(if code == State::Sent.code() { set | &self.late } else { set.clone() })
    }

    /// Estimates the memory that the block takes, in bytes. The block cache is bounded by this estimate.
    pub(crate) fn size(&self) -> usize {
        let fixed = [&self.audience, &self.marked, &self.pending, &self.late];
        let sets = fixed.into_iter().chain(self.settled.values()).chain(&self.reported);
        128 + sets.map(|set| 64 + set.serialized_size()).sum::<usize>()
    }

    /// Computes `late` and `pending` after loading. Stored sets only grow, so a terminal that went from sent to
    /// delivered is stored in both, and is removed from *sent* here.
    fn derive(&mut self) {
        let delivered = self.settled.get(&State::Delivered.code()).cloned().unwrap_or_default();
        if let Some(sent) = self.settled.get_mut(&State::Sent.code()) {
            self.late = &*sent & &delivered;
            *sent -= delivered;
        }
        self.pending = self.settled.values().fold(self.audience.clone(), |pending, set| pending - set);
    }

    fn is_conserved(&self) -> bool {
        let total = self.pending.len() + self.settled.values().map(RoaringBitmap::len).sum::<u64>();
        total == self.audience.len()
    }
}

fn app_receipt(kind: u8) -> Option<AppReceipt> {
    AppReceipt::ALL.into_iter().find(|what| what.code() == kind)
}

/// Returns the numbers of the blocks in which `set` has values, in ascending order, without copying the values.
pub(crate) fn blocks_of(set: &RoaringBitmap) -> impl Iterator<Item = u16> {
    let in_next_block = move |no: &u32| set.range((*no | 0xffff).checked_add(1)?..).next();
    std::iter::successors(set.min(), in_next_block).map(|no| (no >> 16) as u16)
}

/// Splits a set by block, in ascending order.
pub(crate) fn by_block(set: &RoaringBitmap) -> Vec<(u16, RoaringBitmap)> {
    let mut blocks = Vec::new();
    let mut next = set.iter();
    while let Some(first) = next.next() {
        let block = (first >> 16) as u16;
        let last = first | 0xffff;
        let range = u32::from(block) << 16..=last;
        // Intersecting with a mask has a fixed cost, so copying is cheaper for up to 256 values.
        if set.range_cardinality(range.clone()) > 256 {
            let mut mask = RoaringBitmap::new();
            mask.insert_range(range);
            mask &= set;
            blocks.push((block, mask));
        } else {
            blocks.push((block, set.range(range).collect()));
        }
        if last == u32::MAX {
            break;
        }
        next.advance_to(last + 1);
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splitting_by_block_loses_nothing() {
        let set: RoaringBitmap =
            (0..1000).chain([65_535, 65_536, 200_000]).chain(u32::MAX - 3..=u32::MAX).collect();
        assert_eq!(blocks_of(&set).collect::<Vec<_>>(), [0, 1, 3, 0xffff]);
        let blocks = by_block(&set);
        assert_eq!(blocks.iter().map(|(block, _)| *block).collect::<Vec<_>>(), [0, 1, 3, 0xffff]);
        assert!(blocks.iter().all(|(block, part)| part.iter().all(|no| (no >> 16) as u16 == *block)));
        assert_eq!(blocks.into_iter().fold(RoaringBitmap::new(), |all, (_, part)| all | part), set);
    }

    #[test]
    fn the_set_of_an_application_receipt_can_be_written_whole() {
        let mut block = BlockSets::new((0..10).collect(), RoaringBitmap::new());
        let [displayed, opened] = AppReceipt::ALL;
        block.report(&(0..3).collect(), displayed);
        block.report(&(3..20).collect(), displayed);
        block.report(&(0..1).collect(), opened);
        assert_eq!(block.stored(displayed.code()), Some((0..10).collect()));
        assert_eq!(block.stored(opened.code()), Some((0..1).collect()));
    }

    #[test]
    fn only_sent_becomes_delivered_later() {
        let mut block = BlockSets::new((0..10).collect(), RoaringBitmap::new());
        block.settle(&(0..5).collect(), State::Sent);
        block.settle(&(5..7).collect(), State::Expired);
        let late = block.settle(&(4..8).collect(), State::Delivered);
        assert_eq!((late.from_sent.len(), late.from_pending.len()), (1, 1));
        assert_eq!(block.in_state(State::Sent), (0..4).collect());
        assert_eq!(block.in_state(State::Delivered), RoaringBitmap::from_iter([4, 7]));
        assert_eq!(block.in_state(State::Expired), (5..7).collect());
        assert_eq!(block.in_state(State::Pending), (8..10).collect());
        assert_eq!(block.stored(State::Sent.code()), Some((0..5).collect()));
        assert_eq!(block.stored(State::Delivered.code()), Some(RoaringBitmap::from_iter([4, 7])));
    }
}
