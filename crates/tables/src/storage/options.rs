//! The RocksDB options of the tables and of their column families.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, Options,
    SliceTransform,
};
use rustix::process::{Resource, getrlimit};

use super::{error::StoreError, keys::Family, merge};

/// The format version of RocksDB's table files. It is pinned because RocksDB's default changes, and older nodes must
/// read these files in snapshots and after a downgrade. Change it only with a new cluster level.
pub const ROCKSDB_FILES: i32 = 7;

/// Flushes and compactions hand their files to the disk in pieces of this size. Otherwise the final fsync writes a
/// whole file at once, and the Raft log's next fsync waits behind it.
pub const BYTES_PER_SYNC: u64 = 1024 * 1024;

/// The size limit for the memtables of all families. They are flushed together, so this bounds what a restart has to
/// replay from the Raft log.
const MEMTABLES_LEN_MAX: usize = 256 * 1024 * 1024;

const BLOCK_CACHE_LEN: usize = 128 * 1024 * 1024;

/// (tombstones, window): RocksDB compacts a file of owed rows early if any `window` consecutive rows include that many
/// tombstones. Settling a push deletes owed rows, and each scan for a terminal's backlog must skip their tombstones
/// (measured: 450 µs instead of 80 per connecting terminal, after 10,000 broad pushes were settled).
const DELETIONS: (usize, usize) = (256, 512);

/// The length of the prefix of owed keys that Bloom filters cover: the tag, and the terminal or block. A terminal's
/// owed rows may be in several files, and the filters rule out most of them.
pub(super) const OWED_PREFIX_LEN: usize = 5;

/// The maximum number of open files, if the process's limit allows it. Sets, indexes and queues can make many small
/// files, which are kept open.
const OPEN_FILES_MAX: i32 = 4096;

/// Makes a memtable start each insert where the last row with the same tag went. A commit writes its rows in key order,
/// so the search from there is short. The `rocksdb` crate has no setter for this option.
const INSERT_HINTS: &str = "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.1";

/// The size of a memtable's Bloom filter, as a fraction of the memtable.
const MEMTABLE_FILTER_RATIO: f64 = 0.01;

/// Makes RocksDB start a new manifest whenever its set of files changes. A manifest keeps the first and last key of
/// deleted files, and such a key may name an erased user.
const FRESH_MANIFESTS: &str = "max_manifest_file_size=1;max_manifest_space_amp_pct=0";

pub(super) fn database() -> Options {
    let mut options =
        Options::default().get_options_from_string(FRESH_MANIFESTS).expect("RocksDB has these options");
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // Without a WAL, all families must be flushed together, or a restart would find them at different positions.
    options.set_atomic_flush(true);
    options.set_db_write_buffer_size(MEMTABLES_LEN_MAX);
    options.set_max_background_jobs(2);
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    options.set_max_open_files(open_files_max().min(OPEN_FILES_MAX));
    // Free flushed memtables in the background. Otherwise their last reader would, which delays apply or the leader.
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_keep_log_file_num(4);
    options
}

pub(super) fn families() -> Result<Vec<ColumnFamilyDescriptor>, StoreError> {
    let cache = Cache::new_lru_cache(BLOCK_CACHE_LEN);
    let describe =
        |family: Family| Ok(ColumnFamilyDescriptor::new(family.name(), family_options(family, &cache)?));
    Family::ALL.into_iter().map(describe).collect()
}

fn family_options(family: Family, cache: &Cache) -> Result<Options, StoreError> {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(ROCKSDB_FILES);
    table.set_block_cache(cache);
    // Most reads are point lookups, and many are for keys that do not exist.
    table.set_bloom_filter(10.0, false);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // Split each file's index and Bloom filter into small blocks. The whole filter of a large file does not stay in the
    // cache, and would be read from disk for every lookup.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(4 * 1024);
    table.set_pin_top_level_index_and_filter(true);
    let mut options = Options::default().get_options_from_string(INSERT_HINTS)?;
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(MEMTABLES_LEN_MAX / 4);
    match family {
        Family::Sets => {
            options.set_merge_operator_associative("carillon.set-union", merge::union);
        }
        Family::Payloads => {
            // Payloads rarely change, so large ones go to blob files, which most compactions do not rewrite.
            options.set_enable_blob_files(true);
            options.set_min_blob_size(4 * 1024);
            options.set_blob_compression_type(DBCompressionType::Lz4);
            options.set_enable_blob_gc(true);
            // Cache blobs, because the messages of a bundle share one and are often read one after another.
            options.set_blob_cache(cache);
        }
        Family::Owed => {
            // Do not compress newly flushed files, because most owed rows are deleted before their first compaction.
            options.set_compression_per_level(&[DBCompressionType::None, DBCompressionType::Lz4]);
            let (deletions, rows) = DELETIONS;
            options.add_compact_on_deletion_collector_factory(rows, deletions, 0.0);
            options.set_prefix_extractor(SliceTransform::create_fixed_prefix(OWED_PREFIX_LEN));
        }
        Family::Terminals | Family::Sessions | Family::Pushes | Family::Receipts => {
            // Give memtables a Bloom filter, because lookups for CONNECTs, idempotency keys and new wake addresses
            // usually miss the memtable.
            options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER_RATIO);
            options.set_memtable_whole_key_filtering(true);
        }
        Family::Meta | Family::Retained => {}
    }
    Ok(options)
}

/// Returns a quarter of the process's limit on open files, which leaves most file descriptors for connections.
fn open_files_max() -> i32 {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    i32::try_from(limit / 4).unwrap_or(i32::MAX)
}
