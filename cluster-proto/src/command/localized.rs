//! The options that adapt a push to each terminal's language and time zone.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// The maximum number of translations in a push.
pub const TEXTS_MAX: usize = 64;

/// The payload of a push in one language.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Translation {
    /// A canonical language tag.
    pub language: String,
    /// Replaces the payload of the push's message.
    pub payload: Bytes,
}

/// A local time, resolved for every time zone by the node that accepted the push. Apply thus needs no zone database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalTime {
    /// The date and time, for display.
    pub text: String,
    /// The rule that `groups` reflect, for display.
    pub if_past: IfPast,
    /// Ascending by time.
    pub groups: Vec<ZoneGroup>,
}

impl LocalTime {
    /// Returns the index of a zone's group, or `None` if the accepting node did not know the zone.
    pub fn group_of(&self, zone: &str) -> Option<usize> {
        let zone = ZoneHash::of(zone);
        self.groups.iter().position(|group| group.zones.contains(&zone))
    }
}

/// The time zones in which a local time is the same instant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneGroup {
    /// That instant, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Whether the push expires unsent in these zones.
    pub is_skipped: bool,
    /// The zones.
    pub zones: Vec<ZoneHash>,
}

/// Stands for the name of a time zone in a quarter of the space, because a push lists about 600.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ZoneHash([u8; 4]);

impl ZoneHash {
    /// Hashes a name, ignoring its case.
    pub fn of(zone: &str) -> Self {
        Self((xxh3_64(zone.to_ascii_lowercase().as_bytes()) as u32).to_be_bytes())
    }
}

/// What a push does in the zones where its local time has passed when it is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IfPast {
    /// It is released with the rest of its time to live.
    Send,
    /// It expires unsent.
    Skip,
    /// It is released when that time of day next comes.
    NextDay,
}
