//! Tests two edge processes with the same node id.

use super::*;

const FIRST: LinkId = LinkId(701);
const SECOND: LinkId = LinkId(702);

/// Returns a world where edge 7 is live on port 1 with a terminal, and a duplicate has sent `Hello` from port 2.
fn with_a_duplicate() -> (World, Client) {
    let mut w = World::new();
    w.register(&["tv-1"]);
    w.hello_of(FIRST, 7, 100, 1);
    w.event(Event::Control(FIRST, EdgeControl::ResumeDone));
    let client = w.connect(FIRST, w.bind("tv-1"));
    w.take(FIRST);
    w.hello_of(SECOND, 7, 200, 2);
    w.event(Event::Control(SECOND, EdgeControl::Version("0.2.0".to_owned())));
    assert!(
        w.take(FIRST).is_empty() && w.take(SECOND).is_empty(),
        "it is not known yet whether the first answers"
    );
    (w, client)
}

fn heartbeat() -> EdgeControl {
    EdgeControl::Heartbeat { nonce: 1, stats: Stats::default() }
}

fn refusals(sent: &[Sent]) -> Vec<(String, bool)> {
    let refusal = |frame| match frame {
        LeaderControl::Refused { reason, incarnation_over } => Some((reason, incarnation_over)),
        _ => None,
    };
    controls(sent).into_iter().filter_map(refusal).collect()
}

fn is_greeted(sent: &[Sent]) -> bool {
    controls(sent)
        .iter()
        .any(|frame| matches!(frame, LeaderControl::Welcome(_) | LeaderControl::WelcomeBack(_)))
}

#[test]
fn a_second_process_is_refused_while_the_first_answers_and_its_terminals_stay() {
    let (mut w, client) = with_a_duplicate();
    w.event(Event::Control(FIRST, heartbeat()));
    let sent = w.take(SECOND);
    let refusals = refusals(&sent);
    let [(reason, false)] = &refusals[..] else { panic!("{sent:?}") };
    assert!(
        reason.contains("node 7") && reason.contains("10.0.0.7:1") && reason.contains("node.id"),
        "{reason}"
    );
    assert!(matches!(sent.last(), Some(Sent::Closed)));
    assert!(w.take(FIRST).iter().all(|sent| !matches!(sent, Sent::Closed)));
    let push = w.push_to(&["tv-1"]);
    assert_eq!(deliveries(&w.take(client.link))[0].push, push);
}

#[test]
fn a_second_process_takes_the_place_of_one_that_is_silent_or_gone() {
    let (mut silent, _) = with_a_duplicate();
    while !is_greeted(&silent.take(SECOND)) {
        silent.pass(TICK_MS);
    }
    assert_eq!(silent.now.mono_ms, 1_000 + EDGE_SILENT_MS);
    let edge = silent.leader.roster.edges.get(NodeId(7)).expect("an edge");
    assert_eq!((edge.link, edge.version.as_deref()), (Some(SECOND), Some("0.2.0")));
    let (mut gone, _) = with_a_duplicate();
    gone.event(Event::LinkClosed(FIRST));
    assert!(is_greeted(&gone.take(SECOND)));
}

#[test]
fn a_process_that_was_restarted_is_greeted_at_once() {
    let mut w = World::new();
    w.hello_of(FIRST, 7, 100, 1);
    w.event(Event::Control(FIRST, EdgeControl::ResumeDone));
    w.hello_of(SECOND, 7, 200, 1);
    assert!(is_greeted(&w.take(SECOND)), "from the same port: the first has ended");
    w.event(Event::Control(SECOND, EdgeControl::ResumeDone));
    w.event(Event::Control(SECOND, EdgeControl::Draining));
    let elsewhere = LinkId(703);
    w.hello_of(elsewhere, 7, 300, 3);
    assert!(is_greeted(&w.take(elsewhere)), "the one before is leaving");
}

#[test]
fn a_process_whose_place_was_taken_while_it_was_away_gives_up_its_terminals() {
    let (mut w, _) = with_a_duplicate();
    w.event(Event::LinkClosed(FIRST));
    let again = LinkId(704);
    w.hello_of(again, 7, 100, 1);
    w.event(Event::Control(SECOND, heartbeat()));
    assert!(matches!(refusals(&w.take(again))[..], [(_, true)]));
}

#[test]
fn only_the_newest_duplicate_process_waits() {
    let (mut w, _) = with_a_duplicate();
    let third = LinkId(703);
    w.hello_of(third, 7, 300, 3);
    assert!(matches!(w.take(SECOND)[..], [Sent::Closed]));
    w.event(Event::LinkClosed(third));
    w.event(Event::LinkClosed(FIRST));
    assert!(w.take(third).is_empty(), "it has gone, too");
}
