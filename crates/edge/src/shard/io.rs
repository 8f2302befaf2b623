//! Reads from and writes to the sockets of a shard, passes decoded packets to their sessions, and handles timeouts.
//! Output is collected during a batch and written at its end, usually with one write per socket.

use std::io;

use bytes::{Buf as _, BytesMut};
use cluster_proto::{EdgeMs, Feature, Qos};
use fabric_core::mqtt::{Packet, Reason, credit};

use super::{OUT_PAUSE, READ_LEN, Shard, Transport, connection::Ready, out_buffer::Written};
use crate::{clock::Now, codec};

/// The maximum number of connections that `serve_ready` serves in one batch.
const SERVED_TOGETHER_MAX: usize = 64;
/// The maximum number of consecutive reads from one socket, so that other connections get their turn.
const READS_MAX: usize = 4;
/// The maximum number of write rounds per batch. Each write makes room, which a session may fill again.
const ROUNDS_MAX: usize = 8;

impl<T: Transport> Shard<T> {
    pub(crate) fn serve_ready(&mut self, now: Now) {
        let mut slots = std::mem::take(&mut self.spare_ready);
        self.ready.take(SERVED_TOGETHER_MAX, &mut slots);
        self.serve(now, &slots);
        slots.clear();
        self.spare_ready = slots;
        if self.recheck.has_work() {
            self.verify_some();
            self.finish();
        }
    }

    /// Gives each connection in `slots` one turn to read or write, all in one batch.
    pub(super) fn serve(&mut self, now: Now, slots: &[u32]) {
        self.begin(now);
        for slot in slots {
            self.serve_one(*slot);
        }
        self.finish();
    }

    fn serve_one(&mut self, slot: u32) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        let serial = connection.serial;
        if connection.last_reads.is_some() && connection.session.is_live() {
            return self.read_after_takeover(slot, serial);
        }
        if connection.is_paused_by_output && !connection.is_output_full() {
            connection.is_paused_by_output = false;
            self.resume_reading(slot);
        }
        let Some(connection) = self.connection(slot, serial) else { return };
        match connection.readiness() {
            None if connection.may_have_acknowledged() => return self.handle_out_of_turn(slot),
            None => return,
            Some(Ready::Read) => self.read_ready(slot, serial),
            Some(Ready::Write) => {
                connection.blocked = false;
                self.mark_dirty(slot);
            }
        }
        // If more can be read or written, the other connections get their turn first.
        if let Some(connection) = self.connection(slot, serial)
            && connection.readiness().is_some()
        {
            self.ready.push(slot);
        }
    }

    fn read_ready(&mut self, slot: u32, serial: u64) {
        for _ in 0..READS_MAX {
            let wants = self.connection(slot, serial).is_some_and(|connection| connection.wants_read());
            if !wants || !self.read_once(slot, serial) {
                break;
            }
        }
    }

    /// Reads once and handles the complete packets. Returns whether another read is worth trying at once.
    pub(super) fn read_once(&mut self, slot: u32, serial: u64) -> bool {
        let mut shared = std::mem::take(&mut self.read_buffer);
        let now_ms = self.now_ms;
        let Some(connection) = self.connection(slot, serial) else { return false };
        connection.has_stalled_long = false;
        // A packet that began in an earlier read continues in the connection's own buffer.
        let own = connection.unread.is_some();
        let mut buffer =
            connection.unread.take().map_or_else(|| std::mem::take(&mut shared), |unread| *unread);
        buffer.reserve(READ_LEN);
        let before = buffer.len();
        let result = connection.socket.try_read(&mut buffer, READ_LEN);
        let count = buffer.len() - before;
        connection.session.handle_progress(now_ms, count.max(connection.socket.take_encrypted()));
        self.counters.bytes_in.add(count as u64);
        self.stats.bytes_received += count as u64;
        self.handle_bytes(slot, serial, &mut buffer);
        if own {
            self.read_buffer = shared;
        } else {
            buffer.clear();
            self.read_buffer = buffer;
        }
        match result {
            Ok(0) => {
                self.connection_lost(slot, serial);
                false
            }
            Ok(count) => count >= READ_LEN / 2,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => false,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => true,
            Err(error) => {
                tracing::debug!("cannot read from a connection: {error}");
                self.connection_lost(slot, serial);
                false
            }
        }
    }

    /// Decodes and handles as many packets as possible. Keeps the rest in `unread`, unless the connection is closing.
    fn handle_bytes(&mut self, slot: u32, serial: u64, buffer: &mut BytesMut) {
        while self.decode_one(slot, serial, buffer) {}
        let Some(connection) = self.connection(slot, serial) else { return };
        if connection.closing_until_ms.is_some() {
            return buffer.clear();
        }
        if !buffer.is_empty() {
            connection.is_paused_by_output |= connection.is_output_full();
            // Move a large remainder with its buffer. Copy a small one, so that the shard's buffer can be reused.
            connection.unread = Some(Box::new(if buffer.len() > READ_LEN / 4 {
                std::mem::take(buffer)
            } else {
                BytesMut::from(&buffer[..])
            }));
        }
        // A stalled connection is checked on a timer. Set the timer here, because `perform` sets it only after an
        // action, and a packet that the session defers causes none.
        if connection.is_stalled() {
            self.arm(slot);
        }
    }

    fn decode_one(&mut self, slot: u32, serial: u64, buffer: &mut BytesMut) -> bool {
        let level_len_max = self.linked.shared.packet_len_max();
        let keeps_order = self.linked.shared.cluster_has(Feature::MessageOrder);
        let is_lane_full = self.shared.is_lane_full.load(std::sync::atomic::Ordering::Relaxed);
        let is_traced = self.is_traced;
        let Some(connection) = self.connection(slot, serial) else { return false };
        if buffer.is_empty() || !connection.may_decode() {
            return false;
        }
        if codec::short_pubacks(buffer).next().is_some() && connection.session.is_live() && !is_traced {
            self.take_pubacks(slot, buffer);
            return true;
        }
        let before = buffer.len();
        let len_max = connection.session.packet_len_max().min(level_len_max) as usize;
        match codec::decode(buffer, connection.session.decode_version(), len_max) {
            Ok(Some(packet)) => {
                connection.session.support_order(keeps_order);
                connection.session.set_lane_full(is_lane_full);
                self.stats.packets_received += 1;
                if self.is_traced {
                    self.trace_packet(slot, &packet);
                }
                let mut may_have_response = true;
                if let Packet::Publish(publish) = &packet {
                    may_have_response = publish.qos != Qos::AtMostOnce;
                    self.stats.publishes_received += 1;
                    self.meter(slot, before - buffer.len());
                    self.end_arrival(slot, before - buffer.len());
                } else if let Packet::Subscribe(_) = &packet {
                    self.prepare_subscribe(slot);
                }
                if may_have_response {
                    // The response must follow the QoS 0 messages that were published before this packet.
                    self.deliver_burst();
                    self.with_session(slot, |session, at, out| session.handle_packet(at, packet, out));
                } else {
                    self.handle_qos_0_publish(slot, packet);
                }
                true
            }
            Ok(None) => {
                self.await_rest(slot, buffer);
                false
            }
            Err(malformed) => {
                let peer = connection.socket.peer();
                tracing::debug!(%peer, reason = %malformed.reason, "malformed packet: {malformed}");
                if malformed.reason == Reason::PACKET_TOO_LARGE {
                    self.report_too_large(slot, buffer);
                }
                if self.is_traced {
                    self.trace_malformed(slot, &malformed);
                }
                self.deliver_burst();
                self.with_session(slot, |session, _, out| session.handle_malformed(malformed, out));
                false
            }
        }
    }

    /// Passes consecutive PUBACK packets to their session together.
    #[inline(never)]
    fn take_pubacks(&mut self, slot: u32, buffer: &mut BytesMut) {
        self.deliver_burst();
        let mut count = 0;
        let acks = codec::short_pubacks(buffer).inspect(|_| count += 1);
        self.with_session(slot, |session, at, out| session.handle_pubacks(at, acks, out));
        buffer.advance(count * codec::SHORT_PUBACK_LEN);
        self.stats.packets_received += count as u64;
    }

    /// Gives the session its app's subscription quota, and tells it whether a leader can confirm filters.
    /// Both may have changed since the connection's last SUBSCRIBE.
    fn prepare_subscribe(&mut self, slot: u32) {
        if let Some(connection) = self.connections.get_mut(slot as usize)
            && let Some(app) = connection.session.grant().map(|grant| grant.app)
        {
            let default = self.session_config.subscriptions_max;
            let link = &self.linked.shared;
            connection.session.limit_subscriptions(link.subscriptions_max(app, default));
            connection.session.set_confirms_filters(
                link.cluster_has(Feature::ConfirmedFilters) && link.has_lease(self.now_ms),
            );
        }
    }

    /// Resumes decoding and reading after a pause, if the connection may continue.
    pub(super) fn resume_reading(&mut self, slot: u32) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if !connection.may_decode() {
            connection.is_paused_by_output |= connection.is_output_full();
            return;
        }
        // The socket may have become readable during the pause.
        self.ready.push(slot);
        if let Some(mut unread) = connection.unread.take() {
            let serial = connection.serial;
            self.handle_bytes(slot, serial, &mut unread);
        }
    }

    /// Checks whether a terminal that waited for CONNACK while the link was lost has closed its connection.
    /// If the next leader bound that dead connection, the terminal's newer connection would be closed as taken over,
    /// and the will would be published twice.
    ///
    /// Other connections are not read between CONNECT and CONNACK, because a terminal may shut down its sending half
    /// and still wait for the response.
    pub(super) fn notice_hang_up(&mut self, slot: u32) {
        let Some(connection) = self.connections.get_mut(slot as usize).filter(|it| it.session.is_binding())
        else {
            return;
        };
        connection.outlived_link = true;
        self.ready.push(slot);
        let serial = connection.serial;
        self.read_ready(slot, serial);
    }

    fn connection_lost(&mut self, slot: u32, serial: u64) {
        let Some(connection) = self.connection(slot, serial) else { return };
        if connection.closing_until_ms.is_none() {
            self.with_session(slot, |session, _, out| session.handle_connection_lost(out));
        }
        self.remove(slot);
    }

    pub(super) fn mark_dirty(&mut self, slot: u32) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if !connection.dirty {
            connection.dirty = true;
            self.dirty.push(slot);
        }
    }

    /// Ends a batch of work, and writes each socket that has new output.
    pub(super) fn finish(&mut self) {
        self.deliver_last_burst();
        for _ in 0..ROUNDS_MAX {
            if self.dirty.is_empty() {
                break;
            }
            for slot in std::mem::take(&mut self.dirty) {
                self.write(slot);
            }
        }
        // Connections that got new output in the last round are written in a later batch.
        for slot in std::mem::take(&mut self.dirty) {
            if let Some(connection) = self.connections.get_mut(slot as usize) {
                connection.dirty = false;
                connection.blocked = true;
                self.ready.push(slot);
            }
        }
        self.shared.set_stats(self.index, &self.stats);
        self.counters.tell();
    }

    pub(super) fn write(&mut self, slot: u32) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if !std::mem::take(&mut connection.dirty) {
            return;
        }
        if connection.write_failed {
            return connection.out.free(&mut self.pool);
        }
        if connection.blocked {
            return;
        }
        let socket = &mut connection.socket;
        let result =
            connection.out.write(&mut self.pool, |bytes| socket.try_write(bytes)).and_then(|written| {
                match socket.try_flush() {
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
                    _ => Ok(written),
                }
            });
        match result {
            Ok((written, count)) => self.written(slot, written, count),
            Err(error) => {
                tracing::debug!("cannot write to a connection: {error}");
                // Unread input may include a DISCONNECT, so the connection stays until reading reaches its end.
                connection.write_failed = true;
                connection.out.free(&mut self.pool);
                self.ready.push(slot);
            }
        }
    }

    pub(super) fn written(&mut self, slot: u32, written: Written, count: usize) {
        self.counters.bytes_out.add(count as u64);
        self.stats.bytes_sent += count as u64;
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if connection.is_behind {
            // The socket was full, and has room only because the terminal has read. That counts as a sign of
            // life.
            connection.session.handle_progress(self.now_ms, count);
            connection.progress_ms = credit(connection.progress_ms, self.now_ms, count);
        } else {
            connection.progress_ms = self.now_ms;
        }
        connection.blocked = written == Written::Blocked;
        connection.is_behind = connection.wants_write();
        let had_paused = connection.out.len() + count >= OUT_PAUSE && !connection.is_output_full();
        self.after_write(slot);
        if had_paused && self.connections.get(slot as usize).is_some() {
            // Packets in `unread` may have been waiting for the output to shrink.
            self.ready.push(slot);
        }
    }

    fn after_write(&mut self, slot: u32) {
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if connection.wants_write() {
            // `serve_one` retries the write once the socket is writable.
            return self.ready.push(slot);
        }
        if connection.closing_until_ms.is_some() {
            return self.shut_down_writing(slot);
        }
        if connection.session.has_waiting() {
            self.with_session(slot, |session, at, out| session.handle_writable(at, out));
            self.deliver_queued_without_lease(slot);
        }
    }

    /// Shuts down writing once a closing connection's output is written. The socket stays open until the terminal
    /// closes it or the deadline passes. Closing it with unread input would reset it, and discard data that the
    /// terminal has not read yet.
    fn shut_down_writing(&mut self, slot: u32) {
        let now_ms = self.now_ms;
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if connection.closing_until_ms.is_some_and(|until_ms| until_ms <= now_ms) {
            return self.remove(slot);
        }
        connection.socket.shutdown();
        self.ready.push(slot);
        self.arm(slot);
    }

    /// Continues pending ACL updates, sends WebSocket pings, and handles the connections whose timers have fired.
    pub(crate) fn tick(&mut self, now: Now) {
        self.begin(now);
        self.apply_pending_acls();
        self.ping_some();
        for slot in self.wheel.advance(self.now_ms) {
            let now_ms = self.now_ms;
            let Some(connection) = self.connections.get_mut(slot as usize) else { continue };
            if connection.armed_ms > now_ms {
                continue; // A stale timer: the connection in this slot has a later one, or none.
            }
            connection.armed_ms = EdgeMs::NEVER;
            if connection.closing_until_ms.is_some_and(|until_ms| until_ms <= now_ms) {
                self.remove(slot);
                continue;
            }
            if connection.is_stalled() {
                self.poll_stalled(slot);
            }
            let Some(connection) = self.connections.get_mut(slot as usize) else { continue };
            if connection.paused_until_ms().is_some() {
                let is_over = connection.meter.as_mut().is_some_and(|meter| meter.end_pause(now_ms));
                if is_over {
                    self.resume_reading(slot);
                }
                self.arm(slot);
                continue;
            }
            if self.linked.shared.has_lease(now_ms) {
                connection.session.prolong_binding(now_ms);
            }
            // Read before closing: if this process was paused, packets may have arrived that the poller has
            // not reported yet.
            let serial = connection.serial;
            if connection.session.is_overdue(now_ms) || self.has_late_packet(slot) {
                self.read_ready(slot, serial);
            }
            self.close_if_packet_is_late(slot);
            self.with_session(slot, |session, at, out| session.handle_timeout(at, out));
            self.arm(slot);
        }
        self.finish();
    }
}
