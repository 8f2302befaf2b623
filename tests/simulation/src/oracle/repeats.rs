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
            let may_be_new = clients.may_have_unseen_session(first);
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

#[cfg(test)]
mod tests {
    use cluster_proto::{
        AppId, Incarnation, Level, PushId,
        command::{Holder, OpenSession},
    };
    use raft_store::CommandBody;
    use tables::Applied;

    use super::*;
    use crate::{message, oracle::clients::Since, plan::Plan};

    /// The log binds a CONNECT of terminal 0.
    fn bind(clients: &mut Clients, present: bool) {
        let holder = Holder {
            app: AppId::DEFAULT,
            terminal: message::id(0),
            edge: message::edge_id(0),
            incarnation: Incarnation(1),
            bind_no: 1,
        };
        let open =
            OpenSession { holder, clean_start: !present, expiry_s: 3, will: None, unacknowledged: None };
        let result = Applied::Session {
            no: None,
            session: None,
            present,
            expiry_s: 3,
            subscriptions: Vec::new(),
            outbound: Vec::new(),
            inbound: Vec::new(),
            index: 1,
            last_push: PushId(0),
        };
        clients.applied(Since { entry: 1, at: 0 }, Level::V0_4, &CommandBody::OpenSession(open), &result);
    }

    #[test]
    fn an_unanswered_connect_excuses_a_repetition_only_if_it_has_replaced_the_session() {
        let publish = Publish {
            dup: false,
            qos: 2,
            retain: false,
            topic: String::new(),
            id: 1,
            properties: Vec::new(),
            payload: Vec::new(),
        };
        // Whether the attempt is bound after the first reception, and whether it resumes the session.
        for (is_late, resumes) in [(false, false), (true, true), (true, false)] {
            let (mut clients, mut repeats) = (Clients::new(&Plan::draw(0).profile), Repeats::default());
            clients.connecting(0, 0, 0, None, true);
            if !is_late {
                bind(&mut clients, resumes);
            }
            clients.connecting(0, 0, 0, None, true);
            bind(&mut clients, false);
            clients.connected(1, true, false).unwrap();
            repeats.add(&clients, 1, Key(1), &publish).unwrap();
            if is_late {
                bind(&mut clients, resumes);
            }
            clients.connecting(0, 0, 0, None, true);
            bind(&mut clients, true);
            clients.connected(2, false, true).unwrap();
            let is_excused = repeats.add(&clients, 2, Key(1), &publish).is_ok();
            assert_eq!(is_excused, is_late && !resumes, "late: {is_late}, resumes: {resumes}");
        }
    }
}
