//! Instruction counts of the MQTT session machine and of topic matching, for `make bench-guard`.
//!
//! Callgrind finds the `guard_*` functions by name and counts the instructions of each. No two of them may have the
//! same body, because the compiler would merge them.
//!
//! `make bench-guard` runs these cases; those from `accept` on are defined in `raft-store`, `edge` and `api`:
//!
//! | case | work |
//! | --- | --- |
//! | `connect` | 1,000 sessions from CONNECT to live |
//! | `deliver_qos*`, `publish_qos*` | 1,000 messages to or from one session |
//! | `match` | 1,000 topics against 10,000 filters |
//! | `accept`, `receipts` | 1,000 single-terminal pushes and their receipts, 100 per entry |
//! | `broad` | a push to 100,000 terminals, with receipts in 10 entries |
//! | `propose`, `bundle`, `settle`, `file`, `purge` | the steps of 1,000 bundled pushes |
//! | `standard` | accepting, settling and purging 1,000 standard pushes |
//! | `fan_out_qos*` | one message to 1,000 terminals |
//! | `decode` | 1,000 PUBLISH packets |
//! | `hub_*` | 1,000 deliveries and their receipts, through the hub and a shard |
//! | `api_batch` | decoding and validating 1,000 pushes |
//! | `api_standard` | 1,000 standard pushes from JSON to bundles, and their results to JSON |
//!
//! The kernel, database threads, Raft and the network are not counted.
#![allow(clippy::print_stdout, reason = "it says which cases there are")]

use std::{hint::black_box, sync::Arc};

use bytes::Bytes;
use cluster_proto::{
    AppId, EdgeMs, Epoch, Message, MessageProperties, PushHead, PushId, PushKind, Qos, SessionId, TerminalId,
    TerminalNo,
    link::{Bound, PublishOutcome},
};
use fabric_core::{
    mqtt::{
        Action, Grant, Matching, Moment, OfferResult, Packet, Permissions, ProtocolVersion, Queued, Reason,
        Session, SessionConfig,
        packet::{Ack, Connect, ConnectProperties, Publish},
    },
    subscriptions::FilterTree,
};

const CASES: [(&str, fn()); 6] = [
    ("connect", connect),
    ("deliver_qos0", deliver_qos0),
    ("deliver_qos1", deliver_qos1),
    ("publish_qos0", publish_qos0),
    ("publish_qos1", publish_qos1),
    ("match", find_matching),
];

/// Of whatever a case does.
const COUNT: u16 = 1_000;
const AT: Moment = Moment { ms: EdgeMs(1_000), room: 64 * 1024 * 1024 };

type Terminal = Session<Arc<Message>>;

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

// ------------------------------------------------------------ connecting

/// What is said until a terminal is live.
struct Opening {
    connect: Packet,
    grant: Grant,
    bound: Bound,
}

fn connect() {
    let sessions = guard_connect((1..=COUNT).map(opening).collect());
    assert!(sessions.iter().all(Session::is_live));
}

#[inline(never)]
fn guard_connect(openings: Vec<Opening>) -> Vec<Terminal> {
    let config = Arc::new(SessionConfig::default());
    let mut sessions = Vec::new();
    let mut out = Vec::new();
    for Opening { connect, grant, bound } in openings {
        let mut session = Session::new(config.clone(), AT.ms, 0);
        session.handle_packet(AT, connect, &mut out);
        session.handle_authenticated(AT, Ok(grant), &mut out);
        session.handle_bound(AT, Ok((bound, Vec::new())), &mut out);
        session.handle_owed(AT, [], true, &mut out);
        out.clear();
        sessions.push(session);
    }
    sessions
}

fn opening(n: u16) -> Opening {
    let id = format!("terminal-{n:04}");
    let no = Some(TerminalNo(n.into()));
    let connect = Connect {
        is_bridge: false,
        version: ProtocolVersion::V5,
        clean_start: false,
        keep_alive_s: 60,
        client_id: id.clone(),
        will: None,
        user_name: None,
        password: None,
        properties: ConnectProperties { session_expiry_s: Some(3_600), ..ConnectProperties::default() },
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
    Opening { connect: Packet::Connect(Box::new(connect)), grant, bound }
}

fn live() -> Terminal {
    guard_connect(vec![opening(1)]).pop().expect("one was opened")
}

// ------------------------------------------------------------ to the terminal

fn deliver_qos0() {
    assert_eq!(guard_deliver_qos0(&mut live(), &message(Qos::AtMostOnce)), COUNT);
}

/// Messages without status, as one terminal publishes them for others.
#[inline(never)]
fn guard_deliver_qos0(session: &mut Terminal, message: &Arc<Message>) -> u16 {
    let mut delivered = 0;
    for _ in 0..COUNT {
        let result = black_box(&mut *session).offer_untracked(AT, message, false, Matching::Any, None);
        delivered += u16::from(matches!(black_box(result), OfferResult::Deliver(_)));
    }
    delivered
}

fn deliver_qos1() {
    let message = message(Qos::AtLeastOnce);
    let push = |n: u16| Queued::new(PushHead::new(PushId(n.into()), EdgeMs::NEVER), Some(message.clone()));
    assert_eq!(guard_deliver_qos1(&mut live(), (1..=COUNT).map(push).collect()), COUNT);
}

/// Pushes, each acknowledged before the next.
#[inline(never)]
fn guard_deliver_qos1(session: &mut Terminal, pushes: Vec<Queued<Arc<Message>>>) -> u16 {
    let mut out = Vec::new();
    let mut delivered = 0;
    for push in pushes {
        session.handle_push(AT, push, &mut out);
        if let Some(Action::Deliver(delivery)) = out.first() {
            let ack = Ack { packet_id: delivery.packet_id, reason: Reason::SUCCESS };
            session.handle_packet(AT, Packet::PubAck(ack), &mut out);
            delivered += 1;
        }
        out.clear();
    }
    delivered
}

fn message(qos: Qos) -> Arc<Message> {
    Arc::new(Message {
        app: AppId::DEFAULT,
        kind: PushKind::Topic,
        topic: "news/today".to_owned(),
        qos,
        payload: Bytes::from_static(&[b'.'; 100]),
        properties: MessageProperties::default(),
        publisher: None,
        retain: false,
        tells_expiry: false,
    })
}

// ------------------------------------------------------------ from the terminal

fn publish_qos0() {
    assert_eq!(guard_publish_qos0(&mut live(), publishes(Qos::AtMostOnce)), COUNT);
}

#[inline(never)]
fn guard_publish_qos0(session: &mut Terminal, publishes: Vec<Packet>) -> u16 {
    let mut out = Vec::new();
    let mut relayed = 0;
    for publish in publishes {
        session.handle_packet(AT, publish, &mut out);
        relayed += u16::from(matches!(out.first(), Some(Action::Relay { .. })));
        out.clear();
    }
    relayed
}

fn publish_qos1() {
    assert_eq!(guard_publish_qos1(&mut live(), publishes(Qos::AtLeastOnce)), COUNT);
}

/// Each is committed and acknowledged before the next.
#[inline(never)]
fn guard_publish_qos1(session: &mut Terminal, publishes: Vec<Packet>) -> u16 {
    let mut out = Vec::new();
    let mut acknowledged = 0;
    for publish in publishes {
        session.handle_packet(AT, publish, &mut out);
        if let Some(Action::Accept(incoming)) = out.first() {
            let request = incoming.request;
            session.handle_published(AT, request, Ok(PublishOutcome::Accepted), &mut out);
        }
        acknowledged += u16::from(matches!(out.last(), Some(Action::Send(Packet::PubAck(_)))));
        out.clear();
    }
    acknowledged
}

fn publishes(qos: Qos) -> Vec<Packet> {
    let publish = |n: u16| Publish {
        qos,
        packet_id: if qos == Qos::AtMostOnce { 0 } else { n },
        topic: "news/today".to_owned(),
        payload: Bytes::from_static(&[b'.'; 100]),
        ..Publish::default()
    };
    (1..=COUNT).map(|n| Packet::Publish(Box::new(publish(n)))).collect()
}

// ------------------------------------------------------------ matching

/// 10,000 filters, three of four with a wildcard, and topics that match one each.
fn find_matching() {
    let mut tree = FilterTree::new();
    for site in 0..100 {
        for device in 0..100 {
            let filter = match device % 4 {
                0 => format!("site/{site}/device/{device}/+"),
                1 => format!("site/{site}/+/{device}/state"),
                2 => format!("site/{site}/device/{device}/#"),
                _ => format!("site/{site}/device/{device}/state"),
            };
            tree.insert(&filter, 1);
        }
    }
    let topics: Vec<_> =
        (0..COUNT).map(|n| format!("site/{}/device/{}/state", n / 10, n * 7 % 100)).collect();
    assert_eq!(guard_match(&tree, &topics), COUNT);
}

#[inline(never)]
fn guard_match(tree: &FilterTree<u16>, topics: &[String]) -> u16 {
    let mut found = 0;
    for topic in topics {
        tree.for_each_match(topic, |one| found += *one);
    }
    found
}
