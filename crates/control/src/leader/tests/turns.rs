//! Tests that due work of one app does not wait for the burst of another.

use cluster_proto::{
    command::{AcceptOption, Holder, NewTerminal, OpenSession},
    fallback::{FallbackOptions, Unless},
};
use tables::{
    Queue,
    world::{fallback::set_webhook, id, store},
};

use super::{releases::two_apps, *};

/// Enough items to need several steps of a periodic task.
const BURST: u32 = 1_500;

/// Makes an app's `n`th item, which is due in a second.
fn add(w: &mut World, queue: Queue, app: AppId, n: u32) {
    let message = Message { app, ..published(&format!("news/{n}"), Qos::AtLeastOnce) };
    let push = AcceptPush {
        message: message.clone(),
        ttl_ms: 1_000,
        ..accept(terminals(&["tv-1"]), Qos::AtLeastOnce)
    };
    let holder = Holder { app, ..store::connection(n, 1, 1) };
    let mut detach = |expiry_s, will| {
        w.commit_unseen(Command::own(CommandBody::OpenSession(OpenSession {
            will,
            ..store::open(&holder, expiry_s)
        })));
        CommandBody::DetachSession {
            holder: holder.clone(),
            expiry_s,
            will: WillFate::Publish,
            unacknowledged: None,
        }
    };
    let body = match queue {
        Queue::Session => detach(1, None),
        Queue::Will => detach(600, Some(Will { message, delay_s: 1, ttl_ms: None })),
        Queue::Retained => {
            CommandBody::Retain { message: Message { retain: true, ..message }, ttl_ms: Some(1_000) }
        }
        Queue::Fallback => {
            let fallback = FallbackOptions { after_ms: 1_000, unless: Unless::Delivered };
            CommandBody::accept_push(
                AcceptPush { ttl_ms: 3_600_000, ..push },
                vec![AcceptOption::Fallback(fallback)],
            )
        }
        _ => CommandBody::AcceptPush(push),
    };
    w.commit_unseen(Command::own(body));
}

fn commit_held_until(w: &mut World, is_done: impl Fn(&World) -> bool) {
    while !is_done(w) {
        w.commit_held();
    }
}

fn assert_served_during_burst(queue: Queue) {
    let (mut w, other) = two_apps();
    [APP, other].into_iter().for_each(|app| _ = w.apply(set_webhook(app)));
    w.pass(100_000);
    (0..BURST).for_each(|n| add(&mut w, queue, APP, n));
    w.pass(100);
    add(&mut w, queue, other, 0);
    w.commits = false;
    w.pass(2_000);
    let due = |w: &World| {
        w.tables.apps_due(queue, w.now.log_ms, &mut Default::default()).expect("the queue is indexed")
    };
    assert_eq!(due(&w), [APP, other]);
    commit_held_until(&mut w, |w| due(w).len() < 2);
    assert_eq!(due(&w), [APP]);
    commit_held_until(&mut w, |w| due(w).is_empty());
}

#[test]
fn a_push_expires_during_the_burst_of_another_app() {
    assert_served_during_burst(Queue::Expiry);
}

#[test]
fn a_session_expires_during_the_burst_of_another_app() {
    assert_served_during_burst(Queue::Session);
}

#[test]
fn a_delayed_will_is_published_during_the_burst_of_another_app() {
    assert_served_during_burst(Queue::Will);
}

#[test]
fn a_retained_message_expires_during_the_burst_of_another_app() {
    assert_served_during_burst(Queue::Retained);
}

#[test]
fn a_fallback_is_handed_over_during_the_burst_of_another_app() {
    assert_served_during_burst(Queue::Fallback);
}

#[test]
fn a_small_app_is_removed_while_a_large_one_is() {
    let (mut w, large) = two_apps();
    let Applied::App(small) = w.apply(store::create("small")) else { panic!("the app exists") };
    let terminals = (0..BURST).map(|n| NewTerminal { id: id(n), tags: None, alias: None }).collect();
    w.apply(CommandBody::RegisterTerminals { app: large, terminals });
    w.commits = false;
    [large, small].into_iter().for_each(|app| _ = w.apply(CommandBody::DeleteApp { app }));
    w.pass(100_000);
    commit_held_until(&mut w, |w| w.tables.apps_being_removed().len() < 2);
    assert_eq!(w.tables.apps_being_removed(), [large]);
}

#[test]
fn session_requests_wait_while_the_log_has_enough_session_writes() {
    let mut w = World::new();
    let a = w.link_edge(1);
    w.commits = false;
    for n in 0..SESSION_WRITES_MAX {
        assert!(w.leader.takes_session_requests());
        w.request(a, SessionRequestBody::Bind(w.persistent(&format!("tv-{n}"))));
    }
    assert!(!w.leader.takes_session_requests());
    w.commit_held();
    assert!(w.leader.takes_session_requests());
}
