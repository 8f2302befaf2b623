//! Tests that withdrawing a broad push does not read each delivery that sessions have recorded.

use cluster_proto::{
    TerminalSet,
    command::Command,
    link::{Step, Unacknowledged, WillFate},
};
use tables::{
    Meter,
    world::store::{connection, open},
};

use super::*;

/// The terminals connect, and disconnect without acknowledging the push.
fn leave_unacknowledged(store: &mut Store, push: PushId, terminals: Range<u32>) {
    let of_terminal = |n| {
        let holder = connection(n, 1, 1);
        let unacknowledged = Some(vec![Unacknowledged { packet_id: 1, push, target: TerminalNo(n + 1) }]);
        [
            CommandBody::OpenSession(open(&holder, 60)),
            CommandBody::DetachSession { holder, expiry_s: 60, will: WillFate::Discard, unacknowledged },
        ]
    };
    store.entry(terminals.flat_map(of_terminal).map(Command::own).collect());
}

/// Returns who counts as sent.
fn recall(store: &mut Store, push: PushId) -> TerminalSet {
    store.apply(CommandBody::CancelPush { app: APP, push, in_flight: TerminalSet::new() });
    store.tables.targets(push, State::Sent).unwrap()
}

#[test]
fn a_recall_reads_few_rows_however_many_sessions_have_recorded_the_push() {
    let mut store = store(256, 4_000);
    let push = broadcasts(&mut store, APP, 1)[0];
    leave_unacknowledged(&mut store, push, 0..3_000);
    let meter = Meter::start();
    assert_eq!(recall(&mut store, push), set(1..=3_000));
    assert!(meter.rows() < 300, "{} rows", meter.rows());
}

#[test]
fn deliveries_that_were_recorded_before_and_after_the_rise_of_the_level_count_as_sent() {
    let mut store = Store::new();
    raise(&mut store, Level::V0_3);
    populate(&mut store, APP, 100);
    let push = broadcasts(&mut store, APP, 1)[0];
    leave_unacknowledged(&mut store, push, 0..2);
    raise(&mut store, Level::V0_4);
    leave_unacknowledged(&mut store, push, 2..4);
    assert_eq!(recall(&mut store, push), set(1..=4));
}

#[test]
fn a_terminal_stays_in_the_set_until_its_last_delivery_of_the_push_has_ended() {
    let mut store = store(256, 100);
    let push = broadcasts(&mut store, APP, 1)[0];
    let [twice, once] = [0, 1].map(|n| connection(n, 1, 1));
    let begin = |no| Step::Begin { push, target: TerminalNo(no) };
    store.connect(open(&twice, 60));
    store.connect(open(&once, 60));
    store.steps(&twice, &[(1, begin(1)), (2, begin(1)), (1, Step::Complete)]);
    store.steps(&once, &[(1, begin(2)), (1, Step::Complete)]);
    assert_eq!(recall(&mut store, push), set([1]));
    store.steps(&twice, &[(2, Step::Complete)]);
    assert_eq!(store.tables.rows_by_tag().unwrap().get(&0xec), None);
}
