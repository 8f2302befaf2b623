//! Tests that a fallback deadline waits for the receipts that edges may still hold, and for reconnects.

use cluster_proto::{
    Level,
    command::{AcceptOption, AcceptPush, Webhook},
    fallback::{FallbackChange, FallbackOptions, Unless},
};

use super::*;

/// Returns a world whose edge has been linked for 10 s, a push with a fallback deadline in 1 s, and its two terminals.
fn world() -> (World, PushId, Vec<TerminalNo>) {
    world_at(Level::V0_3)
}

fn world_at(level: Level) -> (World, PushId, Vec<TerminalNo>) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
    let webhook = Webhook { url: String::new(), secret: vec![1].into(), expand: false, kinds: Vec::new() };
    w.apply(CommandBody::Fallback(FallbackChange::SetWebhook(APP, webhook)));
    let nos = w.register(&["tv-1", "tv-2"]);
    let link = w.link_edge(1);
    w.pass(10_000);
    w.online(link, "tv-1");
    let options = FallbackOptions { after_ms: 1_000, unless: Unless::Delivered };
    w.apply(CommandBody::accept_push(
        AcceptPush { ttl_ms: 3_600_000, ..accept(Audience::All, Qos::AtLeastOnce) },
        vec![AcceptOption::Fallback(options)],
    ));
    let push = w.tables.applied().last_push;
    (w, push, nos)
}

#[test]
fn a_receipt_that_an_edge_kept_during_a_failover_of_any_length_prevents_the_hand_over() {
    for outage_ms in [0, 61_000] {
        let (mut w, push, nos) = world();
        w.now.mono_ms += outage_ms;
        w.now.log_ms += outage_ms;
        w.change_leader();
        w.pass(3_000);
        let link = w.relink(1, Vec::new(), Vec::new());
        w.pass(200);
        w.answer(link, push, nos[0], Outcome::Delivered);
        w.pass(5_000);
        assert_eq!(w.tables.handed_over(push), TerminalSet::one(nos[1]));
    }
}

#[test]
fn a_leader_that_yields_for_the_wake_keys_hands_nobody_over() {
    let (mut w, push, _) = world();
    w.leader.set_yielding_for_keys(true);
    (0..100).for_each(|_| w.pass(1_000));
    assert!(w.tables.handed_over(push).is_empty());
    w.leader.set_yielding_for_keys(false);
    w.pass(200);
    assert_eq!(w.tables.handed_over(push).len(), 2);
}

#[test]
fn a_deadline_waits_for_a_silent_edge_until_it_is_declared_dead() {
    let (mut w, push, _) = world();
    (0..25).for_each(|_| w.pass(200));
    assert!(w.tables.handed_over(push).is_empty());
    (0..10).for_each(|_| w.pass(200));
    assert_eq!(w.tables.handed_over(push).len(), 2);
}

#[test]
fn an_edge_that_keeps_losing_its_link_delays_a_deadline_by_a_minute_at_most() {
    let (mut w, push, _) = world();
    for (rounds, handed_over) in [(20, 0), (1, 2)] {
        for _ in 0..rounds {
            w.relink(1, Vec::new(), Vec::new());
            w.pass(3_000);
        }
        assert_eq!(w.tables.handed_over(push).len(), handed_over);
    }
}

/// Lets time pass, while the edge on this link stays alive.
fn pass_linked(w: &mut World, link: LinkId, seconds: u64) {
    for _ in 0..seconds * 2 {
        w.event(Event::Control(link, EdgeControl::Intake(cluster_proto::drain::Intake::OPEN)));
        w.pass(500);
    }
}

#[test]
fn only_the_terminals_of_a_lost_edge_get_time_to_reconnect() {
    let (mut w, push, nos) = world_at(Level::V0_4);
    let other = w.link_edge(2);
    pass_linked(&mut w, other, 60);
    assert_eq!(w.tables.handed_over(push), TerminalSet::one(nos[1]));
    pass_linked(&mut w, other, 10);
    assert_eq!(w.tables.handed_over(push).len(), 2);
}

#[test]
fn a_terminal_that_a_stopping_edge_disconnects_gets_time_to_reconnect_and_one_that_leaves_does_not() {
    for (stops, is_leader, handed_over) in [(true, false, 0), (true, true, 0), (false, false, 1)] {
        let (mut w, push, nos) = world_at(Level::V0_4);
        let (mut other, leaving) = (w.link_edge(2), w.link_edge(3));
        let bind = w.bind("tv-2");
        let client = w.connect(leaving, bind);
        let intake = cluster_proto::drain::Intake { stops, ..cluster_proto::drain::Intake::OPEN };
        w.event(Event::Control(leaving, EdgeControl::Intake(intake)));
        w.unbind(&client, 0);
        if is_leader {
            w.change_leader();
            other = w.relink(2, Vec::new(), Vec::new());
        }
        pass_linked(&mut w, other, 30);
        assert_eq!(w.tables.handed_over(push).len(), handed_over);
        pass_linked(&mut w, other, 45);
        assert!(w.tables.handed_over(push).contains(nos[1]));
    }
}

#[test]
fn an_unbind_may_overtake_the_report_that_its_edge_stops() {
    let (mut w, push, _) = world_at(Level::V0_4);
    let (other, leaving) = (w.link_edge(2), w.link_edge(3));
    let bind = w.bind("tv-2");
    let client = w.connect(leaving, bind);
    w.unbind(&client, 0);
    w.event(Event::Control(leaving, EdgeControl::Draining));
    pass_linked(&mut w, other, 30);
    assert!(w.tables.handed_over(push).is_empty());
}

#[test]
fn a_failover_postpones_no_deadline_but_an_outage_does_even_for_the_next_leader() {
    for (is_outage, handed_over) in [(false, 2), (true, 0)] {
        let (mut w, push, _) = world_at(Level::V0_4);
        w.change_leader();
        if is_outage {
            w.leader.end_outage();
        }
        w.pass(100);
        w.change_leader();
        let link = w.relink(1, Vec::new(), Vec::new());
        pass_linked(&mut w, link, 7);
        assert_eq!(w.tables.handed_over(push).len(), handed_over);
        pass_linked(&mut w, link, 55);
        assert_eq!(w.tables.handed_over(push).len(), 2);
    }
}

#[test]
fn deadlines_wait_while_no_edge_is_left_but_not_for_ever() {
    let (mut w, push, _) = world_at(Level::V0_4);
    (0..60).for_each(|_| w.pass(500));
    w.change_leader();
    (0..420).for_each(|_| w.pass(500));
    assert!(w.tables.handed_over(push).is_empty());
    (0..180).for_each(|_| w.pass(500));
    assert_eq!(w.tables.handed_over(push).len(), 2);
}
