//! Keeps an app within FCM's quotas for the project and for each device.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

const PER_S_MIN: f64 = 500.0;
/// FCM allows a project 600,000 messages a minute. This leaves room for one burst within the minute.
const PER_S_MAX: f64 = 9_950.0;
/// FCM asks senders to take a minute to reach that rate.
const RAMP_PER_S: f64 = (PER_S_MAX - PER_S_MIN) / 60.0;
const BURST_S: f64 = 0.25;
/// FCM allows a device 240 messages in any minute and 5,000 in any hour, which overlap 2 and 61 periods.
const PER_DEVICE_MAX: u8 = 80;
pub(super) const DEVICE_PERIOD_MS: u64 = 60_000;

/// A token bucket whose rate rises while it is drained, and falls while it is full.
#[derive(Debug)]
pub(super) struct FcmQuota {
    per_s: f64,
    credit: f64,
    at_ms: u64,
    /// The messages to each terminal in this period. The project's quota bounds the size.
    by_device: BTreeMap<u32, u8>,
}

impl FcmQuota {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { per_s: PER_S_MIN, credit: PER_S_MIN * BURST_S, at_ms: now_ms, by_device: BTreeMap::new() }
    }

    /// Returns how many messages the project may send now.
    pub(super) fn available(&mut self, now_ms: u64) -> u64 {
        if now_ms / DEVICE_PERIOD_MS != self.at_ms / DEVICE_PERIOD_MS {
            self.by_device.clear();
        }
        let elapsed_s = now_ms.saturating_sub(self.at_ms) as f64 / 1_000.0;
        self.at_ms = now_ms;
        self.credit += self.per_s * elapsed_s;
        let ramp = if self.credit < self.per_s * BURST_S { RAMP_PER_S } else { -RAMP_PER_S };
        self.per_s = (self.per_s + ramp * elapsed_s).clamp(PER_S_MIN, PER_S_MAX);
        self.credit = self.credit.min(self.per_s * BURST_S);
        self.credit as u64
    }

    /// Counts a message to each terminal, and returns those that are now over their quota.
    pub(super) fn spend(&mut self, terminals: &RoaringBitmap) -> RoaringBitmap {
        self.credit -= terminals.len() as f64;
        let is_over = |no: &u32| {
            let sent = self.by_device.entry(*no).or_default();
            *sent += 1;
            *sent > PER_DEVICE_MAX
        };
        terminals.iter().filter(is_over).collect()
    }

    /// Undoes [`Self::spend`] for messages that were not sent.
    pub(super) fn refund(&mut self, terminals: &RoaringBitmap) {
        self.credit += terminals.len() as f64;
        for no in terminals {
            if let Some(sent @ 2..) = self.by_device.remove(&no) {
                self.by_device.insert(no, sent - 1);
            }
        }
    }
}
