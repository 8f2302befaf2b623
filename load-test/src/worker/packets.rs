//! Handles the packets that a worker's clients receive, and writes their responses. This is the hot path of a load test:
//! it does not allocate, and a client makes one read and one write for everything that has arrived.

use std::{io, mem};

use mio::event::Event;

use super::{
    client::Phase,
    decode::{self, ConnAck, Packet},
    encode::{self, DISCONNECT, PUBACK, PUBCOMP, PUBREC, PUBREL},
    fleet::{Fleet, Then},
    reason,
    streams::Arrival,
};
use crate::{clock::now_ns, payload::Header};

/// The lowest reason code that means failure.
const REFUSED: u8 = 0x80;

impl Fleet {
    /// `buffer` is shared by all clients, and must be longer than any packet.
    pub(super) fn handle_event(&mut self, index: usize, event: &Event, buffer: &mut [u8]) {
        if let Err(error) = self.exchange(index, event, buffer) {
            self.end(index, &error);
        }
    }

    fn exchange(&mut self, index: usize, event: &Event, buffer: &mut [u8]) -> io::Result<()> {
        self.out.clear();
        // No further event will report the close, so the socket must be read to its end now.
        let has_ended = event.is_read_closed() || event.is_error();
        if event.is_readable() || has_ended {
            self.read(index, has_ended, buffer)?;
        }
        let client = &mut self.clients[index];
        let was_full = client.is_full();
        client.flush()?;
        if !self.out.is_empty() {
            client.send(&self.out, self.now_ns)?;
        }
        if was_full && !client.is_full() {
            self.publishers.wake_client(index);
        }
        Ok(())
    }

    fn read(&mut self, index: usize, to_end: bool, buffer: &mut [u8]) -> io::Result<()> {
        while let Some(taken) = self.clients[index].read(buffer)? {
            self.now_ns = now_ns();
            self.tally.bytes_received += taken.new as u64;
            let unread = self.handle_packets(index, &buffer[..taken.len])?;
            if unread.len() == buffer.len() {
                return Err(io::Error::other(
                    "the broker sent a packet that is longer than any message of this run",
                ));
            }
            self.clients[index].keep(unread);
            if taken.is_all && !to_end {
                break;
            }
        }
        Ok(())
    }

    /// Handles all complete packets, and returns the remaining bytes.
    fn handle_packets<'a>(&mut self, index: usize, mut bytes: &'a [u8]) -> io::Result<&'a [u8]> {
        let malformed = |what: &str| io::Error::other(format!("the broker sent {what}"));
        loop {
            // A client must not respond after DISCONNECT. It ignores messages, which a persistent session gets again.
            if self.clients[index].phase == Phase::Leaving {
                return Ok(&[]);
            }
            let Some(packet) = decode::take(&mut bytes, self.version).map_err(malformed)? else {
                return Ok(bytes);
            };
            match packet {
                Packet::Publish { qos, id, payload } => {
                    self.tally.received += 1;
                    match qos {
                        0 => {}
                        1 => encode::answer(&mut self.out, PUBACK, id),
                        _ => encode::answer(&mut self.out, PUBREC, id),
                    }
                    if qos < 2 || self.clients[index].hold(id) {
                        self.receive(index, payload);
                    }
                }
                Packet::PubRel { id } => {
                    self.clients[index].release(id);
                    encode::answer(&mut self.out, PUBCOMP, id);
                }
                Packet::PubRec { id, reason } if reason < REFUSED => {
                    encode::answer(&mut self.out, PUBREL, id)
                }
                Packet::PubAck { reason } | Packet::PubComp { reason } | Packet::PubRec { reason, .. } => {
                    self.acknowledge(index, reason);
                }
                Packet::ConnAck(connack) => self.greet(index, connack)?,
                Packet::SubAck { reason } if reason < REFUSED => {
                    self.tally.subscribed += 1;
                    self.ready(index);
                }
                Packet::SubAck { reason } => return Err(refusal("subscription refused", reason)),
                Packet::PingResp => {}
                Packet::Disconnect { reason } => return Err(refusal("disconnected by the broker", reason)),
            }
        }
    }

    fn receive(&mut self, index: usize, payload: &[u8]) {
        // Ignores messages of other publishers on the same topics, and pushes left over from an interrupted run.
        let header = Header::read(payload).filter(|header| header.due_ns >= self.began_ns);
        let Some(header) = header else { return };
        let group = &mut self.groups[self.clients[index].group];
        match group.streams.take(index - group.first, header.stream, header.number) {
            Arrival::First => {}
            Arrival::Late => self.tally.out_of_order += 1,
            Arrival::Again => {
                self.tally.duplicates += 1;
                return;
            }
        }
        self.firsts += 1;
        self.received_ns = self.now_ns;
        self.tally.latency.record_ns(self.now_ns.saturating_sub(header.due_ns));
        self.publishers.arrived(header.stream, header.number);
    }

    /// Records that the broker has acknowledged or refused a message of this client.
    fn acknowledge(&mut self, index: usize, reason: u8) {
        if reason < REFUSED {
            self.tally.acknowledged += 1;
        } else {
            let reason = format!("message refused: {}", reason::words(reason));
            *self.tally.failed.entry(reason).or_default() += 1;
        }
        self.acknowledged_ns = self.now_ns;
        self.publishers.acknowledged(index);
    }

    fn greet(&mut self, index: usize, connack: ConnAck) -> io::Result<()> {
        let client = &mut self.clients[index];
        if client.phase != Phase::Connecting {
            return Err(io::Error::other("the broker sent a second CONNACK"));
        }
        if connack.reason != 0 {
            return Err(refusal("connection refused", connack.reason));
        }
        self.connected += 1;
        self.tally.connected += 1;
        self.tally.resumed += u64::from(connack.resumed);
        self.tally.connecting.record_ns(self.now_ns.saturating_sub(client.since_ns));
        self.tally.last_connected_ns = self.now_ns;
        client.phase = Phase::Subscribing;
        client.since_ns = self.now_ns;
        if !connack.resumed {
            client.begin_session();
        }
        let group = &self.groups[client.group];
        let place = index - group.first;
        let subscribes = !connack.resumed && group.write_subscribe(&mut self.out, self.version, place);
        self.publishers.connected(index, connack.receive_max);
        self.want_keep_alive(connack.keep_alive_s.unwrap_or(0));
        if !subscribes {
            self.ready(index);
        }
        Ok(())
    }

    /// Completes a connection, after the CONNACK or, if the client subscribes, the SUBACK.
    fn ready(&mut self, index: usize) {
        let client = &mut self.clients[index];
        if client.phase != Phase::Subscribing {
            return;
        }
        client.since_ns = self.now_ns;
        if matches!(self.then, Then::Churn { group, .. } if group == client.group) {
            client.failures = 0;
            // The client counts towards the concurrency limit until the broker has closed the connection.
            client.phase = Phase::Leaving;
            self.leaving += 1;
            self.out.extend_from_slice(&DISCONNECT);
            return;
        }
        client.phase = Phase::Ready;
        if let Some(lost_ns) = client.lost_ns.take() {
            self.tally.away.record_ns(self.now_ns.saturating_sub(lost_ns));
        }
        if self.then == Then::Reconnect {
            client.failures = 0;
        }
        if mem::take(&mut client.has_place) {
            self.queue.finished();
        }
        self.publishers.wake_client(index);
    }
}

fn refusal(what: &str, reason: u8) -> io::Error {
    io::Error::other(format!("{what}: {}", reason::words(reason)))
}
