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

/// Returns 50 pushes that have rows for the last 100 of 1,000 terminals, and that have expired in one command.
fn expired_while_sparse() -> (Store, Vec<PushId>) {
    let mut store = store(256, 1_000);
    let pushes = broadcasts(&mut store, APP, 50);
    deliver_to_most(&mut store, &pushes);
    store.finish_deferred();
    store.apply(CommandBody::ExpirePushes { pushes: pushes.iter().map(|push| (*push, set([]))).collect() });
    (store, pushes)
}

#[test]
fn an_expiry_settles_sparse_blocks_at_once_and_deletes_their_rows_in_steps() {
    let (store, pushes) = expired_while_sparse();
    assert_eq!(owed_rows(&store), 4_700);
    assert!(pushes.iter().all(|push| store.tables.counts(*push).unwrap().of(State::Expired) == 100));
    let no = TerminalNo(901);
    assert_eq!(pull(&store, no.0), Some(Vec::new()));
    assert_eq!((store.tables.owed_len(no, 100), store.tables.oldest_owed(no)), (0, None));

    let mut store = store.reopened();
    assert!(store.finish_deferred() > 1);
    assert_eq!((owed_rows(&store), leftovers(&store)), (0, 0));
}

#[test]
fn a_row_that_awaits_its_deletion_does_not_let_a_receipt_change_the_state() {
    let (store, pushes) = expired_while_sparse();
    // The sets of the block are no longer cached.
    let mut store = store.reopened();
    let before = store.tables.counts(pushes[49]);
    store.receipt(pushes[49], Outcome::Dropped(DropReason::Refused), set(901..=903));
    assert_eq!(store.tables.counts(pushes[49]), before);
}

#[test]
fn the_rows_of_a_push_are_deleted_although_it_is_purged_before_their_step() {
    let (mut store, pushes) = expired_while_sparse();
    store.apply(CommandBody::PurgePushes { settled_before_ms: u64::MAX, limit: 100 });
    assert_eq!((store.tables.counts(pushes[49]), pull(&store, 901)), (None, Some(Vec::new())));
    store.finish_deferred();
    assert_eq!((owed_rows(&store), leftovers(&store)), (0, 0));
}
