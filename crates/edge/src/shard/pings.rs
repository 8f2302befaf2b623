//! Pings the WebSockets that come through an HTTP proxy. A proxy closes a connection that is idle for a minute or so,
//! and a terminal's Keep Alive may be longer.

use super::{Shard, Transport};

impl<T: Transport> Shard<T> {
    /// Pings the connections whose turn it is. Called once a second.
    pub(super) fn ping_some(&mut self) {
        let Some(every_s) = self.shared.proxies.ping_every_s() else { return };
        self.next_to_ping = (self.next_to_ping + 1) % every_s;
        for slot in (self.next_to_ping..self.connections.capacity()).step_by(every_s) {
            if self.connections.get_mut(slot).is_some_and(|it| it.session.is_live() && it.socket.ping()) {
                self.ready.push(slot as u32);
            }
        }
    }
}
