//! Measures, for comparison, a design with one row per push and terminal. It writes a pending row at accept and a state
//! at each receipt, in a database with the same options as the tables.

use std::path::Path;

use anyhow::{Context as _, Result};
use bench_report::{Report, Value};
use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use rocksdb::{Cache, DB, Env, Options, WriteBatch, WriteOptions};

use super::clock::Cost;

/// A column family of the tables that has no merge operator.
const FAMILY: &str = "owed";
const BATCH: usize = 10_000;
const CACHE_LEN: usize = 128 << 20;

pub(super) fn measure(tables: &Path, directory: &Path, terminals: u32, report: &mut Report) -> Result<()> {
    report.section(
        "For comparison: one row per (push, terminal)",
        "The same database options, no log, no digest.",
    );
    let path = directory.join("rows");
    let db = open(tables, &path)?;
    let mut without_log = WriteOptions::default();
    without_log.disable_wal(true);
    let family = db.cf_handle(FAMILY).context("no such family")?;
    let put = |nos: &mut dyn Iterator<Item = u32>, state: u8| -> Result<()> {
        let mut batch = WriteBatch::default();
        nos.for_each(|no| batch.put_cf(family, key(no), [1, state]));
        Ok(db.write_opt(batch, &without_log)?)
    };
    let (accepted, accept) = Cost::of(|| put(&mut (1..=terminals), 0));
    accepted?;
    let mut order: Vec<u32> = (1..=terminals).collect();
    order.shuffle(&mut StdRng::seed_from_u64(2));
    let mut cost = Cost::default();
    for some in order.chunks(BATCH) {
        let mut sorted = some.to_vec();
        let (written, one) = Cost::of(|| {
            sorted.sort_unstable();
            put(&mut sorted.into_iter(), 1)
        });
        written?;
        cost.add(one);
    }
    db.flush_cf(family)?;
    let len =
        || db.property_int_value_cf(family, "rocksdb.live-sst-files-size").map(Option::unwrap_or_default);
    let uncompacted = len()?;
    db.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
    let compacted = len()?;
    drop(db);
    std::fs::remove_dir_all(&path)?;

    report.add("accept: a pending row for everyone", [accept.wall]);
    report.add(&format!("receipts in batches of {BATCH} by one core"), [cost.rate(terminals)]);
    report.add("CPU per receipt, compaction included", [cost.process / terminals]);
    report.add("status on disk, uncompacted; compacted", [uncompacted, compacted].map(Value::bytes));
    Ok(())
}

/// Creates a database at `path` with the options that the tables have for [`FAMILY`].
fn open(tables: &Path, path: &Path) -> Result<DB> {
    let tables = tables.join(std::fs::read_to_string(tables.join("current"))?.trim());
    let (mut options, families) =
        Options::load_latest(&tables, Env::new()?, true, Cache::new_lru_cache(CACHE_LEN))?;
    let family = families
        .into_iter()
        .find(|family| family.name() == FAMILY)
        .context("the tables have no such family")?;
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    Ok(DB::open_cf_descriptors(&options, path, [family])?)
}

fn key(no: u32) -> [u8; 13] {
    let mut key = [0x50; 13];
    key[1..9].copy_from_slice(&7u64.to_be_bytes());
    key[9..].copy_from_slice(&no.to_be_bytes());
    key
}
