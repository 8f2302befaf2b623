//! Tests what happens to a client that is registered while it is connected.

use super::*;

fn with_edge() -> (World, LinkId) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let link = w.link_edge(1);
    (w, link)
}

/// Returns the numbers that the leader has announced, each with the epoch of its binding.
fn announced(sent: &[Sent]) -> Vec<(Epoch, TerminalNo)> {
    let number = |sent: &Sent| match sent {
        Sent::Session(SessionReply { body: SessionReplyBody::Registered(it), .. }) => Some((it.epoch, it.no)),
        _ => None,
    };
    sent.iter().filter_map(number).collect()
}

fn online(w: &mut World) -> TerminalSet {
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Online(reply)));
    answer.try_recv().expect("an answer").expect("all edges have resumed")
}

#[test]
fn a_client_without_a_session_is_numbered_in_place_and_counts_as_online() {
    let (mut w, link) = with_edge();
    let epoch = w.online(link, "tv-1").epoch;
    let no = w.register(&["tv-1"])[0];
    let sent = w.take(link);
    assert_eq!(announced(&sent), [(epoch, no)]);
    assert!(!controls(&sent).iter().any(|frame| matches!(frame, LeaderControl::Unbind { .. })));
    assert_eq!(online(&mut w), TerminalSet::one(no));

    let push = w.push_to(&["tv-1"]);
    w.ask_for_page(link, no, epoch, PushId(0));
    assert_eq!(owed(w.page(link)), Some(vec![push]));
}

#[test]
fn a_client_is_numbered_on_its_link_although_the_hint_is_lost() {
    let (mut w, link) = with_edge();
    let epoch = w.online(link, "tv-1").epoch;
    w.online(link, "tv-2");
    w.commit_unseen(Command::own(registration(&["tv-1"])));
    let no = w.tables.terminal_no(APP, &terminal("tv-1")).expect("a number");
    w.event(Event::RegistrationsUnknown);
    w.pass(TICK_MS);
    assert_eq!(announced(&w.take(link)), [(epoch, no)]);
    assert_eq!(online(&mut w), TerminalSet::one(no));
}

#[test]
fn a_client_whose_edge_has_no_link_is_numbered_when_the_edge_resumes() {
    let (mut w, link) = with_edge();
    let client = w.connect(link, w.bind("tv-1"));
    w.event(Event::LinkClosed(link));
    let no = w.register(&["tv-1"])[0];
    let link = w.relink(1, vec![client.report(PushId(0), false)], Vec::new());
    assert_eq!(announced(&w.take(link)), [(client.bound.epoch, no)]);
    assert_eq!(online(&mut w), TerminalSet::one(no));
}

#[test]
fn a_late_hint_does_not_disconnect_the_next_client_with_a_temporary_number() {
    let (mut w, link) = with_edge();
    let first = w.connect(link, w.persistent("tv-1"));
    let (_, hints) = w.commit_unseen(Command::own(registration(&["tv-1"])));
    let second = w.connect(link, w.persistent("tv-2"));
    assert_ne!(first.no(), second.no());
    w.hint(hints);
    w.run();
    let (terminal, epoch, reason) = (first.id, first.bound.epoch, UnbindReason::Kicked);
    assert!(controls(&w.take(link)).contains(&LeaderControl::Unbind { terminal, app: APP, epoch, reason }));
    assert!(w.leader.roster.is_bound(second.no()));
}

#[test]
fn a_hint_that_is_later_than_the_reuse_of_its_number_unbinds_only_the_registered_client() {
    let (mut w, link) = with_edge();
    let other_link = w.link_edge(2);
    let first = w.connect(link, w.persistent("tv-1"));
    let (_, hints) = w.commit_unseen(Command::own(registration(&["tv-1"])));
    w.apply(CommandBody::PurgePushes { settled_before_ms: 0, limit: 10 });
    let second = w.connect(other_link, w.persistent("tv-2"));
    assert_eq!(first.no(), second.no());
    w.hint(hints);
    w.run();
    assert!(w.leader.roster.is_bound(second.no()));

    let link = w.relink(1, vec![first.report(PushId(0), false)], Vec::new());
    let (terminal, epoch, reason) = (first.id, first.bound.epoch, UnbindReason::TakenOver);
    assert!(controls(&w.take(link)).contains(&LeaderControl::Unbind { terminal, app: APP, epoch, reason }));
    assert!(w.leader.roster.is_bound_at(second.no(), NodeId(2)));
}

#[test]
fn a_late_hint_has_the_edge_resume_although_the_next_holder_of_its_number_has_left() {
    let (mut w, link) = with_edge();
    let other_link = w.link_edge(2);
    let first = w.connect(link, w.persistent("tv-1"));
    let (_, hints) = w.commit_unseen(Command::own(registration(&["tv-1"])));
    w.apply(CommandBody::PurgePushes { settled_before_ms: 0, limit: 10 });
    let second = w.connect(other_link, w.persistent("tv-2"));
    assert_eq!(first.no(), second.no());
    w.unbind(&second, 0);
    w.take(link);
    w.hint(hints);
    w.run();
    assert!(w.take(link).iter().any(|sent| matches!(sent, Sent::Closed)));
}

#[test]
fn a_client_with_a_session_is_disconnected() {
    let (mut w, link) = with_edge();
    let client = w.connect(link, w.persistent("tv-1"));
    w.register(&["tv-1"]);
    let sent = w.take(link);
    let (terminal, epoch, reason) = (client.id, client.bound.epoch, UnbindReason::Kicked);
    assert!(controls(&sent).contains(&LeaderControl::Unbind { terminal, app: APP, epoch, reason }));
    assert!(announced(&sent).is_empty());
    assert!(online(&mut w).is_empty());
}

#[test]
fn a_client_of_an_older_edge_is_disconnected_at_its_registration_or_when_the_edge_resumes() {
    for loses_link in [false, true] {
        let (mut w, _) = with_edge();
        let mut link = w.link_edge_at(2, Level::V0_3);
        let client = w.connect(link, w.bind("tv-1"));
        if loses_link {
            w.event(Event::LinkClosed(link));
            w.commit_unseen(Command::own(registration(&["tv-1"])));
            link = LinkId(link.0 + 50);
            w.hello_at(link, 2, Level::V0_3);
            w.event(Event::Control(link, EdgeControl::Bindings(vec![client.report(PushId(0), false)])));
            w.event(Event::Control(link, EdgeControl::ResumeDone));
        } else {
            w.register(&["tv-1"]);
        }
        let (terminal, epoch, reason) = (client.id, client.bound.epoch, UnbindReason::Kicked);
        assert!(controls(&w.take(link)).contains(&LeaderControl::Unbind {
            terminal,
            app: APP,
            epoch,
            reason
        }));
        assert!(online(&mut w).is_empty());
    }
}

#[test]
fn a_newly_registered_client_keeps_at_most_one_of_two_connections_whichever_edge_is_older_or_resumes_first() {
    for (first_level, second_level) in [(Level::V0_3, Level::NEWEST), (Level::NEWEST, Level::V0_3)] {
        for order in [[0, 1], [1, 0]] {
            let (mut w, _) = with_edge();
            let edges = [(2, first_level), (3, second_level)];
            // The first edge loses its link, so it does not learn of the takeover.
            let clients = edges.map(|(edge, level)| {
                let link = w.link_edge_at(edge, level);
                let client = w.connect(link, w.bind("tv-1"));
                if edge == 2 {
                    w.event(Event::LinkClosed(link));
                }
                client
            });
            w.commit_unseen(Command::own(registration(&["tv-1"])));
            w.change_leader();
            let no = w.tables.terminal_no(APP, &terminal("tv-1")).expect("a number");
            let links = [LinkId(290), LinkId(390)];
            for index in order {
                let (link, (edge, level)) = (links[index], edges[index]);
                w.hello_at(link, edge, level);
                let report = clients[index].report(PushId(0), false);
                w.event(Event::Control(link, EdgeControl::Bindings(vec![report])));
                w.event(Event::Control(link, EdgeControl::ResumeDone));
            }

            let is_closed = [0, 1].map(|index| {
                controls(&w.take(links[index])).iter().any(
                    |frame| matches!(frame, LeaderControl::Unbind { epoch, .. } if *epoch == clients[index].bound.epoch),
                )
            });
            let case = format!("the newer connection at {second_level:?}, resumed in the order {order:?}");
            // An edge of level 8 cannot be sent the number, so the leader closes even the newer connection there.
            let must_reconnect = second_level == Level::V0_3;
            // If the newer connection is closed before the older one is reported, the leader sees no conflict. The
            // older one then stays until the client's next connection takes over.
            let keeps_older = must_reconnect && order == [1, 0];
            assert_eq!(is_closed, [!keeps_older, must_reconnect], "{case}");
            assert_eq!(w.leader.roster.is_bound(no), keeps_older || !must_reconnect, "{case}");
        }
    }
}
