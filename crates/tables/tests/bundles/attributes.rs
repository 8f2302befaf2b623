//! Tests the categories and aliased audiences that bundles keep in their own rows from level 9.

use cluster_proto::{
    AppId, Audience, Level, PushId, TerminalNo,
    command::{AcceptOption, AcceptPush, CallBundle, CommandBody, IdempotencyKey, NewTerminal},
    settings::ClusterSettings,
};
use tables::{
    Applied,
    world::{id, store::Store},
};

use super::{pass, purge, rows, store, to};

const PERSONAL: u8 = 0x3c;
const CATEGORIES: u8 = 0xcc;
const PHONE: TerminalNo = TerminalNo(1);
const TABLET: TerminalNo = TerminalNo(2);

/// Ada has the phone and the tablet.
fn with_ada() -> Store {
    let mut store = store();
    let terminals = (0..2).map(|n| NewTerminal { id: id(n), tags: None, alias: Some("ada".to_owned()) });
    store.apply(CommandBody::RegisterTerminals { app: AppId::DEFAULT, terminals: terminals.collect() });
    store
}

fn raise(store: &mut Store) {
    store.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
}

fn to_ada() -> AcceptPush {
    AcceptPush { audience: Audience::Aliases(vec!["ada".to_owned()]), ..to(0, b"x") }
}

fn send<const N: usize>(store: &mut Store, pushes: [(AcceptPush, Option<&str>); N]) -> [PushId; N] {
    let mut bundle = CallBundle::with_room(store.tables.level(), N, &pushes[0].0);
    for (push, category) in pushes {
        bundle.add(push, category.map(|name| AcceptOption::Category(name.to_owned())).into_iter().collect());
    }
    let results = store.apply(bundle.close("shop".to_owned()));
    std::array::from_fn(|nth| match results.each()[nth] {
        Applied::Accepted { push, .. } => push,
        ref other => panic!("{other:?}"),
    })
}

#[test]
fn a_push_to_a_user_with_a_category_has_no_rows_of_its_own_and_keeps_both_until_its_purge() {
    let mut store = with_ada();
    raise(&mut store);
    let ids @ [first, by_id, last] =
        send(&mut store, [(to_ada(), Some("orders")), (to(0, b"x"), None), (to_ada(), Some("news"))]);
    // One row says that categories were used.
    assert_eq!([rows(&store, PERSONAL), rows(&store, CATEGORIES)], [0, 1]);
    let categories = |store: &Store| ids.map(|push| store.tables.category(push).unwrap_or_default());
    assert_eq!(categories(&store), ["orders", "", "news"]);
    assert_eq!(store.tables.pending_for(PHONE, false), [first, last]);
    assert_eq!(store.tables.pending_for(PHONE, true), [first, by_id, last]);

    [PHONE, TABLET].into_iter().for_each(|no| store.deliver(first, no));
    pass(&mut store, 3_000);
    purge(&mut store, 10);
    let store = store.reopened();
    assert_eq!(categories(&store), ["", "", "news"]);
    assert_eq!(store.tables.pending_for(TABLET, false), [last]);
}

#[test]
fn the_rows_that_level_8_has_written_are_still_read_and_purged() {
    let mut store = with_ada();
    let [push] = send(&mut store, [(to_ada(), Some("orders"))]);
    assert_eq!([rows(&store, PERSONAL), rows(&store, CATEGORIES)], [1, 2]);
    raise(&mut store);
    assert_eq!(store.tables.category(push).as_deref(), Some("orders"));
    assert_eq!(store.tables.pending_for(TABLET, false), [push]);
    [PHONE, TABLET].into_iter().for_each(|no| store.deliver(push, no));
    purge(&mut store, 10);
    assert_eq!([rows(&store, PERSONAL), rows(&store, CATEGORIES)], [0, 1]);
}

#[test]
fn the_count_of_a_users_devices_is_the_same_before_and_after_a_push_and_follows_a_new_device() {
    let mut store = with_ada();
    raise(&mut store);
    let count = |store: &Store| store.tables.device_count(AppId::DEFAULT, "ada");
    assert_eq!(count(&store), Some(2));
    send(&mut store, [(to_ada(), None), (to_ada(), None)]);
    assert_eq!(count(&store), Some(2));
    let terminals = vec![NewTerminal { id: id(2), tags: None, alias: Some("ada".to_owned()) }];
    store.apply(CommandBody::RegisterTerminals { app: AppId::DEFAULT, terminals });
    assert_eq!(count(&store), Some(3));
}

#[test]
fn a_bundle_finds_the_idempotency_keys_of_earlier_entries_and_of_its_own_pushes() {
    let mut store = with_ada();
    raise(&mut store);
    let keyed = |key: &str| {
        let idempotency = Some(IdempotencyKey { key: key.to_owned(), digest: 0 });
        (AcceptPush { idempotency, ..to_ada() }, None)
    };
    let [a, b] = send(&mut store, ["a", "b"].map(keyed));
    let c = PushId(b.0 + 1);
    assert_eq!(send(&mut store, ["c", "b", "c", "a"].map(keyed)), [c, b, c, a]);
}
