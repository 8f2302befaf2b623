//! Rewrites a data directory to the state that a power loss leaves.
//!
//! The seed picks a state that ext4 or xfs could leave:
//!
//! - Synced data survives. The rest is missing, or wholly or partly zeroed.
//! - Creations, renames and removals are undone from some moment after the last synced one.
//! - The data of a failed sync is lost, even if a later sync succeeded.
//! - Surviving files keep their inode and birth time.

use std::{
    collections::BTreeMap,
    fmt, fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use rand::{RngExt, rngs::StdRng};

use super::journal::{Disk, Inode, walk};

const PAGE: usize = 4_096;

/// The effect of a power loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// The number of files that had unsynced data.
    pub files: usize,
    /// The number of unsynced bytes, some of which may have survived.
    pub bytes: u64,
    /// The number of creations, renames and removals that were undone.
    pub names: usize,
}

impl Loss {
    /// Returns the sum of two losses.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            files: self.files + other.files,
            bytes: self.bytes + other.bytes,
            names: self.names + other.names,
        }
    }

    /// Whether there was nothing to lose.
    pub fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} bytes of {} files were not synced, {} changes of names were undone",
            self.bytes, self.files, self.names
        )
    }
}

/// Replaces `data` with the state `left`. `removed` holds the files that the node had removed, and is emptied.
pub(super) fn rebuild(data: &Path, removed: &Path, left: &Disk, rng: &mut StdRng) -> Result<Loss> {
    let sources = sources(&[data, removed])?;
    let after = data.with_extension("after");
    let mut placed: BTreeMap<Inode, PathBuf> = BTreeMap::new();
    let mut loss = Loss { names: left.undone, ..Loss::default() };
    for (path, entry) in &left.names {
        let target = after.join(path.strip_prefix(data).context("a file outside of the data directory")?);
        let source = sources.get(&entry.inode);
        if entry.is_directory {
            fs::create_dir(&target)?;
            // The inode of a removed directory may have been reused for a file.
            if let Some(source) = source.filter(|source| source.is_dir()) {
                fs::set_permissions(&target, fs::metadata(source)?.permissions())?;
            }
        } else if let Some(same) = placed.get(&entry.inode) {
            fs::hard_link(same, target)?;
        } else {
            let source = source.with_context(|| format!("nothing is left of {}", path.display()))?;
            let synced = left.synced.get(&entry.inode).copied().unwrap_or(0);
            let at_risk = fs::metadata(source)?.len().saturating_sub(synced);
            // A hard link keeps the inode, by which a node tells the original file from a copy.
            fs::hard_link(source, &target)?;
            if at_risk > 0 {
                fs::write(&target, torn(fs::read(source)?, usize::try_from(synced)?, rng))?;
                (loss.files, loss.bytes) = (loss.files + 1, loss.bytes + at_risk);
            }
            placed.insert(entry.inode, target);
        }
    }
    fs::remove_dir_all(data)?;
    fs::rename(after, data)?;
    fs::remove_dir_all(removed)?;
    fs::create_dir(removed)?;
    Ok(loss)
}

/// Returns the current path of each inode below `roots`.
fn sources(roots: &[&Path]) -> Result<BTreeMap<Inode, PathBuf>> {
    let mut found = BTreeMap::new();
    for root in roots {
        walk(root, &mut |path, metadata| drop(found.insert(metadata.ino(), path.to_owned())))?;
    }
    Ok(found)
}

/// Keeps the synced bytes of a file. The rest is truncated, zeroed, or zeroed in random pages.
fn torn(mut bytes: Vec<u8>, synced: usize, rng: &mut StdRng) -> Vec<u8> {
    match rng.random_range(0..3) {
        0 => bytes.truncate(synced),
        1 => bytes[synced..].fill(0),
        _ => {
            let mut from = synced;
            while from < bytes.len() {
                let upto = bytes.len().min((from / PAGE + 1) * PAGE);
                if rng.random() {
                    bytes[from..upto].fill(0);
                }
                from = upto;
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn what_was_synced_stays_and_the_rest_is_gone_or_zeroes_or_there_by_pages() {
        let (synced, len) = (100, 3 * PAGE);
        let mut seen = [false; 3];
        for seed in 0..100 {
            let left = torn(vec![7; len], synced, &mut StdRng::seed_from_u64(seed));
            assert!(left[..synced].iter().all(|byte| *byte == 7));
            let pages = [&left[synced..left.len().min(PAGE)], left.get(PAGE..).unwrap_or_default()];
            assert!(pages[0].iter().all(|byte| *byte == pages[0][0]), "a page is there or not");
            let kept = left[synced..].iter().filter(|byte| **byte == 7).count();
            match (left.len(), kept) {
                (100, 0) => seen[0] = true,
                (_, 0) => seen[1] = true,
                _ => seen[2] = true,
            }
        }
        assert_eq!(seen, [true; 3]);
    }

    #[test]
    fn a_removed_file_comes_back_and_a_renamed_one_gets_its_old_name() {
        let dir = std::env::temp_dir().join(format!("carillon-power-{}", std::process::id()));
        let (data, removed) = (dir.join("data"), dir.join("removed"));
        fs::create_dir_all(data.join("log")).unwrap();
        fs::create_dir(&removed).unwrap();
        fs::write(data.join("log/old"), "old").unwrap();
        fs::write(data.join("VERSION"), "3").unwrap();
        let before = Disk::as_it_is(&data).unwrap();
        let inode = fs::metadata(data.join("log/old")).unwrap().ino();
        fs::rename(data.join("log/old"), removed.join(inode.to_string())).unwrap();
        fs::rename(data.join("VERSION"), data.join("other")).unwrap();

        let loss = rebuild(&data, &removed, &before, &mut StdRng::seed_from_u64(1)).unwrap();
        assert!(loss.is_nothing(), "{loss}");
        assert_eq!(fs::read(data.join("log/old")).unwrap(), b"old");
        assert_eq!(fs::metadata(data.join("log/old")).unwrap().ino(), inode);
        assert_eq!(fs::read(data.join("VERSION")).unwrap(), b"3");
        assert!(!data.join("other").exists() && fs::read_dir(&removed).unwrap().next().is_none());
        fs::remove_dir_all(dir).unwrap();
    }
}
