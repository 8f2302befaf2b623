//! Backups: the result does not depend on how the bytes are split, and a backup that is cut short is refused.

use flate2::Crc;
use raft_store::recovery::backup::{Backup, MAGIC, Summary};
use xxhash_rust::xxh3::xxh3_128;

use crate::pieces::{Pieces, piece_len};

/// The input is a whole file, or a format number and the contents before their digest and compression.
/// Mutations of a whole file would rarely get past the checksums.
pub(crate) fn check(data: &[u8]) -> bool {
    let file = match data {
        [format, contents @ ..] if !data.starts_with(MAGIC) => pack(*format, contents),
        _ => data.to_vec(),
    };
    let whole = read(&file, usize::MAX);
    assert_eq!(whole, read(&file, piece_len(data)), "the result depends on how the bytes are split");
    if whole.is_some() {
        assert_eq!(read(&file[..file.len() - piece_len(data)], usize::MAX), None, "a cut backup is accepted");
    }
    whole.is_some()
}

fn read(file: &[u8], piece_len: usize) -> Option<(Summary, u128)> {
    let backup = Backup::open(Pieces { rest: file, piece_len }).ok()?;
    Some((backup.summary().clone(), backup.verify().ok()?))
}

/// Writes gzip with one uncompressed block, which is much faster than setting up an encoder.
fn pack(format: u8, contents: &[u8]) -> Vec<u8> {
    const GZIP_AND_BLOCK_HEADER: &[u8] = b"\x1f\x8b\x08\0\0\0\0\0\0\xff\x01";
    let body = [contents, &xxh3_128(contents).to_be_bytes()].concat();
    let len = body.len() as u16;
    let mut crc = Crc::new();
    crc.update(&body);
    [
        &MAGIC[..],
        &u32::from(format).to_be_bytes(),
        GZIP_AND_BLOCK_HEADER,
        &len.to_le_bytes(),
        &(!len).to_le_bytes(),
        &body,
        &crc.sum().to_le_bytes(),
        &crc.amount().to_le_bytes(),
    ]
    .concat()
}
