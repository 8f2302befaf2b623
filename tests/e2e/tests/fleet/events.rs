//! Tests that terminals' messages, connects and disconnects reach back-ends as events.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpListener,
    thread,
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use harness::{build, packet::Packet};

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
fn read(nodes: &Nodes, more: &[&str]) -> (Vec<Value>, String) {
    let lines = nodes.command(&[&["events", "--json"], more].concat());
    let messages: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let events = messages.iter().flat_map(|message| message["events"].as_array().unwrap().clone());
    (events.collect(), messages.last().unwrap()["cursor"].as_str().unwrap().to_owned())
}

fn told_of(nodes: &Nodes, terminal: &str) -> Vec<String> {
    read(nodes, &[]).0.iter().filter(|event| event["terminal"] == terminal).map(in_words).collect()
}

/// Once the edges have heard of it.
fn choose(site: &Site, what: &str, edges: &[u64]) {
    site.text(&format!("events choose --connections {what}"));
    for edge in edges {
        let id = format!("probe-{edge}");
        let probe = site.terminal(&id);
        eventually("the edge tells of connections", || {
            site.open(*edge, &probe).bye();
            !told_of(&site.nodes, &id).is_empty()
        });
    }
}

#[test]
fn the_stream_has_what_was_chosen_in_the_order_in_which_the_terminal_did_it() {
    let site = Site::new();
    assert!(site.refused("events choose --topic a/#/b").contains("topics[0]"));
    choose(&site, "--topic up/# --topic +/alarm", &[EDGE]);
    let mut terminal = site.open(EDGE, &site.terminal("tv"));
    for (topic, qos) in [("up/0", 0), ("up/1", 1), ("other", 1), ("other", 0), ("up/alarm", 2), ("up", 0)] {
        terminal.publish(topic, topic, qos);
    }
    terminal.bye();
    let expected = ["up/0", "up/1", "up/alarm", "up"].map(|topic| format!("published {topic}"));
    let expected =
        [&["connected 2".to_owned()][..], &expected, &["disconnected disconnect".to_owned()]].concat();
    eventually("its end is told", || told_of(&site.nodes, "tv").len() >= expected.len());
    assert_eq!(told_of(&site.nodes, "tv"), expected);

    let cursor = read(&site.nodes, &[]).1;
    assert!(site.refused(&format!("receipts --from {cursor}")).contains("stream of events"));
    site.text("events choose --topic late");
    site.open(EDGE, &site.terminal("tv")).publish("late", "at once", 1);
    let after = read(&site.nodes, &["--from", &cursor]).0;
    assert_eq!(
        after.iter().map(in_words).find(|it| it.starts_with("published")).unwrap(),
        "published at once"
    );
}

#[test]
fn a_terminal_that_hops_between_edges_ends_each_connection_for_its_true_reason_before_the_next_begins() {
    let site = Site::with_edges(2);
    choose(&site, "--topic #", &[EDGE, OTHER_EDGE]);
    let (connect, mut expected, mut replaced) = (site.terminal("phone"), Vec::new(), Vec::new());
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
    site.text("terminal kick phone");
    expected.extend(["connected 2".into(), "disconnected kicked".into()]);
    eventually("the last end is told", || told_of(&site.nodes, "phone").len() >= expected.len());
    assert_eq!(told_of(&site.nodes, "phone"), expected);
}

#[test]
fn the_terminals_of_an_edge_that_dies_or_stops_are_told_as_disconnected() {
    let site = Site::with_edges(2);
    choose(&site, "--topic #", &[EDGE, OTHER_EDGE]);
    let _held = [(EDGE, "a"), (OTHER_EDGE, "b")].map(|(edge, id)| {
        let mut terminal = site.open(edge, &site.terminal(id));
        terminal.publish("a", "here", 1);
        terminal
    });
    let mut alone = site.nodes.alone();
    alone.kill(EDGE);
    alone.stop(OTHER_EDGE);
    drop(alone);
    eventually("its next life has ended the last", || told_of(&site.nodes, "a").len() == 3);
    assert_eq!(told_of(&site.nodes, "a")[2], "disconnected edge-lost");
    assert_eq!(told_of(&site.nodes, "b")[2], "disconnected sent-away");
}

#[test]
fn every_publish_that_was_acknowledged_is_told_once_and_in_order_while_each_control_node_is_killed() {
    let nodes = Nodes::start(Listeners { anonymous: true, ..Listeners::default() });
    eventually("the cluster has its level", || {
        nodes.run(&["events", "choose", "--topic", "#"]).status.success()
    });
    let (mut sensor, _) = Client::open_with(nodes.mqtt(4), &Connect::new(V5, "sensor"));
    let mut sent = 0;
    for victim in 1..=3 {
        // Under way when it dies.
        for _ in 0..30 {
            sent += 1;
            sensor.send(&build::Publish::new("t", &sent.to_string()).qos(1, sent).bytes(V5));
        }
        let mut alone = nodes.alone();
        alone.kill(victim);
        for _ in 0..30 {
            let answer = sensor.next(Instant::now() + Duration::from_secs(60));
            assert!(matches!(&answer, Some(Packet::Ack(ack)) if ack.reason < 0x80), "{answer:?}");
        }
    }
    assert_eq!(told_of(&nodes, "sensor"), (1..=sent).map(|n| format!("published {n}")).collect::<Vec<_>>());
}

#[test]
fn a_terminal_that_leaves_and_comes_back_while_nobody_leads_keeps_its_order_and_has_no_will_published() {
    let site = Site::with_edges(2);
    choose(&site, "--topic a", &[EDGE, OTHER_EDGE]);
    let mut watcher = site.open(EDGE, &site.terminal("watcher"));
    watcher.subscribe("wills", 1);
    let ways = [("stays", EDGE, EDGE), ("goes", EDGE, OTHER_EDGE), ("comes", OTHER_EDGE, EDGE)];
    let open = |(id, from, to)| {
        let connect = site.terminal(id);
        let mut old = site.open(from, &connect.clone().will(build::Will::new("wills", id)));
        old.publish("a", "first", 1);
        (old, connect, to)
    };
    let terminals = ways.map(open);
    let mut alone = site.nodes.alone();
    alone.kill(CONTROL);
    let returning = terminals.map(|(mut old, connect, to)| {
        old.publish("a", "old", 0);
        old.bye();
        let mut new = Client::dial(site.nodes.mqtt(to), V5);
        new.send(&connect.bytes());
        (new, connect, to)
    });
    drop(alone);
    for (mut new, connect, to) in returning {
        if !matches!(new.receive(), Packet::Connack(answer) if answer.reason == 0) {
            new = site.open(to, &connect);
        }
        new.publish("a", "new", 1);
    }
    for (id, _, to) in ways {
        let expected =
            ["published old", "disconnected disconnect", &format!("connected {to}"), "published new"];
        assert_eq!(told_of(&site.nodes, id)[2..6], expected, "{id}");
    }
    site.nodes.push("terminal:watcher", &["--topic", "wills", "--payload", "end"]);
    assert!(!watcher.texts_until("end").contains(&"stays".to_owned()));
}

#[test]
fn a_disconnect_that_follows_the_next_connect_at_the_same_edge_discards_the_will_while_nobody_leads() {
    let site = Site::with_edges(1);
    let mut watcher = site.open(EDGE, &site.terminal("watcher"));
    watcher.subscribe("wills", 1);
    let connect = site.terminal("phone");
    let mut old = site.open(EDGE, &connect.clone().will(build::Will::new("wills", "gone")));
    let mut alone = site.nodes.alone();
    alone.kill(CONTROL);
    let mut new = Client::dial(site.nodes.mqtt(EDGE), V5);
    new.send(&connect.bytes());
    // The edge reads the CONNECT during these round trips.
    (0..20).for_each(|_| old.ping());
    old.bye();
    drop(alone);
    if !matches!(new.receive(), Packet::Connack(answer) if answer.reason == 0) {
        new = site.open(EDGE, &connect);
    }
    new.publish("wills", "end", 1);
    assert!(!watcher.texts_until("end").contains(&"gone".to_owned()));
}

/// Answers posts with these statuses in turn; their ids and bodies.
fn receive(listener: &TcpListener, statuses: &[u16]) -> Vec<(String, Value)> {
    let answer = |status| {
        let mut tcp = BufReader::new(listener.accept().unwrap().0);
        let head: Vec<_> = tcp.by_ref().lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name)).unwrap().to_owned();
        assert!(header("webhook-signature: ").starts_with("v1,"));
        let mut body = vec![0; header("content-length: ").parse().unwrap()];
        tcp.read_exact(&mut body).unwrap();
        write!(tcp.get_mut(), "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
            .unwrap();
        (header("webhook-id: "), serde_json::from_slice(&body).unwrap())
    };
    statuses.iter().map(answer).collect()
}

#[test]
fn a_webhook_is_posted_the_events_until_it_takes_them_and_is_not_that_of_receipts() {
    let (site, listener) = (Site::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    site.text("events choose --topic #");
    site.text(&format!("webhook set --events http://{}/", listener.local_addr().unwrap()));
    assert!(site.refused("webhook show").contains("WEBHOOK_NOT_FOUND"));
    let receiver = thread::spawn(move || receive(&listener, &[500, 204]));
    site.open(EDGE, &site.terminal("tv")).publish("a", "hello", 1);
    let posts = receiver.join().unwrap();
    assert_eq!(posts[0], posts[1]);
    assert_eq!(posts[1].1["type"], "carillon.events");
    assert_eq!(posts[1].1["data"]["events"], json!(read(&site.nodes, &[]).0));
    let cursor = &posts[1].1["data"]["cursor"];
    eventually("its place is committed", || site.json("webhook show --events")["cursor"] == *cursor);
}

#[test]
fn a_post_that_is_too_large_for_its_receiver_comes_again_in_halves() {
    let (site, listener) = (Site::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    site.text("events choose --topic #");
    let (cursor, mut terminal) = (read(&site.nodes, &[]).1, site.open(EDGE, &site.terminal("tv")));
    for payload in ["1", "2", "3", "4"] {
        terminal.publish("a", payload, 1);
    }
    site.text(&format!("webhook set --events --from {cursor} http://{}/", listener.local_addr().unwrap()));
    let told =
        |(_, post): (_, Value)| post["data"]["events"].as_array().unwrap().iter().map(in_words).collect();
    let posts: Vec<Vec<_>> = receive(&listener, &[413, 204, 204]).into_iter().map(told).collect();
    assert_eq!((posts[0].len(), posts[1].len()), (4, 2));
    assert_eq!(posts[0], posts[1..].concat());
}
