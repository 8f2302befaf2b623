//! Sets of terminal numbers as rows hold them: a version byte, then the portable format of Roaring bitmaps.

use roaring::RoaringBitmap;

/// First byte of a stored set.
pub(super) const SET_VERSION: u8 = 1;

/// A set of terminal numbers to bytes. Equal sets give equal bytes: run containers, which depend on a set's
/// history, are undone first.
#[inline]
pub fn encode_set(set: &mut RoaringBitmap) -> Vec<u8> {
    let mut bytes = vec![SET_VERSION];
    bytes.extend(set_body(set));
    bytes
}

/// `None` unless these are the bytes of a set.
#[inline]
pub fn parse_set(bytes: &[u8]) -> Option<RoaringBitmap> {
    parse_body(bytes.strip_prefix(&[SET_VERSION])?)
}

/// The empty set has no bytes. The checked reader: damaged bytes must not build a bitmap that panics later.
pub(super) fn parse_body(body: &[u8]) -> Option<RoaringBitmap> {
    if body.is_empty() { Some(RoaringBitmap::new()) } else { RoaringBitmap::deserialize_from(body).ok() }
}

/// As [`encode_set`], without a version.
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
