//! Groups consecutive QoS 0 messages on one topic, so that each subscriber is visited once for all of them.

use cluster_proto::AppId;
use fabric_core::mqtt::MessageHandle as _;

use super::TRANSIENT_ROOM;
use crate::messages::Untracked;

/// The most messages of a burst: what is written for one terminal stays in the processor's cache.
const LEN_MAX: usize = 64;
/// A larger payload begins a burst, so that a full one has room at a terminal that reads.
const PAYLOAD_LEN_MAX: usize = TRANSIENT_ROOM / LEN_MAX;

/// A message without status, on its way to the subscribers of this shard.
#[derive(Debug)]
pub(super) struct Transient {
    pub(super) untracked: Untracked,
    /// The connection it was published over, if that is here.
    pub(super) publisher: Option<u32>,
}

impl Transient {
    /// One that was not published over a connection of this shard.
    pub(super) fn from_elsewhere(untracked: Untracked) -> Self {
        Self { untracked, publisher: None }
    }

    pub(super) fn place(&self) -> (AppId, &str) {
        let message = self.untracked.message.message();
        (message.app, &message.topic)
    }
}

/// Messages on one topic that wait to be shown, until the end of the batch at the latest.
#[derive(Debug, Default)]
pub(super) struct Burst(Vec<Transient>);

impl Burst {
    /// Returns whether a message may be added without showing the earlier ones first.
    #[inline]
    pub(super) fn takes(&self, message: &Transient) -> bool {
        self.0.len() < LEN_MAX
            && message.untracked.message.message().payload.len() <= PAYLOAD_LEN_MAX
            && self.0.first().is_some_and(|first| first.place() == message.place())
    }

    #[inline]
    pub(super) fn push(&mut self, message: Transient) {
        self.0.push(message);
    }

    #[inline]
    pub(super) fn messages(&self) -> &[Transient] {
        &self.0
    }

    #[inline]
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
