//! Tests of enhanced authentication (section 4.12).

use bytes::Bytes;

use super::support::*;

fn enhanced() -> Connect {
    let mut connect = connect_with(|properties| {
        properties.authentication_method = Some(AUTH_METHOD.to_owned());
        properties.authentication_data = Some(Bytes::from_static(b"jwt"));
    });
    connect.password = None;
    connect
}

fn auth(reason: Reason, method: Option<&str>, data: Option<&'static [u8]>) -> Packet {
    let (method, data) = (method.map(str::to_owned), data.map(Bytes::from_static));
    Packet::Auth(Box::new(Auth { reason, method, data, ..Auth::default() }))
}

fn fresh() -> Packet {
    auth(Reason::REAUTHENTICATE, Some(AUTH_METHOD), Some(b"jwt2"))
}

fn reauthenticated(terminal: &mut Terminal, result: Result<Grant, AuthRefusal>) -> Vec<Out> {
    terminal.answer(|session, at, out| session.handle_reauthenticated(at, result, out))
}

/// [MQTT-4.12.0-5].
#[test]
fn authentication_data_is_the_credential_and_connack_repeats_the_method() {
    let mut terminal = Terminal::new(SessionConfig::default());
    let out = terminal.connect(enhanced());
    let [Action::Authenticate(credentials)] = &out[..] else { panic!("{out:?}") };
    assert_eq!(credentials.password.as_deref(), Some(&b"jwt"[..]));
    terminal.authenticate();
    let out = terminal.bind(bound());
    assert_eq!(connack(&out).properties.authentication_method.as_deref(), Some(AUTH_METHOD));
}

/// [MQTT-4.12.0-1].
#[test]
fn another_method_is_not_known_and_a_method_without_data_is_nobody() {
    let connect = connect_with(|properties| {
        properties.authentication_method = Some("SCRAM-SHA-1".to_owned());
    });
    let out = Terminal::new(SessionConfig::default()).connect(connect);
    assert_eq!(connack(&out).reason, Reason::BAD_AUTHENTICATION_METHOD);
    let mut connect = enhanced();
    connect.properties.authentication_data = None;
    let out = Terminal::new(SessionConfig::default()).connect(connect);
    assert_eq!(connack(&out).reason, Reason::NOT_AUTHORIZED);
}

/// Section 4.12.1.
#[test]
fn a_fresh_credential_takes_the_place_of_the_old_one() {
    let mut terminal = Terminal::opened(enhanced(), Grant { expires_at_ms: Some(EdgeMs(5_000)), ..grant() });
    terminal.bind(bound());
    let out = terminal.send(fresh());
    assert_eq!(out, [Action::Reauthenticate(Bytes::from_static(b"jwt2"))]);
    let renewed =
        Grant { expires_at_ms: Some(EdgeMs(9_000)), permissions: permissions(&["b"], &["b"]), ..grant() };
    let out = reauthenticated(&mut terminal, Ok(renewed));
    assert_eq!(out, [Action::Send(auth(Reason::SUCCESS, Some(AUTH_METHOD), None))]);
    assert_eq!(terminal.session.deadline(), Some(EdgeMs(9_000)));
    let out = terminal.publish(publish(QOS1, 1, "a"));
    assert!(matches!(sent(&out)[..], [Packet::PubAck(Ack { reason: Reason::NOT_AUTHORIZED, .. })]));
}

#[test]
fn a_fresh_credential_that_allows_less_ends_what_it_does_not_allow() {
    let subscriptions = ["a", "b"].map(|filter| replicated(filter, QOS1)).into();
    let mut terminal = Terminal::live_with(enhanced(), Bound { subscriptions, ..bound() });
    terminal.send(fresh());
    let less = Grant { permissions: permissions(&[], &["b"]), ..grant() };
    let out = reauthenticated(&mut terminal, Ok(less));
    let filters = vec!["a".to_owned()];
    assert!(out.contains(&Action::Unsubscribe { request: request(&out), filters }), "{out:?}");
    assert_eq!(terminal.session.subscriptions().collect::<Vec<_>>(), [("b", false)]);
}

/// The edge may be lost before its own request is committed, and the session would keep the subscription.
#[test]
fn unsuback_for_a_subscription_that_was_given_up_waits_for_a_commit() {
    let subscriptions = vec![replicated("a", QOS1)];
    let mut terminal = Terminal::live_with(enhanced(), Bound { subscriptions, ..bound() });
    terminal.send(fresh());
    reauthenticated(&mut terminal, Ok(Grant { permissions: permissions(&[], &["b"]), ..grant() }));
    let out = terminal.send(unsubscribe(1, &["a"]));
    assert_eq!(out, [Action::Unsubscribe { request: request(&out), filters: vec!["a".to_owned()] }]);
    assert_eq!(codes(&terminal.changed(&out)), [Reason::NO_SUBSCRIPTION_EXISTED]);
}

#[test]
fn a_filter_that_is_forbidden_during_its_subscribe_ends_up_the_same_on_the_edge_and_at_the_leader() {
    let removes = |out: &[Out]| out.iter().any(|action| matches!(action, Action::Unsubscribe { .. }));
    for (allowed, is_granted) in [("a", true), ("a", false), ("b", true), ("b", false)] {
        let result = if is_granted { Ok(changed()) } else { Err(RefuseReason::Quota) };
        let subscriptions = vec![replicated("a", QOS1)];
        let mut terminal = Terminal::live_with(enhanced(), Bound { subscriptions, ..bound() });
        let request = request(&terminal.send(subscribe(1, &[("a", QOS1)])));
        for filter in ["b", allowed] {
            terminal.send(fresh());
            let renewed = Grant { permissions: permissions(&[], &[filter]), ..grant() };
            assert!(!removes(&reauthenticated(&mut terminal, Ok(renewed))));
        }
        let out = terminal.answer(|session, at, out| session.handle_changed(at, request, result, out));
        let is_kept = allowed == "a" && is_granted;
        assert_eq!(removes(&out), !is_kept);
        assert_eq!(terminal.session.subscriptions().count(), usize::from(is_kept));
    }
}

/// A pending UNSUBSCRIBE would remove a later QoS 0 subscription, which such a session makes at once.
#[test]
fn a_session_that_cannot_be_resumed_acknowledges_an_unknown_filter_at_once() {
    let subscriptions = vec![replicated("a", QOS1)];
    let mut terminal =
        Terminal::live_with(enhanced(), Bound { subscriptions, session_expiry_s: 0, ..bound() });
    terminal.send(fresh());
    reauthenticated(&mut terminal, Ok(Grant { permissions: permissions(&[], &["b"]), ..grant() }));
    assert_eq!(codes(&terminal.send(unsubscribe(1, &["b"]))), [Reason::NO_SUBSCRIPTION_EXISTED]);
}

#[test]
fn a_credential_of_somebody_else_or_a_bad_one_ends_the_connection() {
    let other = Grant { terminal: TerminalId::new("tv-2").unwrap(), ..grant() };
    let old = Grant { expires_at_ms: Some(EdgeMs(0)), ..grant() };
    for (result, reason) in [
        (Ok(other), Reason::NOT_AUTHORIZED),
        (Ok(old), Reason::NOT_AUTHORIZED),
        (Err(AuthRefusal::BadCredential), Reason::NOT_AUTHORIZED),
        (Err(AuthRefusal::Unavailable), Reason::SERVER_BUSY),
    ] {
        let mut terminal = Terminal::live_with(enhanced(), bound());
        terminal.send(fresh());
        assert_eq!(disconnected(&reauthenticated(&mut terminal, result)).0, Some(reason));
    }
}

/// [MQTT-4.12.0-6], [MQTT-4.12.0-7], [MQTT-4.12.1-1].
#[test]
fn auth_needs_the_method_of_connect_and_begins_nothing_else() {
    let protocol = Reason::PROTOCOL_ERROR;
    for (connect, packet, reason) in [
        (connect(V5), fresh(), protocol),
        (enhanced(), auth(Reason::SUCCESS, Some(AUTH_METHOD), Some(b"x")), protocol),
        (enhanced(), auth(Reason::CONTINUE_AUTHENTICATION, Some(AUTH_METHOD), Some(b"x")), protocol),
        (enhanced(), auth(Reason::REAUTHENTICATE, None, None), protocol),
        (enhanced(), auth(Reason::REAUTHENTICATE, Some("X"), Some(b"x")), Reason::BAD_AUTHENTICATION_METHOD),
        (enhanced(), auth(Reason::REAUTHENTICATE, Some(AUTH_METHOD), None), Reason::NOT_AUTHORIZED),
    ] {
        let out = Terminal::live_with(connect, bound()).send(packet);
        assert_eq!(disconnected(&out).0, Some(reason));
    }
    let mut terminal = Terminal::live_with(enhanced(), bound());
    terminal.send(fresh());
    assert_eq!(disconnected(&terminal.send(fresh())).0, Some(protocol), "one at a time");
}

#[test]
fn auth_is_answered_after_the_commit_of_a_will_that_the_rules_had_refused_before() {
    let will = Will {
        topic: "gone".to_owned(),
        payload: Bytes::new(),
        qos: QOS0,
        retain: false,
        delay_s: 0,
        expiry_s: None,
        properties: MessageProperties::default(),
    };
    let mut terminal = Terminal::live_with(Connect { will: Some(Box::new(will)), ..enhanced() }, bound());
    terminal.session.support_order(true);
    terminal.answer(|session, at, out| session.set_permissions(at, permissions(&[], &[]), out));
    terminal.send(fresh());
    let out = reauthenticated(&mut terminal, Ok(Grant { permissions: permissions(&[], &[]), ..grant() }));
    assert_eq!(out, [Action::RenewWill(Box::new(cluster_proto::login::WillRight::Refused))]);
    let out = terminal.answer(|session, _, out| session.handle_will_renewed(out));
    assert!(matches!(sent(&out)[..], [Packet::Auth(_)]));
}
