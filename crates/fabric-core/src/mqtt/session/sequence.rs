//! Decides whether a QoS 0 message goes to its subscribers directly, or through the log.

use cluster_proto::Qos;

use crate::mqtt::packet::Publish;

/// The most consecutive QoS 0 messages that go through the log only to stay behind an earlier message. The next one
/// waits for their responses, and is then relayed directly.
const FOLLOWERS_MAX: u8 = 32;

/// The state that decides the route of a connection's next QoS 0 message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sequence {
    /// The cluster can relay QoS 0 messages through the log.
    pub(super) is_supported: bool,
    /// A message in the log may not have reached the subscribers' edges yet. Only the response to a QoS 0 message
    /// proves that it has, because that response travels behind the deliveries.
    is_in_log: bool,
    /// A link was lost while messages were in the log, so their responses may arrive ahead of their deliveries.
    is_interrupted: bool,
    followers: u8,
    /// Whether the edge is near its limit of uncommitted messages.
    pub(super) is_lane_full: bool,
}

impl Sequence {
    /// Returns whether a QoS 0 message goes through the log. A retained one does, to order it with new subscriptions.
    pub(super) fn takes_log(&mut self, retain: bool) -> bool {
        let takes_log = self.is_supported && (retain || self.is_in_log);
        if takes_log {
            self.is_in_log = true;
            self.followers = if retain { 0 } else { self.followers.saturating_add(1) };
        }
        takes_log
    }

    pub(super) fn entered_log(&mut self) {
        (self.is_in_log, self.followers) = (true, 0);
    }

    /// Notes that the last message in the log had QoS 0, and that its response has arrived.
    pub(super) fn left_log(&mut self) {
        (self.is_in_log, self.followers) = (std::mem::take(&mut self.is_interrupted), 0);
    }

    pub(super) fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    /// Returns whether a message must wait until the connection's earlier ones are answered.
    pub(super) fn puts_off(self, publish: &Publish) -> bool {
        self.is_lane_full
            || (self.followers >= FOLLOWERS_MAX && publish.qos == Qos::AtMostOnce && !publish.retain)
    }
}
