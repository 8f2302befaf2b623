//! Holds each push in the queue until it has its metadata, if the terminal has asked for that.
//!
//! A push that arrives [with its metadata](MessageHandle::has_metadata) does not wait.

use cluster_proto::PushId;

use super::{Live, Session, Stage, extras::Extras};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment},
    deliveries::Metadata,
};

impl<M: MessageHandle> Session<M> {
    /// Returns whether the terminal gets metadata and recall notices. While CONNACK waits for the leader,
    /// returns whether CONNECT requested them.
    pub fn wants_metadata(&self) -> bool {
        match &self.stage {
            Stage::Binding(opening) => opening.extras == Extras::Metadata,
            Stage::Live(live) => live.extras == Extras::Metadata,
            _ => false,
        }
    }

    /// Downgrades a request for metadata to one for push ids only. Call it before [`Self::handle_bound`] if
    /// the cluster cannot serve metadata.
    pub fn decline_metadata(&mut self) {
        if let Stage::Binding(opening) = &mut self.stage {
            opening.extras = opening.extras.min(Extras::PushId);
        }
    }

    /// Handles the response to [`Action::FetchMetadata`]. `describe` returns a copy of the message whose first user
    /// property is the metadata.
    pub fn handle_metadata(
        &mut self,
        at: Moment,
        push: PushId,
        mut describe: impl FnMut(&M) -> M,
        out: &mut Vec<Action<M>>,
    ) {
        let Some((cx, live)) = self.live_mut() else { return };
        for waiting in live.deliveries.queue.iter_mut() {
            if waiting.metadata == Metadata::Requested && waiting.queued.head.id() == push {
                waiting.queued.message = waiting.queued.message.as_ref().map(&mut describe);
                waiting.metadata = Metadata::Ready;
            }
        }
        live.flush(cx, at, out);
    }
}

impl<M: MessageHandle> Live<M> {
    /// Requests the metadata for the whole queue, so that the round trips overlap.
    #[inline(never)]
    pub(super) fn request_metadata(&mut self, out: &mut Vec<Action<M>>) {
        for waiting in self.deliveries.queue.iter_mut() {
            if waiting.metadata == Metadata::Missing && waiting.has_message() {
                waiting.metadata = Metadata::Requested;
                out.push(Action::FetchMetadata(waiting.queued.head.id()));
            }
        }
    }
}
