//! [`Bundle`], up to 64 small messages that are sent, logged and dispatched together. Needs [`crate::Level::V0_3`].
//!
//! Each step of the way gives the messages other *heads*, such as their publishers or their recipients, and shares the
//! encoded messages with the step before. A bundle is serialised as a list of heads, each followed by its message as a
//! byte string.

use std::{fmt, ops::Range};

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{Message, codec::append_value, encoded::EncodedMessage};

/// The most messages in a bundle. A `u64` has a bit for each.
pub const BUNDLE_LEN_MAX: usize = 64;
/// A bundle takes no more messages once it has this many bytes, and no message that is larger. So a bundle takes less room
/// in a queue than the largest single message.
pub const BUNDLE_BYTES: usize = 16 * 1024;

/// Encoded messages, each with a head.
#[derive(Clone)]
pub struct Bundle<Head> {
    items: Vec<(Head, Range<usize>)>,
    bytes: Bytes,
}

/// A [`Bundle`] that still takes messages.
#[derive(Debug)]
pub struct OpenBundle<Head> {
    items: Vec<(Head, Range<usize>)>,
    bytes: Vec<u8>,
}

/// Returns whether a message is small enough for a bundle.
pub fn may_bundle(message: &Message) -> bool {
    message.size() <= BUNDLE_BYTES
}

impl<Head> Default for OpenBundle<Head> {
    fn default() -> Self {
        Self { items: Vec::new(), bytes: Vec::new() }
    }
}

impl<Head> OpenBundle<Head> {
    /// Creates a bundle with room for up to `count` messages like `sample`.
    pub fn with_room(count: usize, sample: &Message) -> Self {
        let count = count.min(BUNDLE_LEN_MAX);
        let bytes = (count * sample.size()).min(BUNDLE_BYTES + sample.size());
        Self { items: Vec::with_capacity(count), bytes: Vec::with_capacity(bytes) }
    }

    /// Returns whether the next message needs a new bundle.
    pub fn is_full(&self) -> bool {
        self.items.len() >= BUNDLE_LEN_MAX || self.bytes.len() >= BUNDLE_BYTES
    }

    /// Encodes a message into the bundle, which must not be full.
    pub fn push(&mut self, head: Head, message: &Message) {
        debug_assert!(!self.is_full());
        let start = self.bytes.len();
        self.bytes.reserve(message.size());
        append_value(message, &mut self.bytes).expect("a message has nothing that postcard refuses");
        self.items.push((head, start..self.bytes.len()));
    }

    /// Like [`Self::push`], for a message that is encoded already.
    pub fn push_encoded(&mut self, head: Head, message: EncodedMessage<'_>) {
        debug_assert!(!self.is_full());
        let start = self.bytes.len();
        self.bytes.extend_from_slice(message.0);
        self.items.push((head, start..self.bytes.len()));
    }

    /// Returns the finished bundle.
    pub fn close(self) -> Bundle<Head> {
        Bundle { items: self.items, bytes: self.bytes.into() }
    }
}

impl<Head> Bundle<Head> {
    /// Returns the number of messages.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns whether the bundle has no message.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns about the sum of [`Message::size`].
    pub fn size(&self) -> usize {
        self.items.iter().map(|(_, at)| at.len() + Message::SIZE_MIN).sum()
    }

    /// Returns the heads in order.
    pub fn heads(&self) -> impl DoubleEndedIterator<Item = &Head> + Clone {
        self.items.iter().map(|(head, _)| head)
    }

    /// Returns the heads and messages in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Head, EncodedMessage<'_>)> {
        self.items.iter().map(|(head, at)| (head, EncodedMessage(&self.bytes[at.clone()])))
    }

    /// Returns a bundle of the messages at these indexes, with new heads. It shares this bundle's bytes, unless that would
    /// keep far more of them in memory than it needs.
    pub fn select<New>(&self, heads: impl IntoIterator<Item = (usize, New)>) -> Bundle<New> {
        let items: Vec<_> =
            heads.into_iter().map(|(index, head)| (head, self.items[index].1.clone())).collect();
        let len: usize = items.iter().map(|(_, at)| at.len()).sum();
        if len * 4 >= self.bytes.len() {
            return Bundle { items, bytes: self.bytes.clone() };
        }
        Bundle::copied(len, items.into_iter().map(|(head, at)| (head, EncodedMessage(&self.bytes[at]))))
    }

    /// `len`: the bytes of all messages.
    fn copied<'a>(len: usize, messages: impl Iterator<Item = (Head, EncodedMessage<'a>)>) -> Self {
        let mut bytes = Vec::with_capacity(len);
        let items = messages.map(|(head, message)| {
            let start = bytes.len();
            bytes.extend_from_slice(message.0);
            (head, start..bytes.len())
        });
        Self { items: items.collect(), bytes: bytes.into() }
    }
}

impl<Head: PartialEq> PartialEq for Bundle<Head> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<Head: fmt::Debug> fmt::Debug for Bundle<Head> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|(head, message)| (head, message.decode()))).finish()
    }
}

impl<Head: Serialize> Serialize for Bundle<Head> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de, Head: Deserialize<'de>> Deserialize<'de> for Bundle<Head> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let read = Vec::<(Head, EncodedMessage<'de>)>::deserialize(deserializer)?;
        if read.len() > BUNDLE_LEN_MAX {
            return Err(de::Error::invalid_length(read.len(), &"at most 64 messages in a bundle"));
        }
        Ok(Self::copied(read.iter().map(|(_, message)| message.0.len()).sum(), read.into_iter()))
    }
}

#[cfg(test)]
#[path = "bundle_tests.rs"]
mod tests;
