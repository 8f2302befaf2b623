//! Tests that periodic tasks work off their backlog.

use std::time::Duration;

use cluster_proto::command::{Pace, PushOptions, ReleasePlan};
use cluster_proto::rows::Sender;
use tables::Queue;

use super::*;

/// Several times as many items as the first step of a periodic task handles.
const MANY: usize = 1_000;

fn overdue(w: &mut World) -> Vec<(&'static str, u128)> {
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Load(reply)));
    let all = answer.try_recv().expect("an answer").overdue.into_iter();
    all.filter(|(_, by)| *by > Duration::ZERO).map(|(task, by)| (task, by.as_millis())).collect()
}

fn waits(w: &World, queue: Queue) -> bool {
    w.tables.earliest(queue, u64::MAX).is_some()
}

/// Sends pushes that have no subscribers, and are therefore settled at once.
fn push_to_nobody(w: &mut World, count: usize) {
    for _ in 0..count {
        w.push_news(Qos::AtLeastOnce);
    }
}

#[test]
fn one_tick_purges_all_pushes_that_are_due() {
    let mut w = World::new();
    push_to_nobody(&mut w, MANY);
    assert!(waits(&w, Queue::Settled(Sender::BackEnd)));
    w.pass(SETTINGS.retention_ms + 1);
    assert!(!waits(&w, Queue::Settled(Sender::BackEnd)));
}

/// Returns a world whose leader takes its retention from the tables, as a node does.
fn with_retention_in_tables() -> World {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: Default::default() });
    let tables = w.tables.clone();
    let read = move || {
        let stored = tables.shared_settings().get("retention").and_then(|ms| ms.parse().ok());
        Settings { retention_ms: stored.unwrap_or(SETTINGS.retention_ms), ..SETTINGS }
    };
    let settings = Live::new(read, tokio::sync::watch::channel(()).1);
    w.leader = Leader::new(NodeId(9), 1, w.tables.clone(), settings, w.now);
    w
}

/// Changes the retention in the tables, without a hint to the leader.
fn set_retention(w: &mut World, ms: u64) {
    let set = [("retention".to_owned(), Some(ms.to_string()))].into();
    let change = cluster_proto::settings::SharedChange { set, ..Default::default() };
    w.commit_unseen(Command::own(CommandBody::ChangeShared(Box::new(change))));
}

#[test]
fn a_leader_purges_with_the_retention_that_its_tables_hold() {
    let mut w = with_retention_in_tables();
    push_to_nobody(&mut w, 1);
    set_retention(&mut w, 2 * SETTINGS.retention_ms);
    w.pass(SETTINGS.retention_ms + 1);
    assert!(waits(&w, Queue::Settled(Sender::BackEnd)));
    set_retention(&mut w, 1_000);
    w.pass(1);
    assert!(!waits(&w, Queue::Settled(Sender::BackEnd)));
}

#[test]
fn a_longer_retention_stops_a_purge_between_two_steps() {
    let mut w = with_retention_in_tables();
    push_to_nobody(&mut w, MANY);
    w.commits = false;
    w.pass(SETTINGS.retention_ms + 1);
    let is_purge = |(_, it): &(Token, Command)| matches!(it.body, CommandBody::PurgePushes { .. });
    w.held.retain(is_purge);
    set_retention(&mut w, 2 * SETTINGS.retention_ms);
    w.commit_held();
    assert!(!w.held.iter().any(is_purge) && waits(&w, Queue::Settled(Sender::BackEnd)));
}

#[test]
fn one_tick_publishes_all_wills_and_ends_all_sessions_that_are_due() {
    let mut w = World::new();
    let a = w.link_edge(1);
    for n in 0..MANY {
        let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 1, ttl_ms: None };
        let client = w.connect(a, Bind { will: Some(will), ..w.persistent(&format!("tv-{n}")) });
        w.unbind_with(&client, 2, WillFate::Publish, Vec::new());
    }
    w.pass(1_000);
    assert_eq!((w.tables.applied().last_push.counter(), w.tables.sessions_len()), (MANY as u64, MANY as u64));
    w.pass(1_000);
    assert_eq!(w.tables.sessions_len(), 0);
}

#[test]
fn one_tick_removes_all_retained_messages_that_are_due() {
    let mut w = World::new();
    for n in 0..MANY {
        let message = Message { retain: true, ..published(&format!("news/{n}"), Qos::AtMostOnce) };
        w.apply(CommandBody::Retain { message, ttl_ms: Some(1_000) });
    }
    assert!(waits(&w, Queue::Retained));
    w.pass(1_000);
    assert!(!waits(&w, Queue::Retained));
}

#[test]
fn one_tick_releases_all_scheduled_pushes_that_are_due() {
    let mut w = World::new();
    w.register(&["tv"]);
    let release = Some(ReleasePlan { not_before_ms: w.now.log_ms + 1_000, pace: Pace::AtOnce });
    for _ in 0..100 {
        let options = PushOptions { release: release.clone(), ..PushOptions::default() };
        w.apply(CommandBody::AcceptPush(AcceptPush {
            options,
            ..accept(terminals(&["tv"]), Qos::AtLeastOnce)
        }));
    }
    assert!(waits(&w, Queue::Release));
    w.pass(1_000);
    assert!(!waits(&w, Queue::Release));
}

#[test]
fn all_temporary_numbers_are_freed_even_if_only_one_push_is_purged() {
    let mut w = World::new();
    let a = w.link_edge(1);
    push_to_nobody(&mut w, 1);
    for n in 0..MANY {
        let client = w.connect(a, w.persistent(&format!("guest-{n}")));
        w.unbind(&client, 0);
    }
    let waiting = |w: &World| w.tables.rows_by_tag().expect("rows").get(&0x15).copied();
    assert_eq!(waiting(&w), Some(MANY));
    w.pass(SETTINGS.retention_ms + 1);
    w.pass(1_000);
    assert_eq!(waiting(&w), None);
}

#[test]
fn former_users_are_forgotten_once_their_pushes_are_purged() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: Default::default() });
    let no = w.register(&["tv"])[0];
    push_to_nobody(&mut w, 1);
    for alias in ["first", "second"] {
        let change =
            cluster_proto::command::AttributeChange { alias: Some(alias.to_owned()), ..Default::default() };
        w.apply(CommandBody::UpdateTerminals { app: APP, terminals: TerminalSet::one(no), change });
    }
    let remembered = |w: &World| w.tables.rows_by_tag().expect("rows").get(&0xd3).copied();
    assert_eq!(remembered(&w), Some(1));
    w.pass(SETTINGS.retention_ms + 1);
    w.pass(1_000);
    assert_eq!(remembered(&w), None);
}

#[test]
fn a_new_leader_finds_a_qos_0_push_behind_many_others_with_its_first_tick() {
    let mut w = World::new();
    let no = w.register(&["tv"])[0];
    push_to_nobody(&mut w, MANY);
    w.commit_unseen(Command::own(CommandBody::AcceptPush(accept(terminals(&["tv"]), Qos::AtMostOnce))));
    let push = w.tables.applied().last_push;
    w.change_leader();
    assert!(w.state_has(push, State::Pending, no));
    w.pass(1);
    assert!(!w.state_has(push, State::Pending, no));
}

#[test]
fn a_purge_takes_twice_the_pushes_that_were_accepted_during_the_step_before() {
    let mut w = World::new();
    push_to_nobody(&mut w, 300);
    w.commits = false;
    w.pass(SETTINGS.retention_ms + 1);
    let limit = |(_, command): &(Token, Command)| match command.body {
        CommandBody::PurgePushes { limit, .. } => Some(limit),
        _ => None,
    };
    w.held.retain(|held| limit(held).is_some());
    assert_eq!(w.held.iter().filter_map(limit).collect::<Vec<_>>(), [256]);
    push_to_nobody(&mut w, 700);
    w.commit_held();
    assert_eq!(w.held.iter().filter_map(limit).collect::<Vec<_>>(), [1_400]);
}

#[test]
fn the_oldest_overdue_item_of_each_task_is_reported_until_it_is_done() {
    let mut w = World::new();
    w.register(&["tv"]);
    w.push_to(&["tv"]);
    assert_eq!(overdue(&mut w), []);
    w.commits = false;
    w.pass(13_000);
    assert_eq!(overdue(&mut w), [("expire_pushes", 3_000)]);
    w.commit_held();
    assert_eq!(overdue(&mut w), []);

    w.apply(CommandBody::CreateApp { name: "shop".to_owned(), quotas: Default::default() });
    let (app, _) = w.tables.apps().pop().expect("the new app");
    assert_eq!(w.apply(CommandBody::DeleteApp { app }), Applied::Done);
    assert_eq!(overdue(&mut w), []);
    w.pass(5_000);
    assert_eq!(overdue(&mut w), [("remove_apps", 5_000)]);
}

#[test]
fn an_outage_does_not_count_as_overdue() {
    let mut w = World::new();
    w.register(&["tv"]);
    w.push_to(&["tv"]);
    w.now.log_ms += 110 * 86_400_000;
    w.commits = false;
    w.change_leader();
    assert_eq!(overdue(&mut w), []);
    w.pass(700);
    assert_eq!(overdue(&mut w), [("expire_pushes", 700)]);
}

#[test]
fn a_shorter_retention_makes_pushes_overdue_only_from_then_on() {
    let mut w = with_retention_in_tables();
    push_to_nobody(&mut w, 1);
    w.pass(50_000);
    assert_eq!(overdue(&mut w), []);
    set_retention(&mut w, 1_000);
    w.commits = false;
    w.pass(700);
    assert_eq!(overdue(&mut w), [("purge_pushes", 700)]);
}

#[test]
fn a_step_ends_fewer_sessions_if_their_wills_have_large_audiences() {
    const WATCHERS: u64 = 200;
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: Default::default() });
    let a = w.link_edge(1);
    for n in 0..WATCHERS {
        let mut watcher = w.connect(a, w.persistent(&format!("watcher-{n}")));
        w.subscribe(&mut watcher, "wills", Qos::AtLeastOnce);
    }
    for n in 0..512 {
        let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 60, ttl_ms: None };
        let client = w.connect(a, Bind { will: Some(will), ..w.persistent(&format!("tv-{n}")) });
        w.unbind_with(&client, 1, WillFate::Publish, Vec::new());
    }
    w.commits = false;
    w.pass(1_000);
    w.commit_unseen(Command::own(CommandBody::ExpireSessions { limit: 512 }));
    assert_eq!(w.tables.sessions_len(), WATCHERS + 256);
}
