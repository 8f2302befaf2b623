//! Carries the parts of a summary that the command lines of 0.2.0 and 0.3.0 would refuse: the level and the CAs.
//!
//! Those programs verify a backup while they store it. They accept any rows, but no later format or level than their own.
//! So the summary states level 7, and the annex is the extra field of the gzip header, which they skip. If such a program
//! restores the backup, it finds the real level in the rows, and refuses one that it does not know.
//!
//! ```text
//! "Ca", u16 length (little-endian, as in gzip), the level and the CAs (postcard), their XXH3-64
//! ```

use std::{io, mem};

use cluster_proto::{Level, codec::decode_value};
use xxhash_rust::xxh3::xxh3_64;

use super::Summary;

/// The level of the first release that could take backups.
pub(super) const STATED_LEVEL: u32 = Level::V0_2.number();
const FIELD_ID: &[u8] = b"Ca";

/// Removes from the summary what older readers refuse, and returns that as an annex.
pub(super) fn split_off(summary: &mut Summary) -> io::Result<Vec<u8>> {
    let moved = (mem::replace(&mut summary.level, STATED_LEVEL), mem::take(&mut summary.authorities));
    frame(&postcard::to_vec(&moved).map_err(io::Error::other)?).ok_or_else(|| {
        io::Error::other("the node trusts too many CAs for this format: use a newer command line")
    })
}

/// Reverses [`split_off`].
pub(super) fn merge(annex: &[u8], summary: &mut Summary) -> Result<(), &'static str> {
    let content = annex.get(4..annex.len().saturating_sub(8));
    let content = content.filter(|content| frame(content).as_deref() == Some(annex));
    let moved = content.and_then(|content| decode_value(content).ok());
    (summary.level, summary.authorities) = moved.ok_or("its header does not match its checksum")?;
    Ok(())
}

/// Returns `None` if the result would not fit into a gzip header.
fn frame(content: &[u8]) -> Option<Vec<u8>> {
    let len = u16::try_from(content.len() + 12).ok()? - 4;
    Some([FIELD_ID, &len.to_le_bytes(), content, &xxh3_64(content).to_be_bytes()].concat())
}
