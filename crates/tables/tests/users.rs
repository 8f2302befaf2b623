//! Tests the index of users, the audience `users(X)`, and funnels.

use cluster_proto::{
    AppId, AppReceipt, Level, Outcome, PushId, PushKind, TerminalNo, TerminalSet,
    campaign::{PushLabel, PushLabels},
    command::{AcceptOption, AttributeChange, AudienceChange, CommandBody, NewTerminal, Pace, ReleasePlan},
    limits::PACED_USERS_TERMINALS_MAX,
    link::{AppReceipts, PushName},
    wake::{AttemptResult, Form, Service, WakeChange, WakeOptions},
};
use fabric_core::audience::parse;
use tables::{
    Applied, Funnel, FunnelBy, FunnelOf, Refusal,
    world::{
        id, message,
        store::{Store, accept, create, set},
    },
};

const APP: AppId = AppId::DEFAULT;
/// Few terminals are looked up one by one, and many are scanned.
const SIZES: [u32; 2] = [6, 2_200];

/// Terminals 1 and 2 belong to `u1`, 3 and 4 to `u2`, and so on.
fn register(store: &mut Store, app: AppId, count: u32) {
    let terminal =
        |no: u32| NewTerminal { id: id(no), tags: None, alias: Some(format!("u{}", no.div_ceil(2))) };
    store.apply(CommandBody::RegisterTerminals { app, terminals: (1..=count).map(terminal).collect() });
}

fn raise(store: &mut Store) {
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: Default::default() });
}

fn store(terminals: u32) -> Store {
    let mut store = Store::new();
    raise(&mut store);
    register(&mut store, APP, terminals);
    store
}

fn set_alias(store: &mut Store, no: u32, alias: &str) {
    let change = AttributeChange { alias: Some(alias.to_owned()), ..AttributeChange::default() };
    store.apply(CommandBody::UpdateTerminals { app: APP, terminals: set([no]), change });
}

fn sale() -> PushLabel {
    PushLabel { key: "c".to_owned(), value: "sale".to_owned() }
}

fn push_with(store: &mut Store, to: &str, at_ms: Option<u64>, mut options: Vec<AcceptOption>) -> PushId {
    let mut push = accept(message(PushKind::Identity, "a", None), parse(to).unwrap());
    push.options.release = at_ms.map(|not_before_ms| ReleasePlan { not_before_ms, pace: Pace::AtOnce });
    options.push(AcceptOption::Labels(PushLabels(vec![sale()])));
    match store.apply(CommandBody::accept_push(push, options)) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

fn push(store: &mut Store, to: &str) -> PushId {
    push_with(store, to, None, Vec::new())
}

fn open(store: &mut Store, push: PushId, no: u32) {
    let (no, pushes) = (TerminalNo(no), vec![PushName::Id(push)]);
    store.apply(CommandBody::RecordAppReceipts(AppReceipts {
        app: APP,
        no,
        what: AppReceipt::Opened,
        pushes,
    }));
}

fn select(store: &Store, audience: &str) -> Result<TerminalSet, Refusal> {
    store.tables.resolve(&parse(audience).unwrap(), APP, "a", None, store.at_ms)
}

fn funnel(store: &Store, by: FunnelBy) -> Funnel {
    store.tables.funnel(APP, &FunnelOf::Campaign(sale()), by).unwrap()
}

fn finish_indexing(store: &mut Store) {
    while store.tables.user_index_due().is_some() {
        store.apply(CommandBody::Audience(AudienceChange::IndexUsers { limit: 100 }));
    }
}

fn index_rows(store: &Store) -> usize {
    store.tables.rows_by_tag().unwrap().range(0xd2..=0xd3).map(|(_, rows)| rows).sum()
}

#[test]
fn users_selects_all_devices_and_a_terminal_without_alias_is_its_own_user() {
    for size in SIZES {
        let mut store = store(size);
        set_alias(&mut store, 1, "");
        set_alias(&mut store, 2, "");
        let sent = push(&mut store, "all");
        store.receipt(sent, Outcome::Delivered, set((2..=size).step_by(2)));
        assert_eq!(select(&store, &format!("users(delivered:{sent})")), Ok(set(2..=size)));
        assert_eq!(select(&store, "not users(delivered:c=sale)"), Ok(set([1])));
        let total = funnel(&store, FunnelBy::User).total;
        assert_eq!((total.delivered, total.pending), (u64::from(size / 2), 1));
    }
}

#[test]
fn a_status_stays_with_the_user_who_leaves_a_terminal() {
    for size in SIZES {
        let mut store = store(size);
        let sent = push(&mut store, "all");
        store.receipt(sent, Outcome::Delivered, set(1..=size));
        open(&mut store, sent, 1);
        set_alias(&mut store, 1, "u2");
        for of in [sent.to_string(), sale().to_string()] {
            assert_eq!(select(&store, &format!("users(opened:{of})")), Ok(set([2])));
            assert_eq!(select(&store, &format!("users(delivered:{of} and opened:{of})")), Ok(set([2])));
        }
        open(&mut store, sent, 3);
        assert_eq!(funnel(&store, FunnelBy::User).total.opened, 2);

        store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([1, 2]) });
        set_alias(&mut store, 5, "u1");
        assert_eq!(select(&store, "users(opened:c=sale)"), Ok(set(3..=5)));
        assert_eq!(select(&store, "users(delivered:c=sale)"), Ok(set(3..=size)));
        assert_eq!(funnel(&store, FunnelBy::User).total.audience(), u64::from(size / 2));
    }
}

#[test]
fn a_user_who_returns_to_a_terminal_has_its_status_again() {
    let mut store = store(1);
    let sent = push(&mut store, "all");
    open(&mut store, sent, 1);
    set_alias(&mut store, 1, "");
    assert_eq!(select(&store, "users(opened:c=sale)"), Ok(set([])));
    set_alias(&mut store, 1, "u1");
    assert_eq!(select(&store, "users(not opened:c=sale)"), Ok(set([])));
}

#[test]
fn a_scheduled_push_belongs_to_the_user_at_its_release() {
    let mut store = store(4);
    let sent = push_with(&mut store, "all", Some(60_000), Vec::new());
    set_alias(&mut store, 1, "u2");
    store.at_ms = 60_000;
    store.apply(CommandBody::ReleasePushes { limit: 9 });
    open(&mut store, sent, 1);
    assert_eq!(select(&store, "users(opened:c=sale)"), Ok(set([1, 3, 4])));
}

#[test]
fn a_logout_takes_a_push_to_users_but_not_one_that_only_excludes_users() {
    let mut store = store(4);
    let personal = push(&mut store, "users(all)");
    push(&mut store, "not users(alias:u2)");
    assert_eq!(store.tables.pending_for(TerminalNo(1), false), [personal]);
}

#[test]
fn scheduling_a_reminder_changes_neither_the_audience_nor_the_open_rate() {
    let mut store = store(6);
    let sent = push(&mut store, "all");
    store.receipt(sent, Outcome::Delivered, set(1..=4));
    open(&mut store, sent, 1);
    for options in [Vec::new(), vec![AcceptOption::LateAudience]] {
        push_with(&mut store, "not users(opened:c=sale)", Some(60_000), options);
    }
    for (by, audience, rate) in [(FunnelBy::Terminal, 6, 0.25), (FunnelBy::User, 3, 0.5)] {
        let Funnel { total, pushes, unknown_audiences, .. } = funnel(&store, by);
        assert_eq!(
            (total.audience(), total.open_rate(), pushes, unknown_audiences),
            (audience, Some(rate), 3, 1)
        );
    }
}

#[test]
fn the_channel_is_the_service_that_accepted_the_wake_whatever_the_address_is_now() {
    let mut store = store(6);
    let wake = WakeOptions { form: Form::Signal, grace_ms: 0, placeholder: String::new() };
    let sent = push_with(&mut store, "all", None, vec![AcceptOption::Wake(wake)]);
    let accepted = AttemptResult::AcceptedBy(Service::Apns, set([1, 2]));
    store.apply(CommandBody::Wake(WakeChange::Record(sent, vec![accepted])));
    store.receipt(sent, Outcome::Delivered, set([2, 3]));
    push(&mut store, "all");
    let rows = funnel(&store, FunnelBy::Channel).rows;
    let rows: Vec<_> =
        rows.iter().map(|(name, row)| (name.as_str(), row.audience(), row.delivered)).collect();
    assert_eq!(rows, [("apns", 2, 1), ("mqtt", 1, 1), ("none", 3, 0)]);
}

#[test]
fn the_funnel_of_another_apps_push_is_refused() {
    let mut store = store(2);
    let sent = push(&mut store, "all");
    assert_eq!(
        store.tables.funnel(AppId(9), &FunnelOf::Push(sent), FunnelBy::User),
        Err(Refusal::UnknownPush(sent))
    );
}

#[test]
fn old_aliases_are_indexed_in_steps_while_they_change_and_users_are_refused_until_then() {
    let mut store = Store::new();
    register(&mut store, APP, 4_400);
    assert_eq!((index_rows(&store), select(&store, "users(all)")), (0, Err(Refusal::UsersNotIndexed)));
    raise(&mut store);
    set_alias(&mut store, 1, "u2200");
    set_alias(&mut store, 4_398, "u2200");
    assert_eq!(select(&store, "users(all)"), Err(Refusal::UsersNotIndexed));
    let mut store = store.reopened();
    finish_indexing(&mut store);
    let aliases = store.tables.aliases(APP, ("", false), "", 9_999).unwrap().aliases;
    assert_eq!(aliases.len(), 2_200);
    let unusual: Vec<_> = aliases.iter().filter(|it| it.1 != 2).map(|it| (it.0.as_str(), it.1)).collect();
    assert_eq!(unusual, [("u1", 1), ("u2199", 1), ("u2200", 4)]);
}

#[test]
fn an_audience_of_level_8_is_never_logged_in_a_command_of_level_7() {
    let audience = parse("has:beta").unwrap();
    let push = accept(message(PushKind::Identity, "a", None), audience.clone());
    let save = AudienceChange::Save { app: APP, name: "beta".to_owned(), audience: Some(audience) };
    for body in
        [CommandBody::Audience(save), CommandBody::accept_push(push, vec![AcceptOption::IgnoreOptOut])]
    {
        assert_eq!(body.to_level_7().since(), Level::V0_3);
    }
}

#[test]
fn users_are_listed_in_pages_without_those_who_have_no_device() {
    let mut store = store(25);
    push(&mut store, "all");
    set_alias(&mut store, 25, "");
    let page = |after: &str| store.tables.aliases(APP, ("u1", false), after, 3).unwrap();
    assert_eq!((page("").aliases.len(), page("").next), (3, Some("u11".to_owned())));
    assert_eq!((page("u11").aliases, page("u11").next), (vec![("u12".to_owned(), 2)], None));
    assert!(page("z").aliases.is_empty());
}

#[test]
fn former_users_are_forgotten_with_the_pushes_of_their_time() {
    let mut store = store(2);
    let sent = push(&mut store, "all");
    store.receipt(sent, Outcome::Delivered, set([1, 2]));
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([1, 2]) });
    assert_eq!(store.tables.user_index_due(), None);
    store.purge();
    finish_indexing(&mut store);
    assert_eq!(index_rows(&store), 1, "only the counter stays");
}

#[test]
fn a_deleted_app_leaves_no_users() {
    let mut store = store(0);
    let Applied::App(app) = store.apply(create("other")) else { panic!("no app") };
    register(&mut store, app, 6);
    push(&mut store, "all");
    store.apply(CommandBody::DeleteTerminals { app, terminals: set(1..=3) });
    store.apply(CommandBody::DeleteApp { app });
    while !store.tables.apps_being_removed().is_empty() {
        store.apply(CommandBody::RemoveApp { app, limit: 2 });
    }
    assert_eq!(index_rows(&store), 0);
}

#[test]
fn an_audience_that_names_a_user_selects_the_same_devices_as_a_scan() {
    for size in SIZES {
        let mut store = store(size);
        let sent = push(&mut store, "all");
        store.receipt(sent, Outcome::Delivered, set((2..=size).step_by(2)));
        open(&mut store, sent, 1);
        open(&mut store, sent, 5);
        set_alias(&mut store, 1, "u2");
        store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([5]) });
        for users in ["not users(opened:P)", "users(not delivered:P)", "users(users(opened:P) and all)"] {
            let users = users.replace('P', &sent.to_string());
            for named in ["alias:u1", "alias:u2", "(alias:u2 or alias:u3)"] {
                let expected = &select(&store, named).unwrap() & &select(&store, &users).unwrap();
                assert_eq!(select(&store, &format!("{named} and {users}")), Ok(expected), "{named}: {users}");
            }
        }
    }
}

#[test]
fn an_open_after_a_change_of_user_counts_for_the_terminal_but_for_neither_user() {
    let mut store = store(4);
    let sent = push(&mut store, "all");
    store.receipt(sent, Outcome::Delivered, set(1..=4));
    set_alias(&mut store, 1, "u2");
    open(&mut store, sent, 1);
    assert_eq!(select(&store, &format!("users(opened:{sent} or opened:c=sale)")), Ok(set([])));
    assert_eq!([FunnelBy::Terminal, FunnelBy::User].map(|by| funnel(&store, by).total.opened), [1, 0]);
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set(1..=4) });
    store.purge();
    finish_indexing(&mut store);
    assert_eq!(index_rows(&store), 1, "only the counter stays");
}

#[test]
fn an_older_push_sees_its_changes_of_user_after_a_newer_push_in_the_same_audience() {
    for size in SIZES {
        let mut store = store(size);
        let older = push(&mut store, "all");
        store.receipt(older, Outcome::Delivered, set([1].into_iter().chain(5..=size)));
        set_alias(&mut store, 1, "u2");
        let newer = push(&mut store, "all");
        store.receipt(newer, Outcome::Delivered, set(2..=size));
        let audience = format!("users(delivered:{newer}) and not users(delivered:{older})");
        assert_eq!(select(&store, &audience), Ok(set([1, 3, 4])));
    }
}

#[test]
fn a_late_audience_of_users_cannot_have_a_pace_in_a_large_app() {
    let late = |store: &mut Store, to: &str, pace: Pace| {
        let mut push = accept(message(PushKind::Identity, "a", None), parse(to).unwrap());
        push.options.release = Some(ReleasePlan { not_before_ms: 60_000, pace });
        match store.apply(CommandBody::accept_push(push, vec![AcceptOption::LateAudience])) {
            Applied::Refused(refusal) => Err(refusal),
            _ => Ok(()),
        }
    };
    let mut store = store(2);
    assert_eq!(late(&mut store, "users(tag:os=tv)", Pace::PerSecond(9)), Ok(()));
    store.register(PACED_USERS_TERMINALS_MAX as u32 + 1);
    for pace in [Pace::PerSecond(9), Pace::Over(9_000)] {
        assert_eq!(late(&mut store, "tag:os=tv", pace.clone()), Ok(()));
        assert_eq!(late(&mut store, "users(tag:os=tv)", pace), Err(Refusal::UsersWithPace));
    }
    assert_eq!(late(&mut store, "users(tag:os=tv)", Pace::AtOnce), Ok(()));
}
