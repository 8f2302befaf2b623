//! Checks each message that a terminal receives: that it is meant for the terminal and still wanted (I3), that it comes
//! in order (I12), and that it comes no more often than its QoS allows.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::evidence::Origin;
use cluster_proto::{DropReason, Level, PushId, State};
use harness::packet::Publish;

use super::{
    clients::Clients,
    ledger::{Logged, Member, Sent},
    violation::{Checked, ensure},
};
use crate::{
    event::{Conn, Handed},
    message::{self, Key, SECRET},
};

#[derive(Debug, Default)]
pub(super) struct Receptions {
    /// The deliveries that have a status, in order: connection, message, and when the edge handed it out.
    pub(super) tracked: Vec<(Conn, Key, Handed)>,
    /// The retained messages that each terminal has received.
    pub(super) retained: BTreeSet<(usize, Key)>,
    /// By connection and message: whether it may have come without status.
    on_connection: BTreeMap<(Conn, Key), bool>,
    /// By message and terminal: whether it came with QoS 2.
    by_terminal: BTreeMap<(Key, usize), bool>,
    /// By terminal and urgency: the latest push that came for the first time.
    last_push: BTreeMap<(usize, bool), PushId>,
    /// By receiving connection, publishing connection, topic and QoS: the latest message.
    last_published: BTreeMap<(Conn, Conn, String, u8), Key>,
}

impl Receptions {
    pub(super) fn add(
        &mut self,
        clients: &Clients,
        (conn, (earliest, latest)): (Conn, Handed),
        (key, sent): (Key, &Sent),
        publish: &Publish,
    ) -> Checked {
        let terminal = clients.connections[conn].terminal;
        let what = || format!("{} received {key:?} on connection {conn}", message::name(terminal));
        let member =
            sent.logged.as_ref().and_then(|logged| logged.member(terminal)).filter(|_| !publish.retain);
        let is_subscribed = !matches!(sent.origin, Origin::Identity | Origin::Online)
            && clients.terminals[terminal].may_subscribe_to(&sent.topic);
        let is_meant = publish.topic == sent.topic && (member.is_some() || is_subscribed);
        ensure(is_meant, "I3", || format!("{}, but is not in its audience", what()))?;
        if publish.retain {
            self.retained.insert((terminal, key));
            return Ok(());
        }
        if sent.is_ambiguous {
            return Ok(());
        }
        // Only a non-persistent session has QoS 0 subscriptions that receive messages without status.
        let may_lack_status =
            is_subscribed && publish.qos == 0 && !clients.terminals[terminal].kind.is_durable;
        let before = self.on_connection.insert((conn, key), may_lack_status);
        // Below level 8, such a subscription and one that is being committed may each bring a copy.
        let may_repeat = (clients.level < Level::V0_3 && (may_lack_status || before == Some(true)))
            || sent.logged.as_ref().is_some_and(|logged| logged.assignments > 1);
        ensure(before.is_none() || may_repeat, "once", || format!("{} twice", what()))?;
        if before.is_some() {
            return Ok(());
        }
        let before = self.by_terminal.insert((key, terminal), publish.qos == 2);
        let is_twice =
            before == Some(true) && clients.terminals[terminal].kind.is_durable && member.is_some();
        // Below level 8, the exchange that a logout ends is not recorded as ended.
        let may_be_logged_out = clients.level < Level::V0_3
            && sent.logged.as_ref().is_some_and(|it| it.excused.contains(&terminal));
        ensure(!is_twice || may_be_logged_out, "once", || {
            format!("{}, which it had received with QoS 2 before", what())
        })?;
        if let Some(logged) = &sent.logged {
            check_rights(clients, conn, sent, logged)
                .map_err(|it| super::Violation { text: format!("{}, {}", what(), it.text), ..it })?;
        }
        let is_gone =
            sent.logged.as_ref().and_then(|logged| logged.abandoned_at).is_some_and(|at| at < earliest);
        ensure(!is_gone, "I3", || format!("{} after it was dropped with another member's session", what()))?;
        if let (Some(logged), Some(Member { state, since, .. })) = (&sent.logged, member) {
            let is_off = match state {
                State::Dropped(DropReason::OverQuota | DropReason::SessionGone) => !may_lack_status,
                State::Expired | State::Cancelled | State::Collapsed | State::Dropped(_) => true,
                State::Pending | State::Sent | State::Delivered => false,
            };
            ensure(!(is_off && *since < earliest), "I3", || {
                format!("{} after its status was {state:?}", what())
            })?;
            // A QoS 2 exchange continues after its message has expired ([MQTT-4.3.3-7]).
            let began = if publish.dup && publish.qos == 2 { logged.at } else { earliest.max(logged.at) };
            self.tracked.push((conn, key, (began, latest)));
            if let Some(id) = logged.id.filter(|_| before.is_none() && sent.not_before_ms.is_none()) {
                let last = self.last_push.entry((terminal, key.is_urgent())).or_default();
                ensure(*last < id, "I12", || format!("{}: push {id} after push {last}", what()))?;
                *last = id;
            }
        }
        // A share may hand a message to another member after that has received later ones.
        let Some(publisher) = sent.publisher.filter(|_| sent.topic != message::JOBS) else { return Ok(()) };
        let last = self.last_published.insert((conn, publisher, sent.topic.clone(), sent.qos as u8), key);
        ensure(last < Some(key), "I12", || format!("{} after {last:?} of the same publisher", what()))
    }
}

/// No message that is accepted after a revocation or a rule reaches a connection that it excludes.
fn check_rights(clients: &Clients, conn: Conn, sent: &Sent, logged: &Logged) -> Checked {
    let is_revoked = clients.was_revoked_before(conn, logged.entry);
    ensure(!is_revoked, "revocation", || "whose credential was revoked before the push".to_owned())?;
    let is_denied = sent.topic == SECRET && clients.denied_since.is_some_and(|entry| entry < logged.entry);
    ensure(!is_denied, "rules", || "although a rule denied the topic before the push".to_owned())
}
