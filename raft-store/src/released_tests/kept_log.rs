//! Replays the logs that releases recorded, and checks that this version computes the same digest after every entry.

use std::{fmt::Write as _, path::Path};

use serde::{Deserialize, Serialize};
use tables::{EntryPosition, StateMachine, Tables, TablesOptions, world::Entry};

use super::folder;
use crate::{
    ClusterSettings, CommandBatch,
    proposal::{Encoded, Proposal},
};

/// Commands of every kind.
pub(super) const RANDOM: &str = "random.log";
/// Commands at every bound of apply.
pub(super) const BOUNDS: &str = "bounds.log";

/// A log as a release wrote it, and the digests its tables had.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptLog {
    entries: Vec<KeptEntry>,
    /// The digest of all rows, at the end.
    scan: u128,
}

/// One entry.
#[derive(Debug, Serialize, Deserialize)]
struct KeptEntry {
    /// The entry's bytes in the log; `None` for a blank or membership entry.
    proposal: Option<Proposal>,
    /// The chained digest after this entry.
    digest: u128,
}

/// The settings of the nodes that wrote the kept logs. All other settings had their defaults, which therefore must not
/// change.
pub(super) fn settings() -> ClusterSettings {
    ClusterSettings { owed_per_terminal_max: 20, retained_max: 4, ..ClusterSettings::default() }
}

/// Opens empty tables, as release 8449918 created them. The log of a later release raises their level.
pub(super) fn open(directory: &Path, cache_bytes: usize) -> (Tables, StateMachine) {
    tables::open(directory, TablesOptions { settings: settings(), cache_bytes, ..TablesOptions::default() })
        .expect("open")
}

impl KeptLog {
    /// Applies entries one by one.
    pub(super) fn record(log: &[Entry]) -> Self {
        let directory = tempfile::tempdir().expect("temp");
        let (tables, mut machine) = open(directory.path(), 1 << 20);
        let mut entries = Vec::new();
        for entry in log {
            machine.apply(vec![entry.clone()], None, &mut Vec::new()).expect("apply");
            entries
                .push(KeptEntry { proposal: entry.1.as_ref().map(propose), digest: tables.applied().digest });
        }
        Self { entries, scan: tables.scan_digest().expect("scan") }
    }

    fn read(path: &Path) -> Self {
        let bytes = std::fs::read(path).expect("read");
        postcard::from_bytes(&bytes).expect("a kept log")
    }

    fn replay(&self, name: &str, slice: usize, cache_bytes: usize) {
        let directory = tempfile::tempdir().expect("temp");
        let (tables, mut machine) = open(directory.path(), cache_bytes);
        let mut index = 0;
        for entries in self.entries.chunks(slice) {
            let batches: Vec<_> = entries.iter().map(KeptEntry::batch).collect();
            let positions = (index + 1..).map(|index| EntryPosition { term: 1, index });
            index += entries.len() as u64;
            machine.apply(positions.zip(batches.clone()).collect(), None, &mut Vec::new()).expect("apply");
            let Some(last) = entries.last() else { continue };
            assert!(
                tables.applied().digest == last.digest,
                "{name}: the {slice} entries up to {index} leave other tables than the release that wrote them. \
                 What apply makes of an old command never changes. {}",
                describe(&batches)
            );
        }
        assert!(tables.scan_digest() == Ok(self.scan), "{name}: rows that no entry wrote are different");
        assert_eq!(tables.failure(), None);
    }
}

impl KeptEntry {
    fn batch(&self) -> Option<CommandBatch> {
        self.proposal.as_ref().map(|proposal| proposal.decode().expect("a released entry is read for ever"))
    }
}

/// Encodes a batch as the leader does.
fn propose(batch: &CommandBatch) -> Proposal {
    Proposal::join(batch.at_ms, [&Encoded::new(&batch.commands).expect("encode")])
}

/// The commands, each cut to a line or two.
fn describe(batches: &[Option<CommandBatch>]) -> String {
    let mut text = String::new();
    for command in batches.iter().flatten().flat_map(|batch| &batch.commands).take(20) {
        let command = format!("{command:?}");
        let _ = write!(text, "\n  {}", command.chars().take(300).collect::<String>());
    }
    text
}

/// Replays the log `name` of every release. The first pass applies one entry at a time, to identify an entry that
/// differs.
fn replay_all(name: &str) {
    let releases =
        std::fs::read_dir(folder()).expect("tests/released").map(|entry| entry.expect("entry").path());
    let logs: Vec<_> = releases.filter(|path| path.is_dir()).map(|release| release.join(name)).collect();
    assert!(!logs.is_empty(), "no release keeps {name}");
    for path in logs {
        let log = KeptLog::read(&path);
        let path = path.display().to_string();
        log.replay(&path, 1, 1 << 20);
        log.replay(&path, 23, 0);
    }
}

#[test]
fn random_commands_leave_the_tables_they_left_in_their_release() {
    replay_all(RANDOM);
}

#[test]
fn commands_at_every_bound_leave_the_tables_they_left_in_their_release() {
    replay_all(BOUNDS);
}
