//! Makes the copy of a push's message for the terminals that ask for metadata.

use std::sync::OnceLock;

use cluster_proto::{Message, PushId, link::PushMetadata};
use fabric_core::mqtt::{MessageHandle as _, size::NO_METADATA};

use crate::{codec::Outgoing, timing::Stamp};

/// Metadata that has arrived with its push, for one shard.
#[derive(Debug)]
pub(crate) struct Carried {
    wave: PushId,
    metadata: PushMetadata,
    copy: OnceLock<Outgoing>,
}

impl Carried {
    /// Looks for a push in the list of a [`cluster_proto::link::Deliver::Metadata`].
    pub(crate) fn find(all: &[(PushId, PushMetadata)], wave: PushId) -> Option<Box<Self>> {
        let at = all.binary_search_by_key(&wave, |(id, _)| *id).ok()?;
        Some(Box::new(Self { wave, metadata: all[at].1.clone(), copy: OnceLock::new() }))
    }

    /// Returns the push's message with the metadata. All terminals share one copy.
    pub(crate) fn add_to(&self, plain: &Outgoing) -> Outgoing {
        self.copy.get_or_init(|| described_copy(plain, self.wave, Some(&self.metadata))).clone()
    }
}

/// Copies a message, and adds its metadata, which is `None` if the push is purged.
pub(crate) fn described_copy(plain: &Outgoing, wave: PushId, metadata: Option<&PushMetadata>) -> Outgoing {
    described(plain.message().clone(), plain.stamp().cloned(), wave, metadata)
}

/// Like [`described_copy`], but takes ownership of the message instead of cloning it.
pub(crate) fn described(
    message: Message,
    stamp: Option<Stamp>,
    wave: PushId,
    metadata: Option<&PushMetadata>,
) -> Outgoing {
    let text =
        metadata.map_or_else(|| NO_METADATA.to_owned(), |it| wake::metadata_text(message.app, wave, it));
    Outgoing::with_metadata(message, stamp, text)
}
