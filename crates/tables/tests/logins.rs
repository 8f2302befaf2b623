//! Tests how the tables store login steps and users.

use cluster_proto::{
    AppId, Level, TerminalId,
    command::CommandBody,
    login::{LOGINS_LEN_MAX, LoginChange, RevocationList, StepOptions, VOIDED_KEPT},
    owner::{Registration, UNUSED_OWNER_KEPT_MS},
    settings::ClusterSettings,
};
use tables::{
    Applied, Refusal,
    world::{
        logins::{login, rule, step, user},
        store::{Store, create},
    },
};

const APP: AppId = AppId::DEFAULT;

fn upgraded() -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_2, settings: ClusterSettings::default() });
    store
}

fn change(store: &mut Store, change: LoginChange) -> Applied {
    store.apply(CommandBody::Login(change))
}

fn set(store: &mut Store, name: &str, before: Option<&str>) -> Vec<(String, u64)> {
    change(store, LoginChange::SetStep { step: step(APP, name), before: before.map(str::to_owned) });
    store.tables.logins().steps.into_iter().map(|step| (step.name, step.id)).collect()
}

#[test]
fn a_step_that_is_replaced_keeps_id_and_place_and_one_that_is_added_again_does_not() {
    let (mut store, named) = (upgraded(), |name: &str, id| (name.to_owned(), id));
    set(&mut store, "a", None);
    assert_eq!(set(&mut store, "b", Some("a")), [named("b", 2), named("a", 1)]);
    assert_eq!(set(&mut store, "b", None), [named("b", 2), named("a", 1)]);
    assert_eq!(set(&mut store, "b", Some("none")), [named("b", 2), named("a", 1)], "refused");
    change(&mut store, LoginChange::RemoveStep("b".to_owned()));
    assert_eq!(set(&mut store, "b", None), [named("a", 1), named("b", 5)]);
}

#[test]
fn what_no_edge_could_be_sent_is_refused() {
    let mut store = upgraded();
    let list = RevocationList {
        issuer: "a".to_owned(),
        scope: Vec::new(),
        issued_s: 1,
        marks: vec![u64::MAX; LOGINS_LEN_MAX / 10 + 1],
    };
    assert_eq!(
        change(&mut store, LoginChange::SetRevocationList(list)),
        Applied::Refused(Refusal::LoginsFull)
    );
    assert_eq!(store.tables.logins(), Default::default());
}

#[test]
fn only_users_that_differ_or_go_are_voided_and_so_many_changes_are_kept() {
    let mut store = upgraded();
    let set = |store: &mut Store, users| change(store, LoginChange::SetUsers(APP, users));
    set(&mut store, vec![user("a", Some(1)), user("b", Some(1)), user("c", Some(1))]);
    let changed =
        set(&mut store, vec![user("a", Some(1)), user("b", Some(2)), user("c", None), user("d", None)]);
    assert_eq!(changed, Applied::Changed { changed: 2, full: 0, next: None });
    assert_eq!(
        (store.tables.login_counts().voided, store.tables.voided_users(1).unwrap().0),
        (1, vec![2, 3])
    );
    assert_eq!(store.tables.users(APP, "a", 9).into_iter().map(|(name, _)| name).collect::<Vec<_>>(), ["b"]);
    for turn in 0..VOIDED_KEPT {
        set(&mut store, vec![user("a", Some(2 + turn))]);
    }
    assert!(store.tables.voided_users(1).is_none() && store.tables.voided_users(2).is_some());
}

#[test]
fn what_has_no_date_is_void_from_a_revocation_until_a_readmission() {
    let (mut store, id) = (upgraded(), TerminalId::new("tv").unwrap());
    let revoke = |issued_until| CommandBody::Revoke { app: APP, terminal: Some(id.clone()), issued_until };
    let since = |store: &Store, issued_at| store.tables.admitted_since(APP, &id, issued_at);
    assert_eq!(since(&store, None), Some(1));
    store.apply(revoke(100));
    assert_eq!((since(&store, None), since(&store, Some(101))), (None, Some(101)));
    change(&mut store, LoginChange::Readmit(APP, id.clone()));
    assert_eq!((since(&store, None), since(&store, Some(100))), (Some(101), None));
    store.apply(revoke(101));
    assert_eq!(since(&store, None), None);
}

#[test]
fn steps_rules_and_users_go_with_their_app() {
    let mut store = upgraded();
    let Applied::App(app) = store.apply(create("shop")) else { panic!("an app") };
    change(&mut store, LoginChange::SetStep { step: step(app, "a"), before: None });
    change(&mut store, LoginChange::SetRules(app, vec![rule("a")]));
    change(&mut store, LoginChange::SetUsers(app, vec![user("a", Some(1)), user("b", Some(1))]));
    store.apply(CommandBody::DeleteApp { app });
    assert_eq!(store.tables.logins(), Default::default());
    while !store.tables.apps_being_removed().is_empty() {
        store.apply(CommandBody::RemoveApp { app, limit: 1 });
    }
    assert_eq!(store.tables.users(app, "", 9), []);
}

#[test]
fn the_owner_of_an_unregistered_id_is_kept_for_an_hour_and_that_of_a_registered_one_for_good() {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    change(&mut store, login(APP, "guest", "ann", Registration::Keep));
    change(&mut store, login(APP, "tv", "ann", Registration::IfNew));
    let mut as_eve_after = |ms| {
        store.at_ms += ms;
        change(&mut store, login(APP, "other", "bob", Registration::Keep));
        ["guest", "tv"].map(|id| change(&mut store, login(APP, id, "eve", Registration::Keep)))
    };
    let refused = Applied::Refused(Refusal::OtherOwner);
    assert_eq!(as_eve_after(UNUSED_OWNER_KEPT_MS / 2), [refused.clone(), refused.clone()]);
    assert_eq!(as_eve_after(UNUSED_OWNER_KEPT_MS), [Applied::Done, refused]);
}

fn newest() -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    store
}

#[test]
fn a_replacement_changes_steps_and_rules_together_or_not_at_all() {
    let mut store = newest();
    set(&mut store, "gone", None);
    let kept = set(&mut store, "kept", None)[1].1;
    let options = StepOptions { user_prefix: "u".to_owned(), ..StepOptions::default() };
    let replacement = |app, filter: &str| LoginChange::Replace {
        steps: ["new", "kept", "newer"].map(|name| (*step(APP, name), options.clone())).into(),
        rules: vec![(app, vec![rule(filter)])],
    };

    let before = store.tables.logins_with_options();
    assert_eq!(change(&mut store, replacement(AppId(9), "a")), Applied::Refused(Refusal::UnknownApp));
    let too_long = "a".repeat(LOGINS_LEN_MAX);
    assert_eq!(change(&mut store, replacement(APP, &too_long)), Applied::Refused(Refusal::LoginsFull));
    assert_eq!(store.tables.logins_with_options(), before);

    assert_eq!(change(&mut store, replacement(APP, "a")), Applied::Done);
    let (logins, stored) = store.tables.logins_with_options();
    assert_eq!(logins.rules_of(APP), [rule("a")]);
    assert!(logins.steps.iter().all(|step| stored.of(step.id) == Some(&options)));
    let ids: Vec<_> = set(&mut store, "later", None).into_iter().map(|(_, id)| id).collect();
    assert!(ids[1] == kept && kept < ids[0] && ids[0] < ids[2] && ids[2] < ids[3], "{ids:?}");
}

#[test]
fn an_app_is_created_with_its_rules_or_not_at_all_and_an_existing_one_keeps_its_own() {
    let mut store = newest();
    let shop = |filter: &str| CommandBody::CreateAppWithRules {
        name: "shop".to_owned(),
        quotas: Default::default(),
        rules: vec![rule(filter)],
    };
    assert_eq!(store.apply(shop(&"a".repeat(LOGINS_LEN_MAX))), Applied::Refused(Refusal::LoginsFull));
    assert_eq!(store.tables.app_by_name("shop"), None);
    for filter in ["first", "second"] {
        assert_eq!(store.apply(shop(filter)), Applied::App(AppId(2)));
        assert_eq!(store.tables.logins().rules_of(AppId(2)), [rule("first")]);
    }
}
