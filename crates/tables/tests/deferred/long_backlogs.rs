//! Tests that the limit of a backlog is checked without reading the backlog.

use tables::Meter;

use super::*;

const OVER_QUOTA: State = State::Dropped(DropReason::OverQuota);
const LIMIT: u64 = 200;

fn store_at(level: Level) -> Store {
    let settings = ClusterSettings { owed_per_terminal_max: LIMIT, ..ClusterSettings::default() };
    let mut store = Store::with(settings);
    store.apply(CommandBody::Raise { level, settings });
    store.register(1);
    store
}

fn fill(store: &mut Store, count: u64) -> Vec<PushId> {
    (0..count).map(|_| store.push(PushKind::Identity, Audience::All)).collect()
}

/// Returns how many more pushes the terminal's backlog takes.
fn room(store: &mut Store) -> usize {
    let pushes = fill(store, LIMIT + 1);
    pushes.iter().filter(|push| store.count(**push, OVER_QUOTA) == 0).count()
}

fn stored_counts(store: &Store) -> usize {
    store.tables.rows_by_tag().unwrap().get(&0xeb).copied().unwrap_or(0)
}

#[test]
fn the_first_push_after_a_restart_does_not_read_a_long_backlog() {
    let mut store = store_at(Level::NEWEST);
    // A push with a collapse key has an owed row at once.
    for n in 0..LIMIT {
        let mut push = push_to(APP, Audience::All);
        push.options.collapse_key = Some(n.to_string());
        send(&mut store, push, Vec::new());
    }
    let (mut store, meter) = (store.reopened(), Meter::start());
    let push = store.push(PushKind::Identity, Audience::All);
    assert!(meter.rows() < LIMIT / 2, "{} rows", meter.rows());
    assert_eq!(store.count(push, OVER_QUOTA), 1);
}

#[test]
fn the_limit_is_exact_whatever_was_delivered_before_and_after_a_restart() {
    for (before, after) in [(0, 0), (5, 7), (160, 8), (160, 9), (169, 0), (0, 200)] {
        let mut store = store_at(Level::NEWEST);
        let pushes = fill(&mut store, LIMIT);
        pushes[..before].iter().for_each(|push| store.deliver(*push, TerminalNo(1)));
        let mut store = store.reopened();
        pushes[before..before + after].iter().for_each(|push| store.deliver(*push, TerminalNo(1)));
        assert_eq!(stored_counts(&store), usize::from(before + after <= 168), "{before}, {after}");
        assert_eq!(room(&mut store.reopened()), before + after);
    }
}

#[test]
fn a_backlog_from_level_8_is_counted_and_gets_a_stored_count_when_it_grows() {
    let mut store = store_at(Level::V0_3);
    let pushes = fill(&mut store, 100);
    let settings = ClusterSettings { owed_per_terminal_max: LIMIT, ..ClusterSettings::default() };
    store.apply(CommandBody::Raise { level: Level::NEWEST, settings });
    store.deliver(pushes[0], TerminalNo(1));
    assert_eq!(stored_counts(&store), 0);
    let mut store = store.reopened();
    assert_eq!((room(&mut store), stored_counts(&store)), (101, 1));
}
