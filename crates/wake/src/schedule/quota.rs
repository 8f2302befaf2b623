//! Keeps an app within FCM's quotas for the project and for each device, or within the rate of a webhook's channel.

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
pub(super) struct Quota {
    per_s: f64,
    /// The lowest and the highest rate.
    range: (f64, f64),
    credit: f64,
    at_ms: u64,
    /// For FCM, the messages to each terminal in this period. The project's quota bounds the size.
    by_device: Option<BTreeMap<u32, u8>>,
}

impl Quota {
    pub(super) fn of_fcm(now_ms: u64) -> Self {
        Self {
            range: (PER_S_MIN, PER_S_MAX),
            by_device: Some(BTreeMap::new()),
            ..Self::fixed(PER_S_MIN, now_ms)
        }
    }

    pub(super) fn fixed(per_s: f64, now_ms: u64) -> Self {
        Self {
            per_s,
            range: (per_s, per_s),
            credit: (per_s * BURST_S).max(1.0),
            at_ms: now_ms,
            by_device: None,
        }
    }

    /// Returns how many messages may be sent now.
    pub(super) fn available(&mut self, now_ms: u64) -> u64 {
        if now_ms / DEVICE_PERIOD_MS != self.at_ms / DEVICE_PERIOD_MS {
            self.by_device.iter_mut().for_each(BTreeMap::clear);
        }
        let elapsed_s = now_ms.saturating_sub(self.at_ms) as f64 / 1_000.0;
        self.at_ms = now_ms;
        self.credit += self.per_s * elapsed_s;
        let ramp = if self.credit < self.per_s * BURST_S { RAMP_PER_S } else { -RAMP_PER_S };
        self.per_s = (self.per_s + ramp * elapsed_s).clamp(self.range.0, self.range.1);
        self.credit = self.credit.min((self.per_s * BURST_S).max(1.0));
        self.credit as u64
    }

    /// Counts a message to each terminal, and returns those that are now over their quota.
    pub(super) fn spend(&mut self, terminals: &RoaringBitmap) -> RoaringBitmap {
        self.credit -= terminals.len() as f64;
        let Some(by_device) = &mut self.by_device else { return RoaringBitmap::new() };
        let is_over = |no: &u32| {
            let sent = by_device.entry(*no).or_default();
            *sent += 1;
            *sent > PER_DEVICE_MAX
        };
        terminals.iter().filter(is_over).collect()
    }

    /// Undoes [`Self::spend`] for messages that were not sent.
    pub(super) fn refund(&mut self, terminals: &RoaringBitmap) {
        self.credit += terminals.len() as f64;
        let Some(by_device) = &mut self.by_device else { return };
        for no in terminals {
            if let Some(sent @ 2..) = by_device.remove(&no) {
                by_device.insert(no, sent - 1);
            }
        }
    }
}
