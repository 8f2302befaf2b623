//! Tests which edges are recorded as lost.

use cluster_proto::monitoring::MonitoringChange;

use super::*;

fn world() -> World {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: w.tables.settings() });
    w
}

fn lost_after_a_while(w: &mut World) -> Vec<u64> {
    w.pass(20_000);
    lost(w)
}

fn lost(w: &World) -> Vec<u64> {
    w.tables.lost_edges().iter().map(|lost| lost.edge.0).collect()
}

#[test]
fn an_edge_that_goes_silent_is_lost_until_it_starts_again() {
    let mut w = world();
    let link = w.link_edge(1);
    w.event(Event::LinkClosed(link));
    assert_eq!(lost_after_a_while(&mut w), [1]);
    w.change_leader();
    assert_eq!(lost(&w), [1]);
    w.hello_of(LinkId(777), 1, u64::MAX - 1, 1);
    assert!(lost(&w).is_empty());
}

#[test]
fn an_edge_that_announces_its_stop_is_not_lost() {
    let mut w = world();
    let link = w.link_edge(1);
    w.event(Event::Control(link, EdgeControl::Draining));
    w.event(Event::LinkClosed(link));
    assert!(lost_after_a_while(&mut w).is_empty());
}

#[test]
fn an_edge_that_is_removed_before_or_after_its_end_is_not_lost() {
    let mut w = world();
    let removal = |edge| CommandBody::Monitoring(MonitoringChange::EdgeRemoved(NodeId(edge)));
    for edge in [1, 2] {
        let link = w.link_edge(edge);
        w.event(Event::LinkClosed(link));
    }
    w.apply(removal(1));
    assert_eq!(lost_after_a_while(&mut w), [2]);
    w.apply(removal(2));
    assert!(lost(&w).is_empty());
}
