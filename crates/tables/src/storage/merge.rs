//! The RocksDB merge operator for the sets of broad pushes: the union of bitmaps.
//!
//! Receipts are written as small operands, so that the whole set is not rewritten. This costs 0.03 CPU-µs per receipt.
//! One row per receipt would cost 2.8 CPU-µs.
//!
//! A read must merge all unflushed operands: counting a push's terminals took 195 ms over many operands,
//! against 8 ms over at most 64. So about one change in 64 writes the whole set, which
//! makes the earlier operands obsolete. RocksDB's `max_successive_merges` would cost two thirds of apply's
//! time instead, because past that bound every write reads all operands.
//!
//! RocksDB calls the operator during reads, flushes and compactions, with whatever bytes are on disk. A panic or `None`
//! would block the database permanently. So input that cannot be parsed produces [`DAMAGED`], which a later read
//! reports as an error.

use cluster_proto::rows::{encode_set, parse_set};
use roaring::RoaringBitmap;
use rocksdb::MergeOperands;

/// The result of a union with an invalid part. It is not a valid set either, so readers detect the damage.
const DAMAGED: &[u8] = &[0];

pub(super) fn union(_key: &[u8], existing: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    Some(union_of(existing.into_iter().chain(operands)))
}

fn union_of<'a>(parts: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut all = RoaringBitmap::new();
    for part in parts {
        match parse_set(part) {
            Some(set) => all |= set,
            None => return DAMAGED.to_vec(),
        }
    }
    encode_set(&mut all)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::storage::value;

    #[test]
    fn the_union_of_sets_is_their_union_in_any_grouping() {
        let bytes = |range: std::ops::Range<u32>| encode_set(&mut range.collect());
        let (a, b, c) = (bytes(0..5), bytes(3..9), bytes(70_000..80_000));
        let left = union_of([&union_of([&a[..], &b].into_iter())[..], &c].into_iter());
        let right = union_of([&a[..], &union_of([&b[..], &c].into_iter())].into_iter());
        assert_eq!(left, right);
        assert_eq!(parse_set(&left).map(|set| set.len()), Some(9 + 10_000));
    }

    #[test]
    fn damage_stays_visible() {
        let good = encode_set(&mut RoaringBitmap::from_iter([1, 2]));
        let merged = union_of([&good[..], b"\x01 no bitmap"].into_iter());
        assert_eq!(merged, DAMAGED);
        assert_eq!(union_of([&merged[..], &good].into_iter()), DAMAGED);
        assert!(value::decode_set(b"k", &merged).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 0..5)) {
            union_of(parts.iter().map(Vec::as_slice));
        }

        #[test]
        fn bitmaps_with_flipped_bytes_never_panic(
            values in prop::collection::vec(0u32..200_000, 1..300),
            flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        ) {
            let mut bytes = encode_set(&mut values.into_iter().collect());
            for (at, with) in flips {
                let at = at.index(bytes.len());
                bytes[at] ^= with;
            }
            let merged = union_of([&bytes[..], &bytes].into_iter());
            prop_assert!(!merged.is_empty());
        }
    }
}
