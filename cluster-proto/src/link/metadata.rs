//! An edge's requests about metadata, recalls, profiles and the values for templates, and the leader's replies.
//! Needs [`crate::Level::V0_3`].

use serde::{Deserialize, Serialize};

use crate::{LeaderMs, PushHead, PushId, TerminalNo, TerminalSet};

/// The most push ids in a [`Lookup`].
pub const LOOKUP_IDS_MAX: usize = 256;

/// A request that the leader serves from its tables. The edge repeats it on a new link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lookup {
    /// The metadata of these pushes or waves.
    Metadata(Vec<PushId>),
    /// Asks which of the pushes that each terminal displays are recalled or dismissed.
    Shown(Vec<(TerminalNo, Vec<PushId>)>),
    /// Asks for the recalls and dismissals after this position, which is the `upto` of the last reply. The leader
    /// waits until it has any to report. For `None`, it responds at once with the current position.
    Recalls(Option<u64>),
    /// Commits the languages and time zones that terminals report, if they have changed. An edge has one such request
    /// outstanding at a time, with at most [`LOOKUP_IDS_MAX`] reports.
    Profiles(crate::AppId, Vec<(TerminalNo, crate::profile::ProfileChange)>),
    /// For each pair, asks for those of the terminal's tags that the push's template uses. The id may be that
    /// of a wave. Needs [`crate::Level::V0_4`].
    Values(Vec<(TerminalNo, PushId)>),
}

/// The response to a [`Lookup`]. Recalls and metadata share the deliver stream, so neither overtakes the other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LookupReply {
    /// An entry for each requested id, without metadata if the push is purged.
    Metadata(Vec<(PushId, Option<PushMetadata>)>),
    /// A list for each terminal of the request, in the same order.
    Shown(Vec<Vec<Recall>>),
    /// The outcome of all reports of the request.
    Profiles {
        /// If `false`, the reports may or may not be committed.
        are_stored: bool,
    },
    /// The next recalls.
    Recalls {
        /// The position for the next request.
        upto: u64,
        /// Each recall, with the terminals of this edge that it concerns.
        recalls: Vec<(Recall, TerminalSet)>,
    },
    /// The keys and values for each item of the request, in the same order.
    Values(Vec<Vec<(String, String)>>),
}

/// What a terminal may learn about a push besides its message. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushMetadata {
    /// The id by which terminals know the push. This is the push's own id, except that from level 9 a push with a
    /// collapse key uses its wave's id if it was released later than it was accepted.
    pub id: PushId,
    /// When the push was released or, if the tables have no release time, when it was accepted.
    pub time_ms: u64,
    pub expires_at_ms: u64,
    pub urgent: bool,
    pub collapse_key: Option<String>,
    pub is_recalled: bool,
}

impl PushMetadata {
    /// Returns the metadata of a push in [`super::Deliver::DescribedBundle`], which has no waves and no collapse key.
    pub fn of_bundled(head: PushHead<LeaderMs>, accepted_at_ms: LeaderMs, ahead_ms: i64) -> Self {
        let true_ms = |log_ms: LeaderMs| log_ms.0.saturating_add_signed(ahead_ms.saturating_neg());
        Self {
            id: head.id(),
            time_ms: true_ms(accepted_at_ms),
            expires_at_ms: true_ms(head.expires_at_ms()),
            urgent: head.is_urgent(),
            collapse_key: None,
            is_recalled: false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recall {
    /// The id by which terminals know the push, as in `PushMetadata::id`.
    pub id: PushId,
    /// The id under which sessions may have queued the push: that of its wave, if it has waves.
    pub wave: PushId,
}
