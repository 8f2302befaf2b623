//! Tests the expiry of a push at a local time.

use cluster_proto::{
    command::{AcceptOption, IfPast, LocalTime, TerminalChange, ZoneGroup, ZoneHash},
    profile::ProfileChange,
};

use super::*;

#[test]
fn expiry_in_one_zone_leaves_the_push_in_flight_in_another() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let ids = ["tokyo", "utc"];
    let nos = w.register(&ids);
    let change = ProfileChange { time_zone: Some(Some("Asia/Tokyo".to_owned())), ..ProfileChange::default() };
    w.apply(CommandBody::Terminal(TerminalChange::RecordProfiles(AppId::DEFAULT, vec![(nos[0], change)])));
    let link = w.link_edge(1);
    w.online(link, "utc");
    let groups = [("Asia/Tokyo", 1_000), ("UTC", 6_000)].map(|(zone, in_ms)| ZoneGroup {
        at_ms: w.now.log_ms + in_ms,
        is_skipped: false,
        zones: vec![ZoneHash::of(zone)],
    });
    let local = LocalTime { text: String::new(), if_past: IfPast::Send, groups: groups.into() };
    let push = AcceptPush { ttl_ms: 7_000, ..accept(terminals(&ids), Qos::AtLeastOnce) };
    let answer = w.apply(CommandBody::accept_push(push, vec![AcceptOption::AtLocal(local)]));
    let Applied::Accepted { push, .. } = answer else { panic!("{answer:?}") };

    (0..12).for_each(|_| w.pass(1_000));
    let sent = w.take(link);
    assert_eq!((deliveries(&sent).len(), withdrawals(&sent).len()), (1, 0));
    assert!(w.state_has(push, State::Expired, nos[0]) && w.state_has(push, State::Pending, nos[1]));
}
