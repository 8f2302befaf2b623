//! Tests when an edge keeps its incarnation, and when it begins a new one.

use super::*;

#[test]
fn an_edge_that_is_refused_asks_again_after_a_pause_and_keeps_its_incarnation() {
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
fn an_incarnation_declared_over_dials_again_only_as_a_new_incarnation() {
    let mut link = live_link();
    link.publish(|seq| publish(seq, 1));
    let over = LeaderControl::Refused { reason: "over".to_owned(), incarnation_over: true };
    link.handle_control(EdgeMs(5), over);
    assert!(matches!(drain(&mut link).last(), Some(EdgeOutput::StartIncarnation { .. })));
    link.handle_timeout(EdgeMs(100_000));
    assert_eq!(dialled(&drain(&mut link)), None);
    link.start_incarnation(EdgeMs(100_000), Incarnation(2));
    link.handle_timeout(EdgeMs(100_000));
    assert!(dialled(&drain(&mut link)).is_some());
    assert_eq!(link.publish(|seq| publish(seq, 1)), Some(1), "a new incarnation counts from 1");
}

#[test]
fn an_edge_begins_a_new_incarnation_if_the_log_has_lost_its_committed_receipts() {
    let mut link = live_link();
    link.receipt(PushId(1), Outcome::Delivered, TerminalNo(1));
    link.flush(EdgeMs(100));
    link.handle_committed(EdgeMs(101), Committed { seq: 1 });
    link.handle_disconnected(EdgeMs(102));
    go_live(&mut link, EdgeMs(3_000), vec![(LaneName::Receipts, 1)]);
    link.handle_disconnected(EdgeMs(3_001));
    link.handle_timeout(EdgeMs(6_000));
    link.handle_connected(EdgeMs(6_000), Level::NEWEST);
    link.handle_control(EdgeMs(6_000), welcome(vec![(LaneName::Receipts, 0)]));
    assert!(matches!(drain(&mut link).last(), Some(EdgeOutput::StartIncarnation { .. })));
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
fn a_new_era_ends_the_incarnation_once_and_elections_do_not() {
    let (mut link, mut at_ms) = (live_link(), 0);
    let mut ends = |term| {
        let LeaderControl::Welcome(welcome) = welcome(Vec::new()) else { unreachable!() };
        link.handle_disconnected(EdgeMs(at_ms));
        at_ms += 2_000;
        link.handle_timeout(EdgeMs(at_ms));
        link.handle_connected(EdgeMs(at_ms), Level::NEWEST);
        let welcome = Welcome { term, ..welcome };
        link.handle_control(EdgeMs(at_ms), LeaderControl::Welcome(welcome));
        let ends = matches!(drain(&mut link).last(), Some(EdgeOutput::StartIncarnation { .. }));
        assert_eq!(link.state() == EdgeState::Resuming, !ends);
        if ends {
            link.start_incarnation(EdgeMs(at_ms), Incarnation(at_ms));
        }
        ends
    };
    let first = Era::of(0).next(LEADER_MS.0);
    let second = first.next(LEADER_MS.0);
    assert!(!ends(5_000));
    assert!(ends(first.first_term() + 1));
    assert!(!ends(first.first_term() + 1));
    assert!(!ends(first.first_term() + 5_000));
    assert!(ends(second.first_term() + 1));
    // The incarnation that has just begun has no state from an earlier era, so it may continue.
    assert!(!ends(second.next(0).first_term()));
}

#[test]
fn an_incarnation_begun_while_the_clock_was_ahead_keeps_no_later_one_out() {
    let mut link = live_link();
    assert_eq!(link.next_incarnation(1_000), Incarnation(1_000));
    link.handle_control(EdgeMs(5), LeaderControl::LifeOver(Incarnation(2_000_000)));
    assert!(matches!(drain(&mut link).last(), Some(EdgeOutput::StartIncarnation { .. })));
    assert_eq!(link.next_incarnation(1_000), Incarnation(2_000_001));
}

fn welcome_back(link: &mut EdgeLink, now_ms: EdgeMs) {
    let LeaderControl::Welcome(welcome) = welcome(Vec::new()) else { unreachable!() };
    link.handle_timeout(now_ms);
    link.handle_connected(now_ms, Level::NEWEST);
    link.handle_control(now_ms, LeaderControl::WelcomeBack(welcome));
}

#[test]
fn a_new_process_does_not_continue_an_incarnation_that_the_leader_already_knows() {
    let mut link = EdgeLink::new(options(), EdgeMs(0));
    welcome_back(&mut link, EdgeMs(0));
    assert!(matches!(drain(&mut link).last(), Some(EdgeOutput::StartIncarnation { .. })));
    let next = link.next_incarnation(1);
    assert_eq!(next, Incarnation(2));
    link.start_incarnation(EdgeMs(1), next);
    welcome_back(&mut link, EdgeMs(1));
    assert_eq!(link.state(), EdgeState::Resuming, "only its own Welcome can have been lost");
}

#[test]
fn an_edge_that_is_welcomed_back_keeps_its_incarnation() {
    let mut link = live_link();
    link.handle_disconnected(EdgeMs(1));
    welcome_back(&mut link, EdgeMs(3_000));
    assert_eq!(link.state(), EdgeState::Resuming);
}
