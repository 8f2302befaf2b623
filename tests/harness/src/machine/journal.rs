//! Determines which data is certain to survive a power loss, and which is not, from the journal that the preloaded
//! library writes. `chaos-tests/sys/src/preload/disk.rs` describes its lines.
//!
//! ext4 and xfs journal changes of names in order, so a power loss undoes exactly those after some moment. That moment
//! is not before the last change that a sync covered: the sync of a file that grew, or of a file or directory whose
//! name or entries had changed.
//!
//! A file is synced up to some length. Overwrites below that length are treated as durable.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use rand::{RngExt, rngs::StdRng};

pub(super) type Inode = u64;
/// The entries of a file system by path. Parents sort before their children.
pub(super) type Names = BTreeMap<PathBuf, Entry>;

/// The file or directory that a path refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) inode: Inode,
    pub(super) is_directory: bool,
}

/// The state of a disk at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub(super) names: Names,
    /// The synced length of each file.
    pub(super) synced: BTreeMap<Inode, u64>,
    /// The number of name changes that the power loss undid.
    pub(super) undone: usize,
}

impl Disk {
    /// Reads the tree below `root`, and treats all of it as synced.
    pub(super) fn as_it_is(root: &Path) -> Result<Self> {
        let mut disk = Self::default();
        walk(root, &mut |path, metadata| {
            let entry = Entry { inode: metadata.ino(), is_directory: metadata.is_dir() };
            disk.names.insert(path.to_owned(), entry);
            disk.synced.insert(entry.inode, metadata.len());
        })?;
        Ok(disk)
    }
}

/// Calls `each` for `path` and everything below it.
pub(super) fn walk(path: &Path, each: &mut impl FnMut(&Path, &fs::Metadata)) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    each(path, &metadata);
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            walk(&entry?.path(), each)?;
        }
    }
    Ok(())
}

#[derive(Clone, Debug)]
enum Change {
    Add(PathBuf, Entry),
    Link(PathBuf, PathBuf),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
}

impl Change {
    /// Returns the paths that the change affects.
    fn paths(&self) -> Vec<&Path> {
        match self {
            Self::Add(path, _) | Self::Remove(path) => vec![path],
            Self::Link(from, to) | Self::Rename(from, to) => vec![from, to],
        }
    }

    fn apply(&self, names: &mut Names) {
        match self {
            Self::Add(path, entry) => {
                names.insert(path.clone(), *entry);
            }
            Self::Link(from, to) => {
                if let Some(entry) = names.get(from).copied() {
                    names.insert(to.clone(), entry);
                }
            }
            Self::Rename(from, to) => {
                let below = names.range(from.clone()..).take_while(|(path, _)| path.starts_with(from));
                let moved: Vec<_> = below.map(|(path, entry)| (path.clone(), *entry)).collect();
                for (path, entry) in moved {
                    names.remove(&path);
                    let below = path.strip_prefix(from).ok().filter(|below| !below.as_os_str().is_empty());
                    names.insert(below.map_or_else(|| to.clone(), |below| to.join(below)), entry);
                }
            }
            Self::Remove(path) => {
                names.remove(path);
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Content {
    synced: u64,
    /// The unsynced writes, each as its journal position and its end offset in the file.
    written: Vec<(u64, u64)>,
    /// Whether a sync has failed. The kernel then marks the pages clean, so no later sync writes them.
    is_lost: bool,
    /// The journal positions at which the inode's name, or one of its directory entries, changed.
    renamed: Vec<u64>,
}

/// Reads a journal incrementally, and tracks which data and names are durable.
#[derive(Debug)]
pub(super) struct Reader {
    /// The number of journal bytes that have been read.
    pub(super) position: u64,
    /// The names before the first of `changes`. `now` holds the names after the last.
    settled: Names,
    now: Names,
    contents: BTreeMap<Inode, Content>,
    /// The name changes that are not in `settled` yet, with their journal positions.
    changes: Vec<(u64, Change)>,
    /// The number of leading `changes` that are durable.
    certain: usize,
}

impl Reader {
    /// Creates a reader for an empty journal, starting from the state `disk`.
    pub(super) fn new(disk: &Disk) -> Self {
        let content =
            |(inode, synced): (&Inode, &u64)| (*inode, Content { synced: *synced, ..Default::default() });
        let contents = disk.synced.iter().map(content).collect();
        let settled = disk.names.clone();
        let now = disk.names.clone();
        Self { position: 0, settled, now, contents, changes: Vec::new(), certain: 0 }
    }

    /// Processes `more`, the journal's text from `position` on.
    pub(super) fn read(&mut self, more: &str) -> Result<()> {
        for line in more.split_inclusive('\n') {
            // The last line is incomplete if the node is still writing it, or was killed meanwhile.
            let Some(complete) = line.strip_suffix('\n') else { break };
            self.take(self.position, complete).with_context(|| format!("the line {complete:?}"))?;
            self.position += line.len() as u64;
        }
        let certain = self.changes.drain(..std::mem::take(&mut self.certain));
        certain.for_each(|(_, change)| change.apply(&mut self.settled));
        Ok(())
    }

    /// Reconciles the state with the actual `names`: a killed node may have made a change without journalling it.
    pub(super) fn complete(&mut self, names: &Names) {
        let position = self.position.saturating_sub(1);
        let known: BTreeSet<_> = self.now.values().map(|entry| entry.inode).collect();
        let gone: Vec<_> = self.now.keys().filter(|path| !names.contains_key(*path)).cloned().collect();
        for (path, entry) in names {
            if !known.contains(&entry.inode) {
                self.contents.remove(&entry.inode);
            }
            if self.now.get(path) != Some(entry) {
                self.change(position, Change::Add(path.clone(), *entry));
            }
        }
        gone.into_iter().rev().for_each(|path| self.change(position, Change::Remove(path)));
    }

    /// Returns the inodes that may exist after a power loss, including removed ones that it could restore.
    pub(super) fn needed(&self) -> BTreeSet<Inode> {
        let added = self.changes.iter().filter_map(|(_, change)| match change {
            Change::Add(_, entry) => Some(entry),
            _ => None,
        });
        self.settled.values().chain(added).map(|entry| entry.inode).collect()
    }

    fn take(&mut self, position: u64, line: &str) -> Result<()> {
        let fields: Vec<&str> = line.split('\t').collect();
        match fields[..] {
            ["file", inode, path] => {
                let entry = Entry { inode: inode.parse()?, is_directory: false };
                self.contents.insert(entry.inode, Content::default());
                self.change(position, Change::Add(normal(path), entry));
            }
            ["directory", inode, path] => {
                let entry = Entry { inode: inode.parse()?, is_directory: true };
                self.contents.insert(entry.inode, Content::default());
                self.change(position, Change::Add(normal(path), entry));
            }
            ["link", from, to] => self.change(position, Change::Link(normal(from), normal(to))),
            ["rename", from, to] => self.change(position, Change::Rename(normal(from), normal(to))),
            ["remove", path] => self.change(position, Change::Remove(normal(path))),
            ["write", inode, end] => self.content(inode)?.written.push((position, end.parse()?)),
            ["truncate", inode, len] => self.truncate(inode, len.parse()?)?,
            ["sync", inode, upto] => self.sync(inode, upto.parse()?)?,
            ["lose", inode, upto] => self.lose(inode, upto.parse()?)?,
            _ => bail!("means nothing"),
        }
        Ok(())
    }

    fn content(&mut self, inode: &str) -> Result<&mut Content> {
        Ok(self.contents.entry(inode.parse()?).or_default())
    }

    fn change(&mut self, position: u64, change: Change) {
        let before = self.touched(&change);
        change.apply(&mut self.now);
        for inode in before.into_iter().chain(self.touched(&change)) {
            self.contents.entry(inode).or_default().renamed.push(position);
        }
        self.changes.push((position, change));
    }

    fn touched(&self, change: &Change) -> Vec<Inode> {
        let with_parents = change.paths().into_iter().flat_map(|path| [Some(path), path.parent()]).flatten();
        with_parents.filter_map(|path| Some(self.now.get(path)?.inode)).collect()
    }

    fn truncate(&mut self, inode: &str, len: u64) -> Result<()> {
        let content = self.content(inode)?;
        content.is_lost &= len > content.synced;
        content.synced = content.synced.min(len);
        content.written.iter_mut().for_each(|(_, end)| *end = len.min(*end));
        Ok(())
    }

    fn sync(&mut self, inode: &str, upto: u64) -> Result<()> {
        let content = self.content(inode)?;
        let done = content.written.iter().filter(|(at, _)| *at < upto);
        let end = done.map(|(_, end)| *end).max();
        content.written.retain(|(at, _)| *at >= upto);
        if !content.is_lost {
            content.synced = content.synced.max(end.unwrap_or(0));
        }
        let renamed = content.renamed.iter().rev().find(|at| **at < upto).map(|at| at + 1);
        // The file system journals the new length after all earlier changes, so those are durable too.
        let safe_upto = if end.is_some() { upto } else { renamed.unwrap_or(0) };
        self.certain = self.certain.max(self.changes.partition_point(|(at, _)| *at < safe_upto));
        Ok(())
    }

    fn lose(&mut self, inode: &str, upto: u64) -> Result<()> {
        let content = self.content(inode)?;
        content.is_lost |= content.written.iter().any(|(at, _)| *at < upto);
        Ok(())
    }

    /// Returns a random state that a power loss could leave at the current position.
    pub(super) fn left(&self, rng: &mut StdRng) -> Disk {
        let mut names = self.settled.clone();
        let kept = rng.random_range(0..=self.changes.len());
        self.changes[..kept].iter().for_each(|(_, change)| change.apply(&mut names));
        let synced = self.contents.iter().map(|(inode, content)| (*inode, content.synced)).collect();
        Disk { names, synced, undone: self.changes.len() - kept }
    }
}

/// Removes repeated slashes.
fn normal(path: &str) -> PathBuf {
    Path::new(path).components().collect()
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn reader(journal: &str) -> Reader {
        let root = Entry { inode: 1, is_directory: true };
        let mut reader = Reader::new(&Disk { names: [(normal("/d"), root)].into(), ..Default::default() });
        reader.read(journal).unwrap();
        reader
    }

    /// Returns the distinct outcomes of a power loss over many seeds, each as paths with their synced lengths.
    fn outcomes(journal: &str) -> Vec<Vec<(String, u64)>> {
        let outcome = |seed| {
            let disk = reader(journal).left(&mut StdRng::seed_from_u64(seed));
            let files = disk.names.iter().filter(|(_, entry)| !entry.is_directory);
            files.map(|(path, entry)| (path.display().to_string(), disk.synced[&entry.inode])).collect()
        };
        let mut all: Vec<_> = (0..50).map(outcome).collect();
        all.sort();
        all.dedup();
        all
    }

    /// Returns the position after the first `lines` lines.
    fn behind(journal: &str, lines: usize) -> usize {
        journal.split_inclusive('\n').take(lines).map(str::len).sum()
    }

    fn named(name: &str, synced: u64) -> Vec<(String, u64)> {
        vec![(name.to_owned(), synced)]
    }

    #[test]
    fn a_file_that_was_never_synced_may_be_gone_and_none_of_its_bytes_is_certain() {
        assert_eq!(outcomes("file\t2\t/d/a\nwrite\t2\t100\n"), [vec![], named("/d/a", 0)]);
    }

    #[test]
    fn a_synced_file_stays_with_what_was_written_before_the_sync_began() {
        let mut journal = "file\t2\t/d//a\nwrite\t2\t100\nwrite\t2\t150\n".to_owned();
        let upto = behind(&journal, 2);
        journal.push_str(&format!("sync\t2\t{upto}\n"));
        assert_eq!(outcomes(&journal), [named("/d/a", 100)]);
    }

    #[test]
    fn a_rename_is_certain_once_its_directory_is_synced() {
        let mut journal = "file\t2\t/d/a.new\nwrite\t2\t9\n".to_owned();
        journal.push_str(&format!("sync\t2\t{}\n", journal.len()));
        journal.push_str("rename\t/d/a.new\t/d/a\n");
        assert_eq!(outcomes(&journal), [named("/d/a", 9), named("/d/a.new", 9)]);
        journal.push_str(&format!("sync\t1\t{}\n", journal.len()));
        assert_eq!(outcomes(&journal), [named("/d/a", 9)]);
    }

    #[test]
    fn a_sync_of_what_did_not_change_makes_no_rename_certain() {
        let mut journal = "file\t2\t/d/a\nfile\t3\t/d/b\n".to_owned();
        journal.push_str(&format!("sync\t1\t{}\n", journal.len()));
        journal.push_str("remove\t/d/b\n");
        journal.push_str(&format!("sync\t2\t{}\n", journal.len()));
        let both = vec![("/d/a".to_owned(), 0), ("/d/b".to_owned(), 0)];
        assert_eq!(outcomes(&journal), [named("/d/a", 0), both]);
    }

    #[test]
    fn what_a_failed_sync_was_for_is_lost_whatever_comes_after_it() {
        let mut journal = "file\t2\t/d/a\nwrite\t2\t100\n".to_owned();
        journal.push_str(&format!("lose\t2\t{}\n", journal.len()));
        journal.push_str("write\t2\t200\n");
        journal.push_str(&format!("sync\t2\t{}\n", journal.len()));
        assert_eq!(outcomes(&journal), [named("/d/a", 0)]);
    }

    #[test]
    fn a_removed_file_is_needed_until_its_removal_is_certain() {
        let mut reader = reader("file\t2\t/d/a\nremove\t/d/a\n");
        assert_eq!(reader.needed(), [1, 2].into());
        reader.read(&format!("sync\t1\t{}\n", reader.position)).unwrap();
        assert_eq!(reader.needed(), [1].into());
    }

    #[test]
    fn a_rename_that_was_not_written_down_becomes_certain_as_any_other() {
        let truly = reader("file\t2\t/d/a\n").now;
        let mut reader = reader("file\t2\t/d/a.new\n");
        reader.complete(&truly);
        reader.read(&format!("sync\t1\t{}\n", reader.position)).unwrap();
        assert_eq!(reader.left(&mut StdRng::seed_from_u64(1)).names, truly);
    }

    #[test]
    fn a_directory_is_renamed_with_what_is_in_it_and_a_line_cut_off_is_left_out() {
        let mut journal = "directory\t2\t/d/x\nfile\t3\t/d/x/a\nrename\t/d/x\t/d/y\n".to_owned();
        journal.push_str(&format!("sync\t1\t{}\n", journal.len()));
        journal.push_str("remove\t/d/y");
        assert_eq!(outcomes(&journal), [named("/d/y/a", 0)]);
    }
}
