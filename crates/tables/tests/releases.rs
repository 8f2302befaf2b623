//! Tests pushes that are released in waves. The cost of reading a terminal's backlog must depend on that backlog, and
//! not on the number of waves.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, Audience, DropReason, Level, Outcome, PushId, PushKind, State, TerminalNo,
    command::{AcceptPush, CommandBody, Pace, PushOptions, ReleasePlan},
    settings::ClusterSettings,
};
use tables::{
    Applied, ReleasePhase,
    world::{
        message,
        store::{Store, accept, set},
    },
};

const ALL: u32 = 1_000;
/// What few is for them: an eighth.
const FEW: u64 = 125;
const FOR_EVER: PushId = PushId(u64::MAX);
const HOUR_MS: u64 = 3_600_000;

/// A push to everyone, two terminals a second.
fn slow(store: &mut Store) -> PushId {
    paced(store, ALL, Pace::PerSecond(2))
}

fn paced(store: &mut Store, terminals: u32, pace: Pace) -> PushId {
    store.register(terminals);
    let release = Some(ReleasePlan { not_before_ms: 0, pace });
    let accept = AcceptPush {
        ttl_ms: 10_000_000,
        options: PushOptions { release, ..PushOptions::default() },
        ..accept(message(PushKind::Identity, "a", None), Audience::All)
    };
    match store.apply(CommandBody::AcceptPush(accept)) {
        Applied::Accepted { push, .. } => push,
        answer => panic!("{answer:?}"),
    }
}

/// One more wave; who is released by now.
fn release(store: &mut Store, released: &mut u32) {
    store.at_ms += 1_000;
    store.apply(CommandBody::ReleasePushes { limit: 1 });
    *released += 2;
}

/// Rows of what is owed: of single terminals, and of blocks.
fn owed_rows(store: &Store) -> (u64, usize) {
    let rows = store.tables.rows_by_tag().unwrap();
    let count = |tag| rows.get(&tag).copied().unwrap_or(0);
    (count(0x58) as u64, count(0x59))
}

/// The id under which a terminal is owed the one push there is.
fn owed(store: &Store, no: u32) -> Option<PushId> {
    let owed = store.tables.owed(TerminalNo(no), PushId(0), FOR_EVER, store.at_ms, 9);
    assert!(owed.len() <= 1, "{owed:?}");
    owed.first().map(|row| row.head.id())
}

#[test]
fn a_slow_pace_has_one_row_in_a_block_and_where_few_are_pending_one_for_each_of_them() {
    let mut store = Store::new();
    let push = slow(&mut store);
    let (mut released, mut ids, mut was_few_and_held) = (0, BTreeSet::new(), false);
    while released < ALL {
        release(&mut store, &mut released);
        let id = owed(&store, released).unwrap();
        assert!(ids.last().is_none_or(|last| *last < id), "a wave has a newer id than the one before it");
        ids.insert(id);
        assert_eq!((owed(&store, released - 1), owed(&store, released + 1)), (Some(id), None));
        // One of twenty is away.
        let here = (released - 1..=released).filter(|no| no % 20 != 0);
        store.receipt(id, Outcome::Delivered, set(here));
        let pending = store.count(push, State::Pending);
        let expected = if pending <= FEW { (pending, 0) } else { (0, 1) };
        assert_eq!(owed_rows(&store), expected, "{released} are released, {pending} pending");
        was_few_and_held |= pending <= FEW && released < ALL;
    }
    assert!(was_few_and_held && ids.len() == 500);
    for no in (20..=ALL).step_by(20) {
        let id = store.tables.dispatched_to(push, TerminalNo(no)).unwrap();
        assert_eq!((owed(&store, no), store.tables.owed_len(TerminalNo(no), 9)), (Some(id), 1));
        // From behind it there is nothing, whatever the push's own id is.
        assert!(store.tables.owed(TerminalNo(no), id, FOR_EVER, store.at_ms, 9).is_empty());
    }
    // Recalled while two have it in flight.
    store.apply(CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight: set([20, 40]) });
    assert_eq!((owed_rows(&store), owed(&store, 20)), ((2, 0), None));
    store.receipt(push, Outcome::NotWritten, set([20, 40]));
    assert_eq!((owed_rows(&store), store.count(push, State::Cancelled)), ((0, 0), 50));
}

#[test]
fn a_terminal_that_is_deleted_is_found_in_a_push_whether_it_was_released_to_it_or_not() {
    for delivered in [0, 900] {
        let mut store = Store::new();
        let push = slow(&mut store);
        let mut released = 0;
        while released < 950 {
            release(&mut store, &mut released);
        }
        store.receipt(push, Outcome::Delivered, set(1..=delivered));
        assert_eq!(owed_rows(&store), if delivered > 0 { (100, 0) } else { (0, 1) });
        let terminals = set([901, 1_000]);
        store.apply(CommandBody::DeleteTerminals { app: AppId::DEFAULT, terminals: terminals.clone() });
        let deleted = State::Dropped(DropReason::TerminalDeleted);
        assert_eq!(store.tables.targets(push, deleted), Some(terminals));
        // The others get the rest.
        while released < ALL {
            release(&mut store, &mut released);
        }
        assert!(owed(&store, 902).is_some() && owed(&store, 999).is_some());
        store.receipt(push, Outcome::Delivered, set(1..=ALL));
        assert_eq!(owed_rows(&store), (0, 0));
    }
}

fn upgrade(store: &mut Store) {
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
}

/// Releases the waves that are due before a time, each at its time. Returns how many terminals are released.
fn released_before(store: &mut Store, push: PushId, end_ms: u64) -> u64 {
    loop {
        let release = store.tables.push(push).unwrap().release.unwrap();
        if release.phase == ReleasePhase::Done || release.due_ms >= end_ms {
            return release.released;
        }
        store.at_ms = release.due_ms;
        store.apply(CommandBody::ReleasePushes { limit: 1 });
    }
}

#[test]
fn a_release_over_an_hour_reaches_a_fifth_of_any_audience_every_twelve_minutes() {
    for terminals in [5, 335, 4_004] {
        let mut store = Store::new();
        upgrade(&mut store);
        let (push, began_ms) = (paced(&mut store, terminals, Pace::Over(HOUR_MS)), store.at_ms);
        for fifths in 1..=5 {
            let released = released_before(&mut store, push, began_ms + HOUR_MS * fifths / 5);
            assert_eq!(released, u64::from(terminals) * fifths / 5, "{fifths} fifths of {terminals}");
        }
    }
}

#[test]
fn a_release_that_began_before_the_upgrade_spreads_its_rest_evenly_and_leaves_nobody_out() {
    let mut store = Store::new();
    let (push, began_ms) = (paced(&mut store, 60, Pace::Over(HOUR_MS)), store.at_ms);
    assert_eq!(
        released_before(&mut store, push, began_ms + 10_000),
        10,
        "one a second, as every member does"
    );
    upgrade(&mut store);
    // Those who leave do not bring the others forward.
    store.apply(CommandBody::DeleteTerminals { app: AppId::DEFAULT, terminals: set(21..=30) });
    assert_eq!(released_before(&mut store, push, began_ms + HOUR_MS / 2), 30);
    assert_eq!(released_before(&mut store, push, u64::MAX), 50);
}

#[test]
fn each_wave_is_dated_by_its_release() {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_4, settings: Default::default() });
    store.register(2);
    let push = store.waking_push(Some(Pace::PerSecond(1)));
    let times = [5_000, 2_000].map(|later_ms| {
        store.at_ms += later_ms;
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        store.at_ms
    });
    let waves = store.tables.dispatched_as(push);
    assert!(waves.iter().filter_map(|wave| store.tables.released_at_ms(*wave)).eq(times));
    assert!(waves.iter().filter_map(|wave| Some(store.tables.push_metadata(*wave)?.time_ms)).eq(times));
    store.recall(push);
    store.purge();
    assert_eq!(store.tables.rows_by_tag().unwrap().get(&0xed), None);
}
