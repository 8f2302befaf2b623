//! Tests what a change of user takes from a terminal, and the pushes that wait for a user's next device.

use cluster_proto::{
    AppId, Audience, DropReason, Level, PushId, PushKind, State, TerminalNo,
    command::{
        AcceptOption, AcceptPush, AttributeChange, CommandBody, NewTerminal, OpenSession, Pace, ReleasePlan,
        TerminalChange,
    },
    fallback::{FallbackChange, FallbackOptions, Unless},
    login::LoginChange,
    owner::{Claimant, IdSharing, Login, Registration, Subject},
    provenance::SentBy,
    receipts::Feed,
    settings::ClusterSettings,
    sign_in::{HandedPushes, SignInChange, WAITING_PER_USER_MAX},
    wake::Registrant,
};
use tables::{
    Applied, Effect, Refusal, Standing,
    world::{
        fallback::set_webhook,
        id,
        sign_in::{command, renew, sign_in, sign_out, to_user},
        store::{Store, connection, open, set, will},
    },
};

const APP: AppId = AppId::DEFAULT;
const BOX: TerminalNo = TerminalNo(1);
const LOGGED_OUT: Option<State> = Some(State::Dropped(DropReason::LoggedOut));

/// Has enough terminals for a broad push.
fn store() -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    store.register(100);
    store
}

/// Returns the date of the credential.
fn enter(store: &mut Store, user: &str) -> u64 {
    match store.apply(sign_in(user, &[], None)) {
        Applied::SignedIn { issued_at, .. } => issued_at,
        other => panic!("{other:?}"),
    }
}

fn is_valid(store: &Store, issued_at: u64) -> bool {
    store.tables.standing(APP, &id(0), issued_at) == Standing::Admitted
}

fn send(store: &mut Store, push: AcceptPush, options: Vec<AcceptOption>) -> PushId {
    let applied = store.apply(CommandBody::accept_push(push, options));
    let Applied::Accepted { push, .. } = applied else { panic!("{applied:?}") };
    store.apply(CommandBody::ReleasePushes { limit: 10 });
    push
}

fn wait(store: &mut Store, push: AcceptPush) -> PushId {
    send(store, push, vec![AcceptOption::WaitForDevice])
}

fn in_a_minute(store: &Store, mut push: AcceptPush) -> AcceptPush {
    push.options.release = Some(ReleasePlan { not_before_ms: store.at_ms + 60_000, pace: Pace::AtOnce });
    push
}

/// The pushes that the last entry released, in order.
fn released(store: &Store) -> Vec<PushId> {
    let of = |effect: &Effect| if let Effect::Accepted(push) = effect { Some(push.of) } else { None };
    store.effects.iter().filter_map(of).collect()
}

fn register(n: u32, alias: &str) -> CommandBody {
    let terminals = vec![NewTerminal { id: id(n), tags: None, alias: Some(alias.to_owned()) }];
    CommandBody::RegisterTerminals { app: APP, terminals }
}

fn update(change: AttributeChange) -> CommandBody {
    CommandBody::UpdateTerminals { app: APP, terminals: set([BOX.0]), change }
}

fn set_alias(alias: &str) -> CommandBody {
    update(AttributeChange { alias: Some(alias.to_owned()), ..AttributeChange::default() })
}

fn with_none_handed(body: CommandBody) -> CommandBody {
    let handed = HandedPushes { upto: PushId(u64::MAX), ..HandedPushes::unknown(set([BOX.0])) };
    CommandBody::WithHanded(Box::new(handed), Box::new(body))
}

/// Signs ada in, and leaves a session, a delayed will and pushes of each kind.
fn used_by_ada(store: &mut Store) -> (u64, [PushId; 4]) {
    let issued_at = enter(store, "ada");
    let holder = connection(0, 1, 1);
    store.connect(OpenSession { will: Some(will("gone", 60)), ..open(&holder, 600) });
    store.subscribe(&holder, "orders");
    store.lose(&holder, 600);
    let scheduled = in_a_minute(store, to_user("ada"));
    let pushes = [
        send(store, to_user("ada"), Vec::new()),
        send(store, scheduled, Vec::new()),
        store.push(PushKind::Identity, Audience::All),
        store.publish("orders"),
    ];
    (issued_at, pushes)
}

#[test]
fn a_user_who_leaves_in_any_way_leaves_nothing() {
    for (logs_out, leave) in [
        (false, sign_in("bob", &[], None)),
        (false, sign_out("ada", None)),
        (true, register(0, "bob")),
        (true, set_alias("")),
    ] {
        let mut store = store();
        store.apply(command(SignInChange::SetAliasChange { app: APP, logs_out }));
        let (issued_at, pushes) = used_by_ada(&mut store);
        store.apply(with_none_handed(leave));
        assert!(matches!(store.effects[..], [Effect::SignedOut(_)]), "{:?}", store.effects);
        assert_eq!(pushes.map(|push| store.tables.state_of(push, BOX)), [LOGGED_OUT; 4]);
        assert!(!is_valid(&store, issued_at) && store.tables.session(BOX).is_none());
        assert_eq!(store.apply(renew("ada")), Applied::Refused(Refusal::NotSignedIn));
    }
}

#[test]
fn the_same_user_a_late_sign_out_and_by_default_a_new_alias_take_nothing() {
    for harmless in [sign_in("ada", &[], None), renew("ada"), sign_out("bob", None), register(0, "bob")] {
        let mut store = store();
        let (issued_at, pushes) = used_by_ada(&mut store);
        assert!(!matches!(store.apply(harmless), Applied::Refused(_)));
        assert_eq!(pushes.map(|push| store.tables.state_of(push, BOX)), [Some(State::Pending); 4]);
        assert!(is_valid(&store, issued_at) && store.tables.session(BOX).is_some());
    }
}

#[test]
fn of_the_users_of_one_second_only_the_last_has_a_valid_credential() {
    let mut store = store();
    store.apply(command(SignInChange::SetAliasChange { app: APP, logs_out: true }));
    let dates = ["ada", "bob", "ada"].map(|user| enter(&mut store, user));
    assert_eq!(dates.map(|date| is_valid(&store, date)), [false, false, true]);
}

#[test]
fn the_first_user_keeps_the_pushes_of_the_guest() {
    let mut store = store();
    let welcome = store.push(PushKind::Identity, Audience::All);
    enter(&mut store, "ada");
    assert_eq!(store.tables.state_of(welcome, BOX), Some(State::Pending));
}

#[test]
fn the_tags_of_a_sign_in_leave_with_the_user() {
    let mut store = store();
    let keys = |store: &Store| -> Vec<String> {
        store.tables.terminal_by_no(BOX).unwrap().tags.into_iter().map(|(key, _)| key).collect()
    };
    store.apply(update(AttributeChange { set: vec![("os".into(), "tv".into())], ..Default::default() }));
    store.apply(sign_in("ada", &[("plan", "plus")], None));
    store.apply(sign_in("ada", &[("likes", "sport")], None));
    assert_eq!(keys(&store), ["likes", "os", "plan"]);
    store.apply(sign_in("bob", &[("plan", "plus")], None));
    assert_eq!(keys(&store), ["os", "plan"]);
    store.apply(sign_out("bob", None));
    assert_eq!(keys(&store), ["os"]);
}

#[test]
fn a_delayed_call_does_not_undo_a_later_one() {
    let mut store = store();
    let outdated = Applied::Refused(Refusal::SignInOutdated);
    store.apply(sign_in("ada", &[], Some(1)));
    assert_eq!(store.apply(sign_out("ada", Some(2))), Applied::SignedOut { taken: 0 });
    assert_eq!(store.apply(sign_out("ada", Some(2))), Applied::Done);
    assert_eq!(store.apply(sign_in("ada", &[], Some(1))), outdated);
    store.apply(sign_in("ada", &[], Some(3)));
    assert_eq!(store.apply(sign_out("ada", Some(2))), outdated);
}

#[test]
fn a_revoked_or_deleted_terminal_is_not_renewed() {
    let mut store = store();
    let issued_until = enter(&mut store, "ada");
    store.apply(CommandBody::Revoke { app: APP, terminal: Some(id(0)), issued_until });
    assert_eq!(store.apply(renew("ada")), Applied::Refused(Refusal::NotSignedIn));
    enter(&mut store, "ada");
    assert!(matches!(store.apply(renew("ada")), Applied::SignedIn { .. }));
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([BOX.0]) });
    assert_eq!(store.apply(renew("ada")), Applied::Refused(Refusal::NotSignedIn));
    assert_eq!(store.tables.terminal_no(APP, &id(0)), None);
}

#[test]
fn waiting_pushes_go_in_order_to_the_next_device_however_it_gets_the_alias() {
    for arrival in [sign_in("ada", &[], None), register(0, "ada"), register(500, "ada"), set_alias("ada")] {
        let mut store = store();
        store.apply(command(SignInChange::SetAliasChange { app: APP, logs_out: true }));
        enter(&mut store, "bob");
        let pushes = [(); 3].map(|()| wait(&mut store, to_user("ada")));
        assert!(store.tables.waits_for_device(pushes[0]));
        assert!(store.tables.releases_due(None, store.at_ms, 10).is_empty(), "the leader does not poll them");
        let expires_at_ms = store.at_ms + 1_000;
        store.at_ms += 500;
        store.apply(arrival);
        assert_eq!(released(&store), pushes);
        store.apply(register(7, "ada"));
        assert_eq!(pushes.map(|push| store.count(push, State::Pending)), [1; 3]);
        assert_eq!(store.tables.push(pushes[0]).unwrap().expires_at_ms, expires_at_ms);
    }
}

#[test]
fn a_schedule_and_a_hold_outlast_the_sign_in() {
    let mut store = store();
    let push = in_a_minute(&store, to_user("ada"));
    let scheduled = send(&mut store, push, vec![AcceptOption::WaitForDevice, AcceptOption::LateAudience]);
    let held = wait(&mut store, to_user("ada"));
    store.apply(CommandBody::HoldPush { app: APP, push: held });
    enter(&mut store, "ada");
    assert!(released(&store).is_empty());
    store.apply(CommandBody::ResumePush { app: APP, push: held });
    assert_eq!(released(&store), [held]);
    store.at_ms += 60_000;
    store.apply(CommandBody::ReleasePushes { limit: 10 });
    assert_eq!(released(&store), [scheduled]);
}

#[test]
fn a_recalled_expired_or_replaced_push_stops_waiting_and_leaves_no_rows() {
    let mut store = store();
    let [recalled, expired] = [(); 2].map(|()| wait(&mut store, to_user("ada")));
    store.apply(CommandBody::CancelPush { app: APP, push: recalled, in_flight: set([]) });
    store.at_ms += 1_000;
    let mut keyed = to_user("ada");
    keyed.options.collapse_key = Some("cart".to_owned());
    let [replaced, newest] = [(); 2].map(|()| wait(&mut store, keyed.clone()));
    enter(&mut store, "ada");
    assert_eq!(released(&store), [newest]);
    store.apply(CommandBody::ExpirePushes { pushes: vec![(expired, set([])), (newest, set([]))] });
    store.purge();
    assert!(store.tables.push(replaced).is_none());
    assert!(store.tables.rows_by_tag().unwrap().into_iter().all(|(tag, _)| tag != 0xd1));
}

#[test]
fn a_full_list_refuses_pushes_until_one_stops_waiting() {
    let mut store = store();
    let pushes = [(); WAITING_PER_USER_MAX].map(|()| wait(&mut store, to_user("ada")));
    let more = CommandBody::accept_push(to_user("ada"), vec![AcceptOption::WaitForDevice]);
    assert!(matches!(store.apply(more.clone()), Applied::Refused(Refusal::TooManyWaiting(_))));
    store.apply(CommandBody::CancelPush { app: APP, push: pushes[0], in_flight: set([]) });
    assert!(matches!(store.apply(more), Applied::Accepted { .. }));
}

#[test]
fn only_the_new_users_push_falls_back() {
    let mut store = store();
    store.apply(set_webhook(APP));
    enter(&mut store, "bob");
    let fallback = AcceptOption::Fallback(FallbackOptions { after_ms: 500, unless: Unless::Delivered });
    let [_, for_ada] = ["bob", "ada"]
        .map(|user| send(&mut store, to_user(user), vec![AcceptOption::WaitForDevice, fallback.clone()]));
    enter(&mut store, "ada");
    store.at_ms += 500;
    store.apply(CommandBody::Fallback(FallbackChange::HandOver {
        due_before_ms: store.at_ms + 1,
        limit: 10_000,
        local_minutes: Default::default(),
    }));
    let place = store.tables.webhook(APP, Feed::Fallback).unwrap().cursor;
    let posted: Vec<_> = store.tables.hand_overs(place, 10).items.iter().map(|item| item.push).collect();
    assert_eq!(posted, [for_ada]);
}

fn login(alias: Option<&str>, is_token: bool) -> Login {
    let terminal = NewTerminal { id: id(0), tags: None, alias: alias.map(str::to_owned) };
    let (registration, claimant) = (Registration::Relabel, Claimant::Proven);
    Login {
        app: APP,
        terminal,
        tag_keys: Vec::new(),
        registration,
        claimant,
        subject: Subject::Device,
        is_token,
    }
}

#[test]
fn a_login_that_changes_the_alias_revokes_only_the_previous_user() {
    let mut store = store();
    store.apply(command(SignInChange::SetAliasChange { app: APP, logs_out: true }));
    let date = enter(&mut store, "ada");
    let tokens = [Some("bob"), Some("ada"), None].map(|alias| login(alias, true));
    let admit = LoginChange::Admit { login: Box::new(tokens[0].clone()) };
    let applied = store.apply(CommandBody::Login(admit));
    assert!(matches!(applied, Applied::SignedIn { issued_at, .. } if is_valid(&store, issued_at)));
    assert!(!is_valid(&store, date));
    let admitted = tokens.map(|token| store.tables.login_admitted_since(&token, Some(date)).is_some());
    assert_eq!(admitted, [true, false, false]);
}

#[test]
fn the_password_or_certificate_of_a_device_outlasts_its_users_but_not_a_revocation() {
    for date in [None, Some(1)] {
        let mut store = store();
        let since = |store: &Store| store.tables.login_admitted_since(&login(None, false), date);
        enter(&mut store, "ada");
        let during_ada = since(&store).unwrap();
        let issued_until = enter(&mut store, "bob");
        assert!(!is_valid(&store, during_ada) && is_valid(&store, since(&store).unwrap()));
        store.apply(CommandBody::Revoke { app: APP, terminal: Some(id(0)), issued_until });
        assert_eq!(since(&store), None);
        store.apply(sign_out("bob", None));
        assert_eq!(since(&store), None);
    }
}

#[test]
fn a_revoked_terminal_that_got_its_alias_without_a_sign_in_is_not_renewed() {
    let mut store = store();
    store.apply(set_alias("ada"));
    store.apply(CommandBody::Revoke { app: APP, terminal: Some(id(0)), issued_until: 1 });
    assert_eq!(store.apply(renew("ada")), Applied::Refused(Refusal::NotSignedIn));
}

#[test]
fn a_change_of_user_without_the_leaders_list_counts_a_released_push_as_sent_only_if_the_terminal_is_connected()
 {
    let mut store = store();
    enter(&mut store, "ada");
    let push = send(&mut store, to_user("ada"), Vec::new());
    enter(&mut store, "bob");
    assert_eq!(store.tables.state_of(push, BOX), Some(State::Dropped(DropReason::LoggedOut)));
    store.record_connected(cluster_proto::TerminalSet::one(BOX));
    let push = send(&mut store, to_user("bob"), Vec::new());
    enter(&mut store, "ada");
    assert_eq!(store.tables.state_of(push, BOX), Some(State::Sent));
}

#[test]
fn a_personal_password_does_not_outlast_its_user() {
    let mut store = store();
    let claimant =
        Claimant::User { realm: "passwd".to_owned(), name: "ada".to_owned(), sharing: IdSharing::None };
    let password = Login { claimant, subject: Subject::Person("ada".to_owned()), ..login(None, false) };
    for (change, is_admitted) in [
        (sign_in("ada", &[], None), true),
        (sign_out("ada", None), false),
        (sign_in("bob", &[], None), false),
    ] {
        store.apply(change);
        assert_eq!(store.tables.login_admitted_since(&password, None).is_some(), is_admitted);
    }
}

#[test]
fn a_login_inherits_nothing_from_a_signed_in_user_even_by_default() {
    let mut store = store();
    let (issued_at, pushes) = used_by_ada(&mut store);
    let admit = LoginChange::Admit { login: Box::new(login(Some("bob"), false)) };
    store.apply(with_none_handed(CommandBody::Login(admit)));
    assert_eq!(pushes.map(|push| store.tables.state_of(push, BOX)), [LOGGED_OUT; 4]);
    assert!(!is_valid(&store, issued_at) && store.tables.session(BOX).is_none());
}

#[test]
fn a_fresh_token_of_the_former_user_does_not_connect_as_the_next() {
    let mut store = store();
    enter(&mut store, "ada");
    let date = enter(&mut store, "bob") + 60;
    let tokens =
        ["ada", "bob"].map(|user| Login { registration: Registration::IfNew, ..login(Some(user), true) });
    let admitted = tokens.map(|token| store.tables.login_admitted_since(&token, Some(date)).is_some());
    assert_eq!(admitted, [false, true]);
}

#[test]
fn a_sign_out_revokes_an_admitted_token_that_is_dated_ahead() {
    for arrive in [sign_in("ada", &[], None), set_alias("ada")] {
        let mut store = store();
        store.apply(arrive);
        let ahead = store.at_ms / 1_000 + 60;
        let date = store.tables.login_admitted_since(&login(Some("ada"), true), Some(ahead)).unwrap();
        assert!(is_valid(&store, date));
        store.apply(sign_out("ada", None));
        assert!(!is_valid(&store, date));
    }
}

#[test]
fn of_the_scheduled_pushes_only_one_to_all_reaches_the_next_user() {
    let mut store = store();
    enter(&mut store, "ada");
    let pushes = [Audience::All, Audience::Terminals(vec![id(0)])].map(|audience| {
        let push = in_a_minute(&store, AcceptPush { audience, ..to_user("ada") });
        send(&mut store, push, vec![AcceptOption::SentBy(SentBy::new("shop"))])
    });
    enter(&mut store, "bob");
    store.at_ms += 60_000;
    store.apply(CommandBody::ReleasePushes { limit: 10 });
    assert_eq!(pushes.map(|push| store.tables.state_of(push, BOX)), [Some(State::Pending), LOGGED_OUT]);
}

#[test]
fn a_push_with_the_key_of_a_waiting_push_waits_in_its_place() {
    let mut store = store();
    let keyed = |key: &str| {
        let mut push = to_user("ada");
        push.options.collapse_key = Some(key.to_owned());
        push
    };
    wait(&mut store, keyed("cart"));
    let [newer, _] = ["cart", "other"]
        .map(|key| send(&mut store, keyed(key), vec![AcceptOption::SentBy(SentBy::new("shop"))]));
    send(&mut store, keyed("cart"), vec![AcceptOption::NowOrNever]);
    enter(&mut store, "ada");
    assert_eq!(released(&store), [newer]);
}

#[test]
fn once_users_sign_in_neither_a_new_date_nor_a_readmission_lets_a_former_user_in() {
    let mut store = store();
    let subjects = [Subject::Device, Subject::Person("ada".to_owned()), Subject::Unknown];
    for (change, expected) in [
        (set_alias("eve"), [true, true, true]),
        (sign_in("ada", &[], None), [true, true, false]),
        (sign_out("ada", None), [true, false, false]),
        (sign_in("bob", &[], None), [true, false, false]),
    ] {
        store.apply(change);
        store.apply(CommandBody::Login(LoginChange::Readmit(APP, id(0))));
        for date in [None, Some(u64::MAX)] {
            let logins = subjects.clone().map(|subject| Login { subject, ..login(None, date.is_some()) });
            assert_eq!(logins.map(|it| store.tables.login_admitted_since(&it, date).is_some()), expected);
        }
    }
}

#[test]
fn the_inbox_refuses_a_credential_from_before_a_logout_however_often_the_user_changed_in_that_second() {
    let log_out = CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no: BOX, only: None });
    for ending in [log_out, register(0, "next")] {
        let mut store = store();
        let [.., issued_at] = ["ann", "bob", "eve"].map(|user| enter(&mut store, user));
        assert_eq!(store.set_address(BOX.0, "box", Registrant::Credential(issued_at)), Applied::Done);
        store.apply(ending);
        assert_eq!(
            [issued_at, issued_at + 1].map(|date| store.set_address(
                BOX.0,
                "box",
                Registrant::Credential(date)
            )),
            [Applied::Refused(Refusal::TerminalAccessEnded), Applied::Done]
        );
    }
}
