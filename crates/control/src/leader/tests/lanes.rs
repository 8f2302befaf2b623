//! Tests the numbered commands of edges: publishes, receipts and subscription changes.

use cluster_proto::{
    AppReceipt,
    link::{AppReceipts, PushName},
};

use super::*;

#[test]
fn a_receipt_is_answered_only_once_it_is_committed() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let push = w.push_to(&["tv-1"]);
    w.take(a);
    w.commits = false;
    w.receipt(a, 1, push, nos[0], Outcome::Delivered);
    assert!(w.take(a).is_empty(), "not committed yet");
    let (token, command) = w.held.pop().expect("a proposal");
    let applied = w.commit(command);
    w.event(Event::Applied(token, Ok(applied)));
    assert!(matches!(w.take(a)[..], [Sent::Committed(Committed { seq: 1 })]));
}

#[test]
fn a_subscription_gives_an_anonymous_client_a_temporary_number() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let mut guest = w.connect(a, w.bind("guest"));
    assert_eq!(guest.bound.no, None);
    let (no, _) = w.subscribe(&mut guest, "news", Qos::AtLeastOnce);
    assert!(!no.is_registered());
    w.push_news(Qos::AtLeastOnce);
    assert_eq!(deliveries(&w.take(a))[0].targets, TerminalSet::one(no));
}

#[test]
fn a_client_that_gets_its_old_temporary_number_again_receives_pushes() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let mut guest = w.connect(a, w.bind("guest"));
    let (before, _) = w.subscribe(&mut guest, "news", Qos::AtLeastOnce);
    // While a stored push refers to the number, it stays assigned to this client id.
    w.push_news(Qos::AtLeastOnce);
    w.unbind(&guest, 0);
    let mut guest = w.connect(a, w.bind("guest"));
    assert_eq!(guest.bound.no, None);
    let (no, _) = w.subscribe(&mut guest, "news", Qos::AtLeastOnce);
    assert_eq!(no, before);
    w.take(a);
    w.push_news(Qos::AtLeastOnce);
    assert_eq!(deliveries(&w.take(a))[0].targets, TerminalSet::one(no));
}

#[test]
fn a_late_subscribe_of_an_old_connection_is_refused_and_leaves_no_gap() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let old = w.connect(a, w.bind("tv-1"));
    w.event(Event::LinkClosed(a));
    w.online(b, "tv-1");
    let again = w.relink(1, Vec::new(), Vec::new());
    let subscription =
        Subscription { filter: "news".to_owned(), qos: Qos::AtLeastOnce, options: Default::default() };
    let subscribe = |seq| Subscribe {
        seq,
        app: APP,
        terminal: terminal("tv-1"),
        epoch: old.bound.epoch,
        bind_no: 1,
        subscriptions: vec![subscription.clone()],
    };
    for seq in 1..=2 {
        w.request(again, SessionRequestBody::Subscribe(subscribe(seq)));
        assert!(matches!(w.reply(again), SessionReplyBody::Refused(_)));
    }
}

fn push_of(message: Message) -> PublishBody {
    PublishBody::Push { message, ttl_ms: None, exchange: None }
}

#[test]
fn a_publish_says_whether_anybody_subscribes() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let body = || push_of(published("news", Qos::AtLeastOnce));
    assert_eq!(w.publish(a, body()), Ok(PublishOutcome::NoSubscribers));
    let mut guest = w.connect(a, w.bind("guest"));
    w.subscribe(&mut guest, "news", Qos::AtLeastOnce);
    assert_eq!(w.publish(a, body()), Ok(PublishOutcome::Accepted));
    w.unsubscribe(&guest, "news");
    assert_eq!(w.publish(a, body()), Ok(PublishOutcome::NoSubscribers));
    // A best-effort subscriber is in no audience, but still counts as a subscriber.
    let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
    let b = w.link_edge(2);
    w.event(Event::Control(b, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    assert_eq!(w.publish(a, body()), Ok(PublishOutcome::Accepted));
}

#[test]
fn a_publish_is_answered_behind_its_delivery_to_best_effort_subscribers_of_its_own_edge() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
    w.event(Event::Control(a, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    w.commits = false;
    let (seq, body) = (w.next_seq(a, Lane::Publish), push_of(published("news", Qos::AtLeastOnce)));
    w.event(Event::Publish(a, Publish { seq, terminal: terminal("publisher"), body }));
    w.take(a);
    let (token, command) = w.held.pop().expect("a proposal");
    let (applied, effects) = w.commit_unseen(command);
    w.event(Event::Applied(token, Ok(applied)));
    assert!(w.take(a).is_empty());
    w.hint(effects);
    w.run();
    let sent = w.take(a);
    assert_eq!(deliveries(&sent[..1]).len(), 1);
    assert!(matches!(&sent[1..], [Sent::Deliver(Deliver::Relayed(_, answer))] if answer.seq == seq));
}

#[test]
fn a_report_of_an_application_says_whether_it_counts_on_a_full_disk_too() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2"]);
    let a = w.link_edge(1);
    let push = w.push_to(&["tv-1"]);
    w.leader.set_refusing(true);
    let report = |no| {
        let pushes = vec![PushName::Id(push)];
        PublishBody::AppReceipts(AppReceipts { app: APP, no, what: AppReceipt::Opened, pushes })
    };
    assert_eq!(w.publish(a, report(nos[0])), Ok(PublishOutcome::Accepted));
    assert_eq!(w.publish(a, report(nos[1])), Ok(PublishOutcome::NoSubscribers), "the push is not for it");
    assert_eq!(w.publish_as(a, 1, report(nos[0])), Ok(PublishOutcome::Accepted), "proposed twice");
    assert_eq!(w.tables.reported_by(push, nos[0]), [AppReceipt::Opened]);
    assert!(w.state_has(push, State::Pending, nos[0]), "it makes nothing delivered");
}

#[test]
fn a_qos_2_publish_sent_again_is_one_push_until_it_is_released() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let mut watcher = w.connect(a, w.bind("watcher"));
    w.subscribe(&mut watcher, "news", Qos::AtLeastOnce);
    let client = w.connect(a, w.persistent("publisher"));
    w.take(a);
    let exchange = Inbound { no: client.no(), bind_no: client.bind_no, packet_id: 9 };
    let body = || PublishBody::Push {
        message: published("news", Qos::ExactlyOnce),
        ttl_ms: None,
        exchange: Some(exchange),
    };
    assert_eq!(w.publish(a, body()), Ok(PublishOutcome::Accepted));
    assert_eq!(w.publish(a, body()), Ok(PublishOutcome::Accepted));
    assert_eq!(deliveries(&w.take(a)).len(), 1);
    w.unbind(&client, 60);
    w.request(a, SessionRequestBody::Bind(w.persistent("publisher")));
    let bound = w.bound(a).expect("bound");
    assert_eq!(bound.inbound, [9]);
    let bind_no = w.tables.session(client.no()).expect("session").bind_no;
    let exchange = Inbound { bind_no, ..exchange };
    assert_eq!(w.publish(a, PublishBody::PubRel(exchange)), Ok(PublishOutcome::Accepted));
    let next = PublishBody::Push {
        message: published("news", Qos::ExactlyOnce),
        ttl_ms: None,
        exchange: Some(exchange),
    };
    assert_eq!(w.publish(a, next), Ok(PublishOutcome::Accepted));
    assert_eq!(deliveries(&w.take(a)).len(), 1);
}

#[test]
fn a_qos_2_publish_that_names_its_predecessor_is_accepted_only_after_it() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let client = w.connect(a, w.persistent("publisher"));
    let exchange = |packet_id| Inbound { no: client.no(), bind_no: client.bind_no, packet_id };
    let message = || published("news", Qos::ExactlyOnce);
    let first = || PublishBody::Push { message: message(), ttl_ms: None, exchange: Some(exchange(1)) };
    let second =
        || PublishBody::PushAfter { message: message(), ttl_ms: None, exchange: exchange(2), previous: 1 };
    w.leader.set_refusing(true);
    assert_eq!(w.publish(a, first()), Err(RefuseReason::Quota));
    w.leader.set_refusing(false);
    assert_eq!(w.publish(a, second()), Err(RefuseReason::Stale));
    assert_eq!(w.publish(a, first()), Ok(PublishOutcome::NoSubscribers));
    assert_eq!(w.publish(a, second()), Ok(PublishOutcome::NoSubscribers));
}

#[test]
fn on_a_full_disk_pushes_are_refused_and_what_frees_something_is_taken() {
    let mut w = World::new();
    let a = w.link_edge(1);
    w.leader.set_refusing(true);
    let retained = |payload: &'static str| PublishBody::Retain {
        message: Message { retain: true, payload: payload.into(), ..published("news", Qos::AtMostOnce) },
        ttl_ms: None,
    };
    assert_eq!(w.publish(a, push_of(published("news", Qos::AtLeastOnce))), Err(RefuseReason::Quota));
    assert_eq!(w.publish(a, retained("hello")), Err(RefuseReason::Quota));
    assert_eq!(w.publish(a, retained("")), Ok(PublishOutcome::Accepted));
    let exchange = Inbound { no: TerminalNo(1), bind_no: 1, packet_id: 1 };
    assert_eq!(w.publish(a, PublishBody::PubRel(exchange)), Ok(PublishOutcome::Accepted));
}

#[test]
fn on_a_full_disk_a_qos_0_message_for_the_log_is_answered_among_the_deliveries() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let earlier = w.push_to(&["tv-1"]);
    w.take(a);
    w.leader.set_refusing(true);
    let body =
        PublishBody::Relay { message: published("news", Qos::AtMostOnce), ttl_ms: None, after: PushId(0) };
    let seq = w.next_seq(a, Lane::Publish);
    w.event(Event::Publish(a, Publish { seq, terminal: terminal("publisher"), body }));
    let Some(Sent::Deliver(Deliver::Relayed(order, answer))) = w.take(a).pop() else { panic!("no answer") };
    assert_eq!((order.after, answer.result), (earlier, Err(RefuseReason::Unavailable)));
}

#[test]
fn a_refused_publish_stays_refused_when_it_is_resent_to_a_new_leader() {
    let mut w = World::with(ClusterSettings { retained_max: 1, ..Default::default() });
    let a = w.link_edge(1);
    let keep = |topic: &str| PublishBody::Push {
        message: Message { retain: true, ..published(topic, Qos::AtLeastOnce) },
        ttl_ms: None,
        exchange: None,
    };
    assert_eq!(w.publish_as(a, 1, keep("one")), Ok(PublishOutcome::NoSubscribers));
    w.commits = false;
    for (seq, topic) in [(2, "two"), (3, "one")] {
        w.event(Event::Publish(a, Publish { seq, terminal: terminal("publisher"), body: keep(topic) }));
    }
    w.event(Event::LinkClosed(a));
    w.commit_held();
    w.commit_held();
    w.commits = true;
    w.change_leader();
    let link = w.relink(1, Vec::new(), Vec::new());
    let welcome = controls(&w.take(link)).into_iter().find_map(|frame| match frame {
        LeaderControl::Welcome(welcome) | LeaderControl::WelcomeBack(welcome) => Some(welcome.applied),
        _ => None,
    });
    assert!(welcome.expect("welcome").contains(&(Lane::Publish, 1)), "what follows is to be sent again");
    assert_eq!(w.publish_as(link, 2, keep("two")), Err(RefuseReason::Quota));
    assert_eq!(w.publish_as(link, 3, keep("one")), Ok(PublishOutcome::Accepted));
    w.leader.set_refusing(true);
    assert_eq!(w.publish_as(link, 3, keep("one")), Ok(PublishOutcome::Accepted), "it was accepted then");
    assert_eq!(w.publish_as(link, 4, keep("one")), Err(RefuseReason::Quota));
    w.leader.set_refusing(false);
    assert_eq!(w.publish_as(link, 4, keep("one")), Err(RefuseReason::Quota), "nor is that forgotten");
}

#[test]
fn from_level_9_a_repeated_command_is_refused_for_its_original_reason() {
    for (level, reason) in [(Level::V0_3, RefuseReason::Quota), (Level::V0_4, RefuseReason::NotAuthorized)] {
        let mut w = World::new();
        w.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
        let link = w.link_edge(1);
        let to_unknown_app = || PublishBody::Retain {
            message: Message { app: AppId(999), retain: true, ..published("news", Qos::AtMostOnce) },
            ttl_ms: None,
        };
        assert_eq!(w.publish_as(link, 1, to_unknown_app()), Err(RefuseReason::NotAuthorized));
        w.change_leader();
        let link = w.relink(1, Vec::new(), Vec::new());
        assert_eq!(w.publish_as(link, 1, to_unknown_app()), Err(reason));
    }
}

#[test]
fn a_late_subscribe_sent_again_is_still_refused() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("tv-1"));
    w.unbind(&client, 0);
    let subscribe = Subscribe {
        seq: 1,
        app: APP,
        terminal: terminal("tv-1"),
        epoch: client.bound.epoch,
        bind_no: client.bind_no,
        subscriptions: Vec::new(),
    };
    for _ in 0..2 {
        w.request(a, SessionRequestBody::Subscribe(subscribe.clone()));
        assert!(matches!(w.reply(a), SessionReplyBody::Refused(_)));
    }
}

#[test]
fn an_edge_whose_commands_the_log_has_lost_must_begin_a_new_incarnation() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let push = w.push_to(&["tv-1"]);
    let a = w.link_edge(1);
    w.take(a);
    w.receipt(a, 41, push, nos[0], Outcome::Delivered);
    let sent = w.take(a);
    let is_ended = matches!(
        sent[..],
        [Sent::Control(LeaderControl::Refused { incarnation_over: true, .. }), Sent::Closed, ..]
    );
    assert!(is_ended, "{sent:?}");
}

#[test]
fn a_relayed_message_follows_its_publishers_last_push_and_what_its_connection_has_followed() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let follows = |w: &mut World, after| {
        let body = PublishBody::Relay { message: published("news", Qos::AtMostOnce), ttl_ms: None, after };
        let seq = w.next_seq(a, Lane::Publish);
        w.event(Event::Publish(a, Publish { seq, terminal: terminal("publisher"), body }));
        let Some(Sent::Deliver(Deliver::Relayed(order, _))) = w.take(a).pop() else { panic!("no answer") };
        order.after
    };
    let others = w.push_to(&["tv-1"]);
    assert_eq!(follows(&mut w, PushId(0)), PushId(0));
    assert_eq!(follows(&mut w, others), others);
    assert_eq!(follows(&mut w, PushId(0)), others);
    let message = published("news", Qos::AtLeastOnce);
    assert!(w.publish(a, PublishBody::Push { message, ttl_ms: None, exchange: None }).is_ok());
    let later = w.push_to(&["tv-1"]);
    assert_eq!(follows(&mut w, PushId(0)), PushId(later.0 - 1));
}

#[test]
fn a_new_connection_follows_its_terminals_relayed_message_that_waits_behind_a_recall() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let body = CommandBody::AcceptPush(accept(terminals(&["tv-1"]), Qos::AtLeastOnce));
    let (Applied::Accepted { push, .. }, effects) = w.commit_unseen(Command::own(body)) else {
        panic!("refused")
    };
    w.commits = false;
    w.event(Event::Ask(Question::Cancel(APP, push, None, oneshot::channel().0)));
    w.commits = true;
    w.hint(effects);
    let body =
        PublishBody::Relay { message: published("news", Qos::AtMostOnce), ttl_ms: None, after: PushId(0) };
    let seq = w.next_seq(a, Lane::Publish);
    w.event(Event::Publish(a, Publish { seq, terminal: terminal("publisher"), body }));
    let request = w.bind_request(a, "publisher", 0);
    w.bind_request(a, "other", 0);
    assert_eq!(w.rebounds, [request]);
}

#[test]
fn the_backlog_of_a_replaced_connection_is_refused_however_late_it_follows_the_resume() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    w.link_edge(1);
    w.change_leader();
    let b = w.link_edge(2);
    w.connect(b, w.bind("publisher"));
    let a = LinkId(150);
    w.hello(a, 1);
    w.event(Event::Control(a, EdgeControl::LastPublish(1)));
    w.event(Event::Control(a, EdgeControl::ResumeDone));
    for nonce in 0..12 {
        for link in [a, b] {
            w.event(Event::Control(link, EdgeControl::Heartbeat { nonce, stats: Stats::default() }));
        }
        w.pass(500);
    }
    let message = published("news", Qos::AtLeastOnce);
    let body = PublishBody::Push { message, ttl_ms: None, exchange: None };
    assert_eq!(w.publish(a, body), Err(RefuseReason::Stale));
}
