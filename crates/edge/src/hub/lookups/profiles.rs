//! Forwards terminals' reports of their language or time zone to the leader.
//!
//! Only one batch is in flight at a time. That keeps a terminal's reports in order, and bounds an edge's log writes.

use cluster_proto::{
    AppId, Feature, TerminalNo,
    link::{Lookup, PublishOutcome, RefuseReason, SessionRequestBody},
};

use super::queue::{Queue, Request};
use crate::{
    hub::{context::Context, link::Link},
    messages::{ProfileReport, ToShard},
};

#[derive(Debug, Default)]
pub(in crate::hub) struct Profiles {
    queue: Queue<ProfileReport>,
    /// Reports of one app, kept until the leader responds.
    batch: Vec<ProfileReport>,
    /// Whether the batch was sent on the current link.
    is_sent: bool,
}

impl Request for ProfileReport {
    fn sender(&self) -> (AppId, TerminalNo) {
        (self.app, self.no)
    }

    fn weight(&self) -> usize {
        1
    }
}

impl Profiles {
    pub(super) fn len(&self) -> usize {
        self.queue.len() + self.batch.len()
    }

    pub(in crate::hub) fn add(&mut self, cx: &mut Context, link: &Link, report: ProfileReport) {
        let ProfileReport { conn, request, .. } = report;
        let result = if !link.shared.cluster_has(Feature::Profiles) {
            // The cluster's level has no profiles. Acknowledge the report anyway: an MQTT 3 client would be
            // disconnected for an error, and would send the same report on every reconnect.
            Ok(PublishOutcome::NoSubscribers)
        } else if self.queue.admit(cx.now_ms, report) {
            return;
        } else {
            Err(RefuseReason::Quota)
        };
        if let Some(request) = request {
            cx.respond(conn, ToShard::ProfileStored(conn, request, result));
        }
    }

    pub(super) fn link_lost(&mut self) {
        self.is_sent = false;
    }

    pub(super) fn send(&mut self, link: &mut Link) {
        if self.is_sent {
            return;
        }
        if self.batch.is_empty() {
            self.batch = self.queue.next_batch().unwrap_or_default();
        }
        if let Some(first) = self.batch.first()
            && link.machine.is_live()
            && link.supports(Feature::Profiles)
        {
            let reports = self.batch.iter().map(|report| (report.no, report.change.clone())).collect();
            link.machine.request(SessionRequestBody::Lookup(Lookup::Profiles(first.app, reports)));
            self.is_sent = true;
        }
    }

    pub(super) fn handle_reply(&mut self, cx: &mut Context, are_stored: bool) {
        self.is_sent = false;
        let result = if are_stored { Ok(PublishOutcome::Accepted) } else { Err(RefuseReason::Unavailable) };
        for ProfileReport { conn, request, .. } in self.batch.drain(..) {
            if let Some(request) = request {
                cx.respond(conn, ToShard::ProfileStored(conn, request, result));
            }
        }
    }
}
