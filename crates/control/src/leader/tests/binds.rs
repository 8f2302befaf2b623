//! Tests binding terminals to edges, including takeovers.

use super::*;

const LASTS: u32 = 60;

fn unacknowledged(packet_id: u16, push: PushId, no: TerminalNo) -> Unacknowledged {
    Unacknowledged { packet_id, push, target: no }
}

fn resumed_deliveries(bound: &Bound) -> Vec<(u16, PushId, OutboundStage)> {
    bound.outbound.iter().map(|o| (o.packet_id, o.push, o.stage)).collect()
}

fn unbinds(sent: &[Sent]) -> usize {
    controls(sent).iter().filter(|frame| matches!(frame, LeaderControl::Unbind { .. })).count()
}

#[test]
fn a_takeover_waits_for_the_old_edges_receipts() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let old = w.connect(a, w.bind("tv-1"));
    let push = w.push_to(&["tv-1"]);
    w.take(a);
    w.bind_request(b, "tv-1", 0);
    assert!(w.bound(b).is_none(), "the old edge has not let go");
    let unbind = w.take(a);
    assert!(
        matches!(&unbind[..], [Sent::Control(LeaderControl::Unbind { epoch, .. })] if *epoch == old.bound.epoch)
    );
    w.unbound(&old, 1, Vec::new());
    assert!(w.bound(b).is_none(), "its receipts are not applied");
    w.receipt(a, 1, push, nos[0], Outcome::Delivered);
    let bound = w.bound(b).expect("bound");
    assert!(bound.epoch > old.bound.epoch);
    assert!(w.pull(b, nos[0], bound.epoch, PushId(0)).pushes.is_empty(), "what was acknowledged is not owed");
}

#[test]
fn a_takeover_from_an_edge_that_does_not_answer_is_bounded() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    w.online(a, "tv-1");
    w.bind_request(b, "tv-1", 0);
    w.pass(1_000);
    assert!(w.bound(b).is_none());
    w.pass(1_500);
    assert!(w.bound(b).is_some());
}

#[test]
fn a_takeover_waits_up_to_a_minute_while_the_old_edge_publishes() {
    for (busy_s, bound_after_s) in [(10, 10..=13), (100, 60..=62)] {
        let mut w = World::new();
        w.register(&["tv-1"]);
        let (a, b) = (w.link_edge(1), w.link_edge(2));
        w.online(a, "tv-1");
        w.bind_request(b, "tv-1", 0);
        let bound_after = (1..).find(|second| {
            if *second <= busy_s {
                assert!(w.publish(a, PublishBody::Mark).is_ok());
            }
            for link in [a, b] {
                w.event(Event::Control(link, EdgeControl::Heartbeat { nonce: 0, stats: Stats::default() }));
            }
            w.pass(1_000);
            w.bound(b).is_some()
        });
        assert!(bound_after.is_some_and(|second| bound_after_s.contains(&second)), "{bound_after:?}");
    }
}

#[test]
fn a_takeover_request_is_repeated_when_the_old_edge_resumes() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let old = w.connect(a, w.bind("tv-1"));
    w.bind_request(b, "tv-1", 0);
    assert_eq!(unbinds(&w.take(a)), 1, "lost with the link");
    let again = w.relink(1, vec![old.report(PushId(0), true)], Vec::new());
    assert_eq!(unbinds(&w.take(again)), 1, "as soon as it has resumed");
    w.pass(2_500);
    assert!(w.bound(b).is_some());
    assert_eq!(unbinds(&w.take(again)), 1);
}

/// Binding all terminals of a large edge in one turn would delay heartbeats for longer than edges wait for a response.
#[test]
fn terminals_of_a_lost_edge_that_connect_elsewhere_are_bound_some_in_each_turn() {
    let ids: Vec<_> = (0..200).map(|n| format!("tv-{n}")).collect();
    let mut w = World::new();
    w.register(&ids.iter().map(String::as_str).collect::<Vec<_>>());
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    ids.iter().for_each(|id| drop(w.online(a, id)));
    for id in &ids {
        w.bind_request(b, id, 0);
    }
    w.leader.handle(w.now, Event::LinkClosed(a));
    let mut bound = Vec::new();
    let mut has_more = true;
    while has_more {
        has_more = w.leader.advance_queued_work(w.now);
        let actions = w.leader.take_actions();
        bound.push(actions.iter().filter(|action| matches!(action, Action::Session(..))).count());
    }
    assert_eq!(bound, [64, 64, 64, 8]);
}

#[test]
fn a_takeover_on_the_same_edge_resumes_the_unacknowledged_deliveries() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let old = w.connect(a, w.persistent("tv-1"));
    let push = w.push_to(&["tv-1"]);
    w.take(a);
    w.request(a, SessionRequestBody::Bind(w.persistent("tv-1")));
    assert_eq!(unbinds(&w.take(a)), 1);
    w.unbound(&old, 0, vec![unacknowledged(7, push, nos[0])]);
    let bound = w.bound(a).expect("bound");
    assert!(bound.session_present);
    assert_eq!(resumed_deliveries(&bound), [(7, push, OutboundStage::Sent)]);
}

#[test]
fn resumed_deliveries_count_as_in_flight() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.persistent("tv-1"));
    let first = w.push_to(&["tv-1"]);
    w.unbind_with(&client, LASTS, WillFate::Discard, vec![unacknowledged(3, first, nos[0])]);
    w.take(a);
    w.request(a, SessionRequestBody::Bind(w.persistent("tv-1")));
    let bound = w.bound(a).expect("bound");
    assert_eq!(resumed_deliveries(&bound), [(3, first, OutboundStage::Sent)]);
    w.pass(11_000);
    assert!(w.state_has(first, State::Pending, nos[0]), "in flight: its edge is asked");
    assert!(withdrawals(&w.take(a)).contains(&(first, TerminalSet::one(nos[0]))));
    w.answer(a, first, nos[0], Outcome::Delivered);
    assert!(w.state_has(first, State::Delivered, nos[0]));
}

#[test]
fn a_qos_2_exchange_resumes_from_its_last_step_on_another_edge() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let client = w.connect(a, w.persistent("tv-1"));
    let push = w.push(terminals(&["tv-1"]), Qos::ExactlyOnce);
    let begin = Step::Begin { push, target: nos[0] };
    w.step(a, ExchangeStep { no: nos[0], bind_no: client.bind_no, packet_id: 5, step: begin });
    w.event(Event::LinkClosed(a));
    w.request(b, SessionRequestBody::Bind(w.persistent("tv-1")));
    let bound = w.bound(b).expect("bound");
    assert_eq!(resumed_deliveries(&bound), [(5, push, OutboundStage::Begun)]);
}

/// If a page left out the resumed deliveries, it could be empty, and the edge would request it again at once.
#[test]
fn a_page_includes_the_deliveries_that_the_session_has_resumed() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.persistent("tv-1"));
    let pushes: Vec<_> = (0..OWED_PER_PULL_MAX).map(|_| w.push_to(&["tv-1"])).collect();
    let held = (1..).zip(&pushes).map(|(id, push)| unacknowledged(id, *push, nos[0])).collect();
    w.unbind_with(&client, LASTS, WillFate::Discard, held);
    w.request(a, SessionRequestBody::Bind(w.persistent("tv-1")));
    let bound = w.bound(a).expect("bound");
    let page = w.pull(a, nos[0], bound.epoch, PushId(0));
    assert_eq!(page.pushes.last().map(|row| row.push), pushes.last().copied());
    assert!(w.pull(a, nos[0], bound.epoch, pushes[pushes.len() - 1]).live);
}

#[test]
fn an_end_of_a_connection_that_was_not_committed_is_asked_for_again() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let client = w.connect(a, w.persistent("tv-1"));
    w.take(a);
    w.commits = false;
    w.unbind(&client, LASTS);
    let (token, _) = w.held.pop().expect("a proposal");
    w.event(Event::Applied(token, Err(ProposeError::Full)));
    assert!(matches!(w.take(a)[..], [Sent::Closed]));
}

/// The client may have disconnected meanwhile. On the next link, its edge then sends an Unbind instead of repeating
/// the Bind, so the session would have been opened for nobody.
#[test]
fn a_bind_whose_link_closed_while_it_waited_opens_no_session() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let old = w.connect(a, w.persistent("tv-1"));
    w.request(b, SessionRequestBody::Bind(w.persistent("tv-1")));
    w.event(Event::LinkClosed(b));
    w.commits = false;
    w.unbound(&old, 0, Vec::new());
    assert!(w.held.is_empty() && w.leader.binds.get(&(APP, terminal("tv-1"))).is_none());
}

#[test]
fn a_bind_whose_outcome_is_unknown_stays_under_way_until_that_is_decided() {
    let mut w = World::new();
    let a = w.link_edge(1);
    w.commits = false;
    w.request(a, SessionRequestBody::Bind(w.persistent("tv-1")));
    w.take(a);
    let (token, _) = w.held.pop().expect("a proposal");
    w.event(Event::Applied(token, Err(ProposeError::LEADER_LOST)));
    assert!(w.take(a).is_empty());
    w.commits = true;
    w.commit_held();
    assert!(w.bound(a).is_some_and(|bound| bound.session.is_some()));
}

#[test]
fn a_clean_session_with_a_will_is_opened_and_its_will_published_when_its_edge_dies() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let mut watcher = w.connect(b, w.bind("watcher"));
    w.subscribe(&mut watcher, "wills", Qos::AtLeastOnce);
    let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 0, ttl_ms: None };
    let client = w.connect(a, Bind { will: Some(will), ..w.bind("guest") });
    assert!(client.bound.no.is_some(), "it has a row, and so a number");
    w.take(b);
    w.event(Event::LinkClosed(a));
    w.pass(EDGE_LOST_MS + 1);
    assert_eq!(deliveries(&w.take(b))[0].targets, TerminalSet::one(watcher.no()));
}

#[test]
fn the_fate_of_a_will_follows_the_end_of_its_connection() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let mut watcher = w.connect(a, w.bind("watcher"));
    w.subscribe(&mut watcher, "wills", Qos::AtLeastOnce);
    let will = || Some(Will { message: published("wills", Qos::AtLeastOnce), delay_s: 0, ttl_ms: None });
    let polite = w.connect(a, Bind { will: will(), ..w.bind("polite") });
    let lost = w.connect(a, Bind { will: will(), ..w.bind("lost") });
    w.take(a);
    w.unbind_with(&polite, 0, WillFate::Discard, Vec::new());
    assert_eq!(deliveries(&w.take(a)), []);
    w.unbind_with(&lost, 0, WillFate::Publish, Vec::new());
    assert_eq!(deliveries(&w.take(a)).len(), 1);
}

#[test]
fn a_delayed_will_is_published_when_its_time_has_come() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let mut watcher = w.connect(a, w.bind("watcher"));
    w.subscribe(&mut watcher, "wills", Qos::AtLeastOnce);
    let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 5, ttl_ms: None };
    let client = w.connect(a, Bind { will: Some(will), ..w.persistent("tv-1") });
    w.take(a);
    w.unbind_with(&client, LASTS, WillFate::Publish, Vec::new());
    w.pass(4_000);
    assert_eq!(deliveries(&w.take(a)), []);
    w.pass(1_000);
    assert_eq!(deliveries(&w.take(a)).len(), 1);
}

#[test]
fn a_late_unbind_does_not_detach_the_session_of_a_newer_connection() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let old = w.connect(a, w.persistent("tv-1"));
    w.request(a, SessionRequestBody::Bind(w.persistent("tv-1")));
    w.unbound(&old, 0, Vec::new());
    w.bound(a).expect("bound");
    w.unbind(&old, LASTS);
    assert_eq!(w.tables.session(nos[0]).expect("session").detached_at_ms, None);
}

#[test]
fn a_kicked_terminal_is_offline_once_its_connection_is_closed() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("tv-1"));
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Kick(APP, terminal("tv-1"), UnbindReason::Kicked, reply)));
    assert_eq!(answer.try_recv(), Ok(true));
    w.unbound(&client, 0, Vec::new());
    w.unbind(&client, 0);
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Presence(APP, terminal("tv-1"), reply)));
    assert_eq!(answer.try_recv(), Ok(None));
}

#[test]
fn a_resumed_qos_2_delivery_follows_the_earlier_pushes_of_its_priority() {
    let mut w = World::new();
    let no = w.register(&["tv-1"])[0];
    let a = w.link_edge(1);
    let client = w.connect(a, w.persistent("tv-1"));
    let (written, queued) = (w.push_to(&["tv-1"]), w.push_to(&["tv-1"]));
    let begun = w.push(terminals(&["tv-1"]), Qos::ExactlyOnce);
    let mut urgent = accept(terminals(&["tv-1"]), Qos::AtLeastOnce);
    urgent.options.urgent = true;
    w.apply(CommandBody::AcceptPush(urgent));
    let urgent = w.tables.applied().last_push;
    w.push_to(&["tv-1"]);
    let step = Step::Begin { push: begun, target: no };
    w.step(a, ExchangeStep { no, bind_no: client.bind_no, packet_id: 1, step });
    let held = vec![unacknowledged(2, urgent, no), unacknowledged(3, written, no)];
    w.unbind_with(&client, LASTS, WillFate::Discard, held);
    w.request(a, SessionRequestBody::Bind(w.persistent("tv-1")));
    let resumed: Vec<_> =
        w.bound(a).expect("bound").outbound.iter().map(|it| (it.packet_id, it.push)).collect();
    assert_eq!(resumed, [(3, written), (2, urgent), (4, queued), (1, begun)]);
}

#[test]
fn a_bind_waits_until_the_disconnect_before_it_has_discarded_the_will() {
    for (is_committed, is_same_edge) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut w = World::new();
        let (a, b) = (w.link_edge(1), w.link_edge(2));
        let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 0, ttl_ms: None };
        let client = w.connect(a, Bind { will: Some(will), ..w.persistent("tv-1") });
        w.commits = false;
        w.unbind_with(&client, LASTS, WillFate::Discard, Vec::new());
        w.request(if is_same_edge { a } else { b }, SessionRequestBody::Bind(w.persistent("tv-1")));
        assert_eq!(w.held.len(), 1, "only the end of the old connection");
        if is_committed {
            w.commit_held();
        } else {
            let (token, _) = w.held.remove(0);
            w.event(Event::Applied(token, Err(ProposeError::Full)));
        }
        assert_eq!(w.held.len(), usize::from(is_committed), "OpenSession would publish a will that is left");
    }
}

#[test]
fn a_session_that_the_last_connections_subscribe_creates_is_ended_by_the_next_connect() {
    let mut w = World::new();
    let no = w.register(&["t"])[0];
    let link = w.link_edge(1);
    let bind = w.bind("t");
    let old = w.connect(link, bind);
    w.commits = false;
    w.ask_to_subscribe(&old, "news", Qos::AtLeastOnce);
    w.bind_request(link, "t", 0);
    w.unbound(&old, 0, Vec::new());
    assert!(w.bound(link).is_none());
    w.commit_held();
    w.commit_held();
    assert!(w.bound(link).is_some() && w.tables.session(no).is_none());
}

/// A clean connection has replaced a persistent one, whose edge resumes first at a new leader and sends a SUBSCRIBE.
fn with_late_subscribe() -> (World, Client, Client) {
    let mut w = World::new();
    w.register(&["t"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let lasting = w.persistent("t");
    let old = w.connect(a, lasting);
    w.event(Event::LinkClosed(a));
    let clean = w.bind("t");
    let new = w.connect(b, clean);
    w.change_leader();
    let old = Client { link: w.relink(1, vec![old.report(PushId(0), true)], Vec::new()), ..old };
    w.ask_to_subscribe(&old, "news", Qos::AtLeastOnce);
    assert!(w.tables.session(old.no()).is_some());
    (w, old, new)
}

#[test]
fn a_session_that_a_late_subscribe_creates_does_not_outlive_its_connection() {
    let (mut w, old, _) = with_late_subscribe();
    w.unbind(&old, 60);
    assert_eq!(w.tables.session(old.no()), None);
}

#[test]
fn a_session_that_a_late_subscribe_creates_does_not_displace_the_newer_connection() {
    let (mut w, _, new) = with_late_subscribe();
    w.relink(2, vec![new.report(PushId(0), true)], Vec::new());
    assert_eq!(w.leader.binding(&Who::Numbered(new.no())).map(|it| it.epoch), Some(new.bound.epoch));
}

#[test]
fn a_binding_that_gets_its_number_while_the_next_connect_is_committed_is_still_replaced() {
    let mut w = World::new();
    let link = w.link_edge(1);
    let bind = w.bind("anonymous");
    let old = w.connect(link, bind);
    w.commits = false;
    w.ask_to_subscribe(&old, "news", Qos::AtLeastOnce);
    w.bind_request(link, "anonymous", 0);
    w.unbound(&old, 0, Vec::new());
    w.commit_held();
    let temporary = Who::Numbered(w.tables.terminal_no(APP, &old.id).expect("a number"));
    w.commit_held();
    assert_eq!(w.leader.binding(&temporary), None);
}

#[test]
fn a_resumed_connection_is_closed_if_another_edge_has_opened_its_session() {
    let mut w = World::new();
    w.register(&["t"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let lasting = w.persistent("t");
    let old = w.connect(a, lasting);
    w.event(Event::LinkClosed(a));
    let lasting = w.persistent("t");
    w.connect(b, lasting);
    w.change_leader();
    let a = w.relink(1, vec![old.report(PushId(0), true)], Vec::new());
    let (terminal, epoch, reason) = (old.id, old.bound.epoch, UnbindReason::TakenOver);
    assert!(controls(&w.take(a)).contains(&LeaderControl::Unbind { terminal, app: APP, epoch, reason }));
}

#[test]
fn a_takeover_waits_for_the_disconnect_if_the_old_edge_loses_its_link_meanwhile() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 0, ttl_ms: None };
    let old = w.connect(a, Bind { will: Some(will), ..w.persistent("tv-1") });
    w.request(b, SessionRequestBody::Bind(w.persistent("tv-1")));
    w.event(Event::LinkClosed(a));
    assert!(w.bound(b).is_none());
    let old = Client { link: w.relink(1, Vec::new(), Vec::new()), ..old };
    w.unbind(&old, LASTS);
    w.pass(200);
    assert!(w.bound(b).is_some());
}

#[test]
fn a_subscribe_that_arrives_while_the_next_connect_is_committed_does_not_take_its_session() {
    let mut w = World::new();
    let no = w.register(&["t"])[0];
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let old = w.connect(a, w.persistent("t"));
    w.commits = false;
    let will = Will { message: published("wills", Qos::AtLeastOnce), delay_s: 0, ttl_ms: None };
    w.request(b, SessionRequestBody::Bind(Bind { will: Some(will), ..w.bind("t") }));
    w.unbound(&old, 0, Vec::new());
    w.ask_to_subscribe(&old, "news", Qos::AtLeastOnce);
    w.commit_held();
    w.commit_held();
    assert_eq!(w.tables.session(no).map(|it| (it.edge, it.has_will)), Some((NodeId(2), true)));
}

#[test]
fn a_late_drop_of_the_last_connection_is_ignored_after_a_takeover_on_the_same_edge_timed_out() {
    let mut w = World::new();
    let no = w.register(&["t"])[0];
    let a = w.link_edge(1);
    w.online(a, "t");
    let push = w.push(terminals(&["t"]), Qos::AtMostOnce);
    w.bind_request(a, "t", 0);
    for nonce in 0..2 {
        w.event(Event::Control(a, EdgeControl::Heartbeat { nonce, stats: Stats::default() }));
        w.pass(1_000);
    }
    assert!(w.bound(a).is_some());
    w.answer(a, push, no, Outcome::Dropped(cluster_proto::DropReason::Offline));
    assert!(w.state_has(push, State::Pending, no));
}

#[test]
fn a_drop_that_an_edge_repeats_after_a_failover_is_ignored_if_the_terminal_is_connected() {
    let mut w = World::new();
    let no = w.register(&["t"])[0];
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("t"));
    let push = w.push(terminals(&["t"]), Qos::AtMostOnce);
    w.change_leader();
    let link = LinkId(177);
    w.hello(link, 1);
    w.event(Event::Control(link, EdgeControl::Bindings(vec![client.report(push, true)])));
    w.event(Event::Control(link, EdgeControl::InFlight(vec![(push, TerminalSet::one(no))])));
    w.event(Event::Control(link, EdgeControl::ResumeDone));
    w.answer(link, push, no, Outcome::Dropped(cluster_proto::DropReason::Offline));
    w.answer(link, push, no, Outcome::Sent);
    assert!(w.state_has(push, State::Sent, no));
}

#[test]
fn a_client_that_was_registered_while_connected_is_not_restored_under_a_number_that_its_edge_lacks() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let epoch = w.connect(a, w.bind("t")).bound.epoch;
    let no = w.register(&["t"])[0];
    let (app, terminal, after) = (AppId::DEFAULT, terminal("t"), PushId(0));
    let report =
        BindingReport { app, terminal, no: None, epoch, after, live: false, credential_issued_at: 0 };
    let a = w.relink(1, vec![report.clone()], Vec::new());
    let push = w.push(terminals(&["t"]), Qos::AtMostOnce);
    assert!(w.state_has(push, State::Dropped(cluster_proto::DropReason::Offline), no));

    w.event(Event::LinkClosed(a));
    let b = w.link_edge(2);
    w.online(b, "t");
    let a = w.relink(1, vec![report], Vec::new());
    let is_taken_over =
        |it: &LeaderControl| matches!(it, LeaderControl::Unbind { epoch: old, .. } if *old == epoch);
    assert!(controls(&w.take(a)).iter().any(is_taken_over), "one terminal has one binding");
}

#[test]
fn a_bind_that_is_repeated_on_a_new_link_waits_for_the_receipts_of_the_connection_that_it_replaces() {
    let mut w = World::new();
    w.register(&["t"]);
    let a = w.link_edge(1);
    let (push, old) = (w.push_to(&["t"]), w.connect(a, w.bind("t")));
    w.bind_request(a, "t", 1);
    w.unbound(&old, 1, Vec::new());
    let old = Client { link: w.relink(1, vec![old.report(PushId(0), false)], Vec::new()), ..old };
    let request = w.bind_request(old.link, "t", 1);
    w.unbind(&old, 0);
    let is_bound = |w: &mut World| {
        w.take(old.link).iter().any(|sent| matches!(sent, Sent::Session(reply) if reply.request == request))
    };
    w.answer(old.link, push, old.no(), Outcome::Sent);
    assert!(!is_bound(&mut w));
    w.unbound(&old, 2, Vec::new());
    w.answer(old.link, push, old.no(), Outcome::Delivered);
    assert!(is_bound(&mut w));
}

#[test]
fn a_bind_that_is_repeated_after_the_last_connections_unbind_still_waits_for_its_receipts() {
    let mut w = World::new();
    w.register(&["t"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let (push, old) = (w.push_to(&["t"]), w.connect(a, w.bind("t")));
    w.bind_request(b, "t", 0);
    w.unbound(&old, 1, Vec::new());
    w.unbind(&old, 0);
    let b = w.relink(2, Vec::new(), Vec::new());
    w.bind_request(b, "t", 0);
    assert!(w.bound(b).is_none());
    w.answer(a, push, old.no(), Outcome::Delivered);
    assert!(w.bound(b).is_some());
}

#[test]
fn the_epochs_decide_if_the_session_names_an_older_connection_that_is_restored_by_name() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let old = w.connect(a, w.bind("t"));
    let no = w.register(&["t"])[0];
    w.bind_request(b, "t", 0);
    w.unbound(&old, 0, Vec::new());
    let new = Client { link: b, bound: w.bound(b).expect("bound"), ..old.clone() };
    let holder = cluster_proto::command::Holder {
        app: AppId::DEFAULT,
        terminal: terminal("t"),
        edge: NodeId(1),
        incarnation: Incarnation(1),
        bind_no: old.bind_no,
    };
    let subscriptions =
        vec![Subscription { filter: "news".to_owned(), qos: Qos::AtLeastOnce, options: Default::default() }];
    w.apply(CommandBody::Subscribe { holder, subscriptions });
    assert_eq!(w.tables.session(no).map(|it| it.edge), Some(NodeId(1)));

    w.change_leader();
    let a = w.relink(1, vec![old.report(PushId(0), false)], Vec::new());
    let b = w.relink(2, vec![new.report(PushId(0), false)], Vec::new());
    let is_unbind = |it: &LeaderControl| matches!(it, LeaderControl::Unbind { .. });
    assert!(controls(&w.take(a)).iter().any(is_unbind));
    assert!(!controls(&w.take(b)).iter().any(is_unbind));
}

#[test]
fn a_leader_without_a_quorum_accepts_a_clean_session_only_after_a_commit() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let link = w.link_edge(1);
    w.commits = false;
    w.leader.set_quorum_lost(true);
    w.bind_request(link, "tv-1", 0);
    assert!(w.bound(link).is_none(), "a successor may have created a session, or revoked the credential");
    w.commit_held();
    assert!(w.bound(link).is_some_and(|bound| bound.session.is_none()));
}

/// Replaces a session whose backlog is so large that it is settled in steps, and leaves those steps
/// uncommitted. Returns the link and the session's last client.
pub(super) fn cut_off(w: &mut World, id: &str) -> (LinkId, Client) {
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: Default::default() });
    let link = w.link_edge(1);
    let mut client = w.connect(link, w.persistent(id));
    w.subscribe(&mut client, "news", Qos::AtLeastOnce);
    w.unbind(&client, LASTS);
    (0..3_000).for_each(|_| _ = w.push_news(Qos::AtLeastOnce));
    w.commits = false;
    let holder = cluster_proto::command::Holder {
        app: AppId::DEFAULT,
        terminal: terminal(id),
        edge: NodeId(1),
        incarnation: Incarnation(1),
        bind_no: client.bind_no + 1,
    };
    let open = tables::world::store::open(&holder, LASTS);
    w.apply(CommandBody::OpenSession(cluster_proto::command::OpenSession { clean_start: true, ..open }));
    (link, client)
}

#[test]
fn a_resume_is_not_proposed_again_until_its_terminals_pushes_are_settled() {
    let mut w = World::new();
    let no = w.register(&["tv-1"])[0];
    let (link, client) = cut_off(&mut w, "tv-1");
    w.request(link, SessionRequestBody::Bind(Bind { bind_no: client.bind_no + 2, ..w.persistent("tv-1") }));
    while w.leader.cx.out.session_writes() > 0 && w.tables.is_cut_off(no) {
        w.commit_held();
    }
    assert!(w.tables.is_cut_off(no) && w.bound(link).is_none());
    w.commits = true;
    while !w.held.is_empty() {
        w.commit_held();
    }
    w.pass(200);
    assert!(w.bound(link).is_some_and(|bound| bound.session_present));
}

/// Returns a world in which a Bind with a will resumes a session, and its `OpenSession` is not committed yet. Also
/// returns the session's link and filters.
fn resume_with_subscriptions(count: usize) -> (World, LinkId, Vec<String>) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    let link = w.link_edge(1);
    let mut client = w.connect(link, w.persistent("tv"));
    let filters: Vec<_> = (0..count).map(|n| format!("news/{n:04}")).collect();
    filters.iter().for_each(|filter| _ = w.subscribe(&mut client, filter, Qos::AtLeastOnce));
    w.unbind(&client, LASTS);
    w.take(link);
    w.commits = false;
    w.request(link, SessionRequestBody::Bind(resuming_with_will(&w)));
    (w, link, filters)
}

fn resuming_with_will(w: &World) -> Bind {
    let will = Some(Will { message: published("wills", Qos::AtLeastOnce), delay_s: 0, ttl_ms: None });
    Bind { bind_no: 9_999, will, ..w.persistent("tv") }
}

#[test]
fn a_queued_connect_does_not_publish_the_will_of_one_that_its_edge_has_yet_to_repeat() {
    for subscriptions in [1, 300] {
        let (mut w, link, _) = resume_with_subscriptions(subscriptions);
        w.commits = true;
        let other = w.link_edge(2);
        w.commits = false;
        w.request(other, SessionRequestBody::Bind(w.persistent("tv")));
        if subscriptions == 1 {
            w.event(Event::LinkClosed(link));
            w.commit_held();
        } else {
            w.commit_held();
            let (token, _) = w.held.remove(0);
            w.event(Event::Applied(token, Err(ProposeError::Full)));
        }
        let opens = |(_, command): &(_, Command)| matches!(command.body, CommandBody::OpenSession(_));
        assert!(!w.held.iter().any(opens), "with {subscriptions} subscriptions");

        w.commits = true;
        let link = w.relink(1, Vec::new(), Vec::new());
        w.request(link, SessionRequestBody::Bind(resuming_with_will(&w)));
        assert!(w.bound(link).is_some() && w.bound(other).is_none());
        w.pass(200);
        assert_eq!(unbinds(&w.take(link)), 1, "the newer connection takes over");
    }
}

#[test]
fn a_large_session_is_resumed_with_all_its_subscriptions_which_no_entry_reads_at_once() {
    for count in [255, 256, 257, 512, 900] {
        let (mut w, link, filters) = resume_with_subscriptions(count);
        while let Some((token, command)) = w.held.pop() {
            let applied = w.commit(command);
            assert!(!matches!(&applied, Applied::Session { subscriptions, .. } if subscriptions.len() > 256));
            w.event(Event::Applied(token, Ok(applied)));
        }
        let bound = w.bound(link).expect("the terminal is bound");
        assert!(bound.session_present && bound.subscriptions.iter().map(|it| &it.filter).eq(&filters));
    }
}
