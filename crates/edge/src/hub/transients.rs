//! Relays QoS 0 messages to and from the leader.
//!
//! Most are sent on the transient stream, and the shards deliver them to this edge's subscribers without the hub. A
//! message that needs a position in the log is sent in the publish lane, and the leader then relays it to this edge as
//! to every other.

use cluster_proto::{
    Feature, Message, PushId, TerminalId, TerminalNo, codec,
    link::{Order, Publish, PublishBody, Transient},
};
use fabric_core::mqtt::{MessageHandle as _, RequestNo};
use metrics::counter;

use super::{bindings::Bindings, context::Context, event::ToLeader, link::Link};
use crate::{
    codec::Outgoing,
    interest::TopicHashes,
    messages::{ConnId, ToShard, Untracked},
    metrics as names,
};

#[derive(Debug, Default)]
pub(super) struct Transients {
    /// The number of frames sent on the transient stream of the current link.
    sent: u64,
    /// The value of `sent` at the last fence.
    fenced: u64,
    /// The number of further frames that the transient stream can queue in this turn.
    pub(super) room: usize,
    /// The highest push id that has arrived in `Push`, `Timed`, `Relayed` or a bundle of `DirectPushes`.
    dispatched: PushId,
}

impl Transients {
    pub(super) fn link_opened(&mut self) {
        (self.sent, self.fenced) = (0, 0);
    }

    pub(super) fn note_dispatched(&mut self, push: PushId) {
        self.dispatched = self.dispatched.max(push);
    }

    pub(super) fn forward(
        &mut self,
        cx: &mut Context,
        link: &Link,
        Untracked { message, expires_at_ms, order }: &Untracked,
    ) {
        let ttl_ms = expires_at_ms.map(|expires| expires.ms_since(cx.now_ms));
        if ttl_ms == Some(0) {
            return;
        }
        if !link.is_open() || !link.machine.is_live() {
            return cx.count_dropped("no-leader");
        }
        if self.room == 0 {
            return cx.count_dropped("hub-full");
        }
        let message = message.message();
        let mut body = Vec::with_capacity(message.size());
        if let Err(error) = codec::append_value(message, &mut body) {
            return tracing::warn!("a QoS 0 message cannot be forwarded: {error}");
        }
        if link.supports(Feature::MessageOrder) {
            Transient::append_order(&mut body, *order);
        }
        let origin = cx.shared.node;
        let app = message.app;
        let topic = message.topic.clone();
        let body = cx.shared.large_budget.hold(body.into());
        let transient = Transient { origin, app, topic, ttl_ms, members: None, body };
        link.send(cx, ToLeader::Transient(transient));
        self.sent += 1;
        self.room -= 1;
    }

    /// Makes the leader read all messages forwarded so far before it continues with the publish lane.
    pub(super) fn fence(&mut self, cx: &mut Context, link: &Link, terminal: TerminalId) {
        if self.sent > self.fenced && link.supports(Feature::MessageOrder) {
            self.fenced = self.sent;
            link.send(
                cx,
                ToLeader::Publish(Publish { seq: 0, terminal, body: PublishBody::Fence(self.sent) }),
            );
        }
    }

    /// Relays a QoS 0 message that the leader could not log. It is not stored as a retained message. Below
    /// level 9, the leader's refusal is not ordered among the deliveries, so the message may overtake earlier
    /// ones.
    pub(super) fn relay_unlogged(
        &mut self,
        cx: &mut Context,
        link: &Link,
        conn: ConnId,
        request: RequestNo,
        mut message: Untracked,
    ) {
        counter!(names::RETAIN_REFUSED).increment(u64::from(message.message.message().retain));
        message.order = Order::behind(self.dispatched);
        if link.shared.forwards_transient() {
            self.forward(cx, link, &message);
        }
        send_to_shards(cx, &message);
        self.relayed(cx, conn, request, message.order);
    }

    /// Tells the publisher's shard that its QoS 0 message was relayed or dropped, and where it is ordered among the
    /// pushes. If `order` is not set, the message follows the last push that this edge has received.
    pub(super) fn relayed(&self, cx: &mut Context, conn: ConnId, request: RequestNo, order: Order) {
        let order = if order.is_set() { order } else { Order::behind(self.dispatched) };
        cx.ports.push_last(conn.shard, ToShard::Relayed(conn, request, order));
    }
}

/// Passes a message that the leader has relayed to the shards that may have subscribers.
pub(super) fn receive(cx: &mut Context, bindings: &Bindings, transient: Transient, order: Order) {
    let Ok(message) = codec::decode_value::<Message>(&transient.body) else {
        // A malformed message from another edge must not close this edge's link.
        return tracing::warn!(origin = %transient.origin, "a relayed message is malformed");
    };
    let expires_at_ms = transient.ttl_ms.map(|ttl_ms| cx.now_ms.saturating_add(ttl_ms));
    let message = Untracked { message: Outgoing::new(message), expires_at_ms, order };
    match transient.members {
        Some(members) => send_to_members(cx, bindings, &message, &members),
        None => send_to_shards(cx, &message),
    }
}

fn send_to_shards(cx: &mut Context, message: &Untracked) {
    let hashes = TopicHashes::of(message.message.message());
    for shard in (0u16..).take(cx.ports.len()) {
        if cx.shared.interest(shard).may_match(hashes.as_ref()) {
            cx.send_untracked(shard, ToShard::Transient(message.clone()));
        }
    }
}

/// Passes a message to members of shares. As it has QoS 0, it is not reassigned if a member has disconnected.
fn send_to_members(cx: &mut Context, bindings: &Bindings, message: &Untracked, members: &[TerminalNo]) {
    for shard in (0u16..).take(cx.ports.len()) {
        let is_there = |no: &TerminalNo| bindings.shard_of(*no) == Some(shard);
        let members: Vec<TerminalNo> = members.iter().copied().filter(is_there).collect();
        if !members.is_empty() {
            cx.send_untracked(shard, ToShard::TransientTo(message.clone(), members));
        }
    }
}
