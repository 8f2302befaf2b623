//! Checks at level 9 that no session begins the delivery of a QoS 2 message twice.
//!
//! The client need not remember its exchanges for this, because a resumed delivery has the DUP flag.

use std::collections::BTreeMap;

use harness::packet::Publish;

use super::{
    clients::Clients,
    violation::{Checked, ensure},
};
use crate::{event::Conn, message::Key};

#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// By terminal and message: the last connection that has received it with QoS 2 in the terminal's present session.
    received: BTreeMap<(usize, Key), Conn>,
}

impl Repeats {
    pub(super) fn session_began(&mut self, terminal: usize) {
        self.received.retain(|(other, _), _| *other != terminal);
    }

    pub(super) fn add(&mut self, clients: &Clients, conn: Conn, key: Key, publish: &Publish) -> Checked {
        let terminal = clients.connections[conn].terminal;
        if let Some(&first) = self.received.get(&(terminal, key)) {
            // An attempt without a CONNACK may have replaced the session at any time.
            let may_be_new = clients.connections.iter().any(|it| it.terminal == terminal && !it.is_accepted);
            ensure(first != conn && (publish.dup || may_be_new), "once", || {
                format!(
                    "connection {conn} received {key:?}, which its session had received on connection {first}"
                )
            })?;
        }
        self.received.extend((publish.qos == 2).then_some(((terminal, key), conn)));
        Ok(())
    }
}
