//! Bounds the memory of the [large messages](cluster_proto::Message::is_large) that an edge receives: from their first
//! byte until they are committed or, with QoS 0, handed to the link.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use cluster_proto::{EdgeMs, limits::MQTT_PACKET_LEN_DEFAULT};

/// While this many bytes are charged, no further large packet is read. One packet may exceed the budget, so that no
/// size starves. The total stays below the 64 MiB that may wait for the leader's log.
const BYTES_MAX: usize = 32 * 1024 * 1024;
/// The minimum average rate at which a large packet must arrive. Below it, the connection is closed.
const BYTES_PER_MS_MIN: usize = 10;
/// How far a large packet may fall behind [`BYTES_PER_MS_MIN`].
const GRACE_MS: u64 = 30_000;

/// The budget that the shards and the hub of one edge share.
#[derive(Debug, Default)]
pub(crate) struct LargeBudget(Arc<AtomicUsize>);

/// Bytes that count against the budget until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    len: usize,
    total: Arc<AtomicUsize>,
}

/// An incomplete large packet, with its reservation in the budget.
#[derive(Debug)]
pub(crate) struct Arriving {
    since_ms: EdgeMs,
    _charge: Charge,
}

/// Bytes that are freed together with their charge.
struct Charged {
    bytes: Bytes,
    _charge: Charge,
}

impl LargeBudget {
    /// Makes room for a packet that is about to be read. Returns `None` if the budget is used up.
    pub(crate) fn reserve(&self, len: usize) -> Option<Charge> {
        let (before, charge) = self.charge(len);
        (before < BYTES_MAX).then_some(charge)
    }

    /// Returns the same bytes. Large ones are charged until their last reference is dropped, even beyond the budget.
    #[inline]
    pub(crate) fn hold(&self, bytes: Bytes) -> Bytes {
        if bytes.len() <= MQTT_PACKET_LEN_DEFAULT {
            return bytes;
        }
        let (_, charge) = self.charge(bytes.len());
        Bytes::from_owner(Charged { bytes, _charge: charge })
    }

    /// Charges `len` bytes, and also returns the previous total.
    fn charge(&self, len: usize) -> (usize, Charge) {
        (self.0.fetch_add(len, Ordering::Relaxed), Charge { len, total: Arc::clone(&self.0) })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.total.fetch_sub(self.len, Ordering::Relaxed);
    }
}

impl Arriving {
    pub(crate) fn new(charge: Charge, now_ms: EdgeMs) -> Self {
        Self { since_ms: now_ms, _charge: charge }
    }

    /// Returns the deadline for the packet's next bytes, given that `received` bytes have arrived.
    pub(crate) fn due_ms(&self, received: usize) -> EdgeMs {
        self.since_ms.saturating_add(GRACE_MS + (received / BYTES_PER_MS_MIN) as u64)
    }
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_beyond_the_budget_gets_its_turn_and_the_next_waits_for_it() {
        let budget = LargeBudget::default();
        let (first, second) = (budget.reserve(BYTES_MAX - 1), budget.reserve(2 * BYTES_MAX));
        assert!(first.is_some() && second.is_some() && budget.reserve(1).is_none());
        drop(second);
        assert!(budget.reserve(1).is_some());
    }

    #[test]
    fn a_payload_counts_until_its_last_reference_is_dropped() {
        let budget = LargeBudget::default();
        let payload = budget.hold(vec![0; BYTES_MAX].into());
        let part = payload.slice(..1);
        drop(payload);
        assert!(budget.reserve(1).is_none());
        drop(part);
        assert!(budget.reserve(1).is_some());
    }
}
