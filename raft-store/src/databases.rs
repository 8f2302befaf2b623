//! Opens the databases in a data directory, and repairs what can be repaired without the other members.
//!
//! The log holds the entries and votes that this member has acknowledged, so the member must not start with an
//! incomplete log. The tables can be rebuilt from the log, and from the snapshot if the start of the log is purged.

use std::{error::Error, fs, io, path::Path};

use tables::{StateMachine, Tables, TablesOptions};

use crate::{
    data_dir::{
        identity,
        open::{DataDir, OpenError},
    },
    log::db::{LogDb, LogMeta},
    log_trust,
    snapshot::SnapshotStore,
    type_config::LogId,
};

const LOG: &str = "log";
const TABLES: &str = "tables";

/// The open databases of one data directory.
pub(crate) struct Databases {
    pub(crate) log: LogDb,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) tables: Tables,
    pub(crate) machine: StateMachine,
}

impl Databases {
    pub(crate) fn open(dir: &DataDir, options: TablesOptions) -> Result<Self, OpenError> {
        let (log, meta) = open_log(dir)?;
        let LogMeta { purged, last, .. } = meta;
        let path = dir.path("snapshots");
        let snapshots = SnapshotStore::open(path.clone()).map_err(database("the snapshots", &path))?;
        let (tables, mut machine) = open_tables(dir, options, purged, &snapshots)?;
        if !reaches(Some(machine.applied_position().index), purged) {
            restore(&mut machine, purged, &snapshots).map_err(|e| dir.lost("the tables", TABLES, e))?;
        }
        // A power failure can leave the tables ahead of the log, which then restarts after them. Followers need a
        // snapshot at that index, and openraft takes one only if there is none, so an older snapshot is removed.
        let applied = machine.applied_position().index;
        let is_ahead = applied > last.map_or(0, |last| last.index);
        snapshots.forget_before(if is_ahead { applied } else { purged.map_or(0, |purged| purged.index) });
        claim(dir.root(), &log, &meta).map_err(database("the identity", dir.root()))?;
        dir.complete()?;
        Ok(Self { log, snapshots, tables, machine })
    }
}

fn open_log(dir: &DataDir) -> Result<(LogDb, LogMeta), OpenError> {
    let path = dir.path(LOG);
    if !dir.is_new() && !LogDb::exists(&path) {
        return Err(dir.lost("the log", LOG, "the database is missing"));
    }
    let opened = LogDb::open(&path).and_then(|log| {
        let meta = log.load()?;
        Ok((log, meta))
    });
    opened.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => dir.lost("the log", LOG, error),
        _ => database("the log", &path)(error),
    })
}

/// Makes this directory the original. If it is a copy, its log trust is lowered durably first, so that a crash cannot
/// hide the copy.
fn claim(root: &Path, log: &LogDb, meta: &LogMeta) -> io::Result<()> {
    if identity::is_copy(root)? {
        let mut batch = log.batch();
        batch.trust(log_trust::after_rollback(meta.trust), meta.catch_up)?;
        batch.commit().map_err(io::Error::other)?;
    }
    identity::renew(root)
}

/// Opens the tables. Damaged tables are replaced by empty ones, if the snapshot and the log can rebuild them.
fn open_tables(
    dir: &DataDir,
    options: TablesOptions,
    purged: Option<LogId>,
    snapshots: &SnapshotStore,
) -> Result<(Tables, StateMachine), OpenError> {
    let path = dir.path(TABLES);
    let damage = match tables::open(&path, options.clone()) {
        Err(error) if error.is_damage() => error,
        opened => return opened.map_err(database("the tables", &path)),
    };
    if !reaches(None, purged) && !has_snapshot(snapshots, purged) {
        return Err(dir.lost("the tables", TABLES, damage));
    }
    tracing::warn!(%damage, "the tables are damaged; rebuilding them from the last snapshot and the log");
    fs::remove_dir_all(&path).map_err(database("the tables", &path))?;
    tables::open(&path, options).map_err(database("the tables", &path))
}

/// Whether the log still has all entries after `applied`.
fn reaches(applied: Option<u64>, purged: Option<LogId>) -> bool {
    purged.is_none_or(|purged| applied >= Some(purged.index))
}

fn has_snapshot(snapshots: &SnapshotStore, purged: Option<LogId>) -> bool {
    snapshots.current().is_some_and(|current| current.meta.last_log_id >= purged)
}

/// Replaces the tables with the current snapshot, provided that the log continues from it.
fn restore(
    machine: &mut StateMachine,
    purged: Option<LogId>,
    snapshots: &SnapshotStore,
) -> Result<(), Box<dyn Error>> {
    let current = snapshots.current().filter(|_| has_snapshot(snapshots, purged));
    let current =
        current.ok_or("the log entries that follow the tables are purged, and no snapshot covers the gap")?;
    tracing::warn!(
        snapshot = ?current.meta.last_log_id,
        "the log entries that follow the tables are purged; replacing the tables with the last snapshot"
    );
    machine.replace_with(&snapshots.copy(&current.dir)?.db_path())?;
    Ok(())
}

pub(crate) fn database<E>(what: &'static str, path: &Path) -> impl FnOnce(E) -> OpenError
where
    E: Error + Send + Sync + 'static,
{
    let path = path.to_owned();
    move |error| OpenError::Database { what, path, source: Box::new(error) }
}
