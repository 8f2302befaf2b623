//! Forwards the messages that terminals publish: through the log, or with QoS 0 directly to the subscribers.

use cluster_proto::{
    EdgeMs, Feature, Qos,
    bundle::may_bundle,
    link::{BundledPublish, Order, PublishBody, PublishOptions},
};
use fabric_core::mqtt::{Incoming, MessageHandle as _};

use super::{GATHERED_TRANSIENT_MAX, Shard, Transport, burst::Transient, to_hub};
use crate::{
    codec::Outgoing,
    messages::{ToHub, Untracked},
};

/// The state that keeps one connection's messages in order, whether or not they go through the log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Published {
    /// How the connection's QoS 0 messages are ordered relative to pushes, when those messages bypass the log.
    pub(super) order: Order,
    /// The number of unanswered requests in the publish lane that the connection's end must wait for.
    pub(super) uncommitted: u32,
    /// Whether a QoS 0 message may have been forwarded to other edges since the connection's last fence.
    pub(super) has_forwarded: bool,
}

impl<T: Transport> Shard<T> {
    pub(super) fn accept(&mut self, slot: u32, incoming: Incoming) {
        let Incoming { request, mut message, ttl_ms, exchange, previous, refusal_closes: is_chained } =
            incoming;
        self.counters.published[message.qos as usize].add(1);
        self.fence(slot);
        self.await_commit(slot);
        let exchange = exchange.and_then(|packet_id| self.inbound(slot, packet_id));
        let retained_ttl_ms = ttl_ms.filter(|_| message.retain);
        let options = (exchange.is_some() || message.retain).then_some(PublishOptions {
            exchange,
            previous,
            retained_ttl_ms,
        });
        let link = &self.linked.shared;
        let needed = if options.is_some() { Feature::BundleOptions } else { Feature::Bundles };
        if link.cluster_has(needed) && may_bundle(&message) {
            let (Some(conn), Some(grant)) = (self.conn_id(slot), self.grant_of(slot)) else { return };
            let head = BundledPublish { terminal: grant.terminal.clone(), ttl_ms };
            return to_hub::add_publish(
                &mut self.to_hub,
                (conn, request),
                (head, options),
                &message,
                is_chained,
            );
        }
        message.payload = self.shared.large_budget.hold(message.payload);
        let size = message.size();
        let body = Box::new(
            match exchange.zip(previous).filter(|_| self.linked.shared.cluster_has(Feature::MessageOrder)) {
                Some((exchange, previous)) => PublishBody::PushAfter { message, ttl_ms, exchange, previous },
                None => PublishBody::Push { message, ttl_ms, exchange },
            },
        );
        self.ask(slot, |conn, _, terminal| ToHub::Publish {
            conn,
            request,
            terminal,
            body,
            size,
            is_chained,
        });
    }

    pub(super) fn relay_in_order(&mut self, slot: u32, incoming: Incoming) {
        let Incoming { request, mut message, ttl_ms, .. } = incoming;
        self.counters.published[Qos::AtMostOnce as usize].add(1);
        self.fence(slot);
        self.await_commit(slot);
        message.payload = self.shared.large_budget.hold(message.payload);
        let message = Outgoing::new(message);
        self.record_event(slot, &message);
        let expires_at_ms = ttl_ms.map(|ttl_ms| self.now_ms.saturating_add(ttl_ms));
        let Some(connection) = self.connections.get(slot as usize) else { return };
        // `order.position` stays unset, because the leader decides where the message belongs among the pushes.
        let order = Order { after: connection.published.order.after, ..Order::default() };
        let message = Untracked { message, expires_at_ms, order };
        self.ask(slot, |conn, _, terminal| ToHub::Relay { conn, request, terminal, message });
    }

    pub(super) fn await_commit(&mut self, slot: u32) {
        if let Some(connection) = self.connections.get_mut(slot as usize) {
            connection.published.uncommitted += 1;
        }
    }

    /// Keeps the connection's next logged messages from overtaking its QoS 0 messages that went to other edges.
    pub(super) fn fence(&mut self, slot: u32) {
        let connection = self.connections.get_mut(slot as usize);
        if connection.is_some_and(|connection| std::mem::take(&mut connection.published.has_forwarded)) {
            self.ask(slot, |_, _, terminal| ToHub::Fence(terminal));
        }
    }

    /// Delivers a QoS 0 message directly to this edge's subscribers. Also forwards it if the leader wants such
    /// messages, for other edges or for shares.
    pub(super) fn relay(&mut self, slot: u32, message: Outgoing, expires_at_ms: Option<EdgeMs>) {
        self.counters.published[Qos::AtMostOnce as usize].add(1);
        let is_forwarded = self.linked.shared.forwards_transient();
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        connection.published.has_forwarded |= is_forwarded;
        let untracked = Untracked { message, expires_at_ms, order: connection.published.order };
        self.relay_to_hub(slot, &untracked, is_forwarded);
        if let Some(untracked) = self.siblings.add(untracked) {
            self.gather(Transient { untracked, publisher: Some(slot) });
        }
    }

    fn relay_to_hub(&mut self, slot: u32, untracked: &Untracked, is_forwarded: bool) {
        let Untracked { ref message, expires_at_ms, .. } = *untracked;
        self.record_event(slot, message);
        if self.to_hub.len() >= GATHERED_TRANSIENT_MAX {
            self.counters.dropped_hub_full.increment(u64::from(is_forwarded));
            self.stats.publishes_dropped += u64::from(is_forwarded);
            return self.counters.retain_refused.increment(u64::from(message.message().retain));
        }
        if message.message().retain {
            let message = message.clone();
            self.ask(slot, |conn, _, terminal| ToHub::Retain { conn, terminal, message, expires_at_ms });
        }
        if is_forwarded {
            self.tell_hub(ToHub::Transient(untracked.clone()));
        }
    }

    fn record_event(&mut self, slot: u32, message: &Outgoing) {
        if !self.linked.shared.is_event(message.message()) {
            return;
        }
        if self.to_hub.len() >= GATHERED_TRANSIENT_MAX {
            return metrics::counter!(crate::metrics::EVENTS_DROPPED).increment(1);
        }
        self.ask(slot, |conn, _, terminal| ToHub::Event { conn, terminal, message: message.clone() });
    }
}
