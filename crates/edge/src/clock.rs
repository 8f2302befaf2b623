//! The edge's clocks: monotonic time for leases and timeouts, and wall-clock time for credentials.

use std::time::{SystemTime, UNIX_EPOCH};

use cluster_proto::EdgeMs;
use rustix::time::{ClockId, clock_gettime};

/// A reading of both clocks, which the hub and the shards take as an argument.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The monotonic time.
    pub ms: EdgeMs,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

pub(crate) fn now() -> Now {
    let wall_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    Now { ms: now_ms(), wall_ms }
}

/// Returns the milliseconds since boot, including suspended time, so that a lease expires while the machine sleeps.
pub(crate) fn now_ms() -> EdgeMs {
    let time = clock_gettime(ClockId::Boottime);
    EdgeMs((time.tv_sec as u64) * 1_000 + (time.tv_nsec as u64) / 1_000_000)
}

/// Returns the seconds since the Unix epoch, the unit of the times in credentials.
pub(crate) fn wall_s() -> u64 {
    now().wall_ms / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_never_goes_back() {
        let first = now_ms();
        assert!(first > EdgeMs::PAST && now_ms() >= first);
    }
}
