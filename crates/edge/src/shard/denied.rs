//! Reports a PUBLISH to a topic that the terminal may not use, and tells sessions whether their app's setting is to
//! drop such a PUBLISH or to disconnect.

use super::{Shard, Transport};

impl<T: Transport> Shard<T> {
    /// Tells every session whether its app now drops denied messages. New connections are told when they are
    /// authenticated.
    pub(super) fn follow_dropping_apps(&mut self) {
        for connection in self.connections.values_mut() {
            let drops =
                connection.session.grant().is_some_and(|grant| self.linked.shared.drops_denied(grant.app));
            connection.session.drop_denied_publishes(drops);
        }
    }

    pub(super) fn publish_denied(&mut self, slot: u32, topic: &str) {
        let connection = self.connections.get(slot as usize);
        if let Some(grant) = connection.and_then(|connection| connection.session.grant()) {
            self.notices.publish_denied(
                self.now_ms,
                grant,
                topic,
                self.linked.shared.drops_denied(grant.app),
            );
        }
    }
}
