//! Tests that a CONNECT waits for the logged end of a previous connection that has a will.

use super::*;

#[test]
fn a_takeover_neither_times_out_nor_publishes_the_will_before_the_old_connections_end_is_logged() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 0, ttl_ms: None };
    let old = w.connect(a, Bind { will: Some(will), ..w.persistent("tv-1") });
    let last_push = w.tables.applied().last_push;

    w.request(b, SessionRequestBody::Bind(w.persistent("tv-1")));
    w.unbound(&old, 0, Vec::new());
    // Wait longer than the 2 s after which a takeover without a will would time out.
    for _ in 0..3_000 / TICK_MS {
        w.leader.restart_silence_timers(w.now);
        w.pass(TICK_MS);
    }
    assert!(w.bound(b).is_none(), "the old edge may have read a DISCONNECT");
    let sent = controls(&w.take(a));
    assert_eq!(sent.iter().filter(|frame| matches!(frame, LeaderControl::Unbind { .. })).count(), 1);

    w.unbind_with(&old, 60, WillFate::Discard, Vec::new());
    assert!(w.bound(b).is_some_and(|bound| bound.session_present));
    assert_eq!(w.tables.applied().last_push, last_push, "the will is discarded");
}
