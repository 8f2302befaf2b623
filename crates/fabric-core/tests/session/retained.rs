//! Tests of retained messages for new subscriptions (sections 3.3.1.3, 3.8.3.1, 3.8.4).

use std::sync::Arc;

use cluster_proto::{
    limits::MQTT_PACKET_LEN_DEFAULT,
    link::{Order, RetainedLeft, RetainedRest},
};

use super::support::*;

type Page = Result<(Vec<RetainedPublish<Arc<Message>>>, Option<String>), RefuseReason>;

const ID: u64 = 5;

fn kept(topic: &str, qos: Qos) -> RetainedPublish<Arc<Message>> {
    let message = Arc::new(Message { retain: true, ..(*message_on(topic, qos)).clone() });
    RetainedPublish { id: PushId::retained(ID), message, expires_at_ms: None }
}

fn page(terminal: &mut Terminal, request: RequestNo, page: Page) -> Vec<Out> {
    terminal.answer(|session, at, out| session.handle_retained(at, request, page, out))
}

/// What is asked for: the filter, up to where, and behind which topic.
fn asks(out: &[Out]) -> Vec<(&str, u64, Option<&str>)> {
    let mut found = Vec::new();
    for action in out {
        if let Action::Retained { filter, upto, after, .. } = action {
            found.push((&**filter, *upto, after.as_deref()));
        }
    }
    found
}

fn asked(out: &[Out]) -> RequestNo {
    let found = out.iter().find_map(|action| match action {
        Action::Retained { request, .. } => Some(*request),
        _ => None,
    });
    found.unwrap_or_else(|| panic!("nothing asked for in {out:?}"))
}

fn plain(filter: &str, qos: Qos) -> Vec<SubscribeFilter> {
    vec![subscription(filter, qos, SubscriptionOptions::default())]
}

fn handling(retain_handling: u8) -> Vec<SubscribeFilter> {
    vec![subscription("news/+", QOS1, SubscriptionOptions { retain_handling, ..Default::default() })]
}

/// [MQTT-3.3.1-8], [MQTT-3.8.4-4], [MQTT-3.8.4-8]: RETAIN 1, at most the granted QoS, with the identifier.
#[test]
fn a_new_subscription_gets_what_was_kept() {
    let mut terminal = Terminal::passing(V5);
    let options = SubscriptionOptions { identifier: Some(8), ..SubscriptionOptions::default() };
    let out = terminal.subscribed(vec![subscription("news/+", QOS1, options)]);
    assert_eq!(asks(&out), [("news/+", changed().index, None)]);
    let suback = out.iter().position(|action| matches!(action, Action::Send(Packet::SubAck(_))));
    assert!(suback < out.iter().position(|action| matches!(action, Action::Retained { .. })));
    let messages = vec![kept("news/a", QOS0), kept("news/b", QOS1), kept("news/c", QOS2)];
    let out = page(&mut terminal, asked(&out), Ok((messages, None)));
    let qos: Vec<_> = deliveries(&out).iter().map(|delivery| delivery.qos).collect();
    assert_eq!(qos, [QOS0, QOS1, QOS1]);
    for delivery in deliveries(&out) {
        assert!(delivery.retain && !delivery.dup && *delivery.subscription_ids == [8]);
    }
    assert!(receipts(&out).is_empty(), "retained messages are no pushes");
    assert_eq!(terminal.puback(1), []);
    assert_eq!(terminal.session.in_flight().count(), 0);
}

/// [MQTT-3.3.1-9], [MQTT-3.3.1-10], [MQTT-3.3.1-11].
#[test]
fn retain_handling_says_whether_it_is_sent() {
    for (retain_handling, first, again) in [(0, 1, 1), (1, 1, 0), (2, 0, 0)] {
        let mut terminal = Terminal::passing(V5);
        let out = terminal.subscribed(handling(retain_handling));
        assert_eq!(asks(&out).len(), first, "Retain Handling {retain_handling}");
        if first == 1 {
            page(&mut terminal, asked(&out), Ok((Vec::new(), None)));
        }
        let out = terminal.subscribed(handling(retain_handling));
        assert_eq!(asks(&out).len(), again, "Retain Handling {retain_handling}, again");
    }
}

#[test]
fn the_next_page_is_asked_for_when_the_last_is_written() {
    let mut terminal = Terminal::passing(V5);
    let out = terminal.subscribed(plain("#", QOS0));
    terminal.room = 0;
    let more = Some("news/b".to_owned());
    let messages = vec![kept("news/a", QOS0), kept("news/b", QOS0)];
    assert_eq!(page(&mut terminal, asked(&out), Ok((messages, more))), [], "it does not read");
    terminal.room = ROOM;
    let out = terminal.writable();
    assert_eq!((deliveries(&out).len(), asks(&out)), (2, vec![("#", u64::MAX, Some("news/b"))]));
    let out = page(&mut terminal, asked(&out), Ok((vec![kept("news/c", QOS0)], None)));
    assert_eq!((deliveries(&out).len(), asks(&out).len()), (1, 0));
}

#[test]
fn several_subscriptions_get_theirs_one_after_the_other() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    let filters =
        [("a", QOS0), ("b", QOS0)].map(|(filter, qos)| subscription(filter, qos, Default::default()));
    let out = terminal.subscribed(filters.into());
    assert_eq!(
        asks(&out),
        [("a", u64::MAX, None)],
        "kept by this edge alone: nothing comes live from the log"
    );
    let out = page(&mut terminal, asked(&out), Ok((Vec::new(), None)));
    assert_eq!(asks(&out), [("b", u64::MAX, None)]);
}

/// [MQTT-3.3.2-5], [MQTT-3.3.2-6].
#[test]
fn what_expired_meanwhile_is_not_sent_and_the_rest_says_what_is_left() {
    let mut terminal = Terminal::passing(V5);
    let out = terminal.subscribed(plain("#", QOS0));
    terminal.now = EdgeMs(10_000);
    let expiring = |at_ms| RetainedPublish { expires_at_ms: Some(EdgeMs(at_ms)), ..kept("a", QOS0) };
    let out = page(&mut terminal, asked(&out), Ok((vec![expiring(10_000), expiring(12_000)], None)));
    assert_eq!(deliveries(&out).iter().map(|delivery| delivery.expiry_s).collect::<Vec<_>>(), [Some(2)]);
}

/// [MQTT-3.8.3-3].
#[test]
fn no_local_leaves_out_what_the_terminal_kept_itself() {
    let mut terminal = Terminal::passing(V5);
    let options = SubscriptionOptions { no_local: true, ..SubscriptionOptions::default() };
    let out = terminal.subscribed(vec![subscription("#", QOS0, options)]);
    let own = Arc::new(Message { publisher: terminal.session.no(), ..(*message(QOS0)).clone() });
    let out = page(
        &mut terminal,
        asked(&out),
        Ok((vec![RetainedPublish { message: own, ..kept("a", QOS0) }, kept("a", QOS0)], None)),
    );
    assert_eq!(deliveries(&out).len(), 1);
}

/// Where the session outlives its connection the packet id is recorded, though there is no push: a terminal must not
/// take another message for a repetition of this one.
#[test]
fn qos_2_is_recorded_by_the_id_of_what_is_kept() {
    let mut terminal = Terminal::live(V5);
    let out = terminal.subscribed(plain("#", QOS2));
    let no = terminal.session.no().unwrap();
    let out = page(&mut terminal, asked(&out), Ok((vec![kept("a", QOS2)], None)));
    assert_eq!(steps(&out)[0].1, Step::Begin { push: PushId::retained(ID), target: no });
    let out = terminal.recorded(step(&out));
    assert_eq!((packet_ids(&out), deliveries(&out)[0].retain), (vec![1], true));
    let out = terminal.pubrec(1);
    assert!(receipts(&out).is_empty());
    terminal.recorded(step(&out));
    assert_eq!(steps(&terminal.pubcomp(1)), [(1, Step::Complete, None)]);
}

/// What an earlier connection had in flight of it.
fn in_flight(packet_id: u16, stage: OutboundStage) -> Outbound {
    Outbound { packet_id, push: PushId::retained(ID), target: NO, stage, expires_at_ms: None }
}

/// [MQTT-4.4.0-1]: with its packet id, DUP, and RETAIN as it was.
#[test]
fn a_retained_message_that_was_not_acknowledged_is_sent_again() {
    let mut terminal = Terminal::live(V5);
    let out = terminal.subscribed(plain("#", QOS1));
    page(&mut terminal, asked(&out), Ok((vec![kept("a", QOS1)], None)));
    let no = terminal.session.no().unwrap();
    let left = Unacknowledged { packet_id: 1, push: PushId::retained(ID), target: no };
    assert_eq!(closed(&terminal.lose()).unacknowledged, Some(vec![left]));
    for (stage, qos) in [(OutboundStage::Sent, QOS1), (OutboundStage::Begun, QOS2)] {
        let mut terminal = Terminal::opened(connect(V5), grant());
        let again = Queued { dup: true, ..queued(PushId::retained(ID).0, kept("a", qos).message) };
        let out = terminal.resume(Bound { outbound: vec![in_flight(3, stage)], ..bound() }, vec![again]);
        let [delivery] = deliveries(&out)[..] else { panic!("{out:?}") };
        assert!(delivery.dup && delivery.retain && (delivery.packet_id, delivery.qos) == (3, qos));
        let out = if qos == QOS1 { terminal.puback(3) } else { terminal.pubrec(3) };
        assert!(receipts(&out).is_empty(), "retained messages are no pushes");
    }
}

/// What replaced it came live. A terminal that knows its packet id is told to forget it.
#[test]
fn a_retained_message_that_was_replaced_meanwhile_is_not_sent_again() {
    let mut terminal = Terminal::opened(connect(V5), grant());
    let id = PushId::retained(ID).0;
    let missing = Queued { message: None, ..queued(id, message(QOS2)) };
    let outbound = vec![in_flight(3, OutboundStage::Begun)];
    terminal.resume(Bound { outbound, ..bound() }, vec![missing]);
    let received = step(&terminal.payload(id, None));
    let out = terminal.recorded(received);
    assert!(matches!(sent(&out)[..], [Packet::PubRel(Ack { packet_id: 3, .. })]), "{out:?}");
}

#[test]
fn a_subscription_that_was_given_up_gets_no_more() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    let asking = terminal.subscribed(plain("a", QOS0));
    terminal.send(unsubscribe(1, &["a"]));
    assert_eq!(page(&mut terminal, asked(&asking), Ok((vec![kept("a", QOS0)], None))), []);
}

#[test]
fn without_a_leader_the_page_is_asked_for_again_when_there_is_one() {
    let mut terminal = Terminal::passing(V5);
    let first = asked(&terminal.subscribed(plain("a", QOS0)));
    terminal.session.link_lost();
    assert_eq!(page(&mut terminal, first, Err(RefuseReason::Unavailable)), []);
    let out = terminal.answer(|session, at, out| session.link_ready(at, out));
    assert_eq!(asks(&out).len(), 1);
    assert_eq!(page(&mut terminal, first, Ok((vec![kept("a", QOS0)], None))), [], "an old answer");
    let out = page(&mut terminal, asked(&out), Ok((vec![kept("a", QOS0)], None)));
    assert_eq!(deliveries(&out).len(), 1);
}

#[test]
fn a_qos_2_message_that_waited_for_a_pull_is_begun_and_blocks_nothing() {
    let mut terminal = Terminal::bound(connect(V5), bound());
    let request = asked(&terminal.subscribed(plain("news/+", QOS2)));
    let page = Ok((vec![kept("news/a", QOS2)], None));
    let out =
        terminal.answer(|session, at, out| session.handle_retained_after(at, request, PushId(7), page, out));
    assert_eq!(steps(&out), []);
    let begin = step(&terminal.catch_up());
    assert!(deliveries(&terminal.recorded(begin))[0].retain);
    assert_eq!(deliveries(&terminal.push(8)).len(), 1);
}

/// Returns a terminal that has subscribed to `news/+`, and its request for the first page.
fn fetching(mut terminal: Terminal, qos: Qos) -> (Terminal, RequestNo) {
    terminal.session.support_order(true);
    let request = asked(&terminal.subscribed(plain("news/+", qos)));
    (terminal, request)
}

fn live(terminal: &mut Terminal, id: u64, topic: &str) -> Vec<Out> {
    terminal.queue(queued(id, message_on(topic, QOS1)))
}

fn queue_untracked(terminal: &mut Terminal, message: &Arc<Message>) -> Vec<Out> {
    assert!(terminal.session.must_queue(terminal.at(), message, PushId(0)));
    let order = Order { position: PushId(1), after: PushId(0) };
    terminal.answer(|session, at, out| {
        session.queue_untracked(at, message, (false, Matching::Any), (order, None), out)
    })
}

/// The topic and the RETAIN flag of each delivery.
fn written(out: &[Out]) -> Vec<(&str, bool)> {
    deliveries(out).into_iter().map(|delivery| (delivery.message.topic.as_str(), delivery.retain)).collect()
}

/// [MQTT-4.6.0-5].
#[test]
fn a_live_message_waits_only_until_the_pages_have_passed_its_topic() {
    let (mut terminal, request) = fetching(Terminal::passing(V5), QOS1);
    assert_eq!(written(&live(&mut terminal, 1, "other")), [("other", false)]);
    assert_eq!(live(&mut terminal, 2, "news/a"), []);
    assert_eq!(live(&mut terminal, 3, "news/c"), []);
    assert_eq!(live(&mut terminal, 4, "other"), [], "pushes keep their order");
    let out = page(&mut terminal, request, Ok((vec![kept("news/a", QOS1)], Some("news/b".to_owned()))));
    assert_eq!(written(&out), [("news/a", true), ("news/a", false)]);
    let out = page(&mut terminal, asked(&out), Ok((vec![kept("news/c", QOS1)], None)));
    assert_eq!(written(&out), [("news/c", true), ("news/c", false), ("other", false)]);
}

#[test]
fn a_live_qos_2_message_is_begun_after_the_retained_one() {
    let (mut terminal, request) = fetching(Terminal::live(V5), QOS2);
    assert_eq!(terminal.queue(queued(1, message_on("news/a", QOS2))), []);
    let out = page(&mut terminal, request, Ok((vec![kept("news/a", QOS2)], None)));
    let target = terminal.session.no().unwrap();
    let begun: Vec<_> = steps(&out).into_iter().map(|(_, step, _)| step).collect();
    assert_eq!(begun, [PushId::retained(ID), PushId(1)].map(|push| Step::Begin { push, target }));
}

/// [MQTT-4.6.0-5]: the next connection would resume the exchange before it fetches the retained message.
#[test]
fn a_live_qos_2_message_is_not_begun_until_an_unrecorded_retained_one_is_written() {
    for qos in [QOS0, QOS1] {
        let (mut terminal, request) = fetching(Terminal::live(V5), QOS2);
        terminal.room = 0;
        let mut out = terminal.queue(queued(1, message_on("news/a", QOS2)));
        out.extend(page(&mut terminal, request, Ok((vec![kept("news/a", qos)], None))));
        assert!(steps(&out).is_empty());
        terminal.room = ROOM;
        let out = terminal.writable();
        assert_eq!(written(&out), [("news/a", true)]);
        assert_eq!(written(&terminal.recorded(step(&out))), [("news/a", false)]);
    }
}

#[test]
fn a_retained_copy_neither_passes_a_live_value_of_its_topic_nor_blocks_the_next_page() {
    for next in [None, Some("news/b".to_owned())] {
        let (mut terminal, request) = fetching(Terminal::passing(V5), QOS1);
        live(&mut terminal, 1, "news/c");
        terminal.queue(queued(2, kept("news/a", QOS1).message));
        let out = page(&mut terminal, request, Ok((vec![kept("news/a", QOS1)], next.clone())));
        if next.is_none() {
            assert_eq!(written(&out), [("news/c", false), ("news/a", false), ("news/a", true)]);
        } else {
            assert_eq!((written(&out).len(), asks(&out).len()), (0, 1));
        }
    }
}

/// [MQTT-3.3.1-9], [MQTT-4.6.0-5].
#[test]
fn a_retained_copy_directly_follows_a_live_value_that_waits_for_a_later_page() {
    let (mut terminal, request) = fetching(Terminal::passing(V5), QOS1);
    live(&mut terminal, 1, "news/c");
    terminal.queue(queued(2, kept("news/a", QOS1).message));
    live(&mut terminal, 3, "news/a");
    let out = page(&mut terminal, request, Ok((vec![kept("news/a", QOS1)], Some("news/b".to_owned()))));
    let out = page(&mut terminal, asked(&out), Ok((vec![kept("news/c", QOS1)], None)));
    let (a, c) = ("news/a", "news/c");
    assert_eq!(written(&out), [(c, true), (c, false), (a, false), (a, true), (a, false)]);
}

/// Ends the connection, and returns what it stores for the next.
fn left(mut terminal: Terminal) -> Vec<RetainedRest> {
    let found = terminal.lose().into_iter().find_map(|action| match action {
        Action::RetainedLeft(rest) => Some(rest),
        _ => None,
    });
    found.unwrap_or_default()
}

/// Returns the next connection of a session with the subscription `news/+`, and its first actions.
fn resumed(rest: Vec<RetainedRest>) -> (Terminal, Vec<Out>) {
    let subscriptions = vec![replicated("news/+", QOS1)];
    let mut terminal =
        Terminal::live_with(connect(V5), Bound { session_present: true, subscriptions, ..bound() });
    let out = terminal.answer(|session, at, out| session.resume_retained(at, rest, out));
    (terminal, out)
}

/// Returns a terminal that was written `news/b`, while `news/a` waits behind a live QoS 0 value. That value, which no
/// later connection gets, waits for room or for the page after `next`.
fn passed_by_the_position(next: Option<&str>) -> Terminal {
    let (mut terminal, request) = fetching(Terminal::live(V5), QOS1);
    queue_untracked(&mut terminal, &message_on("news/c", QOS0));
    queue_untracked(&mut terminal, &kept("news/a", QOS0).message);
    terminal.room = 1;
    let messages = vec![kept("news/a", QOS0), kept("news/b", QOS0)];
    let out = page(&mut terminal, request, Ok((messages, next.map(str::to_owned))));
    assert_eq!(written(&out), [("news/b", true)]);
    terminal.room = ROOM;
    terminal
}

#[test]
fn a_resumed_session_gets_the_retained_message_that_stayed_behind_a_live_value_and_no_other_again() {
    let upto = changed().index;
    for next in [None, Some("news/b")] {
        let rest = left(passed_by_the_position(next));
        // A connection that ends before the answer loses nothing either.
        let (mut terminal, out) = resumed(left(resumed(rest).0));
        assert_eq!(asks(&out), [("news/a", upto, None)]);
        assert_eq!(live(&mut terminal, 1, "news/a"), [], "later messages wait for it");
        let out = page(&mut terminal, asked(&out), Ok((vec![kept("news/a", QOS0)], None)));
        assert_eq!(written(&out), [("news/a", true), ("news/a", false)]);
        assert_eq!(asks(&out), [("news/+", upto, Some("news/b"))]);
        assert!(left(terminal).iter().all(|rest| rest.as_exceptions().is_none()));
    }
}

#[test]
fn a_retained_message_that_was_written_behind_a_live_value_is_not_left_to_the_next_connection() {
    let mut terminal = passed_by_the_position(None);
    assert_eq!(written(&terminal.writable()), [("news/c", false), ("news/a", false), ("news/a", true)]);
    assert!(left(terminal).is_empty());
}

/// [MQTT-4.3.3-1]: the next connection resumes the exchange, so a page must not begin a second one.
#[test]
fn a_retained_message_whose_qos_2_exchange_has_begun_is_not_sent_again_from_a_page() {
    let (a, b, c) = ("news/a", "news/b", "news/c");
    let (mut terminal, request) = fetching(Terminal::live(V5), QOS2);
    terminal.room = 0;
    let out = page(&mut terminal, request, Ok((vec![kept(a, QOS1), kept(b, QOS2), kept(c, QOS1)], None)));
    assert_eq!(written(&terminal.recorded(step(&out))), []);
    // A connection that ends before the answer passes this on.
    let (mut terminal, out) = resumed(left(resumed(left(terminal)).0));
    assert_eq!(asks(&out), [("news/+", changed().index, None)]);
    let messages = vec![kept(a, QOS1), kept(b, QOS2), kept(c, QOS1)];
    let out = page(&mut terminal, asked(&out), Ok((messages, None)));
    assert_eq!(written(&out), [(a, true), (c, true)]);
    assert!(left(terminal).is_empty());
}

#[test]
fn positions_are_limited_by_size_from_level_9_and_by_count_below_it() {
    use cluster_proto::Level;
    let no = Terminal::live(V5).session.no().unwrap();
    let fit = |filter_len: usize, level: Level| {
        let rest = vec![RetainedRest { filter: "a".repeat(filter_len), upto: 1, after: None }; 20_000];
        let mut left = RetainedLeft { no, bind_no: 1, rest };
        let cut = left.fit(Some(level));
        (left.rest.len(), cut)
    };
    assert_eq!(fit(140, Level::V0_4), (20_000, 0));
    assert_eq!(fit(1_008, Level::V0_4), (3_072, 16_928));
    assert_eq!(fit(140, Level::V0_3), (1_000, 19_000));
}

#[test]
fn a_passed_topic_is_not_sent_once_its_subscription_is_removed() {
    let (mut terminal, out) = resumed(left(passed_by_the_position(None)));
    let removal = terminal.send(unsubscribe(1, &["news/+"]));
    terminal.changed(&removal);
    assert_eq!(page(&mut terminal, asked(&out), Ok((vec![kept("news/a", QOS0)], None))), []);
}

/// [MQTT-4.6.0-5].
#[test]
fn a_page_passes_a_postponed_large_push_except_for_the_copy_of_its_value() {
    let (mut terminal, request) = fetching(Terminal::passing(V5), QOS1);
    let (a, b) = ("news/a", "news/b");
    let payload = vec![0; MQTT_PACKET_LEN_DEFAULT + 1].into();
    let large = Arc::new(Message { payload, ..(*kept(b, QOS1).message).clone() });
    live(&mut terminal, 1, a);
    terminal.queue(Queued::new(PushHead::new(PushId(2), EdgeMs::NEVER), None));
    assert_eq!(terminal.payload(2, Some(large.clone())), []);
    let out = page(&mut terminal, request, Ok((vec![kept(a, QOS1), kept(b, QOS1)], None)));
    assert_eq!(written(&out), [(a, true), (a, false)]);
    assert!(out.contains(&Action::FetchPayload(PushId(2))));
    let mut out = terminal.payload(2, Some(large));
    out.extend(terminal.writable());
    assert_eq!(written(&out), [(b, false), (b, true)]);
}

#[test]
fn qos_0_waits_for_the_retained_message_only_while_there_is_a_leader() {
    let (mut terminal, _) = fetching(Terminal::passing(V5), QOS0);
    assert_eq!(queue_untracked(&mut terminal, &message_on("news/a", QOS0)), []);
    terminal.session.link_lost();
    let out = terminal.answer(|session, at, out| session.handle_writable_without_lease(at, out));
    assert_eq!(written(&out), [("news/a", false)]);
}

#[test]
fn a_qos_0_message_without_a_position_waits_for_the_retained_message_too() {
    let (mut terminal, request) = fetching(Terminal::passing(V5), QOS0);
    let message = message_on("news/a", QOS0);
    let result = terminal.session.offer_untracked(terminal.at(), &message, false, Matching::Any, None);
    assert!(matches!(result, OfferResult::Later));
    terminal.answer(|session, at, out| {
        session.queue_untracked(at, &message, (false, Matching::Any), (Order::default(), None), out)
    });
    let out = page(&mut terminal, request, Ok((vec![kept("news/a", QOS0)], None)));
    assert_eq!(written(&out), [("news/a", true), ("news/a", false)]);
}

#[test]
fn live_messages_that_fill_the_queue_are_written_instead_of_lost() {
    let (mut terminal, _) = fetching(Terminal::passing(V5), QOS0);
    let message =
        Arc::new(Message { payload: vec![0; 10_000].into(), ..(*message_on("news/a", QOS0)).clone() });
    let out: Vec<_> = (0..200).flat_map(|_| queue_untracked(&mut terminal, &message)).collect();
    assert!(deliveries(&out).len() > 100 && !out.contains(&Action::Dropped(1)));

    let (mut terminal, _) = fetching(Terminal::passing(V5), QOS1);
    let out: Vec<_> = (1..=200).flat_map(|id| live(&mut terminal, id, "news/a")).collect();
    assert!(!deliveries(&out).is_empty());
}

#[test]
fn the_next_page_is_requested_when_the_last_expires_without_a_lease() {
    let (mut terminal, request) = fetching(Terminal::passing(V5), QOS1);
    live(&mut terminal, 1, "news/c");
    terminal.room = 0;
    let expires_at_ms = terminal.at().ms + 1_000;
    let brief = RetainedPublish { expires_at_ms: Some(expires_at_ms), ..kept("news/a", QOS1) };
    assert_eq!(page(&mut terminal, request, Ok((vec![brief], Some("news/b".to_owned())))), []);
    let out = terminal.answer(|session, mut at, out| {
        at.ms = expires_at_ms;
        session.handle_writable_without_lease(at, out)
    });
    assert_eq!(asks(&out).len(), 1);
}
