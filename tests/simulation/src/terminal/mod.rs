//! A terminal: an MQTT client that connects, gives up on a silent edge, and reconnects. [`session`] has its exchanges.

mod notifications;
mod session;

use std::collections::VecDeque;

use cluster_proto::{
    AppId,
    credential::{AUDIENCE_TERMINAL, SigningKey, TerminalClaims},
};
use harness::{
    Version, build,
    packet::{Ack, Connack, Packet, Publish},
    property::{self, id},
};

use self::session::{Session, Wire, ack_name};
use crate::{
    context::Context,
    coverage::Branch,
    event::{Arrival, Conn, Event, Segment, TerminalEvent},
    message,
    plan::{
        operation::{Farewell, TerminalOp, Will},
        profile::TerminalKind,
    },
    scheduler::{MS, Micros, SECOND, wall_ms},
    sockets::Sockets,
    trace::brief,
};

const KEEP_ALIVE_S: u16 = 6;
const PING_EVERY: Micros = 3 * SECOND;
/// The terminal gives up a connection on which nothing has arrived for so long.
const SILENCE_MAX: Micros = 8 * SECOND;
/// The reason codes with which MQTT 3.1.1 and 5 refuse a credential.
const CREDENTIAL_REFUSED: [u8; 5] = [4, 5, 0x86, 0x87, 0x8A];

#[derive(Debug)]
pub(crate) struct Terminal {
    index: usize,
    kind: TerminalKind,
    /// The credential, and when it was issued.
    credential: Option<(String, u64)>,
    will: Option<Will>,
    connection: Option<Connection>,
    /// When it connects if it has no connection.
    connect_at: Option<Micros>,
    session: Session,
    /// The operations that wait for a CONNACK, with their numbers.
    backlog: VecDeque<(usize, TerminalOp)>,
    reads_from: Micros,
}

#[derive(Debug)]
struct Connection {
    conn: Conn,
    is_clean: bool,
    is_accepted: bool,
    unread: VecDeque<Arrival>,
    heard_at: Micros,
    pinged_at: Micros,
}

/// What a terminal borrows from the world.
pub(crate) struct Around<'a> {
    pub(crate) cx: &'a mut Context,
    pub(crate) sockets: &'a mut Sockets,
    /// Signs credentials.
    pub(crate) key: &'a SigningKey,
}

impl Terminal {
    pub(crate) fn new(cx: &mut Context, index: usize) -> Self {
        cx.time.after(cx.time.below(SECOND, ("tick", index)), Event::Terminal(index, TerminalEvent::Tick));
        let kind = cx.profile.terminals[index];
        Self {
            index,
            kind,
            credential: None,
            will: None,
            connection: None,
            connect_at: None,
            session: Session::new(index, kind),
            backlog: VecDeque::new(),
            reads_from: 0,
        }
    }

    pub(crate) fn perform(&mut self, around: &mut Around<'_>, number: usize, operation: TerminalOp) {
        let now = around.cx.now();
        match operation {
            TerminalOp::Connect { edge, old } => {
                self.leave(around, old);
                self.connect(around, edge);
            }
            TerminalOp::Leave { how, for_ms } => {
                self.leave(around, how);
                self.connect_at = Some(now + for_ms * MS);
            }
            TerminalOp::Will(will) => self.will = will,
            TerminalOp::HoldAcknowledgements { for_ms } => self.session.acknowledges_from = now + for_ms * MS,
            TerminalOp::StopReading { for_ms } => self.reads_from = now + for_ms * MS,
            _ => self.backlog.push_back((number, operation)),
        }
        self.wake(around);
    }

    /// From now on the terminal stays connected, reads and acknowledges.
    pub(crate) fn calm(&mut self, around: &mut Around<'_>) {
        (self.connect_at, self.reads_from, self.session.acknowledges_from) = (Some(0), 0, 0);
        self.wake(around);
    }

    /// Returns the connection that has its CONNACK.
    pub(crate) fn accepted(&self) -> Option<Conn> {
        self.connection.as_ref().filter(|connection| connection.is_accepted).map(|connection| connection.conn)
    }

    /// Returns the connection if the terminal has read everything on it, and no exchange is open.
    pub(crate) fn idle_connection(&self) -> Option<Conn> {
        let is_idle = |it: &&Connection| it.is_accepted && it.unread.is_empty() && self.session.is_idle();
        self.connection.as_ref().filter(is_idle).map(|connection| connection.conn)
    }

    /// Returns why the terminal is not yet idle, if it is not.
    pub(crate) fn unsettled(&self) -> Option<String> {
        let name = message::name(self.index);
        match self.accepted() {
            None => Some(format!("{name} is not connected")),
            Some(_) => self.session.unfinished().map(|what| format!("{name} waits for {what}")),
        }
    }

    pub(crate) fn handle(&mut self, around: &mut Around<'_>, event: TerminalEvent) {
        match (event, &mut self.connection) {
            (TerminalEvent::Arrival(conn, arrival), Some(connection)) if connection.conn == conn => {
                connection.heard_at = around.cx.now();
                connection.unread.push_back(arrival);
            }
            (TerminalEvent::Tick, _) => {
                around.cx.time.after(SECOND, Event::Terminal(self.index, TerminalEvent::Tick))
            }
            _ => {}
        }
        self.wake(around);
    }

    fn wake(&mut self, around: &mut Around<'_>) {
        let now = around.cx.now();
        while self.reads_from <= now
            && let Some(arrival) =
                self.connection.as_mut().and_then(|connection| connection.unread.pop_front())
        {
            self.read(around, arrival);
        }
        let Some(connection) = &mut self.connection else {
            if self.connect_at.is_some_and(|at| at <= now) {
                let edge = around.cx.time.below(around.cx.profile.edges as u64, ("edge of", self.index));
                self.connect(around, edge as usize);
            }
            return;
        };
        if connection.heard_at.max(self.reads_from) + SILENCE_MAX <= now {
            return self.lose(around, Farewell::Close);
        }
        if !connection.is_accepted {
            return;
        }
        let wire = &mut Wire { cx: around.cx, sockets: around.sockets, conn: connection.conn };
        self.session.acknowledge(wire);
        self.session.ask_for_recalls(wire);
        self.backlog.drain(..).for_each(|(number, operation)| self.session.perform(wire, number, operation));
        if connection.pinged_at + PING_EVERY <= now {
            connection.pinged_at = now;
            wire.cx.oracle.pinging(wire.conn);
            wire.send(build::PINGREQ.to_vec());
        }
    }

    fn read(&mut self, around: &mut Around<'_>, arrival: Arrival) {
        let Some(connection) = &mut self.connection else { return };
        let conn = connection.conn;
        let Arrival::Packet { packet, len, handed } = arrival else {
            around.cx.note(|| format!("{} sees connection {conn} end", message::name(self.index)));
            return self.lose(around, Farewell::Close);
        };
        around.sockets.send(around.cx, conn, 0, Segment::Read(len));
        if packet != Packet::Pingresp {
            around.cx.note(|| {
                format!("{} reads on connection {conn}: {}", message::name(self.index), describe(&packet))
            });
        }
        let wire = &mut Wire { cx: around.cx, sockets: around.sockets, conn };
        match packet {
            Packet::Connack(Connack { reason: 0, session_present, .. }) => {
                connection.is_accepted = true;
                wire.cx.oracle.connected(conn, connection.is_clean, session_present);
                self.session.connected(wire, session_present);
            }
            Packet::Connack(Connack { reason, .. }) => {
                if CREDENTIAL_REFUSED.contains(&reason) {
                    wire.cx.oracle.refused(conn);
                    wire.cx.reach(Branch::Revoked);
                    self.credential = None;
                }
                self.lose(around, Farewell::Close);
            }
            Packet::Pingresp => wire.cx.oracle.ping_answered(conn),
            Packet::Disconnect(_) => self.lose(around, Farewell::Close),
            other => self.session.receive(wire, &other, handed),
        }
    }

    /// Ends the connection, and connects again soon.
    fn lose(&mut self, around: &mut Around<'_>, how: Farewell) {
        self.leave(around, how);
        let pause = 1 + around.cx.time.below(400 * MS, ("pause", self.index));
        self.connect_at = Some(around.cx.now() + pause);
        around.cx.time.after(pause, Event::Terminal(self.index, TerminalEvent::Wake));
    }

    fn leave(&mut self, Around { cx, sockets, .. }: &mut Around<'_>, how: Farewell) {
        let Some(Connection { conn, is_accepted, .. }) = self.connection.take() else { return };
        let disconnects = is_accepted && matches!(how, Farewell::Disconnect | Farewell::LateDisconnect);
        cx.oracle.left(conn, disconnects);
        if disconnects {
            let late =
                if how == Farewell::Disconnect { 0 } else { 3 * cx.network_delay(("late", self.index)) };
            sockets.send(cx, conn, late, Segment::Bytes(build::DISCONNECT.to_vec()));
        }
        if how != Farewell::Vanish {
            sockets.send(cx, conn, 0, Segment::End);
        }
    }

    fn connect(&mut self, around: &mut Around<'_>, edge: usize) {
        if self.credential.is_none() {
            self.credential = issue(around, self.index);
        }
        let Around { cx, sockets, .. } = around;
        let (name, version) = (message::name(self.index), self.kind.version);
        let conn = sockets.open(cx, self.index, edge);
        let (is_clean, expiry_s) = match self.kind.is_durable {
            true => (false, 3_600),
            false => {
                [(true, 0), (true, 0), (true, 3), (false, 0), (false, 3)][cx.time.below(5, &name) as usize]
            }
        };
        let mut connect = build::Connect { clean: is_clean, ..build::Connect::new(version, &name) }
            .keep_alive(KEEP_ALIVE_S)
            .with(property::four(id::SESSION_EXPIRY, expiry_s))
            .with(property::two(id::RECEIVE_MAXIMUM, self.kind.window));
        if self.kind.has_packet_limit {
            connect = connect.with(property::four(id::MAXIMUM_PACKET_SIZE, message::PACKET_LEN_MAX as u32));
        }
        if self.kind.has_metadata {
            connect = connect.with(property::user(message::METADATA, "1"));
        }
        if let Some((token, _)) = &self.credential {
            connect = connect.login("default", token);
        }
        let will =
            self.will.map(|will| if version == Version::V5 { will } else { Will { delay_s: 0, ..will } });
        connect.will = will.map(|will| {
            let payload = message::payload(message::will_key(conn), 0);
            let empty = build::Will::new(&format!("wills/{name}"), "");
            build::Will { payload, ..empty }
                .qos(will.qos as u8)
                .with(property::four(id::WILL_DELAY, will.delay_s))
        });
        cx.note(|| format!("{name} opens connection {conn} to edge {edge}: clean {is_clean}, expiry {expiry_s} s, {will:?}"));
        let issued_at = self.credential.as_ref().map(|(_, at)| *at);
        let is_persistent = if version == Version::V5 { expiry_s > 0 } else { !is_clean };
        cx.oracle.connecting((cx.time.now(), conn), self.index, edge, issued_at, is_persistent, will);
        sockets.send(cx, conn, 0, Segment::Bytes(connect.bytes()));
        let now = cx.now();
        self.connection = Some(Connection {
            conn,
            is_clean,
            is_accepted: false,
            unread: VecDeque::new(),
            heard_at: now,
            pinged_at: now,
        });
    }
}

/// Issues a credential as the API does, unless the terminal is anonymous.
fn issue(around: &Around<'_>, terminal: usize) -> Option<(String, u64)> {
    let oracle = &around.cx.oracle;
    // The log dates a user's credential, so that a sign-out that is already proposed revokes it too.
    let at = if around.cx.profile.has_people { 0 } else { around.cx.now() };
    let iat = (wall_ms(at) / 1_000).max(oracle.revoked_until(terminal) + 1);
    let claims = TerminalClaims {
        aud: AUDIENCE_TERMINAL.to_owned(),
        app: "default".to_owned(),
        app_id: AppId::DEFAULT.0,
        sub: message::name(terminal),
        no: oracle.number_of(terminal)?.0,
        iat,
        exp: iat + 86_400,
        publish: None,
        subscribe: None,
    };
    Some((net::tokens::issue_terminal(around.key, &claims).expect("a valid key"), iat))
}

fn describe(packet: &Packet) -> String {
    match packet {
        Packet::Publish(publish) => describe_publish(publish),
        Packet::Ack(Ack { kind, id, reason: 0, .. }) => format!("{} {id}", ack_name(*kind)),
        Packet::Ack(Ack { kind, id, reason, .. }) => {
            format!("{} {id}, reason {reason:#04x}", ack_name(*kind))
        }
        Packet::Connack(Connack { session_present, reason, .. }) => {
            format!("CONNACK, reason {reason:#04x}, session present: {session_present}")
        }
        _ => brief(packet),
    }
}

fn describe_publish(publish: &Publish) -> String {
    let flags = [(publish.dup, " dup"), (publish.retain, " retained")]
        .map(|(is_set, text)| if is_set { text } else { "" });
    let text = publish.text().replace(message::PADDING, "");
    format!("PUBLISH {text:?} on {}, QoS {}, id {}{}", publish.topic, publish.qos, publish.id, flags.concat())
}
