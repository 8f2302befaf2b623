//! The push ids and metadata that an MQTT 5 terminal can request, and their protection against forgery by senders.

use cluster_proto::{Message, PushId};

use crate::{
    mqtt::{
        deliveries::Metadata,
        size::{METADATA_PROPERTY, PUSH_PROPERTY, PUSH_PROPERTY_ASKED},
    },
    subscriptions::filter,
};

/// The extras that a terminal receives. Each variant includes the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extras {
    None,
    PushId,
    /// Metadata and recalls.
    Metadata,
}

impl Extras {
    /// Returns the extras that a CONNECT's user properties ask for.
    pub(super) fn asked(properties: &[(String, String)]) -> Self {
        let asked = |(name, value): &(String, String)| match (name.as_str(), value.as_str()) {
            (METADATA_PROPERTY, "1") => Self::Metadata,
            (PUSH_PROPERTY_ASKED, "1") => Self::PushId,
            _ => Self::None,
        };
        properties.iter().map(asked).max().unwrap_or(Self::None)
    }

    #[inline]
    pub(super) fn metadata_of(self, push: PushId) -> Metadata {
        if self == Self::Metadata && !push.is_retained() { Metadata::Missing } else { Metadata::Ready }
    }

    /// Returns whether a message on `topic` must not be delivered. A terminal that gets recall notices on
    /// `$carillon` topics would mistake it for one of Carillon's own.
    #[inline]
    pub(super) fn reserves(self, topic: &str) -> bool {
        self == Self::Metadata && filter::is_own_topic(topic)
    }

    /// Returns the push id to write as a user property, and whether empty metadata follows it.
    ///
    /// Terminals trust the first `PUSH_PROPERTY` and the first `METADATA_PROPERTY` of a PUBLISH. A retained
    /// message or one without status normally has neither. If its sender has added such a property, the edge
    /// writes the push id 0, and empty metadata if needed, in front of it.
    #[inline]
    pub(super) fn own_properties(self, push: Option<PushId>, message: &Message) -> (Option<PushId>, bool) {
        match (self, push) {
            (Self::None, _) => (None, false),
            (_, Some(_)) => (push, false),
            (_, None) => {
                let masks = self == Self::Metadata && has_property(message, METADATA_PROPERTY);
                ((masks || has_property(message, PUSH_PROPERTY)).then_some(PushId(0)), masks)
            }
        }
    }
}

fn has_property(message: &Message, name: &str) -> bool {
    message.properties.user_properties.iter().any(|(other, _)| other == name)
}
