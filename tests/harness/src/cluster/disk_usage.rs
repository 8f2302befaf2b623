//! Measures how much disk space a node uses.

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt as _, path::Path};

use super::Node;

impl Node {
    /// Returns the total length of the files in the data directory. Hard links to one file count once.
    pub fn disk_bytes(&self) -> u64 {
        let mut by_inode = BTreeMap::new();
        add_files(&self.data_dir(), &mut by_inode);
        by_inode.values().sum()
    }
}

/// Skips files that the node removes during the walk.
fn add_files(dir: &Path, by_inode: &mut BTreeMap<u64, u64>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(found) if found.is_dir() => add_files(&entry.path(), by_inode),
            Ok(found) => drop(by_inode.insert(found.ino(), found.len())),
            Err(_) => {}
        }
    }
}
