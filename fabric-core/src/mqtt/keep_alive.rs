//! When a silent connection is given up.

use cluster_proto::EdgeMs;

/// The keep alive of one connection ([MQTT-3.1.2-22]: one and a half times what was agreed).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeepAlive {
    /// 0: none.
    silence_ms_max: u64,
    heard_ms: EdgeMs,
}

impl KeepAlive {
    pub(super) fn new(keep_alive_s: u16, now_ms: EdgeMs) -> Self {
        Self { silence_ms_max: u64::from(keep_alive_s) * 1_500, heard_ms: now_ms }
    }

    pub(super) fn heard(&mut self, now_ms: EdgeMs) {
        self.heard_ms = now_ms;
    }

    pub(super) fn deadline(&self) -> Option<EdgeMs> {
        (self.silence_ms_max > 0).then(|| self.heard_ms.saturating_add(self.silence_ms_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_allowed_for_one_and_a_half_times_the_keep_alive() {
        let mut keep_alive = KeepAlive::new(10, EdgeMs(1_000));
        assert_eq!(keep_alive.deadline(), Some(EdgeMs(16_000)));
        keep_alive.heard(EdgeMs(5_000));
        assert_eq!(keep_alive.deadline(), Some(EdgeMs(20_000)));
        assert_eq!(KeepAlive::new(0, EdgeMs(0)).deadline(), None);
    }
}
