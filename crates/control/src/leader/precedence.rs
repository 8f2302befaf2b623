//! Tracks which pushes a QoS 0 message from the log must not overtake: those of its publisher and, if the message is
//! retained, the earlier retained ones of its topic.
//!
//! Publishers and topics are hashed into a table of fixed size. If two share a slot, a message waits for more pushes
//! than necessary, never for fewer.
//!
//! The leader does not know who published the pushes of earlier terms, or those that it read from the tables instead of
//! a hint. A message from the log waits for all those pushes. The QoS 0 messages of a new connection without a will,
//! session or takeover normally do not wait, because that would delay every client that uses only QoS 0.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use cluster_proto::{AppId, Message, PushId, TerminalId, encoded::EncodedMessage, link::Order};
use tables::effect::AcceptedPush;

const SLOTS: usize = 256 * 1024;

/// The index to which a publisher or topic is hashed in the vectors of `Precedence`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot(usize);

impl Slot {
    pub(super) fn of_publisher(app: AppId, terminal: &TerminalId) -> Self {
        Self::of((app, true, terminal.as_str()))
    }

    fn of_topic(app: AppId, topic: &str) -> Self {
        Self::of((app, false, topic))
    }

    fn of(key: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(key) as usize % SLOTS)
    }
}

#[derive(Debug)]
pub(super) struct Precedence {
    /// The last push whose publisher this leader does not know.
    unknown: PushId,
    /// For each slot, the last push that its later QoS 0 messages must not overtake.
    last: Vec<u64>,
    /// For each slot, the number of proposed pushes without a result, whose ids are therefore not known yet.
    unanswered: Vec<u32>,
    /// For each slot, the number of committed QoS 0 messages that wait for earlier pushes to be dispatched.
    queued: Vec<u32>,
}

impl Precedence {
    pub(super) fn after(inherited: PushId) -> Self {
        Self { unknown: inherited, last: vec![0; SLOTS], unanswered: vec![0; SLOTS], queued: vec![0; SLOTS] }
    }

    pub(super) fn proposed(&mut self, publisher: Slot) {
        self.unanswered[publisher.0] += 1;
    }

    /// Records the result of a push that was counted by [`Self::proposed`]. `push` is its id, or any later id.
    pub(super) fn answered(&mut self, publisher: Slot, push: PushId) {
        self.unanswered[publisher.0] -= 1;
        self.raise(publisher, push);
    }

    pub(super) fn queued(&mut self, publisher: Slot) {
        self.queued[publisher.0] += 1;
    }

    /// Records that a QoS 0 message that was counted by [`Self::queued`] is being relayed.
    pub(super) fn dequeued(&mut self, publisher: Slot) {
        self.queued[publisher.0] -= 1;
    }

    pub(super) fn accepted(&mut self, push: &AcceptedPush) {
        if let Some(terminal) = &push.will_of {
            self.raise(Slot::of_publisher(push.message.app, terminal), push.head.id());
        }
        if push.message.retain {
            self.raise(Slot::of_topic(push.message.app, &push.message.topic), push.head.id());
        }
    }

    /// Like [`Self::accepted`], for a push that is dispatched in a bundle. Such a push is never a will.
    pub(super) fn accepted_direct(&mut self, push: PushId, message: EncodedMessage<'_>) {
        let fields = message.fields();
        if fields.retain {
            self.raise(Slot::of_topic(fields.app, fields.topic), push);
        }
    }

    /// Records that a push was read from the tables instead of a hint. The tables do not say whose will it may be, so
    /// its publisher counts as unknown.
    pub(super) fn rescanned(&mut self, push: PushId) {
        self.unknown = self.unknown.max(push);
    }

    /// Returns the `Order` of a QoS 0 message that follows the push `position` in the log. `Order::after` is the last
    /// push that the message must not overtake. Later messages of its publisher must follow that push too. If the
    /// message is retained, so must the later retained messages of its topic.
    pub(super) fn order_of(&mut self, publisher: Slot, message: &Message, position: PushId) -> Order {
        if !message.retain {
            return self.order_of_next(publisher, position);
        }
        let topic = Slot::of_topic(message.app, &message.topic);
        self.raise(publisher, PushId(self.last[topic.0]).min(position));
        let order = self.order_of_next(publisher, position);
        self.raise(topic, order.after);
        order
    }

    /// Returns the order of the QoS 0 messages that a publisher sends after its message at `position`.
    pub(super) fn order_of_next(&mut self, publisher: Slot, position: PushId) -> Order {
        if self.unanswered[publisher.0] > 0 {
            self.raise(publisher, position);
        }
        Order { position, after: PushId(self.last[publisher.0]).max(self.unknown).min(position) }
    }

    /// Returns whether this publisher's next messages must follow a push or a queued QoS 0 message. Ignores the pushes
    /// that count only because their publisher is unknown.
    pub(super) fn has_message_of(&self, publisher: Slot) -> bool {
        self.last[publisher.0] > 0 || self.unanswered[publisher.0] > 0 || self.queued[publisher.0] > 0
    }

    /// Records that later QoS 0 messages of this slot must not overtake `push`.
    pub(super) fn raise(&mut self, slot: Slot, push: PushId) {
        self.last[slot.0] = self.last[slot.0].max(push.0);
    }
}
