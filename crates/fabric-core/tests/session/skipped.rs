//! Tests of the order of deliveries around pushes that the rules deny, or that are too large (I12).

use super::support::*;

const DENIED: Outcome = Outcome::Dropped(DropReason::Refused);

/// A live terminal that may receive only `news/#`.
fn reader(bound: Bound) -> Terminal {
    let mut terminal =
        Terminal::opened(connect(V5), Grant { permissions: permissions(&[], &["news/#"]), ..grant() });
    terminal.bind(bound);
    terminal.catch_up();
    terminal
}

fn secret(id: u64) -> Queued<std::sync::Arc<Message>> {
    queued(id, message_on("secret", QOS1))
}

fn written(out: &[Out]) -> Vec<u64> {
    deliveries(out).iter().map(|delivery| delivery.id.0).collect()
}

#[test]
fn a_later_push_waits_until_the_drop_of_a_denied_one_is_committed() {
    let mut terminal = reader(bound());
    let out = terminal.queue(secret(1));
    assert_eq!(receipts(&out), [(1, DENIED, None)]);
    assert_eq!(terminal.push(2), []);
    assert_eq!(written(&terminal.recorded(awaited(&out))), [2]);
}

#[test]
fn a_later_push_waits_until_the_drop_of_one_that_is_too_large_is_committed() {
    for qos in [QOS1, QOS2] {
        let connect = connect_with(|properties| properties.packet_len_max = Some(40));
        let mut terminal = Terminal::live_with(connect, bound());
        let large =
            Message { payload: vec![0; 90].into(), kind: PushKind::Identity, ..(*message(qos)).clone() };
        let out = terminal.queue(queued(1, large.into()));
        assert_eq!(terminal.push(2), []);
        assert_eq!(written(&terminal.recorded(awaited(&out))), [2]);
    }
}

#[test]
fn one_commit_covers_all_denied_pushes_in_the_queue() {
    let mut terminal = reader(bound());
    terminal.room = 0;
    for id in [1, 3, 5] {
        terminal.queue(secret(id));
        terminal.push(id + 1);
    }
    terminal.room = ROOM;
    let out = terminal.writable();
    assert_eq!((receipts(&out), written(&out)), ([1, 3, 5].map(|id| (id, DENIED, None)).to_vec(), vec![]));
    assert_eq!(written(&terminal.recorded(awaited(&out))), [2, 4, 6]);
}

#[test]
fn one_commit_covers_all_queued_pushes_that_their_topic_makes_too_large() {
    let mut terminal = Terminal::live_with(connect_with(|it| it.packet_len_max = Some(40)), bound());
    terminal.room = 0;
    (1..=3).for_each(|id| drop(terminal.queue(queued(id, message_on(&"t".repeat(35), QOS1)))));
    terminal.push(4);
    terminal.room = ROOM;
    let out = terminal.writable();
    assert_eq!(receipts(&out).len(), 3);
    assert_eq!(written(&terminal.recorded(awaited(&out))), [4]);
}

#[test]
fn denied_urgent_pushes_do_not_hold_back_earlier_ordinary_ones() {
    let mut terminal = reader(bound());
    terminal.room = 0;
    terminal.push(1);
    terminal.queue(urgent(secret(2)));
    terminal.push(3);
    terminal.room = ROOM;
    let out = terminal.writable();
    assert_eq!(written(&out), [1]);
    assert_eq!(terminal.queue(urgent(secret(4))), []);
    assert_eq!(written(&terminal.recorded(awaited(&out))), [3]);
}

#[test]
fn nothing_waits_for_a_denied_topic_push_that_ends_with_its_session() {
    let mut terminal = reader(Bound { session_expiry_s: 0, ..bound() });
    assert_eq!(terminal.queue(secret(1)), [receipt(1, DENIED)]);
    assert_eq!(written(&terminal.push(2)), [2]);
}
