//! Lists what each frame becomes at the levels 6, 7, 8 and 9.

use std::fmt::Debug;

use serde::Serialize;

use super::OLD_PAYLOAD_LEN_MAX;
use crate::{
    AppId, Epoch, LeaderMs, Level, Message, NodeId, PushHead, PushId, PushKind, Qos, TerminalId, TerminalNo,
    TerminalSet,
    codec::{encode_value, encoded_len},
    limits::MQTT_PACKET_LEN_MAX,
    link::*,
    wake::Service,
};

const LEVELS: [Level; 4] = [Level::V0_1, Level::V0_2, Level::V0_3, Level::V0_4];
const PUSH: PushId = PushId(7);
const NO: TerminalNo = TerminalNo(1);

/// What a frame becomes at each level. The last entry is the frame itself.
type Row<T> = [Option<T>; 4];

/// Returns the row of a frame that becomes `older` below the level with this number.
fn since<T: Clone>(number: u32, frame: T, older: Option<T>) -> Row<T> {
    LEVELS.map(|level| if level.number() >= number { Some(frame.clone()) } else { older.clone() })
}

fn variant(value: &impl Serialize) -> u8 {
    encode_value(value).unwrap()[0]
}

/// Checks that each frame is translated as its row says, and into a variant that the older version knows.
/// `released` has the number of variants that the enum had in 0.1.0, 0.2.0 and 0.3.0.
fn check<T: ForLevel + Clone + Debug + PartialEq>(released: [u8; 3], variant: fn(&T) -> u8, rows: &[Row<T>]) {
    for row in rows {
        let frame = row[3].as_ref().expect("the newest level has every frame");
        let sent = LEVELS.map(|level| frame.clone().for_level(level));
        assert_eq!(sent, *row);
        for (sent, count) in sent.iter().zip(released) {
            assert!(sent.iter().all(|sent| variant(sent) < count), "{sent:?} is not among {count} variants");
        }
    }
}

fn terminal() -> TerminalId {
    TerminalId::new("tv").unwrap()
}

#[test]
fn a_leader_gets_the_control_frames_of_its_level() {
    use EdgeControl::*;
    let rows = [
        since(6, ResumeDone, None),
        since(7, Version("0.4.0".to_owned()), None),
        since(7, Listeners(Vec::new()), None),
        since(8, BridgeReports(Vec::new()), None),
        since(9, Settings(Default::default()), None),
        since(9, Served(Vec::new()), None),
        since(9, PublicTls(Default::default()), None),
    ];
    check([9, 13, 16], variant, &rows);
}

#[test]
fn an_edge_gets_the_control_frames_of_its_level() {
    use LeaderControl::*;
    let welcome = crate::link::Welcome {
        leader: NodeId(1),
        term: 2,
        lease_ms: 3,
        heartbeat_ms: 4,
        applied: vec![(Lane::Publish, 5)],
        apps: Vec::new(),
        now_ms: LeaderMs(6),
    };
    let bridges = Some(BridgesWithSetup(Vec::new()));
    let rows = [
        since(6, Resumed, None),
        since(6, Revoke { app: AppId::DEFAULT, terminal: None, issued_until: 1 }, None),
        since(7, Events(Default::default()), None),
        since(7, Logins(Box::default(), Vec::new()), None),
        since(7, UsersVoided(1), None),
        since(7, RevokedTokens(Vec::new()), None),
        since(7, SubscriptionQuotas(Vec::new()), None),
        [None, Some(Bridges(Vec::new())), bridges.clone(), bridges],
        since(8, DroppingApps(Vec::new()), None),
        since(8, HasSignOuts, None),
        since(8, RecentlyVoided(vec![1]), None),
        since(9, WelcomeBack(welcome.clone()), Some(Welcome(welcome))),
        since(9, PublicTls(Box::default()), None),
        since(9, Settings(Default::default()), None),
    ];
    check([10, 22, 28], variant, &rows);
}

#[test]
fn an_edge_gets_the_deliveries_of_its_level() {
    let delivery = PushDelivery::new(PushHead::new(PUSH, LeaderMs(9)), TerminalSet::one(NO));
    let timing = Timing { accepted_at_ms: LeaderMs(1), trace: None };
    let held = SharedInFlight { push: PUSH, share: TerminalNo(2), member: NO };
    let rows = [
        since(6, Deliver::Withdraw { push: PUSH, targets: TerminalSet::one(NO) }, None),
        since(7, Deliver::Timed(delivery.clone(), timing), Some(Deliver::Push(delivery))),
        since(8, Deliver::Reclaim(held, None), Some(Deliver::WithdrawShared(held))),
        since(8, Deliver::Attributes(Vec::new()), None),
        since(8, Deliver::Close(AppId::DEFAULT, terminal(), Epoch::default(), UnbindReason::Kicked), None),
        since(8, Deliver::Revoke(AppId::DEFAULT, None, 1), None),
        since(8, Deliver::UsersVoided(vec![1]), None),
        since(9, Deliver::OtherAudience(PUSH, TerminalSet::one(NO)), None),
    ];
    check([6, 8, 25], variant, &rows);
}

#[test]
fn an_older_edge_gets_the_response_to_a_publish_without_its_delay() {
    let published = |result| Published { seq: 1, result };
    let rows = [
        since(6, published(Ok(PublishOutcome::Accepted)), None),
        since(6, published(Err(RefuseReason::Quota)), None),
        since(9, published(Ok(PublishOutcome::Delay { messages: 1, ms: 2 })), None),
    ];
    check([2, 2, 3], |published| published.result.as_ref().map_or(0, variant), &rows);
}

#[test]
fn an_edge_gets_the_session_replies_of_its_level() {
    let reply = |body| SessionReply { request: 3, body };
    let session = |stage| Bound {
        no: Some(NO),
        epoch: Epoch::default(),
        session_present: true,
        session: None,
        session_expiry_s: 60,
        subscriptions: Vec::new(),
        outbound: [OutboundStage::Sent, stage, OutboundStage::Received]
            .map(|stage| Outbound { packet_id: 1, push: PUSH, target: NO, stage, expires_at_ms: None })
            .to_vec(),
        inbound: vec![4],
    };
    let bound = |stage| reply(SessionReplyBody::Bound(session(stage)));
    let leftovers = Leftovers { retained: Vec::new(), marked: vec![PUSH] };
    let rebound = |stage| reply(SessionReplyBody::Rebound(session(stage), leftovers.clone()));
    let (begun, copy) =
        (OutboundStage::Begun, OutboundStage::BegunCopy { identifier: 5, place: CopyPlace::Only });
    let refused = |reason| reply(SessionReplyBody::Refused(reason));
    let (app, epoch) = (AppId::DEFAULT, Epoch::default());
    let registered = Registered { app, terminal: terminal(), epoch, no: NO, refuses_anonymous: false };
    let rows = [
        since(6, refused(RefuseReason::Quota), None),
        since(8, refused(RefuseReason::Revoked), Some(refused(RefuseReason::NotAuthorized))),
        since(8, refused(RefuseReason::Deleted), Some(refused(RefuseReason::NotAuthorized))),
        since(9, bound(copy), Some(bound(begun))),
        [bound(begun), bound(begun), rebound(begun), rebound(copy)].map(Some),
        since(9, reply(SessionReplyBody::Registered(Box::new(registered))), None),
    ];
    check([5, 7, 9], |reply| variant(&reply.body), &rows);
}

#[test]
fn an_older_edge_is_not_told_of_a_service_that_it_cannot_decode() {
    let reply = |service| SessionReply {
        request: 1,
        body: SessionReplyBody::Inbox(Box::new(InboxReply::Address { service, vapid_public_key: None })),
    };
    for (level, service, is_told) in [
        (Level::V0_3, Service::Webhook, false),
        (Level::V0_3, Service::Fcm, true),
        (Level::V0_4, Service::Webhook, true),
    ] {
        assert_eq!(reply(Some(service)).for_level(level), Some(reply(is_told.then_some(service))));
    }
}

/// Returns the length of each kind of frame with a payload of this size, as an edge of this level is sent it.
fn frame_lens(level: Level, payload_len: usize) -> [usize; 6] {
    let (app, topic, push) = (AppId::DEFAULT, "devices".to_owned(), PushId(1));
    let message = Message {
        app,
        kind: PushKind::Topic,
        topic: topic.clone(),
        qos: Qos::AtLeastOnce,
        payload: vec![0; payload_len].into(),
        properties: Default::default(),
        retain: true,
        tells_expiry: false,
        publisher: None,
    };
    let body = message.payload.clone();
    let transient = Transient { origin: NodeId(1), app, topic, ttl_ms: None, members: None, body };
    let delivery = PushDelivery {
        message: Some(message.clone()),
        ..PushDelivery::new(PushHead::new(push, LeaderMs(1)), TerminalSet::one(TerminalNo(1)))
    };
    let retained = RetainedMessage { id: PushId::retained(1), message: message.clone(), expires_at_ms: None };
    let reply = SessionReply {
        request: 1,
        body: SessionReplyBody::Retained { messages: vec![retained], next: None },
    };
    [
        encoded_len(&Deliver::Push(delivery).for_level(level)),
        encoded_len(&Deliver::Transient(Order::default(), transient.clone()).for_level(level)),
        encoded_len(&Deliver::Reply(push, reply.clone()).for_level(level)),
        encoded_len(&reply.for_level(level)),
        encoded_len(&transient.for_level(level)),
        encoded_len(&Payload { push, message: Some(message) }.for_level(level)),
    ]
}

#[test]
fn an_older_edge_is_sent_no_frame_that_it_cannot_read() {
    let lens = frame_lens(Level::V0_3, OLD_PAYLOAD_LEN_MAX + 1);
    assert!(lens.iter().all(|len| *len < 100), "{lens:?}");
}

#[test]
fn every_edge_is_sent_the_messages_that_it_can_read() {
    for (level, payload_len) in [(Level::V0_1, OLD_PAYLOAD_LEN_MAX), (Level::V0_4, MQTT_PACKET_LEN_MAX)] {
        let lens = frame_lens(level, payload_len);
        assert!(lens.iter().all(|len| *len > payload_len), "{level}: {lens:?}");
    }
}
