//! Tests what the leader does between the steps of a resume.

use super::*;

const LINK: LinkId = LinkId(777);

/// Reports these terminals of edge 1, and leaves the steps to the caller. Each step restores one terminal.
fn begin_resume(w: &mut World, clients: &[&Client]) {
    w.leader.set_resume_step(1);
    w.hello(LINK, 1);
    let reports = clients.iter().map(|client| client.report(PushId(0), true)).collect();
    w.event(Event::Control(LINK, EdgeControl::Bindings(reports)));
    w.take(LINK);
    w.leader.handle(w.now, Event::Control(LINK, EdgeControl::ResumeDone));
}

/// Runs the remaining steps of the resume, and returns the terminals that are told to pull.
fn finish_resume(w: &mut World) -> TerminalSet {
    while w.leader.restore(w.now) {}
    w.run();
    let sent = w.take(LINK);
    assert!(controls(&sent).contains(&LeaderControl::Resumed));
    assert!(deliveries(&sent).is_empty());
    let behind = |sent| if let Sent::Deliver(Deliver::Behind(set)) = sent { Some(set) } else { None };
    sent.into_iter().find_map(behind).unwrap_or_default()
}

/// Sends a Bind, without running the remaining steps of any resume.
fn bind_between_steps(w: &mut World, link: LinkId, id: &str) {
    let body = SessionRequestBody::Bind(w.bind(id));
    w.leader.handle(w.now, Event::Session(link, SessionRequest { request: 1, body }));
    w.run();
}

#[test]
fn after_a_leader_change_only_the_terminals_that_are_owed_something_pull() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2"]);
    let a = w.link_edge(1);
    let [owed_one, idle] = ["tv-1", "tv-2"].map(|id| w.connect(a, w.bind(id)));
    let (held, lost) = (w.push_to(&["tv-1"]), w.push_to(&["tv-1"]));
    w.change_leader();
    begin_resume(&mut w, &[&owed_one, &idle]);
    assert_eq!(finish_resume(&mut w), TerminalSet::one(owed_one.no()));
    w.push_to(&["tv-2"]);
    assert_eq!(deliveries(&w.take(LINK))[0].targets, TerminalSet::one(idle.no()));
    assert_eq!(owed(Some(w.pull(LINK, owed_one.no(), owed_one.bound.epoch, held))), Some(vec![lost]));
}

#[test]
fn other_edges_are_served_between_two_steps_and_a_restored_terminal_pulls_what_it_has_missed() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2", "tv-3", "tv-4", "tv-5"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let [restored, unrestored, idle] = ["tv-1", "tv-2", "tv-3"].map(|id| w.connect(a, w.bind(id)));
    let other = w.connect(b, w.bind("tv-4"));
    w.change_leader();
    let b = w.relink(2, vec![other.report(PushId(0), true)], Vec::new());
    begin_resume(&mut w, &[&restored, &unrestored, &idle]);
    assert!(w.leader.restore(w.now));

    w.push_to(&["tv-1", "tv-2", "tv-4"]);
    assert_eq!(deliveries(&w.take(b))[0].targets, TerminalSet::one(other.no()));
    bind_between_steps(&mut w, b, "tv-5");
    assert!(w.bound(b).is_some());
    assert_eq!(finish_resume(&mut w), TerminalSet::from_iter([restored.no(), unrestored.no()]));
    let page = w.pull(LINK, restored.no(), restored.bound.epoch, PushId(0));
    assert_eq!(page.pushes.iter().map(|push| push.dup).collect::<Vec<_>>(), [false]);
}

#[test]
fn a_bind_for_a_terminal_that_is_not_restored_yet_waits_and_then_takes_it_over() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2"]);
    let (a, _) = (w.link_edge(1), w.link_edge(2));
    let [first, second] = ["tv-1", "tv-2"].map(|id| w.connect(a, w.bind(id)));
    w.change_leader();
    let b = w.relink(2, Vec::new(), Vec::new());
    begin_resume(&mut w, &[&first, &second]);
    assert!(w.leader.restore(w.now));
    bind_between_steps(&mut w, b, "tv-2");
    finish_resume(&mut w);
    w.pass(TICK_MS);
    assert!(w.bound(b).is_none(), "the old connection is still open");
    assert!(controls(&w.take(LINK)).iter().any(|frame| matches!(frame, LeaderControl::Unbind { .. })));
    w.unbound(&Client { link: LINK, ..second }, 0, Vec::new());
    assert!(w.bound(b).is_some());
}

#[test]
fn a_terminal_stays_online_while_its_edge_is_restored_and_ends_with_the_last_step_unless_it_is_reported() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2", "tv-3"]);
    let a = w.link_edge(1);
    let [first, second, gone, _anonymous] =
        ["tv-1", "tv-2", "tv-3", "guest"].map(|id| w.connect(a, w.bind(id)));
    begin_resume(&mut w, &[&first, &second]);
    assert!(w.leader.restore(w.now));
    let push = w.push(terminals(&["tv-2"]), Qos::AtMostOnce);
    assert!(w.state_has(push, State::Pending, second.no()));
    assert_eq!(w.leader.roster.presence().at(NodeId(1)), 4);
    finish_resume(&mut w);
    assert_eq!((w.leader.roster.presence().at(NodeId(1)), w.leader.roster.len_at(NodeId(1))), (2, 2));
    assert!(!w.leader.roster.is_bound(gone.no()));
}

#[test]
fn a_small_edge_does_not_wait_for_a_large_one_and_a_closed_link_ends_its_resume() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2"]);
    let (a, _) = (w.link_edge(1), w.link_edge(2));
    let [first, second] = ["tv-1", "tv-2"].map(|id| w.connect(a, w.bind(id)));
    w.change_leader();
    w.hello(LinkId(778), 2);
    begin_resume(&mut w, &[&first, &second]);
    w.leader.handle(w.now, Event::Control(LinkId(778), EdgeControl::ResumeDone));
    assert!(w.leader.restore(w.now));
    assert!(w.leader.roster.edges.get(NodeId(2)).is_some_and(|edge| edge.is_live()));
    w.leader.handle(w.now, Event::LinkClosed(LINK));
    assert!(!w.leader.restore(w.now));
    assert!(!w.leader.roster.edges.all_have_reported());
}

#[test]
fn a_push_in_flight_to_a_connection_that_a_step_refuses_ends_as_sent_without_the_last_step() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("tv-1"));
    let push = w.push_to(&["tv-1"]);
    w.apply(CommandBody::Revoke { app: APP, terminal: Some(terminal("tv-1")), issued_until: 1 });
    w.hello(LINK, 1);
    let report = BindingReport { credential_issued_at: 1, ..client.report(push, true) };
    w.event(Event::Control(LINK, EdgeControl::Bindings(vec![report])));
    w.leader.handle(w.now, Event::Control(LINK, EdgeControl::ResumeDone));
    assert!(w.leader.restore(w.now));
    w.run();
    assert!(!w.leader.roster.is_bound(client.no()));
    w.apply(CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(client.no()) });
    assert!(w.state_has(push, State::Sent, client.no()));
}

#[test]
fn a_terminal_that_is_live_at_the_raise_to_level_9_gets_no_push_until_it_is_recorded_as_connected() {
    for changes_leader in [false, true] {
        let mut w = World::new();
        w.register(&["tv-1"]);
        let mut link = w.link_edge(1);
        let client = w.connect(link, w.bind("tv-1"));
        w.commits = false;
        w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
        if changes_leader {
            w.held.clear();
            w.change_leader();
            link = w.relink(1, vec![client.report(PushId(0), true)], Vec::new());
        }
        w.push_to(&["tv-1"]);
        assert!(deliveries(&w.take(link)).is_empty());

        while !w.held.is_empty() {
            w.commit_held();
        }
        assert!(w.tables.connected().contains(client.no()));
        assert_eq!(deliveries(&w.take(link)).len(), 1);
    }
}
