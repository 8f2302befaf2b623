//! The keep-alive timer, which decides when a silent connection is closed.

use cluster_proto::EdgeMs;

/// The lowest rate at which a partly transferred packet keeps its connection alive.
const BYTES_PER_SECOND_MIN: u64 = 100;

/// Returns the new time of a connection's last progress after `bytes` were transferred: `since_ms` plus the time that
/// they take at `BYTES_PER_SECOND_MIN`, but at most `now_ms`.
pub fn credit(since_ms: EdgeMs, now_ms: EdgeMs, bytes: usize) -> EdgeMs {
    since_ms.saturating_add(bytes as u64 * 1_000 / BYTES_PER_SECOND_MIN).min(now_ms)
}

/// The timer of one connection, which allows silence for one and a half times the Keep Alive ([MQTT-3.1.2-22]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeepAlive {
    /// The longest silence; 0 disables the timer.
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

    /// Extends the deadline for `bytes` that were transferred: see [`credit`].
    pub(super) fn progress(&mut self, now_ms: EdgeMs, bytes: usize) {
        self.heard_ms = credit(self.heard_ms, now_ms, bytes);
    }

    pub(super) fn deadline(&self) -> Option<EdgeMs> {
        (self.silence_ms_max > 0).then(|| self.heard_ms.saturating_add(self.silence_ms_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_extend_the_deadline_only_above_the_minimum_rate() {
        let alive_after = |bytes_per_second| {
            let mut keep_alive = KeepAlive::new(5, EdgeMs(0));
            (1..=60).map(|second| EdgeMs(second * 1_000)).all(|now_ms| {
                keep_alive.progress(now_ms, bytes_per_second);
                keep_alive.deadline() > Some(now_ms)
            })
        };
        assert_eq!((alive_after(100), alive_after(50)), (true, false));
    }

    #[test]
    fn silence_is_allowed_for_one_and_a_half_times_the_keep_alive() {
        let mut keep_alive = KeepAlive::new(10, EdgeMs(1_000));
        assert_eq!(keep_alive.deadline(), Some(EdgeMs(16_000)));
        keep_alive.heard(EdgeMs(5_000));
        assert_eq!(keep_alive.deadline(), Some(EdgeMs(20_000)));
        assert_eq!(KeepAlive::new(0, EdgeMs(0)).deadline(), None);
    }
}
