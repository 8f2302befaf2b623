//! Checks the copies of `mqtt.copy_per_subscription`: each has one Subscription Identifier, a QoS 2 copy comes once, and
//! a push is delivered only when every copy is acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::State;
use harness::{packet::Publish, property::Properties as _};

use super::{
    Oracle, clients,
    ledger::Ledger,
    violation::{Checked, ensure},
};
use crate::{
    coverage::Branch,
    event::Conn,
    message::{self, Key, NEWS_FILTERS},
    plan::profile::Profile,
    scheduler::Micros,
};

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The identifiers with which each connection has received each message.
    on_connection: BTreeMap<(Conn, Key), BTreeSet<u32>>,
    /// By message, terminal and identifier: the copies that came with QoS 2.
    exactly_once: BTreeSet<(Key, usize, u32)>,
    acknowledged: BTreeSet<(Key, usize, u32)>,
    /// The messages of which a terminal has acknowledged a copy, until they are delivered to it.
    undelivered: BTreeSet<(Key, usize)>,
    /// The subscriptions with QoS 1 or 2 that a durable terminal has not touched since so many messages were sent.
    unchanged: BTreeMap<(usize, &'static str), usize>,
    /// By terminal, how many second and third copies it has acknowledged since the faults stopped.
    further: BTreeMap<usize, u64>,
}

impl Copies {
    fn acknowledge(&mut self, terminal: usize, key: Key, identifier: u32, is_calm: bool) {
        let is_new = self.acknowledged.insert((key, terminal, identifier));
        let copies = self.acknowledged.range((key, terminal, 0)..=(key, terminal, u32::MAX)).count();
        if is_calm && is_new && copies > 1 {
            *self.further.entry(terminal).or_default() += 1;
        }
        self.undelivered.insert((key, terminal));
    }

    pub(super) fn subscribed(&mut self, terminal: usize, filter: &'static str, sent: usize) {
        self.unchanged.insert((terminal, filter), sent);
    }

    pub(super) fn changing(&mut self, terminal: usize, filter: &'static str) {
        self.unchanged.remove(&(terminal, filter));
    }

    /// Checks the pushes that an entry has made delivered. Only an unchanged subscription is certainly owed a copy.
    pub(super) fn follow(&mut self, ledger: &Ledger) -> Checked {
        let is_delivered = |(key, terminal): &(Key, usize)| {
            let member = ledger.messages[key].logged.as_ref().and_then(|logged| logged.member(*terminal));
            member.is_some_and(|member| member.state == State::Delivered)
        };
        let delivered: Vec<_> = self.undelivered.iter().copied().filter(is_delivered).collect();
        for (key, terminal) in delivered {
            self.undelivered.remove(&(key, terminal));
            let sent = &ledger.messages[&key];
            for (identifier, filter) in (1..).zip(NEWS_FILTERS) {
                let is_owed = clients::matches(&sent.topic, filter)
                    && !sent.is_ambiguous()
                    && self.unchanged.get(&(terminal, filter)).is_some_and(|since| *since <= sent.nth);
                ensure(!is_owed || self.acknowledged.contains(&(key, terminal, identifier)), "I2", || {
                    let name = message::name(terminal);
                    format!(
                        "{key:?} is delivered to {name}, which has not acknowledged its copy for {filter}"
                    )
                })?;
            }
        }
        Ok(())
    }
}

impl Oracle {
    pub(crate) fn copy_acknowledged(&mut self, terminal: usize, key: Key, identifier: u32, is_calm: bool) {
        self.copies.acknowledge(terminal, key, identifier, is_calm);
    }

    /// Returns the longest time that one terminal has needed for further copies since the faults stopped. It follows
    /// from the profile and is not measured, so a product that is slow or repeats itself gains nothing.
    pub(crate) fn time_for_further_copies(&self, profile: &Profile) -> Micros {
        let Profile { timing, limits, terminals, .. } = profile;
        let time = |(terminal, copies): (&usize, &u64)| {
            let kind = terminals[*terminal];
            // With QoS 2, four packets, four frames and two commits, at their mean delays, and a wait for earlier commits.
            let exchange = 2 * kind.ack_delay + 4 * timing.network + 2 * timing.commit;
            copies * exchange / u64::from(kind.window.min(limits.in_flight))
        };
        self.copies.further.iter().map(time).max().unwrap_or(0)
    }

    /// Checks a PUBLISH. Returns whether the connection has received the message before, for other identifiers only.
    pub(super) fn is_further_copy(&mut self, conn: Conn, key: Key, publish: &Publish) -> bool {
        let identifiers = publish.properties.subscription_ids();
        let Some(&identifier) = identifiers.first() else { return false };
        let terminal = self.clients.connections[conn].terminal;
        self.check(|it| {
            let text =
                |how| format!("{} received {key:?} for {identifiers:?} {how}", message::name(terminal));
            let is_matching = |filter| {
                message::identifier(filter) == Some(identifier) && clients::matches(&publish.topic, filter)
            };
            ensure(identifiers.len() == 1 && NEWS_FILTERS.into_iter().any(is_matching), "copies", || {
                text("instead of one matching subscription")
            })?;
            let sent = &it.ledger.messages[&key];
            let is_twice = it.copies.exactly_once.contains(&(key, terminal, identifier))
                && it.clients.terminals[terminal].kind.is_durable
                && !sent.is_ambiguous();
            ensure(!is_twice, "once", || text("after it had received that copy with QoS 2"))
        });
        if publish.qos == 2 {
            self.copies.exactly_once.insert((key, terminal, identifier));
        }
        let seen = self.copies.on_connection.entry((conn, key)).or_default();
        let is_further = seen.insert(identifier) && seen.len() > 1;
        if is_further {
            self.coverage.reach(Branch::FurtherCopy);
        }
        is_further
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_further_copies_after_the_faults_extend_the_time_to_settle() {
        let (mut copies, key) = (Copies::default(), message::key(0, 0, false));
        copies.acknowledge(0, key, 1, false);
        copies.acknowledge(0, key, 2, false);
        copies.acknowledge(0, key, 2, true);
        copies.acknowledge(1, key, 1, true);
        copies.acknowledge(0, message::key(1, 0, false), 1, true);
        assert!(copies.further.is_empty());
        copies.acknowledge(0, key, 3, true);
        copies.acknowledge(0, key, 3, true);
        assert_eq!(copies.further, BTreeMap::from([(0, 1)]));
    }
}
