//! Tests changes of user that leave the session in place, and the first terminals of users.

use cluster_proto::{
    link::{Unacknowledged, WillFate},
    login::LoginChange,
    owner::{Claimant, Login, Registration, Subject},
};
use tables::world::store::{connection, open};

use super::*;

fn log_in_as(user: &str) -> CommandBody {
    let login = Login {
        app: APP,
        terminal: NewTerminal { id: id(0), tags: None, alias: Some(user.to_owned()) },
        tag_keys: Vec::new(),
        registration: Registration::Relabel,
        claimant: Claimant::Proven,
        subject: Subject::Device,
        is_token: true,
    };
    CommandBody::Login(LoginChange::Admit { login: Box::new(login) })
}

fn to_user(user: &str) -> AcceptPush {
    push_to(APP, Audience::Aliases(vec![user.to_owned()]))
}

#[test]
fn the_next_user_resumes_the_session_only_after_the_previous_users_pushes_are_settled() {
    let mut store = Store::with_steps_of(1);
    raise(&mut store, Level::NEWEST);
    store.apply(register(APP, 0..1, "old"));
    store.connect(open(&connection(0, 1, 1), 60));
    let pushes: Vec<_> = (0..20).map(|_| send(&mut store, to_user("old-0"), Vec::new())).collect();
    store.apply(log_in_as("new"));
    let written = Unacknowledged { packet_id: 1, push: pushes[19], target: TerminalNo(1) };
    store.detach(&connection(0, 1, 1), 60, WillFate::Publish, vec![written]);

    let resume = open(&connection(0, 1, 2), 60);
    assert_eq!(store.apply(CommandBody::OpenSession(resume.clone())), Applied::Unfinished);
    store.finish_deferred();
    let opened = store.connect(resume);
    assert!(opened.present);
    assert_eq!(opened.outbound, []);
    assert_eq!(store.count(pushes[19], State::Sent), 1);
}

#[test]
fn the_sign_out_of_one_terminal_does_not_read_those_of_the_others() {
    let rows_with = |others: u32| {
        let mut store = store(1, 1_000);
        broadcasts(&mut store, APP, 2);
        let own = send(&mut store, to_user("old-0"), Vec::new());
        (0..=others).for_each(|n| _ = store.apply(change_users(n..n + 1, "new", &[])));
        let meter = tables::Meter::start();
        store.apply(CommandBody::CancelPush { app: APP, push: own, in_flight: Default::default() });
        let rows = meter.rows();
        assert_eq!(store.count(own, LOGGED_OUT), 1);
        rows
    };
    assert!(rows_with(500) < rows_with(5) + 50);
}

#[test]
fn pushes_that_wait_for_many_new_users_are_released_in_steps() {
    let mut store = store(64, 0);
    let pushes: Vec<_> = (0..100)
        .map(|n| send(&mut store, to_user(&format!("new-{n}")), vec![AcceptOption::WaitForDevice]))
        .collect();
    let owed = |store: &Store| (1..=100).flat_map(|no| pull(store, no).unwrap()).collect::<Vec<_>>();
    store.apply(CommandBody::ReleasePushes { limit: 100 });
    store.apply(register(APP, 0..100, "new"));
    assert!((1..100).contains(&owed(&store).len()));
    store.apply(CommandBody::ReleasePushes { limit: 100 });
    assert_eq!(owed(&store), pushes);
}

#[test]
fn a_newer_push_replaces_a_waiting_one_whose_release_was_deferred() {
    let mut store = store(64, 0);
    let keyed = |n: u32| {
        let mut push = to_user(&format!("new-{n}"));
        push.options.collapse_key = Some("score".to_owned());
        push
    };
    (0..100).for_each(|n| _ = send(&mut store, keyed(n), vec![AcceptOption::WaitForDevice]));
    store.apply(CommandBody::ReleasePushes { limit: 100 });
    store.apply(register(APP, 0..100, "new"));
    assert_eq!(pull(&store, 100), Some(Vec::new()));
    let newer = send(&mut store, keyed(99), vec![AcceptOption::WaitForDevice]);
    store.apply(CommandBody::ReleasePushes { limit: 100 });
    assert_eq!(pull(&store, 100), Some(vec![newer]));
}
