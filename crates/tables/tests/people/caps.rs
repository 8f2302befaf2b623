use cluster_proto::{
    Audience, DropReason, PushId, State,
    command::{AcceptPush, Command, Pace},
    user::UserChange,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tables::world::{
    people::{self, news, set_cap},
    store::{Store, set},
};

use super::{APP, HOUR_MS, accepted, command, fill, planned, release, send, store, to, to_users};

const CAPPED: State = State::Dropped(DropReason::Capped);

pub(super) fn pass(store: &mut Store, ms: u64) {
    store.at_ms += ms;
    while store.tables.caps_due(store.at_ms).is_some() {
        store.apply(people::command(UserChange::ExpireCaps { app: APP, limit: 2 }));
    }
}

fn send_news(store: &mut Store, push: AcceptPush) -> PushId {
    send(store, push, vec![news()])
}

#[test]
fn pushes_in_one_entry_cannot_exceed_a_cap_and_other_categories_are_not_counted() {
    let mut store = store(2, 2);
    store.apply(set_cap(2, 3_600));
    let pushes = [vec![news()], vec![], vec![news()], vec![news()]]
        .map(|options| Command::own(command(to_users(&["u0"]), options)));
    let pushes: Vec<_> = store.entry(pushes.into()).into_iter().map(accepted).collect();
    assert_eq!(pushes.iter().map(|push| store.count(*push, CAPPED)).collect::<Vec<_>>(), [0, 0, 0, 2]);
    let caps = store.tables.sending_rules(APP).unwrap().caps;
    assert_eq!(store.tables.capped(APP, &caps, &set(1..=4)), set([1, 3]));
    pass(&mut store, HOUR_MS + 5_000);
    let push = send_news(&mut store, to(Audience::All));
    assert_eq!(store.count(push, CAPPED), 0);
}

#[test]
fn a_push_counts_once_for_a_user_whose_devices_are_in_different_waves() {
    let mut store = store(3, 3);
    store.apply(set_cap(1, 3_600));
    let paced = send_news(&mut store, planned(to(Audience::All), 0, Pace::PerSecond(1)));
    for _ in 0..10 {
        release(&mut store);
        pass(&mut store, 1_000);
    }
    let next = send_news(&mut store, to(Audience::All));
    assert_eq!([paced, next].map(|push| store.count(push, CAPPED)), [0, 9]);
}

#[test]
fn a_large_audience_is_counted_in_steps() {
    let mut store = fill(Store::with_steps_of(16), 1_500, 2);
    store.apply(set_cap(1, 3_600));
    send_news(&mut store, to_users(&["u7"]));
    let push = send_news(&mut store, to(Audience::All));
    assert!(release(&mut store) >= 6);
    assert_eq!(store.tables.targets(push, CAPPED).unwrap(), set([8, 1_508]));
}

#[test]
fn random_pushes_are_capped_exactly_when_their_user_has_had_enough() {
    let (mut store, mut rng) = (store(40, 2), StdRng::seed_from_u64(81));
    store.apply(set_cap(3, 60));
    let mut times = vec![Vec::new(); 40];
    for _ in 0..150 {
        pass(&mut store, 1_000 * rng.random_range(0..12));
        let users: Vec<usize> = (0..40).filter(|_| rng.random_bool(0.5)).collect();
        let push =
            send_news(&mut store, to(Audience::Aliases(users.iter().map(|n| format!("u{n}")).collect())));
        let capped = store.tables.targets(push, CAPPED).unwrap();
        let mut expected = Vec::new();
        for user in users {
            times[user].retain(|at_ms| at_ms + 60_000 > store.at_ms);
            match times[user].len() {
                3 => expected.extend([user as u32 + 1, user as u32 + 41]),
                _ => times[user].push(store.at_ms),
            }
        }
        assert_eq!(capped, set(expected));
    }
}
