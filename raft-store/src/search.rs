//! Searches the decompressed contents of a stopped member's data directory, to verify an erasure.

use std::{error::Error, path::Path};

use cluster_proto::{NodeId, codec::append_value};
use openraft::EntryPayload;
use tables::TablesOptions;

use crate::{data_dir::open::DataDir, databases::Databases};

/// The bytes of log entries that are in memory at once.
const READ_LEN_MAX: usize = 16 * 1024 * 1024;

/// Returns a description of each log entry, row of the tables and row of the snapshot that contains `text`.
pub fn search_data_dir(root: &Path, node: NodeId, text: &str) -> Result<Vec<String>, Box<dyn Error>> {
    let dir = DataDir::open(root, node)?;
    let Databases { log, snapshots, tables, .. } = Databases::open(&dir, TablesOptions::default())?;
    let (mut found, mut next) = (Vec::new(), Some(0));
    while let Some(start) = next {
        let read = log.read(start, u64::MAX, READ_LEN_MAX)?;
        for entry in &read.entries {
            let EntryPayload::Normal(proposal) = &entry.payload else { continue };
            let mut bytes = Vec::new();
            append_value(&proposal.decode()?, &mut bytes)?;
            if bytes.windows(text.len()).any(|part| part == text.as_bytes()) {
                found.push(format!("log entry {}", entry.log_id.index));
            }
        }
        next = read.entries.last().filter(|_| read.limited).map(|last| last.log_id.index + 1);
    }
    found.extend(tables.rows_containing(text)?.iter().map(|key| format!("row {key:02x?}")));
    if let Some(snapshot) = snapshots.current() {
        let (copy, scratch) = (snapshots.copy(&snapshot.dir)?, snapshots.new_dir("search")?);
        let (tables, mut machine) = tables::open(&scratch.db_path(), TablesOptions::default())?;
        machine.replace_with(&copy.db_path())?;
        found.extend(tables.rows_containing(text)?.iter().map(|key| format!("snapshot row {key:02x?}")));
    }
    Ok(found)
}
