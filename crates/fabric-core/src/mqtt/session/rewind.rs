//! Pulls the ordinary pushes from the start again, to find those that quiet hours held while later ones were delivered.
//!
//! No push is written twice: the session passes over those that it still has, and pulls only when its receipts for the
//! others are committed.

use cluster_proto::PushId;

use super::{Session, live::Skipped};
use crate::mqtt::action::{Action, MessageHandle, Moment};

impl<M: MessageHandle> Session<M> {
    /// Handles [`cluster_proto::link::Deliver::Rewind`].
    pub fn rewind(&mut self, at: Moment, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        if live.deliveries.rewind() {
            let request = live.requests.next();
            let first = live.skipped.as_ref().map_or(PushId(u64::MAX), |skipped| skipped.first);
            live.skipped = Some(Box::new(Skipped { request, first, delays_pull: true }));
            out.push(Action::AwaitReceipts(request));
        }
        live.flush(cx, at, out);
    }
}
