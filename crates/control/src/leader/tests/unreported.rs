//! Tests that a push ends as sent if it may have been written to a connection, even if the edge never reports that.

use super::*;

/// Returns a world in which a push is in flight to `tv-1` on edge 1, and pending for `tv-2`, which is
/// offline.
fn in_flight() -> (World, LinkId, PushId, Vec<TerminalNo>) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    let nos = w.register(&["tv-1", "tv-2"]);
    let link = w.link_edge(1);
    w.online(link, "tv-1");
    let push = w.push_to(&["tv-1", "tv-2"]);
    (w, link, push, nos)
}

/// Recalls the push with an empty in-flight set, so that only the tables can show who may have it.
fn assert_sent_only_to_the_first(w: &mut World, push: PushId, nos: &[TerminalNo]) {
    w.apply(CommandBody::CancelPush { app: APP, push, in_flight: TerminalSet::new() });
    assert!(w.state_has(push, State::Sent, nos[0]) && w.state_has(push, State::Cancelled, nos[1]));
}

#[test]
fn a_push_that_an_edge_reports_as_unacknowledged_stays_pending_and_ends_as_sent() {
    let (mut w, link, push, nos) = in_flight();
    w.answer(link, push, nos[0], Outcome::Unacknowledged);
    assert!(w.state_has(push, State::Pending, nos[0]));
    assert_sent_only_to_the_first(&mut w, push, &nos);
}

#[test]
fn the_pushes_in_flight_at_an_edge_that_is_declared_dead_end_as_sent() {
    let (mut w, link, push, nos) = in_flight();
    w.event(Event::LinkClosed(link));
    w.pass(EDGE_LOST_MS + 1);
    assert_sent_only_to_the_first(&mut w, push, &nos);
}

#[test]
fn a_lost_edge_counts_for_each_terminal_only_what_it_was_handed() {
    let (mut w, link, push, nos) = in_flight();
    let later = w.push_to(&["tv-2"]);
    w.bind_request(link, "tv-2", 0);
    let epoch = w.bound(link).expect("bound").epoch;
    w.ask_for_page(link, nos[1], epoch, push);
    assert!(w.leader.handed.holds(later, nos[1]));
    w.event(Event::LinkClosed(link));
    w.pass(EDGE_LOST_MS + 1);
    assert_sent_only_to_the_first(&mut w, push, &nos);
}

#[test]
fn a_push_ends_as_sent_if_its_terminal_has_left_an_unreachable_edge() {
    let (mut w, link, push, nos) = in_flight();
    let other = w.link_edge(2);
    w.event(Event::LinkClosed(link));
    w.online(other, "tv-1");
    assert_sent_only_to_the_first(&mut w, push, &nos);
}

#[test]
fn a_push_ends_as_sent_if_a_takeover_has_stopped_waiting_for_its_edge() {
    let (mut w, _, push, nos) = in_flight();
    let other = w.link_edge(2);
    w.request(other, SessionRequestBody::Bind(w.bind("tv-1")));
    for _ in 0..=2_000 / TICK_MS {
        w.leader.restart_silence_timers(w.now);
        w.pass(TICK_MS);
    }
    assert!(w.bound(other).is_some());
    assert_sent_only_to_the_first(&mut w, push, &nos);
}

#[test]
fn a_credential_that_is_newer_than_the_log_is_admitted_only_through_the_log() {
    let (mut w, link, ..) = in_flight();
    w.commits = false;
    let credential_issued_at = w.now.log_ms / 1_000 + 1;
    w.request(link, SessionRequestBody::Bind(Bind { credential_issued_at, ..w.bind("tv-2") }));
    assert!(w.bound(link).is_none(), "a deposed leader would hand it the previous user's push");
    w.commit_held();
    assert!(w.bound(link).is_some());
}

#[test]
fn a_terminal_gets_no_page_until_it_is_recorded_as_connected() {
    let (mut w, link, push, nos) = in_flight();
    w.commits = false;
    w.request(link, SessionRequestBody::Bind(w.bind("tv-2")));
    let epoch = w.bound(link).expect("CONNACK does not wait").epoch;
    w.ask_for_page(link, nos[1], epoch, PushId(0));
    assert!(w.take(link).is_empty());
    w.commit_held();
    assert!(matches!(&w.take(link)[..], [Sent::Deliver(Deliver::OwedMany(_))]));
    assert!(w.leader.handed.holds(push, nos[1]));
}

#[test]
fn a_push_ends_as_sent_if_its_edge_is_lost_together_with_the_leader() {
    let (mut w, _, push, nos) = in_flight();
    w.change_leader();
    // The edge comes back as a new incarnation.
    w.hello_of(LinkId(7), 1, 2, 1_000);
    assert_sent_only_to_the_first(&mut w, push, &nos);
    assert!(w.tables.connected().is_empty());
}

#[test]
fn an_edge_is_not_declared_dead_before_its_losses_are_logged() {
    let (mut w, link, ..) = in_flight();
    w.event(Event::LinkClosed(link));
    w.commits = false;
    w.pass(EDGE_LOST_MS + 1);
    let is_end = |(_, it): &(Token, Command)| matches!(it.body, CommandBody::EdgeEnded { .. });
    assert!(!w.held.iter().any(is_end));
    let loss = w.held.iter().position(|(_, it)| matches!(it.body, CommandBody::RecordReceipts { .. }));
    w.held.swap(0, loss.expect("the loss is proposed"));
    w.commit_held();
    assert!(w.held.iter().any(is_end));
}
