//! [`Key`], a byte string that is optimised for lookups and sorting.
//!
//! Apply spends most of its time finding and sorting keys. So nearly all keys are stored inline and compared as three
//! integers (measured: comparing vectors took a fifth of apply's time).

use std::{cmp::Ordering, hash, ops::Deref};

/// The longest key that is stored inline. A UUID fits as an idempotency key. Keys with a long name or topic go on the
/// heap.
const SHORT_LEN_MAX: usize = 46;

/// A database key, which begins with its tag. Keys are ordered bytewise, as in RocksDB.
#[derive(Clone)]
pub(crate) struct Key(Bytes);

#[derive(Clone)]
enum Bytes {
    /// The bytes, padded with zeros, followed by their length. These arrays sort like the keys themselves: if
    /// two keys are equal after padding, such as `[1]` and `[1, 0]`, the length puts the shorter one first.
    Short([u8; SHORT_LEN_MAX + 1]),
    Long(Vec<u8>),
}

impl Key {
    pub(crate) const fn new() -> Self {
        Self(Bytes::Short([0; SHORT_LEN_MAX + 1]))
    }

    #[inline]
    pub(crate) fn push(&mut self, byte: u8) {
        self.extend(&[byte]);
    }

    #[inline]
    pub(crate) fn extend(&mut self, more: &[u8]) {
        if let Bytes::Short([bytes @ .., len]) = &mut self.0 {
            let from = usize::from(*len);
            let to = from + more.len();
            if let Some(rest) = bytes.get_mut(from..to) {
                rest.copy_from_slice(more);
                *len = to as u8;
                return;
            }
        }
        self.extend_on_heap(more);
    }

    /// Appends bytes that do not fit inline. Never inlined, so that [`Self::extend`] stays small enough to be inlined
    /// and copies integers without a call.
    #[inline(never)]
    fn extend_on_heap(&mut self, more: &[u8]) {
        match &mut self.0 {
            Bytes::Long(bytes) => bytes.extend_from_slice(more),
            Bytes::Short(_) => self.0 = Bytes::Long([&self[..], more].concat()),
        }
    }

    pub(crate) fn into_vec(self) -> Vec<u8> {
        match self.0 {
            Bytes::Short(_) => self.to_vec(),
            Bytes::Long(bytes) => bytes,
        }
    }
}

impl From<&[u8]> for Key {
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        let mut key = Self::new();
        key.extend(bytes);
        key
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Bytes::Short([bytes @ .., len]) => &bytes[..usize::from(*len)],
            Bytes::Long(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (Bytes::Short(one), Bytes::Short(other)) => {
                let compare = |at: usize| word(one, at).cmp(&word(other, at));
                // The array has 47 bytes, so the third word overlaps the second by one byte. That byte is
                // already known to be equal.
                compare(0).then_with(|| compare(16)).then_with(|| compare(SHORT_LEN_MAX + 1 - 16))
            }
            _ => self[..].cmp(&other[..]),
        }
    }
}

/// Returns the 16 bytes from `at` on as an integer.
#[inline]
fn word(bytes: &[u8; SHORT_LEN_MAX + 1], at: usize) -> u128 {
    bytes[at..].first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes))
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Bytes::Short(one), Bytes::Short(other)) => one == other,
            _ => self[..] == other[..],
        }
    }
}

impl Eq for Key {}

impl hash::Hash for Key {
    fn hash<H: hash::Hasher>(&self, state: &mut H) {
        // A key is never hashed together with other fields, so its length needs no prefix.
        state.write(self);
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self[..].fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Generates keys from few byte values, so that many share a prefix, with lengths around the inline limit.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![Just(0), Just(1), Just(u8::MAX)];
        prop_oneof![
            proptest::collection::vec(byte.clone(), 0..4),
            proptest::collection::vec(byte, 14..56),
            proptest::collection::vec(Just(0), 0..56),
        ]
    }

    proptest! {
        #[test]
        fn keys_have_the_order_of_their_bytes(one in bytes(), other in bytes()) {
            let (a, b) = (Key::from(&one[..]), Key::from(&other[..]));
            prop_assert_eq!((a.cmp(&b), a == b), (one.cmp(&other), one == other));
        }

        #[test]
        fn every_byte_of_a_key_affects_its_order(one in bytes(), at in 0..56_usize) {
            let mut other = one.clone();
            if let Some(byte) = other.get_mut(at) {
                *byte ^= 1;
            }
            prop_assert_eq!(Key::from(&one[..]).cmp(&Key::from(&other[..])), one.cmp(&other));
        }

        #[test]
        fn extending_a_key_concatenates_the_bytes(parts in proptest::collection::vec(bytes(), 0..4)) {
            let mut key = Key::new();
            parts.iter().for_each(|part| key.extend(part));
            prop_assert_eq!(&key[..], parts.concat());
            prop_assert_eq!(key.into_vec(), parts.concat());
        }
    }

    #[test]
    fn a_key_takes_48_bytes() {
        assert_eq!(size_of::<Key>(), 48);
    }
}
