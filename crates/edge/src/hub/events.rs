//! Sends connects and disconnects as events, for apps that have enabled them. They share the publish lane with the
//! messages of terminals, and are queued even if the lane is full.
//!
//! The hub holds a connection's Unbind until its disconnect event is committed, so that the Unbind cannot overtake
//! that event or the connection's messages. If the terminal reconnects to this edge, [`Events::admit`] may release the
//! Unbind earlier.
//!
//! A connection without a disconnect event may also end while its messages are in transit. From level 8, the hub then
//! sends a `Mark`, a command that does nothing, and holds the Unbind until the `Mark` is committed.

use std::collections::{HashMap, hash_map::Entry};

use cluster_proto::{
    AppId, Epoch, Feature, TerminalId,
    event::{Arrival, End, Witnessed},
    link::{Publish, PublishBody, UnbindReason},
};
use fabric_core::{link::EdgeLink, mqtt::CloseCause};

use super::{
    ends::{CloseFrames, Ends},
    link::Link,
};
use crate::messages::{BindAsk, ConnId};

/// While this many events and `Mark`s are uncommitted, the hub refuses new connections of the apps that have
/// enabled connection events.
const WAITING_MAX: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct Events {
    /// The connections that have a connect event. They get a disconnect event even if their app turns events off.
    begun: foldhash::HashMap<ConnId, Epoch>,
    /// The uncommitted events and `Mark`s by sequence number. The value is the terminal, or `None` for a connect event.
    waiting: foldhash::HashMap<u64, Option<(AppId, TerminalId)>>,
    /// The frames that wait for the commit of a disconnect event or `Mark`, with that command's sequence
    /// number.
    held_close_frames: HashMap<(AppId, TerminalId), (u64, CloseFrames)>,
    /// The Binds that wait behind an uncommitted disconnect event or `Mark`.
    binds: HashMap<(AppId, TerminalId), BindAsk>,
}

/// The steps to take for a new Bind, in the order of the fields.
#[derive(Default)]
pub(super) struct Admission {
    /// An older connection of the terminal, whose Bind was still waiting and must now be refused.
    pub(super) displaced: Option<ConnId>,
    /// The end of the terminal's previous connection, to be sent now.
    pub(super) close_frames: Option<CloseFrames>,
    /// The Bind, unless it waits for the commit of the previous connection's messages.
    pub(super) ask: Option<BindAsk>,
}

impl Events {
    /// Returns the number of uncommitted events and `Mark`s.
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

    /// Sends a disconnect event or `Mark` if one is needed, and holds `close_frames` until its commit.
    ///
    /// Returns the frames to send now: `close_frames` if they need not wait, or else any that were still held
    /// for an earlier connection of the terminal.
    pub(super) fn disconnected(
        &mut self,
        (link, ends): (&mut Link, &mut Ends),
        conn: ConnId,
        (app, terminal): (AppId, &TerminalId),
        cause: CloseCause,
        close_frames: CloseFrames,
    ) -> Option<CloseFrames> {
        let epoch = if self.begun.is_empty() { None } else { self.begun.remove(&conn) };
        let is_bound = close_frames.unbind.is_some();
        let body = if epoch.is_some() || (is_bound && link.shared.wants_connections(app)) {
            PublishBody::Event(Witnessed::Disconnected { app, epoch, end: end(cause) })
        } else if is_bound && close_frames.follows_messages && link.shared.cluster_has(Feature::MessageOrder)
        {
            PublishBody::Mark
        } else {
            return Some(close_frames);
        };
        let seq = send(&mut link.machine, terminal, body);
        self.waiting.insert(seq, Some((app, terminal.clone())));
        let Some(unbind) = &close_frames.unbind else { return Some(close_frames) };
        ends.announce(unbind.epoch);
        self.held_close_frames
            .insert((app, terminal.clone()), (seq, close_frames))
            .map(|(_, earlier)| earlier)
    }

    /// Orders a Bind after the end of the terminal's previous connection on this edge.
    ///
    /// The Bind must not overtake a held Unbind, or the leader would publish a will that was discarded. If the old
    /// connection's messages were still in transit, both wait for the commit of its disconnect event or `Mark`.
    /// Otherwise the Unbind is released now: the lane already keeps the two connections' events in order.
    pub(super) fn admit(&mut self, ask: BindAsk) -> Admission {
        if self.held_close_frames.is_empty() {
            return Admission { ask: Some(ask), ..Admission::default() };
        }
        let whose = (ask.app, ask.terminal.clone());
        let displaced = self.binds.remove(&whose).map(|older| older.conn);
        if self.held_close_frames.get(&whose).is_some_and(|(_, close_frames)| close_frames.follows_messages) {
            self.binds.insert(whose, ask);
            return Admission { displaced, ..Admission::default() };
        }
        Admission {
            displaced,
            close_frames: self.held_close_frames.remove(&whose).map(|(_, close_frames)| close_frames),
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

    /// Records the commit of command `seq`. Returns the frames that waited for it, and any Bind behind them.
    pub(super) fn committed(&mut self, seq: u64) -> Option<(CloseFrames, Option<BindAsk>)> {
        let whose = self.waiting.remove(&seq)??;
        self.held_close_frames.get(&whose).filter(|(awaited, _)| *awaited == seq)?;
        let (_, close_frames) = self.held_close_frames.remove(&whose)?;
        Some((close_frames, self.binds.remove(&whose)))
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
