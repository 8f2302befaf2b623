//! Holds a template at the front of the queue until it is filled with the terminal's values.

use cluster_proto::PushId;

use super::{Live, Session};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment},
    deliveries::{Metadata, Waiting},
};

impl<M: MessageHandle> Session<M> {
    /// Handles the response to [`Action::FetchValues`]. `fill` returns a copy of the template with the
    /// terminal's values filled in.
    pub fn handle_values(
        &mut self,
        at: Moment,
        push: PushId,
        mut fill: impl FnMut(&M) -> M,
        out: &mut Vec<Action<M>>,
    ) {
        let Some((cx, live)) = self.live_mut() else { return };
        for waiting in live.deliveries.queue.iter_mut() {
            if waiting.metadata == Metadata::AwaitsValues && waiting.queued.head.id() == push {
                waiting.queued.message = waiting.queued.message.as_ref().map(&mut fill);
                waiting.metadata = Metadata::Ready;
            }
        }
        live.flush(cx, at, out);
    }
}

impl<M: MessageHandle> Waiting<M> {
    #[inline]
    pub(super) fn is_template(&self) -> bool {
        self.queued.message.as_ref().is_some_and(|message| message.message().is_template())
    }
}

impl<M: MessageHandle> Live<M> {
    /// Requests the terminal's values if the front of the queue is a template. Later templates wait, so that a
    /// connection has few outstanding requests and holds few filled messages.
    #[inline]
    pub(super) fn request_values(&mut self, out: &mut Vec<Action<M>>) {
        if let Some(next) = self.deliveries.queue.iter_mut().next()
            && next.metadata == Metadata::Ready
            && next.is_template()
        {
            next.metadata = Metadata::AwaitsValues;
            out.push(Action::FetchValues(next.queued.head.id()));
        }
    }
}
