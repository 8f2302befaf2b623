//! Sets of terminals, held as Roaring bitmaps of terminal numbers, with a cheaper form for a few terminals.

mod few;

use std::{
    borrow::Cow,
    fmt,
    ops::{BitAnd, BitOr, BitOrAssign, Sub, SubAssign},
};

use roaring::RoaringBitmap;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use self::few::Few;
use crate::TerminalNo;

/// A set of terminal numbers. A small set is serialised as a list, and a larger one as a compressed bitmap.
#[derive(Clone, Default)]
pub struct TerminalSet(Members);

/// A few terminals have their own variant, because a bitmap needs two allocations. Most pushes go to the devices of one
/// user, and each passes through a dozen sets.
#[derive(Clone)]
enum Members {
    Few(Few),
    /// Any number of terminals, possibly also a few.
    Any(RoaringBitmap),
}

impl Default for Members {
    fn default() -> Self {
        Self::Few(Few::default())
    }
}

/// Sets up to this size are shorter as a list of varints.
const LIST_LEN_MAX: u64 = 32;

#[derive(Serialize, Deserialize)]
enum Wire<List> {
    List(List),
    Bitmap(Vec<u8>),
}

/// A set that is deserialised from a list of numbers, without a vector in between.
struct Listed(TerminalSet);

impl TerminalSet {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a set of one terminal.
    pub fn one(no: TerminalNo) -> Self {
        Self(Members::Few(Few::one(no.0)))
    }

    /// Like collecting, but faster for numbers that are strictly ascending.
    pub fn from_sorted(nos: &[TerminalNo]) -> Self {
        if nos.len() <= few::CAPACITY {
            return nos.iter().copied().collect();
        }
        RoaringBitmap::from_sorted_iter(nos.iter().map(|no| no.0))
            .map_or_else(|_| nos.iter().copied().collect(), Self::from)
    }

    /// Returns whether `no` is in the set.
    #[inline]
    pub fn contains(&self, no: TerminalNo) -> bool {
        match &self.0 {
            Members::Few(few) => few.as_slice().contains(&no.0),
            Members::Any(bitmap) => bitmap.contains(no.0),
        }
    }

    /// Adds `no`, and returns whether it was new.
    #[inline]
    pub fn insert(&mut self, no: TerminalNo) -> bool {
        match &mut self.0 {
            Members::Few(few) => match few.insert(no.0) {
                Some(is_new) => is_new,
                None => {
                    self.0 = Members::Any(few.as_slice().iter().chain([&no.0]).collect());
                    true
                }
            },
            Members::Any(bitmap) => bitmap.insert(no.0),
        }
    }

    /// Removes `no`, and returns whether it was present.
    #[inline]
    pub fn remove(&mut self, no: TerminalNo) -> bool {
        match &mut self.0 {
            Members::Few(few) => {
                let was_present = few.as_slice().contains(&no.0);
                *few = few.filtered(|other| other != no.0);
                was_present
            }
            Members::Any(bitmap) => bitmap.remove(no.0),
        }
    }

    /// Returns the number of terminals.
    #[inline]
    pub fn len(&self) -> u64 {
        match &self.0 {
            Members::Few(few) => few.as_slice().len() as u64,
            Members::Any(bitmap) => bitmap.len(),
        }
    }

    /// Returns whether the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        match &self.0 {
            Members::Few(few) => few.as_slice().is_empty(),
            Members::Any(bitmap) => bitmap.is_empty(),
        }
    }

    /// Returns the terminal of a set that has exactly one.
    #[inline]
    pub fn only(&self) -> Option<TerminalNo> {
        match &self.0 {
            Members::Few(few) => <[u32; 1]>::try_from(few.as_slice()).ok().map(|[one]| TerminalNo(one)),
            Members::Any(bitmap) => bitmap.min().filter(|min| bitmap.max() == Some(*min)).map(TerminalNo),
        }
    }

    /// Returns the terminals in ascending order.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = TerminalNo> + '_ {
        match &self.0 {
            Members::Few(few) => Iter::Few(few.as_slice().iter()),
            Members::Any(bitmap) => Iter::Any(bitmap.iter()),
        }
    }

    /// Returns the number of terminals that are in both sets.
    pub fn intersection_len(&self, other: &Self) -> u64 {
        match (&self.0, &other.0) {
            (Members::Any(ours), Members::Any(theirs)) => ours.intersection_len(theirs),
            _ => (self & other).len(),
        }
    }

    /// Returns the size of the set as a bitmap in the portable format, in bytes.
    pub fn serialized_size(&self) -> usize {
        match &self.0 {
            Members::Few(few) => few.serialized_size(),
            Members::Any(bitmap) => bitmap.serialized_size(),
        }
    }

    /// Returns the set as a bitmap, for operations that this type lacks.
    pub fn bitmap(&self) -> Cow<'_, RoaringBitmap> {
        match &self.0 {
            Members::Few(few) => Cow::Owned(few.as_slice().iter().collect()),
            Members::Any(bitmap) => Cow::Borrowed(bitmap),
        }
    }

    /// Converts the set into a bitmap.
    pub fn into_bitmap(self) -> RoaringBitmap {
        match self.0 {
            Members::Few(few) => few.as_slice().iter().collect(),
            Members::Any(bitmap) => bitmap,
        }
    }
}

enum Iter<'a> {
    Few(std::slice::Iter<'a, u32>),
    Any(roaring::bitmap::Iter<'a>),
}

impl Iterator for Iter<'_> {
    type Item = TerminalNo;

    #[inline]
    fn next(&mut self) -> Option<TerminalNo> {
        match self {
            Self::Few(nos) => nos.next().copied().map(TerminalNo),
            Self::Any(nos) => nos.next().map(TerminalNo),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Self::Few(nos) => nos.size_hint(),
            Self::Any(nos) => nos.size_hint(),
        }
    }
}

impl From<RoaringBitmap> for TerminalSet {
    fn from(bitmap: RoaringBitmap) -> Self {
        match bitmap.min() {
            None => Self::new(),
            Some(only) if bitmap.max() == Some(only) => Self::one(TerminalNo(only)),
            Some(_) => Self(Members::Any(bitmap)),
        }
    }
}

impl FromIterator<TerminalNo> for TerminalSet {
    fn from_iter<I: IntoIterator<Item = TerminalNo>>(nos: I) -> Self {
        let (mut few, mut nos) = (Few::default(), nos.into_iter().map(|no| no.0));
        match nos.find(|no| few.insert(*no).is_none()) {
            None => Self(Members::Few(few)),
            Some(next) => {
                Self(Members::Any(few.as_slice().iter().copied().chain([next]).chain(nos).collect()))
            }
        }
    }
}

impl PartialEq for TerminalSet {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Members::Any(ours), Members::Any(theirs)) => ours == theirs,
            _ => self.iter().eq(other.iter()),
        }
    }
}

impl Eq for TerminalSet {}

impl BitAnd for &TerminalSet {
    type Output = TerminalSet;

    fn bitand(self, other: Self) -> TerminalSet {
        let among =
            |few: &Few, all: Self| TerminalSet(Members::Few(few.filtered(|no| all.contains(TerminalNo(no)))));
        match (&self.0, &other.0) {
            (Members::Few(few), _) => among(few, other),
            (_, Members::Few(few)) => among(few, self),
            (Members::Any(ours), Members::Any(theirs)) => (ours & theirs).into(),
        }
    }
}

impl BitOrAssign<&Self> for TerminalSet {
    #[inline]
    fn bitor_assign(&mut self, other: &Self) {
        match (&mut self.0, &other.0) {
            (Members::Few(ours), Members::Few(theirs)) if ours.as_slice().is_empty() => *ours = *theirs,
            (_, Members::Few(few)) => few.as_slice().iter().for_each(|no| _ = self.insert(TerminalNo(*no))),
            (_, Members::Any(theirs)) if theirs.is_empty() => {}
            (Members::Few(few), Members::Any(theirs)) => {
                let mut both = theirs.clone();
                both.extend(few.as_slice());
                self.0 = Members::Any(both);
            }
            (Members::Any(ours), Members::Any(theirs)) => *ours |= theirs,
        }
    }
}

impl SubAssign<&Self> for TerminalSet {
    #[inline]
    fn sub_assign(&mut self, other: &Self) {
        match (&mut self.0, &other.0) {
            (Members::Few(few), _) => *few = few.filtered(|no| !other.contains(TerminalNo(no))),
            (Members::Any(ours), Members::Few(few)) => {
                few.as_slice().iter().for_each(|no| _ = ours.remove(*no))
            }
            (Members::Any(ours), Members::Any(theirs)) => *ours -= theirs,
        }
    }
}

impl BitOr<&Self> for TerminalSet {
    type Output = Self;

    fn bitor(mut self, other: &Self) -> Self {
        self |= other;
        self
    }
}

impl Sub<&Self> for TerminalSet {
    type Output = Self;

    #[inline]
    fn sub(mut self, other: &Self) -> Self {
        self -= other;
        self
    }
}

impl fmt::Debug for TerminalSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TerminalSet(len={})", self.len())
    }
}

impl Serialize for TerminalSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let wire: Wire<Cow<'_, [u32]>> = match &self.0 {
            Members::Few(few) => Wire::List(few.as_slice().into()),
            Members::Any(bitmap) if bitmap.len() <= LIST_LEN_MAX => Wire::List(bitmap.iter().collect()),
            Members::Any(bitmap) => {
                let mut bytes = Vec::with_capacity(bitmap.serialized_size());
                bitmap.serialize_into(&mut bytes).map_err(ser::Error::custom)?;
                Wire::Bitmap(bytes)
            }
        };
        wire.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TerminalSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Wire::deserialize(deserializer)? {
            Wire::List(Listed(set)) => Ok(set),
            // Use the validating reader: bytes from a peer must not build a bitmap that panics later.
            Wire::Bitmap(bytes) => {
                RoaringBitmap::deserialize_from(&bytes[..]).map(Self::from).map_err(de::Error::custom)
            }
        }
    }
}

impl<'de> Deserialize<'de> for Listed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Inserting;

        impl<'de> de::Visitor<'de> for Inserting {
            type Value = Listed;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list of terminal numbers")
            }

            #[inline]
            fn visit_seq<A: de::SeqAccess<'de>>(self, mut nos: A) -> Result<Listed, A::Error> {
                let Some(first) = nos.next_element()? else { return Ok(Listed(TerminalSet::new())) };
                let mut set = TerminalSet::one(TerminalNo(first));
                while let Some(no) = nos.next_element()? {
                    set.insert(TerminalNo(no));
                }
                Ok(Listed(set))
            }
        }

        deserializer.deserialize_seq(Inserting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_and_large_sets_survive_the_wire() {
        for n in [0, 1, 32, 33, 100_000] {
            let set: TerminalSet = (0..n).map(|i| TerminalNo(i * 3)).collect();
            let bytes = postcard::to_vec(&set).expect("serialize");
            assert_eq!(postcard::from_bytes::<TerminalSet>(&bytes).expect("deserialize"), set);
        }
    }

    /// Returns every subset of five numbers in three blocks, in each of its representations.
    fn all_forms() -> Vec<(TerminalSet, RoaringBitmap)> {
        let subset = |mask: u32| (0..5).filter(|bit| mask >> bit & 1 == 1).map(|bit| bit * 40_000).collect();
        let forms = |bitmap: RoaringBitmap| {
            let collected = bitmap.iter().rev().map(TerminalNo).collect();
            [TerminalSet(Members::Any(bitmap.clone())), bitmap.clone().into(), collected]
                .map(|set| (set, bitmap.clone()))
        };
        (0..32).map(subset).flat_map(forms).collect()
    }

    #[test]
    fn the_small_form_takes_no_more_room_than_a_bitmap() {
        assert_eq!(size_of::<TerminalSet>(), size_of::<RoaringBitmap>());
    }

    #[test]
    fn a_small_set_is_its_bitmap_in_everything() {
        for (set, bitmap) in all_forms() {
            assert_eq!((set.len(), set.is_empty()), (bitmap.len(), bitmap.is_empty()));
            assert_eq!(set.serialized_size(), bitmap.serialized_size());
            assert!(set.iter().eq(bitmap.iter().map(TerminalNo)));
            assert_eq!(set.only(), bitmap.min().filter(|_| bitmap.len() == 1).map(TerminalNo));
            let list = postcard::to_vec(&Wire::List(Vec::from_iter(&bitmap)));
            assert_eq!(postcard::to_vec(&set), list);
            let (mut set, mut bitmap) = (set, bitmap);
            assert_eq!(set.insert(TerminalNo(0)), bitmap.insert(0));
            assert_eq!(set.remove(TerminalNo(40_000)), bitmap.remove(40_000));
            assert_eq!(set.into_bitmap(), bitmap);
        }
    }

    #[test]
    fn sets_of_either_form_combine_as_their_bitmaps() {
        for (one, ours) in all_forms() {
            for (other, theirs) in all_forms() {
                assert_eq!(one == other, ours == theirs);
                assert_eq!(one.intersection_len(&other), ours.intersection_len(&theirs));
                assert_eq!((&one & &other).into_bitmap(), &ours & &theirs);
                assert_eq!((one.clone() | &other).into_bitmap(), &ours | &theirs);
                assert_eq!((one.clone() - &other).into_bitmap(), &ours - &theirs);
            }
        }
    }

    #[test]
    fn damaged_bitmap_bytes_are_an_error() {
        let bytes = postcard::to_vec(&Wire::<()>::Bitmap(vec![0xff; 40])).expect("serialize");
        assert!(postcard::from_bytes::<TerminalSet>(&bytes).is_err());
    }
}
