//! [`Young`], the committed bundles whose pending terminals have no owed rows yet.
//!
//! Most pushes are acknowledged within a second, so their owed rows would be written only to be deleted. Instead, the
//! newest bundles are *young*: they stay in memory, with an index by terminal. Apply *files* a bundle after about two
//! seconds: it writes owed rows for the terminals that are still pending.
//!
//! New bundles are added to the index only when it is queried, so a push that settles or is filed before that never
//! enters it. One query may therefore have to index all young bundles.
//!
//! The tables store the first id of the oldest young bundle, so all members agree on which are young, also after a
//! restart (I8).

use std::{
    collections::{VecDeque, hash_map::Entry},
    iter,
    ops::RangeInclusive,
    sync::Arc,
};

use cluster_proto::{PushId, TerminalNo, rows::OwedValue};
use parking_lot::Mutex;

use super::{
    bundle::{Bundle, OwedKey},
    db::{Read, read},
    error::StoreError,
    keys,
};

/// All push ids, for queries without a range.
pub(crate) const ALL_IDS: RangeInclusive<PushId> = PushId(0)..=PushId(u64::MAX);

/// The committed bundles that have no owed rows yet, with an index of their pending pushes by terminal.
#[derive(Debug, Default)]
pub(crate) struct Young {
    /// The bundles in ascending order, each with its last push id.
    bundles: VecDeque<(PushId, Arc<Bundle>)>,
    /// The index of pending pushes by terminal, and the last push id that it covers.
    pending: Mutex<(PendingIndex, PushId)>,
}

/// The ids of pending pushes in ascending order, by terminal and by whether they are ordinary.
#[derive(Debug, Default)]
pub(super) struct PendingIndex(foldhash::HashMap<(TerminalNo, bool), VecDeque<PushId>>);

/// A transaction's changes to the young bundles, which are those without owed rows.
#[derive(Debug, Default)]
pub(super) struct YoungChanges {
    /// The bundles that the transaction has loaded or created and that are still young, in ascending order.
    pub(super) bundles: Vec<Arc<Bundle>>,
    /// The bundles up to this push id have their owed rows, and are no longer young.
    pub(super) filed: PushId,
}

impl Young {
    pub(crate) fn load(tables: &impl Read) -> Result<Self, StoreError> {
        let mut young = Self::default();
        let Some(first) = read::<u64>(tables, &keys::first_young())? else { return Ok(young) };
        let end = keys::after(keys::push(PushId(u64::MAX)));
        tables.scan(&keys::push(PushId(first)), end, &mut |key, bytes| {
            Bundle::decode(key, bytes)?.into_iter().for_each(|bundle| young.put(Arc::new(bundle)));
            Ok(true)
        })?;
        Ok(young)
    }

    pub(super) fn len(&self) -> usize {
        self.bundles.len()
    }

    /// Returns the bundle at index `at`, where 0 is the oldest.
    pub(super) fn get(&self, at: usize) -> Option<&Arc<Bundle>> {
        self.bundles.get(at).map(|(_, bundle)| bundle)
    }

    pub(super) fn covering(&self, id: PushId) -> Option<&Arc<Bundle>> {
        self.get(self.position(id)).filter(|bundle| bundle.covers(id))
    }

    /// Returns the pushes in young bundles that a terminal is owed, with this priority and within `ids`, in ascending
    /// order.
    pub(crate) fn owed(
        &self,
        no: TerminalNo,
        urgent: bool,
        ids: RangeInclusive<PushId>,
    ) -> impl Iterator<Item = (PushId, OwedValue)> {
        self.pending_ids(no, urgent, ids).filter_map(move |id| Some((id, self.covering(id)?.owed(id, no)?)))
    }

    /// Returns the ids of all pushes in young bundles that a terminal is owed, urgent ones first.
    pub(crate) fn owed_ids(&self, no: TerminalNo) -> impl Iterator<Item = PushId> {
        self.pending_ids(no, true, ALL_IDS).chain(self.pending_ids(no, false, ALL_IDS))
    }

    /// Returns the ids within `ids` of a terminal's pending pushes of one priority, in ascending order. The iterator
    /// holds no lock between items, so the caller may run other queries meanwhile.
    fn pending_ids(
        &self,
        no: TerminalNo,
        urgent: bool,
        ids: RangeInclusive<PushId>,
    ) -> impl Iterator<Item = PushId> {
        let (first, last) = ids.into_inner();
        let next = move |first: PushId| self.first_pending(no, urgent, first..=last);
        iter::successors(next(first), move |id| next(PushId(id.0 + 1)))
    }

    fn first_pending(&self, no: TerminalNo, urgent: bool, ids: RangeInclusive<PushId>) -> Option<PushId> {
        let &(newest, _) = self.bundles.back()?;
        let (index, upto) = &mut *self.pending.lock();
        if *upto < newest {
            for (_, bundle) in self.bundles.range(self.position(PushId(upto.0 + 1))..) {
                index.extend(bundle.pending().map(|(key, _)| key));
            }
            *upto = newest;
        }
        index.range(no, urgent, ids).next()
    }

    pub(super) fn follow(&mut self, changes: YoungChanges) {
        let (index, upto) = self.pending.get_mut();
        if self.bundles.back().is_some_and(|(newest, _)| *newest <= changes.filed) {
            self.bundles.clear();
            *index = PendingIndex::default();
        }
        while let Some((last, filed)) = self.bundles.pop_front_if(|(last, _)| *last <= changes.filed) {
            if last <= *upto {
                filed.pending().for_each(|(key, _)| index.remove(key));
            }
        }
        changes.bundles.into_iter().for_each(|bundle| self.put(bundle));
    }

    fn put(&mut self, bundle: Arc<Bundle>) {
        let at = self.position(bundle.last());
        let Some((_, before)) = self.bundles.get_mut(at) else {
            return self.bundles.push_back((bundle.last(), bundle));
        };
        let (index, upto) = self.pending.get_mut();
        if bundle.last() <= *upto {
            before.settled_in(&bundle).for_each(|key| index.remove(key));
        }
        *before = bundle;
    }

    fn position(&self, id: PushId) -> usize {
        self.bundles.partition_point(|(last, _)| *last < id)
    }
}

impl PendingIndex {
    /// Adds pending pushes to the index. Their ids must ascend, and be higher than all that were added before.
    pub(super) fn extend(&mut self, keys: impl Iterator<Item = OwedKey>) {
        keys.for_each(|key| self.0.entry((key.no, key.is_ordinary)).or_default().push_back(key.push));
    }

    /// Returns the ids of all pushes of a terminal, urgent ones first.
    pub(super) fn of_terminal(&self, no: TerminalNo) -> impl Iterator<Item = PushId> {
        self.range(no, true, ALL_IDS).chain(self.range(no, false, ALL_IDS))
    }

    fn range(
        &self,
        no: TerminalNo,
        urgent: bool,
        ids: RangeInclusive<PushId>,
    ) -> impl Iterator<Item = PushId> {
        let (first, last) = ids.into_inner();
        let later = self.0.get(&(no, !urgent)).map(|all| all.range(all.partition_point(|id| *id < first)..));
        later.into_iter().flatten().copied().take_while(move |id| *id <= last)
    }

    fn remove(&mut self, key: OwedKey) {
        let Entry::Occupied(mut entry) = self.0.entry((key.no, key.is_ordinary)) else { return };
        let ids = entry.get_mut();
        // Most pushes settle in order.
        if ids.pop_front_if(|id| *id == key.push).is_none()
            && let Ok(at) = ids.binary_search(&key.push)
        {
            ids.remove(at);
        }
        if ids.is_empty() {
            entry.remove();
        }
    }
}
