//! Tests what the leader holds back while a failed proposal may still be committed.

use cluster_proto::{DropReason, bundle::OpenBundle};

use super::*;

fn keyed() -> CommandBody {
    let mut push = accept(terminals(&["tv-1"]), Qos::AtLeastOnce);
    push.options.collapse_key = Some("score".to_owned());
    CommandBody::AcceptPush(push)
}

/// Asserts that a push is withheld until it reaches `state`. `settle` makes the leader propose the command that settles
/// the push. The first attempt has an unknown outcome, and the next two are refused.
fn assert_withheld_until(state: State, settle: impl FnOnce(&mut World, PushId, TerminalNo)) {
    let mut w = World::new();
    let no = w.register(&["tv-1"])[0];
    let link = w.link_edge(1);
    let Applied::Accepted { push, .. } = w.apply(keyed()) else { panic!("refused") };
    w.commits = false;
    settle(&mut w, push, no);
    for error in [ProposeError::LEADER_LOST, ProposeError::Full, ProposeError::Full] {
        w.leader.cx.out.retry_failed();
        w.run();
        let (token, _) = w.held.pop().expect("a proposal");
        w.event(Event::Applied(token, Err(error)));
    }
    w.commits = true;
    assert!(w.leader.withheld.withholds(push, no));
    w.pass(TICK_MS);
    assert!(w.state_has(push, state, no));
    assert!(!w.leader.withheld.withholds(push, no));
    assert!(deliveries(&w.take(link)).is_empty());
}

#[test]
fn a_recall_with_an_unknown_outcome_is_retried_until_it_is_applied() {
    assert_withheld_until(State::Cancelled, |w, push, _| {
        w.event(Event::Ask(Question::Cancel(APP, push, None, oneshot::channel().0)));
    });
}

#[test]
fn a_logout_with_an_unknown_outcome_is_retried_until_it_is_applied() {
    let (reply, mut result) = oneshot::channel();
    assert_withheld_until(State::Dropped(DropReason::LoggedOut), |w, push, no| {
        w.event(Event::Ask(Question::LogOut(no, vec![push], reply)));
    });
    assert_eq!(
        result.try_recv(),
        Ok(Err(ProposeError::LEADER_LOST)),
        "the caller does not wait for the retries"
    );
}

#[test]
fn a_collapse_with_an_unknown_outcome_is_retried_until_it_is_applied() {
    assert_withheld_until(State::Collapsed, |w, _, _| drop(w.apply(keyed())));
}

#[test]
fn a_repeated_logout_reports_a_count_only_if_that_is_exact() {
    let exact = Ok(Applied::Changed { changed: 1, full: 0, next: None });
    for (was_committed, expected) in [(false, exact), (true, Err(ProposeError::LEADER_LOST))] {
        let mut w = World::new();
        let no = w.register(&["tv-1"])[0];
        let Applied::Accepted { push, .. } = w.apply(keyed()) else { panic!("refused") };
        let (reply, mut result) = oneshot::channel();
        w.commits = false;
        w.event(Event::Ask(Question::LogOut(no, vec![push], reply)));
        let (token, command) = w.held.pop().expect("a proposal");
        if was_committed {
            w.commit(command);
        }
        w.commits = true;
        w.event(Event::Applied(token, Err(ProposeError::LEADER_LOST)));
        assert_eq!(result.try_recv(), Ok(expected));
        assert!(w.state_has(push, State::Dropped(DropReason::LoggedOut), no));
    }
}

#[test]
fn a_relayed_message_follows_its_publishers_push_that_was_committed_after_its_proposal_failed() {
    let message = published("news", Qos::AtLeastOnce);
    let mut open = OpenBundle::default();
    open.push(BundledPublish { terminal: terminal("publisher"), ttl_ms: None }, &message);
    let single = PublishBody::Push { message, ttl_ms: None, exchange: None };
    for body in [single, PublishBody::Bundle(open.close())] {
        let mut w = World::new();
        w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
        w.register(&["tv-1"]);
        let (a, b) = (w.link_edge(1), w.link_edge(2));
        let mut subscriber = w.connect(b, w.bind("tv-1"));
        w.subscribe(&mut subscriber, "news", Qos::AtLeastOnce);
        w.commits = false;
        w.event(Event::Publish(a, Publish { seq: 1, terminal: terminal("publisher"), body }));
        let (token, command) = w.held.pop().expect("a proposal");
        w.event(Event::Applied(token, Err(ProposeError::LEADER_LOST)));
        w.commit(command);
        let push = w.tables.applied().last_push;
        w.commits = true;
        while !w.held.is_empty() {
            w.commit_held();
        }
        // The relayed message must not wait for this later push, which is not its publisher's.
        w.push_to(&["tv-1"]);
        let a = w.relink(1, Vec::new(), Vec::new());
        let message = published("news", Qos::AtMostOnce);
        let body = PublishBody::Relay { message, ttl_ms: None, after: PushId(0) };
        w.event(Event::Publish(a, Publish { seq: 2, terminal: terminal("publisher"), body }));
        let Some(Sent::Deliver(Deliver::Relayed(order, _))) = w.take(a).pop() else { panic!("no answer") };
        assert_eq!(order.after, push);
    }
}
