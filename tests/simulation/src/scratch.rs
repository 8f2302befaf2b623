//! The directories in which replicas keep their tables during a run.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use tempfile::TempDir;

const PREFIX: &str = "carillon-simulate-";
/// A run takes seconds, so an older directory was left by a process that was killed.
const LEFT_AFTER: Duration = Duration::from_secs(600);

/// Nothing here has to survive, so memory is preferred to a disk's fsyncs.
fn parents() -> [PathBuf; 2] {
    [PathBuf::from("/dev/shm"), std::env::temp_dir()]
}

pub(crate) fn create() -> TempDir {
    let create = |parent| tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent).ok();
    parents().into_iter().find_map(create).expect("a temporary directory")
}

/// Removes the directories of runs that were interrupted.
pub fn remove_leftovers() {
    let entries = parents().into_iter().flat_map(fs::read_dir).flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        if age(&entry.path()).is_some_and(|age| age > LEFT_AFTER) {
            // It may belong to another user.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

fn age(path: &Path) -> Option<Duration> {
    fs::symlink_metadata(path).ok()?.modified().ok()?.elapsed().ok()
}
