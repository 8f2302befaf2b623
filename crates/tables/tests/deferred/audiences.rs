//! Tests audiences that are resolved ahead of apply.

use cluster_proto::{
    Audience, PushKind, Sample, TerminalSet,
    command::{AcceptOption, AcceptPush, CommandBody},
};
use tables::world::store::{connection, set, terminals};

use super::*;

fn users() -> Audience {
    Audience::Users(Box::new(Audience::All))
}

fn resolved(store: &Store, push: &AcceptPush) -> Vec<AcceptOption> {
    vec![AcceptOption::Resolved(Box::new(store.tables.resolve_ahead(push, store.at_ms).unwrap().unwrap()))]
}

#[test]
fn an_audience_is_costly_if_it_reads_each_terminal_of_a_large_app_or_many_names() {
    let (small, large) = (store(256, 16), store(256, 17));
    let narrowed = Audience::And(vec![Audience::Aliases(vec!["old-1".to_owned()]), users()]);
    let audiences = [users(), narrowed, Audience::All, Audience::Terminals(terminals(0..100))];
    assert_eq!(audiences.clone().map(|it| large.tables.is_costly(APP, &it)), [true, false, false, true]);
    assert_eq!(audiences.map(|it| small.tables.is_costly(APP, &it)), [false, false, false, true]);
}

#[test]
fn terminals_that_lose_their_user_or_are_deleted_after_the_snapshot_are_left_out() {
    let mut store = store(256, 100);
    store.apply(change_users(0..1, "before", &[]));
    let push = push_to(APP, users());
    let options = resolved(&store, &push);
    store.apply(change_users(1..2, "after", &[]));
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([3]) });
    let push = send(&mut store, push, options);
    assert_eq!(store.tables.audience(push), Some(set([1].into_iter().chain(4..=100))));
}

#[test]
fn a_terminal_that_keeps_its_pushes_at_a_change_of_alias_is_left_out_too() {
    let mut store = store(256, 2);
    let keep = SignInChange::SetAliasChange { app: APP, logs_out: false };
    store.apply(CommandBody::Terminal(TerminalChange::SignIn(keep)));
    let push = push_to(APP, Audience::Aliases(vec!["old-0".to_owned(), "old-1".to_owned()]));
    let options = resolved(&store, &push);
    store.apply(register(APP, 0..1, "new"));
    let push = send(&mut store, push, options);
    assert_eq!(store.tables.audience(push), Some(set([2])));
}

#[test]
fn idle_tables_ask_for_an_entry_long_before_their_snapshot_is_too_old_to_confirm() {
    let mut store = store(256, 2);
    assert!(!store.tables.is_too_idle_to_resolve(store.at_ms + 1_000));
    store.at_ms += 100_000;
    assert!(store.tables.is_too_idle_to_resolve(store.at_ms));
    store.apply(CommandBody::Nothing);
    assert!(!store.tables.is_too_idle_to_resolve(store.at_ms));
}

#[test]
fn a_push_weighs_as_much_as_the_subscribers_of_its_topic_cost() {
    let mut store = store(2, 100);
    (0..100).for_each(|n| _ = store.subscribe(&connection(n, 1, 1), "all/#"));
    (0..20).for_each(|n| _ = store.subscribe(&connection(n, 1, 1), "all/some"));
    (0..2).for_each(|n| _ = store.subscribe(&connection(n, 1, 1), "few"));
    let weights = |store: &Store| {
        ["all/a", "all/some", "few"].map(|topic| {
            let push = accept(message(PushKind::Topic, topic, None), Audience::Topic);
            store.tables.weight_of_topics(&CommandBody::AcceptPush(push))
        })
    };
    assert_eq!(weights(&store), [64, 84, 0]);
    let store = store.reopened();
    let steps = std::iter::successors(Some(Vec::new()), |cursor| store.tables.weigh_filters(cursor));
    assert!(steps.count() > 1);
    assert_eq!(weights(&store), [64, 84, 0]);
}

#[test]
fn a_full_entry_of_pushes_with_a_row_for_each_terminal_stays_within_its_limit() {
    let mut store = store(2, 64);
    let mut push = accept(message(PushKind::Identity, "a", None), Audience::All);
    push.options.collapse_key = Some("score".to_owned());
    let body = CommandBody::AcceptPush(push);
    let count = (tables::ENTRY_WEIGHT_MAX / tables::weight(&body)) as usize;
    // Debug builds assert the limit.
    let results = store.entry(vec![cluster_proto::command::Command::own(body); count]);
    assert!(count > 1 && results.iter().all(|it| matches!(it, Applied::Accepted { audience: 64, .. })));
}

#[test]
fn a_session_that_ends_after_the_snapshot_is_owed_nothing() {
    let mut store = store(256, 3);
    (0..3).for_each(|n| _ = store.subscribe(&connection(n, 1, 1), "a"));
    let everyone = Audience::Sample(Sample::new(0, 10_000).unwrap());
    let push = accept(message(PushKind::Topic, "a", None), Audience::And(vec![Audience::Topic, everyone]));
    let options = resolved(&store, &push);
    store.lose(&connection(1, 1, 1), 0);
    let push = send(&mut store, push, options);
    assert_eq!(store.tables.audience(push), Some(set([1, 3])));
}

#[test]
fn a_snapshot_that_is_too_old_to_confirm_is_not_used() {
    let mut store = store(256, 2);
    let push = push_to(APP, Audience::Aliases(vec!["old-0".to_owned()]));
    let options = resolved(&store, &push);
    for user in ["new", "newer", "newest"] {
        store.apply(change_users(0..1, user, &[]));
        store.at_ms += 400_000;
    }
    let push = send(&mut store, push, options);
    assert_eq!(store.tables.audience(push), Some(TerminalSet::new()));
}

#[test]
fn a_late_audience_that_was_resolved_ahead_is_released_without_the_next_users() {
    let mut store = store(64, 100);
    let push = scheduled(&store, push_to(APP, users()));
    let push = send(&mut store, push, vec![AcceptOption::LateAudience]);
    assert!(store.tables.has_costly_waves(push));
    store.apply(register(APP, 100..101, "late"));
    store.at_ms += 1_000;
    let release =
        store.tables.with_late_audience(push, store.at_ms, CommandBody::ReleaseReached(vec![(push, 0)]));
    store.apply(change_users(0..1, "new", &[]));
    store.apply(release);
    assert_eq!(store.tables.audience(push), Some(set(2..=101)));
}

#[test]
fn a_late_audience_is_not_resolved_again_for_the_texts_of_a_push_that_goes_out_at_once() {
    let mut store = store(256, 4_000);
    let push = push_to(APP, users());
    let mut options = resolved(&store, &push);
    options.extend([AcceptOption::LateAudience, tables::world::localized::texts()]);
    let meter = tables::Meter::start();
    let push = send(&mut store, push, options);
    assert!(meter.rows() < 1_000, "{} rows", meter.rows());
    assert_eq!(pull(&store, 4_000), Some(vec![push]));
}

#[test]
fn the_audience_of_a_push_that_waits_for_a_device_is_never_resolved_ahead() {
    let mut store = store(1, 1);
    let push = push_to(APP, Audience::Aliases(vec!["absent".to_owned()]));
    let push = send(&mut store, push, vec![AcceptOption::WaitForDevice]);
    assert!(!store.tables.has_costly_waves(push));
}
