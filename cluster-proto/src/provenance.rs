//! Who sent a push, and to whom. Needs [`crate::Level::V0_3`].

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::Audience;

/// The longest audience expression that is stored whole with its push, in bytes of text.
pub const WRITTEN_LEN_MAX: usize = 4_096;

/// The part of a push's [`Provenance`] that the rest of its command lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentBy {
    /// The name of the caller's token.
    pub sender: String,
    /// If set, this is stored instead of the command's audience.
    pub written: Option<AudienceText>,
}

/// An audience as its sender wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AudienceText {
    /// At most [`WRITTEN_LEN_MAX`] bytes.
    pub text: String,
    /// Whether the text was longer.
    pub is_cut: bool,
}

/// The stored sender and request of a back-end's push. It can borrow from the command, so storing it allocates nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance<'a> {
    /// The name of the caller's token.
    pub sender: Cow<'a, str>,
    /// The caller's request.
    pub request: WrittenRequest<'a>,
}

/// The parts of a request that no other row of its push keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenRequest<'a> {
    /// The audience before it was evaluated.
    pub audience: WrittenAudience<'a>,
    /// The time to live, in milliseconds.
    pub ttl_ms: u64,
    /// Whether offline terminals were dropped at once.
    pub is_now_or_never: bool,
    /// Whether terminals on the opt-out list get the push too.
    pub ignores_opt_out: bool,
    /// Whether the push was to wait if its user had no device.
    pub waits_for_device: bool,
}

/// An audience expression of bounded size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WrittenAudience<'a> {
    /// A short expression, parsed.
    Whole(Cow<'a, Audience>),
    /// Any other expression.
    Text(Cow<'a, AudienceText>),
}

impl SentBy {
    /// Creates the option for a push whose audience is stored whole.
    pub fn new(sender: &str) -> Self {
        Self { sender: sender.to_owned(), written: None }
    }
}

impl<'a> Provenance<'a> {
    /// Returns the provenance of a push with a short audience and no options.
    pub fn plain(sender: &'a str, audience: &'a Audience, ttl_ms: u64) -> Self {
        let audience = WrittenAudience::Whole(Cow::Borrowed(audience));
        let request = WrittenRequest {
            audience,
            ttl_ms,
            is_now_or_never: false,
            ignores_opt_out: false,
            waits_for_device: false,
        };
        Self { sender: sender.into(), request }
    }
}
