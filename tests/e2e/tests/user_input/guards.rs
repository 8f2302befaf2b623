//! Tests that actions which terminals and back-ends must not take are refused.

use harness::{
    build::Will,
    client::Client,
    property::{self, id},
};

use super::*;

#[test]
fn a_terminal_cannot_write_into_the_screen_of_an_operator() {
    let (app, filter) = (new_app(), "a\n\u{1b}[2J\u{9b}\u{202e}b");
    let mut client = dev().connect(1, &app.login("tv"));
    client.subscribe(filter, 1);
    let table = app.ok("terminal subscriptions tv");
    assert_eq!(table.lines().skip(1).collect::<Vec<_>>(), [r#""a\n\u{1b}[2J\u{9b}\u{202e}b"  1"#]);
    assert!(app.ok("terminal subscriptions tv --json").is_ascii());
    assert_eq!(app.json("terminal subscriptions tv")["subscriptions"][0]["filter"], filter);
}

#[test]
fn the_will_of_a_revoked_terminal_is_not_published() {
    let app = new_app();
    let mut watcher = dev().connect(1, &app.login("watcher"));
    watcher.subscribe("gone", 1);
    for (delay_s, has_left) in [(0, false), (300, false), (300, true)] {
        let will = Will::new("gone", "will").qos(1).with(property::four(id::WILL_DELAY, delay_s));
        let mut client = Some(dev().connect(1, &app.login("tv").resume().will(will)));
        client.take_if(|_| has_left).into_iter().for_each(Client::hang_up);
        app.json("terminal revoke tv");
        client.iter_mut().for_each(|client| client.is_thrown_out(&[0x87]));
        // A clean start ends the session, and with it any delay.
        dev().connect(1, &app.login("tv")).publish("gone", "fence", 1);
        assert_eq!(watcher.texts_until("fence"), [""; 0]);
    }
}

#[test]
fn nobody_pushes_as_the_broker() {
    new_app().refuses("push --to all --topic $SYS/broker/uptime", "TOPIC_INVALID");
}

#[test]
fn an_app_is_not_called_as_a_way_through_directories() {
    for name in [".", ".."] {
        dev().refuses(&["app", "create", name], "FIELD_INVALID");
    }
}
