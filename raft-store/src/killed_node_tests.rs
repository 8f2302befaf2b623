//! Tests that the data directories of killed nodes of earlier releases replay to their recorded digests.
//!
//! They are opened without a cluster and without a clock, so nothing in them expires.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use openraft::EntryPayload;
use tables::{EntryPosition, TablesOptions};
use tempfile::TempDir;

use crate::{CommandBatch, log::db::LogDb, type_config::Entry};

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/harness/released");

/// An unpacked data directory, with its last applied index and the digest at that index.
struct Killed {
    dir: TempDir,
    applied: u64,
    digest: String,
}

impl Killed {
    fn all() -> Vec<Self> {
        let folders = fs::read_dir(RELEASES).expect("releases").map(|entry| entry.expect("a folder").path());
        let packed = folders.map(|folder| folder.join("data.tar.xz")).filter(|packed| packed.exists());
        packed.map(|packed| Self::unpack(&packed)).collect()
    }

    fn unpack(packed: &Path) -> Self {
        let dir = tempfile::tempdir().expect("temp");
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--xz", "--file"]).arg(packed).arg("--directory").arg(dir.path());
        assert!(tar.status().expect("tar and xz").success(), "{}", packed.display());
        let position = fs::read_to_string(dir.path().join("position")).expect("position");
        let (applied, digest) = position.trim().split_once(' ').expect("index and digest");
        Self { applied: applied.parse().expect("a number"), digest: digest.to_owned(), dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("data").join(name)
    }

    /// Applies the log entries that these tables lack, and returns their number.
    fn replay(&self, tables: &str) -> usize {
        let log = LogDb::open(&self.path("log")).expect("the log");
        let (tables, mut machine) =
            tables::open(&self.path(tables), TablesOptions::default()).expect("the tables");
        let begin = tables.applied().index + 1;
        let found = log.read(begin, self.applied + 1, usize::MAX).expect("every record");
        let entries: Vec<_> = found.entries.into_iter().map(committed).collect();
        let count = entries.len();
        machine.apply(entries, None, &mut Vec::new()).expect("apply");
        let applied = tables.applied();
        assert_eq!((applied.index, format!("{:032x}", applied.digest)), (self.applied, self.digest.clone()));
        count
    }
}

fn committed(entry: Entry) -> (EntryPosition, Option<CommandBatch>) {
    let position = EntryPosition { term: entry.log_id.leader_id.term, index: entry.log_id.index };
    let batch = match entry.payload {
        EntryPayload::Normal(proposal) => Some(proposal.decode().expect("a batch of commands")),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    };
    (position, batch)
}

#[test]
fn the_log_of_a_killed_node_leads_its_tables_to_the_digest_it_had() {
    let all = Killed::all();
    assert!(!all.is_empty(), "no release is kept in {RELEASES}");
    for killed in all {
        let behind = killed.replay("tables");
        assert!(behind > 0, "the log was not ahead of the tables");
        let whole = killed.replay("new-tables");
        assert!(whole > behind, "the tables had something before");
    }
}
