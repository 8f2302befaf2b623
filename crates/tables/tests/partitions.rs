//! Tests tables of a partition other than the first. Their push ids contain the partition, and nothing else differs.

use cluster_proto::{
    AppId, Audience, Partition, PushId, PushKind, State,
    command::{CommandBody, Pace, ReleasePlan},
    settings::ClusterSettings,
};
use tables::{
    Applied,
    receipts::PageLimits,
    world::{
        message,
        store::{Store, accept, connection, create},
    },
};

const PARTITION: Partition = Partition(3);

fn store() -> Store {
    Store::of(PARTITION, ClusterSettings::default())
}

fn nth(counter: u64) -> PushId {
    PushId::new(PARTITION, counter)
}

#[test]
fn pushes_and_waves_have_ids_of_their_partition() {
    let mut store = store();
    store.register(1);
    let mut push = accept(message(PushKind::Identity, "a", None), Audience::All);
    push.options.release = Some(ReleasePlan { not_before_ms: 0, pace: Pace::PerSecond(1) });
    store.apply(CommandBody::AcceptPush(push));
    store.apply(CommandBody::ReleasePushes { limit: 1 });
    assert_eq!(store.tables.dispatched_as(nth(1)), [nth(2)]);

    let mut store = store.reopened();
    assert_eq!(store.tables.applied().last_push, nth(2));
    assert_eq!(store.publish("a"), nth(3));
}

#[test]
fn a_purge_keeps_the_lent_numbers_and_receipts_of_the_pushes_that_are_left() {
    let (mut store, client) = (store(), connection(1, 1, 1));
    let begin = store.tables.receipts_begin(AppId::DEFAULT);
    let no = store.subscribe(&client, "a").no;
    let (first, second) = (store.publish("a"), store.publish("a"));
    store.deliver(first, no);
    store.purge();
    assert_eq!(store.count(second, State::Pending), 1);
    let page = store.tables.receipts(begin, PageLimits { rows: 9, bytes: 1 << 20 });
    let told: Vec<_> = page.rows.iter().map(|row| row.deltas[0].push).collect();
    assert_eq!(told, [nth(2), nth(1)], "how the second stands, and that the first is purged");

    store.lose(&client, 0);
    assert!(store.tables.terminal_by_no(no).is_some(), "the second names it");
    store.purge();
    assert_eq!(store.tables.terminal_by_no(no), None);
}

#[test]
fn a_deleted_app_takes_its_pushes_along() {
    let mut store = store();
    let Applied::App(app) = store.apply(create("other")) else { panic!("no app") };
    let mut push = accept(message(PushKind::Identity, "a", None), Audience::All);
    push.message.app = app;
    store.apply(CommandBody::AcceptPush(push));
    assert!(store.tables.push(nth(1)).is_some());
    store.apply(CommandBody::DeleteApp { app });
    while !store.tables.apps_being_removed().is_empty() {
        store.apply(CommandBody::RemoveApp { app, limit: 100 });
    }
    assert_eq!(store.tables.push(nth(1)), None);
}
