//! The bundles that a transaction creates, changes and files. A new bundle is *young*: it has no owed rows. *Filing* it
//! writes those rows for the terminals that are still pending.
//!
//! Bundles are kept decoded, and written as rows when the entry ends. A scan sees only rows, so code that scans pushes
//! or their queues must call [`Txn::write_bundles`] first.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use cluster_proto::{
    AppId, PushId, State, TerminalNo, TerminalSet,
    provenance::Provenance,
    rows::{OwedValue, PushRow, Sender},
};

use super::Txn;
use crate::storage::{
    bundle::{Bundle, NewSlot, OwedKey, Queued, StoredPush},
    bundled_messages::{self, BundledMessages, NewMessage},
    db::{Read as _, bundle_after},
    error::StoreError,
    keys,
    young::{PendingIndex, Young, YoungChanges},
};

// Apply depends on these four constants.

/// The approximate limit on the bytes of a bundle's messages. They share a row, so reading one message reads them all.
/// A single larger message gets a bundle to itself.
const MESSAGES_LEN_MAX: usize = 16 * 1024;
/// When the oldest young bundle reaches this age, apply starts to file those that are at least half as old.
const YOUNG_MS: u64 = 2_000;
/// The approximate limit on the owed rows that one entry writes when it files bundles because of their age. Many are
/// written together, because sorted rows are cheaper to write. An entry that has added more terminals than this to
/// bundles may write as many rows as it added.
const FILED_ROWS_MAX: usize = 8 * 1024;
/// The most young bundles. Beyond this number, the oldest are filed whatever their age. This many full
/// bundles take about 60 MiB, plus long idempotency keys.
const YOUNG_BUNDLES_MAX: usize = 8 * 1024;

/// A transaction is full once it keeps this many bundles in memory. The limit is needed because a receipt of a few
/// bytes can load a whole bundle. Small in debug builds, so that tests reach it.
const HELD_BUNDLES_MAX: usize = if cfg!(debug_assertions) { 8 } else { 4 * 1024 };

/// A transaction is full once it has changed this many rows, because readers wait while the rows are written.
const CHANGED_ROWS_MAX: usize = 2 * 1024;

pub(super) struct Bundles<'a> {
    young: &'a Young,
    /// The bundles that this transaction has created, read from the database or taken from `young` for a change, by
    /// their first id.
    held: RefCell<BTreeMap<PushId, LoadedBundle>>,
    /// The first ids of the bundles in `held` that differ from their rows.
    unwritten: Vec<PushId>,
    /// The first ids of the bundles that this transaction has created.
    created: Vec<PushId>,
    /// The messages of the newest bundle in `created`, as long as that bundle is open for more pushes.
    open: Option<BundledMessages>,
    /// An index by terminal of the pushes in `created`, and the last push id that it covers. Pending pushes are added
    /// on demand, and stay in the index when they settle.
    created_pending: RefCell<(PendingIndex, PushId)>,
    /// The sum of the audience sizes of the pushes that the current entry has added to bundles.
    accepted: usize,
    /// How many bundles this transaction has filed. It files those in `young` first, and then those in
    /// `created`.
    filed_len: usize,
    /// The bundles up to this push id have their owed rows, and are no longer young.
    filed: PushId,
}

struct LoadedBundle {
    bundle: Arc<Bundle>,
    /// The times in the bundle's expiry and retention keys, as last written. `None` if the bundle has no row yet.
    queued: Option<Queued>,
    is_unwritten: bool,
}

impl LoadedBundle {
    fn stored(bundle: Arc<Bundle>) -> Self {
        Self { queued: Some(bundle.queued()), bundle, is_unwritten: false }
    }
}

impl<'a> Bundles<'a> {
    pub(super) fn new(young: &'a Young, last_push: PushId) -> Self {
        Self {
            young,
            held: RefCell::default(),
            unwritten: Vec::new(),
            created: Vec::new(),
            open: None,
            created_pending: RefCell::default(),
            accepted: 0,
            filed_len: 0,
            filed: young.get(0).map_or(last_push, |oldest| PushId(oldest.first().0 - 1)),
        }
    }

    pub(super) fn into_changes(self) -> YoungChanges {
        let held = self.held.into_inner().into_values().map(|held| held.bundle);
        YoungChanges {
            bundles: held.filter(|bundle| bundle.last() > self.filed).collect(),
            filed: self.filed,
        }
    }

    /// Returns the bundle whose range contains `id`, if it is in memory.
    fn covering(&self, id: PushId) -> Option<Arc<Bundle>> {
        let held = self.held.borrow();
        let held = held.range(..=id).next_back().map(|(_, held)| &held.bundle);
        held.filter(|bundle| bundle.covers(id)).or_else(|| self.young.covering(id)).cloned()
    }

    /// Changes the bundle whose range contains `id`. The transaction must have read it.
    fn change(&mut self, id: PushId, change: impl FnOnce(&mut Bundle)) {
        let changed = self.change_if(id, |_| Some(()), |bundle, ()| change(bundle));
        debug_assert!(changed.is_some(), "the bundle of push {id} was not read");
    }

    /// Changes the bundle whose range contains `id`, if it is in memory and `find` finds something in it.
    fn change_if<Found, T>(
        &mut self,
        id: PushId,
        find: impl FnOnce(&Bundle) -> Option<Found>,
        change: impl FnOnce(&mut Bundle, Found) -> T,
    ) -> Option<T> {
        let all = self.held.get_mut();
        let held = match all.range_mut(..=id).next_back().filter(|(_, held)| held.bundle.covers(id)) {
            Some((_, held)) => held,
            None => {
                let young = self.young.covering(id)?;
                all.entry(young.first()).or_insert_with(|| LoadedBundle::stored(young.clone()))
            }
        };
        let found = find(&held.bundle)?;
        if !std::mem::replace(&mut held.is_unwritten, true) {
            self.unwritten.push(held.bundle.first());
        }
        Some(change(Arc::make_mut(&mut held.bundle), found))
    }

    /// Returns the first id of the oldest young bundle.
    fn first_young(&self) -> Option<PushId> {
        match self.young.get(self.filed_len) {
            Some(bundle) => Some(bundle.first()),
            None => self.created.get(self.filed_len - self.young.len()).copied(),
        }
    }

    fn young_len(&self) -> usize {
        self.young.len() + self.created.len() - self.filed_len
    }

    fn open_mut(&mut self) -> Option<(&mut Bundle, &mut BundledMessages)> {
        let messages = self.open.as_mut()?;
        // The open bundle is the last in `held`, because no bundle has a higher id.
        let held = self.held.get_mut().values_mut().next_back()?;
        Some((Arc::make_mut(&mut held.bundle), messages))
    }
}

impl Txn<'_> {
    /// Returns whether the transaction should be committed before the next entry.
    pub(crate) fn is_full(&self) -> bool {
        self.bundles.held.borrow().len() >= HELD_BUNDLES_MAX
            || self.work.changes.len() >= CHANGED_ROWS_MAX
            || self.budget.is_spent()
    }

    /// See [`crate::storage::db::Read::find_push`].
    pub(super) fn find_push_or_bundle(&self, id: PushId) -> Result<Option<StoredPush>, StoreError> {
        if let Some(bundle) = self.bundles.covering(id) {
            return Ok(Some(StoredPush::Bundle(bundle)));
        }
        let key = keys::push(id);
        let found = match self.with_value(&key, |bytes| StoredPush::decode(&key, bytes))? {
            Some(found) => Some(found?),
            // A bundle that this transaction has changed would have been found above, so the database is up to date.
            None => bundle_after(self.db, id)?,
        };
        if let Some(StoredPush::Bundle(bundle)) = &found {
            self.bundles.held.borrow_mut().insert(bundle.first(), LoadedBundle::stored(bundle.clone()));
        }
        Ok(found)
    }

    /// Adds a new push to the open bundle, or to a new bundle if none is open or the push does not fit.
    #[inline]
    pub(crate) fn add_to_bundle(&mut self, push: NewSlot<'_>, message: NewMessage<'_>) {
        self.bundles.accepted += push.targets.len();
        let open = self.bundles.open_mut().filter(|(bundle, messages)| {
            bundle.has_room(&push) && messages.len() + push.slot.size as usize <= MESSAGES_LEN_MAX
        });
        let open = if open.is_some() {
            open
        } else {
            self.open_bundle(push.app, push.sender, push.id);
            self.bundles.open_mut()
        };
        if let Some((bundle, messages)) = open {
            messages.append(push.id, message);
            bundle.append(push);
        }
    }

    /// Stores the provenance of the push that was just stored: in its bundle, or else in a row of its own.
    #[inline]
    pub(crate) fn add_provenance(&mut self, id: PushId, provenance: &Provenance<'_>) {
        // A push that is stored alone closes the bundle, so an open bundle must contain this push.
        match &mut self.bundles.open {
            Some(messages) => messages.append_provenance(id, provenance),
            None => self.insert(keys::provenance(id), provenance),
        }
    }

    fn open_bundle(&mut self, app: AppId, sender: Sender, first: PushId) {
        let (mut bundle, mut capacity) = (Bundle::new(app, sender, first, self.now_ms()), 0);
        // Reserve as much room as the previous bundle took, because the bundles of one entry tend to be equally large.
        if let Some((previous, messages)) = self.bundles.open_mut() {
            bundle.reserve_like(previous);
            capacity = messages.len().next_power_of_two().min(MESSAGES_LEN_MAX);
        }
        self.close_bundle();
        if self.bundles.young_len() == 0 {
            self.put(keys::first_young(), &first.0);
        }
        let bundle = Arc::new(bundle);
        self.bundles.held.get_mut().insert(first, LoadedBundle { bundle, queued: None, is_unwritten: true });
        self.bundles.unwritten.push(first);
        self.bundles.created.push(first);
        self.bundles.open = Some(BundledMessages::with_capacity(capacity));
    }

    /// Closes the open bundle and writes its messages as one row. Must be called before a push gets a row of its own,
    /// so that the push's id lies in no bundle's range.
    pub(crate) fn close_bundle(&mut self) {
        let last = self.bundles.open_mut().map(|(bundle, _)| bundle.last());
        if let Some((last, messages)) = last.zip(self.bundles.open.take()) {
            self.insert_bytes(keys::payload(last), messages.into_bytes());
        }
    }

    /// Stores the changes of a row that was read from a bundle.
    pub(crate) fn update_in_bundle(&mut self, id: PushId, row: &PushRow) {
        self.bundles.change(id, |bundle| bundle.update(id, row));
    }

    /// Moves `terminals` to the final `state` in a push of a young bundle, and returns the push's app. Changes nothing
    /// and returns `None` if the push is in no young bundle, is withdrawn, or is not pending for all of them.
    pub(crate) fn settle_young(
        &mut self,
        id: PushId,
        terminals: &TerminalSet,
        state: State,
    ) -> Option<AppId> {
        if !self.is_young(id) {
            return None;
        }
        let now_ms = self.now_ms();
        let settle = |bundle: &mut Bundle, place| {
            bundle.settle(place, state, now_ms);
            bundle.app()
        };
        self.bundles.change_if(id, |bundle| bundle.find_pending(id, terminals), settle)
    }

    /// Removes the settled pushes `ids`, which must ascend, from a bundle. Their messages are deleted too if each has
    /// its own row, or if the bundle becomes empty.
    ///
    /// The bundle must be [filed](Self::file_upto) first. A bundle that becomes empty loses its row. If it
    /// were still young, a member that restarts would not load it, and would count fewer young bundles than
    /// the other members.
    pub(crate) fn remove_from_bundle(&mut self, bundle: &Bundle, ids: &[PushId]) {
        debug_assert!(!self.is_young(bundle.last()));
        if bundle.are_messages_apart() {
            ids.iter().for_each(|id| self.delete(keys::payload(*id)));
        } else if ids.len() == bundle.row().slots.len() {
            self.delete(keys::payload(bundle.last()));
        }
        self.bundles.change(bundle.last(), |bundle| bundle.remove(ids));
    }

    /// Splits the row that holds a bundle's messages into one row for each of `ids`, the bundle's remaining pushes.
    pub(crate) fn set_messages_apart(&mut self, bundle: &Bundle, ids: &[PushId]) -> Result<(), StoreError> {
        let key = keys::payload(bundle.last());
        let row = self.get(&key)?.unwrap_or_default();
        self.delete(key.clone());
        for id in ids {
            self.insert_bytes(keys::payload(*id), bundled_messages::extract(&key, &row, *id)?);
        }
        self.bundles.change(bundle.last(), Bundle::set_messages_apart);
        Ok(())
    }

    /// Writes the owed rows of the young bundles up to the one that contains `id`, but stops after about `rows_max`
    /// rows. Returns how many rows it wrote.
    pub(crate) fn file_upto(&mut self, id: PushId, rows_max: usize) -> usize {
        self.close_bundle();
        self.file_while(|txn, _, rows| txn.is_young(id) && rows < rows_max)
    }

    /// Returns whether a bundled push has no owed rows yet.
    pub(crate) fn is_young(&self, id: PushId) -> bool {
        id > self.bundles.filed
    }

    /// Returns whether an id is that of a push in a young bundle. Reads nothing from the database.
    pub(crate) fn is_in_young_bundle(&self, id: PushId) -> bool {
        self.is_young(id) && self.bundles.covering(id).is_some_and(|bundle| bundle.index_of(id).is_some())
    }

    /// Returns the pushes of young bundles that a terminal is owed, in no particular order.
    pub(crate) fn young_owed(&self, no: TerminalNo) -> Vec<(PushId, OwedValue)> {
        self.some_young_owed(no, usize::MAX)
    }

    /// Returns at most `limit` of [`Self::young_owed`].
    pub(crate) fn some_young_owed(&self, no: TerminalNo, limit: usize) -> Vec<(PushId, OwedValue)> {
        let Bundles { young, created, created_pending, .. } = &self.bundles;
        let (pending, upto) = &mut *created_pending.borrow_mut();
        // The last bundle that was indexed may have grown since.
        let from = created.partition_point(|first| first <= upto).saturating_sub(1);
        for bundle in created[from..].iter().filter_map(|first| self.bundles.covering(*first)) {
            if bundle.last() > *upto {
                pending.extend(bundle.pending_after(*upto));
                *upto = bundle.last();
            }
        }
        let ids = young.owed_ids(no).chain(pending.of_terminal(no)).filter(|id| self.is_young(*id));
        ids.filter_map(|id| Some((id, self.bundles.covering(id)?.owed(id, no)?))).take(limit).collect()
    }

    /// Writes the rows of the bundles that were changed, and closes the open one.
    pub(crate) fn write_bundles(&mut self) {
        self.close_bundle();
        for first in std::mem::take(&mut self.bundles.unwritten) {
            let Some(held) = self.bundles.held.get_mut().get_mut(&first) else { continue };
            let (bundle, queued) = (held.bundle.clone(), held.bundle.queued());
            held.is_unwritten = false;
            let before = held.queued.replace(queued);
            let key = keys::push(bundle.last());
            match before {
                _ if bundle.is_empty() => self.delete(key),
                None => self.insert_bytes(key, bundle.encode()),
                Some(_) => self.put_bytes(key, bundle.encode()),
            }
            let before = before.unwrap_or_default();
            if before.expires_at_ms != queued.expires_at_ms {
                let expiry = |at_ms| keys::expiry(at_ms, bundle.last());
                before
                    .expires_at_ms
                    .into_iter()
                    .for_each(|at_ms| self.delete_timer(bundle.app(), expiry(at_ms)));
                queued
                    .expires_at_ms
                    .into_iter()
                    .for_each(|at_ms| self.insert_timer(bundle.app(), expiry(at_ms)));
            }
            if before.settled_at_ms != queued.settled_at_ms {
                let retention = |at_ms| keys::retention(bundle.row().sender, at_ms, bundle.last());
                before.settled_at_ms.into_iter().for_each(|at_ms| self.delete(retention(at_ms)));
                queued.settled_at_ms.into_iter().for_each(|at_ms| self.insert(retention(at_ms), &()));
            }
        }
    }

    /// Writes the owed rows of the oldest young bundles, if the young bundles are too old or too many.
    pub(super) fn file_due(&mut self) {
        let age_ms = |txn: &Self, bundle: &Bundle| txn.now_ms().saturating_sub(bundle.accepted_at_ms());
        let is_due = self.oldest_young().is_some_and(|oldest| age_ms(self, &oldest) >= YOUNG_MS);
        let rows_max = FILED_ROWS_MAX.max(std::mem::take(&mut self.bundles.accepted));
        self.file_while(|txn, oldest, rows| {
            txn.bundles.young_len() > YOUNG_BUNDLES_MAX
                || (is_due && rows < rows_max && age_ms(txn, oldest) >= YOUNG_MS / 2)
        });
    }

    /// Writes the owed rows of young bundles, oldest first, for as long as
    /// `should_file(self, next bundle, rows so far)` returns `true`. Returns how many rows it wrote.
    fn file_while(&mut self, should_file: impl Fn(&Self, &Bundle, usize) -> bool) -> usize {
        let (before, mut rows) = (self.bundles.filed_len, Vec::new());
        while let Some(oldest) = self.oldest_young().filter(|oldest| should_file(self, oldest, rows.len())) {
            rows.extend(oldest.pending());
            self.bundles.filed_len += 1;
            self.bundles.filed = oldest.last();
        }
        // The digest and the write batch need the rows in key order, and sorting them here is cheaper than sorting
        // their keys later.
        rows.sort_by_key(|(key, _)| (key.no, key.is_ordinary));
        for (OwedKey { no, is_ordinary, push }, value) in &rows {
            self.insert(keys::owed(!is_ordinary, *no, *push), value);
        }
        match self.bundles.first_young() {
            _ if self.bundles.filed_len == before => {}
            Some(first) => self.put(keys::first_young(), &first.0),
            None => self.delete(keys::first_young()),
        }
        rows.len()
    }

    fn oldest_young(&self) -> Option<Arc<Bundle>> {
        self.bundles.covering(self.bundles.first_young()?)
    }
}
