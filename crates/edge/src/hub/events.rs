//! Sends connects and disconnects as events, for apps that have enabled them. They share the publish lane with the
//! messages of terminals, and none is dropped.
//!
//! The leader learns that such a connection has ended only when its disconnect event is committed. So the terminal's
//! next connection, on any edge, is ordered after everything that this connection sent. The end of a connection with
//! uncommitted messages waits in the same way, for a `Mark` in the lane.

use std::collections::{HashMap, hash_map::Entry};

use cluster_proto::{
    AppId, Epoch, Feature, TerminalId,
    event::{Arrival, End, Witnessed},
    link::{Publish, PublishBody, UnbindReason},
};
use fabric_core::{link::EdgeLink, mqtt::CloseCause};

use super::{
    ends::{Ends, Parting},
    link::Link,
};
use crate::messages::{BindAsk, ConnId};

/// The maximum number of uncommitted events. Beyond it, terminals that would add more are refused.
const WAITING_MAX: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct Events {
    /// The connections that have a connect event. They get a disconnect event even if their app turns events off.
    begun: foldhash::HashMap<ConnId, Epoch>,
    /// The uncommitted items by sequence number. A disconnect event stores its terminal.
    waiting: foldhash::HashMap<u64, Option<(AppId, TerminalId)>>,
    /// The reports that wait for the commit of a disconnect event or `Mark`, with its sequence number.
    partings: HashMap<(AppId, TerminalId), (u64, Parting)>,
    /// The Binds that wait behind an uncommitted disconnect event.
    binds: HashMap<(AppId, TerminalId), BindAsk>,
}

/// The steps to take for a new Bind, in the order of the fields.
#[derive(Default)]
pub(super) struct Admission {
    /// An older connection whose Bind waited, and must be refused.
    pub(super) displaced: Option<ConnId>,
    /// The end of the terminal's previous connection, to be sent now.
    pub(super) parting: Option<Parting>,
    /// The Bind, unless it waits for the commit of the previous connection's messages.
    pub(super) ask: Option<BindAsk>,
}

impl Events {
    /// Returns the number of uncommitted items in the publish lane.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn has_room(&self, link: &Link, app: AppId) -> bool {
        self.len() < WAITING_MAX || !link.shared.wants_connections(app)
    }

    pub(super) fn connected(
        &mut self,
        link: &mut Link,
        conn: ConnId,
        (app, terminal): (AppId, &TerminalId),
        epoch: Epoch,
        arrival: Arrival,
    ) {
        if link.shared.wants_connections(app) {
            self.begun.insert(conn, epoch);
            let seq = send(
                &mut link.machine,
                terminal,
                PublishBody::Event(Witnessed::Connected { app, epoch, arrival }),
            );
            self.waiting.insert(seq, None);
        }
    }

    /// Sends a disconnect event or `Mark` if one is needed, and holds `parting` until its commit. Returns a `Parting`
    /// to send now: this one if it need not wait, or an earlier one that it replaces.
    pub(super) fn disconnected(
        &mut self,
        (link, ends): (&mut Link, &mut Ends),
        conn: ConnId,
        (app, terminal): (AppId, &TerminalId),
        cause: CloseCause,
        parting: Parting,
    ) -> Option<Parting> {
        let epoch = if self.begun.is_empty() { None } else { self.begun.remove(&conn) };
        let is_bound = parting.unbind.is_some();
        let body = if epoch.is_some() || (is_bound && link.shared.wants_connections(app)) {
            PublishBody::Event(Witnessed::Disconnected { app, epoch, end: end(cause) })
        } else if is_bound && parting.follows_messages && link.shared.cluster_has(Feature::MessageOrder) {
            PublishBody::Mark
        } else {
            return Some(parting);
        };
        let seq = send(&mut link.machine, terminal, body);
        self.waiting.insert(seq, Some((app, terminal.clone())));
        let Some(unbind) = &parting.unbind else { return Some(parting) };
        ends.announce(unbind.epoch);
        self.partings.insert((app, terminal.clone()), (seq, parting)).map(|(_, earlier)| earlier)
    }

    /// Decides whether a Bind must wait. The lane orders the events of a terminal that reconnects to this edge, but its
    /// Bind must not overtake its Unbind, or a discarded will would be published.
    pub(super) fn admit(&mut self, ask: BindAsk) -> Admission {
        if self.partings.is_empty() {
            return Admission { ask: Some(ask), ..Admission::default() };
        }
        let whose = (ask.app, ask.terminal.clone());
        let displaced = self.binds.remove(&whose).map(|older| older.conn);
        if self.partings.get(&whose).is_some_and(|(_, parting)| parting.follows_messages) {
            self.binds.insert(whose, ask);
            return Admission { displaced, ..Admission::default() };
        }
        Admission {
            displaced,
            parting: self.partings.remove(&whose).map(|(_, parting)| parting),
            ask: Some(ask),
        }
    }

    /// Forgets the waiting Bind of a connection that has ended.
    pub(super) fn forget_bind(&mut self, conn: ConnId, app: AppId, terminal: &TerminalId) {
        if !self.binds.is_empty()
            && let Entry::Occupied(waiting) = self.binds.entry((app, terminal.clone()))
            && waiting.get().conn == conn
        {
            waiting.remove();
        }
    }

    /// Returns the `Parting` that waited for the commit of this item, and any Bind that waited behind it.
    pub(super) fn committed(&mut self, seq: u64) -> Option<(Parting, Option<BindAsk>)> {
        let whose = self.waiting.remove(&seq)??;
        self.partings.get(&whose).filter(|(awaited, _)| *awaited == seq)?;
        let (_, parting) = self.partings.remove(&whose)?;
        Some((parting, self.binds.remove(&whose)))
    }
}

fn send(link: &mut EdgeLink, terminal: &TerminalId, body: PublishBody) -> u64 {
    link.publish_anyway(|seq| Publish { seq, terminal: terminal.clone(), body })
}

pub(super) fn end(cause: CloseCause) -> End {
    let reason = match cause {
        CloseCause::Disconnected => "disconnect",
        CloseCause::ConnectionLost | CloseCause::ConnectTimeout => "connection-lost",
        CloseCause::KeepAliveTimeout => "keep-alive",
        CloseCause::Peer(_) | CloseCause::Refused(_) | CloseCause::Denied(_) => "refused",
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
