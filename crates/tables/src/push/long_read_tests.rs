//! Tests that reads whose cost grows with the data do not hold the view's lock, which every commit needs.

use cluster_proto::{AppId, AppReceipt, Audience, PushId, PushKind, State, TerminalNo};

use crate::{
    receipts::{PageLimits, StreamCursor},
    world::store::Store,
};

/// A block that is read through the view enters the view's cache, so the cache shows whether a read used the view.
#[test]
fn queries_read_the_sets_of_broad_pushes_without_locking_the_view() {
    let mut store = Store::new();
    store.register(1_000);
    let push = store.push(PushKind::Identity, Audience::All);
    let tables = &store.tables;
    let was_read_in_view = || tables.view().cache.lock().take(push, 0).is_some();
    was_read_in_view();
    let coalescing = StreamCursor::coalescing(AppId::DEFAULT, 0, push, PushId(0), 0);
    let reads: [(&str, &dyn Fn() -> bool); 4] = [
        ("a breakdown", &|| tables.targets(push, State::Pending).is_some_and(|set| set.len() == 1_000)),
        ("who reported", &|| tables.reported(push, AppReceipt::Opened).is_some()),
        ("what a terminal is owed", &|| tables.pending_for(TerminalNo(1), true) == [push]),
        ("receipts", &|| tables.receipts(coalescing, PageLimits { rows: 9, bytes: 9 }).rows.len() == 1),
    ];
    for (what, read) in reads {
        assert!(read(), "{what} is wrong");
        assert!(!was_read_in_view(), "{what} holds up commits");
    }
    assert!(tables.is_pending(push, TerminalNo(1)) && was_read_in_view());
}
