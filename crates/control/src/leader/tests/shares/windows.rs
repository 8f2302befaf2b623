//! Tests the bundles and the credit of a share's members.

use cluster_proto::bundle::OpenBundle;
use fabric_core::link::shares::SHARED_WINDOW;

use super::*;

/// Returns a world, a share, its only member, whose edge has this level, and the link of a publisher.
fn one(level: Level) -> (World, TerminalNo, Client, LinkId) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    let (link, from) = (w.link_edge_at(1, level), w.link_edge(2));
    let bind = w.persistent("m-1");
    let (share, mut clients) = members(&mut w, vec![(link, bind)], Qos::AtLeastOnce);
    (w, share, clients.remove(0), from)
}

fn publish_bundles(w: &mut World, from: LinkId, bundles: usize) {
    for _ in 0..bundles {
        let (mut open, terminal) = (OpenBundle::default(), terminal("publisher"));
        while !open.is_full() {
            open.push(
                BundledPublish { terminal: terminal.clone(), ttl_ms: None },
                &published("news", Qos::AtLeastOnce),
            );
        }
        let seq = w.next_seq(from, Lane::Publish);
        w.event(Event::Publish(from, Publish { seq, terminal, body: PublishBody::Bundle(open.close()) }));
    }
}

/// Sends credit, but no receipt, for every push that the member was given. Returns their ids.
fn acknowledge(w: &mut World, member: &Client, share: TerminalNo) -> Vec<u64> {
    let given = shared_deliveries(&w.take(member.link));
    assert!(given.iter().all(|delivery| delivery.message.is_some()));
    let pushes = given.iter().map(|delivery| (delivery.to.push, share)).collect();
    let credit = Credit { member: member.no(), receive_maximum: None, pushes };
    w.event(Event::Control(member.link, EdgeControl::Credits(vec![credit])));
    given.iter().map(|delivery| delivery.to.push.0).collect()
}

#[test]
fn a_prompt_member_gets_its_backlog_in_order_and_in_bundles_before_any_receipt_is_committed() {
    let (mut w, share, member, from) = one(Level::NEWEST);
    publish_bundles(&mut w, from, 4);
    let rounds: Vec<_> = (0..4).map(|_| acknowledge(&mut w, &member, share)).collect();
    assert_eq!(rounds.concat(), (1..=256).collect::<Vec<_>>());
    publish_bundles(&mut w, from, 1);
    assert_eq!(w.assigned_bundles, [32, 64, 64, 64, 32, 64]);
    assert!(w.state_has(PushId(1), State::Pending, share));
}

#[test]
fn a_member_on_an_older_edge_keeps_its_window_and_gets_no_bundle() {
    let (mut w, share, member, from) = one(Level::V0_3);
    publish_bundles(&mut w, from, 1);
    assert_eq!(given(&mut w, &member).len(), SHARED_WINDOW);
    w.answer(member.link, PushId(1), share, Outcome::Delivered);
    assert_eq!(given(&mut w, &member), [(PushId(33), false)]);
    assert_eq!(w.assigned_bundles, [0; 0]);
}

#[test]
fn credit_from_another_edge_frees_nothing() {
    let (mut w, share, member, from) = one(Level::NEWEST);
    publish_bundles(&mut w, from, 1);
    w.take(member.link);
    let credit = Credit { member: member.no(), receive_maximum: None, pushes: vec![(PushId(1), share)] };
    w.event(Event::Control(from, EdgeControl::Credits(vec![credit])));
    assert_eq!(given(&mut w, &member), []);
}

#[test]
fn what_a_stalled_member_has_beyond_a_first_window_goes_to_a_new_member() {
    let (mut w, share, member, from) = one(Level::NEWEST);
    publish_bundles(&mut w, from, 1);
    (0..2).for_each(|_| drop(acknowledge(&mut w, &member, share)));
    publish_bundles(&mut w, from, 1);
    assert_eq!(given(&mut w, &member).len(), 64);
    let bind = w.bind("m-2");
    let other = members(&mut w, vec![(from, bind)], Qos::AtLeastOnce).1.remove(0);
    (0..2).for_each(|_| w.pass(TICK_MS));
    let reclaimed = w.take(member.link).into_iter().filter_map(|sent| match sent {
        Sent::Deliver(Deliver::Reclaim(held, _)) => Some(held.push),
        _ => None,
    });
    reclaimed.for_each(|push| w.give_back(member.link, push, share));
    let moved: BTreeSet<_> = given(&mut w, &other).into_iter().collect();
    assert_eq!(moved, (97..=128).map(|push| (PushId(push), false)).collect());
}
