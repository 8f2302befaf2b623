use cluster_proto::{
    Audience, PushId, TerminalNo,
    audience::OptOut,
    command::{AcceptOption, AcceptPush, AudienceChange, CommandBody, Pace, TerminalChange},
    fallback::{FallbackChange, FallbackOptions, Unless},
    profile::{ProfileChange, QuietHours},
    receipts::Feed,
    user::{RecordChange, UserChange},
};
use tables::{
    Meter, Queue,
    world::{
        fallback::set_webhook,
        localized::{ZONES, local_time, set_profiles, texts},
        people::{command, fallback_per_user, news, set_alias, set_cap},
        store::{Store, set},
    },
};

use super::{APP, HOUR_MS, planned, release, to, to_users};

const AFTER_MS: u64 = 600_000;
/// The clock of the tests begins at midnight.
const NIGHT: ProfileChange = ProfileChange {
    language: None,
    time_zone: None,
    quiet_hours: Some(Some(QuietHours { from_minute: 0, to_minute: 120 })),
};

fn store(users: u32, devices: u32) -> Store {
    let mut store = super::store(users, devices);
    store.apply(set_webhook(APP));
    store.apply(fallback_per_user());
    store
}

fn send(store: &mut Store, push: AcceptPush, mut options: Vec<AcceptOption>) -> PushId {
    options.push(AcceptOption::Fallback(FallbackOptions { after_ms: AFTER_MS, unless: Unless::Delivered }));
    super::send(store, push, options)
}

fn pass(store: &mut Store, ms: u64) {
    store.at_ms += ms;
    release(store);
    while store.tables.earliest(Queue::Fallback, store.at_ms + 1).is_some() {
        let minute = (store.at_ms / 60_000 % 1_440) as u16;
        let zones = store.tables.zones_of_deadlines(&[APP], store.at_ms + 1, 20);
        let local_minutes = zones.into_iter().map(|zone| (zone, minute)).collect();
        store.apply(CommandBody::Fallback(FallbackChange::HandOver {
            due_before_ms: store.at_ms + 1,
            limit: 20,
            local_minutes,
        }));
    }
}

/// Lets time pass, and posts. Returns each item's user, followed by `!` if it has no terminal.
fn items_after(store: &mut Store, ms: u64) -> Vec<String> {
    pass(store, ms);
    let webhook = store.tables.webhook(APP, Feed::Fallback).unwrap();
    let page = store.tables.hand_overs(webhook.cursor, 10_000);
    store.apply(CommandBody::AdvanceWebhook {
        app: APP,
        generation: webhook.generation,
        place: page.next,
        is_gone: false,
    });
    page.items
        .into_iter()
        .map(|item| item.alias.unwrap() + if item.terminal.is_some() { "" } else { "!" })
        .collect()
}

fn set_profile(store: &mut Store, user: &str, profile: ProfileChange) {
    store.apply(command(UserChange::SetRecord(
        APP,
        user.to_owned(),
        RecordChange { profile, ..RecordChange::default() },
    )));
}

#[test]
fn each_unreached_user_gives_one_item() {
    for users in [3, 40] {
        let mut store = store(users, 3);
        let push = send(&mut store, to(Audience::All), Vec::new());
        store.deliver(push, TerminalNo(2 * users + 1));
        assert_eq!(
            items_after(&mut store, AFTER_MS),
            (1..users).map(|n| format!("u{n}")).collect::<Vec<_>>()
        );
        assert_eq!(store.tables.fallback(push).unwrap().handed_over, u64::from(users) - 1);
    }
}

#[test]
fn a_named_user_needs_no_device_unless_reached_before_or_opted_out() {
    let mut store = store(4, 1);
    let names = vec![OptOut::Alias("quiet".to_owned())];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: true }));
    let push = send(&mut store, to_users(&["u0", "u1", "u2", "u3", "new", "quiet"]), Vec::new());
    store.deliver(push, TerminalNo(1));
    store.apply(set_alias([1, 2], "next"));
    pass(&mut store, AFTER_MS);
    store.apply(set_alias([3], "next"));
    assert_eq!(items_after(&mut store, 0), ["u2!", "u3", "new!", "u1!"]);
    store.apply(CommandBody::ExpirePushes { pushes: vec![(push, set([]))] });
    store.at_ms += 2 * HOUR_MS;
    store.purge();
    assert!(store.tables.push(push).is_none());
    store.apply(CommandBody::Audience(AudienceChange::IndexUsers { limit: 100 }));
    assert_eq!(store.tables.rows_containing("new").unwrap(), [[0; 0]; 0]);
}

#[test]
fn a_push_that_waits_for_a_device_or_for_its_time_has_a_deadline_after_its_time() {
    let mut store = store(1, 1);
    send(&mut store, to_users(&["waiting"]), vec![AcceptOption::WaitForDevice]);
    let later = planned(to_users(&["scheduled"]), store.at_ms + HOUR_MS, Pace::AtOnce);
    send(&mut store, later.clone(), vec![AcceptOption::LateAudience]);
    let held = send(&mut store, later, vec![AcceptOption::LateAudience]);
    store.apply(CommandBody::HoldPush { app: APP, push: held });
    assert_eq!(items_after(&mut store, AFTER_MS), ["waiting!"]);
    assert_eq!(items_after(&mut store, HOUR_MS - AFTER_MS), [""; 0]);
    assert_eq!(items_after(&mut store, AFTER_MS), ["scheduled!"]);
    store.at_ms += 24 * HOUR_MS;
    store.apply(CommandBody::ExpirePushes { pushes: vec![(held, set([]))] });
    assert_eq!(items_after(&mut store, AFTER_MS), [""; 0]);
}

#[test]
fn a_user_waits_for_the_zone_of_the_last_device_or_of_the_record() {
    let mut store = store(2, 2);
    store.apply(set_profiles([1, 2], "es", ZONES[0]));
    store.apply(set_profiles([3, 4], "es", ZONES[2]));
    set_profile(
        &mut store,
        "far",
        ProfileChange { time_zone: Some(Some(ZONES[2].to_owned())), ..ProfileChange::default() },
    );
    let at_local = AcceptOption::AtLocal(local_time(store.at_ms + HOUR_MS, HOUR_MS));
    let push = send(&mut store, to_users(&["u0", "u1", "far", "near"]), vec![at_local]);
    assert_eq!(items_after(&mut store, HOUR_MS), [""; 0]);
    assert_eq!(items_after(&mut store, HOUR_MS), [""; 0]);
    assert_eq!(items_after(&mut store, HOUR_MS), ["near!"]);
    store.deliver(push, TerminalNo(3));
    let mut items = items_after(&mut store, AFTER_MS);
    items.sort();
    assert_eq!(items, ["far!", "u1"]);
    assert_eq!(items_after(&mut store, HOUR_MS), [""; 0]);
    assert_eq!(store.tables.fallback(push).unwrap().open_deadlines, 0);
}

#[test]
fn the_quiet_hours_of_any_device_or_of_the_record_postpone_the_item() {
    let mut store = store(1, 2);
    store.apply(CommandBody::Terminal(TerminalChange::RecordProfiles(APP, vec![(TerminalNo(2), NIGHT)])));
    set_profile(
        &mut store,
        "far",
        ProfileChange { time_zone: Some(Some("Europe/Oslo".to_owned())), ..NIGHT },
    );
    send(&mut store, to_users(&["u0", "far"]), Vec::new());
    assert_eq!(items_after(&mut store, HOUR_MS), [""; 0]);
    assert_eq!(items_after(&mut store, HOUR_MS), ["far!"]);
    assert_eq!(items_after(&mut store, AFTER_MS), ["u0"]);
}

#[test]
fn an_item_has_the_language_of_the_record_or_of_any_device() {
    let mut store = store(1, 2);
    store.apply(set_profiles([2], "pt-PT", "UTC"));
    set_profile(
        &mut store,
        "far",
        ProfileChange { language: Some(Some("es-MX".to_owned())), ..ProfileChange::default() },
    );
    let push = send(&mut store, to_users(&["u0", "far"]), vec![texts()]);
    pass(&mut store, AFTER_MS);
    let items = store.tables.hand_overs(store.tables.webhook(APP, Feed::Fallback).unwrap().cursor, 10).items;
    let text = |item: &tables::HandOver| {
        store.tables.user_edition(push, item.no, item.user_profile.as_ref().unwrap()).unwrap().message.payload
    };
    let mut all: Vec<_> = items.iter().map(text).collect();
    all.sort();
    assert_eq!(all, ["es", "pt"]);
}

#[test]
fn a_cap_also_limits_the_items_of_a_user_without_a_device() {
    let mut store = store(1, 1);
    store.apply(set_cap(1, 86_400));
    for _ in 0..3 {
        send(&mut store, to_users(&["u0", "new"]), vec![news()]);
    }
    let mut items = items_after(&mut store, AFTER_MS);
    items.sort();
    assert_eq!(items, ["new!", "u0"]);
}

#[test]
fn a_cap_also_limits_the_items_of_pushes_that_are_dropped_for_offline_terminals() {
    let mut store = store(1, 1);
    store.apply(set_cap(1, 86_400));
    for _ in 0..3 {
        send(
            &mut store,
            AcceptPush { online: Some(set([])), ..to(Audience::All) },
            vec![news(), AcceptOption::NowOrNever],
        );
    }
    assert_eq!(items_after(&mut store, AFTER_MS), ["u0"]);
}

#[test]
fn a_named_user_who_signs_out_during_quiet_hours_still_gives_an_item() {
    let mut store = store(1, 1);
    store.apply(CommandBody::Terminal(TerminalChange::RecordProfiles(APP, vec![(TerminalNo(1), NIGHT)])));
    send(&mut store, to_users(&["u0"]), Vec::new());
    assert_eq!(items_after(&mut store, HOUR_MS), [""; 0]);
    store.apply(set_alias([1], "next"));
    assert_eq!(items_after(&mut store, 2 * HOUR_MS), ["u0!"]);
}

#[test]
fn a_user_without_a_device_stays_capped_after_the_pushes_are_purged_and_is_then_forgotten() {
    let mut store = store(1, 1);
    store.apply(set_cap(1, 7 * 86_400));
    let mut items = Vec::new();
    for _ in 0..4 {
        let push = send(&mut store, to_users(&["guest"]), vec![news()]);
        items.push(items_after(&mut store, AFTER_MS).len());
        purge_after(&mut store, 72 * HOUR_MS);
        assert!(store.tables.push(push).is_none());
    }
    assert_eq!(items, [1, 0, 0, 1]);
    let caps = store.tables.sending_rules(APP).unwrap().caps;
    assert_eq!(store.tables.capped_without_device(APP, &caps, &["guest", "u0"].map(str::to_owned).into()), 1);
    purge_after(&mut store, 8 * 24 * HOUR_MS);
    assert_eq!(store.tables.rows_containing("guest").unwrap(), [[0; 0]; 0]);
}

#[test]
fn a_user_who_returns_after_the_pushes_are_purged_is_still_capped_unless_erased() {
    for is_erased in [false, true] {
        let mut store = store(1, 1);
        store.apply(set_cap(1, 7 * 86_400));
        store.apply(set_alias([1], "guest"));
        let push = super::send(&mut store, to_users(&["guest"]), vec![news()]);
        store.deliver(push, TerminalNo(1));
        store.apply(set_alias([1], "next"));
        purge_after(&mut store, 72 * HOUR_MS);
        if is_erased {
            super::erasure::erase(&mut store, "guest");
            super::erasure::sweep(&mut store, 2_000);
            assert_eq!(store.tables.rows_containing("guest").unwrap(), [[0; 0]; 0]);
        }
        store.apply(set_alias([1], "guest"));
        let caps = store.tables.sending_rules(APP).unwrap().caps;
        assert_eq!(store.tables.capped(APP, &caps, &set([1])).is_empty(), is_erased);
    }
}

fn purge_after(store: &mut Store, ms: u64) {
    super::caps::pass(store, ms);
    store.purge();
    while store.tables.user_index_due().is_some() {
        store.apply(CommandBody::Audience(AudienceChange::IndexUsers { limit: 100 }));
    }
}

fn keyed(names: &[&str], key: &str) -> AcceptPush {
    let mut push = to_users(names);
    push.options.collapse_key = Some(key.to_owned());
    push
}

#[test]
fn a_newer_push_with_the_same_key_replaces_the_item_of_a_user_without_a_device() {
    for others in [0, 300] {
        let mut store = store(1, 1);
        let others: Vec<_> = (0..others).map(|n| format!("other-{n}")).collect();
        let names: Vec<_> = others.iter().map(String::as_str).chain(["ada"]).collect();
        send(&mut store, keyed(&["ada", "bob", "eva", "kim", "lee", "max"], "score"), Vec::new());
        store.at_ms += AFTER_MS / 2;
        send(&mut store, keyed(&names, "score"), Vec::new());
        send(&mut store, keyed(&["bob"], "weather"), Vec::new());
        super::send(&mut store, keyed(&["eva"], "score"), Vec::new());
        send(&mut store, keyed(&["kim"], "score"), vec![news()]);
        let recalled = send(&mut store, keyed(&["lee"], "score"), Vec::new());
        store.apply(CommandBody::CancelPush { app: APP, push: recalled, in_flight: set([]) });
        let later = planned(keyed(&["max"], "score"), store.at_ms + HOUR_MS, Pace::AtOnce);
        send(&mut store, later.clone(), vec![AcceptOption::LateAudience]);
        send(&mut store, later, Vec::new());
        assert_eq!(items_after(&mut store, AFTER_MS / 2), ["bob!", "eva!", "kim!", "lee!", "max!"]);
        assert!(items_after(&mut store, AFTER_MS / 2).contains(&"ada!".to_owned()));

        items_after(&mut store, HOUR_MS);
        items_after(&mut store, AFTER_MS);
        purge_after(&mut store, 72 * HOUR_MS);
        assert_eq!(store.tables.rows_containing("score").unwrap(), [[0; 0]; 0]);
    }
}

#[test]
fn a_scheduled_push_keeps_its_item_despite_a_push_that_was_accepted_later_and_released_earlier() {
    for options in [vec![], vec![AcceptOption::LateAudience]] {
        let mut store = store(1, 1);
        let scheduled = planned(keyed(&["ada"], "order"), store.at_ms + HOUR_MS, Pace::AtOnce);
        send(&mut store, scheduled, options);
        send(&mut store, keyed(&["ada"], "order"), Vec::new());
        let items = [AFTER_MS, HOUR_MS - AFTER_MS, AFTER_MS].map(|ms| items_after(&mut store, ms).len());
        assert_eq!(items, [1, 0, 1]);
    }
}

#[test]
fn a_capped_push_does_not_replace_the_item_of_a_user_who_has_signed_out() {
    let mut store = store(1, 1);
    store.apply(set_cap(1, 86_400));
    for _ in 0..2 {
        send(&mut store, keyed(&["u0"], "score"), vec![news()]);
    }
    store.apply(set_alias([1], "next"));
    assert_eq!(items_after(&mut store, AFTER_MS), ["u0!"]);
}

#[test]
fn a_waiting_push_keeps_its_item_if_its_replacement_is_stopped_for_the_user() {
    let mut store = store(1, 1);
    let (category, names) = ("news".to_owned(), vec![OptOut::Alias("ada".to_owned())]);
    store.apply(CommandBody::Audience(AudienceChange::SetCategoryOptOuts {
        app: APP,
        category,
        names,
        is_out: true,
    }));
    for (user, more) in [("ada", None), ("ada", Some(news())), ("bob", None), ("bob", None)] {
        send(
            &mut store,
            keyed(&[user], "score"),
            more.into_iter().chain([AcceptOption::WaitForDevice]).collect(),
        );
    }
    assert_eq!(items_after(&mut store, AFTER_MS), ["ada!", "bob!"]);
}

#[test]
fn a_long_series_of_pushes_that_replace_nothing_is_handed_over_in_bounded_steps() {
    const LIMIT: u32 = 1_024;
    for (users, pushes) in [(1, 100), (16, 66)] {
        let mut store = store(1, 1);
        store.apply(set_cap(1, 86_400));
        let mut names: Vec<_> = (0..users).map(|n| format!("user-{n}")).collect();
        for _ in 0..pushes {
            let names: Vec<_> = names.iter().map(String::as_str).collect();
            send(&mut store, keyed(&names, "score"), vec![news()]);
        }
        store.at_ms += AFTER_MS;
        let meter = Meter::start();
        store.apply(CommandBody::Fallback(FallbackChange::HandOver {
            due_before_ms: store.at_ms + 1,
            limit: LIMIT,
            local_minutes: Default::default(),
        }));
        assert!(meter.rows() < 4 * u64::from(LIMIT), "{users} users: {} rows", meter.rows());

        let mut items = items_after(&mut store, 0);
        names.iter_mut().for_each(|name| name.push('!'));
        items.sort();
        names.sort();
        assert_eq!(items, names);
    }
}

#[test]
fn a_purged_replacement_drops_the_item_only_of_a_waiting_push_that_was_not_due_yet() {
    let mut store = store(1, 1);
    let waits = || vec![AcceptOption::WaitForDevice, AcceptOption::LateAudience];
    send(&mut store, keyed(&["ada"], "score"), waits());
    let scheduled = planned(keyed(&["bob"], "score"), store.at_ms + 60_000, Pace::AtOnce);
    send(&mut store, scheduled, waits());
    let newer = ["ada", "bob"].map(|user| super::send(&mut store, keyed(&[user], "score"), vec![news()]));
    for push in newer {
        store.apply(CommandBody::CancelPush { app: APP, push, in_flight: set([]) });
    }
    purge_after(&mut store, 1_000);
    assert!(newer.iter().all(|push| store.tables.push(*push).is_none()));
    assert_eq!(items_after(&mut store, HOUR_MS), ["ada!"]);
}
