//! FCM asks senders to take a minute to reach their quota. It names no starting rate, so this allows a tenth.

#[derive(Debug, Default)]
pub(crate) struct Ramp {
    began_ms: u64,
    last_ms: u64,
    requests: u64,
}

impl Ramp {
    /// Counts a request, and returns whether the rate has risen slowly enough since the last idle minute.
    pub(crate) fn admit(&mut self, now_ms: u64) -> bool {
        if now_ms > self.last_ms + 60_000 {
            (self.began_ms, self.requests) = (now_ms, 0);
        }
        self.last_ms = now_ms;
        self.requests += 1;
        let seconds = 1 + now_ms.saturating_sub(self.began_ms) / 1_000;
        self.requests <= 1_000 * seconds + 75 * seconds * seconds
    }
}

#[test]
fn a_sender_cannot_start_at_the_full_quota() {
    let mut ramp = Ramp::default();
    for now_ms in [100_000, 200_000] {
        assert_eq!((0..10_000).filter(|_| ramp.admit(now_ms)).count(), 1_075);
    }
}
