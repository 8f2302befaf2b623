//! Groups consecutive QoS 0 messages on one topic, so that each subscriber is visited once for all of them.

use cluster_proto::AppId;
use fabric_core::mqtt::MessageHandle as _;

use super::TRANSIENT_ROOM;
use crate::messages::Untracked;

/// The maximum number of messages in a burst. It is about as many small messages as one read returns, so that
/// one read usually makes one burst. That saves memory: the last burst of a batch is written to all
/// subscribers through one reused buffer, while each earlier burst needs a buffer per subscriber.
const LEN_MAX: usize = 512;
/// The maximum total payload size of a burst, so that it fits into the output buffer of a terminal that keeps up. A
/// larger message forms a burst of its own.
const BYTES_MAX: usize = TRANSIENT_ROOM;

/// A message without status, on its way to the subscribers of this shard.
#[derive(Debug)]
pub(super) struct Transient {
    pub(super) untracked: Untracked,
    /// The slot of the publisher's connection, if the message comes directly from a connection of this shard.
    pub(super) publisher: Option<u32>,
}

impl Transient {
    pub(super) fn from_elsewhere(untracked: Untracked) -> Self {
        Self { untracked, publisher: None }
    }

    fn payload_len(&self) -> usize {
        self.untracked.message.message().payload.len()
    }

    pub(super) fn place(&self) -> (AppId, &str) {
        let message = self.untracked.message.message();
        (message.app, &message.topic)
    }
}

/// Messages on one topic that wait for delivery, until the end of the batch at the latest.
#[derive(Debug, Default)]
pub(super) struct Burst {
    messages: Vec<Transient>,
    bytes: usize,
}

impl Burst {
    /// Returns whether `message` may join the messages in this burst. It is `false` for an empty burst.
    #[inline]
    pub(super) fn takes(&self, message: &Transient) -> bool {
        self.messages.len() < LEN_MAX
            && self.bytes + message.payload_len() <= BYTES_MAX
            && self.messages.first().is_some_and(|first| first.place() == message.place())
    }

    #[inline]
    pub(super) fn push(&mut self, message: Transient) {
        self.bytes += message.payload_len();
        self.messages.push(message);
    }

    #[inline]
    pub(super) fn messages(&self) -> &[Transient] {
        &self.messages
    }

    #[inline]
    pub(super) fn clear(&mut self) {
        self.messages.clear();
        self.bytes = 0;
    }
}
