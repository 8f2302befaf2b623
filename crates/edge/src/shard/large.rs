//! Reserves memory for large packets, and logs the packets that are too large.
//!
//! A packet beyond the default size limit is read only once its whole length is reserved in the edge's
//! [memory budget](crate::large_budget). Otherwise several partly read packets could exhaust the budget, and none
//! could finish. While the budget is used up, the connection is paused and retries later. A packet that has its
//! reservation must keep arriving at a minimum rate, because others may be waiting for the memory.

use cluster_proto::limits::MQTT_PACKET_LEN_DEFAULT;
use fabric_core::mqtt::{CloseCause, Reason};

use super::{Shard, TICK_MS, Transport, meter::Meter, stalled::announced_len};
use crate::{
    large_budget::Arriving,
    log_limiter::{Limit, Oversized},
};

impl<T: Transport> Shard<T> {
    /// Logs that the decoder has refused the packet at the start of `bytes` as too large.
    #[cold]
    pub(super) fn report_too_large(&mut self, slot: u32, bytes: &[u8]) {
        let Some(connection) = self.connections.get(slot as usize) else { return };
        let packet = Oversized {
            size: announced_len(bytes).unwrap_or(bytes.len()),
            setting: connection.session.packet_len_max() as usize,
            of_level: self.linked.shared.packet_len_max() as usize,
        };
        self.notices.too_large(self.now_ms, connection.session.grant(), connection.socket.peer(), packet);
    }

    /// Reserves memory if the incomplete packet in `bytes` is large. Pauses the connection if the budget is exhausted.
    pub(super) fn await_rest(&mut self, slot: u32, bytes: &[u8]) {
        let Some(len) = announced_len(bytes).filter(|len| *len > MQTT_PACKET_LEN_DEFAULT) else { return };
        let (rates, now_ms) = (self.rates, self.now_ms);
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        let meter = connection.meter.get_or_insert_with(|| Box::new(Meter::new(&rates, now_ms)));
        if meter.arriving.is_some() {
            return;
        }
        match self.shared.large_budget.reserve(len) {
            Some(charge) => meter.arriving = Some(Arriving::new(charge, now_ms)),
            None => {
                meter.pause_until(now_ms + TICK_MS);
                let terminal = connection.session.grant().map(|grant| &grant.terminal);
                self.notices.limited(now_ms, Limit::LargePackets, terminal);
            }
        }
        self.arm(slot);
    }

    /// Frees the memory reservation of a large PUBLISH that has fully arrived. A payload that then waits for
    /// the leader is charged to the budget separately.
    #[inline]
    pub(super) fn end_arrival(&mut self, slot: u32, len: usize) {
        if len > MQTT_PACKET_LEN_DEFAULT
            && let Some(connection) = self.connections.get_mut(slot as usize)
            && let Some(meter) = &mut connection.meter
        {
            meter.arriving = None;
        }
    }

    pub(super) fn has_late_packet(&self, slot: u32) -> bool {
        let due_ms = self.connections.get(slot as usize).and_then(|it| it.large_packet_due_ms());
        due_ms.is_some_and(|due_ms| due_ms <= self.now_ms)
    }

    pub(super) fn close_if_packet_is_late(&mut self, slot: u32) {
        if !self.has_late_packet(slot) {
            return;
        }
        let terminal = self.connections[slot as usize].session.grant().map(|grant| &grant.terminal);
        self.notices.limited(self.now_ms, Limit::SlowPacket, terminal);
        self.with_session(slot, |session, _, out| {
            session.close(CloseCause::Peer(Reason::QUOTA_EXCEEDED), out)
        });
    }
}
