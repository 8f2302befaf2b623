//! The rows that describe pushes: their audiences, releases and owed indexes.

use serde::{Deserialize, Serialize};

use crate::{
    AppId, PushId, PushKind, State, TerminalNo,
    command::{LocalTime, PushOptions},
};

/// The stored record of a push, without its message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushRow {
    /// The app that owns the push.
    pub app: AppId,
    /// Whether the push is owed to terminals or to sessions.
    pub kind: PushKind,
    /// Whether best-effort subscribers of the topic receive the push too.
    #[serde(rename = "shown")]
    pub reaches_best_effort: bool,
    /// The size of the message, which counts against the app's storage quota.
    pub size: u64,
    /// When the push was accepted, in log time.
    pub accepted_at_ms: u64,
    /// When the push expires, in log time.
    pub expires_at_ms: u64,
    /// The number of terminals in the audience.
    pub audience_len: u64,
    /// Set once the push has expired or was recalled.
    pub withdrawn: Option<Withdrawn>,
    /// When the last pending terminal was settled, in log time.
    pub settled_at_ms: Option<u64>,
    /// The push's idempotency key, if it has one.
    pub idempotency: Option<String>,
    /// The priority, collapse key and release plan.
    pub options: PushOptions,
    /// The newest push that replaced this one for any terminal.
    pub replaced_by: Option<PushId>,
    /// Whether some terminals for which the push is replaced still have it in flight. A separate row lists them.
    pub collapsing: bool,
    /// The progress of the release, if the push has a plan.
    pub release: Option<ReleaseRow>,
    /// The audience and its states.
    pub audience: AudienceRow,
}

/// Why a push is withdrawn from delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Withdrawn {
    /// The push's time to live has ended.
    Expired,
    /// The push was recalled.
    Cancelled,
}

impl Withdrawn {
    /// Returns the final state of a terminal that was not handed the push in time.
    #[inline]
    pub fn state(self) -> State {
        match self {
            Self::Expired => State::Expired,
            Self::Cancelled => State::Cancelled,
        }
    }
}

/// The progress of releasing a push with a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseRow {
    /// The current phase.
    pub phase: ReleasePhase,
    /// In the phase `Waiting`, when the release continues, in milliseconds of log time.
    pub due_ms: u64,
    /// For a staged release, the number of released stages. Otherwise, the terminal numbers below this one are
    /// released. For a release at a local time, 1 once it has begun.
    pub next: u32,
    /// The number of terminals released so far.
    pub released: u64,
}

/// The phase of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleasePhase {
    /// The release continues when it is due.
    Waiting,
    /// The release is held until it is resumed.
    Held,
    /// The release is held because only this fraction of the released terminals acknowledged, in hundredths of a
    /// percent.
    HeldLow(u16),
    /// Like [`Self::HeldLow`], but the push is recalled or being recalled.
    Halted(u16),
    /// Nothing is left to release: the whole audience is released, or the push is withdrawn.
    Done,
}

/// A wave: the part of a push that is released at one time. It has its own id in dispatch order, by which edges know
/// the push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaveRow {
    /// The push that the wave belongs to.
    pub push: PushId,
    /// The part of the audience that the wave covers.
    pub slice: Slice,
}

/// The part of an audience that a wave covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Slice {
    /// The whole audience.
    All,
    /// The terminals with the numbers `first..=last`.
    Numbers { first: u32, last: u32 },
    /// The terminals in the buckets `from..to`.
    Buckets { from: u16, to: u16 },
    /// The terminals that are stored as the members of a wave. All waves of a push with a [`LocalizedRow`] are such.
    Members {
        /// The wave's id.
        wave: PushId,
        /// An index into [`LocalizedRow::languages`]; `None` for the default text.
        text: Option<u8>,
        /// When the push expires for these terminals, in log time.
        expires_at_ms: u64,
    },
}

impl Slice {
    /// Returns the highest number that the slice may contain. A push's waves by number are sorted by it.
    #[inline]
    pub fn last(&self) -> TerminalNo {
        match *self {
            Self::Numbers { last, .. } => TerminalNo(last),
            Self::All | Self::Buckets { .. } | Self::Members { .. } => TerminalNo(u32::MAX),
        }
    }

    /// Returns the index of the translation that the slice gets, if it gets one.
    #[inline]
    pub fn text(&self) -> Option<u8> {
        if let Self::Members { text, .. } = *self { text } else { None }
    }

    /// Returns when the slice expires, given when its push does.
    #[inline]
    pub fn expires_at_ms(&self, of_push_ms: u64) -> u64 {
        if let Self::Members { expires_at_ms, .. } = *self {
            expires_at_ms.min(of_push_ms)
        } else {
            of_push_ms
        }
    }
}

/// Exists for a push with translations or a local time, and never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalizedRow {
    /// The languages of the translations.
    pub languages: Vec<String>,
    /// When the push is released in each time zone.
    pub local_time: Option<LocalTime>,
    /// The time to live in each zone.
    pub ttl_ms: u64,
}

/// The progress of a paced release at a local time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZonePaceRow {
    /// When the terminals of the groups were last counted, in log time.
    pub surveyed_ms: u64,
    /// One for each group of zones whose time had come by then.
    pub groups: Vec<GroupPace>,
}

/// The progress of one group of zones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPace {
    /// When its next wave is due, in log time.
    pub due_ms: u64,
    /// The block in which the search for that wave's terminals begins.
    pub block: u16,
    /// How many of its terminals are released or settled. Only a pace over a period uses this.
    pub passed: u64,
    /// How many are still to be released.
    pub waiting: u64,
}

/// How the audience of a push and its states are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AudienceRow {
    /// The terminals are stored in this row, sorted by number.
    Small(Vec<SmallTarget>),
    /// The terminals are stored in separate bitmaps. This row counts them per [`State::code`], including pending, and
    /// per [`crate::AppReceipt::code`].
    Broad(Vec<(u8, u64)>),
}

/// One terminal of a small audience.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SmallTarget {
    /// The terminal's number.
    pub no: u32,
    /// Whether the terminal is [marked](crate::link::PushDelivery::targets_marked).
    #[serde(rename = "qos0")]
    pub marked: bool,
    /// The terminal's [`State::code`].
    pub state: u8,
    /// One bit for each [`crate::AppReceipt`], in the order of `ALL`.
    pub reported: u8,
}

/// The result of the first call with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyRow {
    /// The push that the call created.
    pub push: PushId,
    /// The digest of the request.
    pub digest: u128,
    /// The size of the push's audience.
    pub audience: u64,
}

/// The value of an owed row. It repeats facts about the push, so that reading what is owed needs no other row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwedValue {
    /// Whether the push is a topic push.
    pub topic: bool,
    /// Whether the push is withdrawn from delivery.
    pub withdrawn: bool,
    /// For a broad push, whether it is being collapsed for some terminals of the block. A small push sets `withdrawn`
    /// instead.
    pub collapsing: bool,
    /// Whether the terminal is marked. Used only in a terminal's row; for a block, a set holds the marks.
    #[serde(rename = "qos0")]
    pub marked: bool,
    /// Whether the push is not released yet. Used only in a terminal's row; for a block, the waves determine it.
    pub held: bool,
    /// When the push expires, in log time.
    pub expires_at_ms: u64,
    /// Set if the id in the key belongs to this wave. Used only in a terminal's row.
    pub wave: Option<WaveRow>,
}

/// Records that a push with a collapse key still has older pushes to replace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CollapseRow {
    /// The last row of the collapse index that has been examined.
    pub after: Option<(TerminalNo, PushId)>,
    /// How many terminals the push was released to when this row was created.
    pub released: u64,
}

/// The kind byte in the key of a broad push's whole audience. The other sets use [`State::code`] and
/// [`crate::AppReceipt::code`].
pub const KIND_AUDIENCE: u8 = 0;

/// The kind byte in the key of a broad push's [marked](crate::link::PushDelivery::targets_marked) terminals.
pub const KIND_MARKED: u8 = 0xff;

/// How the waves of a push filter its audience. The row exists only if that differs from the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "TermsRow")]
pub struct AudienceFilterRow {
    /// Whether terminals on the opt-out list get the push too.
    pub ignores_opt_out: bool,
    /// The audience expression, if it is evaluated again for each wave.
    pub late: Option<crate::Audience>,
    /// Whether the push has no audience yet, because its first wave resolves it.
    pub awaits_audience: bool,
}
