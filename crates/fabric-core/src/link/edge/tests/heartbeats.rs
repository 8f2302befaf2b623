//! Tests heartbeats and the lease that they renew.

use super::*;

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
    assert_eq!(link.cluster_stats(), Some(cluster));
    let unknown = LeaderControl::HeartbeatAck { nonce, now_ms: LEADER_MS + 500, cluster: Stats::UNKNOWN };
    link.handle_control(EdgeMs(500), unknown);
    assert_eq!(link.cluster_stats(), Some(cluster), "a new leader has no totals yet");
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

/// On an overloaded machine the edge itself runs late, and heartbeat responses may be waiting unread.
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
