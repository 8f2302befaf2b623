//! Identifiers. Each is a newtype, so that two ids of the same integer type cannot be mixed up.

use std::{fmt, num::NonZeroU16};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, Visitor},
};
use smol_str::SmolStr;

use crate::limits::TERMINAL_ID_LEN_MAX;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($int:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $int);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.0)
            }
        }
    };
}

id! {
    /// Identifies a node of the cluster, whatever its roles. It survives restarts, and is never reused for another
    /// machine.
    NodeId(u64)
}
id! {
    /// Identifies one run of an edge. Each later incarnation of the same node has a larger number.
    Incarnation(u64)
}
id! {
    /// Identifies an app (tenant). [`AppId::DEFAULT`] exists from the start.
    AppId(u32)
}
id! {
    /// The dense number that represents a terminal in bitmaps. Numbers below [`TerminalNo::UNREGISTERED_FIRST`] are
    /// assigned permanently at registration. The others are temporary numbers of unregistered clients and shares, and
    /// are reused.
    TerminalNo(u32)
}
id! {
    /// Identifies one of the control groups of a cluster. Partition 255 is reserved for [`PushId::retained`].
    Partition(u8)
}
id! {
    /// Identifies a push. The upper 8 bits are its partition, and the lower 56 bits are a counter in log order.
    PushId(u64)
}
id! {
    /// Identifies one session of a terminal. A clean start or an expiry leads to a new id. Ids ascend in log order.
    SessionId(u64)
}

impl AppId {
    /// The app named `default`.
    pub const DEFAULT: Self = Self(1);
}

impl TerminalNo {
    /// The first temporary number.
    pub const UNREGISTERED_FIRST: Self = Self(1 << 31);

    /// Returns whether this number was assigned at registration.
    pub fn is_registered(self) -> bool {
        self < Self::UNREGISTERED_FIRST
    }

    /// Returns the block of 65,536 numbers that contains this one. A block is one bitmap container.
    pub fn block(self) -> u16 {
        (self.0 >> 16) as u16
    }
}

impl Partition {
    /// The partition that every cluster has.
    pub const FIRST: Self = Self(0);
}

impl PushId {
    const COUNTER_BITS: u32 = 56;

    /// Creates an id. `counter` must fit in 56 bits.
    #[inline]
    pub fn new(partition: Partition, counter: u64) -> Self {
        debug_assert!(counter < 1 << Self::COUNTER_BITS);
        Self((u64::from(partition.0) << Self::COUNTER_BITS) | counter)
    }

    /// The partition reserved for the ids of retained messages, which are delivered alongside pushes.
    const RETAINED: Partition = Partition(u8::MAX);

    /// Returns the id under which a session holds a retained message. A message that replaces it gets another id.
    pub fn retained(counter: u64) -> Self {
        Self::new(Self::RETAINED, counter)
    }

    /// Returns whether this id belongs to a retained message instead of a push.
    pub fn is_retained(self) -> bool {
        self.partition() == Self::RETAINED
    }

    /// Returns the partition that accepted this push.
    #[inline]
    pub fn partition(self) -> Partition {
        Partition((self.0 >> Self::COUNTER_BITS) as u8)
    }

    /// Returns the push's position among the pushes of its partition.
    #[inline]
    pub fn counter(self) -> u64 {
        self.0 & ((1 << Self::COUNTER_BITS) - 1)
    }
}

/// The version of a binding, used for fencing. A newer leader's binding always wins, and within a term the later one
/// wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Epoch {
    /// The Raft term of the leader that made the binding.
    pub term: u64,
    /// The binding's sequence number within the term.
    pub counter: u64,
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.counter)
    }
}

/// A terminal's MQTT client id: 1 to [`TERMINAL_ID_LEN_MAX`] bytes, without control characters.
///
/// A short id needs no allocation. Clones share a long one, because a connected terminal's id is held in several places.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TerminalId(SmolStr);

/// The error for an invalid terminal id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TerminalIdError {
    /// The id is empty.
    #[error("terminal id is empty")]
    Empty,
    /// The id is longer than [`TERMINAL_ID_LEN_MAX`].
    #[error("terminal id has {0} bytes, the maximum is {TERMINAL_ID_LEN_MAX}")]
    TooLong(usize),
    /// The id has a control character, which would break logs, topics and lists.
    #[error("terminal id has a control character at byte {0}")]
    Control(usize),
}

impl TerminalId {
    /// Creates a terminal id after validating it.
    pub fn new(id: impl AsRef<str>) -> Result<Self, TerminalIdError> {
        let id = id.as_ref();
        if id.is_empty() {
            return Err(TerminalIdError::Empty);
        }
        if id.len() > TERMINAL_ID_LEN_MAX {
            return Err(TerminalIdError::TooLong(id.len()));
        }
        let is_printable_ascii = id.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if !is_printable_ascii && let Some((at, _)) = id.char_indices().find(|(_, c)| c.is_control()) {
            return Err(TerminalIdError::Control(at));
        }
        Ok(Self(id.into()))
    }

    /// Returns the id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<TerminalId> for String {
    fn from(id: TerminalId) -> Self {
        id.as_str().to_owned()
    }
}

impl Serialize for TerminalId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for TerminalId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl Visitor<'_> for Text {
            type Value = TerminalId;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a terminal id")
            }

            fn visit_str<E: de::Error>(self, id: &str) -> Result<TerminalId, E> {
                TerminalId::new(id).map_err(E::custom)
            }
        }

        deserializer.deserialize_str(Text)
    }
}

impl fmt::Display for TerminalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TerminalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TerminalId({:?})", self.0)
    }
}

/// Identifies one assignment of a share's push to a member. The same push may be assigned again while the edge's response
/// to the earlier assignment is on its way. Only assignments of one push are compared, so the number may wrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Assignment(NonZeroU16);

impl Assignment {
    /// Returns a leader's first assignment. Consecutive terms start far apart.
    pub fn first_of(term: u64) -> Self {
        Self(NonZeroU16::MIN.saturating_add((term as u16) << 12))
    }

    /// Returns the assignment after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).unwrap_or(NonZeroU16::MIN))
    }
}

/// Distinguishes the data of two clusters whose nodes have the same ids and CA. It is the millisecond in which the
/// cluster reached [`Level::V0_2`](crate::Level::V0_2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterId(pub u64);

impl ClusterId {
    /// The id of a cluster that has not reached [`Level::V0_2`](crate::Level::V0_2).
    pub const UNNAMED: Self = Self(0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_id_with_a_control_character_is_refused_with_its_position() {
        assert_eq!(TerminalId::new("tv\n1"), Err(TerminalIdError::Control(2)));
        assert_eq!(TerminalId::new(""), Err(TerminalIdError::Empty));
        assert!(TerminalId::new("tv-1").is_ok());
    }

    #[test]
    fn push_ids_of_one_partition_are_ordered_by_counter() {
        assert!(PushId::new(Partition::FIRST, 1) < PushId::new(Partition::FIRST, 2));
        let push = PushId::new(Partition(3), 9);
        assert_eq!((push.partition(), push.counter()), (Partition(3), 9));
    }

    #[test]
    fn epochs_of_a_newer_term_win_whatever_the_counter() {
        assert!(Epoch { term: 2, counter: 0 } > Epoch { term: 1, counter: 99 });
    }
}
