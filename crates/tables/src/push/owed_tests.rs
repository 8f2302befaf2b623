//! Tests that the tombstones skipped in reading a backlog do not grow with the number of earlier backlogs.

use cluster_proto::{
    Audience, Outcome, PushId, PushKind, TerminalNo, TerminalSet,
    command::{Command, CommandBody},
    link::{After, Receipt},
};
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

use crate::{
    OwedRow,
    world::{
        message,
        store::{Store, accept, terminals},
    },
};

const NO: TerminalNo = TerminalNo(1);
const LAST: PushId = PushId(u64::MAX);
const PAGE: usize = 64;

/// Fills and drains a backlog five times, and returns how many tombstones RocksDB skipped each time.
fn tombstones_passed(len: usize, read: impl Fn(&Store, PushId) -> Vec<OwedRow>) -> [u64; 5] {
    let mut store = Store::new();
    store.register(1);
    let push = accept(message(PushKind::Identity, "a", None), Audience::Terminals(terminals(0..1)));
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut perf = PerfContext::default();
    std::array::from_fn(|_| {
        store.entry(vec![Command::own(CommandBody::AcceptPush(push.clone())); len]);
        let (mut after, mut found, mut passed) = (PushId(0), 0, 0);
        loop {
            perf.reset();
            let page = read(&store, after);
            passed += perf.metric(PerfMetric::InternalDeleteSkippedCount);
            let Some(last) = page.last() else { break };
            (after, found) = (last.head.id(), found + page.len());
            let receipt = |row: &OwedRow| Receipt {
                push: row.head.id(),
                outcome: Outcome::Delivered,
                terminals: TerminalSet::one(NO),
            };
            store.apply(CommandBody::RecordReceipts {
                items: page.iter().map(receipt).collect(),
                steps: Vec::new(),
            });
        }
        assert_eq!(found, len);
        passed
    })
}

#[test]
fn the_fifth_backlog_of_a_terminal_or_share_passes_no_more_tombstones_than_the_second() {
    let of_share = |store: &Store, after| store.tables.owed(NO, after, LAST, 0, PAGE);
    let of_terminal = |store: &Store, ordinary| {
        let after = After { ordinary, ..After::default() };
        store.tables.owed_page(NO, after, LAST, 0, PAGE, 1).expect("a page")
    };
    for passed in [tombstones_passed(640, of_share), tombstones_passed(640, of_terminal)] {
        assert!(passed[1] > 0 && passed[4] <= passed[1] && passed[4] < 4 * 640, "{passed:?}");
    }
}
