//! The backup file format: every row of the tables at one log index, written and read as a stream in one pass.
//!
//! ```text
//! "carillon backup\n", u32 format
//! gzip of:  u32 length, Summary (postcard)
//!           from format 2 on: u32 length, the SHA-256 of each CA's public key (postcard)
//!           per row: u32 length of the key, u32 length of the value, key, value
//!           eight zero bytes, then the XXH3-128 of everything up to and including them
//! ```
//!
//! Numbers are big-endian. Format 1 is written below level 8. The level in the summary defines the meaning of the rows.
//! A backup contains no RocksDB files, so any release that supports the level can restore it.
//! A reader that does not know the level gets format 1 with an annex.

mod annex;
mod pace;

use std::{
    fmt,
    io::{self, BufRead as _, BufReader, Read, Write},
    thread,
    time::Instant,
};

use cluster_proto::{
    Feature, Level, NodeId, PushId,
    codec::decode_value,
    link::NodeAddresses,
    raft_rpc::ClusterId,
    restoration::{Authority, OldCluster},
};
use flate2::{Compression, GzBuilder, bufread::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tables::Tables;
use xxhash_rust::xxh3::Xxh3;

use self::pace::Pace;
use crate::type_config::StoredMembership;

/// The first bytes of every backup.
pub const MAGIC: &[u8; 16] = b"carillon backup\n";
/// Raised when [`Summary`] or the framing changes. Every earlier format must remain readable.
const FORMAT: u32 = 2;
/// The format without CAs, which every released command line reads.
const FIRST_FORMAT: u32 = 1;
/// Rows are hashed and compressed in chunks of about this size, with pauses between the chunks.
const PIECE_LEN: usize = 32 * 1024;

/// The header of a backup, which describes its contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The level of the tables.
    pub level: u32,
    /// The version of the program that took the backup.
    pub version: String,
    /// The origin id of the cluster, which restores preserve.
    pub cluster: ClusterId,
    /// When the backup was taken, in milliseconds since the epoch.
    pub taken_at_ms: u64,
    /// The index of the last log entry that the backup includes.
    pub index: u64,
    /// The last push that was accepted.
    pub last_push: PushId,
    /// The number of registered terminals.
    pub terminals: u64,
    /// The cluster's voters, ordered by id.
    pub voters: Vec<(NodeId, NodeAddresses)>,
    /// The CAs that the leader trusted; empty below level 8.
    #[serde(skip)]
    pub authorities: Vec<Authority>,
}

impl Summary {
    /// The cluster as it was when the backup was taken.
    pub fn cluster_then(&self) -> OldCluster {
        OldCluster { voters: self.voters.clone(), authorities: self.authorities.clone() }
    }
}

/// Why a backup cannot be used. Each message is meant to follow the file's name.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file is not a backup.
    #[error("is not a backup: name a file that `carillon backup` wrote")]
    Foreign,
    /// A later release wrote the backup in a format that this release cannot read.
    #[error(
        "is newer than this program: it has format {0}, and this carillon reads up to {FORMAT}; use the \
         release that took it, or a later one"
    )]
    NewerFormat(u32),
    /// The format is known, but the tables are at a level that this release does not support.
    #[error(
        "is newer than this program: carillon {version} took it at level {level}, and this one knows \
         levels up to {}; use that release, or a later one",
        Level::NEWEST
    )]
    NewerLevel {
        /// The level of the backup's tables.
        level: u32,
        /// The version of the program that took the backup.
        version: String,
    },
    /// The backup is truncated or corrupt.
    #[error("is cut off or damaged ({0}): copy it again from its source, or use another backup")]
    Broken(String),
    /// Reading from the source failed.
    #[error("cannot be read: {0}")]
    Io(io::Error),
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Broken("the file ends too early".to_owned()),
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => Self::Broken(error.to_string()),
            _ => Self::Io(error),
        }
    }
}

/// Writes a backup of the tables as they are now.
///
/// Blocks for as long as `out` does, but does not block apply. While entries are being applied, it pauses between
/// chunks. `known_level` is the highest level that the reader of `out` knows.
pub fn back_up(
    tables: &Tables,
    version: &str,
    wall_ms: u64,
    authorities: Vec<Authority>,
    known_level: u32,
    out: impl Write,
) -> io::Result<Summary> {
    let partition = tables.partition();
    tables.export(|export| {
        let membership = export.membership.as_deref().map(decode_value::<StoredMembership>);
        let summary = Summary {
            level: export.level,
            version: version.to_owned(),
            cluster: export.origin,
            taken_at_ms: wall_ms,
            index: export.head.index,
            last_push: PushId::new(partition, export.head.last_push),
            terminals: export.terminals,
            voters: voters(&membership.transpose().map_err(io::Error::other)?.unwrap_or_default()),
            authorities: if export.level >= Feature::Restoration.level().number() {
                authorities
            } else {
                Vec::new()
            },
        };
        let mut writer = Writer::new(out, &summary, known_level)?;
        let mut pace = Pace::new(export.head.index, Instant::now());
        export.rows(|key, value| {
            writer.row(key, value)?;
            if writer.piece.is_empty() {
                thread::sleep(pace.rest(tables.applied().index, Instant::now()));
            }
            io::Result::Ok(())
        })?;
        writer.finish().map(|()| summary)
    })
}

pub(crate) fn voters(stored: &StoredMembership) -> Vec<(NodeId, NodeAddresses)> {
    let members = stored.membership();
    members.voter_ids().filter_map(|id| Some((NodeId(id), members.get_node(&id)?.clone()))).collect()
}

struct Writer<W: Write> {
    out: GzEncoder<W>,
    piece: Vec<u8>,
    hash: Xxh3,
}

impl<W: Write> Writer<W> {
    fn new(mut out: W, summary: &Summary, known_level: u32) -> io::Result<Self> {
        let (mut summary, mut gzip) = (summary.clone(), GzBuilder::new());
        if summary.level > known_level.max(annex::STATED_LEVEL) {
            gzip = gzip.extra(annex::split_off(&mut summary)?);
        }
        out.write_all(MAGIC)?;
        let format = if summary.authorities.is_empty() { FIRST_FORMAT } else { FORMAT };
        out.write_all(&format.to_be_bytes())?;
        let mut piece = with_length(&summary)?;
        if format > FIRST_FORMAT {
            piece.extend(with_length(&summary.authorities)?);
        }
        Ok(Self { out: gzip.write(out, Compression::fast()), piece, hash: Xxh3::new() })
    }

    fn row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        for part in [&length(key)?[..], &length(value)?, key, value] {
            self.piece.extend_from_slice(part);
        }
        if self.piece.len() >= PIECE_LEN { self.write_piece() } else { Ok(()) }
    }

    fn write_piece(&mut self) -> io::Result<()> {
        self.hash.update(&self.piece);
        self.out.write_all(&self.piece)?;
        self.piece.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        self.row(&[], &[])?;
        self.write_piece()?;
        self.out.write_all(&self.hash.digest128().to_be_bytes())?;
        self.out.finish()?.flush()
    }
}

fn with_length(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let bytes = postcard::to_vec(value).map_err(io::Error::other)?;
    Ok([&length(&bytes)?[..], &bytes].concat())
}

fn length(bytes: &[u8]) -> io::Result<[u8; 4]> {
    u32::try_from(bytes.len()).map(u32::to_be_bytes).map_err(io::Error::other)
}

/// A backup that is being read. Its contents are not verified until it has been read to the end.
pub struct Backup<R> {
    summary: Summary,
    body: Body<R>,
}

struct Body<R> {
    input: BufReader<GzDecoder<BufReader<R>>>,
    hash: Xxh3,
}

impl<R: Read> Backup<R> {
    /// Reads the header, and checks the format and the level.
    pub fn open(input: R) -> Result<Self, BackupError> {
        let backup = Self::open_any_level(input)?;
        if backup.summary.level > Level::NEWEST.number() {
            let Summary { level, version, .. } = backup.summary;
            return Err(BackupError::NewerLevel { level, version });
        }
        Ok(backup)
    }

    /// Like [`Self::open`], for a caller that only copies and verifies the backup, and so need not know its level.
    pub fn open_any_level(input: R) -> Result<Self, BackupError> {
        let mut input = BufReader::with_capacity(PIECE_LEN, input);
        let mut magic = Vec::new();
        input.by_ref().take(MAGIC.len() as u64).read_to_end(&mut magic)?;
        if !MAGIC.starts_with(&magic) {
            return Err(BackupError::Foreign);
        }
        let format = u32::from_be_bytes(array(&mut input)?);
        match format {
            FIRST_FORMAT..=FORMAT => {}
            0 => return Err(BackupError::Foreign),
            newer => return Err(BackupError::NewerFormat(newer)),
        }
        let input = BufReader::with_capacity(PIECE_LEN, GzDecoder::new(input));
        let mut body = Body { input, hash: Xxh3::new() };
        let mut summary: Summary = body.value()?;
        if format > FIRST_FORMAT {
            summary.authorities = body.value()?;
        }
        if let Some(extra) = body.input.get_ref().header().and_then(|header| header.extra()) {
            annex::merge(extra, &mut summary).map_err(|why| BackupError::Broken(why.to_owned()))?;
        }
        Ok(Self { summary, body })
    }

    /// The backup's header.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Reads the rest of the backup, and returns its digest if the digest matches the contents.
    pub fn verify(self) -> Result<u128, BackupError> {
        self.rows(|_, _| Ok(()))
    }

    /// Like [`Self::verify`], and also passes every key and value to `visit`.
    pub(crate) fn rows<E: From<BackupError>>(
        mut self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<u128, E> {
        let mut key = Vec::new();
        let mut value = Vec::new();
        while self.body.row(&mut key, &mut value).map_err(BackupError::from)? {
            visit(&key, &value)?;
        }
        Ok(self.body.finish()?)
    }
}

impl<R> fmt::Debug for Backup<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup").field("summary", &self.summary).finish_non_exhaustive()
    }
}

impl<R: Read> Body<R> {
    fn value<T: DeserializeOwned>(&mut self) -> Result<T, BackupError> {
        let len = self.length()?;
        let mut bytes = Vec::new();
        self.fill(&mut bytes, len)?;
        decode_value(&bytes).map_err(|error| BackupError::Broken(error.to_string()))
    }

    /// Reads the next row. Returns `false` at the end marker.
    fn row(&mut self, key: &mut Vec<u8>, value: &mut Vec<u8>) -> io::Result<bool> {
        let key_len = self.length()?;
        let value_len = self.length()?;
        self.fill(key, key_len)?;
        self.fill(value, value_len)?;
        Ok(key_len > 0)
    }

    fn length(&mut self) -> io::Result<usize> {
        let bytes = array(&mut self.input)?;
        self.hash.update(&bytes);
        Ok(u32::from_be_bytes(bytes) as usize)
    }

    /// Reads `len` bytes. The buffer grows as data arrives, so that a corrupt length cannot cause a huge allocation.
    fn fill(&mut self, bytes: &mut Vec<u8>, len: usize) -> io::Result<()> {
        bytes.clear();
        while bytes.len() < len {
            let had = bytes.len();
            bytes.resize(len.min(had + PIECE_LEN), 0);
            self.input.read_exact(&mut bytes[had..])?;
        }
        self.hash.update(bytes);
        Ok(())
    }

    fn finish(mut self) -> Result<u128, BackupError> {
        let digest = u128::from_be_bytes(array(&mut self.input)?);
        if digest != self.hash.digest128() {
            return Err(BackupError::Broken("its digest does not match its contents".to_owned()));
        }
        // Read to the end, because decompression and decryption make their final checks only there.
        if !self.input.fill_buf()?.is_empty() || !self.input.get_mut().get_mut().fill_buf()?.is_empty() {
            return Err(BackupError::Broken("unexpected data follows the end of the backup".to_owned()));
        }
        Ok(digest)
    }
}

fn array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(level: u32) -> Vec<u8> {
        written_for(level, level)
    }

    fn written_for(known_level: u32, level: u32) -> Vec<u8> {
        let summary = Summary {
            level,
            version: "9.9.9".to_owned(),
            cluster: ClusterId(5),
            taken_at_ms: 6,
            index: 7,
            last_push: PushId(8),
            terminals: 9,
            voters: Vec::new(),
            authorities: vec![Authority([3; 32])],
        };
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes, &summary, known_level).expect("begin");
        writer.row(b"mark", b"").expect("row");
        writer.row(b"long", &[7; PIECE_LEN + 1]).expect("row");
        writer.finish().expect("finish");
        bytes
    }

    fn rows(bytes: &[u8]) -> Result<Vec<[Vec<u8>; 2]>, BackupError> {
        let mut rows = Vec::new();
        Backup::open(bytes)?.rows(|key, value| {
            rows.push([key.to_vec(), value.to_vec()]);
            Ok::<_, BackupError>(())
        })?;
        Ok(rows)
    }

    #[test]
    fn rows_are_read_as_they_were_written() {
        let expected = [[b"mark".to_vec(), Vec::new()], [b"long".to_vec(), vec![7; PIECE_LEN + 1]]];
        assert_eq!(rows(&written(7)).expect("read"), expected);
    }

    #[test]
    fn a_backup_that_is_cut_off_anywhere_or_goes_on_is_refused() {
        let bytes = written(7);
        for len in 0..bytes.len() {
            assert!(matches!(rows(&bytes[..len]), Err(BackupError::Broken(_))), "{len}");
        }
        assert!(matches!(rows(&[&bytes[..], b"\n"].concat()), Err(BackupError::Broken(_))));
    }

    #[test]
    fn a_changed_row_is_found_by_the_digest_although_it_was_compressed_anew() {
        let bytes = written(7);
        let (head, compressed) = bytes.split_at(MAGIC.len() + 4);
        let mut body = Vec::new();
        GzDecoder::new(compressed).read_to_end(&mut body).expect("gzip");
        body[1_000] ^= 1;
        let mut changed = GzEncoder::new(head.to_vec(), Compression::fast());
        changed.write_all(&body).expect("gzip");
        let error = rows(&changed.finish().expect("gzip")).expect_err("changed");
        assert!(error.to_string().contains("its digest"), "{error}");
    }

    #[test]
    fn a_backup_for_an_older_reader_has_the_first_format_and_loses_nothing() {
        let (plain, annexed) = (written(9), written_for(0, 9));
        assert_eq!([plain[MAGIC.len() + 3], annexed[MAGIC.len() + 3]], [2, 1]);
        let summary = |bytes: &[u8]| Backup::open(bytes).expect("open").summary;
        assert_eq!(summary(&annexed), summary(&plain));
        assert_eq!(rows(&annexed).expect("read"), rows(&plain).expect("read"));
    }

    #[test]
    fn a_change_anywhere_in_the_annex_is_found() {
        const GZIP_HEADER_LEN: usize = 10;
        let bytes = written_for(0, 9);
        let begin = MAGIC.len() + 4 + GZIP_HEADER_LEN;
        for at in begin..begin + 2 + usize::from(bytes[begin]) {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(matches!(rows(&changed), Err(BackupError::Broken(_))), "{at}");
        }
    }

    #[test]
    fn a_backup_of_a_later_level_can_be_copied_but_not_restored() {
        let bytes = written_for(Level::NEWEST.number(), Level::NEWEST.number() + 1);
        Backup::open_any_level(&bytes[..]).and_then(Backup::verify).expect("verify");
        assert!(matches!(rows(&bytes), Err(BackupError::NewerLevel { .. })));
    }

    #[test]
    fn a_backup_of_a_later_release_says_which_to_use() {
        let error = rows(&written(Level::NEWEST.number() + 1)).expect_err("newer level");
        assert!(error.to_string().contains("carillon 9.9.9 took it"), "{error}");
        let mut bytes = written(7);
        bytes[MAGIC.len() + 3] = 3;
        assert!(matches!(rows(&bytes), Err(BackupError::NewerFormat(3))));
        assert!(matches!(rows(b"PK\x03\x04"), Err(BackupError::Foreign)));
    }
}
