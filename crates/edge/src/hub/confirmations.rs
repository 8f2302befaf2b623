//! Tells sessions when the leader has the filters of their best-effort subscriptions, so that they can send SUBACK.

use std::collections::BTreeMap;

use cluster_proto::{Feature, link::SessionRequestBody};
use fabric_core::mqtt::RequestNo;

use super::{context::Context, link::Link};
use crate::messages::{ConnId, ToShard};

type Waiters = Vec<(ConnId, RequestNo)>;

/// The sessions that wait until the leader responds or the link is lost. Bounded by their unanswered SUBSCRIBE packets.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    unsent: Waiters,
    /// The waiting sessions, by the number of the request to the leader.
    sent: BTreeMap<u64, Waiters>,
}

impl Confirmations {
    pub(super) fn len(&self) -> usize {
        self.unsent.len() + self.sent.values().map(Vec::len).sum::<usize>()
    }

    pub(super) fn add(&mut self, conn: ConnId, request: RequestNo) {
        self.unsent.push((conn, request));
    }

    /// Sends one request for all sessions of this turn, or responds to them at once if the leader cannot be asked. Must
    /// be called after the filter changes are sent.
    pub(super) fn send(&mut self, cx: &mut Context, link: &mut Link) {
        if self.unsent.is_empty() {
            return;
        }
        let waiters = std::mem::take(&mut self.unsent);
        match link
            .supports(Feature::ConfirmedFilters)
            .then(|| link.machine.request(SessionRequestBody::ConfirmFilters))
        {
            Some(Some(request)) => drop(self.sent.insert(request, waiters)),
            _ => respond(cx, waiters),
        }
    }

    /// Handles the response to `request`, if it was a `ConfirmFilters`.
    pub(super) fn answered(&mut self, cx: &mut Context, request: u64) {
        respond(cx, self.sent.remove(&request).unwrap_or_default());
    }

    /// Lets the sessions in `sent` send SUBACK without the leader's confirmation. Delivery within this edge needs no
    /// leader, and the next resume reports all filters.
    pub(super) fn link_lost(&mut self, cx: &mut Context) {
        std::mem::take(&mut self.sent).into_values().for_each(|waiters| respond(cx, waiters));
    }
}

fn respond(cx: &mut Context, waiters: Waiters) {
    for (conn, request) in waiters {
        cx.respond(conn, ToShard::FiltersConfirmed(conn, request));
    }
}
