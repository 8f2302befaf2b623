//! Tests what becomes of the pushes that a member holds when its connection ends, at level 9.

use super::*;

/// Returns a share with one member on each of two edges. The first has been given the push.
fn assigned(is_persistent: bool, qos: Qos) -> (World, TerminalNo, PushId, Client, Client) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let binds = match is_persistent {
        true => vec![(a, w.persistent("m-1")), (b, w.persistent("m-2"))],
        false => vec![(a, w.bind("m-1")), (b, w.bind("m-2"))],
    };
    let (share, mut clients) = members(&mut w, binds, qos);
    let message = published("news", qos);
    w.apply(CommandBody::AcceptPush(AcceptPush { message, ttl_ms: 60_000, ..accept(Audience::Topic, qos) }));
    let push = w.tables.applied().last_push;
    assert_eq!(w.leader.shares.holder(share, push), Some(clients[0].no()));
    (w, share, push, clients.remove(0), clients.remove(0))
}

/// Lets time pass while these links stay open.
fn pass_seconds(w: &mut World, seconds: u64, links: &[LinkId]) {
    for nonce in 0..seconds {
        for link in links {
            w.event(Event::Control(*link, EdgeControl::Heartbeat { nonce, stats: Stats::default() }));
        }
        w.pass(1_000);
    }
}

#[test]
fn a_push_that_is_recalled_before_a_deleted_members_edge_has_reported_is_sent() {
    let (mut w, share, push, first, _) = assigned(false, Qos::AtLeastOnce);
    w.event(Event::Deleted(APP, vec![(first.no(), terminal("m-1"))]));
    w.event(Event::Ask(Question::Cancel(APP, push, None, oneshot::channel().0)));
    assert!(w.state_has(push, State::Sent, share));
}

#[test]
fn a_persistent_member_with_qos_2_is_replaced_only_after_its_linked_edge_has_reported_the_end() {
    let (mut w, share, push, first, second) = assigned(true, Qos::ExactlyOnce);
    w.request(second.link, SessionRequestBody::Bind(w.persistent("m-1")));
    pass_seconds(&mut w, 5, &[first.link, second.link]);
    assert!(w.bound(second.link).is_none());
    assert_eq!(w.leader.shares.holder(share, push), Some(first.no()));
    w.unbind(&first, 60);
    assert!(w.bound(second.link).is_some());
}

#[test]
fn an_edge_that_resumes_during_a_takeover_closes_the_old_connection_before_it_is_live() {
    let (mut w, _, _, first, second) = assigned(true, Qos::ExactlyOnce);
    w.event(Event::LinkClosed(first.link));
    w.commits = false;
    w.request(second.link, SessionRequestBody::Bind(w.persistent("m-1")));
    while !w.leader.binds.is_opening(&(APP, terminal("m-1"))) {
        w.commit_held();
    }
    let link = w.relink(1, vec![first.report(PushId(0), true)], Vec::new());
    let (terminal, epoch, reason) = (first.id, first.bound.epoch, UnbindReason::TakenOver);
    let frames = controls(&w.take(link));
    let mut before = frames.iter().take_while(|frame| **frame != LeaderControl::Resumed);
    let order = LeaderControl::Unbind { terminal, app: APP, epoch, reason };
    assert!(before.any(|frame| *frame == order));
}

#[test]
fn a_qos_2_push_that_was_on_its_way_to_a_member_goes_to_another_at_the_unbind() {
    let (mut w, share, push, first, second) = assigned(false, Qos::ExactlyOnce);
    w.unbind(&first, 0);
    assert_eq!(given(&mut w, &second), [(push, true)]);
    pass_seconds(&mut w, 1, &[first.link, second.link]);
    w.give_back(first.link, push, share);
    assert!(w.state_has(push, State::Pending, share));
    assert_eq!(w.leader.shares.holder(share, push), Some(second.no()));
}

/// Resumes the first edge without its member, and with an uncommitted receipt for the push.
fn resume_with_receipt(w: &mut World, push: PushId, share: TerminalNo) -> LinkId {
    let link = LinkId(177);
    w.hello(link, 1);
    w.event(Event::Control(link, EdgeControl::InFlight(vec![(push, TerminalSet::one(share))])));
    w.event(Event::Control(link, EdgeControl::ResumeDone));
    link
}

#[test]
fn a_qos_2_push_with_a_reported_receipt_goes_to_nobody_else_even_if_that_never_comes() {
    let (mut w, share, push, first, second) = assigned(false, Qos::ExactlyOnce);
    w.event(Event::LinkClosed(first.link));
    let link = resume_with_receipt(&mut w, push, share);
    pass_seconds(&mut w, 12, &[link, second.link]);
    assert!(w.state_has(push, State::Pending, share));
    w.event(Event::LinkClosed(link));
    pass_seconds(&mut w, EDGE_LOST_MS / 1_000 + 2, &[second.link]);
    assert!(w.state_has(push, State::Sent, share));
    assert_eq!(given(&mut w, &second), []);
}

#[test]
fn a_qos_2_push_that_a_persistent_member_has_not_begun_goes_to_another_if_its_receipt_is_lost() {
    for has_new_leader in [false, true] {
        let (mut w, share, push, first, mut second) = assigned(true, Qos::ExactlyOnce);
        w.event(Event::LinkClosed(first.link));
        if has_new_leader {
            w.change_leader();
            second.link = w.relink(2, vec![second.report(PushId(0), true)], Vec::new());
        }
        let link = resume_with_receipt(&mut w, push, share);
        assert_eq!(given(&mut w, &second), []);
        w.event(Event::LinkClosed(link));
        pass_seconds(&mut w, EDGE_LOST_MS / 1_000 + 2, &[second.link]);
        assert!(w.state_has(push, State::Pending, share));
        assert_eq!(given(&mut w, &second), [(push, true)]);
    }
}

#[test]
fn a_reported_receipt_that_leaves_a_qos_1_push_unacknowledged_returns_it() {
    let (mut w, share, push, first, second) = assigned(false, Qos::AtLeastOnce);
    w.event(Event::LinkClosed(first.link));
    let link = resume_with_receipt(&mut w, push, share);
    assert_eq!(given(&mut w, &second), []);
    w.answer(link, push, share, Outcome::Unacknowledged);
    w.pass(TICK_MS);
    assert_eq!(given(&mut w, &second), [(push, true)]);
}

#[test]
fn a_qos_2_push_of_a_member_that_is_not_restored_waits_for_its_receipt() {
    for has_new_leader in [false, true] {
        let (mut w, share, push, first, mut second) = assigned(false, Qos::ExactlyOnce);
        w.event(Event::LinkClosed(first.link));
        w.commit_unseen(Command::own(registration(&["m-1"])));
        if has_new_leader {
            w.change_leader();
            second.link = w.relink(2, vec![second.report(PushId(0), true)], Vec::new());
        }
        let held = SharedInFlight { push, share, member: first.no() };
        let link = w.relink(1, vec![first.report(PushId(0), true)], vec![held]);
        assert!(!w.leader.roster.is_bound(first.no()));
        assert_eq!(given(&mut w, &second), []);
        w.answer(link, push, share, Outcome::NotWritten);
        assert_eq!(given(&mut w, &second), [(push, true)]);
    }
}

#[test]
fn a_qos_2_push_waits_for_its_receipt_when_a_later_resume_reports_a_newer_connection_of_its_member() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    for id in ["tv-1", "m-1", "m-2"] {
        w.register(&[id]);
    }
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let binds = vec![(a, w.bind("m-1")), (b, w.bind("m-2"))];
    let (share, mut clients) = members(&mut w, binds, Qos::ExactlyOnce);
    let (first, mut second) = (clients.remove(0), clients.remove(0));
    let push = w.push_news(Qos::ExactlyOnce);
    assert_eq!(given(&mut w, &first), [(push, false)]);

    // The member reconnects under a leader that its first edge never reaches.
    w.change_leader();
    let b = w.relink(2, vec![second.report(PushId(0), true)], Vec::new());
    w.bind_request(b, "m-1", 0);
    let newer = Client { link: b, id: first.id.clone(), bound: w.bound(b).expect("bound"), ..first };

    w.change_leader();
    let held = SharedInFlight { push, share, member: first.no() };
    let a = w.relink(1, vec![first.report(PushId(0), true)], vec![held]);
    assert_eq!(w.leader.shares.holder(share, push), Some(first.no()));
    let reports = vec![newer.report(PushId(0), false), second.report(PushId(0), true)];
    second.link = w.relink(2, reports, Vec::new());
    assert_eq!(given(&mut w, &second), []);
    w.answer(a, push, share, Outcome::NotWritten);
    assert_eq!(given(&mut w, &second), [(push, true)]);
}
