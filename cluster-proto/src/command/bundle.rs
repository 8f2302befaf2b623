//! The command that accepts a bundle of pushes. Needs [`crate::Level::V0_3`].

use serde::{Deserialize, Serialize};

use super::{AcceptOption, AcceptPush, CommandBody, EventChange, IdempotencyKey, PushOptions};
use crate::{
    Audience, Message, TerminalId,
    bundle::{Bundle, OpenBundle, may_bundle},
    link::{Predecessor, PublishOptions},
    provenance::SentBy,
};

/// Pushes that are accepted or refused one by one, exactly as by the commands of [`Self::unbundled`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AcceptBundle {
    /// The pushes, in order.
    pub pushes: Bundle<BundledPush>,
    /// A bit for each message of an edge's bundle that the leader has refused, and left out of `pushes`.
    pub refused: u64,
    /// The name of the token that sent all the pushes. `None` in an edge's bundle.
    pub sender: Option<String>,
    /// The category of all the pushes. Set only with `sender`.
    pub category: Option<String>,
}

/// The place of some messages in an edge's bundle that is too costly for one log entry. All parts have the bundle's
/// sequence number, and the last one uses it up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundlePart {
    /// The index after the last message of the previous part.
    pub from: u8,
    /// Whether the bundle ends with this part.
    pub is_last: bool,
    /// A bit for each message of [`AcceptBundle::refused`] whose connection was replaced. The others exceed a quota.
    pub stale: u64,
    /// The predecessors of the messages, by their index in the edge's bundle.
    pub predecessors: Vec<Option<Predecessor>>,
    /// The options of the messages, by their index in [`AcceptBundle::pushes`]. Messages beyond the list have none.
    pub options: Vec<Option<PublishOptions>>,
}

impl BundlePart {
    /// A bundle that is not divided.
    pub const WHOLE: Self =
        Self { from: 0, is_last: true, stale: 0, predecessors: Vec::new(), options: Vec::new() };
}

/// The head of a message in [`AcceptBundle`]. The fields mean the same as those of [`AcceptPush`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BundledPush {
    /// The recipients.
    pub audience: Audience,
    /// How long the push stays deliverable, in milliseconds.
    pub ttl_ms: u64,
    /// Whether the push overtakes ordinary pushes.
    pub urgent: bool,
    /// The caller's idempotency key.
    pub idempotency: Option<Box<IdempotencyKey>>,
    /// The publisher, if the PUBLISH is also recorded as an event.
    pub event_of: Option<TerminalId>,
}

/// The options of the pushes in a bundle. Needs [`crate::Level::V0_4`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleOptions {
    /// Each list of options that any push has.
    pub(super) lists: Vec<Vec<AcceptOption>>,
    /// For each push, the index of its list.
    indexes: Vec<u8>,
}

impl BundleOptions {
    /// No push has options.
    pub const NONE: Self = Self { lists: Vec::new(), indexes: Vec::new() };

    /// Returns the options of the push at an index.
    #[inline]
    pub fn of(&self, push: usize) -> &[AcceptOption] {
        self.indexes
            .get(push)
            .and_then(|index| self.lists.get(usize::from(*index)))
            .map_or(&[], Vec::as_slice)
    }

    /// Adds the options of the next push. A bundle has too few pushes to overflow an index.
    pub fn push(&mut self, options: Vec<AcceptOption>) {
        let index = self.lists.iter().position(|list| *list == options).unwrap_or(self.lists.len());
        if index == self.lists.len() {
            self.lists.push(options);
        }
        self.indexes.push(index as u8);
    }
}

impl AcceptBundle {
    /// Returns a command for each push.
    pub fn unbundled(&self) -> impl Iterator<Item = CommandBody> {
        self.unbundled_with(const { &BundleOptions::NONE })
    }

    /// Like [`Self::unbundled`], for [`CommandBody::AcceptBundleWith`].
    pub fn unbundled_with(&self, options: &BundleOptions) -> impl Iterator<Item = CommandBody> {
        self.pushes.iter().enumerate().map(|(index, (push, message))| {
            let accept = push.with(message.decode());
            match push.event_of.clone() {
                Some(terminal) => CommandBody::Events(EventChange::Publish(terminal, Box::new(accept))),
                None => {
                    let sent_by = self.sender.as_deref().map(SentBy::new).map(AcceptOption::SentBy);
                    let category = self.category.clone().map(AcceptOption::Category);
                    let own = options.of(index).iter().cloned();
                    CommandBody::accept_push(accept, sent_by.into_iter().chain(category).chain(own).collect())
                }
            }
        })
    }
}

impl BundledPush {
    /// Returns the push in its unbundled form.
    pub fn with(&self, message: Message) -> AcceptPush {
        AcceptPush {
            message,
            audience: self.audience.clone(),
            online: None,
            ttl_ms: self.ttl_ms,
            options: self.options(),
            retained_ttl_ms: None,
            exchange: None,
            idempotency: self.idempotency.as_deref().cloned(),
        }
    }

    /// Returns the push's options.
    pub fn options(&self) -> PushOptions {
        PushOptions { urgent: self.urgent, ..PushOptions::default() }
    }
}

impl AcceptPush {
    /// Returns whether a bundle can hold this push. Long lists of names stay alone, so that a bundle stays small.
    pub fn may_bundle(&self) -> bool {
        let Self { message, audience, online, options, exchange, .. } = self;
        let PushOptions { urgent: _, collapse_key, release } = options;
        let is_short = match audience {
            Audience::Terminals(ids) => ids.len() == 1,
            Audience::Aliases(aliases) => aliases.len() == 1,
            other => *other == Audience::Topic,
        };
        is_short
            && matches!((online, exchange, collapse_key, release), (None, None, None, None))
            && !message.retain
            && may_bundle(message)
    }

    /// Adds a push that [may be bundled](Self::may_bundle) to a bundle that is not full.
    pub fn add_to(self, bundle: &mut OpenBundle<BundledPush>) {
        debug_assert!(self.may_bundle());
        let Self { message, audience, ttl_ms, options, idempotency, .. } = self;
        let idempotency = idempotency.map(Box::new);
        let push = BundledPush { audience, ttl_ms, urgent: options.urgent, idempotency, event_of: None };
        bundle.push(push, &message);
    }
}
