//! Forwards terminals' reports of their language, time zone and quiet hours to the hub.

use cluster_proto::{link::PublishResult, profile::ProfileChange};
use fabric_core::mqtt::RequestNo;

use super::{GATHERED_TRANSIENT_MAX, Shard, Transport};
use crate::messages::{ConnId, ProfileReport, ToHub};

impl<T: Transport> Shard<T> {
    /// Forwards a report. A report with QoS 0 is dropped if the hub is behind.
    pub(super) fn report_profile(&mut self, slot: u32, request: Option<RequestNo>, change: ProfileChange) {
        let Some(no) = self.no_of(slot) else { return };
        if request.is_some() || self.to_hub.len() < GATHERED_TRANSIENT_MAX {
            self.ask(slot, |conn, app, _| {
                ToHub::ReportProfile(Box::new(ProfileReport { conn, request, app, no, change }))
            });
        }
    }

    pub(super) fn profile_stored(&mut self, conn: ConnId, request: RequestNo, result: PublishResult) {
        if self.connection(conn.slot, conn.serial).is_none() {
            return;
        }
        self.with_session(conn.slot, |session, at, out| session.handle_published(at, request, result, out));
        // The session may have handled deferred packets, which can add QoS 0 messages to the burst.
        self.deliver_burst();
        self.resume_reading(conn.slot);
        self.deliver_burst();
    }
}
