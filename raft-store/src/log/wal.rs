//! Repairs the end of RocksDB's write-ahead log after the machine lost power during a write.
//!
//! RocksDB treats a last record that ends early as never written, and opens. But a file system may keep a file's length
//! and lose some pages of its last write. RocksDB then refuses the database, because it cannot distinguish that from
//! damage to acknowledged data. This crate can: it writes one batch at a time, and acknowledges a batch only after it
//! is completely on disk. So the last record of the last file may be discarded, and no other.
//!
//! The same holds for the MANIFEST, in which RocksDB lists its files: RocksDB deletes no file before the record that
//! allows the deletion is synced.
//!
//! A file is a sequence of 32 KiB blocks. A record consists of one or more fragments, none of which crosses a block
//! boundary:
//!
//! ```text
//! checksum (4) | length of the body (2) | kind (1) | body        all little-endian
//! ```

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

const BLOCK_LEN: usize = 32 * 1024;
const HEADER_LEN: usize = 7;
/// The smallest unit that a disk writes atomically.
const SECTOR_LEN: usize = 512;

/// The kinds of fragments. Any other kind, which RocksDB writes with other settings, is treated as a whole record.
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// Describes a torn record that was discarded.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    pub(crate) file: PathBuf,
    /// The new length of the file.
    pub(crate) at: u64,
    /// The number of bytes removed.
    pub(crate) len: u64,
}

/// Truncates the last write-ahead file in `dir` if its last record is torn. Damage that is followed by further records
/// fails with [`io::ErrorKind::InvalidData`], and changes nothing.
pub(crate) fn repair(dir: &Path) -> io::Result<Option<Cut>> {
    let files = files(dir)?;
    let mut cut = None;
    for path in &files {
        match end_of(File::open(path)?)? {
            End::Damaged { at } => {
                let what =
                    format!("{} is corrupt at byte {at}, which is before its last record", path.display());
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            End::Torn { at } if Some(path) == files.last() => cut = Some((path, at)),
            // A torn end in an earlier file may come from a failed write. RocksDB decides whether data is missing.
            End::Torn { .. } | End::Whole => {}
        }
    }
    cut.map(|(path, at)| cut_off(path, at)).transpose()
}

/// Truncates the MANIFEST if a sector of its last record was never written.
///
/// RocksDB may have acted on a record that is damaged in any other way. Such a record, like a MANIFEST that cannot be
/// read here, is left for RocksDB to refuse.
pub(crate) fn repair_manifest(dir: &Path) -> io::Result<Option<Cut>> {
    let Ok(current) = fs::read_to_string(dir.join("CURRENT")) else { return Ok(None) };
    let path = dir.join(current.trim());
    let Ok(bytes) = fs::read(&path) else { return Ok(None) };
    let End::Torn { at } = end_of(&bytes[..])? else { return Ok(None) };
    let (first, rest) = bytes.split_at((at as usize + 1).next_multiple_of(SECTOR_LEN).min(bytes.len()));
    let mut sectors = rest.chunks(SECTOR_LEN).chain([&first[at as usize..]]);
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0)).then(|| cut_off(&path, at)).transpose()
}

fn cut_off(path: &Path, at: u64) -> io::Result<Cut> {
    let file = File::options().write(true).open(path)?;
    let len = file.metadata()?.len() - at;
    file.set_len(at)?;
    // DURABILITY: RocksDB continues in a new file. This file is then not the last one, and could not be repaired again.
    file.sync_all()?;
    Ok(Cut { file: path.to_owned(), at, len })
}

/// The write-ahead files in the order they were written; none if the directory does not exist yet.
fn files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if let Some(number) = number.filter(|_| path.extension().is_some_and(|extension| extension == "log"))
        {
            files.push((number, path));
        }
    }
    files.sort();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

/// The state of a file's end.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Whole,
    /// The record at this offset is incomplete, and no record follows it.
    Torn {
        at: u64,
    },
    /// The record at this offset is incomplete, and other records follow it.
    Damaged {
        at: u64,
    },
}

fn end_of(mut file: impl Read) -> io::Result<End> {
    let mut block = Vec::with_capacity(BLOCK_LEN);
    // The offset of the current record, and whether its first fragment has been read.
    let (mut begin, mut is_begun) = (0, false);
    let mut block_at = 0;
    let mut is_torn = false;
    while file.by_ref().take(BLOCK_LEN as u64).read_to_end(&mut block)? > 0 {
        if is_torn {
            // A record that begins in a later block means that the incomplete record was not the last one.
            if fragments(&block).any(|fragment| fragment.begins()) {
                return Ok(End::Damaged { at: begin });
            }
        } else {
            let mut at = 0;
            for fragment in fragments(&block) {
                // Stop at a fragment that begins a record inside another one, or that continues no record.
                if fragment.begins() == is_begun {
                    break;
                }
                at += fragment.len;
                is_begun = !fragment.ends();
                if !is_begun {
                    begin = block_at + at as u64;
                }
            }
            // A remainder shorter than a header is padding in a full block, and a truncated header in a partial block.
            is_torn = block.len() - at >= HEADER_LEN || (at < block.len() && block.len() < BLOCK_LEN);
            // The record's length field may be what is damaged, so search for a following record at every offset.
            if is_torn && (at..block.len()).any(|at| begins_record(&block[at..])) {
                return Ok(End::Damaged { at: begin });
            }
        }
        block_at += block.len() as u64;
        block.clear();
    }
    Ok(if is_torn || is_begun { End::Torn { at: begin } } else { End::Whole })
}

/// The fragments from the start of a block, up to the first invalid one.
fn fragments(mut block: &[u8]) -> impl Iterator<Item = Fragment> {
    std::iter::from_fn(move || {
        let fragment = Fragment::read(block)?;
        block = &block[fragment.len..];
        Some(fragment)
    })
}

/// Whether a valid record begins here. This runs at every offset, so it checks the kind before it computes a checksum.
fn begins_record(bytes: &[u8]) -> bool {
    matches!(bytes.get(HEADER_LEN - 1), Some(&(WHOLE | FIRST))) && Fragment::read(bytes).is_some()
}

struct Fragment {
    kind: u8,
    /// The length, including the header.
    len: usize,
}

impl Fragment {
    /// Parses the fragment at the start of `rest`, the remainder of a block. Returns `None` if it is incomplete or
    /// corrupt.
    fn read(rest: &[u8]) -> Option<Self> {
        let (&[a, b, c, d, low, high, kind], behind) = rest.split_first_chunk::<HEADER_LEN>()?;
        let len = usize::from(u16::from_le_bytes([low, high]));
        let body = behind.get(..len)?;
        // A fragment that is continued by another one must fill its block.
        let fits = !matches!(kind, FIRST | MIDDLE) || len == behind.len();
        let is_whole = fits && checksum(kind, body) == u32::from_le_bytes([a, b, c, d]);
        is_whole.then_some(Self { kind, len: HEADER_LEN + len })
    }

    fn begins(&self) -> bool {
        !matches!(self.kind, MIDDLE | LAST)
    }

    fn ends(&self) -> bool {
        !matches!(self.kind, FIRST | MIDDLE)
    }
}

/// CRC32C with RocksDB's masking, which keeps the checksum effective for data that itself contains checksums.
fn checksum(kind: u8, body: &[u8]) -> u32 {
    let step = |crc: u32, byte: u8| (crc >> 8) ^ CRC32C[usize::from(crc as u8 ^ byte)];
    let crc = !body.iter().fold(step(!0, kind), |crc, byte| step(crc, *byte));
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

const CRC32C: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u32;
        let mut bit = 0;
        while bit < 8 {
            crc = (crc >> 1) ^ if crc & 1 == 1 { 0x82f6_3b78 } else { 0 };
            bit += 1;
        }
        table[byte] = crc;
        byte += 1;
    }
    table
};

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use tempfile::TempDir;

    use super::*;
    use crate::{
        Command, CommandBody,
        log::db::LogDb,
        proposal::{Encoded, Proposal},
        type_config::{Entry, log_id},
    };

    const PAGE_LEN: usize = 4096;

    /// Creates a log with one batch per length, each holding one entry of about that length.
    fn log(lens: &[usize]) -> TempDir {
        let dir = tempfile::tempdir().expect("temp");
        append(&LogDb::open(dir.path()).expect("new"), 1, lens);
        dir
    }

    fn append(db: &LogDb, first: u64, lens: &[usize]) {
        for (index, len) in (first..).zip(lens) {
            let name = (0..*len).map(|at| char::from(b'a' + (at % 23) as u8)).collect();
            let command = Command::own(CommandBody::CreateApp { name, quotas: Default::default() });
            let proposal = Proposal::join(7, &[Encoded::new(&[command]).expect("encode")]);
            let mut batch = db.batch();
            batch
                .put(&Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(proposal) })
                .expect("put");
            batch.commit().expect("commit");
        }
    }

    fn last_file(dir: &TempDir) -> PathBuf {
        files(dir.path()).expect("list").pop().expect("a file")
    }

    /// The offset of each record, followed by the file's length.
    fn borders(lens: &[usize]) -> Vec<usize> {
        (0..=lens.len()).map(|count| fs::read(last_file(&log(&lens[..count]))).expect("read").len()).collect()
    }

    fn last_index(dir: &TempDir) -> io::Result<u64> {
        Ok(LogDb::open(dir.path())?.load()?.last.map_or(0, |last| last.index))
    }

    /// Simulates what ext4 may leave of unwritten pages: their previous contents, followed by zeros.
    fn lose(bytes: &mut [u8], old_len: usize, is_lost: impl Fn(usize) -> bool) {
        for (at, byte) in bytes.iter_mut().enumerate().skip(old_len) {
            if is_lost(at / PAGE_LEN) {
                *byte = 0;
            }
        }
    }

    #[test]
    fn a_last_write_that_lost_any_of_its_pages_is_taken_back_and_all_others_stay() {
        let lens = [3_000, 10, 9_000, 20_000];
        let old_len = borders(&lens[..3])[3];
        let dir = log(&lens);
        let whole = fs::read(last_file(&dir)).expect("read");
        for page in old_len / PAGE_LEN..=(whole.len() - 1) / PAGE_LEN {
            let mut bytes = whole.clone();
            lose(&mut bytes, old_len, |lost| lost == page);
            // Opening a log writes new files, so each case needs a new directory.
            let torn = log(&lens);
            fs::write(last_file(&torn), &bytes).expect("write");
            assert_eq!(last_index(&torn).expect("opens"), 3, "without page {page}");
            assert_eq!(last_index(&torn).expect("opens again"), 3, "without page {page}");
        }
    }

    #[test]
    fn a_last_write_is_torn_whichever_of_its_pages_are_lost() {
        let lens = [3_000, 10, 20_000, 24_000];
        let old_len = borders(&lens[..3])[3];
        let whole = fs::read(last_file(&log(&lens))).expect("read");
        assert_eq!(end_of(&whole[..]).expect("read"), End::Whole);
        let first = old_len / PAGE_LEN;
        let pages = (whole.len() - 1) / PAGE_LEN - first + 1;
        for lost in 1u32..1 << pages {
            let mut bytes = whole.clone();
            lose(&mut bytes, old_len, |page| lost & (1 << (page - first)) != 0);
            assert_eq!(end_of(&bytes[..]).expect("read"), End::Torn { at: old_len as u64 }, "{lost:b}");
        }
    }

    #[test]
    fn a_file_that_ends_anywhere_in_its_last_record_is_torn() {
        let lens = [100, 40_000, 70_000];
        let borders = borders(&lens);
        let whole = fs::read(last_file(&log(&lens))).expect("read");
        for len in (borders[2] + 1..whole.len()).step_by(97).chain([whole.len() - 1]) {
            let at = borders[2] as u64;
            assert_eq!(end_of(&whole[..len]).expect("read"), End::Torn { at }, "{len} bytes");
        }
    }

    #[test]
    fn damage_before_the_last_record_is_an_error_and_the_file_stays() {
        let lens = [500, 9_000, 10, 30_000, 12_000, 200];
        let borders = borders(&lens);
        let dir = log(&lens);
        let (path, whole) = (last_file(&dir), fs::read(last_file(&dir)).expect("read"));
        let begin = borders[5];
        let damages = (0..begin).step_by(PAGE_LEN).map(|at| at..(at + PAGE_LEN).min(begin));
        // Also damage the length fields of headers, which RocksDB might take for the end of the file.
        for damage in damages.chain(borders[..5].iter().map(|at| at + 4..at + 6)) {
            let mut bytes = whole.clone();
            bytes[damage.clone()].iter_mut().for_each(|byte| *byte = !*byte);
            fs::write(&path, &bytes).expect("write");
            let error = repair(dir.path()).expect_err("damaged");
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{damage:?}: {error}");
            assert!(LogDb::open(dir.path()).is_err(), "{damage:?}");
            assert!(fs::read(&path).expect("read") == bytes, "{damage:?}");
        }
    }

    #[test]
    fn a_write_that_others_followed_in_a_new_file_is_not_taken_back() {
        let several = || {
            let dir = tempfile::tempdir().expect("temp");
            let db = LogDb::open(dir.path()).expect("new");
            // The unflushed vote keeps the first write-ahead file alive.
            let mut batch = db.batch();
            batch.vote(&crate::type_config::Vote::new(1, 1)).expect("vote");
            batch.commit().expect("commit");
            append(&db, 1, &[10, 10_000]);
            db.flush_entries();
            append(&db, 3, &[10, 10_000]);
            drop(db);
            assert_eq!(files(dir.path()).expect("list").len(), 2);
            dir
        };
        let damage = |dir: &TempDir, file: usize| {
            let path = &files(dir.path()).expect("list")[file];
            let mut bytes = fs::read(path).expect("read");
            let len = bytes.len();
            bytes[len - 5_000..].fill(0);
            fs::write(path, &bytes).expect("write");
        };
        let last = several();
        damage(&last, 1);
        assert_eq!(last_index(&last).expect("opens"), 3);
        let earlier = several();
        damage(&earlier, 0);
        assert_eq!(last_index(&earlier).expect_err("damaged").kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn a_last_record_of_the_manifest_is_taken_back_if_it_is_torn_and_not_if_it_is_damaged() {
        let opened = |spoil: fn(&mut [u8])| {
            let dir = log(&[10, 10]);
            let current = fs::read_to_string(dir.path().join("CURRENT")).expect("read");
            let path = dir.path().join(current.trim());
            let (mut bytes, body) = (fs::read(&path).expect("read"), [7; PAGE_LEN]);
            bytes.extend(checksum(WHOLE, &body).to_le_bytes());
            bytes.extend((PAGE_LEN as u16).to_le_bytes());
            bytes.push(WHOLE);
            bytes.extend(body);
            spoil(&mut bytes[PAGE_LEN..]);
            fs::write(&path, bytes).expect("write");
            last_index(&dir).map_err(|error| error.kind())
        };
        assert_eq!(opened(|page| page.fill(0)), Ok(2));
        assert_eq!(opened(|page| page[0] ^= 1), Err(io::ErrorKind::InvalidData));
    }
}
