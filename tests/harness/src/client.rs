//! A low-level MQTT test client. It sends any bytes, parses the packets that it receives, and has a deadline on every
//! wait.
//!
//! Anything unexpected fails the test, and prints everything that the connection sent and received.

use std::{
    fmt::Write as _,
    io::{self, ErrorKind, Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use crate::{
    V5, Version,
    build::{self, Connect},
    packet::{Ack, Connack, End, PUBACK, PUBCOMP, PUBREC, PUBREL, Packet, Publish, Suback, split},
    property::{Properties, Property, id},
    unique,
};

/// The timeout of every wait, long enough for a busy machine.
pub const LIMIT: Duration = Duration::from_secs(10);

/// The transport of a client.
pub trait Stream: Send {
    /// Writes all of `bytes`.
    fn send(&mut self, bytes: &[u8]) -> io::Result<()>;
    /// Appends bytes that arrive before the deadline, and returns their number, or 0 if the peer has closed.
    fn receive(&mut self, into: &mut Vec<u8>, deadline: Instant) -> io::Result<usize>;
    /// Shuts the transport down without sending anything.
    fn shut(&mut self);
}

impl Stream for TcpStream {
    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes)
    }

    fn receive(&mut self, into: &mut Vec<u8>, deadline: Instant) -> io::Result<usize> {
        set_deadline(self, deadline)?;
        read_chunk(self, into)
    }

    fn shut(&mut self) {
        // It may be closed already.
        let _ = self.shutdown(Shutdown::Both);
    }
}

impl Stream for StreamOwned<ClientConnection, TcpStream> {
    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes)
    }

    /// An alert, or an end without `close_notify`, counts as a close.
    fn receive(&mut self, into: &mut Vec<u8>, deadline: Instant) -> io::Result<usize> {
        set_deadline(&self.sock, deadline)?;
        read_chunk(self, into).or_else(|error| match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe => Ok(0),
            _ => Err(error),
        })
    }

    fn shut(&mut self) {
        self.sock.shut();
    }
}

fn set_deadline(socket: &TcpStream, deadline: Instant) -> io::Result<()> {
    let left = deadline.saturating_duration_since(Instant::now());
    // `set_read_timeout` rejects a timeout of zero.
    socket.set_read_timeout(Some(left.max(Duration::from_millis(1))))
}

fn read_chunk(stream: &mut impl Read, into: &mut Vec<u8>) -> io::Result<usize> {
    let mut chunk = [0; 16 * 1024];
    let len = stream.read(&mut chunk)?;
    into.extend_from_slice(&chunk[..len]);
    Ok(len)
}

/// One MQTT connection.
pub struct Client {
    /// The MQTT version of the connection.
    pub version: Version,
    /// The Client Identifier of the last CONNECT, such as that of [`Client::open_with`].
    pub id: String,
    stream: Box<dyn Stream>,
    buffer: Vec<u8>,
    trace: String,
    next_id: u16,
    size_max: usize,
    phase: Phase,
}

/// What the server may send next.
#[derive(Clone, Copy, Debug)]
enum Phase {
    /// CONNACK or AUTH.
    Connecting,
    /// Any packet but CONNACK.
    Connected,
    /// Nothing, after a DISCONNECT or a refusing CONNACK.
    Ended,
}

impl Phase {
    /// Returns the phase after a packet from the server, or panics if that packet is out of order.
    fn after(self, packet: &Packet) -> Self {
        match (self, packet) {
            (Self::Connecting, Packet::Auth(_)) => self,
            (Self::Connecting, Packet::Connack(Connack { reason: 0, .. })) => Self::Connected,
            (Self::Connecting, Packet::Connack(_)) | (Self::Connected, Packet::Disconnect(_)) => Self::Ended,
            (Self::Connecting, _) => panic!("{packet:?} before CONNACK [MQTT-3.2.0-1] [MQTT-3.14.0-1]"),
            (Self::Connected, Packet::Connack(_)) => panic!("a second CONNACK [MQTT-3.2.0-2]"),
            (Self::Connected, _) => self,
            (Self::Ended, _) => panic!(
                "{packet:?} instead of a close [MQTT-3.2.2-7] [MQTT-3.14.4-1], or [MQTT-3.2.2-5] of 3.1.1"
            ),
        }
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "client {} ({:?}):\n{}", self.id, self.version, self.trace)
    }
}

impl Client {
    /// Opens a TCP connection, and sends nothing.
    pub fn dial(address: SocketAddr, version: Version) -> Self {
        let stream = TcpStream::connect_timeout(&address, LIMIT).expect("connect");
        stream.set_nodelay(true).expect("no delay");
        stream.set_write_timeout(Some(LIMIT)).expect("a write deadline");
        Self::over(Box::new(stream), version)
    }

    /// Creates a client on another transport, and sends nothing.
    pub fn over(stream: Box<dyn Stream>, version: Version) -> Self {
        let (id, buffer, trace) = (String::new(), Vec::new(), String::new());
        Self {
            version,
            id,
            stream,
            buffer,
            trace,
            next_id: 0,
            size_max: usize::MAX,
            phase: Phase::Connecting,
        }
    }

    /// Connects, sends CONNECT, and returns the CONNACK, whatever its reason code.
    pub fn ask(address: SocketAddr, connect: &Connect) -> (Self, Connack) {
        let mut client = Self::dial(address, connect.version);
        let answer = client.login(connect);
        (client, answer)
    }

    /// Sends CONNECT on this connection, and returns the CONNACK.
    pub fn login(&mut self, connect: &Connect) -> Connack {
        self.id = String::from_utf8_lossy(&connect.id).into_owned();
        if let Some(size) = connect.properties.number(id::MAXIMUM_PACKET_SIZE) {
            self.size_max = size as usize;
        }
        self.send(&connect.bytes());
        match self.receive() {
            Packet::Connack(connack) => connack,
            other => panic!("CONNACK expected, not {other:?} [MQTT-3.2.0-1]"),
        }
    }

    /// Like `login`, but returns `None` if the server closes the connection instead. Waits until the deadline.
    pub fn try_login(&mut self, connect: &Connect, deadline: Instant) -> Option<Connack> {
        self.send_anyway(&connect.bytes());
        match self.next(deadline)? {
            Packet::Connack(connack) => Some(connack),
            other => panic!("CONNACK expected, not {other:?} [MQTT-3.2.0-1]"),
        }
    }

    /// Connects, and asserts that the server accepts `connect`.
    pub fn open_with(address: SocketAddr, connect: &Connect) -> (Self, Connack) {
        let (client, connack) = Self::ask(address, connect);
        assert_eq!(connack.reason, 0, "CONNECT is accepted");
        (client, connack)
    }

    /// Connects with a clean session and a unique Client Identifier.
    pub fn open(address: SocketAddr, version: Version) -> Self {
        Self::open_with(address, &Connect::new(version, &unique("c"))).0
    }

    /// Writes bytes.
    pub fn send(&mut self, bytes: &[u8]) {
        self.note("->", bytes);
        self.stream.send(bytes).expect("write");
    }

    /// Writes bytes and ignores errors, because the server may have closed the connection.
    pub fn send_anyway(&mut self, bytes: &[u8]) {
        self.note("->", bytes);
        let _ = self.stream.send(bytes);
    }

    /// Returns the next packet. Panics if the connection closes first.
    pub fn receive(&mut self) -> Packet {
        match self.next(Instant::now() + LIMIT) {
            Some(packet) => packet,
            None => panic!("a packet expected, but the connection is closed"),
        }
    }

    /// Returns the next packet, or `None` if the connection is closed. Panics at the deadline.
    pub fn next(&mut self, deadline: Instant) -> Option<Packet> {
        loop {
            let split = split(&self.buffer).unwrap_or_else(|wrong| panic!("the server sent {wrong}"));
            if let Some((first, body, len)) = split {
                let packet = Packet::read(self.version, first, body);
                let raw: Vec<u8> = self.buffer.drain(..len).collect();
                self.note("<-", &raw);
                assert!(len <= self.size_max, "{len} bytes exceed the Maximum Packet Size [MQTT-3.1.2-24]");
                let packet = packet.unwrap_or_else(|wrong| panic!("the server sent {wrong}: {raw:02x?}"));
                self.phase = self.phase.after(&packet);
                return Some(packet);
            }
            match self.stream.receive(&mut self.buffer, deadline) {
                Ok(0) => return None,
                Ok(_) => {}
                // A signal, such as SIGCHLD, interrupts a read with a time-out even if it has no handler.
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    assert!(Instant::now() < deadline, "timed out waiting for a packet");
                }
                // A server that closes with unread input causes a reset.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return None,
                Err(error) => panic!("read: {error}"),
            }
        }
    }

    /// Expects a close. Returns the reason code of any final DISCONNECT or CONNACK, which must be in `reasons`.
    pub fn ends(&mut self, reasons: &[u8]) -> Option<u8> {
        let mut said = None;
        while let Some(packet) = self.next(Instant::now() + LIMIT) {
            let (Packet::Connack(Connack { reason, .. }) | Packet::Disconnect(End { reason, .. })) = packet
            else {
                panic!("expected a close, but received {packet:?}")
            };
            assert!(reasons.contains(&reason), "ended with 0x{reason:02X}, not one of {reasons:02x?}");
            said = Some(reason);
        }
        self.assert_no_partial_packet();
        said
    }

    /// Expects the server to close: in MQTT 5 after a DISCONNECT with one of `reasons`, and in earlier versions without
    /// a packet ([MQTT-4.13.1-1], [MQTT-4.8.0-1] of 3.1.1).
    pub fn is_thrown_out(&mut self, reasons: &[u8]) {
        if self.version == V5 {
            assert!(self.ends(reasons).is_some(), "expected a DISCONNECT with one of {reasons:02x?}");
        } else {
            self.is_closed();
        }
    }

    /// Returns all bytes until the server closes, for responses whose MQTT version the test cannot know.
    pub fn raw_until_closed(&mut self) -> Vec<u8> {
        let deadline = Instant::now() + LIMIT;
        while !matches!(self.stream.receive(&mut self.buffer, deadline), Ok(0)) {
            assert!(Instant::now() < deadline, "timed out waiting for the server to close");
        }
        let raw = std::mem::take(&mut self.buffer);
        self.note("<-", &raw);
        raw
    }

    /// Expects the server to close without sending another packet.
    pub fn is_closed(&mut self) {
        if let Some(packet) = self.next(Instant::now() + LIMIT) {
            panic!("closing expected, not {packet:?}");
        }
        self.assert_no_partial_packet();
    }

    fn assert_no_partial_packet(&self) {
        assert!(self.buffer.is_empty(), "the connection closed within a packet: {:02x?}", self.buffer);
    }

    /// Returns a Packet Identifier that this client has not used yet.
    pub fn fresh(&mut self) -> u16 {
        self.next_id += 1;
        self.next_id
    }

    /// Subscribes to one filter, and returns the reason code.
    pub fn subscribe(&mut self, filter: &str, options: u8) -> u8 {
        let answer = self.subscribe_all(&[(filter, options)], &[]);
        answer.reasons[0]
    }

    /// Subscribes, and returns the SUBACK. Panics if a PUBLISH comes first: use [`Client::send`] in that case.
    pub fn subscribe_all(&mut self, filters: &[(&str, u8)], properties: &[Property]) -> Suback {
        let id = self.fresh();
        self.send(&build::subscribe(self.version, id, filters, properties));
        let answer = self.suback(9);
        assert_eq!(answer.id, id, "SUBACK has the identifier of SUBSCRIBE [MQTT-3.8.4-2]");
        assert_eq!(
            answer.reasons.len(),
            filters.len(),
            "SUBACK has one reason code per filter [MQTT-3.8.4-6]"
        );
        answer
    }

    /// Unsubscribes, and returns the UNSUBACK.
    pub fn unsubscribe(&mut self, filters: &[&str]) -> Suback {
        let id = self.fresh();
        self.send(&build::unsubscribe(self.version, id, filters));
        let answer = self.suback(11);
        assert_eq!(answer.id, id, "UNSUBACK has the identifier of UNSUBSCRIBE [MQTT-3.10.4-5]");
        answer
    }

    /// Expects a SUBACK (9) or UNSUBACK (11) as the next packet.
    pub fn suback(&mut self, kind: u8) -> Suback {
        match self.receive() {
            Packet::Suback(answer) if answer.kind == kind => answer,
            other => panic!("a response of type {kind} expected, not {other:?}"),
        }
    }

    /// Publishes and completes the QoS flow. Returns the reason code of the PUBACK or PUBREC, or 0 with QoS 0.
    pub fn publish(&mut self, topic: &str, payload: &str, qos: u8) -> u8 {
        let id = if qos > 0 { self.fresh() } else { 0 };
        self.publish_this(&build::Publish::new(topic, payload).qos(qos, id))
    }

    /// Publishes with RETAIN, and returns once it is stored. QoS 0 is unacknowledged, so a QoS 1 message follows it.
    pub fn retain(&mut self, topic: &str, payload: &str, qos: u8) -> u8 {
        let id = if qos > 0 { self.fresh() } else { 0 };
        let reason = self.publish_this(&build::Publish::new(topic, payload).qos(qos, id).retain());
        if qos == 0 {
            self.publish(&unique("behind"), "", 1);
        }
        reason
    }

    /// Like `publish`, for a prepared packet.
    pub fn publish_this(&mut self, publish: &build::Publish) -> u8 {
        self.send(&publish.bytes(self.version));
        match publish.qos {
            1 => self.ack(PUBACK, publish.id).reason,
            2 => {
                let received = self.ack(PUBREC, publish.id);
                if received.reason < 0x80 {
                    self.send(&build::ack(PUBREL, publish.id));
                    assert_eq!(self.ack(PUBCOMP, publish.id).reason, 0, "the reason code of PUBCOMP");
                }
                received.reason
            }
            _ => 0,
        }
    }

    /// Expects this acknowledgement as the next packet.
    pub fn ack(&mut self, kind: u8, id: u16) -> Ack {
        match self.receive() {
            Packet::Ack(ack) if ack.kind == kind && ack.id == id => ack,
            other => panic!("an acknowledgement of type {kind} for {id} expected, not {other:?}"),
        }
    }

    /// Expects a PUBLISH as the next packet, and does not acknowledge it.
    pub fn message(&mut self) -> Publish {
        match self.receive() {
            Packet::Publish(publish) => publish,
            other => panic!("PUBLISH expected, not {other:?}"),
        }
    }

    /// Expects a PUBLISH as the next packet, and completes its QoS flow.
    pub fn take(&mut self) -> Publish {
        let message = self.message();
        self.acknowledge(&message);
        message
    }

    /// Completes the QoS flow of a received message.
    pub fn acknowledge(&mut self, message: &Publish) {
        match message.qos {
            1 => self.send(&build::ack(PUBACK, message.id)),
            2 => {
                self.send(&build::ack(PUBREC, message.id));
                // The server may send other messages before the PUBREL.
                let mut between = Vec::new();
                loop {
                    match self.receive() {
                        Packet::Ack(Ack { kind: PUBREL, id, .. }) if id == message.id => break,
                        Packet::Publish(other) => between.push(other),
                        other => panic!("PUBREL for {} expected, not {other:?}", message.id),
                    }
                }
                self.send(&build::ack(PUBCOMP, message.id));
                assert!(
                    between.is_empty(),
                    "other messages arrived in between; read them one by one: {between:?}"
                );
            }
            _ => {}
        }
    }

    /// Acknowledges messages until one has `payload`, and returns those before it. Skips SUBACK packets.
    pub fn until(&mut self, payload: &str) -> Vec<Publish> {
        let mut before = Vec::new();
        let mut open: Vec<u16> = Vec::new();
        loop {
            match self.receive() {
                Packet::Publish(message) => {
                    match message.qos {
                        1 => self.send(&build::ack(PUBACK, message.id)),
                        2 => {
                            self.send(&build::ack(PUBREC, message.id));
                            open.push(message.id);
                        }
                        _ => {}
                    }
                    before.push(message);
                }
                Packet::Ack(Ack { kind: PUBREL, id, .. }) => {
                    self.send(&build::ack(PUBCOMP, id));
                    open.retain(|one| *one != id);
                }
                // The test may have subscribed without waiting for the SUBACK.
                Packet::Suback(_) => {}
                other => panic!("messages until {payload:?} expected, not {other:?}"),
            }
            if open.is_empty() && before.last().is_some_and(|message| message.payload == payload.as_bytes()) {
                before.pop();
                return before;
            }
        }
    }

    /// Like `until`, but returns the payloads as text.
    pub fn texts_until(&mut self, payload: &str) -> Vec<String> {
        self.until(payload).iter().map(Publish::text).collect()
    }

    /// Exchanges PINGREQ and PINGRESP, which shows that the server has read all earlier packets and has not closed.
    pub fn ping(&mut self) {
        self.send(&build::PINGREQ);
        let answer = self.receive();
        assert_eq!(answer, Packet::Pingresp, "PINGRESP answers PINGREQ [MQTT-3.12.4-1]");
    }

    /// Like `ping`, but acknowledges the messages that precede the PINGRESP. `expected` must accept each of them.
    pub fn ping_past(&mut self, mut expected: impl FnMut(&Publish) -> bool) {
        self.send(&build::PINGREQ);
        loop {
            match self.receive() {
                Packet::Pingresp => return,
                Packet::Publish(message) => {
                    assert!(expected(&message), "{message:?}");
                    match message.qos {
                        1 => self.send(&build::ack(PUBACK, message.id)),
                        2 => self.send(&build::ack(PUBREC, message.id)),
                        _ => {}
                    }
                }
                Packet::Ack(Ack { kind: PUBREL, id, .. }) => self.send(&build::ack(PUBCOMP, id)),
                other => panic!("messages until PINGRESP expected, not {other:?}"),
            }
        }
    }

    /// Sends DISCONNECT, and waits until the server has closed.
    pub fn bye(mut self) {
        self.send(&build::DISCONNECT);
        self.is_closed();
    }

    /// Closes the socket without DISCONNECT.
    pub fn hang_up(mut self) {
        self.stream.shut();
    }

    fn note(&mut self, arrow: &str, bytes: &[u8]) {
        const SHOWN: usize = 96;
        let more = if bytes.len() > SHOWN { format!(" .. {} bytes", bytes.len()) } else { String::new() };
        let shown = &bytes[..bytes.len().min(SHOWN)];
        let text: String =
            shown.iter().map(|b| if b.is_ascii_graphic() { char::from(*b) } else { '.' }).collect();
        let _ = writeln!(self.trace, "  {arrow} {shown:02x?}{more}  {text}");
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if std::thread::panicking() {
            #[allow(clippy::print_stderr, reason = "the trace of a failed test")]
            {
                eprintln!("{self:?}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCEPTED: &[u8] = &[0x20, 3, 0, 0, 0];
    const REFUSED: &[u8] = &[0x20, 3, 0, 0x87, 0];
    const DISCONNECT: &[u8] = &[0xe0, 1, 0x87];

    /// A server that sends these bytes, and closes.
    struct Script(Vec<u8>);

    impl Stream for Script {
        fn send(&mut self, _: &[u8]) -> io::Result<()> {
            Ok(())
        }

        fn receive(&mut self, into: &mut Vec<u8>, _: Instant) -> io::Result<usize> {
            let len = self.0.len();
            into.append(&mut self.0);
            Ok(len)
        }

        fn shut(&mut self) {}
    }

    fn client(packets: &[&[u8]]) -> Client {
        Client::over(Box::new(Script(packets.concat())), V5)
    }

    fn connected(packets: &[&[u8]]) -> Client {
        let mut client = client(&[ACCEPTED, &packets.concat()]);
        client.receive();
        client
    }

    #[test]
    fn a_refusal_and_a_disconnect_end_a_connection() {
        assert_eq!(client(&[REFUSED]).ends(&[0x87]), Some(0x87));
        assert_eq!(connected(&[DISCONNECT]).ends(&[0x87]), Some(0x87));
    }

    #[test]
    #[should_panic(expected = "before CONNACK")]
    fn a_disconnect_before_connack_fails_the_test() {
        client(&[DISCONNECT]).receive();
    }

    #[test]
    #[should_panic(expected = "a second CONNACK")]
    fn a_second_connack_fails_the_test() {
        connected(&[REFUSED]).receive();
    }

    #[test]
    #[should_panic(expected = "instead of a close")]
    fn a_packet_after_a_refusal_fails_the_test() {
        client(&[REFUSED, DISCONNECT]).ends(&[0x87]);
    }

    #[test]
    #[should_panic(expected = "closed within a packet")]
    fn a_partial_packet_before_the_close_fails_the_test() {
        connected(&[&DISCONNECT[..2]]).is_closed();
    }

    #[test]
    #[should_panic(expected = "the reason code of PUBCOMP")]
    fn a_pubcomp_for_an_unknown_identifier_fails_the_test() {
        connected(&[&[0x50, 2, 0, 1], &[0x70, 3, 0, 1, 0x92]]).publish("a", "", 2);
    }
}
