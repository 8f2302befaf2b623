//! Makes `setup` and `join` repeatable after an interruption, and takes their changes back after a refusal.
//!
//! A marker file that names the command is written first and removed last. While the marker exists, the same command
//! continues with the files that it finds. Without the marker, such files belong to a node and are never touched.

use std::{
    fs::{self, File},
    io, iter,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};

use super::{
    layout::{Layout, write_public},
    service,
};
use crate::{
    config::{Config, Purpose},
    private_file::{named, write_secret},
};

const MARKER_FILE: &str = "setup.unfinished";
const DRAFT_FILE: &str = "carillon.toml.new";
const REPLACED_FILE: &str = "carillon.toml.old";

/// The changes of one command to this machine. Dropping it before [`Self::keep`] removes what this run has created.
#[derive(Debug)]
pub(super) struct Installation<'a> {
    layout: &'a Layout,
    is_resumed: bool,
    /// Removed in reverse order.
    undo: Vec<Created>,
    /// Keeps a second command out of the directory.
    _lock: File,
}

#[derive(Debug)]
enum Created {
    File(PathBuf),
    EmptyDir(PathBuf),
    Tree(PathBuf),
    /// For a directory that existed without files, and may be a mount point.
    FilesIn(PathBuf),
}

impl<'a> Installation<'a> {
    /// Begins or resumes the command that `command` describes.
    pub(super) fn begin(layout: &'a Layout, command: &str) -> Result<Self> {
        let dir = &layout.config_dir;
        let missing = dir.ancestors().take_while(|dir| !dir.exists());
        let mut undo: Vec<_> = missing.map(|dir| Created::EmptyDir(dir.to_owned())).collect();
        undo.reverse();
        let unusable = |error: io::Error| {
            anyhow!(
                "cannot write to {} ({error}): correct its permissions, or choose another --dir",
                dir.display()
            )
        };
        let lock = fs::create_dir_all(dir).and_then(|()| File::open(dir)).map_err(unusable)?;
        if layout.is_system() && !undo.is_empty() {
            lock.set_permissions(fs::Permissions::from_mode(0o755))?;
        }
        ensure!(
            !matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)),
            "another `carillon setup` or `carillon join` is using {}: wait until that command has finished",
            dir.display()
        );
        let marker = dir.join(MARKER_FILE);
        let mut this = Self { layout, is_resumed: marker.exists(), undo, _lock: lock };
        if this.is_resumed {
            check_same_command(layout, &marker, command)?;
        } else {
            check_unused(layout)?;
            // Before the marker is written, because a repeated command takes all files for its own.
            check_empty(&layout.identity_dir)?;
            check_empty(&layout.data_dir)?;
            this.track_file(&marker);
            write_public(&marker, command).map_err(unusable)?;
        }
        this.track_dir(&layout.identity_dir)?;
        this.track_dir(&layout.data_dir)?;
        layout.create_node_dirs()?;
        Ok(this)
    }

    /// Returns the node's id if an interrupted run has already reached [`Self::commit`].
    pub(super) fn committed_id(&self) -> Option<u64> {
        load(&self.layout.config()).filter(|config| config.tls.renew).map(|config| config.node.id)
    }

    /// Checks that a directory which the command will fill has no files yet, and empties it again after a refusal.
    pub(super) fn track_dir(&mut self, dir: &Path) -> Result<()> {
        if self.is_resumed {
            return Ok(());
        }
        check_empty(dir)?;
        let undo = if dir.exists() { Created::FilesIn } else { Created::Tree };
        self.undo.push(undo(dir.to_owned()));
        Ok(())
    }

    fn track_file(&mut self, path: &Path) {
        if !self.is_resumed && !path.exists() {
            self.undo.push(Created::File(path.to_owned()));
        }
    }

    /// Writes the configuration under a temporary name, with the metrics token unless one exists, and validates it.
    pub(super) fn draft(&mut self, text: &str) -> Result<Config> {
        let token = self.layout.metrics_token();
        let draft = self.layout.config_dir.join(DRAFT_FILE);
        self.track_file(&token);
        self.track_file(&draft);
        if !token.exists() {
            write_secret(&token, &format!("{:032x}", rand::random::<u128>()))?;
        }
        self.layout.share_with_node(&token)?;
        write_public(&draft, text)?;
        Ok(Config::load(Some(&draft), iter::empty(), Purpose::Run)?)
    }

    /// From now on a failure leaves all files in place, so that the command can be repeated.
    pub(super) fn keep(&mut self) {
        self.is_resumed = true;
        self.undo.clear();
    }

    /// Puts the drafted configuration in place, after which the node can be started.
    pub(super) fn commit(&mut self) -> Result<()> {
        self.keep();
        let dir = &self.layout.config_dir;
        let config = self.layout.config();
        let ca = self.layout.as_node(|| Ok(fs::read_to_string(self.layout.identity().node().ca)?))?;
        write_public(&self.layout.public_ca(), &ca)?;
        if config.exists() && self.committed_id().is_none() {
            fs::copy(&config, dir.join(REPLACED_FILE)).context("cannot save the previous configuration")?;
        }
        fs::rename(dir.join(DRAFT_FILE), &config).map_err(|error| named(&config, &error))?;
        Ok(File::open(dir)?.sync_all()?)
    }

    /// Removes the marker. Call this last, when the result has been printed.
    pub(super) fn finish(self) -> io::Result<()> {
        fs::remove_file(self.layout.config_dir.join(MARKER_FILE))
    }
}

impl Drop for Installation<'_> {
    fn drop(&mut self) {
        for step in self.undo.iter().rev() {
            let removed = match step {
                Created::File(path) => fs::remove_file(path),
                Created::EmptyDir(dir) => fs::remove_dir(dir),
                Created::Tree(dir) => fs::remove_dir_all(dir),
                Created::FilesIn(dir) => remove_files(self.layout, dir),
            };
            // Stopping here keeps the marker, so the command can still be repeated.
            if removed.is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
                return;
            }
        }
    }
}

/// Root does not remove files from the node's directories, where the node's user could replace a directory with a link.
fn remove_files(layout: &Layout, dir: &Path) -> io::Result<()> {
    let files = files_in(dir)?;
    let remove = || files.iter().try_for_each(fs::remove_file);
    if dir.starts_with(&layout.config_dir) {
        return remove();
    }
    layout.as_node(|| Ok(remove()?)).map_err(io::Error::other)
}

fn check_same_command(layout: &Layout, marker: &Path, command: &str) -> Result<()> {
    let earlier = fs::read_to_string(marker).map_err(|error| named(marker, &error))?;
    ensure!(
        earlier == command,
        "{earlier} was interrupted on this machine: repeat that command, or start again by stopping the node and \
         deleting {}, {}",
        marker.display(),
        node_files(layout)
    );
    Ok(())
}

/// Refuses a machine that has a node. Only the package's configuration, with which no node can start, may be replaced.
fn check_unused(layout: &Layout) -> Result<()> {
    let path = layout.config();
    let has_certificate = |config: &Config| config.tls.cert.as_deref().is_some_and(Path::exists);
    match load(&path) {
        Some(config) if config.tls.renew || has_certificate(&config) => bail!(
            "this machine is already a member of a cluster, as node {id}, and needs no further setup: `{}` starts \
             the node and `carillon join-token create` prints a join command; to start over, run `carillon cluster \
             remove {id}` if there are other nodes, stop the node and delete {}",
            service::start_command(layout),
            node_files(layout),
            id = config.node_id().0,
        ),
        Some(config) if layout.is_system() && config.cluster == Config::default().cluster => {}
        _ => check_absent(&path)?,
    }
    check_absent(&layout.public_ca())
}

fn check_empty(dir: &Path) -> Result<()> {
    ensure!(
        files_in(dir)?.is_empty(),
        "{} already has files, which may belong to another node or cluster: move them away, or choose another --dir",
        dir.display()
    );
    Ok(())
}

fn check_absent(path: &Path) -> Result<()> {
    ensure!(
        !path.exists(),
        "{} would be overwritten: move that file away, or choose another --dir",
        path.display()
    );
    Ok(())
}

/// Lists what makes a machine a node. The root CA is not part of that.
fn node_files(layout: &Layout) -> String {
    let [config, ca, identity, data] =
        [&layout.config(), &layout.public_ca(), &layout.identity_dir, &layout.data_dir]
            .map(|path| path.display().to_string());
    format!("{config}, {ca}, {identity} and {data}")
}

fn load(path: &Path) -> Option<Config> {
    Config::load(Some(path), iter::empty(), Purpose::Print).ok()
}

/// Returns everything below `dir` except directories and `lost+found`, without following links.
fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    if !dir.exists() {
        return Ok(files);
    }
    for entry in fs::read_dir(dir).map_err(|error| named(dir, &error))? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            files.push(entry.path());
        } else if entry.file_name() != "lost+found" {
            files.extend(files_in(&entry.path())?);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(layout: &Layout, command: &str) -> String {
        Installation::begin(layout, command).unwrap_err().to_string()
    }

    #[test]
    fn a_refused_command_removes_what_it_created() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(Some(&dir.path().join("a/b"))).unwrap();
        let installation = Installation::begin(&layout, "setup").unwrap();
        fs::write(layout.identity_dir.join("node.key"), "").unwrap();
        drop(installation);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn existing_files_are_neither_used_nor_removed() {
        for name in ["carillon.toml", "ca.pem", "data/log/1", "tls/node.key"] {
            let dir = tempfile::tempdir().unwrap();
            let file = dir.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "").unwrap();
            assert!(refusal(&Layout::new(Some(dir.path())).unwrap(), "setup").contains("away"), "{name}");
            assert_eq!(files_in(dir.path()).unwrap(), [file]);
        }
    }

    #[test]
    fn only_the_interrupted_command_continues_and_its_keys_survive_a_refusal() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(Some(dir.path())).unwrap();
        Installation::begin(&layout, "join").unwrap().keep();
        let key = layout.identity_dir.join("node.key");
        fs::write(&key, "").unwrap();
        assert!(refusal(&layout, "setup").starts_with("join was interrupted"));
        drop(Installation::begin(&layout, "join").unwrap());
        assert!(key.exists());
    }

    #[test]
    fn a_second_command_is_refused_while_the_first_runs() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(Some(dir.path())).unwrap();
        let _first = Installation::begin(&layout, "setup").unwrap();
        assert!(refusal(&layout, "setup").contains("wait until"));
    }
}
