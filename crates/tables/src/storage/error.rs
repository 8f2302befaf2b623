//! The errors of opening, reading and writing the tables.

use std::{io, path::PathBuf};

use cluster_proto::Level;

/// The reason why the tables cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has the database open.
    #[error(
        "the database {} is in use by another process: stop that process, or give this node its own data directory",
        .0.display()
    )]
    InUse(PathBuf),
    /// The tables are at a higher level than this version supports.
    #[error(
        "{} holds tables of version {found}, but this program reads up to {known}: start the newer carillon that \
         wrote them",
        .path.display()
    )]
    NewerVersion {
        /// The database directory.
        path: PathBuf,
        /// The level of the tables on disk.
        found: u32,
        /// The newest level that this version supports.
        known: Level,
    },
    /// The tables were written by a version that was never released.
    #[error(
        "{} holds tables of version {found}, which was never released; this program reads version {known} and newer ones: \
         start with an empty data directory",
        .path.display()
    )]
    OlderVersion {
        /// The database directory.
        path: PathBuf,
        /// The level of the tables on disk.
        found: u32,
        /// The oldest level that this version supports.
        known: Level,
    },
    /// The directory cannot be read or written.
    #[error("cannot read or write the tables in {}: {error}", .path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The database failed, or a stored value is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The database failed or holds invalid data. If apply gets this error, the process must exit. After a restart, the
/// Raft log replays what was not flushed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// RocksDB returned an error.
    #[error("RocksDB: {0}")]
    Rocks(String),
    /// A stored key or value cannot be decoded, or a row that must exist is missing.
    #[error("a stored value is damaged and cannot be decoded ({what}, key {key})")]
    Damaged {
        /// The kind of value.
        what: &'static str,
        /// The row's key, in hexadecimal.
        key: String,
    },
}

impl OpenError {
    /// Returns whether the files are damaged or missing, so that rebuilding the tables would help.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Store(StoreError::Damaged { .. }) => true,
            // RocksDB has no error code for a missing file, so the message is matched.
            Self::Store(StoreError::Rocks(text)) => {
                text.starts_with("Corruption") || text.contains("No such file")
            }
            _ => false,
        }
    }
}

impl StoreError {
    pub(crate) fn damaged(what: &'static str, key: &[u8]) -> Self {
        Self::Damaged { what, key: key.iter().map(|byte| format!("{byte:02x}")).collect() }
    }
}

impl From<rocksdb::Error> for StoreError {
    fn from(error: rocksdb::Error) -> Self {
        Self::Rocks(error.into_string())
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        Self::other(error)
    }
}
