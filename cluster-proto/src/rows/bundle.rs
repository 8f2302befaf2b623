//! The row that stores several small pushes together. Needs [`crate::Level::V0_3`].

use serde::{Deserialize, Serialize};

use super::{InlineText, SmallTarget, Withdrawn};
use crate::{AppId, PushId, PushKind};

/// The kind of sender, which determines the retention period. Below [`crate::Level::V0_3`], it is always `BackEnd`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sender {
    /// A caller of the API.
    BackEnd,
    /// An MQTT client or a bridge, with a PUBLISH or a will.
    Terminal,
}

/// Plain pushes of one app and kind of sender that one log entry accepted: those with a small audience, and
/// without a plan or collapse key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleRow {
    /// The app that owns the pushes.
    pub app: AppId,
    /// The kind of sender of the pushes.
    pub sender: Sender,
    /// The id of the push that began the bundle.
    pub first: PushId,
    /// When the pushes were accepted, in log time.
    pub accepted_at_ms: u64,
    /// Whether each message has a row of its own. Otherwise one row holds them all.
    pub are_messages_apart: bool,
    /// The pushes that are not purged, in the order of their ids.
    pub slots: Vec<Slot>,
    /// The audiences of all slots, in the same order.
    pub targets: Vec<SmallTarget>,
}

/// The attributes that a bundle's pushes would otherwise keep in rows of their own. Bit `n` of a mask stands for the
/// push whose [`Slot::offset`] is `n`. Needs [`crate::Level::V0_4`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleAttributes {
    /// The pushes that name all their terminals by alias.
    pub personal: u64,
    /// Each category with its pushes, in the order of first use.
    pub categories: Vec<(String, u64)>,
}

/// One push of a bundle. The fields mean the same as those of [`super::PushRow`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// The push's id minus [`BundleRow::first`].
    pub offset: u8,
    /// How many of [`BundleRow::targets`] belong to this slot and to earlier ones.
    pub targets_end: u8,
    /// Whether the push is owed to terminals or to sessions.
    pub kind: PushKind,
    /// Whether best-effort subscribers of the topic receive the push too.
    #[serde(rename = "shown")]
    pub reaches_best_effort: bool,
    /// Whether the push overtakes ordinary ones.
    pub urgent: bool,
    /// Whether a separate row lists terminals that the push names by their alias.
    pub has_personal: bool,
    /// Whether a separate row holds the push's category.
    pub has_category: bool,
    /// The size of the message, which counts against the app's storage quota.
    pub size: u64,
    /// How long after [`BundleRow::accepted_at_ms`] the push expires.
    pub ttl_ms: u64,
    /// Set once the push has expired or was recalled.
    pub withdrawn: Option<Withdrawn>,
    /// How long after [`BundleRow::accepted_at_ms`] the last pending terminal was settled.
    pub settled_after_ms: Option<u64>,
    /// The push's idempotency key, if it has one.
    pub idempotency: Option<InlineText>,
}
