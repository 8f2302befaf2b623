//! Tests that a push stays withheld while a command that settles it may still be committed.

use cluster_proto::DropReason;

use super::*;

fn keyed() -> CommandBody {
    let mut push = accept(terminals(&["tv-1"]), Qos::AtLeastOnce);
    push.options.collapse_key = Some("score".to_owned());
    CommandBody::AcceptPush(push)
}

/// `settle` makes the leader propose the command. Its outcome is unknown, and two repetitions are refused.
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
    assert!(w.leader.withheld.is_from(push, no));
    w.pass(TICK_MS);
    assert!(w.state_has(push, state, no));
    assert!(!w.leader.withheld.is_from(push, no));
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
