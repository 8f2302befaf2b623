//! The file in which the command line remembers clusters. A *context* is the addresses and credentials of one cluster.
//!
//! The file may hold tokens, so only its owner can read it. Writers take a lock, and replace the file atomically.

use std::{
    collections::BTreeMap,
    env,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{self, Path, PathBuf},
    sync::Once,
    time::UNIX_EPOCH,
};

use net::pki::IdentityDir;
use serde::{Deserialize, Serialize};

use super::{Failure, output::note};
use crate::private_file::{named, write_secret};

/// How to call one cluster. Files are stored by path, so that renewed certificates and tokens take effect.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Context {
    pub api: Vec<String>,
    pub ca: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// An API token, or `@FILE`.
    pub token: Option<String>,
    pub app: Option<String>,
}

/// A context, and what commands have learned about its cluster.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    #[serde(flatten)]
    pub context: Context,
    /// The API addresses of the control nodes.
    #[serde(default)]
    pub members: Vec<String>,
    /// When a command last asked for `members`.
    #[serde(default)]
    pub refreshed_at_ms: u64,
    /// The identity directories of the cluster's control nodes on this machine, each with an operator certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    identity_dirs: Vec<PathBuf>,
}

/// The content of the file.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Contexts {
    pub current: Option<String>,
    /// When `current` was chosen.
    pub chosen_at_ms: u64,
    #[serde(rename = "contexts")]
    pub entries: BTreeMap<String, Entry>,
}

/// How the context of a new node relates to those that are stored. Any context becomes current if it is the only one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// It replaces the operator's context for the same CA, and becomes the current one.
    Current,
    /// It replaces the operator's context for the same CA, but is not chosen, because the cluster may be a rehearsal.
    Unchosen,
    /// It is stored beside all others, and is not chosen, because the cluster may become a copy of one of theirs.
    Separate,
}

/// Saves the context of a new node, and returns its name.
pub(super) fn remember(name_hint: &str, context: Context, placement: Placement) -> Result<String, Failure> {
    let entry = Entry::new(context)?;
    Contexts::update(|contexts| Ok(contexts.add_node(name_hint, entry, placement)))
}

/// Returns the path of the file, unless contexts are turned off.
fn file() -> Option<PathBuf> {
    if let Some(path) = env::var_os("CARILLON_CONTEXTS") {
        // An empty path has no absolute form.
        return path::absolute(path).ok();
    }
    let configured = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let dir = configured.or_else(|| Some(env::home_dir()?.join(".config")))?;
    let sudo_user = env::var("SUDO_UID").ok().and_then(|id| id.parse::<u32>().ok());
    let sudo_user = sudo_user.filter(|id| *id != 0 && rustix::process::geteuid().is_root());
    Some(own_config_dir(dir, sudo_user).join("carillon/contexts.toml"))
}

/// `sudo -E` keeps the user's `HOME`. A file that root wrote there would make all of that user's commands fail.
fn own_config_dir(dir: PathBuf, sudo_user: Option<u32>) -> PathBuf {
    let owner = dir.ancestors().find_map(|dir| dir.metadata().ok()).map(|found| found.uid());
    if sudo_user.is_some() && owner == sudo_user { PathBuf::from("/root/.config") } else { dir }
}

pub(super) fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

impl Entry {
    /// Makes the paths of `context` absolute, so that it works in every directory.
    pub(super) fn new(mut context: Context) -> io::Result<Self> {
        for file in [&mut context.ca, &mut context.cert, &mut context.key].into_iter().flatten() {
            *file = path::absolute(file.as_path())?;
        }
        if let Some(file) = context.token.as_deref().and_then(|token| token.strip_prefix('@')) {
            context.token = Some(format!("@{}", path::absolute(file)?.display()));
        }
        Ok(Self { context, members: Vec::new(), refreshed_at_ms: 0, identity_dirs: Vec::new() })
    }

    /// Switches to the files of another node on this machine if the context's own were deleted.
    fn replace_lost_files(&mut self) {
        if self.context.cert.as_ref().is_some_and(|cert| !cert.exists()) {
            self.use_remaining_node();
        }
    }

    fn use_remaining_node(&mut self) {
        let mut operators = self.identity_dirs.iter().map(|dir| IdentityDir::new(dir).operator());
        if let Some(files) = operators.find(|files| files.cert.exists()) {
            self.context.ca = Some(files.ca);
            self.context.cert = Some(files.cert);
            self.context.key = Some(files.key);
        }
    }

    /// Returns the addresses that were given, followed by those that commands or this machine's node have learned.
    pub(super) fn addresses(&self) -> Vec<String> {
        static WARNING: Once = Once::new();
        let identity_dir = self.context.cert.as_deref().and_then(Path::parent);
        let from_node = identity_dir
            .map_or(Ok(Vec::new()), crate::node::stored_control_apis)
            .inspect_err(|error| WARNING.call_once(|| note(&format!("warning: {error}"))))
            .unwrap_or_default();
        let mut addresses = self.context.api.clone();
        for member in self.members.iter().chain(&from_node) {
            if !addresses.contains(member) {
                addresses.push(member.clone());
            }
        }
        addresses
    }
}

impl Contexts {
    pub(super) fn load() -> Result<Self, Failure> {
        file().map_or_else(|| Ok(Self::default()), |path| Self::read(&path))
    }

    /// Applies a change to the file. Nothing is written if the change fails.
    pub(super) fn update<T>(change: impl FnOnce(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        let off = "contexts are off, because CARILLON_CONTEXTS is empty or there is no home directory: set \
                   CARILLON_CONTEXTS to a file";
        Self::update_at(&file().ok_or_else(|| Failure::Refused(off.to_owned()))?, change)
    }

    pub(super) fn get(&self, name: &str) -> Result<&Entry, Failure> {
        self.entries.get(name).ok_or_else(|| {
            Failure::Refused(format!(
                "there is no context {name:?}: `carillon context list` lists the contexts"
            ))
        })
    }

    pub(super) fn choose(&mut self, name: Option<String>) {
        self.current = name;
        self.chosen_at_ms = now_ms();
    }

    /// Stores the context of a new node on this machine, and returns its name.
    fn add_node(&mut self, name_hint: &str, mut entry: Entry, placement: Placement) -> String {
        let dir = entry.context.cert.as_deref().and_then(Path::parent).map(Path::to_owned);
        // The directory may have belonged to another cluster before.
        for other in self.entries.values_mut() {
            other.identity_dirs.retain(|known| known.exists() && Some(known) != dir.as_ref());
            if other.context.cert == entry.context.cert {
                other.use_remaining_node();
            }
        }
        let name = match placement {
            Placement::Current | Placement::Unchosen => self.name_for(name_hint, &entry.context),
            Placement::Separate => self.separate_name(name_hint, &entry.context),
        };
        entry.identity_dirs = self.entries.remove(&name).map(|old| old.identity_dirs).unwrap_or_default();
        entry.identity_dirs.extend(dir);
        self.entries.insert(name.clone(), entry);
        if placement == Placement::Current || self.entries.len() == 1 {
            self.choose(Some(name.clone()));
        }
        name
    }

    fn read(path: &Path) -> Result<Self, Failure> {
        // This includes a home directory that belongs to another user.
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = carillon_text::read(path).map_err(|error| named(path, &error))?;
        let mut contexts = toml::from_str::<Self>(&text).map_err(|error| {
            // The parser's own message quotes the line, which may hold a token.
            let offset = error.span().map_or(0, |span| span.start);
            let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
            Failure::Refused(format!(
                "{} is invalid at line {line}: correct or delete the file",
                path.display()
            ))
        })?;
        contexts.entries.values_mut().for_each(Entry::replace_lost_files);
        Ok(contexts)
    }

    fn update_at<T>(path: &Path, change: impl FnOnce(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        // The new file must replace neither a symbolic link nor a device such as /dev/null.
        let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        if path.exists() && !path.is_file() {
            let why = format!("{} is not a regular file: set CARILLON_CONTEXTS to one", path.display());
            return Err(Failure::Refused(why));
        }
        let _lock = lock(path).map_err(|error| named(path, &error))?;
        let mut contexts = Self::read(path)?;
        let result = change(&mut contexts)?;
        let text = toml::to_string(&contexts).map_err(|error| named(path, &io::Error::other(error)))?;
        write_secret(path, text.trim_end())?;
        Ok(result)
    }

    /// Returns the name of the operator's context for the same CA, or else an unused name.
    fn name_for(&self, hint: &str, context: &Context) -> String {
        let authority = |context: &Context| fs::read(context.ca.as_ref()?).ok();
        let own = authority(context);
        let is_same = |other: &Context| own.is_some() && other.token.is_none() && authority(other) == own;
        if let Some((name, _)) = self.entries.iter().find(|(_, entry)| is_same(&entry.context)) {
            return name.clone();
        }
        self.unused_name(hint)
    }

    /// Returns the name of the context that already has the same certificate file, or else an unused name.
    fn separate_name(&self, hint: &str, context: &Context) -> String {
        match self.entries.iter().find(|(_, entry)| entry.context.cert == context.cert) {
            Some((name, _)) => name.clone(),
            None => self.unused_name(if self.entries.is_empty() { hint } else { "restored" }),
        }
    }

    fn unused_name(&self, hint: &str) -> String {
        let (mut name, mut number) = (hint.to_owned(), 1);
        while self.entries.contains_key(&name) {
            number += 1;
            name = format!("{hint}-{number}");
        }
        name
    }
}

/// Creates the file's directory, and excludes other writers until the result is dropped.
fn lock(path: &Path) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    let lock = File::options().create(true).append(true).open(path.with_added_extension("lock"))?;
    lock.lock()?;
    Ok(lock)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_changes_are_all_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = &dir.path().join("new/contexts.toml");
        std::thread::scope(|scope| {
            for name in ["10.0.0.1", "b", "c", "d"] {
                let entry = Entry::new(Context::default()).unwrap();
                scope.spawn(move || {
                    Contexts::update_at(path, |all| Ok(all.entries.insert(name.into(), entry))).unwrap()
                });
            }
        });
        assert_eq!(Contexts::read(path).unwrap().entries.len(), 4);
    }

    #[test]
    fn a_change_follows_a_link_and_replaces_only_a_regular_file() {
        let dir = tempfile::tempdir().unwrap();
        let [file, link] = ["file", "link"].map(|name| dir.path().join(name));
        fs::write(&file, "\u{feff}current = 'a'\rchosen_at_ms = 1\r").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        assert_eq!(Contexts::update_at(&link, |all| Ok(all.current.take())).unwrap().as_deref(), Some("a"));
        assert!(link.is_symlink() && Contexts::read(&file).unwrap().current.is_none());
        let error = Contexts::update_at(dir.path(), |_| Ok(())).unwrap_err().to_string();
        assert!(error.contains("not a regular file"), "{error}");
    }

    #[test]
    fn root_keeps_its_contexts_out_of_the_home_of_the_user_who_ran_sudo() {
        let home = tempfile::tempdir().unwrap();
        let (dir, owner) = (home.path().join(".config"), home.path().metadata().unwrap().uid());
        assert_eq!(own_config_dir(dir.clone(), Some(owner)), Path::new("/root/.config"));
        for sudo_user in [None, Some(owner + 1)] {
            assert_eq!(own_config_dir(dir.clone(), sudo_user), dir);
        }
    }

    #[test]
    fn a_broken_file_is_neither_quoted_nor_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let (path, text) = (dir.path().join("contexts.toml"), "[contexts.a]\ntoken = hunter2");
        fs::write(&path, text).unwrap();
        let error = Contexts::update_at(&path, |_| Ok(())).unwrap_err().to_string();
        assert!(error.contains("line 2") && !error.contains("hunter2"), "{error}");
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
    }

    #[test]
    fn a_context_whose_node_is_deleted_uses_another_node_of_the_same_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contexts.toml");
        for (node, authority) in [("a", "first"), ("b", "first"), ("c", "first"), ("a", "second")] {
            fs::create_dir_all(dir.path().join(node)).unwrap();
            let files = IdentityDir::new(dir.path().join(node)).operator();
            fs::write(&files.ca, authority).unwrap();
            fs::write(&files.cert, "").unwrap();
            let context = Context { ca: Some(files.ca), cert: Some(files.cert), ..Context::default() };
            let entry = Entry::new(context).unwrap();
            Contexts::update_at(&path, |all| Ok(all.add_node("north", entry, Placement::Current))).unwrap();
        }
        fs::remove_dir_all(dir.path().join("c")).unwrap();
        let contexts = Contexts::read(&path).unwrap();
        assert_eq!(contexts.entries["north"].context.key, Some(dir.path().join("b/operator.key")));
    }

    #[test]
    fn a_restored_cluster_neither_replaces_nor_displaces_the_context_of_production() {
        let dir = tempfile::tempdir().unwrap();
        let mut contexts = Contexts::default();
        let mut add = |node: &str, authority: &str, placement| {
            fs::create_dir_all(dir.path().join(node)).unwrap();
            let files = IdentityDir::new(dir.path().join(node)).operator();
            fs::write(&files.ca, authority).unwrap();
            fs::write(&files.cert, "").unwrap();
            let context = Context { ca: Some(files.ca), cert: Some(files.cert), ..Context::default() };
            contexts.add_node("north", Entry::new(context).unwrap(), placement)
        };
        assert_eq!(add("a", "production", Placement::Separate), "north");
        assert_eq!(add("b", "production", Placement::Current), "north");
        for _ in 0..2 {
            assert_eq!(add("c", "production", Placement::Separate), "restored");
        }
        // The directory of a removed production node is used again.
        assert_eq!(add("b", "rehearsal", Placement::Separate), "restored-2");
        assert_eq!(add("d", "rehearsal", Placement::Unchosen), "restored-2");
        assert_eq!(contexts.current.as_deref(), Some("north"));
        assert_eq!(contexts.entries["north"].context.cert, Some(dir.path().join("a/operator.pem")));
    }

    #[test]
    fn a_cluster_keeps_its_name_and_another_cluster_does_not_take_it() {
        let dir = tempfile::tempdir().unwrap();
        let context = |file: &str, authority: &str| {
            fs::write(dir.path().join(file), authority).unwrap();
            Context { ca: Some(dir.path().join(file)), ..Context::default() }
        };
        let mut contexts = Contexts::default();
        contexts.entries.insert("north".into(), Entry::new(context("a", "first")).unwrap());
        assert_eq!(contexts.name_for("south", &context("b", "first")), "north");
        assert_eq!(contexts.name_for("north", &context("c", "second")), "north-2");
    }
}
