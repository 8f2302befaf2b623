//! The edge's cases for `make bench-guard`: the work for each terminal that gets a message and for each received
//! packet. They cover the hub, a shard, the session's logic and the codec, without sockets.
//!
//! Callgrind finds the `guard_*` functions by name and counts the instructions of each separately. No two of them may
//! have the same body, because the compiler would merge them.
//!
//! This is an example and not a benchmark so that it reuses what `make build` compiles: for benchmarks, Cargo compiles
//! everything again with unwinding panics.
#![allow(clippy::print_stdout, reason = "it says which cases there are")]

#[path = "../tests/scripted/script.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod script;

use std::{hint::black_box, sync::Arc};

use bytes::BytesMut;
use cluster_proto::{
    AppId, EdgeMs, Epoch, LeaderMs, Message, MessageProperties, PushHead, PushId, PushKind, Qos, SessionId,
    TerminalId, TerminalNo, TerminalSet,
    bundle::OpenBundle,
    link::{Bound, Deliver, DirectPush, DirectPushes, PushDelivery},
};
use edge::codec::{self, Outgoing};
use fabric_core::mqtt::{
    Action, Grant, Matching, MessageHandle as _, Moment, OfferResult, Packet, Permissions, ProtocolVersion,
    Queued, Session, SessionConfig,
    packet::{Connect, ConnectProperties},
};

use self::script::{Script, Terminal, pubacks};

const CASES: [(&str, fn()); 5] = [
    ("fan_out_qos0", fan_out_qos0),
    ("fan_out_qos1", fan_out_qos1),
    ("decode", decode),
    ("hub_bundles", hub_bundles),
    ("hub_series", hub_series),
];

/// Terminals that get the message; packets that are decoded.
const COUNT: u32 = 1_000;
const AT: Moment = Moment { ms: EdgeMs(1_000), room: 64 * 1024 * 1024 };

/// Runs the case that is named; without one, says which there are.
fn main() {
    let wanted = std::env::args().nth(1);
    for (name, run) in CASES {
        match &wanted {
            Some(wanted) if wanted == name => run(),
            Some(_) => {}
            None => println!("{name}"),
        }
    }
}

// ------------------------------------------------------------ to terminals

fn fan_out_qos0() {
    let mut terminals: Vec<_> = (1..=COUNT).map(live).collect();
    assert_eq!(guard_fan_out_qos0(&mut terminals, &message(Qos::AtMostOnce)), COUNT);
}

/// A message without status.
#[inline(never)]
fn guard_fan_out_qos0(terminals: &mut [Session<Outgoing>], message: &Outgoing) -> u32 {
    let mut bytes = BytesMut::new();
    let mut written = 0;
    for session in terminals {
        if let OfferResult::Deliver(delivery) =
            session.offer_untracked(AT, message, false, Matching::Any, None)
        {
            codec::write_delivery(&delivery, session.version(), &mut bytes);
            written += 1;
        }
        black_box(&mut bytes).clear();
    }
    written
}

fn fan_out_qos1() {
    let mut terminals: Vec<_> = (1..=COUNT).map(live).collect();
    assert_eq!(guard_fan_out_qos1(&mut terminals, &message(Qos::AtLeastOnce)), COUNT);
}

/// A push.
#[inline(never)]
fn guard_fan_out_qos1(terminals: &mut [Session<Outgoing>], message: &Outgoing) -> u32 {
    let mut out = Vec::new();
    let mut bytes = BytesMut::new();
    let mut written = 0;
    for session in terminals {
        let queued = Queued::new(PushHead::new(PushId(1), EdgeMs::NEVER), Some(message.clone()));
        session.handle_push(AT, queued, &mut out);
        written += write(session, &mut out, &mut bytes);
    }
    written
}

/// What a session asks to be written; the socket would take it before the next.
fn write(session: &Session<Outgoing>, out: &mut Vec<Action<Outgoing>>, bytes: &mut BytesMut) -> u32 {
    let mut written = 0;
    for action in out.drain(..) {
        if let Action::Deliver(delivery) = action {
            codec::write_delivery(&delivery, session.version(), bytes);
            written += 1;
        }
    }
    bytes.clear();
    written
}

fn message(qos: Qos) -> Outgoing {
    Outgoing::new(Message {
        app: AppId::DEFAULT,
        kind: PushKind::Topic,
        topic: "news/today".to_owned(),
        qos,
        payload: vec![b'.'; 100].into(),
        properties: MessageProperties::default(),
        publisher: None,
        retain: false,
        tells_expiry: false,
    })
}

/// A terminal that was told that it is connected, and is owed nothing.
fn live(n: u32) -> Session<Outgoing> {
    let id = format!("terminal-{n:04}");
    let no = Some(TerminalNo(n));
    let connect = Connect {
        is_bridge: false,
        version: ProtocolVersion::V311,
        clean_start: false,
        keep_alive_s: 60,
        client_id: id.clone(),
        will: None,
        user_name: None,
        password: None,
        properties: ConnectProperties::default(),
    };
    let grant = Grant {
        app: AppId::DEFAULT,
        terminal: TerminalId::new(id).expect("a valid id"),
        no,
        credential_issued_at: 0,
        signed_by: None,
        login: None,
        expires_at_ms: None,
        permissions: Permissions::everything(),
    };
    let bound = Bound {
        no,
        epoch: Epoch { term: 1, counter: 1 },
        session_present: false,
        session: Some(SessionId(n.into())),
        session_expiry_s: 3_600,
        subscriptions: Vec::new(),
        outbound: Vec::new(),
        inbound: Vec::new(),
    };
    let mut session = Session::new(Arc::new(SessionConfig::default()), AT.ms, 0);
    let mut out = Vec::new();
    session.handle_packet(AT, Packet::Connect(Box::new(connect)), &mut out);
    session.handle_authenticated(AT, Ok(grant), &mut out);
    session.handle_bound(AT, Ok((bound, Vec::new())), &mut out);
    session.handle_owed(AT, [], true, &mut out);
    session
}

// ------------------------------------------------------------ from terminals

fn decode() {
    let mut publish = b"\x32\x70\0\x0anews/today\0\x01".to_vec();
    publish.resize(2 + 0x70, b'.');
    let mut bytes = BytesMut::from(&publish.repeat(COUNT as usize)[..]);
    assert_eq!(guard_decode(&mut bytes), COUNT);
}

/// PUBLISH packets with QoS 1.
#[inline(never)]
fn guard_decode(bytes: &mut BytesMut) -> u32 {
    let mut decoded = 0;
    while let Ok(Some(Packet::Publish(_))) = codec::decode(bytes, Some(ProtocolVersion::V311), 1024) {
        decoded += 1;
    }
    decoded
}

// ------------------------------------------------------------ from the leader's frames to their receipts

/// Each of so many terminals gets [`EACH`] pushes.
const TERMINALS: u32 = 50;
const EACH: u8 = 20;
const EXPIRES_AT_MS: LeaderMs = LeaderMs(60_000);

/// Every push is for one terminal.
fn hub_bundles() {
    let bundle = |round: u8| {
        let mut open = OpenBundle::default();
        for no in 1..=TERMINALS {
            let (push, target) = (PushId((u32::from(round) * TERMINALS + no).into()), TerminalNo(no));
            let head = DirectPush {
                push,
                target,
                marked: false,
                best_effort: true,
                expires_at_ms: EXPIRES_AT_MS,
                urgent: false,
            };
            open.push(head, message(Qos::AtLeastOnce).message());
        }
        Deliver::Bundle(DirectPushes { accepted_at_ms: LeaderMs(0), pushes: open.close() })
    };
    guard_hub_bundles(&mut connected(), (0..EACH).map(bundle).collect());
}

#[inline(never)]
fn guard_hub_bundles(edge: &mut (Script, Vec<Terminal>), frames: Vec<Deliver>) {
    assert_eq!(deliver(edge, frames), u64::from(COUNT), "bundles");
}

/// Every push is for all terminals.
fn hub_series() {
    let push = |id: u8| {
        let head = PushHead::new(PushId(id.into()), EXPIRES_AT_MS);
        let all = TerminalSet::from_iter((1..=TERMINALS).map(TerminalNo));
        Deliver::Push(PushDelivery {
            message: Some(message(Qos::AtLeastOnce).message().clone()),
            ..PushDelivery::new(head, all)
        })
    };
    guard_hub_series(&mut connected(), (1..=EACH).map(push).collect());
}

#[inline(never)]
fn guard_hub_series(edge: &mut (Script, Vec<Terminal>), frames: Vec<Deliver>) {
    assert_eq!(deliver(edge, frames), u64::from(COUNT), "series");
}

fn connected() -> (Script, Vec<Terminal>) {
    let mut script = Script::new();
    let terminals = (1..=TERMINALS).map(|no| script.connect(no)).collect();
    (script, terminals)
}

/// Returns how many receipts reach the leader.
fn deliver((script, terminals): &mut (Script, Vec<Terminal>), frames: Vec<Deliver>) -> u64 {
    frames.into_iter().for_each(|frame| script.deliver(frame));
    script.run();
    let acks = pubacks(1..=EACH);
    terminals.iter().for_each(|terminal| script.send(terminal, &acks));
    script.run();
    script.receipts.iter().flat_map(|batch| &batch.items).map(|receipt| receipt.terminals.len()).sum()
}
