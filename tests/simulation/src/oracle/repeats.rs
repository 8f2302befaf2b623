//! Checks at level 9 that no session begins the delivery of a QoS 2 message twice.
//!
//! The client need not remember its exchanges for this, because a resumed delivery has the DUP flag. Each
//! Subscription Identifier has a delivery of its own, and a PUBLISH without one stands for all of them.

use std::collections::BTreeMap;

use harness::{packet::Publish, property::Properties as _};

use super::{
    clients::Clients,
    violation::{Checked, ensure},
};
use crate::{event::Conn, message::Key};

#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// By terminal, message and identifier: the last connection that has received it with QoS 2 in the terminal's present
    /// session.
    received: BTreeMap<(usize, Key), BTreeMap<Option<u32>, Conn>>,
}

impl Repeats {
    pub(super) fn session_began(&mut self, terminal: usize) {
        self.received.retain(|(other, _), _| *other != terminal);
    }

    pub(super) fn add(&mut self, clients: &Clients, conn: Conn, key: Key, publish: &Publish) -> Checked {
        let terminal = clients.connections[conn].terminal;
        let identifier = publish.properties.subscription_ids().first().copied();
        let is_same = |other: Option<u32>| other.zip(identifier).is_none_or(|(a, b)| a == b);
        let earlier = self.received.get(&(terminal, key)).into_iter().flatten();
        if let Some(first) = earlier.filter(|(other, _)| is_same(**other)).map(|(_, first)| *first).max() {
            // An attempt without a CONNACK may have replaced the session at any time.
            let may_be_new = clients.connections.iter().any(|it| it.terminal == terminal && !it.is_accepted);
            ensure(first != conn && (publish.dup || may_be_new), "once", || {
                format!(
                    "connection {conn} received {key:?}, which its session had received on connection {first}"
                )
            })?;
        }
        if publish.qos == 2 {
            self.received.entry((terminal, key)).or_default().insert(identifier, conn);
        }
        Ok(())
    }
}
