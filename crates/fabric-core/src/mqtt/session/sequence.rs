//! Decides whether a QoS 0 message goes to its subscribers directly, or through the log.

use cluster_proto::Qos;

use crate::mqtt::packet::Publish;

/// The maximum number of consecutive QoS 0 messages that go through the log only to stay behind an earlier message. The
/// next QoS 0 message waits for their responses, after which it can normally be relayed directly. Without this limit, a
/// steady publisher would never leave the slower route.
const FOLLOWERS_MAX: u8 = 32;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sequence {
    /// Whether the cluster's level is high enough to relay QoS 0 messages through the log.
    pub(super) is_supported: bool,
    /// Whether a message that went through the log may not have reached its subscribers' edges yet. Only the
    /// leader's response to a logged QoS 0 message clears this, because only that response is certain to follow
    /// the deliveries.
    is_in_log: bool,
    /// Whether a link was lost while messages waited for their commit. Their responses may then arrive ahead
    /// of their deliveries, so `is_in_log` stays set for one more QoS 0 message.
    is_interrupted: bool,
    followers: u8,
    /// Whether the edge is near its limit of uncommitted messages.
    pub(super) is_lane_full: bool,
}

impl Sequence {
    /// Decides whether a QoS 0 message goes through the log, and records it if so. The RETAIN flag is a reason to use
    /// the log, because the log orders the message relative to new subscriptions.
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

    /// Notes that the connection's last logged message had QoS 0, and that its response has arrived.
    pub(super) fn left_log(&mut self) {
        (self.is_in_log, self.followers) = (std::mem::take(&mut self.is_interrupted), 0);
    }

    pub(super) fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    /// Returns whether a PUBLISH must wait until the leader has responded to the connection's earlier ones.
    pub(super) fn must_defer(self, publish: &Publish) -> bool {
        self.is_lane_full
            || (self.followers >= FOLLOWERS_MAX && publish.qos == Qos::AtMostOnce && !publish.retain)
    }
}
