//! Tests edges that link, resume and are lost.

use super::*;

fn heartbeat(nonce: u64) -> EdgeControl {
    EdgeControl::Heartbeat { nonce, stats: Stats::default() }
}

#[test]
fn the_online_terminals_are_known_once_every_edge_has_reported_to_this_leader() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2", "tv-3"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let first = w.connect(a, w.bind("tv-1"));
    w.online(b, "tv-2");
    let both = TerminalSet::from_iter([nos[0], nos[1]]);
    assert_eq!(online(&mut w), Some(both.clone()));
    w.event(Event::LinkClosed(b));
    assert_eq!(online(&mut w), Some(both), "as far as anybody knows");
    w.change_leader();
    w.relink(1, vec![first.report(PushId(0), false)], Vec::new());
    assert_eq!(online(&mut w), None, "the other may hold any terminal");
    w.relink(2, Vec::new(), Vec::new());
    assert_eq!(online(&mut w), Some(TerminalSet::one(nos[0])));
}

fn online(w: &mut World) -> Option<TerminalSet> {
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Online(reply)));
    answer.try_recv().expect("answered at once")
}

#[test]
fn a_push_in_flight_to_a_lost_edge_stays_owed() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    w.online(a, "tv-1");
    let push = w.push_to(&["tv-1"]);
    w.event(Event::LinkClosed(a));
    w.bind_request(b, "tv-1", 0);
    let bound = w.bound(b).expect("an edge without a link is not waited for");
    let page = w.pull(b, nos[0], bound.epoch, PushId(0));
    assert_eq!(page.pushes.iter().map(|p| (p.push, p.dup)).collect::<Vec<_>>(), [(push, true)]);
}

#[test]
fn heartbeats_are_answered_only_while_leadership_is_confirmed() {
    let mut w = World::new();
    let a = w.link_edge(1);
    w.take(a);
    w.event(Event::Control(a, heartbeat(0)));
    assert!(w.take(a).is_empty(), "nothing says yet that it leads");
    let now = w.now.mono_ms;
    w.event(Event::Confirmed(now));
    w.event(Event::Control(a, heartbeat(1)));
    assert_eq!(w.take(a).len(), 1);
    w.pass(CONFIRMED_WITHIN_MS + 1);
    w.event(Event::Control(a, heartbeat(2)));
    assert!(w.take(a).is_empty());
    let now = w.now.mono_ms;
    w.event(Event::Confirmed(now));
    w.event(Event::Control(a, heartbeat(3)));
    assert_eq!(w.take(a).len(), 1);
}

#[test]
fn of_two_edges_with_one_terminal_the_one_that_lost_it_is_told_whoever_resumes_first() {
    for old_first in [true, false] {
        let mut w = World::new();
        w.register(&["tv-1"]);
        let (a, b) = (w.link_edge(1), w.link_edge(2));
        let old = w.connect(a, w.bind("tv-1"));
        w.bind_request(b, "tv-1", 0);
        w.pass(2_500);
        let bound = w.bound(b).expect("the old edge does not answer");
        let new = Client { link: b, bound, ..old.clone() };
        w.change_leader();
        let (mut first, mut second) = ((1, &old), (2, &new));
        if !old_first {
            std::mem::swap(&mut first, &mut second);
        }
        let links = [first, second]
            .map(|(edge, client)| (edge, w.relink(edge, vec![client.report(PushId(0), false)], Vec::new())));
        let told = |w: &mut World, edge: u64| {
            let link = links.iter().find(|(of, _)| *of == edge).expect("linked").1;
            let sent = controls(&w.take(link));
            sent.iter().filter(|frame| matches!(frame, LeaderControl::Unbind { .. })).count()
        };
        assert_eq!((told(&mut w, 1), told(&mut w, 2)), (1, 0), "old first: {old_first}");
    }
}

#[test]
fn edges_resume_when_hints_of_credentials_were_lost() {
    let mut w = World::new();
    let a = w.link_edge(1);
    w.take(a);
    w.event(Event::CredentialsUnknown);
    assert!(matches!(w.take(a)[..], [Sent::Closed]));
}

#[test]
fn an_edge_that_says_nothing_is_unlinked_and_then_ended_without_waiting_for_its_connection() {
    let mut w = World::new();
    let (silent, alive) = (w.link_edge(1), w.link_edge(2));
    w.take(silent);
    let live = |w: &mut World| w.leader.roster.edges.iter().map(|(node, _)| node).collect::<Vec<_>>();
    let began = w.now.mono_ms;
    while live(&mut w).len() == 2 {
        w.pass(TICK_MS);
        w.event(Event::Control(alive, heartbeat(1)));
        let silent_ms = w.now.mono_ms - began;
        assert_eq!(
            w.leader.roster.edges.node_of(silent).is_some(),
            silent_ms < EDGE_SILENT_MS,
            "after {silent_ms} ms"
        );
        assert!(silent_ms <= EDGE_LOST_MS, "not ended");
    }
    assert_eq!((live(&mut w), w.now.mono_ms - began), (vec![NodeId(2)], EDGE_LOST_MS));
    assert!(matches!(w.take(silent)[..], [.., Sent::Closed]));
}

#[test]
fn a_leader_that_is_cut_off_ends_no_edge_and_waits_for_all_when_a_majority_is_back() {
    let mut w = World::new();
    let a = w.link_edge(1);
    w.leader.set_quorum_lost(true);
    w.event(Event::LinkClosed(a));
    (0..300).for_each(|_| w.pass(TICK_MS));
    w.leader.set_quorum_lost(false);
    let back = w.now.mono_ms;
    while w.leader.roster.edges.get(NodeId(1)).is_some() {
        w.pass(TICK_MS);
    }
    assert_eq!(w.now.mono_ms - back, RESUME_GRACE_MS);
}

#[test]
fn an_edge_is_not_silent_while_its_heartbeats_may_wait_behind_queued_frames() {
    let mut w = World::new();
    let link = w.link_edge(1);
    for _ in 0..2 * EDGE_SILENT_MS / TICK_MS {
        w.leader.restart_silence_timers(w.now);
        w.pass(TICK_MS);
    }
    assert!(w.leader.roster.edges.node_of(link).is_some());
    (0..EDGE_SILENT_MS / TICK_MS).for_each(|_| w.pass(TICK_MS));
    assert!(w.leader.roster.edges.node_of(link).is_none());
}

#[test]
fn a_stalled_leader_restarts_the_silence_timers() {
    let mut w = World::new();
    let a = w.link_edge(1);
    w.pass(10_000);
    assert!(w.leader.roster.edges.node_of(a).is_some());
    (0..9).for_each(|_| w.pass(TICK_MS));
    assert!(w.leader.roster.edges.node_of(a).is_some(), "heard of late, not silent");
    w.pass(TICK_MS);
    assert!(w.leader.roster.edges.node_of(a).is_none());
}

#[test]
fn the_level_is_sent_only_to_edges_that_support_it() {
    let mut w = World::new();
    let (old, new) = (w.link_edge_at(1, Level::V0_1), w.link_edge(2));
    let levels = |sent: Vec<Sent>| -> Vec<_> {
        let level =
            |sent| if let Sent::Control(LeaderControl::Level(level)) = sent { Some(level) } else { None };
        sent.into_iter().filter_map(level).collect()
    };
    assert_eq!((levels(w.take(old)), levels(w.take(new))), (vec![], vec![Level::V0_1]));
    w.apply(CommandBody::Raise { level: Level::V0_2, settings: ClusterSettings::default() });
    w.run();
    assert_eq!((levels(w.take(old)), levels(w.take(new))), (vec![], vec![Level::V0_2]));
}

#[test]
fn an_edge_whose_incarnation_is_too_low_is_told_its_last_one() {
    let mut w = World::new();
    let ahead = Incarnation(2_000_000);
    w.apply(CommandBody::EdgeStarted { edge: NodeId(1), incarnation: ahead });
    w.apply(CommandBody::EdgeEnded { edge: NodeId(1), incarnation: ahead });
    let link = LinkId(777);
    w.hello(link, 1);
    w.run();
    let told = |sent: &Sent| matches!(sent, Sent::Control(LeaderControl::LifeOver(last)) if *last == ahead);
    assert!(w.take(link).iter().any(told));
}

#[test]
fn an_edge_of_level_9_is_told_that_its_incarnation_had_started_before() {
    let mut w = World::new();
    let mut is_welcomed_back = |link, level| {
        w.hello_at(LinkId(link), 1, level);
        w.run();
        w.take(LinkId(link)).iter().any(|sent| matches!(sent, Sent::Control(LeaderControl::WelcomeBack(_))))
    };
    assert!(!is_welcomed_back(101, Level::V0_4));
    assert!(is_welcomed_back(102, Level::V0_4));
    assert!(!is_welcomed_back(103, Level::V0_3));
}

#[test]
fn connection_counts_are_incomplete_after_a_failover_until_every_edge_is_steady() {
    fn is_complete(w: &mut World) -> bool {
        let (reply, mut load) = oneshot::channel();
        w.event(Event::Ask(Question::Load(reply)));
        load.try_recv().expect("a response").has_all_bindings
    }
    let mut w = World::new();
    w.link_edge(1);
    w.change_leader();
    assert!(!is_complete(&mut w));
    w.relink(1, Vec::new(), Vec::new());
    assert!(!is_complete(&mut w));
    w.now.mono_ms += RESUME_GRACE_MS;
    assert!(is_complete(&mut w));
}

#[test]
fn a_clean_session_needs_a_commit_once_the_leaders_lease_has_ended() {
    let mut w = World::new();
    let link = w.link_edge(1);
    w.leader.set_lease(w.now.mono_ms + 400);
    w.commits = false;
    w.bind_request(link, "tv-1", 0);
    assert!(w.bound(link).is_some());
    // The lease ends without a tick in between, as after a pause of the process.
    w.now.mono_ms += 400;
    w.bind_request(link, "tv-2", 0);
    assert!(w.bound(link).is_none(), "a successor may have revoked the credential");
    while !w.held.is_empty() {
        w.commit_held();
    }
    assert!(w.bound(link).is_some());
}
