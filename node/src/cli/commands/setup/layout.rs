//! Where the files of a new node are, and who owns them.

use std::{
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::{PermissionsExt as _, chown},
    panic,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use anyhow::{Context as _, Result, ensure};
use net::pki::IdentityDir;
use rustix::{
    process::{Gid, Uid, geteuid},
    thread::{set_thread_gid, set_thread_groups, set_thread_uid},
};

use crate::private_file::{PrivateFile, named};

/// The user that the package creates, and that its unit runs the node as.
pub(super) const SERVICE_USER: &str = "carillon";

/// The directories of a node. All paths are absolute and valid UTF-8.
#[derive(Debug)]
pub(super) struct Layout {
    /// The configuration and the root CA. The service user cannot write here.
    pub config_dir: PathBuf,
    /// The node's keys and certificates, which the node renews.
    pub identity_dir: PathBuf,
    pub data_dir: PathBuf,
    /// The ids of [`SERVICE_USER`] and its group. With `--dir`, everything belongs to the caller.
    owner: Option<(u32, u32)>,
}

impl Layout {
    /// Returns the layout for `--dir`, or else the layout of the package.
    pub(super) fn new(dir: Option<&Path>) -> Result<Self> {
        let Some(dir) = dir else { return Self::system() };
        let dir: PathBuf = std::path::absolute(dir)?.components().collect();
        ensure!(dir.to_str().is_some(), "the path {} is not UTF-8: choose another --dir", dir.display());
        Ok(Self { identity_dir: dir.join("tls"), data_dir: dir.join("data"), config_dir: dir, owner: None })
    }

    fn system() -> Result<Self> {
        ensure!(
            geteuid().is_root(),
            "only root can write to /etc/carillon: use sudo, or keep everything in one directory with --dir DIR"
        );
        let owner = service_id("-u").zip(service_id("-g"));
        ensure!(
            owner.is_some(),
            "the user {SERVICE_USER} does not exist: install the package, or keep everything in one directory with \
             --dir DIR"
        );
        Ok(Self {
            config_dir: "/etc/carillon".into(),
            identity_dir: "/var/lib/carillon-tls".into(),
            data_dir: "/var/lib/carillon".into(),
            owner,
        })
    }

    pub(super) fn is_system(&self) -> bool {
        self.owner.is_some()
    }

    pub(super) fn config(&self) -> PathBuf {
        self.config_dir.join("carillon.toml")
    }

    /// The root CA with its key, on the first machine only.
    pub(super) fn root_dir(&self) -> PathBuf {
        self.config_dir.join("ca")
    }

    /// A copy of the CA's certificate that every user can read.
    pub(super) fn public_ca(&self) -> PathBuf {
        self.config_dir.join("ca.pem")
    }

    pub(super) fn metrics_token(&self) -> PathBuf {
        self.config_dir.join("metrics.token")
    }

    pub(super) fn identity(&self) -> IdentityDir {
        IdentityDir::new(self.identity_dir.clone())
    }

    /// Creates the directories that the node writes to.
    pub(super) fn create_node_dirs(&self) -> io::Result<()> {
        let (user, group) = self.owner.unzip();
        for dir in [&self.identity_dir, &self.data_dir] {
            fs::create_dir_all(dir)
                .and_then(|()| fs::set_permissions(dir, Permissions::from_mode(0o700)))
                .and_then(|()| chown(dir, user, group))
                .map_err(|error| named(dir, &error))?;
        }
        Ok(())
    }

    /// Lets the node, and nobody else, read one of the caller's files.
    pub(super) fn share_with_node(&self, path: &Path) -> io::Result<()> {
        let Some((_, group)) = self.owner else { return Ok(()) };
        chown(path, None, Some(group))
            .and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o640)))
            .map_err(|error| named(path, &error))
    }

    /// Runs `work` on a thread with the node's rights, so that the files which it creates belong to the node.
    pub(super) fn as_node<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let Some((user, group)) = self.owner else { return work() };
        let switch_and_work = move || {
            set_thread_groups(&[])
                .and_then(|()| set_thread_gid(Gid::from_raw(group)))
                .and_then(|()| set_thread_uid(Uid::from_raw(user)))
                .with_context(|| format!("cannot switch to the user {SERVICE_USER}"))?;
            work()
        };
        thread::scope(|scope| scope.spawn(switch_and_work).join())
            .unwrap_or_else(|cause| panic::resume_unwind(cause))
    }
}

/// Atomically writes a file that every user can read, whatever the umask.
pub(super) fn write_public(path: &Path, text: &str) -> io::Result<()> {
    let mut file = PrivateFile::create(path)?;
    file.write_all(text.as_bytes())?;
    file.finish()?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}

/// Asks `id`, which also knows the users that are not in /etc/passwd.
fn service_id(option: &str) -> Option<u32> {
    let output = Command::new("id").args([option, SERVICE_USER]).output().ok()?;
    String::from_utf8_lossy(&output.stdout).trim().parse().ok()
}
