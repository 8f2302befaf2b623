//! The command that accepts a push, with its options and its release plan.

use serde::{Deserialize, Serialize};

use crate::{
    Audience, LeaderMs, Level, Message, PushHead, PushId, TerminalSet, campaign::PushLabels, link::Inbound,
};

/// A push to accept.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AcceptPush {
    /// The message to deliver.
    pub message: Message,
    /// The recipients. [`Audience::kind`] equals the message's kind.
    pub audience: Audience,
    /// The terminals with a number, of any app, that are connected when the push is proposed. The leader knows them,
    /// but apply does not. Set only if the push depends on them.
    pub online: Option<TerminalSet>,
    /// How long the push stays deliverable, in milliseconds.
    pub ttl_ms: u64,
    /// The priority, collapse key and release plan.
    pub options: PushOptions,
    /// If `message.retain` is set, how long the message is retained, in milliseconds: its Message Expiry Interval.
    /// `None` means no expiry, regardless of the default for `ttl_ms`.
    pub retained_ttl_ms: Option<u64>,
    /// Set for a QoS 2 PUBLISH in a persistent session. Until the PUBREL arrives, a repeated PUBLISH is acknowledged
    /// but not accepted again ([MQTT-4.3.3-10]).
    pub exchange: Option<Inbound>,
    /// The caller's idempotency key. A repeated call returns the first result, and reusing the key for a different
    /// request is refused.
    pub idempotency: Option<IdempotencyKey>,
}

impl AcceptPush {
    pub(super) fn since(&self) -> Level {
        match self.options.release.as_ref().map(|plan| &plan.pace) {
            None | Some(Pace::AtOnce | Pace::PerSecond(_) | Pace::Over(_) | Pace::Stages { .. }) => {
                self.audience.since()
            }
            Some(Pace::StagesOfReached { .. }) => Level::V0_2,
        }
    }
}

/// An option of [`super::CommandBody::AcceptPushWith`]. A new option is a new variant at the end, and needs no new command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AcceptOption {
    /// Terminals that are not in [`AcceptPush::online`] are dropped at once, as offline.
    NowOrNever,
    /// Terminals on the opt-out list get the push too.
    IgnoreOptOut,
    /// The audience is resolved when the release begins, and later waves drop terminals that have left it.
    LateAudience,
    /// The labels of the push. At most once in a command.
    Labels(PushLabels),
    /// Terminals that lack the push are woken. Only for [`crate::PushKind::Identity`].
    Wake(crate::wake::WakeOptions),
    /// Terminals that the push has not reached by a deadline are handed over. Only for [`crate::PushKind::Identity`].
    Fallback(super::fallback::FallbackOptions),
    /// The push is also dropped for terminals that have opted out of this category.
    Category(String),
    /// The sender and the audience expression are stored with the push.
    SentBy(crate::provenance::SentBy),
    /// Up to [`super::TEXTS_MAX`] translations of the payload, in distinct languages.
    Texts(Vec<super::localized::Translation>),
    /// Replaces the plan's time. The time to live and the pace count from the time in each zone.
    AtLocal(super::localized::LocalTime),
    /// One device of each user settles the others. Only for [`crate::PushKind::Identity`].
    Enough(crate::enough::Enough),
    /// The push waits until its audience, which must be one alias, has a terminal.
    WaitForDevice,
    /// The terminals that the audience selects, which apply then need not find.
    Resolved(Box<ResolvedAudience>),
    /// Changes the requests of a push that wakes.
    WakeOverrides(crate::wake::Overrides),
    /// Splits the users among variants. Only for [`crate::PushKind::Identity`].
    Variants(Vec<Variant>),
    /// The message [is a template](crate::Message::is_template). The push has waves, because edges pass a bundle's messages
    /// on without decoding them.
    Template,
}

/// An audience that the leader has resolved on a snapshot of its tables, because that takes too long for apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedAudience {
    /// The last log entry that the snapshot includes.
    pub index: u64,
    /// That entry's log time.
    pub at_ms: u64,
    /// The selected terminals that the audience names by alias or through `users`.
    pub personal: TerminalSet,
    /// The other selected terminals.
    pub others: TerminalSet,
    /// See [`crate::link::PushDelivery::targets_marked`].
    pub marked: TerminalSet,
}

/// The late audience of a push, resolved for its next wave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedLate {
    /// The push.
    pub push: PushId,
    /// The terminals that the audience selects.
    pub now: ResolvedAudience,
    /// For the first wave of a push at a local time: also those that it may select later.
    pub eventually: Option<ResolvedAudience>,
}

impl ResolvedLate {
    /// Returns about how many bytes the sets take in the log.
    pub fn size(&self) -> usize {
        self.now.size() + self.eventually.as_ref().map_or(0, ResolvedAudience::size)
    }
}

impl ResolvedAudience {
    /// Returns about how many bytes the sets take in the log.
    pub fn size(&self) -> usize {
        [&self.personal, &self.others, &self.marked].iter().map(|set| set.serialized_size()).sum()
    }
}

/// One variant of a new push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variant {
    /// Distinct within the push.
    pub name: String,
    /// The variant's percentage of the users. The percentages of a push add up to 100.
    pub percent: u8,
    /// Whether its users get nothing.
    pub is_holdout: bool,
    /// Its default text, with an empty language, and then its translations. If empty, the push's own texts apply.
    pub texts: Vec<super::Translation>,
}

impl AcceptOption {
    /// Returns the labels among these options.
    pub fn labels(options: &[Self]) -> Option<&PushLabels> {
        options.iter().find_map(|option| match option {
            Self::Labels(labels) => Some(labels),
            _ => None,
        })
    }

    /// Returns the texts of all translations and variants among these options.
    pub fn texts(options: &[Self]) -> impl Iterator<Item = &super::Translation> {
        options.iter().flat_map(|option| {
            let (own, variants): (&[_], &[_]) = match option {
                Self::Texts(texts) => (texts, &[]),
                Self::Variants(variants) => (&[], variants),
                _ => (&[], &[]),
            };
            own.iter().chain(variants.iter().flat_map(|variant| &variant.texts))
        })
    }

    pub(super) fn since(&self) -> Level {
        match self {
            Self::Resolved(_) | Self::WakeOverrides(_) | Self::Variants(_) | Self::Template => Level::V0_4,
            Self::Fallback(options) if matches!(options.unless, super::fallback::Unless::Other(_)) => {
                Level::V0_4
            }
            Self::WaitForDevice => Level::V0_3,
            Self::Texts(_) | Self::AtLocal(_) => Level::V0_3,
            Self::SentBy(_) => Level::V0_3,
            Self::NowOrNever | Self::IgnoreOptOut | Self::LateAudience | Self::Labels(_) => Level::V0_3,
            Self::Category(_) => Level::V0_3,
            Self::Enough(_) | Self::Wake(_) | Self::Fallback(_) => Level::V0_3,
        }
    }
}

/// Options for dispatching a push. The default is an ordinary push that is released to its whole audience at once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushOptions {
    /// Whether the push overtakes ordinary pushes that wait for the same terminal.
    pub urgent: bool,
    /// The app's newest push with this key replaces older ones that were not handed out. The key has 1 to 128 bytes.
    pub collapse_key: Option<String>,
    /// The release plan; `None` releases the push to its whole audience at once.
    pub release: Option<ReleasePlan>,
}

impl PushOptions {
    /// Returns the head of a push with these options. `id` may be the id of one of its waves.
    #[inline]
    pub fn head(&self, id: PushId, expires_at_ms: u64) -> PushHead<LeaderMs> {
        PushHead::new(id, LeaderMs(expires_at_ms)).with_urgency(self.urgent)
    }
}

/// When, and in which waves, a push is released: handed to connected terminals and made available to the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasePlan {
    /// The earliest release time, in milliseconds since the Unix epoch; 0 means at once. The push's time to live starts
    /// then.
    pub not_before_ms: u64,
    /// How the release is spread over time.
    pub pace: Pace,
}

impl ReleasePlan {
    /// The plan of a push that needs waves only because it has several texts.
    pub const IMMEDIATE: Self = Self { not_before_ms: 0, pace: Pace::AtOnce };
}

impl ReleasePlan {
    /// Returns whether the plan has a time, a pace or stages.
    pub fn is_schedule(&self) -> bool {
        self.not_before_ms > 0 || self.pace != Pace::AtOnce
    }
}

/// How the release of a push is spread over time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// The whole audience in one wave.
    AtOnce,
    /// This many terminals per second.
    PerSecond(u32),
    /// Evenly over this many milliseconds.
    Over(u64),
    /// In stages. Each stage follows only if enough terminals have acknowledged so far.
    Stages {
        /// The stages in ascending order, at most [`crate::limits::STAGES_MAX`]. The last covers the whole audience.
        stages: Vec<Stage>,
        /// What happens if too few terminals acknowledge.
        on_low: OnLow,
    },
    /// Like [`Self::Stages`], but [`Stage::delivered_min`] is a fraction of the terminals that could have received the
    /// push, not of all that it was released to.
    StagesOfReached {
        /// The stages, as in [`Self::Stages`].
        stages: Vec<Stage>,
        /// What happens if too few terminals acknowledge.
        on_low: OnLow,
    },
}

/// One stage of a staged release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// The stage releases the push to the audience's terminals in the [buckets](crate::Sample) below this number, in
    /// hundredths of a percent.
    pub upto: u16,
    /// How long to wait before checking the acknowledgement rate, in milliseconds.
    pub wait_ms: u64,
    /// The fraction of all released terminals that must have acknowledged for the next stage to follow, in hundredths
    /// of a percent.
    pub delivered_min: u16,
}

/// What happens to a staged release when too few terminals acknowledge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnLow {
    /// The release is held until a caller resumes or recalls the push.
    Hold,
    /// The push is recalled.
    Halt,
}

/// A key that makes a push call safe to retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// The key that the caller chose, at most 128 bytes.
    pub key: String,
    /// A digest of the whole request, which reveals reuse of the key for a different request.
    pub digest: u128,
}
