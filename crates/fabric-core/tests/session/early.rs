//! Tests of messages without status that arrive while a SUBSCRIBE is being committed.

use std::sync::Arc;

use cluster_proto::link::Order;

use super::support::*;

/// The topics that are written when the commit follows push 5, and the messages at 5 and 6 have arrived before its answer.
fn written(has_best_effort: bool, matching: Matching) -> Vec<String> {
    topics(&committed(has_best_effort, matching, |_| {}))
}

fn topics(out: &[Out]) -> Vec<String> {
    deliveries(out).iter().map(|delivery| delivery.message.topic.clone()).collect()
}

/// Returns a SUBSCRIBE without retained messages, for which live ones would wait.
fn live_only(packet_id: u16, filter: &str, qos: Qos) -> Packet {
    let options = SubscriptionOptions { retain_handling: 2, ..SubscriptionOptions::default() };
    Packet::Subscribe(Subscribe { packet_id, filters: vec![subscription(filter, qos, options)] })
}

fn committed(has_best_effort: bool, matching: Matching, meanwhile: fn(&mut Terminal)) -> Vec<Out> {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    terminal.session.support_order(true);
    if has_best_effort {
        terminal.send(live_only(1, "news/#", QOS0));
    }
    let asked = terminal.send(live_only(2, "news/+", QOS1));
    let Some(&Action::Subscribe { request, .. }) = asked.last() else { panic!("{asked:?}") };
    meanwhile(&mut terminal);
    for position in [5, 6] {
        let (message, after) = (message_on(&format!("news/{position}"), QOS0), PushId(position));
        assert!(terminal.session.must_queue(terminal.at(), &message, after));
        let out = terminal.answer(|session, at, out| {
            session.queue_untracked(at, &message, (false, matching), (Order::behind(after), None), out)
        });
        assert_eq!(out, []);
    }
    let changed = Changed { after: PushId(5), ..changed() };
    let mut out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed), out));
    out.extend(terminal.catch_up());
    out
}

#[test]
fn a_push_is_not_delivered_both_tracked_and_untracked_after_a_lost_link() {
    let out = committed(true, Matching::BestEffort, |terminal| {
        terminal.session.link_lost();
        terminal.answer(|session, at, out| session.link_ready(at, out));
    });
    assert!(topics(&out).is_empty() && out.contains(&Action::Dropped(1)), "{out:?}");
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

#[test]
fn a_later_subscription_raises_the_qos_only_of_pushes_from_after_its_commit() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    let asked = terminal.send(subscribe(1, &[("news/#", QOS1)]));
    terminal.changed(&asked);
    terminal.catch_up();
    let request = request(&terminal.send(subscribe(2, &[("news/+", QOS2)])));
    for id in [5, 6] {
        assert_eq!(terminal.queue(queued(id, message_on("news/a", QOS2))), []);
    }
    let changed = Changed { after: PushId(5), ..changed() };
    let out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed), out));
    assert_eq!(deliveries(&out).iter().map(|delivery| delivery.qos).collect::<Vec<_>>(), [QOS1, QOS2]);
}

#[test]
fn a_retained_value_finds_room_after_other_qos_0_messages_have_filled_the_queue() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    terminal.session.support_order(true);
    terminal.send(subscribe(1, &[("news/+", QOS1)]));
    let mut is_dropped = |retain| {
        let message =
            Message { retain, payload: vec![0; 600_000].into(), ..(*message_on("news/a", QOS0)).clone() };
        let (message, order) = (Arc::new(message), Order::behind(PushId(5)));
        let out = terminal.answer(|session, at, out| {
            session.queue_untracked(at, &message, (false, Matching::Pending), (order, None), out)
        });
        out == [Action::Dropped(1)]
    };
    let dropped = [false, false, false, true, true, true].map(&mut is_dropped);
    assert_eq!(dropped, [false, false, true, false, false, true]);
}

#[test]
fn a_message_that_waits_for_a_pull_after_the_answer_is_not_overtaken_by_the_next() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    terminal.session.support_order(true);
    terminal.send(live_only(1, "b", QOS0));
    let request = request(&terminal.send(live_only(2, "a", QOS1)));
    for (topic, matching) in [("a", Matching::Pending), ("b", Matching::Any)] {
        let (message, order) = (message_on(topic, QOS0), Order { position: PushId(50), after: PushId(0) });
        assert!(terminal.session.must_queue(terminal.at(), &message, order.after));
        terminal.answer(|session, at, out| {
            session.queue_untracked(at, &message, (false, matching), (order, None), out)
        });
    }
    let changed = Changed { after: PushId(5), ..changed() };
    let mut out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed), out));
    out.extend(terminal.catch_up());
    assert_eq!(deliveries(&out).iter().map(|it| it.message.topic.as_str()).collect::<Vec<_>>(), ["a", "b"]);
}
