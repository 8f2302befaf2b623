//! Tests that drive a shard directly, without tasks or a hub, with a real socket for each terminal.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use cluster_proto::{
    AppId, EdgeMs, Epoch, Level, Message, MessageProperties, NodeId, PushHead, PushId, PushKind, Qos,
    SessionId, TerminalNo, TerminalSet,
    limits::MQTT_PACKET_LEN_MAX,
    link::{Bound, RetainedRest, Subscription, UnbindReason, WillFate},
};
use fabric_core::mqtt::{CloseCause, Reason, SessionConfig};
use rand::SeedableRng as _;
use tokio::time::sleep;

use super::{burst::Transient, out_buffer::Written, socket::Socket, *};
use crate::{
    Limits, clock,
    connection_limiter::LimiterEntry,
    messages::{BoundPart, ClosedPart, LinkNo, OwedPart, PushPart, ShardDelivery, ToShard},
};

/// A 3.1.1 CONNECT of `tv`, with a keep-alive of an hour and a will of QoS 0.
const CONNECT: &[u8] = b"\x10\x16\x00\x04MQTT\x04\x06\x0e\x10\x00\x02tv\x00\x01w\x00\x03off";

const NO: TerminalNo = TerminalNo(1);
const EPOCH: Epoch = Epoch { term: 1, counter: 1 };

fn shard(limits: Limits) -> Shard<Socket> {
    let shared = EdgeShared::new(NodeId(1), true, Arc::default(), limits, 1);
    shared.logins.follow(Default::default(), &Default::default(), Vec::new());
    Shard::new(0, Arc::new(shared), StdRng::seed_from_u64(1), clock::now())
}

/// Waits long enough for one end of a local socket to see what the other has done.
async fn settle() {
    sleep(Duration::from_millis(50)).await;
}

fn open(frame_len_max: Option<u64>) -> (TcpStream, Socket) {
    let (client, tcp) = tcp::connected_pair();
    let place = LimiterEntry::uncounted(tcp.peer_addr().expect("address"));
    (client, Socket::new(tcp, None, place, frame_len_max))
}

/// Serves a connection as if the poller had reported it readable.
fn serve(shard: &mut Shard<Socket>, slot: u32) {
    if let Some(connection) = shard.connections.get_mut(slot as usize) {
        connection.socket.tcp().is_readable = true;
    }
    shard.serve(clock::now(), &[slot]);
}

/// Connects terminal number 1 up to its CONNACK, and returns the client and its slot.
async fn join(shard: &mut Shard<Socket>) -> (TcpStream, u32) {
    let (mut client, socket) = open(None);
    let slot = shard.insert(clock::now(), socket, clock::now_ms()).expect("room");
    client.write_all(CONNECT).expect("write");
    settle().await;
    serve(shard, slot);
    let Some(ToHub::Bind(ask)) = shard.to_hub.pop() else { panic!("no CONNECT") };
    let bound = Bound {
        no: Some(NO),
        epoch: EPOCH,
        session_present: false,
        session: None,
        session_expiry_s: 0,
        subscriptions: Vec::new(),
        outbound: Vec::new(),
        inbound: Vec::new(),
    };
    let part = BoundPart { bound, bind_no: 1, outbound: Vec::new(), follows: false, retained: Vec::new() };
    shard.handle(ToShard::Bound(ask.conn, Ok(Box::new(part))));
    shard.finish();
    assert!(shard.connections[slot as usize].session.is_live());
    (client, slot)
}

fn message(topic: &str, payload: &[u8]) -> Message {
    Message {
        app: AppId::DEFAULT,
        kind: PushKind::Identity,
        topic: topic.to_owned(),
        qos: Qos::AtLeastOnce,
        payload: payload.to_vec().into(),
        properties: MessageProperties::default(),
        retain: false,
        tells_expiry: false,
        publisher: None,
    }
}

fn closed(shard: &mut Shard<Socket>) -> Option<ClosedPart> {
    shard.to_hub.drain(..).find_map(|message| match message {
        ToHub::Closed(part) => Some(*part),
        _ => None,
    })
}

#[tokio::test]
async fn a_disconnect_that_came_before_a_failed_write_discards_the_will() {
    let mut shard = shard(Limits::default());
    let (mut client, slot) = join(&mut shard).await;
    client.write_all(b"\xe0\x00").expect("write");
    // Reset the connection, so that the shard's writes fail.
    socket2::SockRef::from(&client).set_linger(Some(Duration::ZERO)).expect("linger");
    drop(client);
    settle().await;
    shard.connections[slot as usize].out.tail(&mut shard.pool).extend_from_slice(b"\xd0\x00");
    shard.mark_dirty(slot);
    shard.finish();
    let connection = shard.connections.get(slot as usize).expect("it is read first");
    assert!(connection.write_failed && !connection.wants_write() && connection.out.len() == 0);
    serve(&mut shard, slot);
    assert_eq!(closed(&mut shard).map(|part| part.will), Some(WillFate::Discard));
    serve(&mut shard, slot);
    assert!(shard.connections.get(slot as usize).is_none(), "read to its end");
}

#[tokio::test]
async fn an_unread_disconnect_discards_the_will_at_a_kick_but_not_at_a_deletion() {
    for (reason, will) in
        [(UnbindReason::Kicked, WillFate::Discard), (UnbindReason::Deleted, WillFate::Publish)]
    {
        let mut shard = shard(Limits::default());
        let (_client, slot) = join(&mut shard).await;
        shard.connections[slot as usize].unread = Some(Box::new(BytesMut::from(&b"\xe0\x00"[..])));
        let conn = shard.conn_id(slot).expect("a connection");
        shard.handle(ToShard::Close(conn, CloseCause::Unbound(reason)));
        assert_eq!(closed(&mut shard).map(|part| part.will), Some(will));
    }
}

#[tokio::test]
async fn after_a_pause_only_a_terminal_without_a_waiting_ping_is_closed() {
    for has_pinged in [true, false] {
        let mut shard = shard(Limits::default());
        let (mut client, slot) = join(&mut shard).await;
        if has_pinged {
            client.write_all(b"\xc0\x00").expect("write");
        }
        let now = clock::now();
        shard.tick(Now { ms: now.ms + 2 * 3_600_000, ..now });
        let is_live = shard.connections.get(slot as usize).is_some_and(|it| it.session.is_live());
        assert_eq!(is_live, has_pinged);
    }
}

#[tokio::test]
async fn several_due_timers_of_a_connection_are_replaced_by_one() {
    let mut shard = shard(Limits::default());
    let (_client, slot) = join(&mut shard).await;
    let before = shard.wheel.len();
    for _ in 0..10 {
        shard.connections[slot as usize].armed_ms = shard.wheel.arm(slot, EdgeMs(0));
    }
    sleep(Duration::from_millis(TICK_MS)).await;
    shard.tick(clock::now());
    assert_eq!(shard.wheel.len(), before + 1);
}

#[tokio::test]
async fn only_a_small_bundle_waits_for_more_and_only_while_many_await_their_commits() {
    let mut shard = shard(Limits::default());
    let (mut client, slot) = join(&mut shard).await;
    shard.to_hub.clear();
    shard.linked.shared.set_level(Level::NEWEST);
    let mut publish = async |shard: &mut Shard<Socket>, packet_ids: std::ops::Range<u8>| {
        let packets: Vec<u8> = packet_ids.flat_map(|id| [0x32, 5, 0, 1, b'a', 0, id]).collect();
        client.write_all(&packets).expect("write");
        settle().await;
        serve(shard, slot);
        shard.is_collecting()
    };
    assert!(!publish(&mut shard, 1..2).await);
    shard.shared.has_many_publishes.store(true, Ordering::Relaxed);
    assert!(publish(&mut shard, 2..SMALL_BUNDLE as u8).await);
    assert!(!publish(&mut shard, 100..101).await);
}

#[test]
fn a_burst_is_bounded_by_its_messages_and_by_their_bytes() {
    let mut burst = Burst::default();
    for (payload_len, expected) in [(TRANSIENT_ROOM + 1, 1), (TRANSIENT_ROOM / 4, 4), (0, 512)] {
        let message = Outgoing::new(message("t", &vec![0; payload_len]));
        let next = || {
            Transient::from_elsewhere(crate::messages::Untracked {
                message: message.clone(),
                expires_at_ms: None,
                order: Default::default(),
            })
        };
        burst.clear();
        while burst.messages().is_empty() || burst.takes(&next()) {
            burst.push(next());
        }
        assert_eq!(burst.messages().len(), expected);
    }
}

#[tokio::test]
async fn a_burst_that_is_larger_than_the_room_for_it_is_written_on_its_way() {
    let mut shard = shard(Limits::default());
    let (mut client, slot) = join(&mut shard).await;
    client.write_all(b"\x82\x06\x00\x01\x00\x01t\x00").expect("write");
    settle().await;
    serve(&mut shard, slot);
    let mut message = message("t", &[0; 1_000]);
    (message.kind, message.qos) = (PushKind::Topic, Qos::AtMostOnce);
    let message = Outgoing::new(message);
    let burst = TRANSIENT_ROOM / 1_000 + 30;
    for _ in 0..burst {
        shard.gather(Transient::from_elsewhere(crate::messages::Untracked {
            message: message.clone(),
            expires_at_ms: None,
            order: cluster_proto::link::Order::default(),
        }));
    }
    shard.finish();
    assert_eq!((shard.stats.publishes_sent, shard.stats.publishes_dropped), (burst as u64, 0));
}

#[tokio::test]
async fn own_messages_return_in_order_and_before_the_response_to_the_next_packet() {
    let mut shard = shard(Limits::default());
    let (mut client, slot) = join(&mut shard).await;
    client.write_all(b"\x82\x06\x00\x01\x00\x01#\x00").expect("SUBSCRIBE");
    settle().await;
    serve(&mut shard, slot);
    let publishes = b"\x30\x04\x00\x01a1\x30\x04\x00\x01a2\x30\x04\x00\x01b3\x30\x04\x00\x01a4";
    client.write_all(&[&publishes[..], b"\xc0\x00"].concat()).expect("PUBLISH and PINGREQ");
    settle().await;
    serve(&mut shard, slot);
    let mut received = vec![0; 4 + 5 + publishes.len() + 2];
    client.read_exact(&mut received).expect("CONNACK, SUBACK, PUBLISH and PINGRESP");
    assert_eq!(received[9..], [&publishes[..], b"\xd0\x00"].concat());
}

#[tokio::test]
async fn a_push_whose_payload_follows_is_not_shown_to_a_muted_subscriber() {
    let mut shard = shard(Limits::default());
    let (mut client, slot) = join(&mut shard).await;
    client.write_all(b"\x82\x06\x00\x01\x00\x01t\x00").expect("SUBSCRIBE");
    settle().await;
    serve(&mut shard, slot);
    let link = LinkNo(1);
    shard.shared.link.set_lease(EdgeMs::NEVER);
    shard.handle(ToShard::LinkLive(link));
    let page = ShardDelivery::Owed { no: NO, epoch: EPOCH, pushes: Vec::new(), live: true };
    shard.handle(ToShard::Deliver(link, page));
    let message = Outgoing::new(Message { kind: PushKind::Topic, ..message("t", b"news") });
    let muted = Arc::new(TerminalSet::from_iter([NO]));
    for (push, muted, sent) in [(PushId(1), Some(muted), 0), (PushId(2), None, 1)] {
        let part = PushPart {
            head: PushHead::new(push, EdgeMs::NEVER),
            targets: TerminalSet::default(),
            marked: TerminalSet::default(),
            best_effort: true,
            muted,
            other_audience: None,
            metadata: None,
            message: None,
        };
        shard.handle(ToShard::Deliver(link, ShardDelivery::Push(part)));
        shard.handle(ToShard::Payload(push, Some(message.clone())));
        shard.finish();
        assert_eq!(shard.stats.publishes_sent, sent);
    }
}

#[tokio::test]
async fn a_terminal_in_the_audience_gets_no_best_effort_copy() {
    let message = Outgoing::new(Message { kind: PushKind::Topic, ..message("t", b"news") });
    for (payload_follows, is_target) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut shard = shard(Limits::default());
        let (mut client, slot) = join(&mut shard).await;
        client.write_all(b"\x82\x06\x00\x01\x00\x01t\x00").expect("SUBSCRIBE");
        settle().await;
        serve(&mut shard, slot);
        let link = LinkNo(1);
        shard.shared.link.set_lease(EdgeMs::NEVER);
        shard.handle(ToShard::LinkLive(link));
        let page = ShardDelivery::Owed { no: NO, epoch: EPOCH, pushes: Vec::new(), live: true };
        shard.handle(ToShard::Deliver(link, page));
        let part = PushPart {
            head: PushHead::new(PushId(1), EdgeMs::NEVER),
            targets: is_target.then_some(NO).into_iter().collect(),
            marked: TerminalSet::default(),
            best_effort: true,
            muted: None,
            other_audience: (!is_target).then(|| Arc::new(TerminalSet::one(NO))),
            metadata: None,
            message: (!payload_follows).then(|| message.clone()),
        };
        shard.handle(ToShard::Deliver(link, ShardDelivery::Push(part)));
        if payload_follows {
            shard.handle(ToShard::Payload(PushId(1), Some(message.clone())));
        }
        shard.finish();
        assert_eq!(shard.stats.publishes_sent, u64::from(is_target), "payload follows: {payload_follows}");
    }
}

#[tokio::test]
async fn a_qos_0_message_does_not_overtake_a_push_that_was_discarded_for_lack_of_a_lease() {
    let head = PushHead::new(PushId(1), EdgeMs::NEVER);
    let first = Some(Outgoing::new(message("t", b"1")));
    let second = Message { kind: PushKind::Topic, qos: Qos::AtMostOnce, ..message("t", b"2") };
    let part = |targets: TerminalSet| {
        let (marked, message) = (TerminalSet::default(), first.clone());
        ShardDelivery::Push(PushPart {
            head,
            targets,
            marked,
            best_effort: false,
            muted: None,
            other_audience: None,
            metadata: None,
            message,
        })
    };
    let own = || TerminalSet::from_iter([NO]);
    for discarded in [
        vec![part(own())],
        vec![part(TerminalSet::default()), part(own())],
        vec![ShardDelivery::Behind(own())],
    ] {
        let mut shard = shard(Limits::default());
        let (mut client, slot) = join(&mut shard).await;
        client.write_all(b"\x82\x06\x00\x01\x00\x01t\x00").expect("SUBSCRIBE");
        settle().await;
        serve(&mut shard, slot);
        let resume = |shard: &mut Shard<Socket>, link: LinkNo, pushes: Vec<OwedPart>| {
            shard.shared.link.set_lease(EdgeMs::NEVER);
            shard.handle(ToShard::LinkLive(link));
            let page = ShardDelivery::Owed { no: NO, epoch: EPOCH, pushes, live: true };
            shard.handle(ToShard::Deliver(link, page));
            shard.finish();
        };
        resume(&mut shard, LinkNo(1), Vec::new());

        // The hub ends the lease at once, but the shard sees `LinkLost` only after the messages that are
        // already in its inbox.
        shard.shared.link.set_lease(EdgeMs::PAST);
        for delivery in discarded {
            shard.handle(ToShard::Deliver(LinkNo(1), delivery));
        }
        shard.handle(ToShard::Transient(crate::messages::Untracked {
            message: Outgoing::new(second.clone()),
            expires_at_ms: None,
            order: cluster_proto::link::Order { position: PushId(2), after: PushId(1) },
        }));
        shard.handle(ToShard::LinkLost);
        shard.finish();
        assert_eq!(shard.stats.publishes_sent, 0);

        let owed = OwedPart { head, marked: false, dup: false, message: first.clone(), metadata: None };
        resume(&mut shard, LinkNo(2), vec![owed]);
        assert_eq!(shard.stats.publishes_sent, 2);
        settle().await;
        let mut received = [0; 64];
        let len = client.read(&mut received).expect("CONNACK, SUBACK and both messages");
        assert!(received[..len].ends_with(b"1\x30\x04\x00\x01t2"));
    }
}

#[tokio::test]
async fn a_queued_push_is_written_when_the_lease_returns() {
    let mut shard = shard(Limits::default());
    let (mut client, slot) = join(&mut shard).await;
    let link = LinkNo(1);
    shard.shared.link.set_lease(EdgeMs::NEVER);
    shard.handle(ToShard::LinkLive(link));
    shard.finish();
    // Fill the output, so that the push is queued.
    shard.connections[slot as usize].out.tail(&mut shard.pool).resize(OUT_ROOM, 0);
    let push = OwedPart {
        head: PushHead::new(PushId(1), EdgeMs::NEVER),
        marked: false,
        dup: false,
        message: Some(Outgoing::new(message("t", b"late"))),
        metadata: None,
    };
    let page = ShardDelivery::Owed { no: NO, epoch: EPOCH, pushes: vec![push], live: true };
    shard.handle(ToShard::Deliver(link, page));
    assert!(shard.connections[slot as usize].session.has_waiting());
    // The link is lost, and the next one becomes live before it has a lease.
    shard.handle(ToShard::LinkLost);
    shard.shared.link.set_lease(EdgeMs::PAST);
    shard.connections[slot as usize].out.free(&mut shard.pool);
    shard.handle(ToShard::LinkLive(LinkNo(2)));
    shard.finish();
    assert!(shard.connections[slot as usize].session.has_waiting());
    shard.shared.link.set_lease(EdgeMs::NEVER);
    shard.handle(ToShard::Leased);
    shard.finish();
    let mut received = vec![0; 4 + 11];
    client.read_exact(&mut received).expect("CONNACK and PUBLISH");
    assert!(received.ends_with(b"late"));
}

#[tokio::test]
async fn a_connection_paused_by_its_output_is_served_once_that_is_written() {
    let mut shard = shard(Limits::default());
    let (_client, slot) = join(&mut shard).await;
    shard.ready.take(1, &mut Vec::new());
    shard.written(slot, Written::All, OUT_PAUSE - 1);
    assert!(shard.ready.is_empty());
    shard.written(slot, Written::All, OUT_PAUSE);
    assert!(!shard.ready.is_empty());
}

#[tokio::test]
async fn a_terminal_whose_output_is_full_is_closed_only_when_it_stops_reading() {
    let mut shard = shard(Limits::default());
    let (mut client, slot) = join(&mut shard).await;
    shard.connections[slot as usize].out.tail(&mut shard.pool).resize(16 * OUT_PAUSE, 0);
    let mut is_closed_after_reading = async |len| {
        client.read_exact(&mut vec![0; len]).expect("read");
        settle().await;
        shard.now_ms = shard.now_ms.saturating_add(10_000);
        shard.poll_stalled(slot);
        closed(&mut shard).is_some_and(|part| part.cause == CloseCause::TooSlow)
    };
    assert!(!is_closed_after_reading(0).await);
    for _ in 0..6 {
        assert!(!is_closed_after_reading(150_000).await);
    }
    let mut is_closed = false;
    for _ in 0..8 {
        is_closed |= is_closed_after_reading(0).await;
    }
    assert!(is_closed);
}

#[tokio::test]
async fn with_disconnect_on_full_output_a_terminal_is_closed_at_the_first_look() {
    let mut shard = shard(Limits { disconnect_on_full_output: true, ..Limits::default() });
    let (_client, slot) = join(&mut shard).await;
    shard.connections[slot as usize].out.tail(&mut shard.pool).resize(16 * OUT_PAUSE, 0);
    shard.poll_stalled(slot);
    settle().await;
    assert!(closed(&mut shard).is_some_and(|part| part.cause == CloseCause::TooSlow));
}

#[tokio::test]
async fn a_flood_of_websocket_pings_is_read_over_many_turns() {
    let (mut client, mut socket) = open(Some(1 << 20));
    let ping = [0x89, 0x80, 0, 0, 0, 0];
    client.write_all(&ping.repeat(1_000)).expect("write");
    client.write_all(&[0x82, 0x81, 0, 0, 0, 0, b'!']).expect("write");
    settle().await;
    let (mut buffer, mut turns) = (BytesMut::new(), 0);
    while let Err(error) = socket.try_read(&mut buffer, 64) {
        assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock);
        assert!(socket.is_readable());
        turns += 1;
    }
    assert_eq!(&buffer[..], b"!");
    assert!(turns > 10, "{turns}");
}

#[tokio::test]
async fn a_terminal_that_hung_up_before_connack_is_not_bound_by_the_next_leader() {
    let mut shard = shard(Limits::default());
    let (mut client, socket) = open(None);
    let slot = shard.insert(clock::now(), socket, clock::now_ms()).expect("room");
    client.write_all(CONNECT).expect("write");
    settle().await;
    serve(&mut shard, slot);
    shard.handle(ToShard::Report(Default::default()));
    assert!(closed(&mut shard).is_none(), "it still waits");
    drop(client);
    settle().await;
    shard.handle(ToShard::Report(Default::default()));
    assert!(matches!(shard.to_hub[..], [ToHub::Closed(_), ToHub::Report(..)]), "{:?}", shard.to_hub);
}

#[tokio::test]
async fn no_terminal_is_bound_before_the_edge_has_the_login_policy() {
    let shared = EdgeShared::new(NodeId(1), true, Arc::default(), Limits::default(), 1);
    let mut shard = Shard::new(0, Arc::new(shared), StdRng::seed_from_u64(1), clock::now());
    let (mut client, socket) = open(None);
    let slot = shard.insert(clock::now(), socket, clock::now_ms()).expect("room");
    client.write_all(CONNECT).expect("write");
    settle().await;
    serve(&mut shard, slot);
    assert!(!shard.to_hub.iter().any(|told| matches!(told, ToHub::Bind(_))), "{:?}", shard.to_hub);
}

/// The fixed header of a QoS 0 PUBLISH of exactly [`MQTT_PACKET_LEN_MAX`] bytes.
const LARGEST_PUBLISH: [u8; 5] = [0x30, 0xfb, 0xff, 0xff, 0x07];

/// Returns a shard with the highest packet size limit, in a cluster of this level.
fn shard_for_large_packets(level: Level) -> Shard<Socket> {
    let session = SessionConfig { packet_len_max: MQTT_PACKET_LEN_MAX as u32, ..SessionConfig::default() };
    let shard = shard(Limits { session, ..Limits::default() });
    shard.linked.shared.set_level(level);
    shard
}

/// Handles bytes as if they were the next that the connection had received.
fn receive(shard: &mut Shard<Socket>, slot: u32, bytes: &[u8]) {
    shard.connections[slot as usize].unread = Some(Box::new(BytesMut::from(bytes)));
    shard.resume_reading(slot);
}

fn tick_after(shard: &mut Shard<Socket>, ms: u64) {
    let ms = shard.now_ms + ms;
    shard.tick(Now { ms, ..clock::now() });
}

#[tokio::test]
async fn only_a_publish_may_be_large_and_only_from_level_9() {
    let too_large = Some(CloseCause::Peer(Reason::PACKET_TOO_LARGE));
    for (level, header, expected) in [
        (Level::V0_4, LARGEST_PUBLISH, None),
        (Level::V0_4, [0x30, 0xfc, 0xff, 0xff, 0x07], too_large),
        (Level::V0_4, [0x82, 0xfb, 0xff, 0xff, 0x07], too_large),
        (Level::V0_3, LARGEST_PUBLISH, too_large),
    ] {
        let mut shard = shard_for_large_packets(level);
        let (_client, slot) = join(&mut shard).await;
        receive(&mut shard, slot, &header);
        assert_eq!(closed(&mut shard).map(|part| part.cause), expected, "{level}, {header:02x?}");
    }
}

#[tokio::test]
async fn a_large_packet_is_not_read_until_the_budget_has_room() {
    let mut shard = shard_for_large_packets(Level::NEWEST);
    let (_client, slot) = join(&mut shard).await;
    let others = shard.shared.large_budget.reserve(4 * MQTT_PACKET_LEN_MAX);
    receive(&mut shard, slot, &LARGEST_PUBLISH);
    tick_after(&mut shard, 60_000);
    assert!(!shard.connections[slot as usize].wants_read() && closed(&mut shard).is_none());
    drop(others);
    tick_after(&mut shard, 2 * TICK_MS);
    assert!(shard.connections[slot as usize].wants_read());
}

#[tokio::test]
async fn a_large_packet_that_stops_arriving_ends_its_connection_and_frees_its_room() {
    let mut shard = shard_for_large_packets(Level::NEWEST);
    let (_client, slot) = join(&mut shard).await;
    let _other = shard.shared.large_budget.reserve(MQTT_PACKET_LEN_MAX);
    receive(&mut shard, slot, &LARGEST_PUBLISH);
    tick_after(&mut shard, 20_000);
    assert!(closed(&mut shard).is_none() && shard.shared.large_budget.reserve(1).is_none());
    tick_after(&mut shard, 20_000);
    assert_eq!(closed(&mut shard).map(|part| part.cause), Some(CloseCause::Peer(Reason::QUOTA_EXCEEDED)));
    tick_after(&mut shard, CLOSING_MS + 2 * TICK_MS);
    assert!(shard.shared.large_budget.reserve(1).is_some());
}

#[tokio::test]
async fn from_level_9_a_connection_clears_the_stored_retained_position_before_it_asks_for_a_page() {
    for (level, expected) in [(Level::V0_3, vec!["ask"]), (Level::V0_4, vec!["clear", "ask"])] {
        let mut shard = shard(Limits::default());
        shard.linked.shared.set_level(level);
        let (mut client, socket) = open(None);
        let slot = shard.insert(clock::now(), socket, clock::now_ms()).expect("room");
        client.write_all(b"\x10\x0e\x00\x04MQTT\x04\x00\x0e\x10\x00\x02tv").expect("write");
        settle().await;
        serve(&mut shard, slot);
        let Some(ToHub::Bind(ask)) = shard.to_hub.pop() else { panic!("no CONNECT") };
        let held = Subscription { filter: "a/#".into(), qos: Qos::ExactlyOnce, options: Default::default() };
        let bound = Bound {
            no: Some(NO),
            epoch: EPOCH,
            session_present: true,
            session: Some(SessionId(1)),
            session_expiry_s: 60,
            subscriptions: vec![held],
            outbound: Vec::new(),
            inbound: Vec::new(),
        };
        let retained = vec![RetainedRest { filter: "a/#".into(), upto: 1, after: Some("a/1".into()) }];
        let part = BoundPart { bound, bind_no: 1, outbound: Vec::new(), follows: true, retained };
        shard.handle(ToShard::Bound(ask.conn, Ok(Box::new(part))));
        shard.finish();
        let told = shard.to_hub.drain(..).filter_map(|message| match message {
            ToHub::RetainedLeft { left, .. } if left.rest.is_empty() => Some("clear"),
            ToHub::Retained { .. } => Some("ask"),
            _ => None,
        });
        assert_eq!(told.collect::<Vec<_>>(), expected);
    }
}
