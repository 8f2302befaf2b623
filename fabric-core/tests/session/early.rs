//! Messages without status that arrive while a SUBSCRIBE is being committed.

use super::support::*;

/// The topics that are written when the commit follows push 5, and the messages at 5 and 6 have arrived before its answer.
fn written(has_best_effort: bool, matching: Matching) -> Vec<String> {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    terminal.session.support_order(true);
    if has_best_effort {
        terminal.send(subscribe(1, &[("news/#", QOS0)]));
    }
    let asked = terminal.send(subscribe(2, &[("news/+", QOS1)]));
    let Some(&Action::Subscribe { request, .. }) = asked.last() else { panic!("{asked:?}") };
    for position in [5, 6] {
        let (message, after) = (message_on(&format!("news/{position}"), QOS0), PushId(position));
        assert!(terminal.session.holds_back(terminal.at(), &message, after));
        let out = terminal.answer(|session, at, out| {
            session.show_later(at, &message, (false, matching), (after, None), out)
        });
        assert_eq!(out, []);
    }
    let changed = Changed { after: PushId(5), ..changed() };
    let mut out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed), out));
    out.extend(terminal.catch_up());
    deliveries(&out).iter().map(|delivery| delivery.message.topic.clone()).collect()
}

#[test]
fn a_new_subscription_gets_the_qos_0_messages_from_after_its_commit() {
    assert_eq!(written(false, Matching::Pending), ["news/6"]);
}

#[test]
fn an_older_subscription_keeps_all_its_qos_0_messages() {
    assert_eq!(written(true, Matching::Any), ["news/5", "news/6"]);
}

#[test]
fn a_push_from_after_the_commit_is_left_to_come_with_its_status() {
    assert_eq!(written(true, Matching::BestEffort), ["news/5"]);
}
