//! The stored form of sets of terminal numbers: a version byte, followed by a Roaring bitmap in the portable format.

use roaring::RoaringBitmap;

/// The first byte of a stored set.
pub(super) const SET_VERSION: u8 = 1;

/// Encodes a set of terminal numbers. Run containers depend on a set's history, so they are removed first; equal sets
/// thus have equal bytes.
#[inline]
pub fn encode_set(set: &mut RoaringBitmap) -> Vec<u8> {
    let mut bytes = vec![SET_VERSION];
    bytes.extend(set_body(set));
    bytes
}

/// Decodes a set. Returns `None` if the bytes are invalid.
#[inline]
pub fn parse_set(bytes: &[u8]) -> Option<RoaringBitmap> {
    parse_body(bytes.strip_prefix(&[SET_VERSION])?)
}

/// Decodes a set without its version byte; no bytes mean the empty set. Uses the validating reader, because damaged
/// bytes must not build a bitmap that panics later.
pub(super) fn parse_body(body: &[u8]) -> Option<RoaringBitmap> {
    if body.is_empty() { Some(RoaringBitmap::new()) } else { RoaringBitmap::deserialize_from(body).ok() }
}

/// Like [`encode_set`], without the version byte.
pub fn set_body(set: &mut RoaringBitmap) -> Vec<u8> {
    if set.is_empty() {
        return Vec::new();
    }
    set.remove_run_compression();
    let mut bytes = Vec::with_capacity(set.serialized_size());
    // Writing to a Vec cannot fail.
    let _ = set.serialize_into(&mut bytes);
    bytes
}

/// Looks a number up in an encoded set without decoding it. Returns `None` unless the set lies in exactly one block.
pub fn block_contains(bytes: &[u8], no: u32) -> Option<bool> {
    // The portable format's cookie for "no run containers", and a count of one container.
    const START: [u8; 9] = [SET_VERSION, 0x3a, 0x30, 0, 0, 1, 0, 0, 0];
    const ARRAY_LEN_MAX: u16 = 4_096;
    let (words, _) = bytes.strip_prefix(&START)?.as_chunks::<2>();
    let [block, len_less_one, _, _, values @ ..] = words else { return None };
    let low = no as u16;
    let is_there = if u16::from_le_bytes(*len_less_one) < ARRAY_LEN_MAX {
        values.binary_search_by_key(&low, |value| u16::from_le_bytes(*value)).is_ok()
    } else {
        u16::from_le_bytes(*values.get(usize::from(low / 16))?) & (1 << (low % 16)) != 0
    };
    Some(is_there && u32::from(u16::from_le_bytes(*block)) == no >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoded_block_has_the_members_of_its_set() {
        for len in [1, 4_096, 4_097, 9_000] {
            let mut set: RoaringBitmap = (0..len).map(|n| 65_536 + 7 * n).collect();
            let bytes = encode_set(&mut set);
            assert!((0..140_000).all(|no| block_contains(&bytes, no) == Some(set.contains(no))), "{len}");
        }
        assert_eq!(block_contains(&encode_set(&mut [1, 70_000].into()), 1), None);
    }
}
