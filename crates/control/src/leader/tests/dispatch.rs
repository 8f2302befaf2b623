//! Tests sending accepted pushes to edges.

use cluster_proto::{
    command::{AcceptOption, PushOptions},
    settings::SettingsChange,
};

use super::*;

#[test]
fn a_push_reaches_the_edge_of_each_live_terminal_once_with_its_payload() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2", "tv-3"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    w.online(a, "tv-1");
    w.online(b, "tv-2");
    let push = w.push_to(&["tv-1", "tv-2", "tv-3"]);
    let to_a = deliveries(&w.take(a));
    assert_eq!(to_a.len(), 1);
    assert_eq!((to_a[0].push, to_a[0].targets.clone()), (push, TerminalSet::one(nos[0])));
    assert!(to_a[0].message.is_some());
    assert_eq!(deliveries(&w.take(b))[0].targets, TerminalSet::one(nos[1]));
    w.receipt(a, 1, push, nos[0], Outcome::Delivered);
    assert!(w.state_has(push, State::Delivered, nos[0]));
    assert!(w.state_has(push, State::Pending, nos[2]));
}

#[test]
fn a_terminal_that_catches_up_gets_what_it_is_owed_in_order_and_then_live_pushes() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let first = w.push_to(&["tv-1"]);
    let second = w.push_to(&["tv-1"]);
    w.bind_request(a, "tv-1", 0);
    let bound = w.bound(a).expect("bound");
    let third = w.push_to(&["tv-1"]);
    assert!(deliveries(&w.take(a)).is_empty(), "catching up: no live delivery");
    let page = w.pull(a, nos[0], bound.epoch, PushId(0));
    assert_eq!(page.pushes.iter().map(|p| p.push).collect::<Vec<_>>(), [first, second, third]);
    assert!(page.live);
    let fourth = w.push_to(&["tv-1"]);
    assert_eq!(deliveries(&w.take(a))[0].push, fourth);
}

#[test]
fn an_urgent_push_is_sent_also_to_who_is_catching_up() {
    // A small audience, and a broad one.
    for count in [2, 100] {
        let mut w = World::new();
        let ids: Vec<_> = (0..count).map(|n| format!("tv-{n}")).collect();
        let nos = w.register(&ids.iter().map(String::as_str).collect::<Vec<_>>());
        let a = w.link_edge(1);
        w.bind_request(a, "tv-1", 0);
        w.bound(a).expect("bound");
        w.push(Audience::All, Qos::AtLeastOnce);
        assert_eq!(deliveries(&w.take(a)), []);
        let options = PushOptions { urgent: true, ..PushOptions::default() };
        w.apply(CommandBody::AcceptPush(AcceptPush { options, ..accept(Audience::All, Qos::AtLeastOnce) }));
        let sent = deliveries(&w.take(a));
        assert_eq!(sent.iter().map(|push| &push.targets).collect::<Vec<_>>(), [&TerminalSet::one(nos[1])]);
    }
}

#[test]
fn best_effort_subscribers_are_shown_what_is_for_all_subscribers_and_nothing_narrower() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
    w.event(Event::Control(a, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    let shown = |w: &mut World, audience| {
        w.take(a);
        w.push(audience, Qos::AtLeastOnce);
        deliveries(&w.take(a)).iter().any(|delivery| delivery.best_effort)
    };
    assert!(shown(&mut w, Audience::Topic));
    let narrowed = Audience::And(vec![Audience::Topic, Audience::Not(Box::new(Audience::Online))]);
    assert_eq!(narrowed.kind(), PushKind::Topic);
    assert!(!shown(&mut w, narrowed));
    assert!(!shown(&mut w, Audience::Or(vec![Audience::Topic, Audience::All])));
}

#[test]
fn a_qos_0_push_is_dropped_for_whoever_is_offline() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2"]);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let audience = Audience::Terminals(vec![terminal("tv-1"), terminal("tv-2")]);
    let push = w.push(audience, Qos::AtMostOnce);
    assert!(w.state_has(push, State::Dropped(cluster_proto::DropReason::Offline), nos[1]));
    assert!(w.state_has(push, State::Pending, nos[0]));
}

#[test]
fn a_qos_0_push_of_an_earlier_leader_is_dropped_for_whoever_is_offline_once_all_edges_have_told() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("tv-1"));
    w.commits = false;
    let push = w.push(terminals(&["tv-1", "tv-2"]), Qos::AtMostOnce);
    assert_eq!(w.held.len(), 1, "settling is not committed any more");
    w.held.clear();
    w.commits = true;
    w.change_leader();
    w.pass(TICK_MS);
    assert!(w.state_has(push, State::Pending, nos[1]), "it may be at an edge that has not said so");
    w.relink(1, vec![client.report(PushId(0), false)], Vec::new());
    w.pass(TICK_MS);
    let offline = State::Dropped(cluster_proto::DropReason::Offline);
    assert!(w.state_has(push, offline, nos[1]) && w.state_has(push, State::Pending, nos[0]));
}

#[test]
fn a_qos_0_push_whose_settling_failed_is_settled_later() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    w.commits = false;
    let push = w.push(terminals(&["tv-1"]), Qos::AtMostOnce);
    let (token, _) = w.held.pop().expect("a proposal");
    w.commits = true;
    w.event(Event::Applied(token, Err(ProposeError::Full)));
    w.pass(TICK_MS);
    assert!(w.state_has(push, State::Dropped(cluster_proto::DropReason::Offline), nos[0]));
}

#[test]
fn what_apply_settled_is_in_flight_no_longer() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let mut guest = w.connect(a, w.bind("guest"));
    w.subscribe(&mut guest, "news", Qos::AtLeastOnce);
    w.push_news(Qos::AtLeastOnce);
    assert_eq!(w.leader.handed.len(), 1);
    w.unbind(&guest, 0);
    w.pass(1_000);
    assert!(w.leader.handed.is_empty());
}

#[test]
fn a_lost_hint_is_made_up_for_by_a_rescan() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let accept = accept(Audience::All, Qos::AtLeastOnce);
    w.commit_unseen(Command::own(CommandBody::AcceptPush(accept)));
    w.event(Event::Rescan(w.tables.applied().last_push));
    assert_eq!(deliveries(&w.take(a)).len(), 1);
}

#[test]
fn no_push_overtakes_a_qos_0_message_whose_hint_is_late() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let added = vec![(APP, "news".to_owned(), FilterUse::Any)];
    w.event(Event::Control(a, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    let before = w.tables.applied().last_push;
    let push = || CommandBody::AcceptPush(accept(Audience::All, Qos::AtLeastOnce));
    let message = published("news", Qos::AtMostOnce);
    let relay = CommandBody::Relay { publisher: terminal("p"), message, ttl_ms: None, is_over_rate: false };
    let late = [push(), relay, push()].map(|body| w.commit_unseen(Command::own(body)).1);
    w.take(a);

    w.event(Event::Rescan(before));
    w.event(Event::Ask(Question::Cancel(APP, PushId(before.0 + 1), None, oneshot::channel().0)));
    late.into_iter().for_each(|effects| w.hint(effects));
    w.run();

    let position = |sent: &Sent| match sent {
        Sent::Deliver(Deliver::Transient(order, _)) => Some(order.position),
        sent => deliveries(std::slice::from_ref(sent)).first().map(|delivery| delivery.push),
    };
    let positions: Vec<_> = w.take(a).iter().filter_map(position).map(|id| id.0 - before.0).collect();
    assert_eq!(positions, [2, 3], "the first push was cancelled");
}

#[test]
fn a_best_effort_push_behind_a_lost_hint_of_a_push_being_cancelled_is_shown() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
    w.event(Event::Control(a, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    w.commit_unseen(Command::own(CommandBody::AcceptPush(accept(Audience::All, Qos::AtLeastOnce))));
    w.commits = false;
    w.event(Event::Ask(Question::Cancel(APP, w.tables.applied().last_push, None, oneshot::channel().0)));
    let shown = w.push_news(Qos::AtLeastOnce);
    w.commit_held();
    assert_eq!(deliveries(&w.take(a)).iter().map(|delivery| delivery.push).collect::<Vec<_>>(), [shown]);
}

#[test]
fn a_rescanned_push_names_a_terminal_for_which_it_is_dropped_already() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2"]);
    let a = w.link_edge(1);
    for id in ["tv-1", "tv-2"] {
        let mut client = w.connect(a, w.persistent(id));
        w.subscribe(&mut client, "news", Qos::AtLeastOnce);
        w.unbind(&client, 60);
    }
    let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
    w.event(Event::Control(a, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    w.commit_unseen(Command::own(CommandBody::AcceptPush(accept(Audience::Topic, Qos::AtLeastOnce))));
    let push = w.tables.applied().last_push;
    w.online(a, "tv-1");
    assert!(w.state_has(push, State::Dropped(cluster_proto::DropReason::SessionGone), nos[0]));

    w.event(Event::Rescan(push));
    let named = other_audience(w.take(a));
    assert_eq!(named, Some((push, TerminalSet::one(nos[0]))));
}

#[test]
fn a_terminal_over_its_quota_is_named_so_that_it_gets_no_best_effort_copy() {
    for (ids, is_bundled) in [(&["full"][..], false), (&["full", "free"], false), (&["full", "free"], true)] {
        let mut w = World::new();
        w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
        let change = SettingsChange { owed_per_terminal_max: Some(1), ..SettingsChange::default() };
        w.apply(CommandBody::ChangeSettings(change));
        let nos = w.register(ids);
        let a = w.link_edge(1);
        for id in ids {
            let mut client = w.connect(a, w.bind(id));
            w.subscribe(&mut client, "news", Qos::AtLeastOnce);
        }
        let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
        w.event(Event::Control(a, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
        w.push_to(&["full"]);
        w.take(a);

        if is_bundled {
            bundles::publish(&mut w, a, 1, &[published("news", Qos::AtLeastOnce)]);
        } else {
            w.apply(CommandBody::AcceptPush(accept(Audience::Topic, Qos::AtLeastOnce)));
        }
        let push = w.tables.applied().last_push;
        assert!(w.state_has(push, State::Dropped(cluster_proto::DropReason::OverQuota), nos[0]));
        let named = other_audience(w.take(a));
        assert_eq!(named, Some((push, TerminalSet::one(nos[0]))), "{ids:?}, bundled: {is_bundled}");
    }
}

#[test]
fn a_terminal_that_connects_too_late_for_a_push_to_those_online_is_named() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let mut client = w.connect(a, w.bind("tv-1"));
    w.subscribe(&mut client, "news", Qos::AtLeastOnce);
    let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
    w.event(Event::Control(a, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));

    let to_nobody =
        AcceptPush { online: Some(TerminalSet::new()), ..accept(Audience::Topic, Qos::AtLeastOnce) };
    w.apply(CommandBody::accept_push(to_nobody, vec![AcceptOption::NowOrNever]));
    let push = w.tables.applied().last_push;
    assert!(w.state_has(push, State::Dropped(cluster_proto::DropReason::Offline), nos[0]));
    assert_eq!(other_audience(w.take(a)), Some((push, TerminalSet::one(nos[0]))));
}

fn other_audience(sent: Vec<Sent>) -> Option<(PushId, TerminalSet)> {
    sent.into_iter().find_map(|sent| match sent {
        Sent::Deliver(Deliver::OtherAudience(id, terminals)) => Some((id, terminals)),
        _ => None,
    })
}
