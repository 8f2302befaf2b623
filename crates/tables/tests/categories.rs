//! Tests opt-outs by category, for small and for broad pushes.

use cluster_proto::{
    AppId, Audience, DropReason, Level, PushId, PushKind, State, TerminalNo,
    audience::OptOut,
    command::{AcceptOption, AudienceChange, CommandBody, NewTerminal, Pace, ReleasePlan},
    limits::CATEGORIES_MAX,
    wake::{Form, WakeChange, WakeOptions},
};
use tables::{
    Applied, Effect, Refusal,
    world::{
        id, message,
        store::{Store, accept, set},
    },
};

const APP: AppId = AppId::DEFAULT;

fn store(terminals: u32) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: Default::default() });
    store.register(terminals);
    store
}

fn list(store: &mut Store, category: &str, name: OptOut, is_out: bool) -> Applied {
    let (category, names) = (category.to_owned(), vec![name]);
    store.apply(CommandBody::Audience(AudienceChange::SetCategoryOptOuts {
        app: APP,
        category,
        names,
        is_out,
    }))
}

fn send(
    store: &mut Store,
    category: &str,
    release: Option<ReleasePlan>,
    more: Option<AcceptOption>,
) -> PushId {
    let mut push = accept(message(PushKind::Identity, "a", None), Audience::All);
    push.options.release = release;
    let options = more.into_iter().chain([AcceptOption::Category(category.to_owned())]).collect();
    match store.apply(CommandBody::accept_push(push, options)) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_pushes_of_the_category_are_dropped_even_if_they_were_scheduled_earlier() {
    for size in [3, 200] {
        let mut store = store(size);
        let plan = ReleasePlan { not_before_ms: 2_000, pace: Pace::AtOnce };
        let scheduled = send(&mut store, "sales", Some(plan), None);
        list(&mut store, "sales", OptOut::Terminal(id(0)), true);
        let mut store = store.reopened();
        store.at_ms = 2_000;
        store.apply(CommandBody::ReleasePushes { limit: 10 });
        let dropped = State::Dropped(DropReason::OptedOut);
        for (push, state) in [
            (scheduled, dropped),
            (send(&mut store, "sales", None, None), dropped),
            (send(&mut store, "orders", None, None), State::Pending),
            (send(&mut store, "sales", None, Some(AcceptOption::IgnoreOptOut)), State::Pending),
        ] {
            let states = [1, 2].map(|no| store.tables.state_of(push, TerminalNo(no)).unwrap());
            assert_eq!(states, [state, State::Pending]);
        }
    }
}

#[test]
fn an_opt_out_follows_its_user_in_every_spelling() {
    let mut store = store(3);
    let give = |store: &mut Store, n, alias: &str| {
        let terminals = vec![NewTerminal { id: id(n), tags: None, alias: Some(alias.to_owned()) }];
        store.apply(CommandBody::RegisterTerminals { app: APP, terminals });
    };
    let out = |store: &Store| store.tables.opted_out_of(APP, Some("sales"), &set(1..=4));
    give(&mut store, 0, "Zoe\u{308}");
    list(&mut store, "sales", OptOut::Alias("Zo\u{eb}".to_owned()), true);
    list(&mut store, "sales", OptOut::Terminal(id(1)), true);
    give(&mut store, 1, "Zo\u{eb}");
    give(&mut store, 3, "Zoe\u{308}");
    assert_eq!(out(&store), set([1, 2, 4]));
    give(&mut store, 0, "next");
    assert_eq!(out(&store), set([2, 4]));
    list(&mut store, "sales", OptOut::Alias("Zoe\u{308}".to_owned()), false);
    assert_eq!(out(&store), set([2]), "it is also listed by its id");
}

#[test]
fn terminals_that_get_an_opted_out_alias_are_named_in_one_hint() {
    let mut store = store(3);
    store.apply(CommandBody::Raise { level: Level::V0_4, settings: Default::default() });
    list(&mut store, "sales", OptOut::Alias("ann".to_owned()), true);
    let names = vec![OptOut::Alias("cy".to_owned())];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: true }));
    let terminals = [(0, "ann"), (1, "bo"), (2, "cy")]
        .map(|(n, alias)| NewTerminal { id: id(n), tags: None, alias: Some(alias.to_owned()) })
        .into();
    store.apply(CommandBody::RegisterTerminals { app: APP, terminals });
    assert!(matches!(&store.effects[..], [Effect::OptedOut(APP, hinted)] if *hinted == set([1, 3])));
}

#[test]
fn leaving_the_category_after_the_release_stops_the_wake() {
    let mut store = store(2);
    let wake = WakeOptions { form: Form::Sealed, grace_ms: 0, placeholder: String::new() };
    let job = send(&mut store, "sales", None, Some(AcceptOption::Wake(wake)));
    list(&mut store, "sales", OptOut::Terminal(id(0)), true);
    let claim = WakeChange::Claim { job, with_message: set([1, 2]), with_signal: set([]) };
    assert_eq!(store.apply(CommandBody::Wake(claim)), Applied::Claimed(set([2])));
}

#[test]
fn emptying_a_list_makes_room_for_another_category() {
    let mut store = store(1);
    let mut is_accepted = |category: usize, n, is_out| {
        list(&mut store, &category.to_string(), OptOut::Terminal(id(n)), is_out)
            != Applied::Refused(Refusal::TooManyCategories)
    };
    assert!((0..CATEGORIES_MAX).all(|category| is_accepted(category, 0, true)));
    assert!(!is_accepted(CATEGORIES_MAX, 0, true));
    assert!(is_accepted(1, 1, true) && is_accepted(0, 0, false) && is_accepted(CATEGORIES_MAX, 0, true));
}

#[test]
fn a_category_is_purged_with_its_push() {
    let mut store = store(0);
    // A push with a plan is in no bundle.
    for plan in [None, Some(ReleasePlan::IMMEDIATE)] {
        let push = send(&mut store, "sales", plan, None);
        assert_eq!(store.tables.category(push).as_deref(), Some("sales"));
        store.apply(CommandBody::PurgePushes { settled_before_ms: store.at_ms + 1, limit: 10 });
        assert_eq!(store.tables.category(push), None);
    }
}
