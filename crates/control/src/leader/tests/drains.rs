//! Tests draining and rebalancing edges.

use cluster_proto::drain::{Intake, SendAway};
use fabric_core::link::pace::FIRST;

use super::*;
use crate::{DrainState, Moves};

const REFUSING: Intake = Intake { is_drained: true, refuses: true, ..Intake::OPEN };

/// Returns a world whose edges 1, 2, … have these numbers of terminals.
fn world<const N: usize>(terminals: [u64; N]) -> (World, [LinkId; N]) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_2, settings: ClusterSettings::default() });
    let links = std::array::from_fn(|at| w.link_edge(at as u64 + 1));
    for (link, count) in links.into_iter().zip(terminals) {
        arrive(&mut w, link, link.0 / 100, 0..count);
    }
    (w, links)
}

/// Connects terminals on a link, with the ids `{of}-{number}`.
fn arrive(w: &mut World, link: LinkId, of: u64, numbers: std::ops::Range<u64>) {
    for number in numbers {
        w.bind_request(link, &format!("{of}-{number}"), 0);
    }
}

fn order(w: &mut World, node: u64, rate: u32, relies_on: u64) -> Applied {
    w.apply(CommandBody::Drain { node: NodeId(node), rate, terminals: 0, relies_on: vec![NodeId(relies_on)] })
}

fn tick(w: &mut World, links: &[LinkId]) {
    for link in links {
        w.event(Event::Control(*link, EdgeControl::Heartbeat { nonce: 0, stats: Stats::default() }));
    }
    w.pass(TICK_MS);
}

fn told_drained(w: &mut World, link: LinkId) -> Vec<bool> {
    let told = |frame| if let LeaderControl::Drained(is_drained) = frame { Some(is_drained) } else { None };
    controls(&w.take(link)).into_iter().filter_map(told).collect()
}

fn sent_away(w: &mut World, link: LinkId) -> Vec<SendAway> {
    let order = |frame| if let LeaderControl::SendAway(order) = frame { Some(order) } else { None };
    controls(&w.take(link)).into_iter().filter_map(order).collect()
}

/// Advances by `ticks`, and returns how many terminals the first edge was told to send away.
fn count_after(w: &mut World, links: &[LinkId], ticks: usize) -> u64 {
    (0..ticks).for_each(|_| tick(w, links));
    sent_away(w, links[0]).iter().map(|order| u64::from(order.count)).sum()
}

fn moves(w: &mut World) -> Moves {
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Moves(reply)));
    answer.try_recv().expect("an answer")
}

fn state(w: &mut World) -> DrainState {
    moves(w).drains[0].state
}

#[test]
fn terminals_leave_after_the_notice_within_the_rate_and_more_of_them_to_the_emptier_edge() {
    let (mut w, links) = world([40, 0, 20]);
    order(&mut w, 1, 7, 2);
    assert_eq!((count_after(&mut w, &links, 5), state(&mut w)), (0, DrainState::Notice));
    w.event(Event::Control(links[0], EdgeControl::Intake(REFUSING)));
    assert_eq!((count_after(&mut w, &links, 10), state(&mut w)), (14, DrainState::Moving));
    tick(&mut w, &links);
    let to = sent_away(&mut w, links[0]).remove(0).to;
    let to: Vec<_> = to.iter().map(|to| (to.address.as_str(), to.weight)).collect();
    assert_eq!(to, [("edge-2:1883", 3_000), ("edge-3:1883", 1_000)]);
}

#[test]
fn more_terminals_leave_only_as_those_before_them_are_bound_elsewhere() {
    let (mut w, links) = world([2 * FIRST, 0]);
    order(&mut w, 1, 0, 2);
    w.event(Event::Control(links[0], EdgeControl::Intake(REFUSING)));
    assert_eq!(count_after(&mut w, &links, 3), FIRST);
    arrive(&mut w, links[1], 9, 0..30);
    assert_eq!(count_after(&mut w, &links, 3), 30);
}

#[test]
fn no_more_leave_than_the_other_edges_have_places_for() {
    let (mut w, links) = world([10, 2]);
    order(&mut w, 1, 0, 2);
    w.event(Event::Control(links[1], EdgeControl::Intake(Intake { places: 5, ..Intake::OPEN })));
    w.event(Event::Control(links[0], EdgeControl::Intake(REFUSING)));
    assert_eq!(count_after(&mut w, &links, 2), 3);
    arrive(&mut w, links[1], 9, 0..3);
    assert_eq!((count_after(&mut w, &links, 30), state(&mut w)), (0, DrainState::NoRoom));
}

#[test]
fn of_two_drains_that_rely_on_each_other_the_second_is_refused() {
    let (mut w, _) = world([0, 0]);
    assert_eq!(order(&mut w, 1, 0, 2), Applied::Done);
    assert_eq!(order(&mut w, 2, 0, 1), Applied::Refused(Refusal::LastNode(NodeId(2))));
}

#[test]
fn a_drain_waits_for_an_edge_without_a_link_and_is_suspended_while_no_other_is_left() {
    let (mut w, [a, b]) = world([10, 0]);
    order(&mut w, 1, 0, 2);
    w.event(Event::Control(a, EdgeControl::Intake(REFUSING)));
    w.event(Event::LinkClosed(b));
    assert_eq!((count_after(&mut w, &[a], 5), state(&mut w)), (0, DrainState::Unlinked(NodeId(2))));
    (0..EDGE_LOST_MS / TICK_MS).for_each(|_| tick(&mut w, &[a]));
    assert_eq!((told_drained(&mut w, a), state(&mut w)), (vec![false], DrainState::Suspended));
    let c = w.link_edge(3);
    tick(&mut w, &[a, c]);
    assert_eq!(told_drained(&mut w, a), [true]);
}

#[test]
fn a_new_leader_goes_on_with_a_drain_and_tells_an_edge_before_it_is_live() {
    let (mut w, _) = world([0, 0]);
    order(&mut w, 1, 0, 2);
    w.change_leader();
    let link = LinkId(7);
    w.hello(link, 1);
    w.event(Event::Control(link, EdgeControl::Intake(Intake::OPEN)));
    assert_eq!(told_drained(&mut w, link), [true], "although the other edge has not resumed yet");
}

#[test]
fn edges_that_all_stop_are_told_not_to_wait_for_each_other() {
    let (mut w, links) = world([1, 1]);
    let mut is_alone_after = |stopping: LinkId| {
        w.event(Event::Control(stopping, EdgeControl::Intake(Intake { stops: true, ..Intake::OPEN })));
        tick(&mut w, &links);
        controls(&w.take(links[0])).contains(&LeaderControl::Alone)
    };
    assert!(!is_alone_after(links[0]) && is_alone_after(links[1]));
}

#[test]
fn a_rebalance_moves_the_excess_once_and_ends_although_nobody_arrives() {
    let (mut w, links) = world([50, 10, 0]);
    assert_eq!(moves(&mut w).excess, 30);
    w.apply(CommandBody::Rebalance { rate: 10, terminals: 30 });
    assert_eq!(count_after(&mut w, &links, 5), 10);
    assert_eq!(moves(&mut w).rebalance.map(|it| it.left), Some(20));
    assert_eq!(count_after(&mut w, &links, 30), 20);
    assert_eq!((sent_away(&mut w, links[1]), moves(&mut w).rebalance), (vec![], None));
}

#[test]
fn an_edge_of_the_first_version_is_told_nothing_of_drains_and_rebalances() {
    let (mut w, [new]) = world([0]);
    let old = w.link_edge_at(2, Level::V0_1);
    arrive(&mut w, old, 2, 0..10);
    w.take(old);
    w.apply(CommandBody::Rebalance { rate: 0, terminals: 0 });
    order(&mut w, 2, 0, 1);
    (0..3).for_each(|_| tick(&mut w, &[new, old]));
    assert_eq!((controls(&w.take(old)), state(&mut w)), (vec![], DrainState::TooOld));
}

#[test]
fn only_terminals_that_left_the_drained_edge_count_as_reconnected() {
    let (mut w, [drained, other]) = world([0, 0]);
    let counts = |w: &mut World| {
        let drain = moves(w).drains[0];
        (drain.terminals, drain.reconnected, drain.not_reconnected)
    };
    let clients = ["a", "b", "c"].map(|id| {
        let bind = w.bind(id);
        w.connect(drained, bind)
    });
    order(&mut w, 1, 0, 2);
    w.event(Event::Control(drained, EdgeControl::Intake(REFUSING)));
    clients.iter().for_each(|client| w.unbind(client, 0));
    w.online(other, "unrelated");
    assert_eq!(counts(&mut w), (0, 0, 3));
    w.online(other, "b");
    assert_eq!(counts(&mut w), (0, 1, 2));

    w.apply(CommandBody::Undrain { node: NodeId(1) });
    tick(&mut w, &[drained, other]);
    order(&mut w, 1, 0, 2);
    assert_eq!(counts(&mut w), (0, 0, 0));
}
