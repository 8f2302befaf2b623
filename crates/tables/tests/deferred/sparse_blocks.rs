//! Tests broad pushes whose last terminals get rows of their own in steps.

use cluster_proto::{Outcome, link::Receipt};

use super::*;

/// Delivers each push to all but the last 100 of 1,000 terminals, in one command.
fn deliver_to_most(store: &mut Store, pushes: &[PushId]) {
    let receipt =
        |push: &PushId| Receipt { push: *push, outcome: Outcome::Delivered, terminals: set(1..=900) };
    store.apply(CommandBody::RecordReceipts {
        items: pushes.iter().map(receipt).collect(),
        steps: Vec::new(),
    });
}

fn owed_rows(store: &Store) -> usize {
    store.tables.rows_by_tag().unwrap().get(&0x58).copied().unwrap_or(0)
}

#[test]
fn receipts_write_the_rows_of_the_last_terminals_in_steps_and_those_are_owed_the_pushes_throughout() {
    let mut store = store(256, 1_000);
    let pushes = broadcasts(&mut store, APP, 50);
    deliver_to_most(&mut store, &pushes);
    assert_eq!(owed_rows(&store), 300);
    assert_eq!((pull(&store, 900), pull(&store, 901)), (Some(Vec::new()), Some(pushes.clone())));

    let mut store = store.reopened();
    assert!(store.finish_deferred() > 1);
    assert_eq!(owed_rows(&store), 5_000);
    assert_eq!((pull(&store, 900), pull(&store, 901)), (Some(Vec::new()), Some(pushes)));
}

#[test]
fn a_push_that_settles_before_its_step_leaves_no_rows() {
    let mut store = store(256, 1_000);
    let pushes = broadcasts(&mut store, APP, 10);
    deliver_to_most(&mut store, &pushes);
    store.receipt(pushes[9], Outcome::Delivered, set(901..=950));
    assert_eq!(pull(&store, 950), Some(pushes[..9].to_vec()));
    pushes.iter().for_each(|push| store.receipt(*push, Outcome::Delivered, set(901..=1_000)));
    store.finish_deferred();
    assert_eq!((owed_rows(&store), leftovers(&store), pull(&store, 1_000)), (0, 0, Some(Vec::new())));
}
