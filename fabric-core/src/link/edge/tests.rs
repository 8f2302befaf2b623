//! Tests of the edge's side of the link against a scripted leader.

mod lossy;

use cluster_proto::{
    AppId, Assignment, Epoch, Message, MessageProperties, PushKind, Qos, TerminalId,
    link::{
        Bind, PublishBody, PublishOutcome, Receipts, RefuseReason, SessionReplyBody, SessionRequest,
        SharedInFlight, Step, Subscribe, Subscription, Unbind,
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

/// What the leader's clock says at time 0 of the edge's.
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
        will: cluster_proto::link::WillFate::Publish,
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

/// A machine that reached Live at 0 ms; its outputs are drained.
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

/// Answers every heartbeat sent; keeps the other outputs.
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
    // The process stands still for two seconds; then it reads a heartbeat's answer that waited.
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
fn a_leader_below_level_8_is_sent_no_number_of_an_assignment() {
    let mut link = live_link();
    let (share, assignment) = (TerminalNo(9), Assignment::first_of(1));
    link.share_receipt(PushId(1), Outcome::Returned(assignment), share);
    link.flush_receipts(EdgeMs(0));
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
    link.flush_receipts(EdgeMs(21));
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
    link.flush_receipts(EdgeMs(0));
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
    assert!(
        outputs.contains(&EdgeOutput::SessionAnswered { request: covered, answer: SessionAnswer::Covered })
    );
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
fn heartbeats_keep_the_lease_and_silence_ends_the_link_before_it() {
    let mut link = live_link();
    assert_eq!(link.lease_until_ms(), EdgeMs(3_000));
    for now in [500, 1_000, 1_500].map(EdgeMs) {
        link.handle_timeout(now);
        answer_heartbeats(&mut link, now);
    }
    assert_eq!(link.lease_until_ms(), EdgeMs(4_500));
    for now in [2_000, 2_500, 3_000, 3_500].map(EdgeMs) {
        link.handle_timeout(now);
    }
    assert!(drain(&mut link).contains(&EdgeOutput::Lost));
    assert_eq!(link.state(), EdgeState::Searching);
}

#[test]
fn an_edge_waits_for_its_resume_as_long_as_the_leader_answers_heartbeats() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    link.handle_timeout(EdgeMs(0));
    link.handle_connected(EdgeMs(0), Level::NEWEST);
    link.handle_control(EdgeMs(0), welcome(Vec::new()));
    let mut now_ms = EdgeMs(0);
    while now_ms < EdgeMs(10 * RESUMING_TIMEOUT_MS) {
        now_ms += 500;
        link.handle_timeout(now_ms);
        answer_heartbeats(&mut link, now_ms);
        assert_eq!(link.state(), EdgeState::Resuming, "at {now_ms:?}");
    }
    link.handle_timeout(now_ms + RESUMING_TIMEOUT_MS);
    assert_eq!(link.state(), EdgeState::Searching, "nobody answers");
}

#[test]
fn a_lease_that_ran_out_while_suspended_ends_the_link_at_the_first_look() {
    let mut link = live_link();
    link.handle_timeout(EdgeMs(60_000));
    let outputs = drain(&mut link);
    assert_eq!(&outputs[..2], [EdgeOutput::Hangup, EdgeOutput::Lost]);
}

#[test]
fn the_control_node_beside_an_edge_is_no_sign_that_it_is_not_cut_off_unless_it_leads() {
    let own = options().seeds[0].clone();
    let addresses = NodeAddresses { link: own.clone(), ..options().addresses };
    let mut link = EdgeLink::new(EdgeLinkOptions { addresses, ..options() }, EdgeMs(0));
    let (mut heard_own, mut heard_other) = (false, false);
    for now_ms in (1_000..20_000).step_by(1_000).map(EdgeMs) {
        link.handle_timeout(now_ms);
        let dialled = drain(&mut link).into_iter().find_map(|output| match output {
            EdgeOutput::Dial { address } => Some(address),
            _ => None,
        });
        let Some(address) = dialled else { continue };
        let before = link.last_contact_ms();
        link.handle_connected(now_ms, Level::NEWEST);
        link.handle_control(now_ms, LeaderControl::Redirect { leader: None });
        assert_eq!(link.last_contact_ms(), if address == own { before } else { now_ms });
        *(if address == own { &mut heard_own } else { &mut heard_other }) = true;
    }
    assert!(heard_own && heard_other);
}

#[test]
fn an_edge_that_is_refused_asks_again_after_a_pause_and_keeps_its_life() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    link.handle_timeout(EdgeMs(0));
    link.handle_connected(EdgeMs(0), Level::NEWEST);
    drain(&mut link);
    let refused = LeaderControl::Refused { reason: "it runs already".to_owned(), incarnation_over: false };
    link.handle_control(EdgeMs(10), refused);
    let told = EdgeOutput::Refused { reason: "it runs already".to_owned() };
    assert_eq!(drain(&mut link), [EdgeOutput::Hangup, told]);
    link.handle_timeout(EdgeMs(9 + REFUSED_PAUSE_MS));
    assert_eq!(dialled(&drain(&mut link)), None);
    link.handle_timeout(EdgeMs(10 + REFUSED_PAUSE_MS));
    assert_eq!(dialled(&drain(&mut link)), Some("b:1"));
}

#[test]
fn an_incarnation_declared_over_dials_again_only_as_a_new_life() {
    let mut link = live_link();
    link.publish(|seq| publish(seq, 1));
    let over = LeaderControl::Refused { reason: "over".to_owned(), incarnation_over: true };
    link.handle_control(EdgeMs(5), over);
    assert!(matches!(drain(&mut link).last(), Some(EdgeOutput::StartNewLife { .. })));
    link.handle_timeout(EdgeMs(100_000));
    assert_eq!(dialled(&drain(&mut link)), None);
    link.start_new_life(EdgeMs(100_000), Incarnation(2));
    link.handle_timeout(EdgeMs(100_000));
    assert!(dialled(&drain(&mut link)).is_some());
    assert_eq!(link.publish(|seq| publish(seq, 1)), Some(1), "a new life counts from 1");
}

#[test]
fn an_edge_begins_a_new_incarnation_if_the_log_has_lost_its_committed_receipts() {
    let mut link = live_link();
    link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
    link.flush_receipts(EdgeMs(100));
    link.handle_committed(EdgeMs(101), Committed { seq: 1 });
    link.handle_disconnected(EdgeMs(102));
    go_live(&mut link, EdgeMs(3_000), vec![(LaneName::Receipts, 1)]);
    link.handle_disconnected(EdgeMs(3_001));
    link.handle_timeout(EdgeMs(6_000));
    link.handle_connected(EdgeMs(6_000), Level::NEWEST);
    link.handle_control(EdgeMs(6_000), welcome(vec![(LaneName::Receipts, 0)]));
    assert!(matches!(drain(&mut link).last(), Some(EdgeOutput::StartNewLife { .. })));
}

#[test]
fn a_leader_of_an_earlier_term_is_avoided_until_a_deposed_one_would_have_stepped_down() {
    let mut link = live_link();
    let mut welcomes = |at_ms, term| {
        let LeaderControl::Welcome(welcome) = welcome(Vec::new()) else { unreachable!() };
        link.handle_disconnected(EdgeMs(at_ms - 2_000));
        link.handle_timeout(EdgeMs(at_ms));
        link.handle_connected(EdgeMs(at_ms), Level::NEWEST);
        link.handle_control(EdgeMs(at_ms), LeaderControl::Welcome(Welcome { term, ..welcome }));
        link.state() == EdgeState::Resuming
    };
    assert!(welcomes(2_000, 3));
    assert!(!welcomes(4_000, 2));
    assert!(welcomes(2_000 + DEPOSED_WITHIN_MS, 2));
}

#[test]
fn a_term_that_jumps_to_the_clock_ends_the_incarnation_once_and_elections_do_not() {
    const MINUTE: u64 = 30_000_000;
    let (mut link, mut at_ms) = (live_link(), 0);
    let mut ends = |term, minute: u64| {
        let LeaderControl::Welcome(welcome) = welcome(Vec::new()) else { unreachable!() };
        link.handle_disconnected(EdgeMs(at_ms));
        at_ms += 2_000;
        link.handle_timeout(EdgeMs(at_ms));
        link.handle_connected(EdgeMs(at_ms), Level::NEWEST);
        let welcome = Welcome { term, now_ms: LeaderMs(minute * 60_000), ..welcome };
        link.handle_control(EdgeMs(at_ms), LeaderControl::Welcome(welcome));
        let ends = matches!(drain(&mut link).last(), Some(EdgeOutput::StartNewLife { .. }));
        assert_eq!(link.state() == EdgeState::Resuming, !ends);
        if ends {
            link.start_new_life(EdgeMs(at_ms), Incarnation(at_ms));
        }
        ends
    };
    assert!(!ends(5_000, MINUTE));
    assert!(ends(MINUTE + 1, MINUTE));
    assert!(!ends(MINUTE + 1, MINUTE));
    assert!(!ends(MINUTE + 20, MINUTE + 1));
    assert!(!ends(MINUTE + 25, MINUTE + 30));
    assert!(ends(MINUTE + 60, MINUTE + 62));
    // A new incarnation has nothing from before the jump.
    assert!(!ends(MINUTE + 600, MINUTE + 600));
}

#[test]
fn a_life_begun_while_the_clock_was_ahead_keeps_no_later_one_out() {
    let mut link = live_link();
    assert_eq!(link.next_life(1_000), Incarnation(1_000));
    link.handle_control(EdgeMs(5), LeaderControl::LifeOver(Incarnation(2_000_000)));
    assert!(matches!(drain(&mut link).last(), Some(EdgeOutput::StartNewLife { .. })));
    assert_eq!(link.next_life(1_000), Incarnation(2_000_001));
}

#[test]
fn unbound_names_a_sequence_that_covers_the_receipts_before_it() {
    let mut link = live_link();
    link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
    let unacknowledged = Some(vec![Unacknowledged { packet_id: 3, push: PushId(2), target: TerminalNo(1) }]);
    link.unbound(Epoch::default(), unacknowledged.clone());
    link.flush_receipts(EdgeMs(0));
    let outputs = drain(&mut link);
    let unbound = EdgeControl::Unbound { epoch: Epoch::default(), receipts_seq: 1, unacknowledged };
    assert_eq!(outputs[0], EdgeOutput::Control(unbound));
    assert!(matches!(&outputs[1], EdgeOutput::Receipts(batch) if batch.seq == 1));
}

#[test]
fn a_step_is_recorded_when_its_batch_is_committed_or_was_applied_before_the_leader_changed() {
    let mut link = live_link();
    let first = link.step(step(1));
    link.flush_receipts(EdgeMs(0));
    let second = link.step(step(2));
    link.flush_receipts(EdgeMs(0));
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
    link.flush_receipts(EdgeMs(0));
    assert!(matches!(&drain(&mut link)[..], [EdgeOutput::Receipts(batch)] if batch.seq == seq));
    link.handle_committed(EdgeMs(5), Committed { seq });
    assert_eq!(drain(&mut link), [EdgeOutput::Recorded { seq }]);
    assert_eq!(link.await_receipts(), seq);
    assert_eq!(drain(&mut link), [EdgeOutput::Recorded { seq }]);
}

#[test]
fn heartbeats_tell_of_the_edge_and_their_answers_of_the_cluster() {
    let mut link = live_link();
    link.set_stats(Stats { connected: 3, ..Stats::default() });
    link.handle_timeout(EdgeMs(500));
    let told = drain(&mut link).into_iter().find_map(|output| match output {
        EdgeOutput::Control(EdgeControl::Heartbeat { nonce, stats }) => Some((nonce, stats.connected)),
        _ => None,
    });
    let (nonce, connected) = told.expect("a heartbeat");
    assert_eq!(connected, 3);
    let cluster = Stats { connected: 8, ..Stats::default() };
    link.handle_control(EdgeMs(500), LeaderControl::HeartbeatAck { nonce, now_ms: LEADER_MS + 500, cluster });
    assert_eq!(link.cluster_stats(), cluster);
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

/// Acknowledged pushes would count as dropped if the session ends, and be sent again if it does not.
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
        link.flush_receipts(EdgeMs(0));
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

/// The session may be with its connection: whoever has it on the next link is told that it ended.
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
            assert_eq!(end.will, cluster_proto::link::WillFate::Discard);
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
fn a_leader_that_grants_no_lease_is_left_after_some_heartbeats_not_at_once() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    link.handle_timeout(EdgeMs(0));
    link.handle_connected(EdgeMs(0), Level::NEWEST);
    link.handle_control(EdgeMs(0), welcome(Vec::new()));
    link.resume(Vec::new(), FilterDelta::default(), BTreeMap::new(), Vec::new());
    link.handle_control(EdgeMs(1), LeaderControl::Resumed);
    link.handle_timeout(EdgeMs(500));
    assert!(link.is_live() && !link.may_act(EdgeMs(500)));
    link.handle_timeout(EdgeMs(1_000));
    assert!(link.is_live());
    link.handle_timeout(EdgeMs(1_500));
    assert!(!link.is_live());
}

/// On a machine with too few cores it is late itself, and the answers wait where it did not look.
#[test]
fn an_edge_that_was_kept_from_its_work_listens_before_it_gives_up() {
    let mut link = live_link();
    let first = link.poll_timeout();
    link.handle_timeout(first);
    link.handle_timeout(first + 2_000);
    assert!(link.is_live(), "it has not listened since the first heartbeat");
    link.handle_timeout(first + 2_500);
    link.handle_timeout(first + 3_000);
    assert!(!link.is_live(), "three heartbeats had their time");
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
