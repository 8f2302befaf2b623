//! The relay of the `limit` scenario. It implements just enough MQTT for clients to connect, and otherwise only copies
//! bytes, so a run against it measures the kernel's cost.
//!
//! Every PUBLISH goes to every subscriber, byte for byte and whatever its topic. All clients must therefore use the same
//! MQTT version, and QoS 0.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Read as _, Write as _},
    mem,
    net::{Shutdown, SocketAddr},
    time::Duration,
};

use anyhow::Context as _;
use mio::{
    Events, Interest, Poll, Token,
    event::Event,
    net::{TcpListener, TcpStream},
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use slab::Slab;

const EVENTS_MAX: usize = 1_024;
const READ_LEN: usize = 64 * 1024;
/// A client that sends a longer packet is disconnected.
const PACKET_LEN_MAX: usize = 1024 * 1024;
/// The relay stops reading while any client has this many unsent bytes. A client's buffer therefore holds at most this
/// amount, plus the packets that one read completes, plus one batch.
const UNSENT_MAX: usize = 256 * 1024;

const LISTENER: Token = Token(usize::MAX);

// MQTT packet types, from the upper four bits of the first byte.
const CONNECT: u8 = 1;
const PUBLISH: u8 = 3;
const SUBSCRIBE: u8 = 8;
const PINGREQ: u8 = 12;
const DISCONNECT: u8 = 14;

#[derive(clap::Args, Debug)]
pub(crate) struct RelayArgs {
    /// Address to listen on; port 0 picks a free port
    #[arg(long, value_name = "ADDR")]
    listen: SocketAddr,
    /// Maximum number of messages per write
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    coalesce: u32,
}

pub(crate) fn run(args: RelayArgs) -> anyhow::Result<()> {
    let RelayArgs { listen, coalesce } = args;
    // The usual soft limit would end the relay at about 1,000 connections.
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })
        .context("raise the limit of open files")?;
    let mut relay = Relay::listen(listen, coalesce)
        .with_context(|| format!("listen on {listen}; choose another address with --listen"))?;
    let address = relay.listener.local_addr().context("read the listening address")?;
    writeln!(io::stdout(), "listening on {address}").context("print the relay's address")?;
    relay.serve()
}

struct Relay {
    poll: Poll,
    listener: TcpListener,
    connections: Slab<Connection>,
    subscribers: Vec<usize>,
    /// The connections that may have unread data, each listed once.
    readable: VecDeque<usize>,
    buffer: Box<[u8]>,
    /// The messages not yet written to the subscribers, always fewer than `coalesce`.
    batch: Vec<u8>,
    batched: u32,
    coalesce: u32,
}

struct Connection {
    socket: TcpStream,
    is_v5: bool,
    /// Whether the connection is in [`Relay::readable`].
    is_readable: bool,
    /// The start of an incomplete packet.
    inbox: Vec<u8>,
    unsent: Vec<u8>,
}

impl Relay {
    fn listen(address: SocketAddr, coalesce: u32) -> io::Result<Self> {
        let poll = Poll::new()?;
        let mut listener = TcpListener::bind(address)?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        Ok(Self {
            poll,
            listener,
            connections: Slab::new(),
            subscribers: Vec::new(),
            readable: VecDeque::new(),
            buffer: vec![0; READ_LEN].into_boxed_slice(),
            batch: Vec::new(),
            batched: 0,
            coalesce,
        })
    }

    fn serve(&mut self) -> anyhow::Result<()> {
        let mut events = Events::with_capacity(EVENTS_MAX);
        loop {
            let goes_on = !self.readable.is_empty() && self.has_room();
            match self.poll.poll(&mut events, goes_on.then_some(Duration::ZERO)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled.context("wait for sockets")?,
            }
            for event in &events {
                match event.token() {
                    LISTENER => self.accept()?,
                    Token(slot) => self.handle_event(slot, event),
                }
            }
            self.read_all();
        }
    }

    fn accept(&mut self) -> anyhow::Result<()> {
        loop {
            match self.listener.accept() {
                Ok((socket, _)) => self.admit(socket).context("watch a connection")?,
                Err(error) => match error.kind() {
                    ErrorKind::WouldBlock => return Ok(()),
                    ErrorKind::ConnectionAborted | ErrorKind::Interrupted => {}
                    _ => return Err(error).context("accept a connection; `ulimit -n` limits their number"),
                },
            }
        }
    }

    fn admit(&mut self, mut socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let entry = self.connections.vacant_entry();
        let interests = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut socket, Token(entry.key()), interests)?;
        let inbox = Vec::new();
        let unsent = Vec::new();
        entry.insert(Connection { socket, is_v5: false, is_readable: false, inbox, unsent });
        Ok(())
    }

    fn handle_event(&mut self, slot: usize, event: &Event) {
        let Some(connection) = self.connections.get_mut(slot) else { return };
        if event.is_writable() {
            connection.send_unsent();
        }
        if event.is_readable() && !connection.is_readable {
            connection.is_readable = true;
            self.readable.push_back(slot);
        }
    }

    fn has_room(&self) -> bool {
        self.connections.iter().all(|(_, connection)| connection.unsent.len() < UNSENT_MAX)
    }

    /// Reads once from each readable connection while there is room. Then writes the batch even if it is not full,
    /// because more messages may never come.
    fn read_all(&mut self) {
        for _ in 0..self.readable.len() {
            if self.has_room()
                && let Some(slot) = self.readable.pop_front()
            {
                self.read(slot);
            }
        }
        self.write_batch();
    }

    fn read(&mut self, slot: usize) {
        let connection = &mut self.connections[slot];
        match connection.socket.read(&mut self.buffer) {
            Ok(0) => self.close(slot),
            Ok(len) => {
                connection.inbox.extend_from_slice(&self.buffer[..len]);
                // Events are edge-triggered, so the socket must be read until it would block.
                self.readable.push_back(slot);
                if let Err(why) = self.handle_packets(slot) {
                    // A failure to print cannot be reported anywhere.
                    let _ = writeln!(io::stderr(), "relay: disconnected a client: {why}");
                    self.close(slot);
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => connection.is_readable = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => self.readable.push_back(slot),
            Err(_) => self.close(slot),
        }
    }

    fn close(&mut self, slot: usize) {
        self.connections.remove(slot);
        self.subscribers.retain(|other| *other != slot);
        self.readable.retain(|other| *other != slot);
    }

    fn handle_packets(&mut self, slot: usize) -> Result<(), &'static str> {
        let mut inbox = mem::take(&mut self.connections[slot].inbox);
        let mut done = 0;
        while let Some((header_len, len)) = first_packet(&inbox[done..])? {
            let packet = &inbox[done..done + len];
            self.handle_packet(slot, packet, &packet[header_len..])?;
            done += len;
        }
        inbox.drain(..done);
        self.connections[slot].inbox = inbox;
        Ok(())
    }

    fn handle_packet(&mut self, slot: usize, packet: &[u8], body: &[u8]) -> Result<(), &'static str> {
        let connection = &mut self.connections[slot];
        match packet[0] >> 4 {
            CONNECT => {
                // The protocol level follows the name `MQTT` and its two length bytes.
                connection.is_v5 = body.get(6) == Some(&5);
                let connack: &[u8] = if connection.is_v5 { &[0x20, 3, 0, 0, 0] } else { &[0x20, 2, 0, 0] };
                connection.send(connack);
            }
            PUBLISH if packet[0] & 0x06 == 0 => self.gather(packet),
            PUBLISH => return Err("the client published with QoS 1 or 2, but the relay supports only QoS 0"),
            SUBSCRIBE => {
                let [high, low, ..] = *body else { return Err("the client's SUBSCRIBE has no packet id") };
                // The SUBACK always grants one filter with QoS 0.
                let suback: &[u8] =
                    if connection.is_v5 { &[0x90, 4, high, low, 0, 0] } else { &[0x90, 3, high, low, 0] };
                connection.send(suback);
                if !self.subscribers.contains(&slot) {
                    self.subscribers.push(slot);
                }
            }
            PINGREQ => connection.send(&[0xD0, 0]),
            // The client closes its end in response. If it has already gone, the next read notices.
            DISCONNECT => drop(connection.socket.shutdown(Shutdown::Write)),
            _ => {}
        }
        Ok(())
    }

    fn gather(&mut self, message: &[u8]) {
        self.batch.extend_from_slice(message);
        self.batched += 1;
        if self.batched == self.coalesce {
            self.write_batch();
        }
    }

    fn write_batch(&mut self) {
        if self.batched == 0 {
            return;
        }
        for slot in &self.subscribers {
            self.connections[*slot].send(&self.batch);
        }
        self.batch.clear();
        self.batched = 0;
    }
}

impl Connection {
    fn send(&mut self, bytes: &[u8]) {
        let taken = if self.unsent.is_empty() { write(&mut self.socket, bytes) } else { 0 };
        self.unsent.extend_from_slice(&bytes[taken..]);
    }

    fn send_unsent(&mut self) {
        let taken = write(&mut self.socket, &self.unsent);
        self.unsent.drain(..taken);
    }
}

/// Returns the number of bytes written. A broken socket counts as accepting all, and the next read detects the error.
fn write(socket: &mut TcpStream, bytes: &[u8]) -> usize {
    let mut taken = 0;
    while taken < bytes.len() {
        match socket.write(&bytes[taken..]) {
            Ok(len) if len > 0 => taken += len,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            _ => return bytes.len(),
        }
    }
    taken
}

/// Returns the header length and total length of the first packet in `bytes`, or `None` if it is incomplete.
fn first_packet(bytes: &[u8]) -> Result<Option<(usize, usize)>, &'static str> {
    let mut body_len = 0;
    for (at, byte) in bytes.iter().skip(1).take(4).enumerate() {
        body_len |= usize::from(byte & 0x7F) << (7 * at);
        if byte & 0x80 == 0 {
            let header_len = at + 2;
            let len = header_len + body_len;
            if len > PACKET_LEN_MAX {
                return Err("the client sent a packet of more than 1 MiB");
            }
            return Ok((len <= bytes.len()).then_some((header_len, len)));
        }
    }
    if bytes.len() > 4 { Err("the client sent bytes that are not MQTT") } else { Ok(None) }
}

#[cfg(test)]
mod tests {
    use std::{net::TcpStream, thread};

    use super::*;

    /// Only a relay that does not respond reaches this limit.
    const LIMIT: Duration = Duration::from_secs(20);

    fn client(address: SocketAddr) -> TcpStream {
        let client = TcpStream::connect_timeout(&address, LIMIT).expect("connect");
        client.set_read_timeout(Some(LIMIT)).expect("set a limit");
        client
    }

    fn hears(client: &mut TcpStream, expected: &[u8]) {
        let mut heard = vec![0; expected.len()];
        client.read_exact(&mut heard).expect("an answer in time");
        assert_eq!(heard, expected);
    }

    #[test]
    fn every_subscriber_gets_each_message_as_it_was_sent_and_the_last_does_not_wait_for_more() {
        let mut relay = Relay::listen("127.0.0.1:0".parse().expect("an address"), 2).expect("listen");
        let address = relay.listener.local_addr().expect("an address");
        thread::spawn(move || relay.serve()); // ends with the process

        let (mut old, mut new, mut publisher) = (client(address), client(address), client(address));
        old.write_all(b"\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0\x82\x06\0\x07\0\x01#\0").expect("write");
        hears(&mut old, b"\x20\x02\0\0\x90\x03\0\x07\0");
        new.write_all(b"\x10\x0d\0\x04MQTT\x05\x02\0\x3c\0\0\0\x82\x07\0\x08\0\0\x01#\0").expect("write");
        hears(&mut new, b"\x20\x03\0\0\0\x90\x04\0\x08\0\0");

        let messages: &[u8] = b"\x30\x04\0\x01a1\x30\x04\0\x01b2\x30\x04\0\x01c3";
        publisher.write_all(b"\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0").expect("write");
        publisher.write_all(&[messages, &b"\xc0\0\xe0\0"[..]].concat()).expect("write");
        hears(&mut publisher, b"\x20\x02\0\0\xd0\0");
        hears(&mut old, messages);
        hears(&mut new, messages);
        assert_eq!(publisher.read(&mut [0]).expect("the end in time"), 0);
    }
}
