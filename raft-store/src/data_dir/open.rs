//! Opens and locks the data directory, and checks its format, its node id and its marker files.
//!
//! ```text
//! LOCK        locked while a process uses the directory
//! VERSION     the format of the directory; written once all databases exist
//! NODE        the id of the node that owns the directory
//! IDENTITY    distinguishes the directory from a copy of it
//! DIFFERS     marker: the tables have diverged from those of the other members
//! FENCED      marker: the cluster was restored or recovered without this node
//! RESTORING   marker: `carillon restore` has not finished
//! RECOVERING  marker: `carillon recover` has not finished
//! UNCHECKED   marker: restored or recovered, and no node has passed the checks of the first start yet
//! log/        RocksDB: the Raft log and vote
//! tables/     RocksDB: the replicated state
//! snapshots/  checkpoints of tables/
//! ```
//!
//! `VERSION` and `NODE` are written under another name, fsynced and renamed, so they are never partial.
//! `snapshots/building-…`, `incoming-…` and `copy-…` are unfinished, and are removed at start. `certs/` and
//! `admin.token` exist only with `carillon dev`.

use std::{
    cmp::Ordering,
    error::Error,
    fmt::Display,
    fs::{self, File, TryLockError},
    io::{self, Write},
    path::{Path, PathBuf},
};

use cluster_proto::NodeId;

use crate::data_dir::private;

/// The format of the data directory. Raised when an older node could not read what this one writes. Formats 1 and 2
/// were never released.
pub const DATA_VERSION: u32 = 3;

/// This marker and the next two keep a node from starting.
pub(crate) const FENCED: &str = "FENCED";
pub(crate) const RESTORING: &str = "RESTORING";
pub(crate) const RECOVERING: &str = "RECOVERING";
/// Marks restored or recovered data from which no node has served yet.
pub(crate) const UNCHECKED: &str = "UNCHECKED";

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has locked the directory.
    #[error(
        "data directory {0} is in use by another process; stop that process, or give this node its own \
         directory"
    )]
    InUse(PathBuf),
    /// A restored or recovered cluster has replaced the directory's cluster.
    #[error(
        "data directory {0} is fenced, because its cluster was restored or recovered without this node, so \
         no node can start from it: move its contents away, start this node empty, and add it to the new \
         cluster with `carillon cluster add` and `carillon cluster promote`"
    )]
    Fenced(PathBuf),
    /// The directory holds a restored copy of a running cluster, and clients and edges would reach it at a member's
    /// address.
    #[error(
        "data directory {dir} holds a restored or recovered cluster, but the old cluster runs with a \
         majority (nodes {nodes}), and this node has the address of one of its voters. Nothing was fenced, \
         and this node does not start. If only this node's disk was lost, move the directory's contents \
         away and start the node empty: the others repair it. To give up what the running cluster has \
         accepted since, stop its nodes and start this one again, or restore into an empty directory with \
         --replace-running-cluster. For a test, restore with --rehearsal at another address"
    )]
    OldClusterRuns {
        /// The data directory.
        dir: PathBuf,
        /// The old voters that responded.
        nodes: String,
    },
    /// A restore or a recovery was interrupted.
    #[error("`carillon {command}` did not finish in data directory {dir}: run it again")]
    Unfinished {
        /// The data directory.
        dir: PathBuf,
        /// `restore` or `recover`.
        command: &'static str,
    },
    /// A newer version wrote the directory.
    #[error(
        "data directory {dir} has format {found}, but this carillon reads only formats up to \
         {DATA_VERSION}; start the newer carillon that wrote it"
    )]
    Newer {
        /// The data directory.
        dir: PathBuf,
        /// The directory's format.
        found: u32,
    },
    /// The directory has a format from before the first release.
    #[error(
        "data directory {dir} has format {found}, which was never released; this carillon reads format \
         {DATA_VERSION}: start with an empty data directory"
    )]
    Older {
        /// The data directory.
        dir: PathBuf,
        /// The directory's format.
        found: u32,
    },
    /// The `VERSION` or `NODE` file does not hold a number.
    #[error(
        "{file} must hold a number, but holds {found:?}: write the correct value back, which is \
         {DATA_VERSION} in VERSION and the node's id (node.id) in NODE"
    )]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The file's contents.
        found: String,
    },
    /// The directory belongs to another node.
    #[error(
        "data directory {dir} belongs to node {found}, not to node {node}; a node must never start with \
         another node's data, so check node.id and the data directory's path"
    )]
    OtherNode {
        /// The data directory.
        dir: PathBuf,
        /// The node that owns the directory.
        found: NodeId,
        /// The node that tried to open the directory.
        node: NodeId,
    },
    /// A file operation failed, for example for lack of permission or space.
    #[error(
        "data directory {dir} cannot be used (failed to {action}: {source}); check that it is writable by \
         this user and not full"
    )]
    Io {
        /// The data directory.
        dir: PathBuf,
        /// The operation that failed.
        action: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// A database cannot be opened.
    #[error("cannot open {what} in {path}: {source}")]
    Database {
        /// Which database, such as "the log" or "the tables".
        what: &'static str,
        /// The database's path.
        path: PathBuf,
        /// The underlying error.
        source: Box<dyn Error + Send + Sync>,
    },
    /// A database has lost or corrupted durable data, and this node cannot rebuild it alone.
    #[error(
        "{what} in {path} cannot be used any more ({reason}): empty the data directory {dir} and start \
         this node again, and the other control nodes repair it. If this is the only control node, restore \
         a backup"
    )]
    Lost {
        /// Which database: "the log" or "the tables".
        what: &'static str,
        /// The database's path.
        path: PathBuf,
        /// The damage that was found.
        reason: String,
        /// The data directory.
        dir: PathBuf,
    },
    /// Raft did not start.
    #[error("cannot start Raft: {0}")]
    Raft(String),
}

/// An open data directory. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct DataDir {
    root: PathBuf,
    /// The directory has no `VERSION` yet, so no node has acknowledged anything from it.
    is_new: bool,
    lock: File,
}

impl DataDir {
    pub(crate) fn open(root: &Path, node: NodeId) -> Result<Self, OpenError> {
        let lock = lock(root)?;
        check_marks(root, None)?;
        Self::locked(root, node, lock)
    }

    /// Like [`Self::open`], for a caller that already holds the [`lock`]. Does not check the markers.
    pub(crate) fn locked(root: &Path, node: NodeId, lock: File) -> Result<Self, OpenError> {
        let open = private::close(root).map_err(failed(root, "restrict its permissions"))?;
        if !open.is_empty() {
            tracing::warn!(
                dir = %root.display(),
                open = open.join(", "),
                "other users of this machine could read the data directory, which holds messages and \
                 signing keys; restricted it to its owner"
            );
        }
        let found = read(root, "VERSION")?;
        let is_new = found.is_none();
        let found = found.unwrap_or(u64::from(DATA_VERSION));
        let dir = root.to_owned();
        let found = u32::try_from(found).unwrap_or(u32::MAX);
        match found.cmp(&DATA_VERSION) {
            Ordering::Equal => {}
            Ordering::Greater => return Err(OpenError::Newer { dir, found }),
            // Formats 1 and 2 were never released. A migration from a released format would go here.
            Ordering::Less => return Err(OpenError::Older { dir, found }),
        }
        let found = NodeId(read_or_write(root, "NODE", node.0)?);
        if found != node {
            return Err(OpenError::OtherNode { dir: root.to_owned(), found, node });
        }
        Ok(Self { root: root.to_owned(), is_new, lock })
    }

    /// Returns a file that keeps the directory locked for as long as it is open.
    pub(crate) fn share_lock(&self) -> Result<File, OpenError> {
        self.lock.try_clone().map_err(failed(&self.root, "lock it"))
    }

    /// Whether missing databases are expected, and may be created.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Writes `VERSION`, once all databases exist. From then on, a missing database means data loss. That also holds
    /// after a power failure, because the directory fsync for `VERSION` covers the databases' names too.
    pub(crate) fn complete(&self) -> Result<(), OpenError> {
        if self.is_new {
            write(&self.root, "VERSION", u64::from(DATA_VERSION))?;
        }
        Ok(())
    }

    /// Builds the error for the lost or corrupt database `what`, in the subdirectory `name`.
    pub(crate) fn lost(&self, what: &'static str, name: &str, reason: impl Display) -> OpenError {
        OpenError::Lost { what, path: self.path(name), reason: reason.to_string(), dir: self.root.clone() }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }
}

/// Creates the directory if necessary, and locks it against other processes until the returned file is closed.
pub(crate) fn lock(root: &Path) -> Result<File, OpenError> {
    private::create_dir(root).map_err(failed(root, "create it"))?;
    let lock = File::create(root.join("LOCK")).map_err(failed(root, "create LOCK"))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(root.to_owned())),
        Err(TryLockError::Error(source)) => Err(failed(root, "lock it")(source)),
    }
}

/// Fails if the directory has a marker that forbids starting, other than `but`.
pub(crate) fn check_marks(root: &Path, but: Option<&str>) -> Result<(), OpenError> {
    let dir = root.to_owned();
    match [FENCED, RESTORING, RECOVERING]
        .into_iter()
        .find(|mark| Some(*mark) != but && root.join(mark).exists())
    {
        None => Ok(()),
        Some(FENCED) => Err(OpenError::Fenced(dir)),
        Some(RESTORING) => Err(OpenError::Unfinished { dir, command: "restore" }),
        Some(_) => Err(OpenError::Unfinished { dir, command: "recover" }),
    }
}

pub(crate) fn failed(root: &Path, action: &'static str) -> impl FnOnce(io::Error) -> OpenError {
    move |source| OpenError::Io { dir: root.to_owned(), action, source }
}

/// Reads the number in a file. If the file does not exist, creates it with `default`.
fn read_or_write(root: &Path, name: &str, default: u64) -> Result<u64, OpenError> {
    if let Some(found) = read(root, name)? {
        return Ok(found);
    }
    write(root, name, default)?;
    Ok(default)
}

/// Reads the number in a file; `None` if the file does not exist.
pub(crate) fn read(root: &Path, name: &str) -> Result<Option<u64>, OpenError> {
    let path = root.join(name);
    match fs::read_to_string(&path) {
        Ok(text) => text.trim().parse().map(Some).map_err(|_| OpenError::Damaged { file: path, found: text }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(OpenError::Io { dir: root.to_owned(), action: "read from it", source }),
    }
}

/// Writes a number to a file, atomically and durably.
pub(crate) fn write(root: &Path, name: &str, value: u64) -> Result<(), OpenError> {
    let io = |source| OpenError::Io { dir: root.to_owned(), action: "write to it", source };
    write_synced(root, name, value).map_err(io)
}

/// Writes and fsyncs a temporary file and then renames it, so that a crash never leaves a partial file.
pub(crate) fn write_synced(root: &Path, name: &str, value: u64) -> io::Result<()> {
    let temporary = root.join(format!("{name}.new"));
    let mut file = File::create(&temporary)?;
    writeln!(file, "{value}")?;
    file.sync_all()?;
    fs::rename(&temporary, root.join(name))?;
    File::open(root)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_use_is_refused_until_it_is_released() {
        let dir = tempfile::tempdir().expect("temp");
        let first = DataDir::open(dir.path(), NodeId(1)).expect("first");
        assert!(matches!(DataDir::open(dir.path(), NodeId(1)), Err(OpenError::InUse(_))));
        drop(first);
        assert!(DataDir::open(dir.path(), NodeId(1)).is_ok());
    }

    #[test]
    fn a_directory_of_a_newer_version_is_refused() {
        let dir = tempfile::tempdir().expect("temp");
        fs::write(dir.path().join("VERSION"), "7\n").expect("write");
        assert!(matches!(DataDir::open(dir.path(), NodeId(1)), Err(OpenError::Newer { found: 7, .. })));
    }

    #[test]
    fn a_directory_of_an_older_version_is_refused_and_says_what_to_do() {
        let dir = tempfile::tempdir().expect("temp");
        fs::write(dir.path().join("VERSION"), "1\n").expect("write");
        let error = DataDir::open(dir.path(), NodeId(1)).expect_err("older");
        assert!(error.to_string().contains("start with an empty data directory"), "{error}");
    }

    #[test]
    fn a_directory_of_another_node_is_refused() {
        let dir = tempfile::tempdir().expect("temp");
        drop(DataDir::open(dir.path(), NodeId(1)).expect("first"));
        let error = DataDir::open(dir.path(), NodeId(2)).expect_err("other node");
        assert!(matches!(error, OpenError::OtherNode { found: NodeId(1), node: NodeId(2), .. }));
    }

    #[test]
    fn a_path_that_is_a_file_is_refused_with_its_name() {
        let file = tempfile::NamedTempFile::new().expect("temp");
        let error = DataDir::open(file.path(), NodeId(1)).expect_err("a file");
        assert!(error.to_string().contains(&file.path().display().to_string()), "{error}");
    }
}
