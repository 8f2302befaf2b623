//! Tests audiences that span several blocks, the reuse of temporary numbers, and what remains after a purge.

use cluster_proto::{
    AppId, Audience, DropReason, Level, Outcome, PushId, PushKind, Qos, State, TerminalNo, TerminalSet,
    command::{CommandBody, Holder},
    limits::{SMALL_AUDIENCE_MAX, subscriptions_per_session_max},
    link::{Receipt, Subscription, SubscriptionOptions, WillFate},
};
use tables::{
    Applied, Effect, Queue, Refusal,
    world::{
        id,
        store::{Store, connection, open, set, terminals},
    },
};

fn holder(n: u32) -> Holder {
    connection(n, 1, 1)
}

fn end(store: &mut Store, n: u32) {
    store.detach(&holder(n), 0, WillFate::Publish, Vec::new());
}

fn subscribe(store: &mut Store, n: u32, filter: &str) -> TerminalNo {
    store.subscribe(&holder(n), filter).no
}

#[test]
fn a_push_to_all_spans_blocks_and_each_settles_on_its_own() {
    const ALL: u32 = 70_000;
    let mut store = Store::new();
    store.register(ALL);
    let push = store.push(PushKind::Identity, Audience::All);
    let Some(Effect::Accepted(accepted)) = store.effects.first() else { panic!("no effect") };
    assert_eq!(accepted.pending, set(1..=ALL));

    store.receipt(push, Outcome::Sent, set([1, 65_535, 65_536, ALL]));
    store.receipt(push, Outcome::Delivered, set([2, 65_536, ALL + 5]));
    assert_eq!(store.tables.targets(push, State::Sent), Some(set([1, 65_535, ALL])));
    assert_eq!(store.tables.targets(push, State::Delivered), Some(set([2, 65_536])));
    assert_eq!(store.count(push, State::Pending), u64::from(ALL) - 5);

    store.receipt(push, Outcome::Delivered, set(65_536..=ALL));
    assert_eq!(store.tables.owed(TerminalNo(3), PushId(0), push, 0, 9).len(), 1);
    assert!(store.tables.owed(TerminalNo(65_540), PushId(0), push, 0, 9).is_empty());

    // Recalled while the first ten are in flight.
    store.apply(CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight: set(3..13) });
    assert_eq!(store.tables.targets(push, State::Pending), Some(set(3..13)));
    assert!(
        store.tables.owed(TerminalNo(3), PushId(0), push, 0, 9).is_empty(),
        "withdrawn is not handed out again"
    );
    assert_eq!(store.tables.unsettled_withdrawn(PushId(0), 9), [push]);
    store.receipt(push, Outcome::NotWritten, set(3..13));
    assert_eq!(store.count(push, State::Cancelled), 65_535 - 3);
    assert!(store.tables.unsettled_withdrawn(PushId(0), 9).is_empty());
    let counts = store.tables.counts(push).unwrap();
    assert_eq!(counts.by_state.iter().map(|(_, count)| count).sum::<u64>(), u64::from(ALL));
}

#[test]
fn a_terminal_is_owed_the_same_before_and_after_few_are_left_in_its_block() {
    const ALL: u32 = 70_000;
    let mut store = Store::new();
    store.register(ALL);
    store.push(PushKind::Identity, Audience::Terminals(Vec::new()));
    store.purge();
    let one = |store: &Store, no, upto| store.tables.owed(TerminalNo(no), PushId(0), upto, 0, 9);
    // Of the second block, 4,465 are in the audience: sparse is up to 558; of the first, up to 1,024.
    for (left, rows) in
        [(66_100..=66_657, true), (66_100..=66_658, false), (1..=1_024, true), (1..=1_025, false)]
    {
        let before = store.tables.row_count().unwrap();
        let push = store.push(PushKind::Identity, Audience::All);
        let (pending, outside) = (*left.start(), *left.end() + 1);
        store.receipt(push, Outcome::Delivered, set((1..=ALL).filter(|no| !left.contains(no))));
        let stored = store.tables.row_count().unwrap() - before;
        assert_eq!(stored > 500, rows, "{stored} rows of {push} with {left:?} pending");
        assert_eq!(one(&store, pending, push).len(), 1);
        assert_eq!(store.tables.owed_len(TerminalNo(pending), 9), 1);
        assert!(one(&store, outside, push).is_empty() && store.tables.owed_len(TerminalNo(outside), 9) == 0);

        store.deliver(push, TerminalNo(pending));
        assert!(one(&store, pending, push).is_empty());
        // Recalled while two terminals have it in flight. They are not sent it again, and their receipts settle them.
        let in_flight = set([pending + 1, pending + 2]);
        let cancel = CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight: in_flight.clone() };
        store.apply(cancel);
        assert!(one(&store, pending + 1, push).is_empty());
        assert_eq!(store.tables.owed_len(TerminalNo(pending + 1), 9), 1);
        store.receipt(push, Outcome::NotWritten, in_flight);
        assert_eq!(store.tables.owed_len(TerminalNo(pending + 1), 9), 0);
        store.purge();
        assert_eq!(store.tables.row_count().unwrap(), before);
    }
}

#[test]
fn receipts_of_many_pushes_settle_together_as_they_do_one_by_one() {
    let (delivered, sent, dropped) =
        (Outcome::Delivered, Outcome::Sent, Outcome::Dropped(DropReason::Offline));
    let store = |is_cached| {
        let mut store = Store::new();
        store.register(200);
        let pushes: Vec<_> = (0..6).map(|_| store.push(PushKind::Identity, Audience::All)).collect();
        // Few are left, who have a row each.
        pushes[..5].iter().for_each(|push| store.receipt(*push, delivered, set(11..=200)));
        (if is_cached { store } else { store.reopened() }, pushes)
    };
    let ((mut together, pushes), (mut alone, _), (mut cached, _)) = (store(false), store(false), store(true));
    let receipt = |push: usize, outcome, terminals| Receipt { push: pushes[push], outcome, terminals };
    let items = vec![
        receipt(0, delivered, set(1..4)),
        receipt(0, sent, set(5..7)),
        receipt(1, delivered, set(1..4)),
        // 3 is named twice, and 50 had it before.
        receipt(1, sent, set(3..6)),
        receipt(2, delivered, set([4, 5, 50])),
        receipt(3, dropped, set(1..=10)),
        // The row of 1 is taken for the second.
        receipt(4, delivered, set([1])),
        receipt(4, sent, set([1, 2])),
        receipt(5, delivered, set(1..4)),
    ];
    let owed = |store: &Store, no| store.tables.owed(TerminalNo(no), PushId(0), PushId(u64::MAX), 0, 9);
    assert!((1..=10).all(|no| owed(&together, no).len() == 6));
    for Receipt { push, outcome, terminals } in items.clone() {
        alone.receipt(push, outcome, terminals);
    }
    for store in [&mut together, &mut cached] {
        store.apply(CommandBody::RecordReceipts { items: items.clone(), steps: Vec::new() });
    }
    let digest = |store: &Store| store.tables.applied().digest;
    assert_eq!(digest(&together), digest(&cached), "whether the sets are in memory changes nothing");
    for push in &pushes {
        assert_eq!(together.tables.counts(*push), alone.tables.counts(*push));
        for state in State::ALL {
            let targets = |store: &Store| store.tables.targets(*push, state);
            assert_eq!(targets(&together), targets(&alone), "{state:?} of {push}");
        }
    }
    assert_eq!(together.tables.targets(pushes[1], State::Delivered), Some(set((1..4).chain(11..=200))));
    assert_eq!(together.tables.targets(pushes[1], State::Sent), Some(set([4, 5])));
    for no in 1..=10 {
        assert_eq!(owed(&together, no), owed(&alone, no), "owed to {no}");
    }
    assert_eq!(together.tables.row_count().unwrap(), alone.tables.row_count().unwrap() - 8, "rows of deltas");
}

#[test]
fn the_end_of_a_session_settles_what_it_was_owed_with_few_others() {
    let mut store = Store::new();
    for n in 0..80 {
        subscribe(&mut store, n, "a");
    }
    let push = store.publish("a");
    let nos: Vec<_> = store.tables.audience(push).unwrap().iter().collect();
    store.receipt(push, Outcome::Delivered, nos[..75].iter().copied().collect());
    let left = *nos.last().unwrap();
    let n = (0..80).find(|n| store.tables.terminal_no(AppId::DEFAULT, &id(*n)) == Some(left)).unwrap();
    end(&mut store, n);
    assert_eq!(store.tables.state_of(push, left), Some(State::Dropped(DropReason::SessionGone)));
    assert_eq!(store.count(push, State::Pending), 4);
}

#[test]
fn the_audience_at_the_limit_is_small_and_the_next_is_broad_and_both_count_the_same() {
    let mut store = Store::new();
    store.register(100);
    for len in [SMALL_AUDIENCE_MAX as u32, SMALL_AUDIENCE_MAX as u32 + 1] {
        let push = store.push(PushKind::Identity, Audience::Terminals(terminals(0..len)));
        store.receipt(push, Outcome::Delivered, set(1..=10));
        assert_eq!(
            (store.count(push, State::Delivered), store.count(push, State::Pending)),
            (10, u64::from(len) - 10)
        );
        store.apply(CommandBody::ExpirePushes { pushes: vec![(push, TerminalSet::new())] });
        assert_eq!(store.count(push, State::Expired), u64::from(len) - 10);
    }
}

#[test]
fn a_purge_leaves_nothing_of_a_push() {
    let mut store = Store::new();
    store.register(200);
    store.push(PushKind::Identity, Audience::Terminals(Vec::new()));
    store.purge();
    let before = rows_besides_head(&store);
    let pushes = [
        store.push(PushKind::Identity, Audience::All),
        store.push(PushKind::Identity, Audience::Terminals(terminals(0..3))),
        store.push(PushKind::Identity, Audience::Terminals(Vec::new())),
    ];
    store.receipt(pushes[0], Outcome::Delivered, set(1..100));
    store.at_ms += 5_000;
    assert_eq!(store.tables.expiries_due(None, store.at_ms, 9), pushes[..2]);
    let all = pushes.iter().map(|push| (*push, TerminalSet::new())).collect();
    store.apply(CommandBody::ExpirePushes { pushes: all });
    store.purge();
    assert!(pushes.iter().all(|push| store.tables.push(*push).is_none()));
    assert_eq!(rows_besides_head(&store), before);
}

/// How many rows the tables have.
fn rows_besides_head(store: &Store) -> usize {
    store.tables.row_count().unwrap()
}

#[test]
fn a_lent_number_returns_when_the_last_push_that_may_name_it_is_purged() {
    let mut store = Store::new();
    let first = subscribe(&mut store, 1, "a");
    assert_eq!(first, TerminalNo::UNREGISTERED_FIRST);
    let push = store.push(PushKind::Topic, Audience::Topic);
    end(&mut store, 1);
    assert_eq!(store.count(push, State::Dropped(DropReason::SessionGone)), 1);
    assert_eq!(store.tables.terminal_by_no(first).unwrap().id, id(1), "the push's targets still have a name");

    let second = subscribe(&mut store, 2, "a");
    assert_ne!(second, first);
    end(&mut store, 2);
    store.purge();
    assert!(store.tables.terminal_by_no(first).is_none());
    let reused = [subscribe(&mut store, 3, "a"), subscribe(&mut store, 4, "a")];
    assert_eq!(reused, [first, second]);
}

#[test]
fn a_client_that_comes_back_in_time_keeps_its_number() {
    let mut store = Store::new();
    let no = subscribe(&mut store, 1, "a");
    store.push(PushKind::Topic, Audience::Topic);
    end(&mut store, 1);
    assert_eq!(subscribe(&mut store, 1, "a"), no);
    store.purge();
    assert_eq!(store.tables.terminal_by_no(no).unwrap().id, id(1));
    assert_ne!(subscribe(&mut store, 2, "a"), no);
}

#[test]
fn registering_a_client_with_a_lent_number_gives_it_a_new_one() {
    let mut store = Store::new();
    let temporary = subscribe(&mut store, 1, "a");
    store.register(2);
    let record = store.tables.terminal_by_id(AppId::DEFAULT, &id(1)).unwrap();
    assert_eq!(record.no, TerminalNo(2));
    assert!(store.tables.session(temporary).is_none() && store.tables.terminal_by_no(temporary).is_none());
}

#[test]
fn a_session_refuses_more_subscriptions_than_the_most_and_keeps_what_it_has() {
    let mut store = Store::new();
    let subscriptions = |range: std::ops::Range<usize>| {
        let subscription = |n| Subscription {
            filter: format!("f/{n}"),
            qos: Qos::AtLeastOnce,
            options: SubscriptionOptions::default(),
        };
        CommandBody::Subscribe { holder: holder(1), subscriptions: range.map(subscription).collect() }
    };
    store.apply(subscriptions(0..subscriptions_per_session_max(Level::V0_1)));
    let refused = Applied::Refused(Refusal::TooManySubscriptions);
    assert_eq!(store.apply(subscriptions(999..1001)), refused);
    assert!(matches!(store.apply(subscriptions(0..3)), Applied::Session { .. }), "replacing is not adding");
    let no = TerminalNo::UNREGISTERED_FIRST;
    assert_eq!(store.tables.subscriptions(no).len(), subscriptions_per_session_max(Level::V0_1));
}

#[test]
fn session_expiry_stops_at_its_bound_of_rows_and_ends_each_session_as_a_whole() {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_2, settings: store.tables.settings() });
    // The first alone is over the bound of 10,000; the next two stay just below it, and the last would reach it.
    for (n, len) in (0..).zip([10_001, 9_998, 1, 1]) {
        let subscription = |n| Subscription {
            filter: format!("f/{n}"),
            qos: Qos::AtLeastOnce,
            options: SubscriptionOptions::default(),
        };
        let subscriptions = (0..len).map(subscription).collect();
        store.connect(open(&holder(n), 1));
        store.apply(CommandBody::Subscribe { holder: holder(n), subscriptions });
        store.lose(&holder(n), 1);
    }
    store.at_ms += 1_000;
    for left in [3, 1, 0] {
        assert!(store.tables.is_due(Queue::Session, store.at_ms));
        store.apply(CommandBody::ExpireSessions { limit: 100 });
        assert_eq!(store.tables.sessions_len(), left);
        assert_eq!(store.tables.subscriptions(TerminalNo::UNREGISTERED_FIRST), []);
    }
}

#[test]
fn an_older_connection_cannot_take_a_session_back() {
    let mut store = Store::new();
    let open = |number| CommandBody::OpenSession(open(&connection(1, 1, number), 60));
    store.apply(open(5));
    assert_eq!(store.apply(open(4)), Applied::Refused(Refusal::Stale));
    assert!(
        matches!(store.apply(open(5)), Applied::Session { present: false, .. }),
        "the same CONNECT again"
    );
    assert!(matches!(store.apply(open(6)), Applied::Session { present: true, .. }));
    assert!(matches!(store.apply(open(6)), Applied::Session { present: true, .. }));
}

/// Whatever was summed up by those who asked before: `runs.rs`.
#[test]
fn what_terminals_are_owed_of_many_broad_pushes_is_exact_while_they_acknowledge() {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    let (mut store, mut rng) = (Store::new(), StdRng::seed_from_u64(19));
    store.register(200);
    let mut owed = [const { Vec::new() }; 4];
    for _ in 0..600 {
        let place = rng.random_range(0..owed.len());
        let no = TerminalNo(place as u32 + 1);
        if rng.random_bool(0.2) {
            let push = store.push(PushKind::Identity, Audience::All);
            owed.iter_mut().for_each(|pushes| pushes.push(push));
        } else if !owed[place].is_empty() && rng.random_ratio(place as u32 + 1, 4) {
            let push = owed[place].remove(rng.random_range(0..owed[place].len()));
            store.deliver(push, no);
        }
        let last = store.tables.applied().last_push;
        let after = PushId(rng.random_range(0..=last.0) * rng.random_range(0..2));
        let found = store.tables.owed(no, after, last, 0, 1_000).into_iter().map(|row| row.head.id());
        assert!(found.eq(owed[place].iter().copied().filter(|push| *push > after)));
        if rng.random_bool(0.3) {
            assert_eq!(store.tables.owed_len(no, 1_000), owed[place].len());
        }
    }
}
