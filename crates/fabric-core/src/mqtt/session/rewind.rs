//! Pulls the ordinary pushes from the start again, to find those that quiet hours held while later ones were delivered.
//!
//! No push is written twice. The session skips the pushes that are still in its queue or window. For those
//! that it has finished, it waits for the commit of their receipts before it pulls.

use cluster_proto::PushId;

use super::{Session, live::AwaitedReceipts};
use crate::mqtt::action::{Action, MessageHandle, Moment};

impl<M: MessageHandle> Session<M> {
    /// Handles [`cluster_proto::link::Deliver::Rewind`].
    pub fn rewind(&mut self, at: Moment, out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut() else { return };
        if live.deliveries.rewind() {
            let request = live.requests.next();
            let first = live.skipped.as_ref().map_or(PushId(u64::MAX), |skipped| skipped.first);
            live.skipped = Some(Box::new(AwaitedReceipts { request, first, delays_pull: true }));
            out.push(Action::AwaitReceipts(request));
        }
        live.flush(cx, at, out);
    }
}
