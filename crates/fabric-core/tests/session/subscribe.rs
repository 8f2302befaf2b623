//! Tests of SUBSCRIBE and UNSUBSCRIBE (sections 3.8 to 3.11).

use cluster_proto::limits::SUBSCRIPTIONS_PER_PART_MAX;

use super::support::*;

#[test]
fn a_subscription_is_committed_before_suback() {
    let mut terminal = Terminal::live(V5);
    let out = terminal.send(subscribe(5, &[("a/+", QOS2), ("b", QOS0)]));
    let subscriptions = vec![replicated("a/+", QOS2), replicated("b", QOS0)];
    assert_eq!(out, [Action::Subscribe { request: request(&out), subscriptions }]);
    let request = request(&out);
    let out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed()), out));
    assert!(matches!(&out[0], Action::Subscribed { filter, best_effort: false } if &**filter == "a/+"));
    assert_eq!(codes(&out), [Reason::GRANTED_QOS_2, Reason::SUCCESS]);
}

#[test]
fn each_refused_filter_has_its_own_code() {
    let mut terminal = Terminal::live(V5);
    let filters = [("a/#/b", QOS0), ("$share/g/", QOS0), ("$share/+/a", QOS0), ("$SYS/#", QOS0)];
    let out = terminal.send(subscribe(1, &filters));
    let invalid = Reason::TOPIC_FILTER_INVALID;
    let expected = [invalid, invalid, invalid, Reason::NOT_AUTHORIZED];
    assert_eq!(codes(&out), expected);
}

#[test]
fn a_qos_0_subscription_of_a_session_that_ends_with_its_connection_costs_no_commit() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    let out = terminal.send(subscribe(1, &[("a", QOS0)]));
    assert!(matches!(
        &out[..],
        [
            Action::Subscribed { best_effort: true, .. },
            Action::Send(Packet::SubAck(_)),
            Action::Retained { .. }
        ]
    ));
    // Raised to QoS 1 it is replicated, and back again it stays so.
    for qos in [QOS1, QOS0] {
        let out = terminal.send(subscribe(2, &[("a", qos)]));
        let request = request(&out);
        terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed()), out));
        assert_eq!(terminal.session.subscriptions().collect::<Vec<_>>(), [("a", false)]);
    }
}

#[test]
fn a_best_effort_suback_and_the_packets_behind_it_wait_until_the_leader_has_the_filter() {
    for next in [Packet::Publish(Box::new(publish(QOS1, 2, "a"))), unsubscribe(2, &["a"])] {
        let mut terminal = Terminal::live_with(connect(V311), bound_clean());
        terminal.session.set_confirms_filters(true);
        let out = terminal.send(subscribe(1, &[("a", QOS0)]));
        let [Action::Subscribed { .. }, Action::ConfirmFilters(request), Action::Retained { .. }] = out[..]
        else {
            panic!("{out:?}")
        };
        assert_eq!(terminal.send(next), []);
        let out = terminal.answer(|session, at, out| session.handle_filters_confirmed(at, request, out));
        assert!(
            matches!(
                out[..],
                [Action::Send(Packet::SubAck(_)), Action::Accept(_) | Action::Unsubscribed { .. }, ..]
            ),
            "{out:?}"
        );
    }
}

#[test]
fn a_mixed_suback_waits_for_the_commit_and_the_confirmation_in_either_order() {
    for is_commit_first in [true, false] {
        let mut terminal = Terminal::live_with(connect(V311), bound_clean());
        terminal.session.set_confirms_filters(true);
        let out = terminal.send(subscribe(1, &[("a", QOS0), ("b", QOS1)]));
        let [_, Action::ConfirmFilters(confirmation), .., Action::Subscribe { request, .. }] = out[..] else {
            panic!("{out:?}")
        };
        let acknowledged = [is_commit_first, !is_commit_first].map(|is_commit| {
            let out = terminal.answer(|session, at, out| match is_commit {
                true => session.handle_changed(at, request, Ok(changed()), out),
                false => session.handle_filters_confirmed(at, confirmation, out),
            });
            out.iter().any(|action| matches!(action, Action::Send(Packet::SubAck(_))))
        });
        assert_eq!(acknowledged, [false, true]);
    }
}

#[test]
fn only_the_first_best_effort_subscription_passes_over_pushes_until_it_is_confirmed() {
    for filters in [&[("a", QOS0)][..], &[("a", QOS0), ("b", QOS1)]] {
        let mut terminal = Terminal::live_with(connect(V311), bound_clean());
        terminal.session.set_confirms_filters(true);
        let out = terminal.send(subscribe(1, filters));
        let Action::ConfirmFilters(request) = out[1] else { panic!("{out:?}") };
        assert!(terminal.session.awaits_first_confirmation());
        terminal.answer(|session, at, out| session.handle_filters_confirmed(at, request, out));
        terminal.send(subscribe(2, &[("c", QOS0)]));
        assert!(!terminal.session.awaits_first_confirmation());
    }
}

// [MQTT-3.8.4-3]: no message is lost where one replaces another.
#[test]
fn a_subscription_that_is_replaced_is_there_at_any_time() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    terminal.send(subscribe(1, &[("a", QOS0)]));
    let out = terminal.send(subscribe(2, &[("a", QOS1)]));
    let request = request(&out);
    let out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed()), out));
    let (new, old) = (
        |out: &_| matches!(out, Action::Subscribed { .. }),
        |out: &_| matches!(out, Action::Unsubscribed { .. }),
    );
    assert!(out.iter().position(new) < out.iter().position(old) && out.iter().any(new), "{out:?}");
}

#[test]
fn a_first_replicated_subscription_gives_a_number_and_begins_to_catch_up() {
    let mut terminal = Terminal::live_with(connect(V311), bound_clean());
    assert_eq!(terminal.session.no(), None);
    let out = terminal.send(subscribe(1, &[("a", QOS1)]));
    let request = request(&out);
    let out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed()), out));
    assert!(out.contains(&Action::Pull { after: ordinary(0), max: OWED_PER_PULL_MAX as u16 }), "{out:?}");
    assert_eq!(terminal.session.no(), Some(changed().no));
    assert_eq!(terminal.session.session(), Some(changed().session));
}

#[test]
fn a_refused_subscription_is_told_per_filter() {
    let mut terminal = Terminal::live(V5);
    let out = terminal.send(subscribe(1, &[("$SYS/#", QOS0), ("a", QOS1)]));
    let request = request(&out);
    let out = terminal
        .answer(|session, at, out| session.handle_changed(at, request, Err(RefuseReason::Quota), out));
    assert_eq!(codes(&out), [Reason::NOT_AUTHORIZED, Reason::QUOTA_EXCEEDED]);
    assert_eq!(terminal.session.subscriptions().count(), 0);
}

#[test]
fn unsubscribe_tells_what_existed_and_keeps_it_until_the_commit() {
    let bound = Bound { subscriptions: vec![replicated("a", QOS1)], ..bound() };
    let mut terminal = Terminal::live_with(connect(V5), bound);
    let out = terminal.send(unsubscribe(3, &["a", "b", "#/x"]));
    let request = request(&out);
    assert_eq!(terminal.session.subscriptions().count(), 1);
    let out = terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed()), out));
    let expected = [Reason::SUCCESS, Reason::NO_SUBSCRIPTION_EXISTED, Reason::TOPIC_FILTER_INVALID];
    assert_eq!(codes(&out), expected);
    assert_eq!(terminal.session.subscriptions().count(), 0);
}

#[test]
fn changes_take_effect_in_their_order_whatever_the_order_of_the_responses() {
    let mut terminal = Terminal::live(V5);
    let subscribed = terminal.send(subscribe(1, &[("a", QOS1)]));
    let unsubscribed = terminal.send(unsubscribe(2, &["a"]));
    assert_eq!(terminal.changed(&unsubscribed), []);
    let out = terminal.changed(&subscribed);
    assert!(matches!(out.last(), Some(Action::Send(Packet::UnsubAck(_)))), "{out:?}");
    assert_eq!(terminal.session.subscriptions().count(), 0);
}

#[test]
fn too_many_requests_at_a_time_stop_reading_and_the_keep_alive_with_it() {
    let mut terminal = Terminal::live(V311);
    let first = terminal.send(subscribe(1, &[("a/1", QOS1)]));
    let mut packet_id = 1;
    while terminal.session.may_read() {
        packet_id += 1;
        terminal.send(subscribe(packet_id, &[(&format!("a/{packet_id}"), QOS1)]));
    }
    assert_eq!(terminal.session.deadline(), None, "we do not read: silence is not the terminal's");
    terminal.now = EdgeMs(500_000);
    let request = request(&first);
    terminal.answer(|session, at, out| session.handle_changed(at, request, Ok(changed()), out));
    assert!(terminal.session.may_read());
    assert_eq!(terminal.session.deadline(), Some(EdgeMs(590_000)));
}

/// Section 3.8.4: MQTT 5 has a code for it, 3.1.1 has not.
#[test]
fn a_packet_id_in_use_is_told_to_version_5() {
    for version in [V5, V311] {
        let mut terminal = Terminal::live(version);
        terminal.publish(publish(QOS1, 3, "c"));
        terminal.send(subscribe(4, &[("a", QOS1)]));
        for packet_id in [3, 4] {
            let out = terminal.send(subscribe(packet_id, &[("b", QOS1)]));
            assert_eq!(out.iter().any(|action| matches!(action, Action::Subscribe { .. })), version == V311);
        }
        if version == V5 {
            assert_eq!(codes(&terminal.send(unsubscribe(3, &["a"]))), [Reason::PACKET_ID_IN_USE]);
        }
    }
}

/// [MQTT-3.8.4-5], [MQTT-3.9.3-1]: one code per filter, in order.
#[test]
fn a_filter_over_the_limit_is_refused_and_the_others_are_not() {
    let mut terminal = Terminal::new(SessionConfig { subscriptions_max: 2, ..SessionConfig::default() });
    terminal.connect(connect(V5));
    terminal.authenticate();
    terminal.bind(bound());
    let out = terminal.send(subscribe(1, &[("a", QOS1), ("b", QOS1), ("c", QOS1)]));
    let out = terminal.changed(&out);
    assert_eq!(codes(&out), [Reason::GRANTED_QOS_1, Reason::GRANTED_QOS_1, Reason::QUOTA_EXCEEDED]);
    let out = terminal.send(subscribe(2, &[("a", QOS2)]));
    assert_eq!(codes(&terminal.changed(&out)), [Reason::GRANTED_QOS_2], "a replaced one takes no room");
}

/// [MQTT-3.8.3-3] needs to know who published: of a client without a number that is known once it has one.
#[test]
fn no_local_gives_a_number() {
    let mut terminal = Terminal::live_with(connect(V5), bound_clean());
    let options = SubscriptionOptions { no_local: true, ..SubscriptionOptions::default() };
    let out = terminal
        .send(Packet::Subscribe(Subscribe { packet_id: 1, filters: vec![subscription("a", QOS0, options)] }));
    assert!(matches!(&out[..], [Action::Subscribe { .. }]), "{out:?}");
}

/// A session may be resumed with a credential that allows less than the one that subscribed.
#[test]
fn a_resumed_subscription_that_is_not_allowed_any_more_is_given_up() {
    let subscriptions = ["a/b", "$share/g/b", "b"].map(|filter| replicated(filter, QOS1)).into();
    let mut terminal =
        Terminal::opened(connect(V5), Grant { permissions: permissions(&[], &["a/#"]), ..grant() });
    let out = terminal.bind(Bound { session_present: true, subscriptions, ..bound() });
    assert_eq!(terminal.session.subscriptions().collect::<Vec<_>>(), [("a/b", false)]);
    let filters = vec!["$share/g/b".to_owned(), "b".to_owned()];
    let request = request(&out);
    assert!(out.contains(&Action::Unsubscribe { request, filters }), "{out:?}");
    let out = terminal.changed(&out);
    assert_eq!(out, [], "the terminal asked for nothing");
}

/// [MQTT-3.1.2-24].
#[test]
fn what_could_not_be_answered_within_the_maximum_packet_size_is_not_done() {
    let connect = || connect_with(|properties| properties.packet_len_max = Some(32));
    let filters = |count| (0..count).map(|i| format!("a/{i}")).collect::<Vec<_>>();
    for (count, fits) in [(27, true), (28, false)] {
        let names = filters(count);
        let asked: Vec<_> = names.iter().map(|name| (name.as_str(), QOS1)).collect();
        let out = Terminal::live_with(connect(), bound()).send(subscribe(1, &asked));
        assert_eq!(matches!(out[..], [Action::Subscribe { .. }]), fits, "{out:?}");
        let plain: Vec<_> = names.iter().map(String::as_str).collect();
        let unsubscribed = Terminal::live_with(connect(), bound()).send(unsubscribe(1, &plain));
        for out in [out, unsubscribed] {
            let told = disconnect(&out).map(|disconnect| disconnect.reason);
            assert_eq!(told, (!fits).then_some(Reason::PACKET_TOO_LARGE), "{out:?}");
        }
    }
}

#[test]
fn a_publish_behind_a_subscribe_waits_for_its_commit_and_nothing_is_read_meanwhile() {
    let mut terminal = Terminal::live(V5);
    let asked = terminal.send(subscribe(1, &[("answer", QOS1)]));
    assert!(terminal.session.may_read(), "who waits for SUBACK is not held up");
    assert_eq!((terminal.publish(publish(QOS1, 2, "request")), terminal.session.may_read()), (vec![], false));
    let out = terminal.changed(&asked);
    assert!(matches!(out.last(), Some(Action::Accept(_))) && terminal.session.may_read(), "{out:?}");
}

#[test]
fn a_subscribe_waits_only_for_publishes_that_it_would_get() {
    let mut terminal = Terminal::passing(V5);
    let asked = terminal.publish(publish(QOS1, 1, "a/b"));
    assert_eq!(codes(&terminal.send(subscribe(2, &[("c", QOS0)]))), [Reason::SUCCESS]);
    assert_eq!(terminal.send(subscribe(3, &[("a/+", QOS0)])), []);
    let out = terminal.accepted(&asked);
    assert!(matches!(&out[..], [Action::Send(Packet::PubAck(_)), Action::Subscribe { .. }]), "{out:?}");
}

/// [MQTT-3.3.4-3], [MQTT-3.8.4-8].
#[test]
fn a_push_that_overtakes_the_answer_to_its_subscription_is_written_after_it() {
    let mut terminal = Terminal::passing(V5);
    let options = SubscriptionOptions { identifier: Some(7), ..SubscriptionOptions::default() };
    let filters = vec![subscription("news/#", QOS2, options)];
    let asked = terminal.send(Packet::Subscribe(Subscribe { packet_id: 1, filters }));
    assert_eq!(terminal.queue(queued(1, message(QOS2))), []);
    let out = terminal.changed(&asked);
    let is_as_asked = |action: &Out| matches!(action, Action::Deliver(Delivery { qos: QOS2, subscription_ids, .. }) if **subscription_ids == [7]);
    assert!(out.iter().any(is_as_asked), "{out:?}");
}

#[test]
fn at_the_quota_a_subscribe_gets_the_place_that_the_unsubscribe_before_it_frees() {
    let mut terminal = Terminal::live(V5);
    terminal.session.limit_subscriptions(1);
    let asked = terminal.send(subscribe(1, &[("a", QOS1)]));
    terminal.changed(&asked);
    let asked = terminal.send(unsubscribe(2, &["a"]));
    assert_eq!(terminal.send(subscribe(3, &[("b", QOS1)])), []);
    let out = terminal.changed(&asked);
    assert!(matches!(out.last(), Some(Action::Subscribe { .. })), "{out:?}");
}

/// It is committed or refused as a whole, so it is not cut.
#[test]
fn a_subscribe_of_any_length_is_one_request_of_at_most_twice_the_quota() {
    const QUOTA: usize = 10;
    let mut terminal = Terminal::live(V5);
    terminal.session.limit_subscriptions(QUOTA);
    let names: Vec<_> = (0..5 * QUOTA).map(|n| n.to_string()).collect();
    let again_and_again: Vec<_> = names.iter().map(|name| (&**name, QOS1)).cycle().take(5_000).collect();
    let out = terminal.send(subscribe(1, &again_and_again));
    let [Action::Subscribe { subscriptions, .. }] = &out[..] else { panic!("{out:?}") };
    assert_eq!(subscriptions.len(), 2 * QUOTA);
    assert_eq!(codes(&terminal.changed(&out)).len(), again_and_again.len());
}

/// No packet bounds them, and all of a session's filters may be more than a frame holds.
#[test]
fn many_subscriptions_that_are_not_allowed_any_more_are_given_up_in_parts() {
    let mut terminal =
        Terminal::opened(connect(V5), Grant { permissions: permissions(&[], &["b"]), ..grant() });
    let subscriptions =
        (0..=2 * SUBSCRIPTIONS_PER_PART_MAX).map(|n| replicated(&n.to_string(), QOS1)).collect();
    let out = terminal.bind(Bound { subscriptions, ..bound() });
    let parts = out.iter().filter_map(|action| match action {
        Action::Unsubscribe { filters, .. } => Some(filters.len()),
        _ => None,
    });
    assert_eq!(parts.collect::<Vec<_>>(), [SUBSCRIPTIONS_PER_PART_MAX, SUBSCRIPTIONS_PER_PART_MAX, 1]);
}
