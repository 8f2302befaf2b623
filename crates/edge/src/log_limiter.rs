//! Reports enforced limits: every occurrence is counted in a metric, and log lines are rate limited.

use std::net::SocketAddr;

use cluster_proto::{EdgeMs, TerminalId};
use fabric_core::mqtt::Grant;
use metrics::counter;

use crate::metrics as names;

/// The minimum interval between log lines about the same limit. Each line counts those suppressed before it.
const LINE_EVERY_MS: u64 = 10_000;

/// A limit that the edge enforces. Each variant describes what happens to a connection that exceeds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    /// The CONNECT is refused with Quota exceeded.
    ConnectionsPerApp,
    /// Reading from the connection pauses.
    PublishRate,
    /// Reading from the connection pauses.
    PublishBytesRate,
    /// The connection is closed, because it does not read its output.
    Output,
    /// Reading pauses until there is memory for the connection's large packet.
    LargePackets,
    /// The connection is closed, because its large packet arrives too slowly.
    SlowPacket,
    /// The connection is closed, because a packet is too large.
    PacketSize,
}

/// A packet that is refused for its size, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Oversized {
    pub(crate) size: usize,
    /// The value of `mqtt.packet_size_max`.
    pub(crate) setting: usize,
    /// The maximum size that the cluster's level allows.
    pub(crate) of_level: usize,
}

impl Oversized {
    fn advice(self) -> &'static str {
        if self.size > self.setting {
            "the packet exceeds `mqtt.packet_size_max`, whose highest value is 16MB"
        } else if self.size > self.of_level {
            "`mqtt.packet_size_max` applies beyond its default only from cluster level 9; finish the upgrade"
        } else {
            "properties, and packets other than PUBLISH, have fixed limits below `mqtt.packet_size_max`"
        }
    }
}

/// The log limiters of one thread: one for each limit, and one for denied publishes.
#[derive(Debug, Default)]
pub(crate) struct Notices([LogLimiter; 7], LogLimiter);

/// Rate limits one kind of log line.
#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    next_ms: EdgeMs,
    silent: u64,
}

impl Limit {
    fn name(self) -> &'static str {
        match self {
            Self::ConnectionsPerApp => "connections-per-app",
            Self::PublishRate => "publish-rate",
            Self::PublishBytesRate => "publish-bytes-rate",
            Self::Output => "output",
            Self::LargePackets => "large-packets",
            Self::SlowPacket => "slow-packet",
            Self::PacketSize => "packet-size",
        }
    }

    fn done(self) -> &'static str {
        match self {
            Self::ConnectionsPerApp => "its CONNECT is refused",
            Self::PublishRate | Self::PublishBytesRate => "the edge pauses reading from its connection",
            Self::Output => "it does not read its messages, so the edge closes the connection",
            Self::LargePackets => "its large packet waits until the edge has memory for it",
            Self::SlowPacket => "its large packet arrives too slowly, so the edge closes the connection",
            Self::PacketSize => "its packet is too large, so the edge closes the connection",
        }
    }
}

impl Notices {
    /// A terminal has published to a topic that it may not use; `drops` is the setting of its app.
    pub(crate) fn publish_denied(&mut self, now_ms: EdgeMs, grant: &Grant, topic: &str, drops: bool) {
        let setting = if drops { "drop" } else { "disconnect" };
        counter!(names::PUBLISHES_DENIED, "setting" => setting).increment(1);
        let Some(silent) = self.1.take(now_ms) else { return };
        tracing::warn!(
            app = %grant.app,
            terminal = grant.terminal.as_str(),
            topic,
            setting,
            silent,
            "a terminal may not publish to this topic, so the message is dropped: check the terminal's ACL rules \
             or its credential"
        );
    }

    /// A packet was refused for its size. There is no `grant` if the packet is CONNECT.
    pub(crate) fn too_large(
        &mut self,
        now_ms: EdgeMs,
        grant: Option<&Grant>,
        peer: SocketAddr,
        packet: Oversized,
    ) {
        let limit = Limit::PacketSize;
        counter!(names::LIMITED, "limit" => limit.name()).increment(1);
        let Some(silent) = self.0[limit as usize].take(now_ms) else { return };
        tracing::warn!(
            limit = limit.name(),
            app = grant.map(|grant| tracing::field::display(grant.app)),
            terminal = grant.map(|grant| grant.terminal.as_str()),
            %peer,
            size = packet.size,
            setting = packet.setting,
            silent,
            "a terminal exceeded a limit: {}: {}",
            limit.done(),
            packet.advice()
        );
    }

    /// Counts the enforcement of a limit, and logs it at a limited rate.
    pub(crate) fn limited(&mut self, now_ms: EdgeMs, limit: Limit, terminal: Option<&TerminalId>) {
        counter!(names::LIMITED, "limit" => limit.name()).increment(1);
        let Some(silent) = self.0[limit as usize].take(now_ms) else { return };
        let terminal = terminal.map(TerminalId::as_str);
        tracing::warn!(
            limit = limit.name(),
            terminal,
            silent,
            "a terminal exceeded a limit: {}",
            limit.done()
        );
    }
}

impl LogLimiter {
    /// If a line may be logged now, returns the number of lines suppressed since the last one.
    pub(crate) fn take(&mut self, now_ms: EdgeMs) -> Option<u64> {
        if now_ms < self.next_ms {
            self.silent += 1;
            return None;
        }
        self.next_ms = now_ms + LINE_EVERY_MS;
        Some(std::mem::take(&mut self.silent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_are_one_line_and_the_next_tells_how_many() {
        let mut notice = LogLimiter::default();
        assert_eq!(notice.take(EdgeMs(5)), Some(0));
        assert_eq!(notice.take(EdgeMs(6)), None);
        assert_eq!(notice.take(EdgeMs(10_004)), None);
        assert_eq!(notice.take(EdgeMs(10_005)), Some(2));
    }

    #[test]
    fn a_refusal_for_size_names_the_limit_that_the_packet_exceeds() {
        let advice = |size, setting, of_level| Oversized { size, setting, of_level }.advice();
        assert!(advice(3, 2, 9).contains("highest value"));
        assert!(advice(3, 9, 2).contains("level 9"));
        assert!(advice(3, 9, 9).contains("fixed limits"));
    }
}
