//! Tests of a session whose terminal asks for metadata and recalls.

use std::sync::Arc;

use cluster_proto::link::Recall;

use super::support::*;

fn asking(packet_len_max: u32) -> Connect {
    connect_with(|properties| {
        properties.packet_len_max = Some(packet_len_max);
        properties.user_properties = vec![("carillon-metadata".to_owned(), "1".to_owned())];
    })
}

fn live() -> Terminal {
    Terminal::live_with(asking(256), bound())
}

fn with_metadata(message: &Message, value: &str) -> Arc<Message> {
    let mut message = message.clone();
    message.properties.user_properties.insert(0, ("carillon-metadata".to_owned(), value.to_owned()));
    Arc::new(message)
}

fn describe(terminal: &mut Terminal, id: u64, value: &str) -> Vec<Out> {
    terminal.answer(|session, at, out| {
        session.handle_metadata(at, PushId(id), |it| with_metadata(it, value), out)
    })
}

fn recall(terminal: &mut Terminal, recalls: &[Recall]) -> Vec<Out> {
    terminal.answer(|session, at, out| session.handle_recalls(at, recalls, out))
}

fn fetch(id: u64) -> Out {
    Action::FetchMetadata(PushId(id))
}

fn written(out: &[Out]) -> Vec<u64> {
    deliveries(out).iter().map(|delivery| delivery.push.unwrap().0).collect()
}

fn notices(out: &[Out]) -> Vec<&str> {
    let publishes =
        sent(out).into_iter().filter_map(|it| if let Packet::Publish(it) = it { Some(it) } else { None });
    publishes.map(|publish| std::str::from_utf8(&publish.payload).unwrap()).collect()
}

#[test]
fn an_older_cluster_or_a_tiny_packet_size_grants_only_push_ids() {
    for (is_old, packet_len_max, is_granted) in [(false, 256, true), (true, 256, false), (false, 255, false)]
    {
        let mut terminal = Terminal::opened(asking(packet_len_max), grant());
        if is_old {
            terminal.session.decline_metadata();
        }
        assert_eq!(connack(&terminal.bind(bound())).properties.grants_metadata, is_granted);
        terminal.catch_up();
        assert_eq!(written(&terminal.queue(identity(9, QOS1))) == [9], !is_granted);
        assert_eq!(
            recall(&mut terminal, &[Recall { id: PushId(1), wave: PushId(1) }]).is_empty(),
            !is_granted
        );
    }
}

#[test]
fn pushes_wait_for_their_metadata_and_keep_their_order() {
    let mut terminal = live();
    assert_eq!(terminal.queue(Queued { message: None, ..identity(1, QOS1) }), []);
    assert_eq!(terminal.queue(identity(2, QOS0)), [fetch(2)]);
    assert_eq!(terminal.queue(shared(3, QOS1)), [fetch(3)]);
    assert_eq!([describe(&mut terminal, 3, "m"), describe(&mut terminal, 2, "m")].concat(), []);
    assert_eq!(terminal.payload(1, identity(1, QOS1).message), [fetch(1)]);
    assert!(!terminal.session.has_waiting());
    assert_eq!(written(&describe(&mut terminal, 1, "m")), [1, 2, 3]);
}

#[test]
fn a_push_that_waits_for_a_subscription_gets_its_metadata_once() {
    let mut terminal = live();
    let asked = terminal.send(subscribe(1, &[("news/#", QOS1)]));
    terminal.push(1);
    assert_eq!([describe(&mut terminal, 1, "m"), describe(&mut terminal, 1, "m")].concat(), []);
    assert_eq!(deliveries(&terminal.changed(&asked))[0].message.properties.user_properties.len(), 1);
}

#[test]
fn metadata_counts_towards_the_maximum_packet_size() {
    for qos in [QOS1, QOS2] {
        let mut terminal = live();
        let asked = terminal.queue(identity(1, qos));
        if qos == QOS2 {
            assert_eq!(terminal.recorded(step(&asked)), []);
        }
        let out = describe(&mut terminal, 1, &"m".repeat(200));
        assert_eq!(receipts(&out), [(1, Outcome::Dropped(DropReason::TooLarge), None)]);
    }
}

#[test]
fn a_notice_names_the_whole_push_and_removes_its_queued_wave() {
    let mut terminal = live();
    terminal.room = 0;
    for id in [5, 6] {
        terminal.queue(identity(id, QOS1));
        describe(&mut terminal, id, "m");
    }
    let out = recall(&mut terminal, &[Recall { id: PushId(4), wave: PushId(5) }]);
    assert_eq!((notices(&out), receipts(&out)), (vec!["4"], vec![(5, Outcome::NotWritten, None)]));
    terminal.room = ROOM;
    assert_eq!(written(&terminal.writable()), [6]);
}

#[test]
fn notices_are_split_to_fit_the_maximum_packet_size() {
    let out = recall(&mut live(), &[Recall { id: PushId(u64::MAX), wave: PushId(1) }; 100]);
    assert!(notices(&out).iter().all(|payload| 24 + payload.len() <= 256));
    assert_eq!(notices(&out).join("\n").lines().count(), 100);
}

#[test]
fn only_a_list_of_up_to_100_ids_from_a_terminal_that_asked_is_checked() {
    let list =
        |payload: &str| Publish { payload: payload.to_owned().into(), ..publish(QOS1, 1, "$carillon/shown") };
    let puback = |reason| [Action::Send(Packet::PubAck(Ack { packet_id: 1, reason }))];
    assert!(matches!(
        live().publish(list(&"7\n".repeat(100)))[..],
        [Action::CheckShown { request: Some(_), .. }]
    ));
    for wrong in ["", "x", "key:k", &"7\n".repeat(101)] {
        assert_eq!(live().publish(list(wrong)), puback(Reason::IMPLEMENTATION_SPECIFIC), "{wrong:?}");
    }
    assert_eq!(Terminal::live(V5).publish(list("7")), puback(Reason::NOT_AUTHORIZED));
    assert_eq!(Terminal::live_with(asking(256), bound_clean()).publish(list("7")), puback(Reason::SUCCESS));
}

#[test]
fn an_imported_subscription_passes_no_false_notice_to_a_terminal_that_asked() {
    let message = message_on("$carillon/recalled", QOS0);
    for (connect, is_written) in [(asking(256), false), (connect(V5), true)] {
        let subscriptions = vec![replicated(&message.topic, QOS0)];
        let mut terminal = Terminal::live_with(connect, Bound { subscriptions, ..bound() });
        let result = terminal.session.offer_untracked(terminal.at(), &message, false, Matching::Any, None);
        assert_eq!(matches!(result, OfferResult::Deliver(_)), is_written);
    }
}
