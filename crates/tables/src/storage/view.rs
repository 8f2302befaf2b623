//! [`View`], the committed tables at one log position together with their caches.
//!
//! Queries share the view under a read lock. A commit takes the write lock, and updates the database and the caches
//! together.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_proto::{
    AppId, Message, PushId,
    login::LoginCounts,
    rows::{AppRow, Head},
    settings::SharedSettings,
};
use parking_lot::{Mutex, RwLock};

use super::{
    blocks::BlockSets,
    bundle::{Bundle, StoredPush},
    cache::{
        blocks::BlockCache, devices::Devices, digests::RecentDigests, owed::OwedCache,
        profile_changes::ProfileChanges, runs::Runs, shares::ShareIndex,
    },
    db::{Db, Read, Visit, bundle_after, read, visit_rows},
    error::StoreError,
    keys::{self, Key},
    meter,
    position::{EntryPosition, Position},
    txn::{Agreed, Outcome},
    young::Young,
};

#[derive(Debug)]
pub(crate) struct View {
    pub(crate) db: Arc<Db>,
    pub(crate) head: Head,
    pub(crate) agreed: Agreed,
    pub(crate) digests: RecentDigests,
    pub(crate) cache: Mutex<BlockCache>,
    pub(crate) owed: Mutex<OwedCache>,
    pub(crate) runs: Mutex<Runs>,
    /// Apply's cache of the terminals of aliases. It may already reflect the transaction that is being applied.
    pub(crate) devices: Arc<RwLock<Devices>>,
    pub(crate) shares: ShareIndex,
    pub(crate) young: Young,
    /// The bundle that was last read from the database, because queries often ask for consecutive pushes. Every commit
    /// clears it.
    pub(crate) last_read: Mutex<Option<Arc<Bundle>>>,
    /// The large retained message that was last read for a subscriber, because other subscribers tend to ask for it at
    /// the same time.
    pub(crate) large_retained: Mutex<Option<(PushId, Message)>>,
    /// All apps, kept in memory because every CONNECT looks one up.
    pub(crate) apps: BTreeMap<AppId, AppRow>,
    /// The id of each app by its name, kept in memory because most API calls name an app.
    pub(crate) app_names: BTreeMap<String, AppId>,
    /// The apps that have had quiet hours, kept in memory because dispatches and pulls check this.
    pub(crate) quiet_apps: BTreeSet<AppId>,
    pub(crate) profile_changes: ProfileChanges,
    /// The change counters of the login configuration and of users, kept in memory because every anonymous CONNECT
    /// needs them.
    pub(crate) login_counts: LoginCounts,
    /// The cluster's values for the nodes' settings.
    pub(crate) shared_settings: Arc<SharedSettings>,
}

impl Read for View {
    fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, StoreError> {
        self.db.get(key).inspect(|value| meter::count(value.as_ref().map_or(0, Vec::len)))
    }

    fn with_value<T>(&self, key: &Key, look: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, StoreError> {
        let value = self.db.get_pinned(key)?;
        meter::count(value.as_ref().map_or(0, |bytes| bytes.len()));
        Ok(value.map(|bytes| look(&bytes)))
    }

    fn scan(&self, from: &[u8], end: Key, visit: Visit<'_>) -> Result<(), StoreError> {
        visit_rows(self.db.iterator(from, end)?, visit)
    }

    fn block(&self, push: PushId, block: u16) -> Result<Arc<BlockSets>, StoreError> {
        meter::count(0);
        if let Some(sets) = self.cache.lock().get(push, block) {
            return Ok(sets);
        }
        // The caller holds the view's lock, so no commit can put a newer block into the cache meanwhile.
        let sets = Arc::new(BlockSets::load(self.db.set_rows(push, block)?)?);
        self.cache.lock().insert(push, block, sets.clone());
        Ok(sets)
    }

    fn find_push(&self, id: PushId) -> Result<Option<StoredPush>, StoreError> {
        meter::count(0);
        let last_read = || self.last_read.lock().clone().filter(|bundle| bundle.covers(id));
        if let Some(bundle) = self.young.covering(id).cloned().or_else(last_read) {
            return Ok(Some(StoredPush::Bundle(bundle)));
        }
        let key = keys::push(id);
        let found = match self.db.get(&key)? {
            Some(bytes) => Some(StoredPush::decode(&key, &bytes)?),
            None => bundle_after(&self.db, id)?,
        };
        if let Some(StoredPush::Bundle(bundle)) = &found {
            *self.last_read.lock() = Some(bundle.clone());
        }
        Ok(found)
    }
}

impl View {
    pub(crate) fn applied(&self) -> Position {
        let Head { term, index, digest, at_ms, last_push, commands, .. } = self.head;
        let last_push = PushId::new(self.agreed.partition, last_push);
        Position { term, index, commands, digest, at_ms, last_push }
    }

    pub(crate) fn position(&self) -> EntryPosition {
        EntryPosition { term: self.head.term, index: self.head.index }
    }

    /// Writes a transaction's changes to the database, and updates the in-memory state to match.
    pub(super) fn commit(&mut self, outcome: Outcome, digests: Vec<u128>) -> Result<(), StoreError> {
        self.db.write(outcome.batch)?;
        let mut scan_starts = self.db.scan_starts.lock();
        outcome.queued.into_iter().for_each(|key| scan_starts.written(key));
        drop(scan_starts);
        self.runs.lock().changed(outcome.blocks.keys().chain(&outcome.outdated));
        self.runs.get_mut().added(&outcome.new_blocks);
        self.digests.extend(digests);
        self.young.follow(outcome.young);
        *self.last_read.get_mut() = None;
        self.owed.lock().forget(&outcome.owed);
        (self.head, self.agreed) = (outcome.head, outcome.agreed);
        outcome.share_changes.into_iter().for_each(|change| self.shares.follow(change));
        outcome.apps.into_iter().try_for_each(|app| self.read_app(app))?;
        if outcome.changes_login_counts {
            self.login_counts = read(self, &keys::login_counts())?.unwrap_or_default();
        }
        if outcome.changes_settings {
            self.shared_settings = Arc::new(read(self, &keys::shared_settings())?.unwrap_or_default());
        }
        outcome.profiles.into_iter().for_each(|no| self.profile_changes.add(no));
        if outcome.changes_profile_defaults {
            self.profile_changes.add_all();
        }
        for (app, is_set) in outcome.quiet_flags {
            if is_set {
                self.quiet_apps.insert(app);
            } else {
                self.quiet_apps.remove(&app);
            }
        }
        let mut cache = self.cache.lock();
        for (push, block) in outcome.outdated {
            cache.take(push, block);
        }
        for ((push, block), sets) in outcome.blocks {
            cache.insert(push, block, sets);
        }
        Ok(())
    }

    /// Reloads an app. Call this in ascending order of app id. If a new app has taken the name of a deleted
    /// one, reloading the deleted app last would remove that name.
    fn read_app(&mut self, app: AppId) -> Result<(), StoreError> {
        if let Some(before) = self.apps.remove(&app) {
            self.app_names.remove(&before.name);
        }
        if let Some(row) = read::<AppRow>(self, &keys::app(app))? {
            self.app_names.insert(row.name.clone(), app);
            self.apps.insert(app, row);
        }
        Ok(())
    }

    /// Returns an app, unless it is deleted.
    pub(crate) fn app(&self, app: AppId) -> Option<&AppRow> {
        self.apps.get(&app).filter(|row| row.removal.is_none())
    }

    /// Returns whether there is a key in `from..end`.
    pub(crate) fn any(&self, from: &[u8], end: Key) -> Result<bool, StoreError> {
        let mut any = false;
        self.scan(from, end, &mut |_, _| {
            any = true;
            Ok(false)
        })?;
        Ok(any)
    }
}
