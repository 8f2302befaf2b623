//! Tests who holds the pushes of a share after a lost link or a change of leader.

use super::*;

#[test]
fn a_new_leader_assigns_inherited_pushes_only_after_all_edges_have_resumed() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let (one, two) = (w.push_news(Qos::AtLeastOnce), w.push_news(Qos::AtLeastOnce));
    w.change_leader();
    let a = w.relink(1, vec![first.report(one, false)], Vec::new());
    let first = Client { link: a, ..first };
    w.pull(a, first.no(), first.bound.epoch, one);
    assert_eq!(given(&mut w, &first), [], "the other edge has not told");
    let new = w.push_news(Qos::AtLeastOnce);
    assert_eq!(given(&mut w, &first), [(new, false)], "nobody else can have it");
    let held = SharedInFlight { push: two, share, member: second.no() };
    let b = w.relink(2, vec![second.report(two, false)], vec![held]);
    assert_eq!(given(&mut w, &first), [(one, false)], "the first edge lost it");
    w.pull(b, second.no(), second.bound.epoch, two);
    let second = Client { link: b, ..second };
    assert_eq!(given(&mut w, &second), []);
    w.answer(b, two, share, Outcome::Delivered);
    assert!(delivered(&w, two, share));
}

#[test]
fn a_new_leader_leaves_what_an_absent_member_has_begun_with_it() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    let begin = Step::Begin { push, target: share };
    w.step(first.link, ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step: begin });
    w.unbind(&first, 60);
    w.change_leader();
    w.relink(1, Vec::new(), Vec::new());
    let b = w.relink(2, vec![second.report(PushId(0), false)], Vec::new());
    w.pull(b, second.no(), second.bound.epoch, PushId(0));
    let second = Client { link: b, ..second };
    assert_eq!(given(&mut w, &second), []);
}

#[test]
fn a_new_leader_gives_a_begun_push_to_another_member_as_soon_as_its_exchange_ends_unwritten() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    let step = |step| ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step };
    w.step(first.link, step(Step::Begin { push, target: share }));
    w.change_leader();
    let a = w.relink(1, Vec::new(), Vec::new());
    let b = w.relink(2, vec![second.report(PushId(0), false)], Vec::new());
    w.pull(b, second.no(), second.bound.epoch, PushId(0));
    let second = Client { link: b, ..second };
    assert_eq!(given(&mut w, &second), []);
    w.step(a, step(Step::Complete));
    assert_eq!(given(&mut w, &second), [(push, true)]);
}

#[test]
fn a_member_that_returns_to_a_new_leader_gets_nothing_that_an_absent_one_has_begun() {
    for has_unsubscribed in [false, true] {
        let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
        for member in [&first, &second] {
            let step = Step::Begin { push: w.push_news(Qos::ExactlyOnce), target: share };
            w.step(
                member.link,
                ExchangeStep { no: member.no(), bind_no: member.bind_no, packet_id: 3, step },
            );
        }
        if has_unsubscribed {
            w.unsubscribe(&first, SHARED);
        }
        w.unbind(&first, 60);
        w.unbind(&second, 60);
        w.change_leader();
        w.relink(1, Vec::new(), Vec::new());
        let link = w.relink(2, Vec::new(), Vec::new());
        w.request(link, SessionRequestBody::Bind(w.persistent("m-2")));
        let bound = w.bound(link).expect("bound");
        assert_eq!(bound.outbound.len(), 1);
        w.pull(link, second.no(), bound.epoch, PushId(0));
        assert_eq!(shared_deliveries(&w.take(link)), [], "has unsubscribed: {has_unsubscribed}");
    }
}

#[test]
fn a_begun_push_goes_to_nobody_else_if_its_session_ends_before_a_new_leader_has_found_it() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let push = w.push_news(Qos::ExactlyOnce);
    let begin = Step::Begin { push, target: share };
    w.step(first.link, ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step: begin });
    w.unbind(&first, 1);
    w.unbind(&second, 60);
    w.change_leader();
    w.relink(1, Vec::new(), Vec::new());
    let link = w.relink(2, Vec::new(), Vec::new());
    w.pass(1_000);
    w.pass(2_000);
    assert!(w.tables.session(first.no()).is_none());
    w.request(link, SessionRequestBody::Bind(w.persistent("m-2")));
    let bound = w.bound(link).expect("bound");
    w.pull(link, second.no(), bound.epoch, PushId(0));
    assert_eq!(shared_deliveries(&w.take(link)), []);
    assert!(w.state_has(push, State::Dropped(DropReason::SessionGone), share));
}

#[test]
fn what_was_lost_with_the_link_is_given_again_and_what_the_edge_holds_is_not() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let pushes: Vec<_> = (0..4).map(|_| w.push_news(Qos::AtLeastOnce)).collect();
    w.event(Event::LinkClosed(first.link));
    w.take(second.link);
    let held = SharedInFlight { push: pushes[0], share, member: first.no() };
    w.relink(1, vec![first.report(PushId(0), false)], vec![held]);
    assert_eq!(given(&mut w, &second), [(pushes[2], true)]);
}

#[test]
fn a_push_that_an_edge_has_only_a_receipt_for_after_a_lost_link_is_returned_by_that_receipt() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.change_leader();
    let link = LinkId(177);
    w.hello(link, 1);
    w.event(Event::Control(link, EdgeControl::Bindings(vec![first.report(PushId(0), false)])));
    w.event(Event::Control(link, EdgeControl::InFlight(vec![(push, TerminalSet::one(share))])));
    w.event(Event::Control(link, EdgeControl::ResumeDone));
    let second = Client { link: w.relink(2, vec![second.report(PushId(0), true)], Vec::new()), ..second };
    assert_eq!(given(&mut w, &second), []);
    w.answer(link, push, share, Outcome::NotWritten);
    assert_eq!(given(&mut w, &second), [(push, true)]);
}

/// Starts a new leader. Edge 1 resumes with no bindings, and reports a share's push whose receipt is uncommitted.
/// Edge 2 has not resumed yet. The returned link is edge 1's, and the client is the member on edge 2.
fn with_reported_receipt(ttl_ms: u64, level: Level) -> (World, TerminalNo, PushId, LinkId, Client) {
    let (mut w, share, _, second) = two(true, Qos::AtLeastOnce);
    let message = published("news", Qos::AtLeastOnce);
    w.apply(CommandBody::AcceptPush(AcceptPush {
        message,
        ttl_ms,
        ..accept(Audience::Topic, Qos::AtLeastOnce)
    }));
    let (push, link) = (w.tables.applied().last_push, LinkId(177));
    w.change_leader();
    w.hello_at(link, 1, level);
    w.event(Event::Control(link, EdgeControl::InFlight(vec![(push, TerminalSet::one(share))])));
    w.event(Event::Control(link, EdgeControl::ResumeDone));
    (w, share, push, link, second)
}

#[test]
fn a_new_leader_waits_for_the_reported_receipt_of_a_former_member_but_not_for_ever_from_an_older_edge() {
    for (level, receipt, given_again) in [
        (Level::NEWEST, Some(Outcome::Delivered), 0),
        (Level::NEWEST, Some(Outcome::NotWritten), 1),
        (Level::NEWEST, None, 0),
        (Level::V0_3, None, 1),
    ] {
        let (mut w, share, push, link, second) = with_reported_receipt(60_000, level);
        let second = Client { link: w.relink(2, vec![second.report(PushId(0), true)], Vec::new()), ..second };
        assert_eq!(given(&mut w, &second), []);
        receipt.into_iter().for_each(|outcome| w.answer(link, push, share, outcome));
        for nonce in 0..10 {
            for link in [link, second.link] {
                w.event(Event::Control(link, EdgeControl::Heartbeat { nonce, stats: Default::default() }));
            }
            w.pass(1_000);
        }
        assert_eq!(given(&mut w, &second).len(), given_again, "{receipt:?}");
    }
}

#[test]
fn a_member_that_reports_a_push_keeps_it_despite_the_receipt_of_a_former_member() {
    let (mut w, share, push, link, second) = with_reported_receipt(60_000, Level::NEWEST);
    let held = SharedInFlight { push, share, member: second.no() };
    let second = Client { link: w.relink(2, vec![second.report(PushId(0), true)], vec![held]), ..second };
    w.answer(link, push, share, Outcome::NotWritten);
    w.pass(200);
    assert_eq!(given(&mut w, &second), []);
}

#[test]
fn the_reported_receipt_of_a_former_member_counts_though_the_push_expires_first() {
    let (mut w, share, push, link, second) = with_reported_receipt(500, Level::NEWEST);
    w.relink(2, vec![second.report(PushId(0), true)], Vec::new());
    w.pass(1_000);
    w.answer(link, push, share, Outcome::Delivered);
    assert!(delivered(&w, push, share));
}

#[test]
fn after_a_lost_link_only_the_reported_assignment_returns_a_push() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let push = w.push_news(Qos::AtLeastOnce);
    let earlier = w.assignments[&(first.link, push)];
    w.change_leader();
    let (link, held) = (LinkId(177), SharedInFlight { push, share, member: first.no() });
    w.hello(link, 1);
    w.event(Event::Control(link, EdgeControl::Bindings(vec![first.report(PushId(0), true)])));
    w.event(Event::Control(link, EdgeControl::AssignedInFlight(vec![(held, earlier.next())])));
    w.event(Event::Control(link, EdgeControl::ResumeDone));
    let second = Client { link: w.relink(2, vec![second.report(PushId(0), true)], Vec::new()), ..second };
    for late in [Outcome::Returned(earlier), Outcome::NotWritten] {
        w.answer(link, push, share, late);
    }
    assert_eq!(given(&mut w, &second), []);
    w.answer(link, push, share, Outcome::Returned(earlier.next()));
    assert_eq!(given(&mut w, &second), [(push, true)]);
}

#[test]
fn a_delivery_whose_begin_was_committed_after_its_link_ended_stays_with_its_member() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    w.commits = false;
    w.event(Event::Receipts(first.link, begin(&first, push, share)));
    w.event(Event::LinkClosed(first.link));
    w.commits = true;
    w.commit_held();
    w.relink(1, Vec::new(), Vec::new());
    assert_eq!(given(&mut w, &second), []);
}

#[test]
fn what_a_reconnected_member_held_at_an_edge_without_a_link_is_not_counted_as_sent() {
    let (mut w, share, first, second) = two(false, Qos::ExactlyOnce);
    let mut stays = w.connect(second.link, w.bind("m-3"));
    let pushes = [w.push_news(Qos::ExactlyOnce), w.push_news(Qos::ExactlyOnce)];
    w.subscribe(&mut stays, SHARED, Qos::ExactlyOnce);
    w.unbind(&first, 0);
    w.event(Event::LinkClosed(first.link));
    w.online(second.link, "m-1");
    w.unbind(&second, 0);
    w.online(second.link, "m-2");
    w.pass(400);
    assert!(w.state_has(pushes[0], State::Pending, share) && w.state_has(pushes[1], State::Sent, share));
}

#[test]
fn what_a_connection_that_is_not_restored_has_reported_is_given_again() {
    let (mut w, share, first, _) = two(false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.change_leader();
    w.relink(2, Vec::new(), Vec::new());
    let held = SharedInFlight { push, share, member: TerminalNo(77) };
    let first = Client { link: w.relink(1, vec![first.report(PushId(0), true)], vec![held]), ..first };
    assert_eq!(given(&mut w, &first), [(push, false)]);
}

#[test]
fn a_return_that_is_committed_after_its_link_has_closed_frees_a_begun_push() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    let step = |step| ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step };
    w.step(first.link, step(Step::Begin { push, target: share }));
    w.commits = false;
    w.step(first.link, step(Step::Complete));
    w.give_back(first.link, push, share);
    w.event(Event::LinkClosed(first.link));
    w.commits = true;
    w.commit_held();
    w.commit_held();
    w.relink(1, vec![first.report(PushId(0), false)], Vec::new());
    assert_eq!(given(&mut w, &second), [(push, false)]);
}

#[test]
fn a_reported_push_that_another_member_holds_is_reclaimed() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let push = [(); 2].map(|()| w.push_news(Qos::AtLeastOnce))[1];
    assert_eq!(given(&mut w, &second), [(push, false)]);
    w.event(Event::LinkClosed(first.link));
    let held = SharedInFlight { push, share, member: first.no() };
    let link = w.relink(1, vec![first.report(PushId(0), false)], vec![held]);
    assert!(
        w.take(link)
            .iter()
            .any(|it| matches!(it, Sent::Deliver(Deliver::Reclaim(asked, _)) if *asked == held))
    );
}
