//! Checks each message that a terminal receives: that it is meant for the terminal and still wanted (I3), that it comes
//! in order (I12), and that it comes no more often than its QoS allows.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::evidence::Origin;
use cluster_proto::{DropReason, Level, PushId, Qos, State};
use harness::{packet::Publish, property::Properties as _};

use super::{
    clients::Clients,
    ledger::{Logged, Member, Sent},
    unsent::Unsent,
    violation::{Checked, Violation, ensure},
};
use crate::{
    event::{Conn, Handed},
    message::{self, JOBS, Key, SECRET},
    scheduler::Micros,
};

#[derive(Debug, Default)]
pub(super) struct Receptions {
    /// The deliveries that have a status, in order: connection, message, and when the edge handed it out.
    pub(super) tracked: Vec<(Conn, Key, Handed)>,
    /// The retained messages that each terminal has received.
    pub(super) retained: BTreeSet<(usize, Key)>,
    /// By connection and message: how often it came, and whether a copy may have been untracked.
    on_connection: BTreeMap<(Conn, Key), (u32, bool)>,
    /// By message and terminal: whether it came with QoS 2.
    by_terminal: BTreeMap<(Key, usize), bool>,
    /// When each was handed out, and on which connection: see [`Self::check_share`].
    shared_exactly_once: BTreeMap<Key, (Micros, Conn)>,
    /// By terminal and urgency: the latest push that came for the first time.
    last_push: BTreeMap<(usize, bool), PushId>,
    /// By receiving connection, publishing connection, topic and QoS: the latest message.
    last_published: BTreeMap<(Conn, Conn, String, u8), Key>,
    /// The same across topics and QoS levels: see [`Self::check_connection_order`].
    last_of_connection: BTreeMap<(Conn, Conn), Key>,
}

/// A message as one connection has received it.
struct Reception<'a> {
    clients: &'a Clients,
    conn: Conn,
    terminal: usize,
    key: Key,
    sent: &'a Sent,
    publish: &'a Publish,
    /// The terminal's place in the audience.
    member: Option<&'a Member>,
}

impl Receptions {
    /// `is_further`: the connection has received the message before, for other Subscription Identifiers only.
    pub(super) fn add(
        &mut self,
        (clients, unsent): (&Clients, &Unsent),
        (conn, (earliest, latest)): (Conn, Handed),
        (key, sent): (Key, &Sent),
        (publish, is_further): (&Publish, bool),
    ) -> Checked {
        let terminal = clients.connections[conn].terminal;
        let member = sent.logged.as_ref().and_then(|logged| logged.member(terminal));
        let it = Reception { clients, conn, terminal, key, sent, publish, member };
        it.check_audience()?;
        if publish.retain {
            self.retained.insert((terminal, key));
            return Ok(());
        }
        sent.logged.iter().try_for_each(|logged| it.check_rights(logged))?;
        if sent.is_ambiguous() || (!is_further && self.is_copy(&it)?) {
            return Ok(());
        }
        if is_further {
            return sent.logged.iter().try_for_each(|logged| it.check_logouts(logged, earliest));
        }
        let is_first = self.is_first(&it)?;
        if let Some(logged) = &sent.logged {
            self.check_share(&it, unsent, (earliest, latest))?;
            it.check_status(logged, earliest)?;
            it.check_logouts(logged, earliest)?;
            // A QoS 2 exchange continues after its message has expired ([MQTT-4.3.3-7]).
            let began = if it.resumes_qos_2() { logged.at } else { earliest.max(logged.at) };
            self.tracked.extend(member.map(|_| (conn, key, (began, latest))));
        }
        if is_first {
            self.check_connection_order(&it, unsent)?;
        }
        self.check_order(&it, is_first)
    }

    /// At level 9, one connection's messages keep their order across topics and QoS levels, if the subscriber was
    /// connected when they were sent. A resent message belongs to a later connection.
    fn check_connection_order(&mut self, it: &Reception<'_>, unsent: &Unsent) -> Checked {
        let Reception { clients, conn, key, sent, .. } = *it;
        let is_ordered = sent.topic != JOBS
            && !sent.is_resent
            && unsent.is_at_level_9(conn)
            && clients.connections[conn].accepted_after <= sent.nth;
        let Some(publisher) = sent.publisher.filter(|from| is_ordered && unsent.is_at_level_9(*from)) else {
            return Ok(());
        };
        let last = self.last_of_connection.insert((conn, publisher), key).unwrap_or(key);
        it.ensure(last <= key, "order", || format!("after {last:?} of the same connection"))
    }

    /// Returns whether the connection has received the message before, if that is allowed.
    fn is_copy(&mut self, it: &Reception<'_>) -> Result<bool, Violation> {
        let (count, lacked_status) = self.on_connection.entry((it.conn, it.key)).or_default();
        *count += 1;
        *lacked_status |= it.may_lack_status();
        // Below level 8, a subscription without status and one that is being committed may each bring a copy.
        let extra = u32::from(*lacked_status && it.is_below_level_8());
        it.ensure(*count <= 1 + extra, "once", || "twice".to_owned())?;
        Ok(*count > 1)
    }

    /// Returns whether the terminal receives the message for the first time. After QoS 2 there is no second time.
    fn is_first(&mut self, it: &Reception<'_>) -> Result<bool, Violation> {
        let before = self.by_terminal.insert((it.key, it.terminal), it.publish.qos == 2);
        // Copies for Subscription Identifiers are counted in `copies`.
        let is_whole = it.publish.properties.subscription_ids().is_empty();
        let is_twice = before == Some(true) && is_whole && it.is_durable() && it.member.is_some();
        // Below level 8, the exchange that a logout ends is not recorded as ended.
        let may_be_logged_out = it.is_below_level_8()
            && it.sent.logged.as_ref().is_some_and(|logged| logged.excused.contains(&it.terminal));
        it.ensure(!is_twice || may_be_logged_out, "once", || {
            "after it had received that with QoS 2".to_owned()
        })?;
        Ok(before.is_none())
    }

    /// Once a member has received a share's message with QoS 2, nobody receives it again.
    fn check_share(&mut self, it: &Reception<'_>, unsent: &Unsent, (earliest, latest): Handed) -> Checked {
        if it.sent.topic != JOBS {
            return Ok(());
        }
        // A slow member may read a copy with a lower QoS long after its edge wrote it.
        let is_allowed = |&(at, conn): &(Micros, Conn)| {
            let first = &it.clients.connections[conn];
            let may_repeat = match first.is_persistent {
                _ if it.clients.terminals[first.terminal].kind.is_durable => false,
                // Such a client forgets its exchanges, so it takes their resumption for a reception.
                true => (first.terminal == it.terminal && it.publish.dup) || !unsent.is_at_level_9(conn),
                false => !unsent.is_accounted_for(conn),
            };
            may_repeat || (it.publish.qos < 2 && earliest < at)
        };
        it.ensure(self.shared_exactly_once.get(&it.key).is_none_or(is_allowed), "once", || {
            "after a member had received that with QoS 2".to_owned()
        })?;
        if it.publish.qos == 2 {
            self.shared_exactly_once.insert(it.key, (latest, it.conn));
        }
        Ok(())
    }

    fn check_order(&mut self, it: &Reception<'_>, is_first: bool) -> Checked {
        let Reception { conn, terminal, key, sent, member, .. } = *it;
        let released_as = match sent.not_before_ms {
            Some(_) => member.and_then(|member| member.wave),
            None => member.and(sent.logged.as_ref()).and_then(|logged| logged.id),
        };
        if let Some(id) = released_as.filter(|_| is_first) {
            let last = self.last_push.entry((terminal, key.is_urgent())).or_default();
            it.ensure(*last < id, "I12", || format!("as push {id}, after push {last}"))?;
            *last = id;
        }
        // A share may hand a message to another member after that has received later ones.
        let Some(publisher) = sent.publisher.filter(|_| sent.topic != JOBS) else { return Ok(()) };
        let last =
            self.last_published.entry((conn, publisher, sent.topic.clone(), sent.qos as u8)).or_insert(key);
        let may_be_late = sent.may_be_overtaken(it.clients);
        // What was acknowledged to a lost edge comes again after the deliveries that the session resumes.
        it.ensure(*last <= key || !is_first || may_be_late, "I12", || {
            format!("after {last:?} of the same publisher")
        })?;
        *last = key.max(*last);
        Ok(())
    }
}

impl Reception<'_> {
    fn ensure(&self, holds: bool, check: &'static str, how: impl FnOnce() -> String) -> Checked {
        let Self { terminal, key, conn, .. } = self;
        ensure(holds, check, || {
            format!("{} received {key:?} on connection {conn} {}", message::name(*terminal), how())
        })
    }

    fn is_below_level_8(&self) -> bool {
        let since = self.clients.level_8_since;
        since.is_none_or(|since| {
            self.sent.logged.as_ref().map_or(since.at > 0, |it| !since.applies_to(it.accepted()))
        })
    }

    fn is_durable(&self) -> bool {
        self.clients.terminals[self.terminal].kind.is_durable
    }

    /// Returns whether it may resume a QoS 2 delivery, which includes that delivery's QoS 1 copies.
    fn resumes_qos_2(&self) -> bool {
        let Self { sent, publish, .. } = self;
        let is_copy_of_qos_2 = || {
            let subscribed = self.clients.terminals[self.terminal].subscribed_qos(&sent.topic, sent.nth);
            !publish.properties.subscription_ids().is_empty()
                && subscribed.is_some_and(|(_, highest)| highest.min(sent.qos) == Qos::ExactlyOnce)
        };
        publish.dup && (publish.qos == 2 || is_copy_of_qos_2())
    }

    fn is_by_identity(&self) -> bool {
        matches!(self.sent.origin, Origin::Identity | Origin::Online)
    }

    /// Only a non-persistent session has QoS 0 subscriptions that receive messages without status.
    fn may_lack_status(&self) -> bool {
        !self.is_by_identity() && self.publish.qos == 0 && !self.is_durable()
    }

    fn check_audience(&self) -> Checked {
        let Self { sent, publish, .. } = self;
        // A rule ends a subscription as UNSUBSCRIBE does: see `Client::note_ending`.
        let may_be_denied = sent.topic == SECRET && self.clients.was_denied;
        let least = if may_be_denied { sent.qos.min(Qos::AtLeastOnce) } else { sent.qos };
        let allowed = match self.is_by_identity() {
            true => self.member.map(|_| sent.qos as u8..=sent.qos as u8),
            false => self.clients.terminals[self.terminal]
                .subscribed_qos(&sent.topic, sent.nth)
                .map(|(lowest, highest)| lowest.min(least) as u8..=highest.min(sent.qos) as u8),
        };
        self.ensure(publish.topic == sent.topic && allowed.is_some(), "I3", || {
            "although it is not in the audience".to_owned()
        })?;
        self.ensure(allowed.is_some_and(|qos| qos.contains(&publish.qos)), "MQTT", || {
            format!("with QoS {}", publish.qos)
        })
    }

    /// The edge did not hand the message out after its status said that nobody gets it. `handed_at`: the earliest time.
    fn check_status(&self, logged: &Logged, handed_at: Micros) -> Checked {
        self.ensure(logged.abandoned_at.is_none_or(|at| handed_at <= at), "I3", || {
            "after it was dropped with another member's session".to_owned()
        })?;
        let is_share = self.sent.topic == JOBS;
        let member = if is_share { logged.members.values().next() } else { self.member };
        let Some(Member { state, .. }) = member.filter(|member| member.since < handed_at) else {
            return Ok(());
        };
        let is_off = match state {
            // What a member has queued is still written when its share ends ([MQTT-3.10.4-3]).
            State::Dropped(DropReason::OverQuota | DropReason::SessionGone) => {
                !is_share && !self.may_lack_status()
            }
            State::Expired | State::Cancelled | State::Collapsed | State::Dropped(_) => true,
            State::Pending | State::Sent | State::Delivered => false,
        };
        self.ensure(!is_off, "I3", || format!("after its status was {state:?}"))
    }

    /// An edge that has resumed since a logout knows of it, even if the withdrawal was lost. So does a later connection.
    fn check_logouts(&self, logged: &Logged, handed_at: Micros) -> Checked {
        let own = &self.clients.connections[self.conn];
        let is_known = |&(terminal, since): &(usize, Micros)| {
            let has_resumed =
                |&(edge, at): &(usize, Micros)| edge == own.edge && since < at && at < handed_at;
            terminal == self.terminal
                && (since < own.opened_at || self.clients.resumes.iter().any(has_resumed))
        };
        let may_be_resumed = self.is_below_level_8() && self.publish.qos == 2 && self.publish.dup;
        self.ensure(
            may_be_resumed || self.may_lack_status() || !logged.logouts.iter().any(is_known),
            "I3",
            || "although it has connected, or its edge has resumed, since the logout".to_owned(),
        )
    }

    /// No message that is accepted after a revocation or a rule reaches a connection that it excludes. Below
    /// level 8, a link lets pushes overtake such a lock-out.
    fn check_rights(&self, logged: &Logged) -> Checked {
        if self.clients.link_levels[self.clients.connections[self.conn].edge] < Level::V0_3 {
            return Ok(());
        }
        let is_revoked = self.clients.was_revoked_before(self.conn, logged.accepted());
        self.ensure(!is_revoked, "revocation", || {
            "although its credential was revoked before the push".to_owned()
        })?;
        let is_denied = self.sent.topic == SECRET
            && self.clients.denied_since.is_some_and(|since| since.applies_to(logged.accepted()));
        self.ensure(!is_denied, "rules", || "although a rule denied the topic before the push".to_owned())
    }
}
