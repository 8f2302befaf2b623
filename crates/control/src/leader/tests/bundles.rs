//! Tests how the leader proposes, answers and dispatches the bundles of an edge.

use cluster_proto::{bundle::OpenBundle, command::QuotaChange, link::Predecessor, settings::SettingsChange};

use super::*;

const ACCEPTED: PublishResult = Ok(PublishOutcome::Accepted);
const REFUSED: PublishResult = Err(RefuseReason::Quota);

/// Edge 1 publishes. Edge 2 has a subscriber of the topic `a`, and edge 3 has one of `b`.
fn world(level_of_third: Level) -> (World, [LinkId; 3]) {
    world_at(Level::V0_3, level_of_third)
}

fn world_at(level: Level, level_of_third: Level) -> (World, [LinkId; 3]) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
    w.register(&["a", "b"]);
    let links = [w.link_edge(1), w.link_edge(2), w.link_edge_at(3, level_of_third)];
    for (link, name) in [(links[1], "a"), (links[2], "b")] {
        let mut client = w.connect(link, w.bind(name));
        w.subscribe(&mut client, name, Qos::AtLeastOnce);
    }
    links.iter().for_each(|link| drop(w.take(*link)));
    (w, links)
}

fn on(topic: &str) -> Message {
    published(topic, Qos::AtLeastOnce)
}

pub(super) fn publish(w: &mut World, link: LinkId, seq: u64, messages: &[Message]) {
    let (mut open, terminal) = (OpenBundle::default(), terminal("publisher"));
    for message in messages {
        open.push(BundledPublish { terminal: terminal.clone(), ttl_ms: None }, message);
    }
    w.event(Event::Publish(link, Publish { seq, terminal, body: PublishBody::Bundle(open.close()) }));
}

/// Returns the first four results in the last frame.
fn results(sent: &[Sent]) -> [PublishResult; 4] {
    let Some(Sent::Published(last) | Sent::Deliver(Deliver::Published(last))) = sent.last() else {
        panic!("{sent:?}")
    };
    let Ok(PublishOutcome::Each(each)) = last.result else { panic!("{last:?}") };
    [0, 1, 2, 3].map(|index| each.get(index))
}

/// Returns the push ids of each `Bundle` or `Timed` frame.
fn frames(sent: &[Sent]) -> Vec<Vec<u64>> {
    let ids = |sent: &Sent| match sent {
        Sent::Deliver(Deliver::Bundle(all)) => Some(all.pushes.heads().map(|it| it.push.0).collect()),
        Sent::Deliver(Deliver::Timed(one, _)) => Some(vec![one.push.0]),
        _ => None,
    };
    sent.iter().filter_map(ids).collect()
}

#[test]
fn a_bundle_takes_one_response_and_one_frame_per_edge() {
    let (mut w, [from, a, b]) = world(Level::NEWEST);
    publish(&mut w, from, 1, &["a", "b", "a", "b"].map(on));
    assert_eq!(results(&w.take(from)), [ACCEPTED; 4]);
    assert_eq!([frames(&w.take(a)), frames(&w.take(b))], [[[1, 3]], [[2, 4]]]);
    assert_eq!(w.leader.handed.deliveries(), 4);
}

#[test]
fn an_older_edge_gets_each_push_in_a_frame_of_its_own() {
    let (mut w, [from, _, old]) = world(Level::V0_2);
    publish(&mut w, from, 1, &["b", "b"].map(on));
    let messages: Vec<_> = deliveries(&w.take(old)).into_iter().map(|it| (it.push.0, it.message)).collect();
    assert_eq!(messages, [(1, Some(on("b"))), (2, Some(on("b")))]);
}

#[test]
fn a_push_with_a_best_effort_subscriber_elsewhere_keeps_its_place_and_precedes_the_response() {
    let (mut w, [from, a, _]) = world(Level::NEWEST);
    for link in [from, a] {
        let added = vec![(APP, "b".to_owned(), FilterUse::BestEffort)];
        w.event(Event::Control(link, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    }
    w.commits = false;
    publish(&mut w, from, 1, &["a", "b", "a", "nobody"].map(on));
    let (token, command) = w.held.remove(0);
    let (applied, effects) = w.commit_unseen(command);
    w.event(Event::Applied(token, Ok(applied)));
    let Some(Sent::Published(early)) = w.take(from).pop() else { panic!("the others must not wait") };
    assert!(matches!(early.result, Ok(PublishOutcome::Each(BundleResults { deferred: 0b10, .. }))));
    w.hint(effects);
    w.run();
    assert_eq!(frames(&w.take(a)), [[1], [2], [3]]);
    let sent = w.take(from);
    assert_eq!(frames(&sent), [[2]]);
    assert_eq!(results(&sent), [ACCEPTED, ACCEPTED, ACCEPTED, Ok(PublishOutcome::NoSubscribers)]);
}

#[test]
fn the_pushes_of_a_lost_hint_precede_the_next_bundle() {
    let (mut w, [from, a, _]) = world(Level::NEWEST);
    w.commits = false;
    (1..=2).for_each(|seq| publish(&mut w, from, seq, &["a", "a"].map(on)));
    let (_, lost) = w.held.remove(0);
    w.commit_unseen(lost);
    w.commit_held();
    assert_eq!(frames(&w.take(a)).concat(), [1, 2, 3, 4]);
}

#[test]
fn a_new_leader_refuses_exactly_the_messages_that_the_old_one_or_apply_refused() {
    let (mut w, [from, ..]) = world(Level::NEWEST);
    let Applied::App(other) =
        w.apply(CommandBody::CreateApp { name: "other".into(), quotas: Default::default() })
    else {
        panic!("no app")
    };
    let limit = |rate| CommandBody::SetQuotas {
        app: APP,
        change: QuotaChange { pushes_per_s: Some(rate), ..Default::default() },
    };
    w.apply(limit(1));
    let messages = [APP, APP, other, AppId(99)].map(|app| Message { app, ..on("a") });
    publish(&mut w, from, 1, &messages);
    let first = [ACCEPTED, REFUSED, Ok(PublishOutcome::NoSubscribers), Err(RefuseReason::NotAuthorized)];
    assert_eq!(results(&w.take(from)), first);
    w.apply(limit(0));
    w.change_leader();
    assert!(w.tables.succeeded_upto(NodeId(1)).contains(&(Lane::Publish, 0)), "the edge must resend it");
    let link = w.relink(1, Vec::new(), Vec::new());
    publish(&mut w, link, 1, &messages);
    assert_eq!(results(&w.take(link)), [ACCEPTED, REFUSED, ACCEPTED, REFUSED]);
    assert_eq!(w.tables.applied().last_push, PushId(2));
}

#[test]
fn no_message_enters_the_log_while_the_disk_is_nearly_full() {
    let (mut w, [from, ..]) = world(Level::NEWEST);
    w.leader.set_refusing(true);
    w.commits = false;
    publish(&mut w, from, 1, &vec![on("a"); 64]);
    assert_eq!(w.held[0].1.body.pushes(), 0);
    w.commit_held();
    assert_eq!(results(&w.take(from)), [REFUSED; 4]);
}

#[test]
fn messages_of_terminals_are_purged_after_their_own_retention() {
    let (mut w, [from, a, _]) = world(Level::NEWEST);
    publish(&mut w, from, 1, &[on("a")]);
    let (pushes, no) = ([PushId(1), w.push_to(&["a"])], TerminalNo(1));
    pushes.iter().for_each(|push| w.answer(a, *push, no, Outcome::Delivered));
    let mut kept_after = |ms| {
        w.pass(ms);
        pushes.map(|push| w.tables.push(push).is_some())
    };
    assert_eq!(kept_after(SETTINGS.publish_retention_ms), [true, true]);
    assert_eq!(kept_after(1), [false, true]);
    assert_eq!(kept_after(SETTINGS.retention_ms - SETTINGS.publish_retention_ms), [false, false]);
}

#[test]
fn the_queue_to_an_edge_holds_no_more_pushes_in_bundles_than_singly() {
    let (mut w, [from, a, _]) = world(Level::NEWEST);
    publish(&mut w, from, 1, &vec![on("a"); 64]);
    let Some(Sent::Deliver(frame)) = w.take(a).pop() else { panic!("no frame") };
    let (mut sender, mut queues) = crate::queues::queues(Caller { level: Level::NEWEST, address: None });
    let mut fill = || (0..).take_while(|_| sender.deliver.try_send(frame.clone())).count();
    assert_eq!(fill(), 1_024);
    queues.deliver.try_recv().expect("a frame");
    assert_eq!(fill(), 1);
}

#[test]
fn only_the_publishers_to_a_full_backlog_are_delayed_and_an_older_edge_gets_only_the_refusal() {
    let (mut w, [from, _, old]) = world(Level::V0_3);
    let settings = ClusterSettings::default();
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings });
    let change = SettingsChange { owed_per_terminal_max: Some(1), ..SettingsChange::default() };
    w.apply(CommandBody::ChangeSettings(change));
    w.apply(CommandBody::SetWhenFull { app: AppId::DEFAULT, waits: true });
    publish(&mut w, from, 1, &["a", "a", "a"].map(on));
    w.take(from);

    publish(&mut w, from, 2, &["a", "b", "a", "nobody"].map(on));
    let sent = w.take(from);
    let delays = sent.iter().filter_map(|sent| match sent {
        Sent::Published(Published { seq: 2, result: Ok(PublishOutcome::Delay { messages, ms }) }) => {
            Some((*messages, *ms))
        }
        _ => None,
    });
    assert_eq!(delays.collect::<Vec<_>>(), [(0b100, 5_000), (0b001, 2_363)]);
    assert_eq!(results(&sent), [ACCEPTED, ACCEPTED, REFUSED, Ok(PublishOutcome::NoSubscribers)]);

    w.take(old);
    publish(&mut w, old, 1, &[on("a")]);
    let sent = w.take(old);
    assert_eq!((sent.len(), results(&sent)[0]), (1, REFUSED));
}

/// Returns a world in which 22 messages to the topic `news` are too many for one entry, and the publishing edge.
fn broad_topic() -> (World, LinkId) {
    let (mut w, [from, to, _]) = world(Level::NEWEST);
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    for n in 0..64 {
        let mut client = w.connect(to, w.persistent(&format!("reader-{n}")));
        ["news", "news/#", "+"]
            .into_iter()
            .for_each(|filter| _ = w.subscribe(&mut client, filter, Qos::AtLeastOnce));
    }
    w.commits = false;
    w.take(from);
    (w, from)
}

/// Returns 64 messages, of which apply refuses the second because its app does not exist.
fn burst() -> Vec<Message> {
    (0..64).map(|n| Message { app: if n == 1 { AppId(99) } else { APP }, ..on("news") }).collect()
}

#[test]
fn a_bundle_to_a_broad_topic_takes_several_entries_and_one_response() {
    let (mut w, from) = broad_topic();
    publish(&mut w, from, 1, &burst());
    assert!(
        w.held
            .iter()
            .all(|(_, command)| w.tables.weight_of_topics(&command.body) <= tables::ENTRY_WEIGHT_MAX)
    );
    for _ in 0..3 {
        assert!(w.take(from).is_empty());
        w.commit_held();
    }
    assert_eq!(results(&w.take(from)), [ACCEPTED, Err(RefuseReason::NotAuthorized), ACCEPTED, ACCEPTED]);
    assert_eq!(w.tables.applied().last_push, PushId(63));
    assert_eq!(w.tables.rows_by_tag().expect("rows").get(&0xee), None);
}

#[test]
fn the_results_of_a_bundles_parts_may_arrive_in_any_order() {
    let (mut w, from) = broad_topic();
    publish(&mut w, from, 1, &burst());
    let parts = std::mem::take(&mut w.held);
    let answers: Vec<_> =
        parts.into_iter().map(|(token, part)| Event::Applied(token, Ok(w.commit(part)))).collect();
    answers.into_iter().rev().for_each(|answer| w.event(answer));
    assert_eq!(results(&w.take(from)), [ACCEPTED, Err(RefuseReason::NotAuthorized), ACCEPTED, ACCEPTED]);
}

#[test]
fn a_new_leader_finishes_a_bundle_of_which_some_parts_are_committed() {
    for committed in 0..=3 {
        let (mut w, from) = broad_topic();
        publish(&mut w, from, 1, &burst());
        (0..committed).for_each(|_| w.commit_held());
        w.held.clear();
        w.commits = true;
        w.change_leader();
        let link = w.relink(1, Vec::new(), Vec::new());
        publish(&mut w, link, 1, &burst());
        assert_eq!(results(&w.take(link)).map(|result| result.is_ok()), [true, false, true, true]);
        assert_eq!(w.tables.applied().last_push, PushId(63), "after {committed} parts");
    }
}

#[test]
fn a_new_leader_cannot_refuse_the_messages_of_a_committed_part() {
    let (mut w, from) = broad_topic();
    publish(&mut w, from, 1, &burst());
    w.commit_held();
    w.held.clear();
    w.commits = true;
    w.change_leader();
    w.leader.set_refusing(true);
    let link = w.relink(1, Vec::new(), Vec::new());
    publish(&mut w, link, 1, &burst());
    let unknown_app = Err(RefuseReason::NotAuthorized);
    assert_eq!(
        results(&w.take(link)),
        [ACCEPTED, unknown_app, ACCEPTED, ACCEPTED],
        "a refusal keeps its reason"
    );
    let origin = Origin { edge: NodeId(1), incarnation: Incarnation(1), lane: Lane::Publish, seq: 1 };
    assert_eq!(u64::from(w.tables.refusals(&origin).refused().count_zeros()), w.tables.applied().last_push.0);
}

#[test]
fn no_part_of_a_bundle_is_applied_after_one_was_lost() {
    let (mut w, from) = broad_topic();
    publish(&mut w, from, 1, &burst());
    let parts: Vec<_> = std::mem::take(&mut w.held).into_iter().map(|(_, command)| command).collect();
    w.commit_unseen(parts[0].clone());
    assert_eq!(w.commit_unseen(parts[2].clone()).0, Applied::Gap(0));
}

const FOLLOWS_REFUSED: PublishResult = Err(RefuseReason::Stale);

/// Publishes a bundle. `behind` has each message's [`Predecessor`] as (distance, index).
fn publish_behind(w: &mut World, link: LinkId, seq: u64, messages: &[Message], behind: &[Option<(u32, u8)>]) {
    let (mut open, terminal) = (OpenBundle::default(), terminal("publisher"));
    for message in messages {
        open.push(BundledPublish { terminal: terminal.clone(), ttl_ms: None }, message);
    }
    let behind = behind.iter().map(|it| it.map(|(distance, index)| Predecessor { distance, index }));
    let body = PublishBody::BundleWith(open.close(), behind.collect(), Vec::new());
    w.event(Event::Publish(link, Publish { seq, terminal, body }));
}

#[test]
fn a_message_is_refused_if_the_leader_apply_or_the_edge_has_refused_its_predecessor() {
    let (mut w, [from, ..]) = world(Level::NEWEST);
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    w.take(from);
    publish_behind(
        &mut w,
        from,
        1,
        &[AppId(99), APP, APP, APP].map(|app| Message { app, ..on("a") }),
        &[None, None, Some((0, 0)), Some((0, 1))],
    );
    assert_eq!(
        results(&w.take(from)),
        [Err(RefuseReason::NotAuthorized), ACCEPTED, FOLLOWS_REFUSED, ACCEPTED]
    );

    w.leader.set_refusing(true);
    publish(&mut w, from, 2, &[on("a")]);
    w.leader.set_refusing(false);
    let behind = [(2, 2), (2, 3), (1, 0), (Predecessor::REFUSED.distance, 0)].map(Some);
    publish_behind(&mut w, from, 3, &["a"; 4].map(on), &behind);
    assert_eq!(results(&w.take(from)), [FOLLOWS_REFUSED, ACCEPTED, FOLLOWS_REFUSED, FOLLOWS_REFUSED]);

    let alone = |distance, index| PublishBody::PushBehind {
        message: on("a"),
        ttl_ms: None,
        exchange: None,
        previous: None,
        predecessor: Predecessor { distance, index },
    };
    assert_eq!(w.publish_as(from, 4, alone(1, 0)), FOLLOWS_REFUSED);
    assert_eq!(w.publish_as(from, 5, alone(2, 1)), ACCEPTED);
}

#[test]
fn a_refusal_in_one_part_of_a_bundle_holds_for_its_successors_in_later_parts() {
    let (mut w, from) = broad_topic();
    let behind: Vec<_> = (0..64_u8).map(|index| index.checked_sub(1).map(|index| (0, index))).collect();
    publish_behind(&mut w, from, 1, &burst(), &behind);
    for _ in 0..3 {
        w.commit_held();
    }
    assert_eq!(results(&w.take(from))[2..], [FOLLOWS_REFUSED; 2]);
    assert_eq!(w.tables.applied().last_push, PushId(1));
}

fn publish_with(
    w: &mut World,
    link: LinkId,
    seq: u64,
    messages: &[Message],
    options: Vec<Option<PublishOptions>>,
) {
    let (mut open, terminal) = (OpenBundle::default(), terminal("publisher"));
    for message in messages {
        open.push(BundledPublish { terminal: terminal.clone(), ttl_ms: None }, message);
    }
    let body = PublishBody::BundleWith(open.close(), Vec::new(), options);
    w.event(Event::Publish(link, Publish { seq, terminal, body }));
}

/// Connects a publisher with a persistent session, and returns its exchange with packet id 0.
fn persistent_publisher(w: &mut World, link: LinkId) -> Inbound {
    let commits = std::mem::replace(&mut w.commits, true);
    let client = w.connect(link, w.persistent("publisher"));
    w.commits = commits;
    w.take(link);
    Inbound { no: client.no(), bind_no: client.bind_no, packet_id: 0 }
}

fn exchanges(of: Inbound, packet_ids: impl IntoIterator<Item = u16>) -> Vec<Option<PublishOptions>> {
    let options =
        |packet_id| PublishOptions { exchange: Some(Inbound { packet_id, ..of }), ..Default::default() };
    packet_ids.into_iter().map(options).map(Some).collect()
}

#[test]
fn bundled_qos_2_messages_share_a_frame_and_are_dispatched_once_until_their_pubrels() {
    let (mut w, [from, a, _]) = world_at(Level::V0_4, Level::NEWEST);
    let publisher = persistent_publisher(&mut w, from);
    let messages = ["a", "a", "a", "nobody"].map(|topic| published(topic, Qos::ExactlyOnce));
    publish_with(&mut w, from, 1, &messages, exchanges(publisher, 1..=4));
    assert_eq!(results(&w.take(from)), [ACCEPTED, ACCEPTED, ACCEPTED, Ok(PublishOutcome::NoSubscribers)]);
    assert_eq!(frames(&w.take(a)), [[1, 2, 3]]);

    let pubrels = [1, 3].map(|packet_id| Inbound { packet_id, ..publisher });
    assert_eq!(w.publish_as(from, 2, PublishBody::PubRels(pubrels.into())), ACCEPTED);
    publish_with(&mut w, from, 3, &messages, exchanges(publisher, 1..=4));
    assert_eq!(results(&w.take(from)), [ACCEPTED; 4]);
    assert_eq!(frames(&w.take(a)), [[5, 6]]);
}

#[test]
fn a_message_keeps_its_options_when_the_leader_leaves_an_earlier_one_out() {
    let (mut w, [from, ..]) = world_at(Level::V0_4, Level::NEWEST);
    let publisher = persistent_publisher(&mut w, from);
    let Applied::App(other) =
        w.apply(CommandBody::CreateApp { name: "other".into(), quotas: Default::default() })
    else {
        panic!("no app")
    };
    let change = QuotaChange { pushes_per_s: Some(1), ..Default::default() };
    w.apply(CommandBody::SetQuotas { app: other, change });
    w.commits = false;
    let messages = [other, other, APP, APP].map(|app| Message { app, ..on("a") });
    publish_with(&mut w, from, 1, &messages, exchanges(publisher, 1..=3));
    let Some((_, Command { body: CommandBody::AcceptPart(part, bundle), .. })) = w.held.last() else {
        panic!("no part")
    };
    assert_eq!((bundle.refused, &part.options), (0b10, &exchanges(publisher, [1, 3])));
}

#[test]
fn each_part_of_a_bundle_has_the_options_of_its_own_messages() {
    let (mut w, from) = broad_topic();
    let publisher = persistent_publisher(&mut w, from);
    publish_with(&mut w, from, 1, &burst(), exchanges(publisher, 1..=60));
    let options = w.held.iter().filter_map(|(_, command)| match &command.body {
        CommandBody::AcceptPart(part, _) => Some((usize::from(part.from), part.options.clone())),
        _ => None,
    });
    let (mut all, mut parts) = (Vec::new(), 0);
    for (from, of_part) in options {
        assert_eq!(from, all.len());
        all.extend(of_part);
        parts += 1;
    }
    assert_eq!((parts, all), (3, exchanges(publisher, 1..=60)));
}

#[test]
fn a_retained_qos_0_message_follows_another_publishers_bundled_retained_push() {
    let (mut w, [from, a, b]) = world_at(Level::V0_4, Level::NEWEST);
    let retained = |qos| Message { retain: true, ..published("a", qos) };
    publish_with(&mut w, from, 1, &[retained(Qos::AtLeastOnce)], vec![Some(PublishOptions::default())]);
    assert!(w.take(a).iter().any(|sent| matches!(sent, Sent::Deliver(Deliver::Bundle(_)))));
    let body = PublishBody::Relay { message: retained(Qos::AtMostOnce), ttl_ms: None, after: PushId(0) };
    w.event(Event::Publish(b, Publish { seq: 1, terminal: terminal("b"), body }));
    let Some(Sent::Deliver(Deliver::Relayed(order, _))) = w.take(b).pop() else { panic!("no answer") };
    assert_eq!(order.after, PushId(1));
}
