//! Connects and disconnects, for apps that want them as events. They travel with what terminals publish, and none is left out.
//!
//! The leader learns of the end of such a connection only when its event is committed. So the terminal's next connection,
//! wherever it is, comes behind everything that this one said.

use std::collections::{HashMap, HashSet};

use cluster_proto::{
    AppId, Epoch, TerminalId,
    event::{Arrival, End, Witnessed},
    link::{Publish, PublishBody, UnbindReason},
};
use fabric_core::mqtt::CloseCause;

use super::{Hub, terminals::Parting};
use crate::messages::ConnId;

/// Events of connections that wait for their commit; beyond, terminals that would add to them are not bound.
const WAITING_MAX: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct Witness {
    /// Connections whose beginning is an event: so is their end, whatever their app wants by then.
    begun: HashSet<ConnId>,
    /// By sequence, with what follows the commit.
    waiting: HashMap<u64, Option<Parting>>,
}

impl Witness {
    /// How many places of the lane they take.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }
}

impl Hub {
    pub(super) fn can_witness(&self, app: AppId) -> bool {
        self.witness.len() < WAITING_MAX || !self.shared.wants_connections(app)
    }

    pub(super) fn witness_beginning(
        &mut self,
        conn: ConnId,
        (app, terminal): (AppId, &TerminalId),
        epoch: Epoch,
        arrival: Arrival,
    ) {
        if self.shared.wants_connections(app) {
            self.witness.begun.insert(conn);
            self.tell_event(terminal.clone(), Witnessed::Connected { app, epoch, arrival }, None);
        }
    }

    /// Gives the parting back if it need not wait.
    pub(super) fn witness_end(
        &mut self,
        conn: ConnId,
        cause: CloseCause,
        parting: Parting,
    ) -> Option<Parting> {
        let has_begun = !self.witness.begun.is_empty() && self.witness.begun.remove(&conn);
        let Some(unbind) =
            parting.unbind.as_ref().filter(|it| has_begun || self.shared.wants_connections(it.app))
        else {
            return Some(parting);
        };
        let seen = Witnessed::Disconnected {
            app: unbind.app,
            epoch: has_begun.then_some(unbind.epoch),
            end: end(cause),
        };
        self.ends.announce(unbind.epoch);
        self.tell_event(unbind.terminal.clone(), seen, Some(parting));
        None
    }

    fn tell_event(&mut self, terminal: TerminalId, seen: Witnessed, then: Option<Parting>) {
        let seq = self.link.publish_anyway(|seq| Publish { seq, terminal, body: PublishBody::Event(seen) });
        self.witness.waiting.insert(seq, then);
    }

    /// Something of the lane is committed.
    pub(super) fn witnessed(&mut self, seq: u64) {
        if let Some(Some(parting)) = self.witness.waiting.remove(&seq) {
            self.part(parting);
        }
    }
}

fn end(cause: CloseCause) -> End {
    let reason = match cause {
        CloseCause::Disconnected => "disconnect",
        CloseCause::ConnectionLost | CloseCause::ConnectTimeout => "connection-lost",
        CloseCause::KeepAliveTimeout => "keep-alive",
        CloseCause::Peer(_) | CloseCause::Refused(_) => "refused",
        CloseCause::CredentialExpired => "credential-expired",
        CloseCause::Unbound(UnbindReason::TakenOver) => "taken-over",
        CloseCause::Unbound(UnbindReason::Kicked) => "kicked",
        CloseCause::Unbound(UnbindReason::Revoked) => "revoked",
        CloseCause::Unbound(UnbindReason::Deleted) => "deleted",
        CloseCause::TooSlow => "too-slow",
        CloseCause::ServerShuttingDown => "shutting-down",
        CloseCause::ServerUnavailable => "unavailable",
        CloseCause::UseAnotherServer | CloseCause::ServerMoved => "sent-away",
    };
    End { reason: reason.to_owned(), code: cause.disconnect_reason().map_or(0, |reason| reason.0) }
}
