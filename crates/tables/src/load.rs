//! Loads the in-memory state of the tables when they are opened, and writes the initial rows into an empty database.
//!
//! Tables at a level that this version does not support are refused here.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_proto::{
    Level, Partition, PushId,
    login::LoginCounts,
    rows::{DeferredRow, Head, TimeRow},
    settings::ClusterSettings,
};
use parking_lot::Mutex;

use super::{
    app,
    cluster::restoration::RESTART_REQUESTED,
    storage::{
        budget::STEP_ROWS,
        cache::{
            blocks::BlockCache, digests::RecentDigests, profile_changes::ProfileChanges, shares::ShareIndex,
        },
        db::{Db, read},
        error::{OpenError, StoreError},
        keys::{self, Family},
        txn::Agreed,
        value::Stored as _,
        view::View,
        young::Young,
    },
};

#[derive(Clone, Debug)]
pub struct TablesOptions {
    /// The partition that the tables belong to, which is part of every push id. It must be the same on every member and
    /// at every start.
    pub partition: Partition,
    /// The settings that apply uses until the cluster has stored its own. They must be the same on every member.
    pub settings: ClusterSettings,
    /// The size in bytes of the cache for the decoded sets of broad pushes.
    pub cache_bytes: usize,
    /// The number of rows that one entry may spend on work that can be deferred. It must be the same on every member,
    /// so only tests change it.
    pub step_rows: u32,
}

impl Default for TablesOptions {
    fn default() -> Self {
        Self {
            partition: Partition::FIRST,
            settings: ClusterSettings::default(),
            cache_bytes: 256 * 1024 * 1024,
            step_rows: STEP_ROWS,
        }
    }
}

/// Loads the view of the tables in `db`, and initialises them if the database is empty.
pub(super) fn view(db: Db, options: &TablesOptions) -> Result<View, OpenError> {
    let mut view = View {
        db: Arc::new(db),
        head: Head::default(),
        agreed: Agreed {
            partition: options.partition,
            level: Level::V0_1,
            settings: options.settings,
            time: TimeRow::default(),
            id: None,
            origin: None,
            choices_changed: 0,
            has_labels: false,
            has_categories: false,
            has_wakes: false,
            has_fallbacks: false,
            has_enough: false,
            has_records: false,
            has_rules: false,
            erasing_apps: 0,
            has_quiet_hours: false,
            written_upto: PushId::default(),
            must_restart_deadlines: false,
            deferred: DeferredRow::default(),
            step_rows: options.step_rows,
        },
        digests: RecentDigests::new(0, 0),
        cache: Mutex::new(BlockCache::new(options.cache_bytes)),
        owed: Mutex::default(),
        runs: Mutex::default(),
        devices: Arc::default(),
        shares: ShareIndex::default(),
        young: Young::default(),
        last_read: Mutex::default(),
        large_retained: Mutex::default(),
        apps: BTreeMap::new(),
        app_names: BTreeMap::new(),
        quiet_apps: BTreeSet::new(),
        profile_changes: ProfileChanges::default(),
        login_counts: LoginCounts::default(),
        shared_settings: Arc::default(),
    };
    view.agreed.level = stored_level(&view)?;
    if let Some(settings) = read(&view, &keys::settings())? {
        view.agreed.settings = settings;
    }
    view.agreed.id = read(&view, &keys::cluster_id())?;
    view.agreed.origin = read(&view, &keys::origin())?;
    view.agreed.choices_changed = super::events::choices::all(&view)?.changes;
    view.agreed.has_labels = read::<()>(&view, &keys::has_labels())?.is_some();
    view.agreed.has_categories = read::<()>(&view, &keys::has_categories())?.is_some();
    view.agreed.has_wakes = read::<()>(&view, &keys::has_wakes())?.is_some();
    view.agreed.has_quiet_hours = read::<()>(&view, &keys::has_quiet_hours())?.is_some();
    view.agreed.has_records = read::<()>(&view, &keys::has_records())?.is_some();
    view.agreed.has_rules = read::<()>(&view, &keys::has_rules())?.is_some();
    view.agreed.erasing_apps = read(&view, &keys::erasing_apps())?.unwrap_or(0);
    view.agreed.has_enough = read::<()>(&view, &keys::has_enough())?.is_some();
    view.agreed.has_fallbacks = read::<()>(&view, &keys::has_fallbacks())?.is_some();
    view.agreed.written_upto = PushId(read(&view, &keys::written_upto())?.unwrap_or(0));
    view.agreed.must_restart_deadlines =
        read::<u64>(&view, &keys::deadlines_restarted())? == Some(RESTART_REQUESTED);
    view.agreed.deferred = read(&view, &keys::deferred())?.unwrap_or_default();
    view.agreed.time = read(&view, &keys::time())?.unwrap_or_default();
    match read(&view, &keys::head())? {
        Some(head) => view.head = head,
        None => create(&mut view)?,
    }
    view.digests = RecentDigests::new(view.head.index, view.head.digest);
    view.shared_settings = Arc::new(read(&view, &keys::shared_settings())?.unwrap_or_default());
    view.login_counts = read(&view, &keys::login_counts())?.unwrap_or_default();
    view.shares = ShareIndex::load(&view)?;
    view.young = Young::load(&view)?;
    view.apps = app::all(&view)?.into_iter().collect();
    view.app_names = view.apps.iter().map(|(app, row)| (row.name.clone(), *app)).collect();
    for &app in view.apps.keys() {
        if read::<()>(&view, &keys::app_has_quiet_hours(app))?.is_some() {
            view.quiet_apps.insert(app);
        }
    }
    Ok(view)
}

fn stored_level(view: &View) -> Result<Level, OpenError> {
    let Some(found) = read::<u32>(view, &keys::format())? else { return Ok(Level::V0_1) };
    let path = view.db.directory.clone();
    Level::known(found).ok_or(match found > Level::NEWEST.number() {
        true => OpenError::NewerVersion { path, found, known: Level::NEWEST },
        false => OpenError::OlderVersion { path, found, known: Level::V0_1 },
    })
}

/// Writes the rows that exist before the first entry. They must be the same on every member, whatever its version.
fn create(view: &mut View) -> Result<(), StoreError> {
    let mut batch = rocksdb::WriteBatch::default();
    let meta = view.db.family(Family::Meta)?;
    batch.put_cf(meta, keys::format(), Level::V0_1.number().encode());
    view.head = app::create_default(&mut |key, bytes| batch.put_cf(meta, key, bytes));
    batch.put_cf(meta, keys::head(), view.head.encode());
    view.db.write(batch)
}
