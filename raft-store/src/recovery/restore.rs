//! Restores a backup into an empty data directory.
//!
//! The `RESTORING` marker is written first and removed last, so that no node starts from a partial restore.

use std::{
    fs::{self, File},
    io::{
        self,
        ErrorKind::{DirectoryNotEmpty, NotADirectory, ResourceBusy},
        Read,
    },
    path::Path,
};

use cluster_proto::{NodeId, raft_rpc::ClusterId, restoration::Pause};
use tables::Import;

use super::{Outcome, Plan, RecoveryError, Survivor, act, create_successor, lock, storage, unmark};
use crate::{
    Options,
    data_dir::open::{self, DataDir, FENCED, RECOVERING, RESTORING, UNCHECKED, failed},
    databases::Databases,
    recovery::backup::Backup,
    snapshot::sync_dir,
};

/// Everything that a restore deletes from the data directory before it begins, or after it fails.
const STORED: [&str; 8] = ["VERSION", "NODE", "IDENTITY", "DIFFERS", UNCHECKED, "log", "tables", "snapshots"];
/// Exists at the root of a file system. It is neither counted as data nor deleted.
const LOST_AND_FOUND: &str = "lost+found";

/// Makes the node of `options` the only member of a new cluster with the backup's contents. The data directory must
/// hold no data. If filling it fails, it is emptied again.
pub fn restore(options: &Options, backup: Backup<impl Read>, plan: Plan) -> Result<Outcome, RecoveryError> {
    let root = &options.data_dir;
    let lock = lock(options)?;
    let shared = || lock.try_clone().map_err(failed(root, "lock it"));
    if !root.join(RESTORING).exists() {
        check_empty(options, shared()?, backup.summary().cluster)?;
    }
    open::write(root, RESTORING, 0)?;
    clear(root).map_err(failed(root, "empty it"))?;
    let filled = fill(options, shared()?, backup, plan);
    // If the cleanup fails too, the marker stays, and the next start tells the operator to repeat the restore.
    if filled.is_err() && clear(root).is_ok() {
        let _ = fs::remove_file(root.join(RESTORING));
    }
    filled
}

/// Fails if the directory holds data. The files of a node that was started but never joined a cluster do not count.
fn check_empty(options: &Options, lock: File, backup: ClusterId) -> Result<(), RecoveryError> {
    let dir = options.data_dir.clone();
    if !STORED.iter().chain(&[FENCED, RECOVERING]).any(|name| holds_something(&dir.join(name))) {
        return Ok(());
    }
    let (Ok(Some(node)), Ok(Some(_))) = (open::read(&dir, "NODE"), open::read(&dir, "VERSION")) else {
        return Err(RecoveryError::Occupied(dir));
    };
    let survivor = Survivor::locked(Options { node: NodeId(node), ..options.clone() }, lock);
    match survivor.map(|survivor| survivor.left().cluster) {
        Err(RecoveryError::Empty(_)) => Ok(()),
        Ok(found) if found != backup => Err(RecoveryError::OtherCluster { dir, found, backup }),
        Ok(_) | Err(_) => Err(RecoveryError::Occupied(dir)),
    }
}

/// Whether `path` is a file or a non-empty directory. A directory that was only created or mounted counts as empty.
fn holds_something(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| !entry.is_ok_and(|entry| entry.file_name() == LOST_AND_FOUND)),
        Err(_) => path.exists(),
    }
}

fn fill(
    options: &Options,
    lock: File,
    backup: Backup<impl Read>,
    mut plan: Plan,
) -> Result<Outcome, RecoveryError> {
    let dir = DataDir::locked(&options.data_dir, options.node, lock)?;
    let mut import = Import::new(&dir.path("tables")).map_err(storage)?;
    let act =
        act(options, "cluster.restore", format!("from a backup of log index {}", backup.summary().index));
    let old = backup.summary().cluster_then();
    plan.found.extend(old.authorities.is_empty().then_some(Pause::UnknownAuthority));
    backup.rows(|key, value| import.put(key, value).map_err(RecoveryError::from))?;
    import.finish()?;
    let outcome =
        create_successor(options, &mut Databases::open(&dir, options.of_tables())?, act, old, plan)?;
    unmark(&dir, RESTORING).map(|()| outcome)
}

fn clear(root: &Path) -> io::Result<()> {
    for path in STORED.map(|name| root.join(name)) {
        match fs::metadata(&path) {
            // The directory may be a mount point or a symbolic link to another disk, which must be preserved.
            Ok(found) if found.is_dir() => clear_dir(&path)?,
            Ok(_) => fs::remove_file(&path)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    sync_dir(root)
}

fn clear_dir(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == LOST_AND_FOUND {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())
        } else {
            fs::remove_file(entry.path())
        }?;
    }
    match fs::remove_dir(dir) {
        Err(error) if matches!(error.kind(), NotADirectory | ResourceBusy | DirectoryNotEmpty) => {
            sync_dir(dir)
        }
        removed => removed,
    }
}
