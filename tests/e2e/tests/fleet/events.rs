//! Tests that terminals' messages, connects and disconnects reach back-ends as events.

use std::time::{Duration, Instant};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use harness::{build, http::Response, mock_server::MockServer, packet::Packet};

use super::*;

const OTHER_EDGE: u64 = 3;

fn in_words(event: &Value) -> String {
    let detail = match event["payload"].as_str() {
        Some(payload) => String::from_utf8(STANDARD.decode(payload).unwrap()).unwrap(),
        None => event["reason"].as_str().map_or_else(|| event["edge"].to_string(), str::to_owned),
    };
    format!("{} {detail}", event["kind"].as_str().unwrap())
}

/// All that is kept, or what follows a cursor; and the cursor after it.
fn read(site: &Site, more: &[&str]) -> (Vec<Value>, String) {
    let messages = site.json_lines(&[&["events"], more].concat());
    let events = messages.iter().flat_map(|message| message["events"].as_array().unwrap().clone());
    (events.collect(), messages.last().unwrap()["cursor"].as_str().unwrap().to_owned())
}

fn told_of(site: &Site, terminal: &str) -> Vec<String> {
    read(site, &[]).0.iter().filter(|event| event["terminal"] == terminal).map(in_words).collect()
}

/// Once the edges have heard of it.
fn choose(site: &Site, what: &str, edges: &[u64]) {
    site.ok(&format!("events choose --connections {what}"));
    for edge in edges {
        let id = format!("probe-{edge}");
        let probe = site.login(&id);
        eventually("the edge tells of connections", || {
            site.open(*edge, &probe).bye();
            !told_of(site, &id).is_empty()
        });
    }
}

#[test]
fn the_stream_has_what_was_chosen_in_the_order_in_which_the_terminal_did_it() {
    let site = fleet();
    site.refuses("events choose --topic a/#/b", "topics[0]");
    choose(&site, "--topic up/# --topic +/alarm", &[EDGE]);
    let mut terminal = site.open(EDGE, &site.login("tv"));
    for (topic, qos) in [("up/0", 0), ("up/1", 1), ("other", 1), ("other", 0), ("up/alarm", 2), ("up", 0)] {
        terminal.publish(topic, topic, qos);
    }
    terminal.bye();
    let expected = ["up/0", "up/1", "up/alarm", "up"].map(|topic| format!("published {topic}"));
    let expected =
        [&["connected 2".to_owned()][..], &expected, &["disconnected disconnect".to_owned()]].concat();
    eventually("its end is told", || told_of(&site, "tv").len() >= expected.len());
    assert_eq!(told_of(&site, "tv"), expected);

    let cursor = read(&site, &[]).1;
    site.refuses(&format!("receipts --from {cursor}"), "stream of events");
    site.ok("events choose --topic late");
    site.open(EDGE, &site.login("tv")).publish("late", "at once", 1);
    let after = read(&site, &["--from", &cursor]).0;
    assert_eq!(
        after.iter().map(in_words).find(|it| it.starts_with("published")).unwrap(),
        "published at once"
    );
}

#[test]
fn a_terminal_that_hops_between_edges_ends_each_connection_for_its_true_reason_before_the_next_begins() {
    let site = with_edges(2);
    choose(&site, "--topic #", &[EDGE, OTHER_EDGE]);
    let (connect, mut expected, mut replaced) = (site.login("phone"), Vec::new(), Vec::new());
    for round in 0..40 {
        let edge = [EDGE, OTHER_EDGE, OTHER_EDGE][round % 3];
        let mut phone = site.open(edge, &connect);
        phone.publish("a", "last word", 0);
        phone.ping();
        let reason = if round % 2 == 0 { "disconnect" } else { "taken-over" };
        if round % 2 == 0 {
            phone.bye()
        } else {
            replaced.push(phone)
        }
        expected.extend([
            format!("connected {edge}"),
            "published last word".into(),
            format!("disconnected {reason}"),
        ]);
    }
    let _kicked = site.open(EDGE, &connect);
    site.ok("terminal kick phone");
    expected.extend(["connected 2".into(), "disconnected kicked".into()]);
    eventually("the last end is told", || told_of(&site, "phone").len() >= expected.len());
    assert_eq!(told_of(&site, "phone"), expected);
}

#[test]
fn the_terminals_of_an_edge_that_dies_or_stops_are_told_as_disconnected() {
    let mut site = with_edges(2);
    choose(&site, "--topic #", &[EDGE, OTHER_EDGE]);
    let _held = [(EDGE, "a"), (OTHER_EDGE, "b")].map(|(edge, id)| {
        let mut terminal = site.open(edge, &site.login(id));
        terminal.publish("a", "here", 1);
        terminal
    });
    site.kill(EDGE);
    site.stop(OTHER_EDGE);
    site.heal();
    eventually("its next incarnation has ended the last", || told_of(&site, "a").len() == 3);
    assert_eq!(told_of(&site, "a")[2], "disconnected edge-lost");
    assert_eq!(told_of(&site, "b")[2], "disconnected sent-away");
}

#[test]
fn every_publish_that_was_acknowledged_is_told_once_and_in_order_while_each_control_node_is_killed() {
    let mut site = Site::with(3, 1).anonymous().start();
    site.wait_for_level();
    site.ok("events choose --topic #");
    let mut sensor = site.connect(4, &Connect::new(V5, "sensor"));
    let mut sent = 0;
    for victim in 1..=3 {
        // Under way when it dies.
        for _ in 0..30 {
            sent += 1;
            sensor.send(&build::Publish::new("t", &sent.to_string()).qos(1, sent).bytes(V5));
        }
        site.kill(victim);
        for _ in 0..30 {
            let answer = sensor.next(Instant::now() + Duration::from_secs(60));
            assert!(matches!(&answer, Some(Packet::Ack(ack)) if ack.reason < 0x80), "{answer:?}");
        }
        site.heal();
    }
    assert_eq!(told_of(&site, "sensor"), (1..=sent).map(|n| format!("published {n}")).collect::<Vec<_>>());
}

#[test]
fn a_terminal_that_leaves_and_comes_back_while_nobody_leads_keeps_its_order_and_has_no_will_published() {
    let mut site = with_edges(2);
    choose(&site, "--topic a", &[EDGE, OTHER_EDGE]);
    let mut watcher = site.open(EDGE, &site.login("watcher"));
    watcher.subscribe("wills", 1);
    let ways = [("stays", EDGE, EDGE), ("goes", EDGE, OTHER_EDGE), ("comes", OTHER_EDGE, EDGE)];
    let open = |(id, from, to)| {
        let connect = site.login(id);
        let mut old = site.open(from, &connect.clone().will(build::Will::new("wills", id)));
        old.publish("a", "first", 1);
        (old, connect, to)
    };
    let terminals = ways.map(open);
    site.kill(CONTROL);
    let returning = terminals.map(|(mut old, connect, to)| {
        old.publish("a", "old", 0);
        old.bye();
        let mut new = Client::dial(site.mqtt(to), V5);
        new.send(&connect.bytes());
        (new, connect, to)
    });
    site.heal();
    for (mut new, connect, to) in returning {
        if !matches!(new.receive(), Packet::Connack(answer) if answer.reason == 0) {
            new = site.open(to, &connect);
        }
        new.publish("a", "new", 1);
    }
    for (id, _, to) in ways {
        let expected =
            ["published old", "disconnected disconnect", &format!("connected {to}"), "published new"];
        assert_eq!(told_of(&site, id)[2..6], expected, "{id}");
    }
    site.push("terminal:watcher", &["--topic", "wills", "--payload", "end"]);
    assert!(!watcher.texts_until("end").contains(&"stays".to_owned()));
}

#[test]
fn a_disconnect_that_follows_the_next_connect_at_the_same_edge_discards_the_will_while_nobody_leads() {
    let mut site = with_edges(1);
    let mut watcher = site.open(EDGE, &site.login("watcher"));
    watcher.subscribe("wills", 1);
    let connect = site.login("phone");
    let mut old = site.open(EDGE, &connect.clone().will(build::Will::new("wills", "gone")));
    site.kill(CONTROL);
    let mut new = Client::dial(site.mqtt(EDGE), V5);
    new.send(&connect.bytes());
    // The edge reads the CONNECT during these round trips.
    (0..20).for_each(|_| old.ping());
    old.bye();
    site.heal();
    if !matches!(new.receive(), Packet::Connack(answer) if answer.reason == 0) {
        new = site.open(EDGE, &connect);
    }
    new.publish("wills", "end", 1);
    assert!(!watcher.texts_until("end").contains(&"gone".to_owned()));
}

/// Returns a receiver that responds to posts with these statuses in turn.
fn receiver(statuses: &'static [u16]) -> MockServer {
    let mut statuses = statuses.iter();
    MockServer::start(move |_| statuses.next().map(|status| Response::new(*status)))
}

/// Waits for `count` signed posts, and returns their ids and bodies.
fn posts(receiver: &MockServer, count: usize) -> Vec<(String, Value)> {
    eventually("the posts arrive", || receiver.requests().len() >= count);
    let posts = &receiver.requests()[..count];
    assert!(posts.iter().all(|post| post.header("webhook-signature").unwrap().starts_with("v1,")));
    posts.iter().map(|post| (post.header("webhook-id").unwrap().to_owned(), post.json())).collect()
}

#[test]
fn a_webhook_is_posted_the_events_until_it_takes_them_and_is_not_that_of_receipts() {
    let (site, receiver) = (fleet(), receiver(&[500, 204]));
    site.ok("events choose --topic #");
    site.ok(&format!("webhook set --events {}", receiver.url()));
    site.refuses("webhook show", "WEBHOOK_NOT_FOUND");

    site.open(EDGE, &site.login("tv")).publish("a", "hello", 1);
    let posts = posts(&receiver, 2);
    assert_eq!(posts[0], posts[1]);
    assert_eq!(posts[1].1["type"], "carillon.events");
    assert_eq!(posts[1].1["data"]["events"], json!(read(&site, &[]).0));
    let cursor = &posts[1].1["data"]["cursor"];
    eventually("its place is committed", || site.json("webhook show --events")["cursor"] == *cursor);
}

#[test]
fn a_post_that_is_too_large_for_its_receiver_comes_again_in_halves() {
    let (site, receiver) = (fleet(), receiver(&[413, 204, 204]));
    site.ok("events choose --topic #");
    let (cursor, mut terminal) = (read(&site, &[]).1, site.open(EDGE, &site.login("tv")));
    for payload in ["1", "2", "3", "4"] {
        terminal.publish("a", payload, 1);
    }
    site.ok(&format!("webhook set --events --from {cursor} {}", receiver.url()));
    let told =
        |(_, post): (_, Value)| post["data"]["events"].as_array().unwrap().iter().map(in_words).collect();
    let posts: Vec<Vec<_>> = posts(&receiver, 3).into_iter().map(told).collect();
    assert_eq!((posts[0].len(), posts[1].len()), (4, 2));
    assert_eq!(posts[0], posts[1..].concat());
}
