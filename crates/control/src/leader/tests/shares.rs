//! Tests delivery to shared subscriptions.

mod begins;
mod ends;
mod resume;
mod windows;

use cluster_proto::{DropReason, link::Order};

use super::*;

const SHARED: &str = "$share/g/news";

/// Connects clients and subscribes them to one share. Returns the share's number and the live members.
fn members(w: &mut World, binds: Vec<(LinkId, Bind)>, qos: Qos) -> (TerminalNo, Vec<Client>) {
    let mut clients = Vec::new();
    for (link, bind) in binds {
        let mut client = w.connect(link, bind);
        w.subscribe(&mut client, SHARED, qos);
        clients.push(client);
    }
    let share = w.tables.shares_of(clients[0].no())[0];
    clients.iter().for_each(|client| drop(w.take(client.link)));
    (share, clients)
}

/// Returns a world with one member on each of two edges.
fn two(lasting: bool, qos: Qos) -> (World, TerminalNo, Client, Client) {
    two_at(Level::NEWEST, lasting, qos)
}

fn two_at(level: Level, lasting: bool, qos: Qos) -> (World, TerminalNo, Client, Client) {
    let mut w = World::new();
    let (a, b) = (w.link_edge_at(1, level), w.link_edge_at(2, level));
    let bind = |w: &World, id| if lasting { w.persistent(id) } else { w.bind(id) };
    let mut clients = Vec::new();
    for (link, id) in [(a, "m-1"), (b, "m-2")] {
        let bind = bind(&w, id);
        let mut client = w.connect(link, bind);
        w.subscribe(&mut client, SHARED, qos);
        clients.push(client);
    }
    let share = w.tables.shares_of(clients[0].no())[0];
    let second = clients.pop().expect("two");
    let first = clients.pop().expect("two");
    w.take(a);
    w.take(b);
    (w, share, first, second)
}

/// Takes the frames of a client's link, and returns the pushes assigned to it, each with its DUP flag.
fn given(w: &mut World, client: &Client) -> Vec<(PushId, bool)> {
    shared_deliveries(&w.take(client.link))
        .into_iter()
        .inspect(|delivery| assert_eq!(delivery.to.member, client.no()))
        .map(|delivery| (delivery.to.push, delivery.dup))
        .collect()
}

fn delivered(w: &World, push: PushId, share: TerminalNo) -> bool {
    w.state_has(push, State::Delivered, share)
}

#[test]
fn each_push_goes_to_one_member_in_turn_wherever_it_is_and_its_receipt_names_the_share() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let (one, two) = (w.push_news(Qos::AtLeastOnce), w.push_news(Qos::AtLeastOnce));
    let sent = w.take(first.link);
    let to_first = shared_deliveries(&sent);
    assert_eq!(to_first.len(), 1);
    let to = SharedInFlight { push: one, share, member: first.no() };
    assert_eq!((to_first[0].to, to_first[0].granted), (to, Qos::AtLeastOnce));
    assert!(to_first[0].message.is_some() && !to_first[0].dup);
    assert!(deliveries(&sent).is_empty(), "a share is no terminal");
    assert_eq!(given(&mut w, &second), [(two, false)]);
    w.answer(first.link, one, share, Outcome::Delivered);
    assert!(delivered(&w, one, share) && !delivered(&w, two, share));
}

#[test]
fn a_member_that_gets_the_number_of_one_that_just_left_stays_a_member() {
    let mut w = World::new();
    let link = w.link_edge(1);
    let join = |w: &mut World, id| members(w, vec![(link, w.bind(id))], Qos::AtLeastOnce).1.remove(0);
    let old = join(&mut w, "m-1");
    w.unbind(&old, 0);
    let new = join(&mut w, "m-2");
    assert_eq!(new.no(), old.no());
    w.pass(500);
    let push = w.push_news(Qos::AtLeastOnce);
    assert_eq!(given(&mut w, &new), [(push, false)]);
}

#[test]
fn beside_ordinary_subscriptions_the_share_gets_its_own() {
    let (mut w, share, mut first, second) = two(false, Qos::AtLeastOnce);
    w.subscribe(&mut first, "news", Qos::AtLeastOnce);
    w.take(first.link);
    let push = w.push_news(Qos::AtLeastOnce);
    let sent = w.take(first.link);
    assert_eq!(deliveries(&sent)[0].targets, TerminalSet::one(first.no()));
    let shared = shared_deliveries(&sent).len() + given(&mut w, &second).len();
    assert_eq!(shared, 1);
    assert_eq!(w.tables.audience(push).expect("push").len(), 2);
    assert!(w.state_has(push, State::Pending, share));
}

#[test]
fn what_a_member_did_not_acknowledge_another_gets_once_its_last_receipts_could_come() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let pushes: Vec<_> = (0..4).map(|_| w.push_news(Qos::AtLeastOnce)).collect();
    assert_eq!(given(&mut w, &first), [(pushes[0], false), (pushes[2], false)]);
    assert_eq!(given(&mut w, &second), [(pushes[1], false), (pushes[3], false)]);
    w.unbind(&first, 0);
    w.answer(first.link, pushes[0], share, Outcome::Delivered);
    assert_eq!(given(&mut w, &second), []);
    w.pass(400);
    assert_eq!(given(&mut w, &second), [(pushes[2], true)]);
}

#[test]
fn what_the_members_of_a_lost_edge_held_others_get() {
    let (mut w, _, first, second) = two(false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.event(Event::LinkClosed(first.link));
    let next = w.push_news(Qos::AtLeastOnce);
    assert_eq!(given(&mut w, &second), [(next, false)], "the other edge's member is not reached");
    w.pass(EDGE_LOST_MS + 1);
    assert_eq!(given(&mut w, &second), [(push, true)]);
}

#[test]
fn what_a_member_held_others_get_when_it_is_taken_over_without_a_session() {
    let (mut w, _, first, second) = two(false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.event(Event::LinkClosed(first.link));
    let c = w.link_edge(3);
    w.bind_request(c, "m-1", 0);
    assert!(w.bound(c).is_some());
    w.pass(EDGE_LOST_MS + 1);
    assert_eq!(given(&mut w, &second), [(push, true)]);
}

#[test]
fn a_share_without_a_live_member_is_owed_and_served_when_one_connects() {
    let (mut w, share, first, second) = two(true, Qos::AtLeastOnce);
    w.unbind(&first, 60);
    w.unbind(&second, 60);
    w.pass(400);
    let (one, two) = (w.push_news(Qos::AtLeastOnce), w.push_news(Qos::AtLeastOnce));
    assert!(w.state_has(one, State::Pending, share));
    w.request(second.link, SessionRequestBody::Bind(w.persistent("m-2")));
    let bound = w.bound(second.link).expect("bound");
    assert_eq!(given(&mut w, &second), [], "it is catching up");
    w.pull(second.link, second.no(), bound.epoch, PushId(0));
    assert_eq!(given(&mut w, &second), [(one, false), (two, false)]);
}

#[test]
fn a_member_that_could_not_write_pauses_and_the_push_goes_to_another() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.give_back(first.link, push, share);
    assert_eq!(given(&mut w, &second), [(push, false)]);
    let next = w.push_news(Qos::AtLeastOnce);
    assert_eq!(given(&mut w, &second), [(next, false)], "paused");
    w.take(first.link);
    w.pass(200);
    let later = w.push_news(Qos::AtLeastOnce);
    assert_eq!(given(&mut w, &first), [(later, false)]);
}

#[test]
fn a_qos_2_delivery_that_has_begun_waits_for_its_member_on_whatever_edge_it_returns() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    assert_eq!(given(&mut w, &first).len(), 1);
    let begin = Step::Begin { push, target: share };
    w.step(first.link, ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step: begin });
    w.event(Event::LinkClosed(first.link));
    w.pass(EDGE_LOST_MS + 1);
    assert_eq!(given(&mut w, &second), []);
    w.request(second.link, SessionRequestBody::Bind(w.persistent("m-1")));
    let bound = w.bound(second.link).expect("bound");
    assert_eq!(bound.outbound.len(), 1);
    assert_eq!((bound.outbound[0].push, bound.outbound[0].target), (push, share));
    w.pull(second.link, first.no(), bound.epoch, PushId(0));
    assert_eq!(shared_deliveries(&w.take(second.link)), []);
    w.answer(second.link, push, share, Outcome::Delivered);
    assert!(delivered(&w, push, share));
}

#[test]
fn a_qos_2_delivery_that_has_begun_ends_with_its_members_session_and_goes_to_nobody_else() {
    for level in [Level::V0_2, Level::V0_3] {
        let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
        w.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
        let push = w.push_news(Qos::ExactlyOnce);
        let step = Step::Begin { push, target: share };
        w.step(first.link, ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step });
        w.unbind(&first, 1);
        w.pass(400);
        w.pass(1_000);
        w.pass(2_000);
        assert!(w.state_has(push, State::Dropped(DropReason::SessionGone), share), "{level:?}");
        assert_eq!(given(&mut w, &second), []);
        assert_eq!(w.leader.shares.holder(share, push), None);
    }
}

#[test]
fn a_begun_push_that_is_returned_long_after_its_member_left_goes_to_another_member() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    w.take(first.link);
    let step = |step| ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step };
    w.step(first.link, step(Step::Begin { push, target: share }));
    w.unbind(&first, 60);
    w.pass(1_000);
    assert_eq!(given(&mut w, &second), []);
    w.step(first.link, step(Step::Complete));
    w.give_back(first.link, push, share);
    assert_eq!(given(&mut w, &second), [(push, false)]);
}

#[test]
fn a_member_that_unsubscribes_is_asked_for_what_it_has_not_written() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let push = w.push_news(Qos::AtLeastOnce);
    w.take(first.link);
    w.unsubscribe(&first, SHARED);
    let held = SharedInFlight { push, share, member: first.no() };
    let sent = w.take(first.link);
    assert!(
        sent.iter().any(|it| matches!(it, Sent::Deliver(Deliver::Reclaim(asked, Some(_))) if *asked == held))
    );
    assert_eq!(shared_withdrawals(&sent), [], "a withdrawal would settle a written push");
    assert_eq!(given(&mut w, &second), [], "it may have been written");
    w.give_back(first.link, push, share);
    assert_eq!(given(&mut w, &second), [(push, false)]);
}

#[test]
fn a_withdrawn_push_is_asked_of_the_member_that_holds_it() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.take(first.link);
    w.pass(11_000);
    assert!(w.state_has(push, State::Pending, share));
    let sent = w.take(first.link);
    assert_eq!(withdrawals(&sent), [], "a share is no terminal");
    assert!(shared_withdrawals(&sent).contains(&SharedInFlight { push, share, member: first.no() }));
    w.give_back(first.link, push, share);
    assert!(w.state_has(push, State::Expired, share));
    assert_eq!(given(&mut w, &second), []);
}

#[test]
fn a_push_no_member_holds_expires_at_once() {
    let (mut w, share, first, second) = two(true, Qos::AtLeastOnce);
    w.unbind(&first, 60);
    w.unbind(&second, 60);
    let push = w.push_news(Qos::AtLeastOnce);
    w.pass(11_000);
    assert!(w.state_has(push, State::Expired, share));
}

#[test]
fn a_qos_0_push_is_for_a_share_with_a_connected_member() {
    let (mut w, share, first, second) = two(true, Qos::AtLeastOnce);
    let online = w.push_news(Qos::AtMostOnce);
    assert!(w.state_has(online, State::Pending, share));
    w.unbind(&first, 60);
    w.unbind(&second, 60);
    let offline = w.push_news(Qos::AtMostOnce);
    assert!(w.state_has(offline, State::Dropped(DropReason::Offline), share));
}

#[test]
fn a_share_gone_with_its_last_member_is_owed_nothing() {
    let (mut w, share, first, second) = two(false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.unsubscribe(&first, SHARED);
    w.unbind(&second, 0);
    w.pass(400);
    assert!(w.state_has(push, State::Dropped(DropReason::SessionGone), share));
    w.take(first.link);
    w.answer(first.link, push, share, Outcome::Delivered);
    assert!(!w.tables.is_share(share));
    assert!(w.leader.shares.numbers().is_empty());
}

#[test]
fn a_transient_message_goes_to_one_live_member_of_each_share_also_at_its_origin() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let binds = vec![(a, w.bind("m-1"))];
    let (_, clients) = members(&mut w, binds, Qos::AtMostOnce);
    let transient = Transient {
        origin: NodeId(1),
        app: APP,
        topic: "news".to_owned(),
        ttl_ms: None,
        members: Some(vec![TerminalNo(77)]),
        body: "x".into(),
    };
    let mut relay = LinkRelay::new(w.leader.routes(), w.tables.clone(), NodeId(1), a);
    let other = Transient { topic: "other".to_owned(), ..transient.clone() };
    let batch = [transient, other].map(|transient| (transient, Order::default()));
    relay.relay(batch, |_, _, _| panic!("no edge has a filter")).into_iter().for_each(|event| w.event(event));
    let sent = w.take(a);
    let members = Some(vec![clients[0].no()]);
    assert!(matches!(&sent[..], [Sent::Transient(relayed)] if relayed.members == members), "{sent:?}");
}

#[test]
fn a_transient_message_reaches_a_member_that_has_its_suback_but_no_page_yet() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let bind = w.bind("guest");
    let client = w.connect(a, bind);
    w.ask_to_subscribe(&client, SHARED, Qos::AtMostOnce);
    let SessionReplyBody::Changed { no, .. } = w.reply(a) else { panic!("no SUBACK") };
    assert_eq!(client.bound.no, None, "the member has not pulled");
    w.take(a);
    let mut relay = LinkRelay::new(w.leader.routes(), w.tables.clone(), NodeId(1), a);
    relay_one(&mut relay, "news").1.into_iter().for_each(|event| w.event(event));
    let sent = w.take(a);
    assert!(matches!(&sent[..], [Sent::Transient(it)] if it.members == Some(vec![no])), "{sent:?}");
}

/// Links an edge that has a subscriber of all topics.
fn link_subscribed_edge(w: &mut World, edge: u64) -> LinkId {
    let link = w.link_edge(edge);
    let delta = FilterDelta { added: vec![(APP, "#".to_owned(), FilterUse::Any)], removed: Vec::new() };
    w.event(Event::Control(link, EdgeControl::Filters(delta)));
    link
}

/// Relays a message of edge 1. Returns the links that get it at once, and the events for the leader.
fn relay_one(relay: &mut LinkRelay, topic: &str) -> (Vec<LinkId>, Vec<Event>) {
    let transient = Transient {
        origin: NodeId(1),
        app: APP,
        topic: topic.to_owned(),
        ttl_ms: None,
        members: None,
        body: "x".into(),
    };
    let mut links = Vec::new();
    let events = relay.relay([(transient, Order::default())], |link, _, _| links.push(link));
    (links, events)
}

#[test]
fn a_transient_message_bypasses_the_leader_unless_it_would_overtake_one_for_a_share() {
    let mut w = World::new();
    let [a, b] = [1, 2].map(|edge| link_subscribed_edge(&mut w, edge));
    let binds = vec![(b, w.bind("m-1"))];
    members(&mut w, binds, Qos::AtMostOnce);
    w.take(b);
    let mut relay = LinkRelay::new(w.leader.routes(), w.tables.clone(), NodeId(1), a);
    assert!(matches!(relay_one(&mut relay, "before"), (links, events) if links == [b] && events.is_empty()));
    let (for_share, behind) = (relay_one(&mut relay, "news"), relay_one(&mut relay, "behind"));
    assert!(for_share.0.is_empty() && behind.0.is_empty());
    for_share.1.into_iter().chain(behind.1).for_each(|event| w.event(event));
    let topic = |sent| if let Sent::Transient(transient) = sent { Some(transient.topic) } else { None };
    assert_eq!(w.take(b).into_iter().filter_map(topic).collect::<Vec<_>>(), ["news", "news", "behind"]);
    assert_eq!(relay_one(&mut relay, "after").0, [b]);
}

#[test]
fn a_replaced_link_neither_relays_nor_gets_transient_messages() {
    let mut w = World::new();
    let [a, b, c] = [1, 2, 3].map(|edge| link_subscribed_edge(&mut w, edge));
    let mut relay = LinkRelay::new(w.leader.routes(), w.tables.clone(), NodeId(1), a);
    assert_eq!(relay_one(&mut relay, "t").0.len(), 2);
    w.event(Event::LinkClosed(b));
    assert_eq!(relay_one(&mut relay, "t").0, [c]);
    w.hello(LinkId(77), 1);
    assert_eq!(relay_one(&mut relay, "t").0, []);
}

#[test]
fn a_session_moved_to_another_edge_gives_what_it_did_not_acknowledge_to_others() {
    let (mut w, share, first, second) = two(true, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.take(first.link);
    w.request(second.link, SessionRequestBody::Bind(w.persistent("m-1")));
    w.unbound(&first, 0, vec![Unacknowledged { packet_id: 1, push, target: share }]);
    let sent = w.take(second.link);
    let given = shared_deliveries(&sent);
    assert_eq!(given.len(), 1);
    assert_eq!((given[0].to.push, given[0].to.member, given[0].dup), (push, second.no(), true));
}

#[test]
fn what_a_member_without_a_lasting_session_had_written_with_qos_2_goes_to_nobody_else() {
    let (mut w, share, first, second) = two(false, Qos::ExactlyOnce);
    let pushes: Vec<_> = (0..4).map(|_| w.push_news(Qos::ExactlyOnce)).collect();
    w.take(second.link);
    w.unbind(&first, 0);
    w.give_back(first.link, pushes[2], share);
    assert_eq!(given(&mut w, &second), [(pushes[2], false)], "its edge says that it was not written");
    w.pass(400);
    assert_eq!(given(&mut w, &second), []);
    assert!(w.state_has(pushes[0], State::Sent, share));
}

#[test]
fn a_late_response_to_an_earlier_assignment_does_not_take_the_push_from_its_next_member() {
    let mut w = World::new();
    assert!(w.tables.level() < Level::V0_3, "the level of the link is enough");
    let link = w.link_edge(1);
    let binds = vec![(link, w.bind("m-1")), (link, Bind { bind_no: 99, ..w.bind("m-2") })];
    let (share, _) = members(&mut w, binds, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    let earlier = Outcome::Returned(w.assignments[&(link, push)]);
    w.answer(link, push, share, earlier);
    assert_eq!(shared_deliveries(&w.take(link)).len(), 2);

    for late in [earlier, Outcome::NotWritten] {
        w.answer(link, push, share, late);
    }
    w.pass(200);
    assert_eq!(shared_deliveries(&w.take(link)), []);
    let in_flight = TerminalSet::one(share);
    w.apply(CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight });
    w.answer(link, push, share, earlier);
    assert!(w.state_has(push, State::Pending, share), "the second member may have written it");
    w.give_back(link, push, share);
    assert!(w.state_has(push, State::Cancelled, share));
}

#[test]
fn what_a_member_had_begun_is_dropped_when_its_next_session_gets_the_same_temporary_number() {
    let (mut w, share, first, _) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    let begin = Step::Begin { push, target: share };
    w.step(first.link, ExchangeStep { no: first.no(), bind_no: first.bind_no, packet_id: 3, step: begin });
    w.unbind(&first, 60);
    let clean = w.bind("m-1");
    let mut again = w.connect(first.link, clean);
    assert_eq!(w.subscribe(&mut again, "other", Qos::AtLeastOnce).0, first.no());
    assert!(w.state_has(push, State::Dropped(DropReason::SessionGone), share));
}

#[test]
fn from_level_9_the_leader_settles_a_begun_push_as_sent_when_its_holders_session_ends() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let binds = vec![(a, w.persistent("m-1")), (b, w.persistent("m-2"))];
    let (share, clients) = members(&mut w, binds, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    // Both members begin an exchange, so that apply does not settle the push when one session ends.
    for member in &clients {
        let step = Step::Begin { push, target: share };
        w.step(member.link, ExchangeStep { no: member.no(), bind_no: member.bind_no, packet_id: 3, step });
    }
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let holder = w.leader.shares.holder(share, push);
    let holder = clients.iter().find(|member| Some(member.no()) == holder).expect("a holder");
    w.unbind(holder, 60);
    w.online(holder.link, holder.id.as_str());
    assert!(w.state_has(push, State::Sent, share));
}

#[test]
fn a_member_that_reconnects_at_once_returns_only_the_qos_2_pushes_that_it_has_not_written() {
    let (mut w, share, first, second) = two(false, Qos::ExactlyOnce);
    let pushes: Vec<_> = (0..4).map(|_| w.push_news(Qos::ExactlyOnce)).collect();
    w.take(second.link);
    w.unbind(&first, 0);
    w.online(first.link, "m-1");
    w.give_back(first.link, pushes[2], share);
    w.pass(400);
    assert_eq!(given(&mut w, &second), [(pushes[2], false)]);
    assert!(w.state_has(pushes[0], State::Sent, share));
}

fn begin(member: &Client, push: PushId, share: TerminalNo) -> Receipts {
    let step = Step::Begin { push, target: share };
    let steps = vec![ExchangeStep { no: member.no(), bind_no: member.bind_no, packet_id: 3, step }];
    Receipts { seq: 1, items: Vec::new(), steps }
}

#[test]
fn a_delivery_whose_begin_was_committed_after_another_member_got_the_push_ends_without_publish() {
    let (mut w, share, first, second) = two(true, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    w.unbind(&first, 60);
    w.pass(400);
    assert_eq!(given(&mut w, &second), [(push, true)]);
    w.event(Event::Receipts(first.link, begin(&first, push, share)));
    let again = w.persistent("m-1");
    let again = w.connect(first.link, again);
    assert_eq!(again.bound.outbound.iter().map(|it| it.stage).collect::<Vec<_>>(), [OutboundStage::Received]);

    w.give_back(second.link, push, share);
    let complete =
        ExchangeStep { no: again.no(), bind_no: again.bind_no, packet_id: 3, step: Step::Complete };
    w.event(Event::Receipts(again.link, Receipts { seq: 2, items: Vec::new(), steps: vec![complete] }));
    w.unbind(&again, 60);
    for nonce in 0..4 {
        for link in [first.link, second.link] {
            w.event(Event::Control(link, EdgeControl::Heartbeat { nonce, stats: Stats::default() }));
        }
        w.pass(500);
    }
    assert_eq!(given(&mut w, &second).len(), 1, "the push is still owed");
}

#[test]
fn an_older_edge_is_assigned_a_push_without_a_number_and_returns_it() {
    let (mut w, share, first, second) = two_at(Level::V0_2, false, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    assert_eq!((given(&mut w, &first), w.assignments.len()), (vec![(push, false)], 0));
    w.answer(first.link, push, share, Outcome::NotWritten);
    assert_eq!(given(&mut w, &second), [(push, false)]);
}

#[test]
fn a_late_return_does_not_let_a_recall_overlook_the_member_that_holds_the_push() {
    for level in [Level::V0_2, Level::NEWEST] {
        let (mut w, share, first, second) = two_at(level, false, Qos::AtLeastOnce);
        let push = w.push_news(Qos::AtLeastOnce);
        w.unbind(&first, 0);
        w.pass(400);
        assert_eq!(given(&mut w, &second), [(push, true)]);
        w.give_back(first.link, push, share);
        w.event(Event::Ask(Question::Cancel(AppId::DEFAULT, push, None, oneshot::channel().0)));
        assert!(w.state_has(push, State::Pending, share));
    }
}

#[test]
fn a_qos_2_push_of_a_deleted_member_goes_to_another_only_when_its_edge_returns_it() {
    let (mut w, share, first, second) = two(false, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    w.event(Event::Deleted(AppId::DEFAULT, vec![(first.no(), terminal("m-1"))]));
    w.pass(400);
    assert!(w.state_has(push, State::Pending, share) && given(&mut w, &second).is_empty());
    w.give_back(first.link, push, share);
    assert_eq!(given(&mut w, &second), [(push, false)]);
}

#[test]
fn an_older_edge_is_sent_a_withdrawal_when_its_member_unsubscribes() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2"]);
    let link = w.link_edge_at(1, Level::V0_2);
    let binds = vec![(link, w.bind("tv-1")), (link, w.bind("tv-2"))];
    let (share, clients) = members(&mut w, binds, Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.unsubscribe(&clients[0], SHARED);
    assert_eq!(shared_withdrawals(&w.take(link)), [SharedInFlight { push, share, member: clients[0].no() }]);
}
