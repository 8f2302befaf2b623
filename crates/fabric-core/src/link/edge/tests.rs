//! Tests of the edge's side of the link against a scripted leader.

mod heartbeats;
mod incarnations;
mod lossy;

use cluster_proto::{
    AppId, Assignment, Epoch, Message, MessageProperties, PushKind, Qos, TerminalId,
    link::{
        Bind, PublishBody, PublishOutcome, Receipts, RefuseReason, SessionRequest, SharedInFlight, Step,
        Subscribe, Subscription, Unbind, WillFate,
    },
};

use super::{
    search::{DIAL_TIMEOUT_MS, REDIRECTS_MAX, REFUSED_PAUSE_MS},
    *,
};
use crate::link::requests::SUBSCRIPTIONS_AHEAD_MAX;

fn options() -> EdgeLinkOptions {
    EdgeLinkOptions {
        edge: NodeId(7),
        incarnation: Incarnation(1),
        addresses: NodeAddresses::default(),
        seeds: vec!["a:1".to_owned(), "b:1".to_owned()],
        seed: 0,
        publishes_max: 1_000,
        requests_max: 1_000,
    }
}

/// The leader's time when the edge's clock reads 0.
const LEADER_MS: LeaderMs = LeaderMs(1_000_000_000);

fn welcome(applied: Vec<(LaneName, u64)>) -> LeaderControl {
    LeaderControl::Welcome(Welcome {
        leader: NodeId(1),
        term: 1,
        lease_ms: 3_000,
        heartbeat_ms: 500,
        applied,
        apps: Vec::new(),
        now_ms: LEADER_MS,
    })
}

fn publish(seq: u64, payload: u64) -> Publish {
    let message = Message {
        app: AppId::DEFAULT,
        kind: PushKind::Topic,
        topic: "t".to_owned(),
        qos: Qos::AtLeastOnce,
        payload: bytes::Bytes::copy_from_slice(&payload.to_be_bytes()),
        properties: MessageProperties::default(),
        publisher: None,
        retain: false,
        tells_expiry: false,
    };
    let body = PublishBody::Push { message, ttl_ms: None, exchange: None };
    Publish { seq, terminal: TerminalId::new("p").expect("id"), body }
}

fn subscribe() -> SessionRequestBody {
    SessionRequestBody::Subscribe(Subscribe {
        seq: 0,
        app: AppId::DEFAULT,
        terminal: TerminalId::new("p").expect("id"),
        epoch: Epoch::default(),
        bind_no: 1,
        subscriptions: Vec::new(),
    })
}

fn unbind(session_expiry_s: u32) -> SessionRequestBody {
    SessionRequestBody::Unbind(Unbind {
        app: AppId::DEFAULT,
        terminal: TerminalId::new("p").expect("id"),
        epoch: Epoch::default(),
        bind_no: 1,
        session_expiry_s,
        unacknowledged: None,
        will: WillFate::Publish,
    })
}

fn bind() -> SessionRequestBody {
    SessionRequestBody::Bind(Bind {
        app: AppId::DEFAULT,
        terminal: TerminalId::new("p").expect("id"),
        no: None,
        credential_issued_at: 0,
        clean_start: true,
        session_expiry_s: 0,
        bind_no: 1,
        after_receipts: 0,
        will: None,
    })
}

fn step(packet_id: u16) -> ExchangeStep {
    ExchangeStep { no: TerminalNo(1), bind_no: 1, packet_id, step: Step::Receive }
}

fn drain(link: &mut EdgeLink) -> Vec<EdgeOutput> {
    std::iter::from_fn(|| link.poll_output()).collect()
}

fn dialled(outputs: &[EdgeOutput]) -> Option<&str> {
    outputs.iter().find_map(|output| match output {
        EdgeOutput::Dial { address } => Some(address.as_str()),
        _ => None,
    })
}

/// Returns a link that became live at 0 ms, with its outputs drained.
fn live_link() -> EdgeLink {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    go_live(&mut link, EdgeMs(0), Vec::new());
    drain(&mut link);
    link
}

fn go_live(link: &mut EdgeLink, now_ms: EdgeMs, applied: Vec<(LaneName, u64)>) {
    link.handle_timeout(now_ms);
    link.handle_connected(now_ms, Level::NEWEST);
    link.handle_control(now_ms, welcome(applied));
    link.resume(Vec::new(), FilterDelta::default(), BTreeMap::new(), Vec::new());
    answer_heartbeats(link, now_ms);
    link.handle_control(now_ms, LeaderControl::Resumed);
    assert!(link.is_live());
}

/// Responds to every heartbeat that was sent, and leaves the other outputs queued.
fn answer_heartbeats(link: &mut EdgeLink, now_ms: EdgeMs) {
    let outputs = drain(link);
    for output in outputs {
        match output {
            EdgeOutput::Control(EdgeControl::Heartbeat { nonce, .. }) => {
                let leader_ms = LEADER_MS + now_ms.0;
                link.handle_control(
                    now_ms,
                    LeaderControl::HeartbeatAck { nonce, now_ms: leader_ms, cluster: Default::default() },
                );
            }
            other => link.outputs.push_back(other),
        }
    }
}

#[test]
fn an_expiry_means_the_same_time_however_late_its_frame_is_read() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    link.handle_timeout(EdgeMs(0));
    link.handle_connected(EdgeMs(0), Level::NEWEST);
    link.handle_control(EdgeMs(0), welcome(Vec::new()));
    assert_eq!(link.leader_clock().edge_ms(LEADER_MS + 700), EdgeMs(700));
    link.handle_timeout(EdgeMs(500));
    answer_heartbeats(&mut link, EdgeMs(500));
    link.handle_timeout(EdgeMs(1_000));
    let nonce = drain(&mut link).into_iter().find_map(|output| match output {
        EdgeOutput::Control(EdgeControl::Heartbeat { nonce, .. }) => Some(nonce),
        _ => None,
    });
    let answer = LeaderControl::HeartbeatAck {
        nonce: nonce.expect("a heartbeat"),
        now_ms: LEADER_MS + 1_010,
        cluster: Default::default(),
    };
    // The process pauses for two seconds, and then reads a heartbeat response that arrived meanwhile.
    link.handle_control(EdgeMs(3_000), answer);
    assert_eq!(
        link.leader_clock().edge_ms(LEADER_MS + 2_500),
        EdgeMs(2_500),
        "expired when the frame is read at 3,000"
    );
}

#[test]
fn it_follows_a_redirect_at_once_and_seeds_in_turn_otherwise() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    link.handle_timeout(EdgeMs(0));
    assert_eq!(dialled(&drain(&mut link)), Some("a:1"));
    link.handle_connected(EdgeMs(1), Level::NEWEST);
    link.handle_control(EdgeMs(2), LeaderControl::Redirect { leader: Some("c:1".to_owned()) });
    link.handle_timeout(EdgeMs(2));
    assert_eq!(dialled(&drain(&mut link)), Some("c:1"));
    link.handle_disconnected(EdgeMs(3));
    assert_eq!(link.state(), EdgeState::Searching);
    link.handle_timeout(link.poll_timeout());
    assert_eq!(dialled(&drain(&mut link)), Some("b:1"));
}

#[test]
fn control_nodes_that_send_it_in_circles_are_not_followed_without_a_pause() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    for _ in 0..=REDIRECTS_MAX {
        link.handle_timeout(EdgeMs(0));
        link.handle_connected(EdgeMs(0), Level::NEWEST);
        link.handle_control(EdgeMs(0), LeaderControl::Redirect { leader: Some("c:1".to_owned()) });
    }
    assert!(link.poll_timeout() > EdgeMs(0));
}

#[test]
fn a_node_that_does_not_answer_is_left_in_time() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    link.handle_timeout(EdgeMs(0));
    link.handle_timeout(EdgeMs(DIAL_TIMEOUT_MS));
    assert!(drain(&mut link).contains(&EdgeOutput::Hangup));
    link.handle_timeout(link.poll_timeout());
    link.handle_connected(EdgeMs(2_000), Level::NEWEST);
    link.handle_timeout(EdgeMs(2_000 + GREETING_TIMEOUT_MS));
    assert_eq!(link.state(), EdgeState::Searching);
}

#[test]
fn resume_tells_bindings_filters_and_in_flight_before_it_is_done() {
    let mut link = live_link();
    link.receipt(PushId(4), Outcome::Delivered, TerminalNo(2));
    link.handle_disconnected(EdgeMs(10));
    link.handle_timeout(link.poll_timeout());
    link.handle_connected(EdgeMs(20), Level::NEWEST);
    link.handle_control(EdgeMs(20), welcome(Vec::new()));
    drain(&mut link);
    let filters = FilterDelta {
        added: vec![(AppId::DEFAULT, "a/#".to_owned(), cluster_proto::link::FilterUse::Any)],
        removed: Vec::new(),
    };
    let shared = SharedInFlight { push: PushId(5), share: TerminalNo(9), member: TerminalNo(1) };
    let assigned = (SharedInFlight { push: PushId(6), ..shared }, Assignment::first_of(1));
    link.share_receipt(PushId(7), Outcome::Returned(assigned.1), shared.share);
    let in_flight = BTreeMap::from([(PushId(4), TerminalSet::one(TerminalNo(1)))]);
    link.resume(Vec::new(), filters, in_flight, vec![(shared, None), (assigned.0, Some(assigned.1))]);
    let outputs = drain(&mut link);
    assert_eq!(outputs[2], EdgeOutput::Control(EdgeControl::SharedInFlight(vec![shared])));
    assert_eq!(outputs[3], EdgeOutput::Control(EdgeControl::AssignedInFlight(vec![assigned])));
    let EdgeOutput::Control(EdgeControl::InFlight(in_flight)) = &outputs[1] else { panic!("{outputs:?}") };
    assert_eq!(in_flight[0].1.len(), 2, "what waits in the outbox counts as in flight");
    assert!(in_flight.iter().all(|(push, _)| *push != PushId(7)), "unless it is returned");
    assert_eq!(outputs.last(), Some(&EdgeOutput::Control(EdgeControl::ResumeDone)));
}

#[test]
fn resume_names_the_last_publish_only_from_level_9() {
    for (level, is_named) in [(Level::V0_3, false), (Level::V0_4, true)] {
        let mut link = live_link();
        link.handle_disconnected(EdgeMs(10));
        link.publish_anyway(|seq| publish(seq, 0));
        link.handle_timeout(link.poll_timeout());
        link.handle_connected(EdgeMs(20), level);
        link.handle_control(EdgeMs(20), welcome(Vec::new()));
        link.resume(Vec::new(), FilterDelta::default(), BTreeMap::new(), Vec::new());
        assert_eq!(drain(&mut link).contains(&EdgeOutput::Control(EdgeControl::LastPublish(1))), is_named);
    }
}

#[test]
fn a_leader_below_level_8_is_sent_no_number_of_an_assignment() {
    let mut link = live_link();
    let (share, assignment) = (TerminalNo(9), Assignment::first_of(1));
    link.share_receipt(PushId(1), Outcome::Returned(assignment), share);
    link.flush(EdgeMs(0));
    link.share_receipt(PushId(2), Outcome::Returned(assignment), share);
    link.handle_disconnected(EdgeMs(10));
    link.handle_timeout(link.poll_timeout());
    link.handle_connected(EdgeMs(20), Level::V0_2);
    link.handle_control(EdgeMs(20), welcome(Vec::new()));
    drain(&mut link);

    let held = SharedInFlight { push: PushId(3), share, member: TerminalNo(1) };
    link.resume(Vec::new(), FilterDelta::default(), BTreeMap::new(), vec![(held, Some(assignment))]);
    let in_flight = [1, 2].map(|push| (PushId(push), TerminalSet::one(share))).to_vec();
    let frames =
        [EdgeControl::InFlight(in_flight), EdgeControl::SharedInFlight(vec![held]), EdgeControl::ResumeDone];
    assert_eq!(drain(&mut link), frames.map(EdgeOutput::Control));

    link.share_receipt(PushId(3), Outcome::Returned(assignment), share);
    link.handle_control(EdgeMs(20), LeaderControl::Resumed);
    link.handle_committed(EdgeMs(21), Committed { seq: 2 });
    link.flush(EdgeMs(21));
    let mut sent = Vec::new();
    for output in drain(&mut link) {
        if let EdgeOutput::Receipts(batch) = output {
            sent.extend(batch.items.iter().map(|item| (item.push.0, item.outcome)));
        }
    }
    assert_eq!(sent, [1, 2, 3].map(|push| (push, Outcome::NotWritten)));
}

#[test]
fn filters_that_change_all_at_once_are_told_in_frames_that_fit() {
    let mut link = live_link();
    let named = |i: u32| (AppId::DEFAULT, format!("{i:01024}"), cluster_proto::link::FilterUse::Any);
    let delta =
        FilterDelta { added: (0..10_000).map(named).collect(), removed: (0..9_000).map(named).collect() };
    link.filters_changed(delta.clone());
    let mut told = FilterDelta::default();
    for output in drain(&mut link) {
        let EdgeOutput::Control(EdgeControl::Filters(part)) = output else { panic!("{output:?}") };
        let frame = EdgeControl::Filters(part.clone());
        cluster_proto::codec::encode(&frame, &mut bytes::BytesMut::new()).expect("a frame that fits");
        told.added.extend(part.added);
        told.removed.extend(part.removed);
    }
    assert_eq!(told, delta);
}

#[test]
fn nothing_numbered_is_sent_before_resumed() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    link.publish(|seq| publish(seq, 1));
    link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
    link.flush(EdgeMs(0));
    link.request(subscribe());
    link.handle_timeout(EdgeMs(0));
    link.handle_connected(EdgeMs(0), Level::NEWEST);
    link.handle_control(EdgeMs(0), welcome(Vec::new()));
    let numbered = |outputs: &[EdgeOutput]| {
        let is = |o: &&EdgeOutput| {
            matches!(o, EdgeOutput::Publish(_) | EdgeOutput::Receipts(_) | EdgeOutput::Session(_))
        };
        outputs.iter().filter(is).count()
    };
    assert_eq!(numbered(&drain(&mut link)), 0);
    link.handle_control(EdgeMs(0), LeaderControl::Resumed);
    assert_eq!(numbered(&drain(&mut link)), 3);
}

#[test]
fn what_was_applied_before_the_leader_changed_is_answered_and_not_sent_again() {
    let mut link = live_link();
    link.publish(|seq| publish(seq, 1));
    link.publish(|seq| publish(seq, 2));
    let covered = link.request(subscribe()).expect("room");
    link.handle_disconnected(EdgeMs(10));
    drain(&mut link);
    go_live(&mut link, EdgeMs(2_000), vec![(LaneName::Publish, 1), (LaneName::Session, 1)]);
    let outputs = drain(&mut link);
    assert!(outputs.contains(&EdgeOutput::PublishAnswered { seq: 1, result: None }));
    assert!(outputs.contains(&EdgeOutput::SessionAnswered {
        request: covered,
        answer: SessionAnswer::AlreadyCommitted
    }));
    let resent: Vec<u64> = outputs
        .iter()
        .filter_map(|o| if let EdgeOutput::Publish(p) = o { Some(p.seq) } else { None })
        .collect();
    assert_eq!(resent, [2]);
}

#[test]
fn no_publish_is_sent_whose_refusal_could_displace_that_of_an_unanswered_one() {
    let mut link = live_link();
    let sent =
        |link: &mut EdgeLink| drain(link).iter().filter(|it| matches!(it, EdgeOutput::Publish(_))).count();
    for _ in 0..2 * REFUSALS_REMEMBERED {
        link.publish_anyway(|seq| publish(seq, 0));
    }
    assert_eq!(sent(&mut link), REFUSALS_REMEMBERED);
    for (seq, more) in [(2, 0), (1, 2)] {
        link.handle_published(Published { seq, result: Err(RefuseReason::Quota) });
        assert_eq!(sent(&mut link), more);
    }
}

#[test]
fn unbound_names_a_sequence_that_covers_the_receipts_before_it() {
    let mut link = live_link();
    link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
    let unacknowledged = Some(vec![Unacknowledged { packet_id: 3, push: PushId(2), target: TerminalNo(1) }]);
    link.unbound(Epoch::default(), unacknowledged.clone());
    link.flush(EdgeMs(0));
    let outputs = drain(&mut link);
    let unbound = EdgeControl::Unbound { epoch: Epoch::default(), receipts_seq: 1, unacknowledged };
    assert_eq!(outputs[0], EdgeOutput::Control(unbound));
    assert!(matches!(&outputs[1], EdgeOutput::Receipts(batch) if batch.seq == 1));
}

#[test]
fn a_step_is_recorded_when_its_batch_is_committed_or_was_applied_before_the_leader_changed() {
    let mut link = live_link();
    let first = link.step(step(1));
    link.flush(EdgeMs(0));
    let second = link.step(step(2));
    link.flush(EdgeMs(0));
    link.handle_committed(EdgeMs(5), Committed { seq: first });
    assert!(drain(&mut link).contains(&EdgeOutput::Recorded { seq: first }));
    link.handle_disconnected(EdgeMs(10));
    drain(&mut link);
    go_live(&mut link, EdgeMs(2_000), vec![(LaneName::Receipts, second)]);
    assert!(drain(&mut link).contains(&EdgeOutput::Recorded { seq: second }));
    assert!(link.is_idle());
}

#[test]
fn awaited_receipts_are_recorded_with_their_commit_or_at_once_if_none_is_left() {
    let mut link = live_link();
    link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
    let seq = link.await_receipts();
    link.flush(EdgeMs(0));
    let awaited = EdgeOutput::Control(EdgeControl::AwaitReceipts(seq));
    let outputs = drain(&mut link);
    assert!(
        matches!(&outputs[..], [EdgeOutput::Receipts(batch), next] if batch.seq == seq && *next == awaited)
    );
    link.handle_committed(EdgeMs(5), Committed { seq });
    assert_eq!(drain(&mut link), [EdgeOutput::Recorded { seq }]);
    assert_eq!(link.await_receipts(), seq);
    assert_eq!(drain(&mut link), [EdgeOutput::Recorded { seq }]);
}

#[test]
fn a_request_behind_sent_receipts_is_announced_only_to_a_leader_of_level_9() {
    let behind =
        SessionRequestBody::Bind(Bind { after_receipts: 1, ..bind().bind().expect("a Bind").clone() });
    for (level, body) in [(Level::V0_4, behind), (Level::V0_4, unbind(0)), (Level::V0_3, unbind(0))] {
        let mut link = live_link();
        link.level = level;
        let awaited = EdgeOutput::Control(EdgeControl::AwaitReceipts(1));
        link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
        link.flush(EdgeMs(0));
        assert!(!drain(&mut link).contains(&awaited));
        link.request(body).expect("room");
        link.flush(EdgeMs(0));
        assert_eq!(drain(&mut link).contains(&awaited), level == Level::V0_4);
    }
}

#[test]
fn draining_is_told_again_to_a_new_leader() {
    let mut link = live_link();
    link.drain();
    assert_eq!(link.state(), EdgeState::Draining);
    link.handle_disconnected(EdgeMs(10));
    drain(&mut link);
    go_live(&mut link, EdgeMs(3_000), Vec::new());
    assert!(drain(&mut link).contains(&EdgeOutput::Control(EdgeControl::Draining)));
}

fn requests_sent(link: &mut EdgeLink) -> Vec<u64> {
    let number = |output| if let EdgeOutput::Session(sent) = output { Some(sent.request) } else { None };
    drain(link).into_iter().filter_map(number).collect()
}

/// An `Unbind` must not overtake the receipts. If the session ends with the connection, acknowledged pushes
/// would count as dropped. If the session persists, they would be sent again.
#[test]
fn the_end_of_a_connection_waits_for_the_receipts_before_it_and_only_pulls_overtake_it() {
    for (is_link_lost, expiry_s) in [(false, 0), (true, 0), (false, 60), (true, 60)] {
        let mut link = live_link();
        link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
        let pull = SessionRequestBody::Pull {
            no: TerminalNo(2),
            epoch: Epoch::default(),
            after: Default::default(),
            max: 1,
        };
        let [before, end, behind, pull] =
            [subscribe(), unbind(expiry_s), bind(), pull].map(|body| link.request(body).expect("room"));
        link.flush(EdgeMs(0));
        assert_eq!(requests_sent(&mut link), [before, pull]);
        if is_link_lost {
            link.handle_disconnected(EdgeMs(10));
            go_live(&mut link, EdgeMs(3_000), Vec::new());
            assert_eq!(requests_sent(&mut link), [before]);
        }
        link.receipt(PushId(2), Outcome::Delivered, TerminalNo(2));
        link.handle_committed(EdgeMs(3_000), Committed { seq: 1 });
        assert_eq!(requests_sent(&mut link), [end, behind]);
    }
}

#[test]
fn a_bind_given_up_before_it_was_sent_is_forgotten() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    let request = link.request(bind()).expect("room");
    assert!(!link.give_up_bind(request));
    go_live(&mut link, EdgeMs(0), Vec::new());
    assert!(link.is_idle() && !drain(&mut link).iter().any(|o| matches!(o, EdgeOutput::Session(_))));
}

#[test]
fn a_refused_bind_is_followed_by_its_end_only_if_it_asks_for_a_session() {
    for session_expiry_s in [0, 60] {
        let mut link = live_link();
        let bind = Bind { session_expiry_s, ..bind().bind().expect("a Bind").clone() };
        let request = link.request(SessionRequestBody::Bind(bind)).expect("room");
        drain(&mut link);
        let body = SessionReplyBody::Refused(RefuseReason::Unavailable);
        link.handle_session_reply(EdgeMs(3_000), SessionReply { request, body });
        let is_end = |output: &EdgeOutput| matches!(output, EdgeOutput::Session(SessionRequest { body: SessionRequestBody::Unbind(end), .. }) if end.will == WillFate::Discard);
        assert_eq!(drain(&mut link).iter().any(is_end), session_expiry_s > 0);
    }
}

/// The `Bind` may have attached the session to its connection, so the next leader must learn that the connection ended.
#[test]
fn of_a_bind_that_was_sent_and_given_up_the_end_is_told_on_the_next_link() {
    for lost_first in [true, false] {
        let mut link = live_link();
        let request = link.request(bind()).expect("room");
        if lost_first {
            link.handle_disconnected(EdgeMs(10));
        }
        assert_eq!(link.give_up_bind(request), !lost_first);
        if !lost_first {
            link.handle_disconnected(EdgeMs(10));
        }
        for now_ms in [3_000, 6_000].map(EdgeMs) {
            drain(&mut link);
            go_live(&mut link, now_ms, Vec::new());
            let outputs = drain(&mut link);
            let sent: Vec<_> = outputs.iter().filter(|o| matches!(o, EdgeOutput::Session(_))).collect();
            let [
                EdgeOutput::Session(SessionRequest { request: same, body: SessionRequestBody::Unbind(end) }),
            ] = sent[..]
            else {
                panic!("{sent:?}");
            };
            assert_eq!((*same, end.bind_no, end.epoch), (request, 1, Epoch::default()));
            assert_eq!(end.will, WillFate::Discard);
            link.handle_disconnected(now_ms + 10);
        }
        drain(&mut link);
        go_live(&mut link, EdgeMs(9_000), Vec::new());
        link.handle_session_reply(EdgeMs(9_000), SessionReply { request, body: SessionReplyBody::Unbound });
        assert!(link.is_idle());
    }
}

#[test]
fn the_answer_to_a_bind_given_up_is_still_heard_on_the_same_link() {
    let mut link = live_link();
    let request = link.request(bind()).expect("room");
    link.give_up_bind(request);
    drain(&mut link);
    let body = SessionReplyBody::Refused(RefuseReason::Stale);
    link.handle_session_reply(EdgeMs(0), SessionReply { request, body });
    assert!(matches!(drain(&mut link)[..], [EdgeOutput::SessionAnswered { .. }]));
}

#[test]
fn a_leader_that_sends_more_subscriptions_than_a_session_has_is_left_and_asked_again() {
    let mut link = live_link();
    let request = link.request(bind()).expect("room");
    drain(&mut link);
    let one = Subscription { filter: "a".to_owned(), qos: Qos::AtLeastOnce, options: Default::default() };
    let part = |len| SessionReply { request, body: SessionReplyBody::Subscriptions(vec![one.clone(); len]) };
    link.handle_session_reply(EdgeMs(0), part(SUBSCRIPTIONS_AHEAD_MAX));
    assert_eq!(drain(&mut link), []);
    link.handle_session_reply(EdgeMs(0), part(1));
    assert_eq!(drain(&mut link), [EdgeOutput::Hangup, EdgeOutput::Lost]);

    go_live(&mut link, EdgeMs(3_000), Vec::new());
    assert!(drain(&mut link).contains(&EdgeOutput::Session(SessionRequest { request, body: bind() })));
}

#[test]
fn while_many_requests_are_unanswered_the_next_ones_travel_together() {
    let mut link = live_link();
    let ask = |link: &mut EdgeLink, count, now_ms| {
        (0..count).for_each(|_| assert!(link.request(bind()).is_some()));
        link.flush(EdgeMs(now_ms));
        drain(link).iter().filter(|output| matches!(output, EdgeOutput::Session(_))).count()
    };
    assert_eq!(ask(&mut link, 20, 0), 16, "an idle leader gets requests at once");
    assert_eq!((ask(&mut link, 5, 1), link.poll_timeout()), (0, EdgeMs(COLLECT_REQUESTS_MS)));
    assert_eq!(ask(&mut link, 0, COLLECT_REQUESTS_MS), 9);
    assert_eq!(ask(&mut link, 300, 10), 256, "a full batch does not wait");
    for request in 1..=270 {
        link.handle_session_reply(EdgeMs(10), SessionReply { request, body: SessionReplyBody::Unbound });
    }
    assert_eq!(ask(&mut link, 0, 10), 44, "the leader has caught up");
}
