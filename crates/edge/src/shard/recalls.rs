//! Passes recalls to the sessions that have requested recall notices. Also forwards to the hub the lists of
//! displayed pushes that terminals publish to `$carillon/shown`.

use cluster_proto::{
    PushId, TerminalSet,
    link::{PublishOutcome, Recall, RefuseReason},
};
use fabric_core::mqtt::{CloseCause, RequestNo};

use super::{GATHERED_TRANSIENT_MAX, Shard, Transport};
use crate::messages::{ConnId, ShownPushIds, ToHub};

impl<T: Transport> Shard<T> {
    pub(super) fn recalled(&mut self, recall: Recall, targets: &TerminalSet) {
        for no in targets.iter() {
            if let Some(slot) = self.linked.slot_of(no) {
                self.send_notices(slot, &[recall]);
            }
        }
    }

    /// Forwards a list of shown pushes. A list that was published with QoS 0 is dropped if the hub is behind.
    pub(super) fn check_shown(&mut self, slot: u32, request: Option<RequestNo>, pushes: Vec<PushId>) {
        let Some(no) = self.no_of(slot) else { return };
        if request.is_some() || self.to_hub.len() < GATHERED_TRANSIENT_MAX {
            self.ask(slot, |conn, app, _| {
                ToHub::CheckShown(Box::new(ShownPushIds { conn, request, app, no, pushes }))
            });
        }
    }

    pub(super) fn shown_checked(
        &mut self,
        conn: ConnId,
        request: Option<RequestNo>,
        result: Result<Vec<Recall>, RefuseReason>,
    ) {
        if self.connection(conn.slot, conn.serial).is_none() {
            return;
        }
        self.send_notices(conn.slot, result.as_deref().unwrap_or_default());
        if let Some(request) = request {
            let result = result.map(|_| PublishOutcome::Accepted);
            self.with_session(conn.slot, |session, at, out| {
                session.handle_published(at, request, result, out)
            });
            // The session may have handled deferred packets, which can add QoS 0 messages to the burst.
            self.deliver_burst();
            self.resume_reading(conn.slot);
            self.deliver_burst();
        }
    }

    /// Sends recall notices. If the output is full, disconnects the terminal instead: after reconnecting, it
    /// reports the pushes that it displays, and learns which are recalled.
    pub(super) fn send_notices(&mut self, slot: u32, recalls: &[Recall]) {
        let Some(connection) = self.connections.get(slot as usize) else { return };
        if recalls.is_empty() || !connection.session.wants_metadata() {
            return;
        }
        let is_full = connection.is_output_full();
        self.with_session(slot, |session, at, out| match is_full {
            true => session.close(CloseCause::TooSlow, out),
            false => session.handle_recalls(at, recalls, out),
        });
    }
}
