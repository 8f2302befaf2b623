//! Tests the import of devices, and what their native addresses do.

use cluster_proto::{
    AppId, Audience, Level, PushKind, State, TerminalNo, TerminalSet,
    audience::OptOut,
    command::{AcceptOption, AudienceChange, CommandBody, NewTerminal, TerminalChange},
    fallback::{FallbackChange, FallbackOptions, Unless},
    receipts::Feed,
    wake::{
        Address, AddressKind, Attempt, AttemptResult, Device, DeviceImport, NativeApp, Registrant, Service,
        Target,
    },
};
use tables::{
    Applied, ImportCounts,
    world::{
        fallback::set_webhook,
        id, message,
        store::{Store, accept, set},
    },
};

const APP: AppId = AppId::DEFAULT;

fn raise(store: &mut Store, level: Level) {
    store.apply(CommandBody::Raise { level, settings: Default::default() });
}

fn store() -> Store {
    let mut store = Store::new();
    raise(&mut store, Level::V0_3);
    raise(&mut store, Level::V0_4);
    store
}

fn device(n: u32, token: &str) -> Device {
    let address = Address { target: Target::FcmToken(token.to_owned()), key: None };
    Device {
        terminal: NewTerminal { id: id(n), tags: None, alias: Some(format!("user-{n}")) },
        profile: Default::default(),
        address: Some(address.of_native(Some(NativeApp::Platform))),
        is_opted_out: false,
        declined_categories: Vec::new(),
        is_unreachable: false,
        user_tag_keys: Vec::new(),
        record: None,
    }
}

fn unreachable(n: u32) -> Device {
    let terminal = NewTerminal { id: id(n), tags: None, alias: None };
    Device { terminal, address: None, is_unreachable: true, ..device(n, "") }
}

fn import(store: &mut Store, devices: Vec<Device>) -> ImportCounts {
    import_with(store, false, devices)
}

fn import_with(store: &mut Store, restores_deleted: bool, devices: Vec<Device>) -> ImportCounts {
    let import = DeviceImport { app: APP, signed_by: None, restores_deleted, devices };
    match store.apply(CommandBody::ImportDevices(Box::new(import))) {
        Applied::Imported(counts) => counts,
        other => panic!("{other:?}"),
    }
}

fn no(store: &Store, n: u32) -> TerminalNo {
    store.tables.terminal_no(APP, &id(n)).unwrap()
}

fn selected(store: &mut Store, audience: Audience) -> u64 {
    let push = store.push(PushKind::Identity, audience);
    store.count(push, State::Pending)
}

#[test]
fn a_repeated_import_undoes_no_sign_out_or_opt_in_and_brings_back_no_dead_address() {
    let mut store = store();
    let devices = || vec![device(0, "a"), Device { is_opted_out: true, ..device(1, "b") }, device(2, "c")];
    assert_eq!(import(&mut store, devices()), ImportCounts { added: 3, ..Default::default() });
    let [signed_out, opted_in, dead] = [0, 1, 2].map(|n| no(&store, n));
    assert_eq!(store.tables.opted_out(APP, &set(0..9)), TerminalSet::one(opted_in));

    store.apply(CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no: signed_out, only: None }));
    let names = vec![OptOut::Terminal(id(1))];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: false }));
    let (push, address) = (store.waking_push(None), store.address_version(dead.0).unwrap());
    store.record_wake(push, AttemptResult::Gone(Attempt { no: dead, address, account: 0 }));

    assert_eq!(import(&mut store, devices()), ImportCounts { unchanged: 3, ..Default::default() });
    assert_eq!(store.tables.terminal_by_no(signed_out).unwrap().alias, None);
    assert!(store.tables.opted_out(APP, &set(0..9)).is_empty());
    assert_eq!([signed_out, dead].map(|no| store.address_version(no.0).is_some()), [true, false]);
}

#[test]
fn an_import_keeps_the_address_of_an_updated_app() {
    let mut store = store();
    import(&mut store, vec![device(0, "a")]);
    let no = no(&store, 0);
    store.set_address(no.0, "a", Registrant::BackEnd);
    assert_eq!(
        import(&mut store, vec![device(0, "b")]),
        ImportCounts { have_library: 1, ..Default::default() }
    );
    assert_eq!(store.tables.wake_addresses(APP, [no])[0].1.address.target, Target::FcmToken("a".to_owned()));

    store.apply(CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no, only: None }));
    assert_eq!(import(&mut store, vec![device(0, "c")]).have_library, 1);
    assert_eq!(store.address_version(no.0), None);
}

#[test]
fn a_library_from_before_the_import_or_from_an_export_never_becomes_native() {
    let mut store = store();
    store.register(1);
    let first = no(&store, 0);
    store.set_address(first.0, "a", Registrant::BackEnd);
    let address = Some(Address { target: Target::FcmToken("b".to_owned()), key: None });
    import(&mut store, vec![device(0, "a"), Device { address, ..device(1, "b") }]);
    store.apply(CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no: first, only: None }));
    assert_eq!(import(&mut store, vec![device(0, "c"), device(1, "b")]).have_library, 2);
}

#[test]
fn another_sdk_or_category_brings_back_no_removed_address_or_opt_out() {
    let mut store = store();
    let mut devices = vec![Device { is_opted_out: true, ..device(0, "a") }, device(1, "b")];
    import(&mut store, devices.clone());
    let names = vec![OptOut::Terminal(id(0))];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: false }));
    store.apply(CommandBody::Revoke { app: APP, terminal: Some(id(1)), issued_until: 9 });

    for device in &mut devices {
        let target = device.address.take().unwrap().target.bare().clone();
        device.address = Some(Address { target, key: None }.of_native(Some(NativeApp::OneSignal)));
        device.declined_categories.push("news".to_owned());
    }
    import(&mut store, devices);
    let addresses = store.tables.wake_addresses(APP, [0, 1].map(|n| no(&store, n)));
    let sdks: Vec<_> = addresses.iter().map(|(_, row)| row.address.target.native()).collect();
    assert_eq!(sdks, [Some(NativeApp::OneSignal)]);
    assert!(store.tables.opted_out(APP, &set(0..9)).is_empty());
}

#[test]
fn opt_outs_follow_an_address_whatever_the_order_of_its_ids() {
    let declining =
        Device { is_opted_out: true, declined_categories: vec!["news".to_owned()], ..device(0, "a") };
    let other = device(1, "a");
    for files in [
        vec![vec![declining.clone(), other.clone()]],
        vec![vec![other.clone(), declining.clone()]],
        vec![vec![declining.clone()], vec![other.clone()]],
        vec![vec![declining.clone()], vec![unreachable(0)], vec![other.clone()]],
        vec![vec![device(0, "a")], vec![other.clone(), declining.clone()]],
        vec![vec![device(0, "a"), other], vec![declining]],
    ] {
        let mut store = store();
        for devices in files {
            import(&mut store, devices);
        }
        let holder = store.tables.terminal_with_address(APP, &Target::FcmToken("a".to_owned())).unwrap();
        assert_eq!(store.tables.opted_out(APP, &TerminalSet::one(holder)).len(), 1);
        assert!(store.tables.opted_out_categories(APP, holder).contains("news"));
    }
}

#[test]
fn a_library_with_another_id_gets_the_opt_out_of_its_row_and_stays_signed_out() {
    let mut store = store();
    store.register(1);
    let (library, row) = (no(&store, 0), Device { is_opted_out: true, ..device(7, "a") });
    store.set_address(library.0, "a", Registrant::BackEnd);
    assert_eq!(import(&mut store, vec![row.clone()]).have_library, 1);
    assert_eq!(store.tables.opted_out(APP, &set(0..9)), TerminalSet::one(library));

    store.apply(CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no: library, only: None }));
    import(&mut store, vec![row]);
    assert_eq!(store.tables.terminal_no(APP, &id(7)), None);
}

#[test]
fn a_library_that_takes_a_native_address_takes_its_opt_outs() {
    let mut store = store();
    store.register(2);
    let declined_categories = vec!["news".to_owned()];
    import(&mut store, vec![Device { is_opted_out: true, declined_categories, ..device(7, "a") }]);
    let [library, next] = [0, 1].map(|n| no(&store, n));
    store.set_address(library.0, "a", Registrant::BackEnd);
    assert!(store.tables.opted_out_categories(APP, library).contains("news"));

    // Between libraries, an address moves without them, as in 0.3.0.
    store.set_address(next.0, "a", Registrant::BackEnd);
    assert_eq!(store.tables.opted_out(APP, &set([library.0, next.0])), TerminalSet::one(library));
}

#[test]
fn an_unreachable_device_is_not_registered_and_loses_only_an_imported_native_address() {
    let mut store = store();
    let devices = || vec![device(0, "a"), device(1, "b"), device(2, "c")];
    import(&mut store, devices());
    let [native, updated, deleted] = [0, 1, 2].map(|n| no(&store, n));
    store.set_address(updated.0, "b", Registrant::BackEnd);
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(deleted) });
    let unreachable = |n| Device { is_opted_out: n == 3, ..unreachable(n) };
    let counts = import(&mut store, (0..4).map(unreachable).collect());
    assert_eq!(counts, ImportCounts { removed_addresses: 1, ..Default::default() });
    assert_eq!([native, updated].map(|no| store.tables.wake_addresses(APP, [no]).len()), [0, 1]);
    assert_eq!(selected(&mut store, Audience::Address(AddressKind::Any)), 1);
    assert_eq!(import(&mut store, vec![unreachable(0)]), ImportCounts::default());
    assert_eq!(store.tables.terminal_no(APP, &id(3)), None);

    let counts = import(&mut store, [devices(), vec![device(3, "d")]].concat());
    assert_eq!(
        counts,
        ImportCounts { added: 1, changed: 1, have_library: 1, deleted: 1, ..Default::default() }
    );
    assert_eq!(store.tables.wake_addresses(APP, [native]).len(), 1);
    assert_eq!(store.tables.opted_out(APP, &set(0..9)), TerminalSet::one(no(&store, 3)));
}

#[test]
fn an_address_returns_to_its_earlier_terminal_only_if_the_later_one_is_unreachable() {
    for (later, returns) in [(device(1, "a"), false), (unreachable(1), true), (device(1, "b"), false)] {
        let mut store = store();
        import(&mut store, vec![device(0, "a")]);
        import(&mut store, vec![device(1, "a")]);
        assert_eq!(import(&mut store, vec![device(0, "a"), later]).address_taken, 1);
        assert_eq!(import(&mut store, vec![device(0, "a")]).changed, u64::from(returns));
        assert_eq!(store.tables.wake_addresses(APP, [no(&store, 0)]).len(), usize::from(returns));
    }
}

#[test]
fn an_address_does_not_return_from_a_library_that_has_signed_out() {
    let mut store = store();
    store.register(1);
    import(&mut store, vec![device(7, "a")]);
    store.set_address(1, "a", Registrant::BackEnd);
    store.apply(CommandBody::Revoke { app: APP, terminal: Some(id(0)), issued_until: 9 });
    import(&mut store, vec![device(7, "a")]);
    assert_eq!(store.address_version(no(&store, 7).0), None);
}

#[test]
fn a_deleted_terminal_comes_back_only_on_request_or_with_a_new_address() {
    let mut store = store();
    let devices = || vec![device(0, "a"), device(1, "b")];
    import(&mut store, devices());
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set(0..9) });
    assert_eq!(import(&mut store, devices()), ImportCounts { deleted: 2, ..Default::default() });
    assert_eq!(import(&mut store, vec![device(0, "c")]).added, 1);
    assert_eq!(import_with(&mut store, true, vec![device(1, "b")]).added, 1);
    for n in [0, 1] {
        assert!(store.tables.terminal_by_no(no(&store, n)).unwrap().alias.is_some());
        assert!(store.address_version(no(&store, n).0).is_some());
    }
}

#[test]
fn acceptance_settles_a_native_address_as_sent() {
    for size in [10, 200] {
        let mut store = store();
        import(&mut store, (0..size).map(|n| device(n, &n.to_string())).collect());
        let push = store.waking_push(None);
        store.claim(push, set([1, 2]));
        store.record_wake(push, AttemptResult::SentNatively(set([1])));
        assert_eq!(store.tables.targets(push, State::Sent), Some(set([1])));
        assert_eq!(store.count(push, State::Pending), u64::from(size) - 1);
    }
}

#[test]
fn audiences_select_the_addresses_from_before_and_after_the_upgrade() {
    let mut store = Store::with_steps_of(30);
    raise(&mut store, Level::V0_3);
    store.register(50);
    for no in 1..=40 {
        store.set_address(no, &no.to_string(), Registrant::BackEnd);
    }
    raise(&mut store, Level::V0_4);
    import(&mut store, vec![device(60, "a"), device(61, "b")]);
    store.finish_deferred();
    let kinds = [AddressKind::Any, AddressKind::Native, AddressKind::At(Service::Apns)];
    assert_eq!(kinds.map(|kind| selected(&mut store, Audience::Address(kind))), [42, 2, 0]);

    store.apply(CommandBody::Revoke { app: APP, terminal: None, issued_until: 9 });
    assert_eq!(selected(&mut store, Audience::Address(AddressKind::Any)), 0);
}

#[test]
fn a_terminal_whose_address_has_moved_leaves_the_fallback_to_its_successor() {
    let ann = |n| {
        let terminal = NewTerminal { id: id(n), tags: None, alias: Some("ann".to_owned()) };
        Device { terminal, ..device(n, "a") }
    };
    let guest = Device { terminal: NewTerminal { id: id(1), tags: None, alias: None }, ..device(1, "a") };
    let moved_on = Device { address: device(0, "b").address, ..ann(0) };
    for (later, audience, expected) in [
        (vec![ann(1)], vec![1, 2], vec![2]),
        (vec![guest], vec![1, 2], vec![1, 2]),
        (vec![ann(1), ann(2), Device { address: device(1, "b").address, ..ann(1) }], vec![1, 3], vec![3]),
        (vec![ann(1), unreachable(1), ann(0), unreachable(0), ann(1)], vec![1, 2], vec![2]),
        (vec![ann(1), ann(2)], vec![1, 3], vec![3]),
        (vec![ann(1), Device { is_opted_out: true, ..ann(1) }], vec![1], vec![]),
        // The phone does not get this push, belongs to somebody else, or is another phone.
        (vec![ann(1)], vec![1], vec![1]),
        (vec![device(1, "a")], vec![1, 2], vec![1, 2]),
        (vec![ann(1), moved_on], vec![1, 2], vec![1, 2]),
    ] {
        let mut store = store();
        store.apply(set_webhook(APP));
        for device in [ann(0)].into_iter().chain(later.clone()) {
            import(&mut store, vec![device]);
        }
        assert_eq!(
            handed_over(&mut store, Audience::Known(audience.iter().map(|no| id(no - 1)).collect())),
            expected,
            "{later:?}"
        );
    }
}

#[test]
fn a_deleted_terminal_still_links_the_terminals_before_and_after_it() {
    let mut store = store();
    store.apply(set_webhook(APP));
    store.register(1);
    for n in [7, 8] {
        let terminal = NewTerminal { id: id(n), tags: None, alias: None };
        import(&mut store, vec![Device { terminal, ..device(n, "a") }]);
    }
    store.set_address(1, "a", Registrant::BackEnd);
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([3]) });
    assert_eq!(handed_over(&mut store, Audience::All), [1]);
}

#[test]
fn a_terminal_that_has_had_a_new_address_is_no_longer_replaced() {
    let mut store = store();
    store.apply(set_webhook(APP));
    for (n, token) in [(0, "a"), (1, "a"), (0, "b")] {
        let terminal = NewTerminal { id: id(n), tags: None, alias: None };
        import(&mut store, vec![Device { terminal, ..device(n, token) }]);
    }
    store.apply(CommandBody::Revoke { app: APP, terminal: Some(id(0)), issued_until: 9 });
    assert_eq!(handed_over(&mut store, Audience::All), [1, 2]);
}

/// Sends a push that reaches nobody, and returns the terminals that its fallback posts.
fn handed_over(store: &mut Store, audience: Audience) -> Vec<u32> {
    let options = FallbackOptions { after_ms: 1_000, unless: Unless::Delivered };
    let push = accept(message(PushKind::Identity, "a", None), audience);
    store.apply(CommandBody::accept_push(push, vec![AcceptOption::Fallback(options)]));
    store.at_ms += 2_000;
    let step = FallbackChange::HandOver { due_before_ms: store.at_ms, limit: 100, local_minutes: [].into() };
    store.apply(CommandBody::Fallback(step));
    let place = store.tables.webhook(APP, Feed::Fallback).unwrap().cursor;
    store.tables.hand_overs(place, 100).items.iter().map(|item| item.no.0).collect()
}
