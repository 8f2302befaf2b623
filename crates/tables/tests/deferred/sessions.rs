//! Tests sessions that end in steps.

use cluster_proto::{
    Qos, State, TerminalNo,
    command::{Command, CommandBody, OpenSession},
    link::{Subscription, SubscriptionOptions, Unacknowledged, WillFate},
};
use tables::{
    Applied, Queue,
    world::store::{connection, open, set, subscribe, will},
};

use super::*;

fn clean_start(n: u32, bind_no: u64) -> CommandBody {
    CommandBody::OpenSession(OpenSession { clean_start: true, ..open(&connection(n, 1, bind_no), 60) })
}

fn subscribe_to_many(store: &mut Store, n: u32, count: u32) {
    let options = SubscriptionOptions::default();
    let subscriptions =
        (0..count).map(|at| Subscription { filter: format!("t/{at}"), qos: Qos::AtLeastOnce, options });
    store.apply(CommandBody::Subscribe {
        holder: connection(n, 1, 1),
        subscriptions: subscriptions.collect(),
    });
}

#[test]
fn stalled_subscribers_that_drop_together_lose_their_backlogs_in_steps() {
    let mut store = store(256, 50);
    (0..50).for_each(|n| _ = store.subscribe(&connection(n, 1, 1), "a"));
    let young_and_filed: Vec<_> = (0..200)
        .map(|_| {
            store.at_ms += 20;
            store.publish("a")
        })
        .collect();
    let identity = send(&mut store, push_to(APP, Audience::Terminals(vec![id(0)])), Vec::new());
    let detach = |n| {
        let holder = connection(n, 1, 1);
        Command::own(CommandBody::DetachSession {
            holder,
            expiry_s: 0,
            will: WillFate::Publish,
            unacknowledged: None,
        })
    };
    store.entry((0..50).map(detach).collect());
    assert_eq!(store.tables.sessions_len(), 0);
    store.subscribe(&connection(0, 1, 2), "a");
    let later = store.publish("a");
    while store.tables.deferred_len() > 0 {
        store.at_ms += 1;
        store.apply(CommandBody::ContinueDeferred);
    }
    assert!(young_and_filed.iter().all(|push| store.count(*push, SESSION_GONE) == 50));
    assert_eq!(pull(&store, 1), Some(vec![identity, later]));
    assert_eq!(leftovers(&store), 0);
}

#[test]
fn a_clean_start_is_repeated_until_the_subscriptions_of_the_old_session_are_gone() {
    let mut store = store(64, 2);
    store.subscribe(&connection(1, 1, 1), "gone");
    store.connect(OpenSession { will: Some(will("gone", 0)), ..open(&connection(0, 1, 1), 60) });
    subscribe_to_many(&mut store, 0, 2_000);
    store.lose(&connection(0, 1, 1), 60);
    assert_eq!(store.apply(clean_start(0, 2)), Applied::Unfinished);
    assert_eq!(store.apply(CommandBody::OpenSession(open(&connection(0, 1, 3), 60))), Applied::Unfinished);
    while store.apply(clean_start(0, 4)) == Applied::Unfinished {}
    assert_eq!(store.tables.subscriptions(TerminalNo(1)), []);
    store.subscribe(&connection(0, 1, 4), "new");
    store.finish_deferred();
    assert_eq!(
        store.tables.subscriptions(TerminalNo(1)).len(),
        1,
        "the old session's steps spare the new one"
    );
    assert_eq!(pull(&store, 2).map(|wills| wills.len()), Some(1));
}

#[test]
fn a_session_with_many_subscriptions_is_removed_without_its_terminal_returning() {
    let mut store = store(64, 1);
    subscribe_to_many(&mut store, 0, 2_000);
    store.lose(&connection(0, 1, 1), 0);
    let meanwhile = store.publish("t/999");
    assert!(store.finish_deferred() > 1);
    assert_eq!((store.tables.sessions_len(), store.count(meanwhile, State::Pending)), (0, 0));
    assert_eq!((store.tables.rows_by_tag().unwrap().get(&0x21), leftovers(&store)), (None, 0));
}

#[test]
fn a_late_subscribe_of_another_connection_is_refused_instead_of_ending_a_large_session_at_once() {
    let mut store = store(64, 1);
    subscribe_to_many(&mut store, 0, 2_000);
    let late = subscribe(&connection(0, 2, 1), "late", Qos::AtLeastOnce);
    assert_eq!(store.apply(late), Applied::Refused(tables::Refusal::Stale));
    assert_eq!(store.tables.subscriptions(TerminalNo(1)).len(), 2_000);
}

#[test]
fn a_deletion_continues_at_the_terminal_whose_session_is_too_large() {
    let mut store = store(64, 3);
    subscribe_to_many(&mut store, 1, 2_000);
    let deleted = store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set(1..=3) });
    assert_eq!(deleted, Applied::Changed { changed: 1, full: 0, next: Some(TerminalNo(2)) });
}

#[test]
fn a_connected_terminal_may_have_the_topic_pushes_of_a_session_that_its_deletion_ends_in_steps() {
    let mut store = store(64, 1);
    subscribe_to_many(&mut store, 0, 2_000);
    store.record_connected(set([1]));
    let push = store.publish("t/7");
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([1]) });
    assert!(store.finish_deferred() > 1);
    assert_eq!(store.count(push, State::Sent), 1);
}

#[test]
fn every_step_that_ends_a_connected_session_counts_its_pushes_and_those_of_its_shares_as_sent() {
    let mut store = store(64, 1);
    let holder = connection(0, 1, 1);
    // These are removed before the share and the topic.
    (0..500).for_each(|at| _ = store.subscribe(&holder, &format!("!/{at}")));
    store.subscribe(&holder, "$share/workers/jobs");
    store.subscribe(&holder, "news");
    store.record_connected(set([1]));
    let shared = store.publish("jobs");
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([1]) });
    let meanwhile = store.publish("news");
    assert!(store.finish_deferred() > 1);
    assert_eq!([shared, meanwhile].map(|push| store.count(push, State::Sent)), [1, 1]);
}

#[test]
fn an_unacknowledged_push_of_a_signed_out_session_counts_as_sent() {
    let mut store = store(1, 100);
    let pushes = broadcasts(&mut store, APP, 3);
    store.connect(open(&connection(0, 1, 1), 60));
    let unacknowledged = vec![Unacknowledged { packet_id: 1, push: pushes[2], target: TerminalNo(1) }];
    store.detach(&connection(0, 1, 1), 60, WillFate::Discard, unacknowledged);
    store.apply(change_users(0..1, "new", &[]));
    store.finish_deferred();
    let states: Vec<_> =
        pushes.iter().map(|push| store.tables.state_of(*push, TerminalNo(1)).unwrap()).collect();
    assert_eq!(states, [LOGGED_OUT, LOGGED_OUT, State::Sent]);
}

#[test]
fn the_sessions_of_a_lost_edge_follow_in_steps_and_expire_from_the_time_of_the_loss() {
    let mut store = store(256, 2_000);
    let connect = |n| {
        let open = OpenSession { will: Some(will("gone", 0)), ..open(&connection(n, 1, 1), 60 * (n % 2)) };
        Command::own(CommandBody::OpenSession(open))
    };
    store.entry((0..2_000).map(connect).collect());
    store.subscribe(&connection(5_000, 2, 1), "gone");
    let lost_at_ms = store.at_ms;
    store.end_edge(1, 1);
    assert!(store.connect(open(&connection(1_999, 2, 1), 60)).present);
    store.at_ms += 5_000;
    assert!(store.finish_deferred() > 1);

    let detached_at_ms = |no| store.tables.session(TerminalNo(no)).map(|session| session.detached_at_ms);
    assert_eq!([1_997, 1_998, 2_000].map(detached_at_ms), [None, Some(Some(lost_at_ms)), Some(None)]);
    assert_eq!(store.tables.applied().last_push.0, 2_000, "each will is published once");
}

#[test]
fn the_will_delays_of_a_lost_edge_count_from_the_time_of_the_loss() {
    let mut store = store(256, 500);
    let connect = |n| {
        let open = OpenSession { will: Some(will("gone", 10)), ..open(&connection(n, 1, 1), 60) };
        Command::own(CommandBody::OpenSession(open))
    };
    store.entry((0..500).map(connect).collect());
    store.subscribe(&connection(5_000, 2, 1), "gone");
    store.end_edge(1, 1);
    store.at_ms += 11_000;
    store.finish_deferred();
    while store.tables.is_due(Queue::Will, store.at_ms) {
        store.apply(CommandBody::PublishWills { limit: 100 });
    }
    assert_eq!(store.tables.applied().last_push.0, 500);
}
