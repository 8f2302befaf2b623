//! Tests that settling through owed rows and settling through sets produce the same tables and digests.

use std::{cell::RefCell, collections::BTreeSet};

use cluster_proto::{
    AppId, Audience, DropReason, Outcome, PushId, PushKind, TerminalNo, TerminalSet,
    command::{Command, CommandBody},
    link::{After, Receipt},
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use crate::{
    TablesOptions,
    world::{
        message, rounds,
        store::{Store, accept, connection, set},
    },
};

/// The number of registered terminals, which is enough for a broad push.
const REGISTERED: u32 = 70;
/// How many terminals acknowledge late in each of two blocks: one of registered and one of temporary numbers.
const SLOW: u32 = 10;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Way {
    Sets,
    RowsNow,
    PrefetchedRows,
    SetsForLackOfRows,
    SetsAfterRowsWereTaken,
}

thread_local! {
    static WAYS: RefCell<BTreeSet<Way>> = RefCell::default();
}

/// Called by apply to record which path it took. The tables are the same for all paths.
pub(super) fn record_path(prefetched: Option<bool>, by_rows: bool) {
    let way = match (prefetched, by_rows) {
        (None, false) => Way::Sets,
        (None, true) => Way::RowsNow,
        (Some(true), true) => Way::PrefetchedRows,
        (Some(true), false) => Way::SetsAfterRowsWereTaken,
        (Some(false), _) => Way::SetsForLackOfRows,
    };
    WAYS.with_borrow_mut(|ways| ways.insert(way));
}

#[test]
fn an_empty_and_a_full_cache_take_different_ways_to_the_same_digests() {
    for seed in rounds(1, 0..4) {
        let store = sequence(seed);
        for slice in [1, 3] {
            let (full, ways) = replay(&store, slice, usize::MAX);
            assert_eq!(ways, [Way::Sets].into(), "seed {seed}");
            let (empty, ways) = replay(&store, slice, 0);
            let differs = full.iter().zip(&empty).position(|(full, empty)| full != empty);
            assert_eq!(differs, None, "seed {seed}, in slices of {slice}");
            assert_eq!(ways.len(), 5, "seed {seed} went only {ways:?}");
        }
    }
}

/// Replays the log in chunks of `slice` entries. Returns the digest after each chunk followed by the digest of all
/// rows, and the paths that apply took.
fn replay(store: &Store, slice: usize, cache_bytes: usize) -> (Vec<u128>, BTreeSet<Way>) {
    let directory = tempfile::tempdir().expect("temp");
    let options = TablesOptions { cache_bytes, ..TablesOptions::default() };
    let (tables, mut machine) = crate::open(directory.path(), options).expect("open");
    let mut digests = Vec::new();
    WAYS.take();
    for entries in store.log.chunks(slice) {
        // Pulling caches a terminal's rows. The rows of the other terminals must be read from the database.
        for no in (0..2 * SLOW).step_by(3).map(slow) {
            tables.owed_page(no, After::default(), PushId(u64::MAX), 0, 1, 1);
        }
        machine.apply(entries.to_vec(), None, &mut Vec::new()).expect("apply");
        digests.push(tables.applied().digest);
    }
    digests.push(tables.scan_digest().expect("scan"));
    (digests, WAYS.take())
}

/// Logs broad pushes, and repeated, conflicting receipts for them from slow terminals.
fn sequence(seed: u64) -> Store {
    let (mut store, mut rng) = (Store::new(), StdRng::seed_from_u64(seed));
    store.register(REGISTERED);
    for n in 0..REGISTERED + SLOW {
        store.subscribe(&connection(n, 1, 1), "a");
    }
    for _ in 0..30 {
        let pushes = [(); 4].map(|()| {
            let mut push = accept(message(PushKind::Topic, "a", None), Audience::Topic);
            push.options.urgent = rng.random();
            store.apply(CommandBody::AcceptPush(push));
            store.tables.applied().last_push
        });
        // The first push stays pending for too many registered terminals for them to get rows of their own.
        for push in &pushes[1..] {
            store.receipt(*push, Outcome::Delivered, set(SLOW + 1..=REGISTERED));
        }
        for _ in 0..4 {
            store.entry(
                (0..rng.random_range(1..3)).map(|_| Command::own(command(&mut rng, &pushes))).collect(),
            );
        }
    }
    store
}

fn command(rng: &mut StdRng, pushes: &[PushId]) -> CommandBody {
    if rng.random_ratio(1, 8) {
        let push = pushes[rng.random_range(0..pushes.len())];
        return CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight: some_slow(rng, 40) };
    }
    let outcomes =
        [Outcome::Delivered, Outcome::Sent, Outcome::Dropped(DropReason::Refused), Outcome::NotWritten];
    let mut items = Vec::new();
    for &push in pushes {
        for outcome in outcomes {
            if rng.random() {
                items.push(Receipt { push, outcome, terminals: some_slow(rng, 4) });
            }
        }
    }
    if rng.random_ratio(1, 8) {
        // Repeat the receipts, which no edge does.
        items.extend(items.clone());
    }
    CommandBody::RecordReceipts { items, steps: Vec::new() }
}

fn some_slow(rng: &mut StdRng, most: u32) -> TerminalSet {
    (0..rng.random_range(1..=most)).map(|_| slow(rng.random_range(0..2 * SLOW))).collect()
}

fn slow(n: u32) -> TerminalNo {
    TerminalNo(if n < SLOW { 1 + n } else { TerminalNo::UNREGISTERED_FIRST.0 + n - SLOW })
}
