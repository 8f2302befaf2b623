//! Withholds large messages from an edge below level 9, which has a lower limit on the size of frames. An
//! oversized frame would make the edge close the link, and the next link would carry the same frame.
//!
//! Such an edge treats a withheld push as purged and reports nothing, so the push stays pending for its terminals.

use std::sync::Once;

use cluster_proto::{
    Feature, Level, Message, NodeId,
    limits::{FRAME_LEN_MAX, MQTT_PACKET_LEN_DEFAULT},
    link::{Deliver, Payload, SessionReply, SessionReplyBody, Transient},
};

/// The largest payload for an older edge. The rest of its frame is left to the sets of terminals.
const OLD_PAYLOAD_LEN_MAX: usize = FRAME_LEN_MAX / 2;
// Any message that an older edge accepts from a terminal must also be deliverable to an older edge.
const _: () = assert!(2 * MQTT_PACKET_LEN_DEFAULT <= OLD_PAYLOAD_LEN_MAX);

/// Filters the frames that are sent on one link. Each method removes from a frame what the edge cannot read, or returns
/// `None` to withhold the whole frame.
#[derive(Debug)]
pub(super) struct Screen {
    edge: NodeId,
    level: Level,
    warning: Once,
}

impl Screen {
    pub(super) fn new(edge: NodeId, level: Level) -> Self {
        Self { edge, level, warning: Once::new() }
    }

    pub(super) fn deliver(&self, mut frame: Deliver) -> Option<Deliver> {
        match &mut frame {
            Deliver::Push(delivery) | Deliver::Timed(delivery, _) => {
                // If the message is removed, exclude best-effort subscribers, which would wait for it in
                // vain.
                delivery.best_effort &= !self.remove(&mut delivery.message);
            }
            Deliver::Transient(_, transient) if !self.admits(transient.body.len()) => return None,
            Deliver::Reply(_, reply) => self.remove_retained(reply),
            // The other frames carry only small messages.
            _ => {}
        }
        Some(frame)
    }

    pub(super) fn reply(&self, mut reply: SessionReply) -> Option<SessionReply> {
        self.remove_retained(&mut reply);
        Some(reply)
    }

    pub(super) fn transient(&self, transient: Transient) -> Option<Transient> {
        self.admits(transient.body.len()).then_some(transient)
    }

    pub(super) fn payload(&self, mut payload: Payload) -> Option<Payload> {
        self.remove(&mut payload.message);
        Some(payload)
    }

    /// Removes the message if it is too large for the edge, and returns whether it did.
    fn remove(&self, message: &mut Option<Message>) -> bool {
        message.take_if(|message| !self.admits(message.payload.len())).is_some()
    }

    fn remove_retained(&self, reply: &mut SessionReply) {
        if let SessionReplyBody::Retained { messages, .. } = &mut reply.body {
            messages.retain(|retained| self.admits(retained.message.payload.len()));
        }
    }

    fn admits(&self, len: usize) -> bool {
        if self.level.has(Feature::LargeMessages) || len <= OLD_PAYLOAD_LEN_MAX {
            return true;
        }
        self.warning.call_once(|| {
            tracing::warn!(
                edge = %self.edge,
                size = len,
                max = OLD_PAYLOAD_LEN_MAX,
                "an edge of an older release cannot receive a message of this size, so its terminals do not get such \
                 messages: upgrade the edge"
            );
        });
        false
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        AppId, LeaderMs, PushHead, PushId, PushKind, Qos, TerminalNo, TerminalSet,
        codec::encoded_len,
        limits::MQTT_PACKET_LEN_MAX,
        link::{Order, PushDelivery, RetainedMessage},
    };

    use super::*;

    /// Returns the length of each kind of frame with a payload of this size, as an edge of this level is sent it.
    fn frame_lens(level: Level, payload_len: usize) -> [usize; 6] {
        let (app, topic, push) = (AppId::DEFAULT, "devices".to_owned(), PushId(1));
        let message = Message {
            app,
            kind: PushKind::Topic,
            topic: topic.clone(),
            qos: Qos::AtLeastOnce,
            payload: vec![0; payload_len].into(),
            properties: Default::default(),
            retain: true,
            tells_expiry: false,
            publisher: None,
        };
        let body = message.payload.clone();
        let transient = Transient { origin: NodeId(1), app, topic, ttl_ms: None, members: None, body };
        let delivery = PushDelivery {
            message: Some(message.clone()),
            ..PushDelivery::new(PushHead::new(push, LeaderMs(1)), TerminalSet::one(TerminalNo(1)))
        };
        let retained =
            RetainedMessage { id: PushId::retained(1), message: message.clone(), expires_at_ms: None };
        let reply = SessionReply {
            request: 1,
            body: SessionReplyBody::Retained { messages: vec![retained], next: None },
        };
        let screen = Screen::new(NodeId(2), level);
        [
            encoded_len(&screen.deliver(Deliver::Push(delivery))),
            encoded_len(&screen.deliver(Deliver::Transient(Order::default(), transient.clone()))),
            encoded_len(&screen.deliver(Deliver::Reply(push, reply.clone()))),
            encoded_len(&screen.reply(reply)),
            encoded_len(&screen.transient(transient)),
            encoded_len(&screen.payload(Payload { push, message: Some(message) })),
        ]
    }

    #[test]
    fn an_older_edge_is_sent_no_frame_that_it_cannot_read() {
        let lens = frame_lens(Level::V0_3, OLD_PAYLOAD_LEN_MAX + 1);
        assert!(lens.iter().all(|len| *len < 100), "{lens:?}");
    }

    #[test]
    fn every_edge_is_sent_the_messages_that_it_can_read() {
        for (level, payload_len) in [(Level::V0_1, OLD_PAYLOAD_LEN_MAX), (Level::V0_4, MQTT_PACKET_LEN_MAX)] {
            let lens = frame_lens(level, payload_len);
            assert!(lens.iter().all(|len| *len > payload_len), "{level}: {lens:?}");
        }
    }
}
