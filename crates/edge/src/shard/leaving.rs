//! Chooses which terminals to redirect or disconnect, and the reason code and server reference that they are sent.

use fabric_core::mqtt::CloseCause;

use super::{Shard, Transport};
use crate::messages::Leave;

/// The number of candidates that are considered for each terminal to disconnect.
const CHOICE: usize = 4;

impl<T: Transport> Shard<T> {
    /// Disconnects up to `count` terminals. Prefers those without a push in flight, which suffer no duplicate or delay.
    pub(super) fn send_some_away(&mut self, count: usize, leave: Leave) {
        let mut slots = self.next_live(count * CHOICE);
        slots
            .sort_by_cached_key(|slot| self.connections[*slot as usize].session.in_flight().next().is_some());
        for slot in slots.into_iter().take(count) {
            match leave {
                Leave::Elsewhere => self.send_away(slot),
                Leave::CutOff => {
                    self.with_session(slot, |session, _, out| {
                        session.close(CloseCause::ServerUnavailable, out)
                    });
                }
            }
        }
    }

    /// Disconnects a terminal, and refers it to another edge's listener if one is known. That listener has the URL
    /// scheme by which the terminal connected, so that TLS is never replaced by plaintext.
    pub(super) fn send_away(&mut self, slot: u32) {
        self.handle_waiting_disconnect(slot);
        let kind = self.connections.get(slot as usize).map(|connection| connection.socket.kind());
        let peer = kind.and_then(|kind| self.shared.peers.next(self.shared.proxies.public_kind(kind)));
        let cause = match peer.is_none() && self.shared.is_draining() {
            true => CloseCause::ServerShuttingDown,
            false => CloseCause::UseAnotherServer,
        };
        self.with_session(slot, |session, _, out| session.redirect(cause, peer.as_deref(), out));
    }

    /// Returns the slots of up to `most` live sessions, starting where the previous call stopped.
    fn next_live(&mut self, most: usize) -> Vec<u32> {
        let from = self.next_to_leave;
        let end = self.connections.capacity();
        let is_live = |slot: &usize| self.connections.get(*slot).is_some_and(|it| it.session.is_live());
        let slots: Vec<_> =
            (from..end).chain(0..from).filter(is_live).take(most).map(|slot| slot as u32).collect();
        self.next_to_leave = slots.last().map_or(0, |last| *last as usize + 1);
        slots
    }
}
