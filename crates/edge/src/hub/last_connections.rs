//! Collects records of terminals' connections and refused CONNECTs, and reports them to the leader once a second.

use cluster_proto::{
    Feature, TerminalId, TerminalNo,
    event::End,
    last_connection::{Connection, ConnectionReport, Refusal},
    link::EdgeControl,
};
use fabric_core::{
    link::record_buffer::{Bounds, RecordBuffer, Refusals},
    mqtt::{CloseCause, Denial, Reason},
};

use super::{context::Context, events, link::Link};
use crate::{messages::ConnectionUpdate, metrics};

/// The maximum number of connections in one report.
const CONNECTIONS_MAX: usize = 5_000;
/// The maximum number of refusals in one report. It is lower because the leader looks up each id.
const REFUSALS_MAX: usize = 500;

/// The records that have not been reported yet, with times on the edge's clock.
#[derive(Debug)]
pub(super) struct Unreported {
    connections: RecordBuffer<TerminalNo, Connection>,
    refusals: Refusals<TerminalId, Refusal>,
}

impl Default for Unreported {
    fn default() -> Self {
        Self { connections: RecordBuffer::new(Bounds::CONNECTIONS), refusals: Refusals::default() }
    }
}

impl Unreported {
    pub(super) fn note(&mut self, cx: &Context, link: &Link, update: ConnectionUpdate) {
        if link.group_level().is_some_and(|level| !level.has(Feature::LastConnections)) {
            return;
        }
        let at_ms = cx.now_ms.0;
        match update {
            ConnectionUpdate::Accepted { app, no, epoch, peer, issued_at, end } => {
                let connection = Connection {
                    epoch,
                    peer,
                    incarnation: link.machine.incarnation(),
                    credential_issued_at: issued_at,
                    began_at_ms: end.is_none().then_some(at_ms),
                    end: end.map(|cause| (at_ms, events::end(cause))),
                };
                if !self.connections.add(app, no, connection) {
                    metrics::record_dropped("connection");
                }
            }
            ConnectionUpdate::Refused { app, terminal, peer, cause, is_proven } => {
                let refusal = Refusal { at_ms, peer, why: why_refused(cause), is_proven };
                if !self.refusals.add(is_proven, app, terminal, refusal) {
                    metrics::record_dropped("refusal");
                }
            }
        }
    }

    /// Sends at most one report, and keeps the records that do not fit. Without a live link, all are kept.
    pub(super) fn report(&mut self, cx: &mut Context, link: &Link) {
        let Self { connections, refusals } = self;
        connections.renew();
        refusals.renew();
        if !link.machine.is_live() || !link.supports(Feature::LastConnections) {
            return;
        }
        let age = |at_ms| cx.now_ms.0.saturating_sub(at_ms);
        let connections = std::iter::from_fn(|| connections.pop()).take(CONNECTIONS_MAX);
        let refusals = std::iter::from_fn(|| refusals.pop()).take(REFUSALS_MAX);
        let report = ConnectionReport {
            connections: connections.map(|(app, no, it)| (app, no, it.map_times(age))).collect(),
            refusals: refusals
                .map(|(app, id, it)| (app, id, Refusal { at_ms: age(it.at_ms), ..it }))
                .collect(),
        };
        if report != ConnectionReport::default() {
            link.send_control(cx, EdgeControl::Connections(report));
        }
    }
}

fn why_refused(cause: CloseCause) -> End {
    let code = cause.connack_reason().unwrap_or(Reason::UNSPECIFIED_ERROR);
    let reason = match (cause.denial(), code) {
        (Some(Denial::Expired), _) => "credential-expired",
        (Some(Denial::Revoked), _) => "revoked",
        (Some(Denial::Deleted), _) => "deleted",
        (_, Reason::BAD_USER_NAME_OR_PASSWORD) => "bad-credential",
        (_, Reason::NOT_AUTHORIZED | Reason::BANNED) => "not-authorized",
        (_, Reason::QUOTA_EXCEEDED) => "quota",
        (_, Reason::SERVER_UNAVAILABLE | Reason::SERVER_BUSY) => "unavailable",
        (_, Reason::USE_ANOTHER_SERVER | Reason::SERVER_MOVED) => "sent-away",
        _ => "protocol",
    };
    End { reason: reason.to_owned(), code: code.0 }
}
