//! What can go wrong with the tables.

use std::{io, path::PathBuf};

use cluster_proto::Level;

/// The tables cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has it open.
    #[error("{} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// Written by a newer version.
    #[error(
        "{} holds tables of version {found}; this program reads up to {known}: start the newer carillon that wrote them",
        .path.display()
    )]
    NewerVersion {
        /// Where.
        path: PathBuf,
        /// On disk.
        found: u32,
        /// The newest known here.
        known: Level,
    },
    /// Written by a version of this program that was never released.
    #[error(
        "{} holds tables of version {found}, which was never released; this program reads version {known} and newer ones: \
         start with an empty data directory",
        .path.display()
    )]
    OlderVersion {
        /// Where.
        path: PathBuf,
        /// On disk.
        found: u32,
        /// The oldest known here.
        known: Level,
    },
    /// The directory cannot be read or written.
    #[error("{}: {error}", .path.display())]
    Io {
        /// Where.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// The database or a value in it.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The database failed or holds bytes that cannot be its own. Apply cannot go on: the process must end, and the
/// log replays what was not flushed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// RocksDB said so.
    #[error("RocksDB: {0}")]
    Rocks(String),
    /// A stored value does not decode.
    #[error("a stored {what} is damaged (key {key})")]
    Damaged {
        /// Which kind of value.
        what: &'static str,
        /// Its key, in hex.
        key: String,
    },
}

impl OpenError {
    /// Whether tables made again from the log would open.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Store(StoreError::Damaged { .. }) => true,
            // RocksDB tells a file that is gone in words only.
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
