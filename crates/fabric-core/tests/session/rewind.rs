//! Tests that a rewind finds the pushes that a session has moved past, and repeats none.

use super::support::*;

fn rewind(terminal: &mut Terminal) -> Vec<Out> {
    terminal.answer(|session, at, out| session.rewind(at, out))
}

/// Passes a last page, and returns the pushes that are written.
fn page(terminal: &mut Terminal, ids: &[u64]) -> Vec<u64> {
    let pushes = ids.iter().map(|id| queued(*id, message(QOS1)));
    let out = terminal.answer(|session, at, out| session.handle_owed(at, pushes, true, out));
    deliveries(&out).iter().map(|delivery| delivery.id.0).collect()
}

fn pulls_from_start(out: &[Out]) -> bool {
    out.iter().any(|action| matches!(action, Action::Pull { after, .. } if *after == ordinary(0)))
}

#[test]
fn a_rewind_writes_earlier_pushes_and_none_of_the_window_or_queue_twice() {
    let mut terminal = Terminal::live(V5);
    terminal.push(2);
    terminal.room = 0;
    terminal.push(4);
    let request = awaited(&rewind(&mut terminal));
    terminal.recorded(request);
    terminal.room = ROOM;
    assert_eq!(page(&mut terminal, &[1, 2, 3, 4]), [4, 1, 3]);
    assert_eq!(deliveries(&terminal.push(5)).len(), 1);
}

#[test]
fn a_push_that_is_acknowledged_during_a_rewind_is_not_repeated() {
    let mut terminal = Terminal::live(V5);
    let packet_id = packet_ids(&terminal.push(2))[0];
    let request = awaited(&rewind(&mut terminal));
    terminal.recorded(request);
    terminal.puback(packet_id);
    assert_eq!(page(&mut terminal, &[1, 2]), [1]);
}

#[test]
fn the_pull_waits_for_the_commit_of_receipts_even_on_a_new_link() {
    let mut terminal = Terminal::live(V5);
    terminal.push(2);
    let mut out = rewind(&mut terminal);
    out.extend(terminal.answer(|session, at, out| {
        session.link_lost();
        session.link_ready(at, out);
        session.rewind(at, out);
    }));
    assert!(!pulls_from_start(&out));
    assert!(pulls_from_start(&terminal.recorded(awaited(&out))));
}

#[test]
fn a_session_that_has_had_no_push_pulls_at_once() {
    assert!(pulls_from_start(&rewind(&mut Terminal::live(V5))));
}
